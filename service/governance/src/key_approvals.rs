//! The members' signatures for a new service key. Clients that knew the previous key follow only with these (D82).

use std::collections::BTreeMap;

use base64::prelude::*;
use crypto::cose::Sign1;
use handler::{ApiError, Output};
use kv::Tx;
use protocol::{codes, handover::KeyApproval, tables::KEY_APPROVALS};

use crate::{GovernanceError, Result, envelope::SignedRequest, members, stored};

/// Returns the signed approvals for a recovery or handover, in base64, by member ID.
pub(crate) fn signed(tx: &mut Tx, recovery: u64) -> BTreeMap<String, String> {
    let prefix = key(recovery, "");
    let records = tx.entries(KEY_APPROVALS).into_iter();
    records
        .filter_map(|(key, message)| {
            Some((
                stored::lossy(&key).strip_prefix(&prefix)?.to_owned(),
                stored::lossy(&message),
            ))
        })
        .collect()
}

/// Returns each voting member's ID with its approval for a recovery or handover, if it has signed one.
pub(crate) fn of_voters(tx: &mut Tx, recovery: u64) -> Result<Vec<(String, Option<KeyApproval>)>> {
    let voters = members::all(tx)?
        .into_iter()
        .filter(|(_, info)| info.is_voting_member());
    voters
        .map(|(id, _)| read(tx, recovery, &id).map(|found| (id, found.map(|(approval, _)| approval))))
        .collect()
}

/// Parses a voting member's approval.
pub(crate) fn parse(tx: &mut Tx, signed: &SignedRequest) -> Result<KeyApproval, ApiError> {
    if !members::info(tx, &signed.member_id)?.is_some_and(|info| info.is_voting_member()) {
        return Err(ApiError::forbidden(
            codes::AUTHORIZATION_FAILED,
            "Only voting members approve a service key.",
        ));
    }
    serde_json::from_value(stored::signed_json(&signed.payload)?).map_err(|why| {
        ApiError::bad_request(
            codes::INVALID_INPUT,
            format!("The approval of a service key is invalid: {why}."),
        )
    })
}

/// Stores an approval, unless the member has already given it. Anyone who can read the ledger can replay an approval, so
/// one for a handover never replaces a later one.
pub(crate) fn store(
    tx: &mut Tx,
    recovery: u64,
    signed: &SignedRequest,
    approval: &KeyApproval,
) -> Result<Output, ApiError> {
    match read(tx, recovery, &signed.member_id)? {
        Some((stored, _)) if stored == *approval => {}
        Some((stored, at)) if stored.custody == approval.custody && at > signed.created_at => {
            return Err(ApiError::bad_request(
                codes::INVALID_CREATED_AT,
                "The member has since approved another service key.",
            ));
        }
        _ => tx.put(
            KEY_APPROVALS,
            key(recovery, &signed.member_id),
            BASE64_STANDARD.encode(&signed.raw),
        ),
    }
    Ok(Output::no_content())
}

/// Returns a member's approval and its signing time.
fn read(tx: &mut Tx, recovery: u64, member: &str) -> Result<Option<(KeyApproval, i64)>> {
    let decode = |text: &[u8]| {
        let message = Sign1::from_bytes(&BASE64_STANDARD.decode(text).ok()?).ok()?;
        let payload = stored::signed_json(message.payload()?).ok()?;
        serde_json::from_value(payload)
            .ok()
            .zip(message.int_header("ccf.gov.msg.created_at"))
    };
    let invalid = || GovernanceError::stored(KEY_APPROVALS, "not a signed approval");
    let record = tx.get(KEY_APPROVALS, key(recovery, member).as_bytes());
    record.map(|text| decode(&text).ok_or_else(invalid)).transpose()
}

fn key(recovery: u64, member: &str) -> String {
    format!("{recovery}.{member}")
}
