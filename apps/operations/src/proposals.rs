//! Looks up proposals and their outcomes on behalf of longer operations.

use client::{Action, Proposal, Service};
use protocol::JsonFields as _;
use serde_json::Value;
use toolkit::error::Result;

/// Returns the first open proposal whose actions satisfy `is_wanted`.
pub async fn find_open(service: &Service, is_wanted: impl Fn(&[Action]) -> bool) -> Result<Option<Proposal>> {
    for proposal in service.open_proposals().await? {
        if is_wanted(&service.proposal_actions(&proposal.id).await?) {
            return Ok(Some(proposal));
        }
    }
    Ok(None)
}

/// Returns the reason why a proposal or ballot failed, without the script's stack trace. `--output json` includes the
/// trace.
pub fn failure_reason(failure: &Value) -> String {
    failure.text("reason").map_or_else(|| failure.to_string(), client::plain_reason)
}
