//! Looks up proposals and their outcomes on behalf of longer operations.

use client::{Action, Proposal, Service};
use tasks::error::Result;

/// Returns the first open proposal whose actions satisfy `is_wanted`.
pub async fn find_open(service: &Service, is_wanted: impl Fn(&[Action]) -> bool) -> Result<Option<Proposal>> {
    for proposal in service.open_proposals().await? {
        if is_wanted(&service.proposal_actions(&proposal.id).await?) {
            return Ok(Some(proposal));
        }
    }
    Ok(None)
}
