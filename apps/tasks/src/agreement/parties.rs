//! Finds the parties of a contract.

use client::{ContractState, Service};
use protocol::terms::TermsDocument;

/// Returns the members who decide on a contract, whether or not it is accepted yet: its parties, or all voting members
/// if it lists none.
///
/// # Errors
/// Fails if a request to the service fails, with status 404 for an unknown contract.
pub async fn contract_parties(service: &Service, contract: &str) -> client::Result<Vec<String>> {
    let now = service.contract(contract).await?;
    let terms = if now.state == ContractState::Accepted {
        crate::agreement::terms::in_force(&service.contract_terms(contract).await?)
    } else {
        let draft = service.contract_json(contract).await?;
        draft.get("terms").and_then(TermsDocument::read).unwrap_or_default().known
    };
    if let Some(parties) = terms.parties {
        return Ok(parties);
    }
    let members = service.members().await?;
    let deciders = members.into_iter().filter(|member| member.decides());
    Ok(deciders.map(|member| member.id).collect())
}
