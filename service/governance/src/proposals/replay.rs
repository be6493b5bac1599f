//! Replay protection for signed proposals.
//!
//! The service remembers a window of each member's recent requests (`recent_cose_proposals_window_size` in CCF). CCF
//! rejects a request that is older than the window's median, because it could be a replay of a forgotten request. This
//! module accepts such a request if it is provably not a replay. Otherwise, a member that once signed with a clock set
//! in the future could not propose again until that time.

use std::collections::BTreeSet;

use handler::{ApiError, Result};
use kv::{Tx, lossy};
use ledger::tables::{COSE_RECENT_PROPOSALS, PROPOSALS};
use protocol::codes;

use super::ProposalInfo;
use crate::{
    RECENT_PROPOSERS,
    envelope::{MAX_CREATED_AT, SignedRequest},
    service::{self, DEFAULT_RECENT_PROPOSALS},
    stored::Table,
};

const RECENT: Table<String> = Table::plain(COSE_RECENT_PROPOSALS);

/// Maximum time between signing and submission for a request that is older than the replay window's median, in seconds.
const MAX_DELAY_SECONDS: i64 = 15 * 60;

/// Rejects a replayed proposal before the much more expensive validation by the constitution, because anyone who can
/// read the ledger can resend old requests. `now` is in Unix seconds.
///
/// # Errors
/// 400 `InvalidCreatedAt`, `ProposalReplay`, `ProposalCreatedTooLongAgo`
pub fn check(tx: &mut Tx, signed: &SignedRequest, now: i64) -> Result {
    let request = NewRequest::read(tx, signed, &fingerprint(signed))?;
    match request.later_median() {
        Some(median) if signed.created_at < now.saturating_sub(MAX_DELAY_SECONDS) => Err(too_long_ago(median)),
        _ => request.check_forgotten(tx, signed),
    }
}

/// Records a proposal request for replay protection. Does not use the clock, so that an audit can replay the decision.
pub(super) fn remember(tx: &mut Tx, signed: &SignedRequest, digest: &[u8; 32], proposal_id: &str) -> Result {
    let request = NewRequest::read(tx, signed, digest)?;
    request.check_forgotten(tx, signed)?;
    let is_late = request.later_median().is_some();
    let NewRequest { key, window } = request;
    RECENT.put(tx, &key, &proposal_id.to_owned());
    if is_late {
        // A request that is older than the replay window's median is remembered permanently and kept out of the window.
        // If it later dropped out of the window, it would be indistinguishable from a forgotten request.
        return Ok(());
    }
    tx.put(RECENT_PROPOSERS, key.into_bytes(), signed.member_id.clone());
    forget_oldest(tx, &window)
}

/// A request that is not yet in the replay window. Keys start with a ten-digit timestamp, so they sort by time.
struct NewRequest {
    key: String,
    /// Keys of the member's requests in the replay window, oldest first. Each member has its own window, because
    /// otherwise a member that signs with future times could block all other members.
    window: Vec<String>,
}

impl NewRequest {
    fn read(tx: &mut Tx, signed: &SignedRequest, digest: &[u8; 32]) -> Result<Self> {
        if signed.created_at > MAX_CREATED_AT {
            let message = "Header parameter created_at value is too large";
            return Err(ApiError::bad_request(codes::INVALID_CREATED_AT, message));
        }
        let key = format!("{:010}:{}", signed.created_at, hex::encode(digest));
        if let Some(earlier) = RECENT.get(tx, &key)? {
            let message = format!("Proposal submission replay, already exists as proposal {earlier}");
            return Err(ApiError::bad_request(codes::PROPOSAL_REPLAY, message));
        }
        let entries = tx.entries(RECENT_PROPOSERS);
        let own = entries.iter().filter(|(_, member)| *member == *signed.member_id.as_bytes());
        Ok(Self { key, window: own.map(|(key, _)| lossy(key)).collect() })
    }

    /// Returns the median timestamp of the replay window, if this request is older than that median.
    fn later_median(&self) -> Option<&str> {
        let median = self.window.get(self.window.len() / 2).map(|key| date(key));
        median.filter(|median| date(&self.key) < *median)
    }

    /// Rejects a request that is older than the window's median and could be a replay of a forgotten request. Forgotten
    /// requests are older than the whole window, and their proposals are still stored.
    fn check_forgotten(&self, tx: &mut Tx, signed: &SignedRequest) -> Result {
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
        Err(ApiError::bad_request(codes::PROPOSAL_CREATED_TOO_LONG_AGO, message))
    }
}

fn date(key: &str) -> &str {
    key.split(':').next().unwrap_or_default()
}

fn too_long_ago(median: &str) -> ApiError {
    let message = format!("Proposal created too long ago, created_at must be greater than {median}");
    ApiError::bad_request(codes::PROPOSAL_CREATED_TOO_LONG_AGO, message)
}

/// Returns whether the member has a previous proposal with the same text whose request is no longer remembered.
fn has_forgotten_duplicate(tx: &mut Tx, signed: &SignedRequest) -> Result<bool> {
    let remembered = RECENT.iter(tx).map(|(_, id)| id).collect::<Result<BTreeSet<_>, _>>()?;
    for (id, text) in tx.entries(PROPOSALS) {
        let id = lossy(&id);
        if text == signed.payload && !remembered.contains(&id) {
            let info = ProposalInfo::read(tx, &id)?;
            if info.is_some_and(|info| info.proposer_id == signed.member_id) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns the digest that identifies a request for replay protection. Of the ECDSA signature, the digest covers only
/// `r`: anyone can replace `s` with another valid value (signature malleability), and the request must still be
/// recognised.
pub(super) fn fingerprint(signed: &SignedRequest) -> [u8; 32] {
    let r = signed.signature.get(..signed.signature.len() / 2).unwrap_or_default();
    crypto::sha256_parts(&[signed.member_id.as_bytes(), r, &signed.payload])
}

fn forget_oldest(tx: &mut Tx, requests: &[String]) -> Result {
    let window = service::configuration(tx)?.recent_cose_proposals_window_size.unwrap_or(DEFAULT_RECENT_PROPOSALS);
    let window = usize::try_from(window).unwrap_or(usize::MAX).max(1);
    let too_many = (requests.len() + 1).saturating_sub(window);
    for key in requests.iter().take(too_many) {
        RECENT.remove(tx, key);
        tx.remove(RECENT_PROPOSERS, key.clone().into_bytes());
    }
    Ok(())
}

#[cfg(test)]
mod tests;
