//! Finds the contracts that members have worked on most recently, without listing all contracts.

use std::cmp::Reverse;

use client::{Change, Service, TxId};
use itertools::Itertools;

/// Number of changes on a full page of the service's list.
pub(crate) const PAGE_SIZE: usize = 1000;

/// Returns the IDs of up to `limit` contracts, starting with the one that was drafted or accepted last.
pub(crate) async fn recent_contracts(service: &Service, limit: usize) -> client::Result<Vec<String>> {
    let (drafted, accepted) =
        tokio::try_join!(first_page(service, "contracts"), first_page(service, "acceptedContracts"))?;
    let mut changes: Vec<Change> = drafted.into_iter().chain(accepted).collect();
    changes.sort_by_cached_key(|change| Reverse(change.transaction_id.parse::<TxId>().ok()));
    Ok(changes.into_iter().map(|change| change.id).unique().take(limit).collect())
}

/// Returns the newest changes of one kind.
pub(crate) async fn first_page(service: &Service, kind: &str) -> client::Result<Vec<Change>> {
    match service.connection().get(&format!("/app/changes?kind={kind}")).await {
        // The service is not open yet, or is too old to list changes.
        Err(client::ClientError::Refused { status: 404, .. }) => Ok(Vec::new()),
        answer => answer?.list("the list of changes"),
    }
}
