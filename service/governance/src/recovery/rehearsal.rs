//! Recovery drills, in which a member proves to the running service that it can decrypt its recovery share. The share
//! never leaves the member's machine.
//!
//! The proof is a digest of the share, which the service checks against a value that it recorded when it issued the
//! share ([`SHARE_PROOFS`](super::SHARE_PROOFS)). Each proof is valid only once, because new shares are issued in the
//! same transaction.

pub use protocol::{Rehearsal, tables::RECOVERY_REHEARSALS as REHEARSALS};

use std::collections::BTreeMap;

use base64::prelude::*;
use crypto::{Digest, sha256_hex};
use handler::{ApiError, Output};
use kv::Tx;
use ledger::{shares::expected_proof, tables};
use protocol::{
    api::{MemberStatus, RecoveryRole, ServiceStatus},
    codes,
};
use schemars::JsonSchema;
use serde::Serialize;

use super::submit::issued_shares;
use crate::{
    Result, ServiceContext,
    envelope::SignedRequest,
    members,
    proposals::note_request,
    recovery_shares, service,
    stored::{self, Table, json_response},
};

const LAST_REHEARSALS: Table<Rehearsal> = Table::plain(REHEARSALS);

/// The response to a recovery drill.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Rehearsed")]
pub struct RecoveryDrillResponse {
    /// `Rehearsed`, or `SharesRenewed` if the share was issued by an older cgs version and the proof could not be
    /// checked. In that case, fetch the new share and repeat the drill.
    #[schemars(extend("enum" = ["Rehearsed", "SharesRenewed"]))]
    state: &'static str,
}

/// Handles `POST /gov/recovery/members/{memberId}:rehearse`, which records that a member has decrypted its recovery
/// share and then issues new shares.
///
/// # Errors
/// - 400 `InvalidAuthenticationInfo` if the member in the path is not the signer.
/// - 400 `InvalidInput`.
/// - 403 `ServiceNotOpen` or `NoRecoveryShare`.
/// - 409 `SharesRenewed` if the proof does not match the member's current share.
pub fn rehearse(
    tx: &mut Tx,
    signed: &SignedRequest,
    member_id: &str,
    context: &ServiceContext<'_>,
) -> Result<Output, ApiError> {
    signed.check_signer(member_id)?;
    let proof = parse(&signed.payload)?;
    if service::status(tx)? != ServiceStatus::Open {
        let message = "A recovery drill can only be run while the service is open.";
        return Err(ApiError::forbidden(codes::SERVICE_NOT_OPEN, message));
    }
    if !issued_shares(tx)?.encrypted_shares.contains_key(member_id) {
        let message = format!("Member m[{member_id}] holds no recovery share, so it cannot run a recovery drill.");
        return Err(ApiError::forbidden(codes::NO_RECOVERY_SHARE, message));
    }
    let expected = recovery_shares::expected_proofs(tx)?;
    let only_renewed = expected.is_none();
    let proof = hex::encode(expected_proof(&proof));
    if expected.is_some_and(|expected| expected.get(member_id) != Some(&proof)) {
        let message = "The proof does not match the current recovery share. New shares are issued after every \
             recovery drill and every membership change, so fetch your share again.";
        return Err(ApiError::new(409, codes::SHARES_RENEWED, message));
    }
    let record = Rehearsal {
        at: signed.created_at,
        key: recovery_key_digest(tx, member_id).unwrap_or_default(),
        request: BASE64_STANDARD.encode(&signed.raw),
        only_renewed,
    };
    LAST_REHEARSALS.put(tx, member_id, &record);
    note_request(tx, signed)?;
    recovery_shares::issue(tx, context)?;
    let state = if only_renewed { codes::SHARES_RENEWED } else { "Rehearsed" };
    Ok(json_response(&RecoveryDrillResponse { state }).untyped())
}

fn parse(payload: &[u8]) -> Result<Digest, ApiError> {
    let proof = stored::signed_text(payload, "proof")?;
    let mut digest = Digest::default();
    hex::decode_to_slice(&proof, &mut digest).map_err(|_| {
        let message = "The \"proof\" field in the signed request body must be a digest of 64 hexadecimal digits";
        ApiError::bad_request(codes::INVALID_INPUT, message)
    })?;
    Ok(digest)
}

/// Returns whether a recovery drill request can no longer have any effect. Each proof is valid only once, and anyone
/// who can read the ledger can replay it.
pub fn is_known_rehearsal(tx: &mut Tx, signed: &SignedRequest) -> Result<bool, ApiError> {
    let Ok(proof) = parse(&signed.payload) else {
        return Ok(true);
    };
    let Some(expected) = recovery_shares::expected_proofs(tx)? else {
        return Ok(false);
    };
    Ok(expected.get(&signed.member_id) != Some(&hex::encode(expected_proof(&proof))))
}

/// Returns a member's last recovery drill, provided that the drill used the member's current encryption key.
pub fn valid_rehearsal(tx: &mut Tx, member_id: &str) -> Result<Option<Rehearsal>> {
    let key = recovery_key_digest(tx, member_id).unwrap_or_default();
    let last = LAST_REHEARSALS.get(tx, member_id)?;
    Ok(last.filter(|rehearsal| rehearsal.proves(&key)))
}

/// Returns the latest time since which enough share holders to recover the service have all run a recovery drill, or
/// `None` if too few have ever run one. Each item of `drills` gives a holder's role and the time of its last drill.
pub fn enough_rehearsed_since(threshold: u64, drills: &[(RecoveryRole, i64)]) -> Option<i64> {
    let times = |wanted| drills.iter().filter(move |(role, _)| *role == wanted).map(|(_, at)| *at);
    // A service has few members, so compare every pair instead of sorting.
    let is_enough = |since: &i64| {
        let later = times(RecoveryRole::Participant).filter(|at| at >= since);
        later.count() as u64 >= threshold
    };
    let participants = times(RecoveryRole::Participant).filter(is_enough);
    participants.chain(times(RecoveryRole::Owner)).max()
}

/// Applies [`enough_rehearsed_since`] to the active members' drills with their current keys.
pub fn shares_rehearsed_since(tx: &mut Tx) -> Result<Option<i64>> {
    let mut drills = Vec::new();
    for (id, at) in last_drill_times(tx)? {
        if let Some(info) = members::info(tx, &id)? {
            drills.push((members::recovery_role(tx, &id, &info), at));
        }
    }
    Ok(enough_rehearsed_since(service::recovery_threshold(tx)?, &drills))
}

/// Returns the hex-encoded SHA-256 of the key that a member's share is encrypted to.
fn recovery_key_digest(tx: &mut Tx, member_id: &str) -> Option<String> {
    let key = tx.get(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, member_id)?;
    Some(sha256_hex(&key))
}

/// Returns the time of each active member's last recovery drill with its current key, in Unix seconds.
pub(super) fn last_drill_times(tx: &mut Tx) -> Result<BTreeMap<String, i64>> {
    let mut all = BTreeMap::new();
    for id in tx.text_keys(REHEARSALS) {
        let is_active = members::info(tx, &id)?.is_some_and(|info| info.status == MemberStatus::Active);
        if let Some(rehearsal) = valid_rehearsal(tx, &id)?.filter(|_| is_active) {
            all.insert(id, rehearsal.at);
        }
    }
    Ok(all)
}
