//! The last requests that each member has signed, and the latest time in any of them.
//!
//! Terms of contracts, decisions that wait and successors of lost spare keys are judged by this time, since the host sets the
//! node's clock.

use base64::prelude::*;
use crypto::cose::Sign1;
use kv::{Tx, UNIT_KEY};
use ledger::tables;
pub(crate) use protocol::tables::SIGNED_TIME;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{Result, stored};

/// A record of `members.acks`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ack {
    /// The last signed acknowledgement, base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cose_sign1_req: Option<String>,
    /// The digest to acknowledge; empty until the member has requested one.
    #[serde(default)]
    pub(crate) state_digest: String,
}

/// Reads the acknowledgement of a member.
pub(crate) fn acknowledgement(tx: &mut Tx, member_id: &str) -> Result<Option<Ack>> {
    stored::json(tx, tables::MEMBERS_ACKS, member_id.as_bytes())
}

/// Returns a member's last recorded acknowledgement: the signed message (base64) and its signing time.
///
/// # Errors
/// [`GovernanceError::Stored`](crate::GovernanceError::Stored)
pub(crate) fn last_acknowledgement(tx: &mut Tx, member_id: &str) -> Result<Option<(String, i64)>> {
    let message = acknowledgement(tx, member_id)?.and_then(|ack| ack.cose_sign1_req);
    Ok(message.and_then(|message| Some((message.clone(), time_of(&message)?))))
}

/// Records the last request of a member that has led to a decision (CCF, `cose_history`). `message` is base64.
pub(crate) fn put_history(tx: &mut Tx, member_id: &str, message: String) {
    let text = Value::from(message).to_string();
    tx.put(tables::COSE_HISTORY, member_id.to_owned().into_bytes(), text);
}

/// Returns the time of the last recorded request of a member, by the member's clock; 0 if there is none.
pub(crate) fn last_of_member(tx: &mut Tx, member_id: &str) -> Result<i64> {
    let decided: Option<String> = stored::json(tx, tables::COSE_HISTORY, member_id.as_bytes())?;
    let acknowledged = acknowledgement(tx, member_id)?.and_then(|ack| ack.cose_sign1_req);
    let times = [decided, acknowledged]
        .into_iter()
        .flatten()
        .filter_map(|message| time_of(&message));
    Ok(times.max().unwrap_or_default())
}

/// Returns the signing time of a request, by the member's clock. `message` is base64.
pub(crate) fn time_of(message: &str) -> Option<i64> {
    let message = Sign1::from_bytes(&BASE64_STANDARD.decode(message).ok()?).ok()?;
    message.int_header("ccf.gov.msg.created_at")
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SignedTime {
    /// Seconds since 1970.
    created_at: i64,
}

/// Returns the latest time; 0 before the first one.
///
/// # Errors
/// [`GovernanceError::Stored`](crate::GovernanceError::Stored)
pub(crate) fn latest(tx: &mut Tx) -> Result<i64> {
    let latest: Option<SignedTime> = stored::single(tx, SIGNED_TIME)?;
    Ok(latest.map_or(0, |latest| latest.created_at))
}

/// Raises the latest time to that of a request, if it is later.
///
/// # Errors
/// [`GovernanceError::Stored`](crate::GovernanceError::Stored)
pub(crate) fn raise(tx: &mut Tx, created_at: i64) -> Result {
    let latest: Option<SignedTime> = stored::single(tx, SIGNED_TIME)?;
    if latest.is_none_or(|latest| latest.created_at < created_at) {
        let latest = SignedTime { created_at };
        tx.put(SIGNED_TIME, UNIT_KEY.to_vec(), json!(latest).to_string());
    }
    Ok(())
}
