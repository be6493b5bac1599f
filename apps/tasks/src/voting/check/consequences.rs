//! Finds what a policy change means for other pending changes and for the caller's deposits.

use client::{Action, DryRunStep, PolicyStatus, Service};
use deployment::PendingChanges;
use itertools::Itertools;
use protocol::consent::PolicyEdit;

use super::{ProposalFinding, has_action, unless_refused};
use crate::{hint::Hint, status::caller};

/// `id` is given if the proposal has already been made.
pub(super) async fn check(
    contract: &str,
    status: &PolicyStatus,
    id: Option<&str>,
    actions: &[Action],
    service: &Service,
) -> client::Result<Vec<ProposalFinding>> {
    let overlap = PendingChanges::read(contract, status, service).await?.overlap_with(actions);
    let mut findings = Vec::from_iter(overlap.map(|overlap| ProposalFinding::warning(overlap.to_string())));
    let Some(me) = caller(service).filter(|_| !has_action(actions, &["set_contract"])) else {
        return Ok(findings);
    };
    if PolicyEdit::new(contract, actions).replaces() {
        if status.withheld.iter().any(|owner| owner == me) {
            findings.push(ProposalFinding::warning(
                "your deposits are withheld now. Your vote approves the whole policy, including its unchanged parts",
            ));
        }
        return Ok(findings);
    }
    let step = match id {
        Some(id) => DryRunStep::accept(id),
        None => DryRunStep::propose(me, actions)?,
    };
    let withheld = unless_refused(service.withheld_after(step).await)?.unwrap_or_default();
    if !withheld.is_empty() {
        findings.push(
            ProposalFinding::warning(format!(
                "even with your vote, this would withhold your deposits ({}) from every clean room",
                withheld.iter().map(|deposit| &deposit.name).join(", ")
            ))
            .then(Hint::StateWholePolicy),
        );
    }
    Ok(findings)
}
