//! Replay protection for signed proposals.
//!
//! The service remembers a window of recent requests of each member (CCF, `recent_cose_proposals_window_size`). CCF
//! refuses a request older than the median of that window, since it may be a forgotten one. Here it is accepted if it
//! provably is not; otherwise a member who once signed with a clock ahead of time could not propose again until that
//! time.

use std::collections::BTreeSet;

use bytes::Bytes;
use handler::{ApiError, Result};
use kv::Tx;
use ledger::tables::{COSE_RECENT_PROPOSALS, PROPOSALS};
use serde_json::Value;

use super::ProposalInfo;
use crate::{
    RECENT_PROPOSERS,
    envelope::{MAX_CREATED_AT, Signed},
    service::{self, DEFAULT_RECENT_PROPOSALS},
    stored,
};

/// Maximum time between signing and submission, in seconds, for a request older than the median.
const MAX_DELAY_SECONDS: i64 = 15 * 60;

/// Refuses a repeated proposal before the constitution validates it, which costs much more: every reader of the ledger
/// can send old requests. `now` is in seconds since 1970.
///
/// # Errors
/// 400 `InvalidCreatedAt`, `ProposalReplay`, `ProposalCreatedTooLongAgo`
pub fn check(tx: &mut Tx, signed: &Signed, now: i64) -> Result {
    let request = NewRequest::read(tx, signed, &fingerprint(signed))?;
    match request.later_median() {
        Some(median) if signed.created_at < now.saturating_sub(MAX_DELAY_SECONDS) => Err(too_long_ago(median)),
        _ => request.check_forgotten(tx, signed),
    }
}

/// Records the request of a proposal. Does not depend on the clock, so that an audit can repeat the decision.
pub(super) fn remember(tx: &mut Tx, signed: &Signed, digest: &[u8; 32], proposal_id: &str) -> Result {
    let request = NewRequest::read(tx, signed, digest)?;
    request.check_forgotten(tx, signed)?;
    let is_late = request.later_median().is_some();
    let NewRequest { key, window } = request;
    tx.put(
        COSE_RECENT_PROPOSALS,
        key.clone().into_bytes(),
        Value::from(proposal_id).to_string(),
    );
    if is_late {
        // Keep it for good: outside the window, it could not be told from forgotten requests.
        return Ok(());
    }
    tx.put(RECENT_PROPOSERS, key.into_bytes(), signed.member_id.clone());
    forget_oldest(tx, &window)
}

/// A request that is not in the window. Keys begin with the time in ten digits, so they are ordered by time.
struct NewRequest {
    key: String,
    /// Keys of the member's requests in the window, the oldest first. The window is separate for each member; otherwise
    /// a member who signs with future times could block all others.
    window: Vec<String>,
}

impl NewRequest {
    fn read(tx: &mut Tx, signed: &Signed, digest: &[u8; 32]) -> Result<Self> {
        if signed.created_at > MAX_CREATED_AT {
            let message = "Header parameter created_at value is too large";
            return Err(ApiError::bad_request("InvalidCreatedAt", message));
        }
        let key = format!("{:010}:{}", signed.created_at, hex::encode(digest));
        if let Some(earlier) = stored::json::<String>(tx, COSE_RECENT_PROPOSALS, key.as_bytes())? {
            let message = format!("Proposal submission replay, already exists as proposal {earlier}");
            return Err(ApiError::bad_request("ProposalReplay", message));
        }
        let entries = tx.entries(RECENT_PROPOSERS);
        let own = entries
            .iter()
            .filter(|(_, member)| *member == *signed.member_id.as_bytes());
        Ok(Self {
            key,
            window: own.map(|(key, _)| stored::lossy(key)).collect(),
        })
    }

    /// Returns the median of the window if this request is older.
    fn later_median(&self) -> Option<&str> {
        let median = self.window.get(self.window.len() / 2).map(|key| date(key));
        median.filter(|median| date(&self.key) < *median)
    }

    /// Refuses a request older than the median that may be a forgotten one. Forgotten requests are older than the whole
    /// window, and their proposals are still stored.
    fn check_forgotten(&self, tx: &mut Tx, signed: &Signed) -> Result {
        let Some(median) = self.later_median() else {
            return Ok(());
        };
        let is_younger = self.window.first().is_some_and(|oldest| date(oldest) < date(&self.key));
        if is_younger || !has_forgotten_duplicate(tx, signed)? {
            return Ok(());
        }
        let message = format!(
            "Proposal created too long ago, created_at must be greater than {median}. This may be a replay of an \
             identical proposal. Change the proposal, for example by adding a space, and sign it again"
        );
        Err(ApiError::bad_request("ProposalCreatedTooLongAgo", message))
    }
}

fn date(key: &str) -> &str {
    key.split(':').next().unwrap_or_default()
}

fn too_long_ago(median: &str) -> ApiError {
    let message = format!("Proposal created too long ago, created_at must be greater than {median}");
    ApiError::bad_request("ProposalCreatedTooLongAgo", message)
}

/// Whether the member has an earlier proposal with the same text whose request is no longer remembered.
fn has_forgotten_duplicate(tx: &mut Tx, signed: &Signed) -> Result<bool> {
    let id = |value: Bytes| stored::parse::<String>(COSE_RECENT_PROPOSALS, &value);
    let remembered = tx
        .entries(COSE_RECENT_PROPOSALS)
        .into_iter()
        .map(|(_, value)| id(value));
    let remembered: BTreeSet<String> = remembered.collect::<Result<_, _>>()?;
    for (id, text) in tx.entries(PROPOSALS) {
        let id = stored::lossy(&id);
        if text == signed.payload && !remembered.contains(&id) {
            let info = ProposalInfo::read(tx, &id)?;
            if info.is_some_and(|info| info.proposer_id == signed.member_id) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns the digest that identifies a request. It covers only `r` of the ECDSA signature: anyone can replace `s` by
/// another valid value (signature malleability), and the request must still be recognised.
pub(super) fn fingerprint(signed: &Signed) -> [u8; 32] {
    let r = signed.signature.get(..signed.signature.len() / 2).unwrap_or_default();
    crypto::sha256_parts(&[signed.member_id.as_bytes(), r, &signed.payload])
}

fn forget_oldest(tx: &mut Tx, requests: &[String]) -> Result {
    let window = service::configuration(tx)?
        .recent_cose_proposals_window_size
        .unwrap_or(DEFAULT_RECENT_PROPOSALS);
    let window = usize::try_from(window).unwrap_or(usize::MAX).max(1);
    let too_many = (requests.len() + 1).saturating_sub(window);
    for key in requests.iter().take(too_many) {
        tx.remove(COSE_RECENT_PROPOSALS, key.clone().into_bytes());
        tx.remove(RECENT_PROPOSERS, key.clone().into_bytes());
    }
    Ok(())
}

#[cfg(test)]
mod tests;
