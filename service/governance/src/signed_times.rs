//! Each member's most recent signed requests, and the latest signing time across all members.
//!
//! Contract terms, waiting decisions and pending spare keys are evaluated against this signed time, because the host
//! controls the node's clock.

use base64::prelude::*;
use crypto::cose::Sign1;
use kv::Tx;
use ledger::tables;
pub(crate) use protocol::tables::SIGNED_TIME;
use serde::{Deserialize, Serialize};

use crate::{
    GovernanceError, Result,
    stored::{DECIDING_REQUESTS, Table},
};

pub(crate) const ACKS: Table<Ack> = Table::sorted(tables::MEMBERS_ACKS);
const LATEST: Table<SignedTime> = Table::plain(SIGNED_TIME);

/// A member's acknowledgement record in `members.acks`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ack {
    /// The member's latest signed acknowledgement, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cose_sign1_req: Option<String>,
    /// The state digest that the member must acknowledge. Empty until the member requests a digest.
    #[serde(default)]
    pub(crate) state_digest: String,
}

pub(crate) fn acknowledgement(tx: &mut Tx, member_id: &str) -> Result<Option<Ack>> {
    ACKS.get(tx, member_id)
}

/// Returns a member's last recorded acknowledgement: the signed message (base64) and its signing time.
pub(crate) fn last_acknowledgement(tx: &mut Tx, member_id: &str) -> Result<Option<(String, i64)>> {
    let message = acknowledgement(tx, member_id)?.and_then(|ack| ack.cose_sign1_req);
    Ok(message.and_then(|message| Some((message.clone(), time_of(&message)?))))
}

/// Records a member's latest request that led to a decision (`cose_history` in CCF). `message` is the base64-encoded
/// request.
pub(crate) fn put_history(tx: &mut Tx, member_id: &str, message: String) {
    DECIDING_REQUESTS.put(tx, member_id, &message);
}

/// Returns the signing time of a member's latest recorded request, according to the member's clock, or 0 if there is
/// none.
pub(crate) fn last_of_member(tx: &mut Tx, member_id: &str) -> Result<i64> {
    let decided = DECIDING_REQUESTS.get(tx, member_id)?;
    let acknowledged = acknowledgement(tx, member_id)?.and_then(|ack| ack.cose_sign1_req);
    let mut latest = None;
    for (table, message) in [(tables::COSE_HISTORY, decided), (tables::MEMBERS_ACKS, acknowledged)] {
        let unreadable = || GovernanceError::stored(table, "not a dated COSE message");
        latest = latest.max(message.map(|message| time_of(&message).ok_or_else(unreadable)).transpose()?);
    }
    Ok(latest.unwrap_or(0))
}

/// Returns the signing time of a base64-encoded request, according to the signer's clock.
pub(crate) fn time_of(message: &str) -> Option<i64> {
    let message = Sign1::from_bytes(&BASE64_STANDARD.decode(message).ok()?).ok()?;
    message.int_header("ccf.gov.msg.created_at")
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SignedTime {
    /// Signing time, in Unix seconds.
    created_at: i64,
}

/// Returns the latest time that any member has signed, or 0 if none has been recorded.
pub(crate) fn latest(tx: &mut Tx) -> Result<i64> {
    let latest = LATEST.single(tx)?;
    Ok(latest.map_or(0, |latest| latest.created_at))
}

/// Advances the latest signed time to `created_at`, if `created_at` is later.
pub(crate) fn raise(tx: &mut Tx, created_at: i64) -> Result {
    let latest = LATEST.single(tx)?;
    if latest.is_none_or(|latest| latest.created_at < created_at) {
        LATEST.put_single(tx, &SignedTime { created_at });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d78_unreadable_request_has_no_default_time() {
        let mut tx = Tx::new(kv::State::default());
        assert_eq!(last_of_member(&mut tx, "ada").unwrap(), 0);
        put_history(&mut tx, "ada", "AAAA".into());
        assert!(matches!(last_of_member(&mut tx, "ada"), Err(GovernanceError::Stored { .. })));
    }
}
