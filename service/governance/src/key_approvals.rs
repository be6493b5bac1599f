//! The members' signatures for a new service key. Clients that knew the previous key follow only with these (D82).

use std::collections::BTreeMap;

use base64::prelude::*;
use crypto::cose::Sign1;
use handler::{ApiError, Output};
use kv::{Tx, lossy};
use protocol::{
    codes, continuity,
    handover::{KeyApproval, UpgradeTerms},
    tables::KEY_APPROVALS,
};

use crate::{GovernanceError, Result, binding, envelope::SignedRequest, members, stored};

/// A member's approval, with the headers that it signed.
#[derive(Debug, Clone)]
pub(crate) struct Approval {
    pub(crate) key: KeyApproval,
    pub(crate) terms: Option<UpgradeTerms>,
    pub(crate) created_at: i64,
}

/// Returns whether approvals can have [`UpgradeTerms`]. Other services ignore the header, as released nodes do.
pub(crate) fn takes_terms(tx: &mut Tx) -> Result<bool> {
    Ok(continuity::has_level(tx) && binding::is_bound(tx)?)
}

/// Returns the signed approvals for a recovery or handover, in base64, by member ID.
pub(crate) fn signed(tx: &mut Tx, recovery: u64) -> BTreeMap<String, String> {
    let prefix = key(recovery, "");
    let records = tx.entries(KEY_APPROVALS).into_iter();
    records
        .filter_map(|(key, message)| Some((lossy(&key).strip_prefix(&prefix)?.to_owned(), lossy(&message))))
        .collect()
}

/// Returns each voting member's ID with its approval for a recovery or handover, if it has signed one.
pub(crate) fn of_voters(tx: &mut Tx, recovery: u64) -> Result<Vec<(String, Option<Approval>)>> {
    let voters = members::all(tx)?.into_iter().filter(|(_, info)| info.is_voting_member());
    voters.map(|(id, _)| read(tx, recovery, &id).map(|found| (id, found))).collect()
}

/// Parses a voting member's approval.
pub(crate) fn parse(tx: &mut Tx, signed: &SignedRequest) -> Result<Approval, ApiError> {
    if !members::info(tx, &signed.member_id)?.is_some_and(|info| info.is_voting_member()) {
        return Err(ApiError::forbidden(codes::AUTHORIZATION_FAILED, "Only voting members approve a service key."));
    }
    let invalid =
        |why| ApiError::bad_request(codes::INVALID_INPUT, format!("The approval of a service key is invalid: {why}."));
    let terms = match Sign1::from_bytes(&signed.raw) {
        Ok(message) if takes_terms(tx)? => UpgradeTerms::of_message(&message).map_err(invalid)?,
        _ => None,
    };
    Ok(Approval {
        key: serde_json::from_value(stored::signed_json(&signed.payload)?).map_err(invalid)?,
        terms,
        created_at: signed.created_at,
    })
}

/// Stores an approval, unless the member has already given it. Anyone who can read the ledger can replay an approval, so
/// one for a handover never replaces a later one.
pub(crate) fn store(
    tx: &mut Tx,
    recovery: u64,
    signed: &SignedRequest,
    approval: &Approval,
) -> Result<Output, ApiError> {
    match read(tx, recovery, &signed.member_id)? {
        Some(stored) if stored.key == approval.key && stored.terms == approval.terms => {}
        Some(stored) if stored.key.custody == approval.key.custody && stored.created_at > approval.created_at => {
            return Err(ApiError::bad_request(
                codes::INVALID_CREATED_AT,
                "The member has since approved another service key.",
            ));
        }
        _ => tx.put(KEY_APPROVALS, key(recovery, &signed.member_id), BASE64_STANDARD.encode(&signed.raw)),
    }
    Ok(Output::no_content())
}

fn read(tx: &mut Tx, recovery: u64, member: &str) -> Result<Option<Approval>> {
    let takes_terms = takes_terms(tx)?;
    let decode = |text: &[u8]| {
        let message = Sign1::from_bytes(&BASE64_STANDARD.decode(text).ok()?).ok()?;
        Some(Approval {
            key: serde_json::from_value(stored::signed_json(message.payload()?).ok()?).ok()?,
            // A released node can have stored any header.
            terms: UpgradeTerms::of_message(&message).ok().flatten().filter(|_| takes_terms),
            created_at: message.int_header("ccf.gov.msg.created_at")?,
        })
    };
    let invalid = || GovernanceError::stored(KEY_APPROVALS, "not a signed approval");
    let record = tx.get(KEY_APPROVALS, &key(recovery, member));
    record.map(|text| decode(&text).ok_or_else(invalid)).transpose()
}

fn key(recovery: u64, member: &str) -> String {
    format!("{recovery}.{member}")
}
