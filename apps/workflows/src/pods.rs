//! What the owner of a secret has to know about pods.

use client::{ContractState, Service};
use protocol::terms::TermsDocument;

/// Returns a note for the owner of a secret that pods do not get by its name alone, since the owner is no party of the contract. `id`
/// is that of the secret. `None` also if the service does not answer: the secret is stored already.
pub async fn note_for_pods(service: &Service, contract: &str, id: &str) -> Option<String> {
    let (owner, name) = id.split_once('_')?;
    let parties = parties(service, contract).await.ok()?;
    if parties.iter().any(|party| party == owner) {
        return None;
    }
    let is_certified = owner.len() == 64;
    Some(if is_certified {
        format!(
            "the secret's owner is not a party to {contract}, so Confidential Containers pods must include the owner \
             in the resource name: kbs:///{contract}/{owner}/{name}"
        )
    } else {
        format!(
            "the secret's owner is not a party to {contract}, so Confidential Containers pods cannot obtain it. If \
             they need the secret, ask a party to store it"
        )
    })
}

/// Returns the members who decide on a contract, accepted or not: its parties, or all with a vote if it names none.
async fn parties(service: &Service, contract: &str) -> client::Result<Vec<String>> {
    let now = service.contract(contract).await?;
    let terms = if now.state == ContractState::Accepted {
        crate::terms::in_force(&service.contract_terms(contract).await?)
    } else {
        let draft = service.contract_json(contract).await?;
        draft
            .get("terms")
            .and_then(TermsDocument::read)
            .unwrap_or_default()
            .known
    };
    if let Some(parties) = terms.parties {
        return Ok(parties);
    }
    let members = service.members().await?;
    let deciders = members.into_iter().filter(|member| member.decides());
    Ok(deciders.map(|member| member.id).collect())
}
