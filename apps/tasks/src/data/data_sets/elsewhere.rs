//! Finds the contracts that keep running on an owner's data after it has withdrawn from one contract (D190).

use std::collections::BTreeSet;

use client::{Result, Service};
use itertools::Itertools;
use protocol::codes::CONTRACT_ENDED;

use crate::{agreement::versions::Versions, batches::fetch_all, if_found};

/// Returns the sentence that lists the other contracts which can still use the caller's data, if there are any. A failure
/// becomes a sentence too, so that it neither fails a withdrawal nor passes for an empty list.
pub async fn other_contracts_note(service: &Service, contract: &str) -> Option<String> {
    let me = service.connection().identity().ok()?.id();
    match Box::pin(other_contracts(service, contract, me)).await {
        Ok(others) if others.is_empty() => None,
        Ok(others) => Some(format!(
            "Your data is still available to other contracts, each of which needs its own withdrawal: {}.",
            others.iter().join(", ")
        )),
        Err(why) => Some(format!("Your other contracts could not be checked: {why}")),
    }
}

async fn other_contracts(service: &Service, contract: &str, me: &str) -> Result<BTreeSet<String>> {
    let holders: Vec<String> = service.deposits().await?.into_iter().map(|deposit| deposit.contract).unique().collect();
    let reads = holders.iter().map(|holder| describe_use(service, holder, contract, me)).collect();
    Ok(fetch_all(reads).await?.into_iter().flatten().collect())
}

/// Describes the latest version of `holder`, if that can use the caller's data. Another party's withdrawal does not
/// count, because that party can end it alone.
async fn describe_use(service: &Service, holder: &str, except: &str, me: &str) -> Result<Option<String>> {
    let versions = Versions::read(service, holder).await?;
    let contract = versions.latest();
    if contract == except {
        return Ok(None);
    }
    let (terms, consent, secrets) =
        tokio::join!(service.contract_terms(contract), service.contract_consent(contract), service.secrets(contract));
    let is_in_force = if_found(terms)?.is_some_and(|terms| terms.reason.is_none_or(|why| why.code != CONTRACT_ENDED));
    if !is_in_force || consent?.disabled_by.iter().any(|id| id == me) {
        return Ok(None);
    }
    let names = secrets?.iter().filter_map(|id| id.strip_prefix(me)?.strip_prefix('_')).join(", ");
    Ok((!names.is_empty()).then(|| format!("{contract} ({names})")))
}
