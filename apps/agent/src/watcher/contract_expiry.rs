//! Tracks the end dates of the contracts that open proposals concern. A vote after a contract ends has no effect, so
//! response deadlines are capped at that date.

use std::collections::BTreeMap;

use client::{Action, Service};
use parking_lot::Mutex;
use protocol::terms::{Terms, TermsDocument};

use super::pending::PendingItem;

/// Maximum number of proposals whose contract end dates are fetched during one periodic check of the service. The rest
/// are fetched in later checks.
const MAX_FETCHES_PER_CHECK: usize = 100;

/// Contract end times in seconds since the Unix epoch, keyed by proposal ID. The value is `None` if the proposal
/// concerns no contract with an end date.
#[derive(Debug, Default)]
pub(super) struct ContractEnds(Mutex<BTreeMap<String, Option<i64>>>);

impl ContractEnds {
    /// Returns the end time of the contract that a proposal concerns.
    pub(super) fn for_proposal(&self, proposal: &str) -> Option<i64> {
        let known = self.0.lock();
        known.get(proposal).copied().flatten()
    }

    /// Fetches the contract end time for each proposal in `items` that is not cached yet, and forgets proposals that
    /// are no longer pending. A proposal that cannot be fetched is retried on the next call.
    pub(super) async fn read(&self, service: &Service, items: &[PendingItem]) {
        let mut known = std::mem::take(&mut *self.0.lock());
        let mut next = BTreeMap::new();
        let mut unknown = Vec::new();
        for proposal in items.iter().filter_map(PendingItem::proposal) {
            match known.remove(proposal) {
                Some(end) => drop(next.insert(proposal.to_owned(), end)),
                None => unknown.push(proposal),
            }
        }
        for proposal in unknown.into_iter().take(MAX_FETCHES_PER_CHECK) {
            if let Ok(actions) = service.proposal_actions(proposal).await {
                next.insert(proposal.to_owned(), earliest_end(service, &actions).await);
            }
        }
        *self.0.lock() = next;
    }
}

/// Returns the earliest end time of the contracts that the actions concern, using the proposed terms for a new contract
/// and the terms in force otherwise.
async fn earliest_end(service: &Service, actions: &[Action]) -> Option<i64> {
    let mut first: Option<i64> = None;
    for action in actions {
        let Some(args) = &action.args else { continue };
        let new = args.get("contract").and_then(|contract| contract.get("terms"));
        let terms: Option<Terms> = match (new, args.get("contractId").and_then(|id| id.as_str())) {
            (Some(new), _) => TermsDocument::read(new).map(|document| document.known),
            (None, Some(contract)) => {
                service.contract_terms(contract).await.ok().map(|status| tasks::agreement::terms::in_force(&status))
            }
            (None, None) => None,
        };
        let end = terms.and_then(|terms| terms.valid_until).map(|end| end.0);
        first = first.into_iter().chain(end).min();
    }
    first
}
