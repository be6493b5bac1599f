//! Ends of the contracts that open proposals are about. An answer after that has no effect, so nobody is given more time for it.

use std::collections::BTreeMap;

use client::{Action, Service};
use protocol::terms::{Terms, TermsDocument};
use supervisor::Mutex;

use super::pending::Awaited;

/// Most proposals that are read in a check. The others follow in the next one.
const MAX_READ: usize = 100;

/// Ends of contracts in seconds since 1970, by proposal; `None` for a proposal about no contract with an end.
#[derive(Debug, Default)]
pub(super) struct ContractEnds(Mutex<BTreeMap<String, Option<i64>>>);

impl ContractEnds {
    /// Returns the end of the contract that a proposal is about.
    pub(super) fn of(&self, proposal: &str) -> Option<i64> {
        let known = self.0.lock();
        known.get(proposal).copied().flatten()
    }

    /// Reads the proposals that are new, and forgets those that do not wait any more. One that cannot be read is tried again.
    pub(super) async fn read(&self, service: &Service, items: &[Awaited]) {
        let mut known = std::mem::take(&mut *self.0.lock());
        let mut next = BTreeMap::new();
        let mut unknown = Vec::new();
        for proposal in items.iter().filter_map(Awaited::proposal) {
            match known.remove(proposal) {
                Some(end) => drop(next.insert(proposal.to_owned(), end)),
                None => unknown.push(proposal),
            }
        }
        for proposal in unknown.into_iter().take(MAX_READ) {
            if let Ok(actions) = service.proposal_actions(proposal).await {
                next.insert(proposal.to_owned(), first_end(service, &actions).await);
            }
        }
        *self.0.lock() = next;
    }
}

/// Returns the first end of the contracts that the actions are about: that of a new contract, or the one in force.
async fn first_end(service: &Service, actions: &[Action]) -> Option<i64> {
    let mut first: Option<i64> = None;
    for action in actions {
        let Some(args) = &action.args else { continue };
        let new = args.get("contract").and_then(|contract| contract.get("terms"));
        let terms: Option<Terms> = match (new, args.get("contractId").and_then(|id| id.as_str())) {
            (Some(new), _) => TermsDocument::read(new).map(|document| document.known),
            (None, Some(contract)) => service
                .contract_terms(contract)
                .await
                .ok()
                .map(|status| workflows::terms::in_force(&status)),
            (None, None) => None,
        };
        let end = terms.and_then(|terms| terms.valid_until).map(|end| end.0);
        first = first.into_iter().chain(end).min();
    }
    first
}
