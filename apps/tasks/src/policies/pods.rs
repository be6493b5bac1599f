//! Advice for a secret's owner about how Confidential Containers pods can retrieve the secret.

use client::Service;

use crate::agreement::parties::contract_parties;

/// Returns a note for a secret's owner if pods cannot retrieve the secret by name alone, because the owner is not a
/// party to the contract. `id` is the secret's ID.
///
/// Also returns `None` if the service does not respond, since the secret has already been stored.
pub async fn note_for_pods(service: &Service, contract: &str, id: &str) -> Option<String> {
    let (owner, name) = id.split_once('_')?;
    let parties = contract_parties(service, contract).await.ok()?;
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
