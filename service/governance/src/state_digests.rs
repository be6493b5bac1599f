//! State digests. A member becomes active by signing a digest of the current service state, and can sign newer digests
//! later.

use base64::prelude::*;
use crypto::cose::Sign1;
use handler::{ApiError, Output, Result};
use kv::{Tx, UNIT_KEY};
use ledger::tables;
use protocol::{
    AckStatement, JsonFields,
    api::{MemberStatus, RecoveryRole, ServiceStatus},
    codes,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    GovernanceError, NodeEffect, ServiceContext, custody,
    envelope::SignedRequest,
    member_keys, members,
    proposals::note_request,
    recovery, recovery_shares, resume, service,
    signed_times::{ACKS, Ack, acknowledgement},
    stored::{self, Table, json_response},
};

/// The state digest that a member must acknowledge.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StateDigest {
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    member_id: String,
    /// Empty until the member requests a digest.
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    state_digest: String,
}

/// The result of handling a member's acknowledgement.
#[derive(Debug, PartialEq)]
pub struct AckOutcome {
    /// The HTTP response, which is always 204.
    pub output: Output,
    /// Whether the acknowledgement activated the member. If so, the caller must resolve each open proposal again in its
    /// own transaction (D20), as after any change to the voters. See [`crate::proposals::open_ids`] and
    /// [`crate::proposals::resolve_again`].
    pub activated: bool,
    /// The rekey, if the member has become a share holder.
    pub effects: Vec<NodeEffect>,
}

/// Handles `GET /gov/members/state-digests/{memberId}`.
///
/// # Errors
/// 400 `InvalidResourceName`, 404 `ResourceNotFound`.
pub fn read(tx: &mut Tx, member_id: &str) -> Result<Output<StateDigest>> {
    stored::check("member", member_id)?;
    let member_id = &member_keys::resolve_member_id(tx, member_id);
    let ack = acknowledgement(tx, member_id)?
        .ok_or_else(|| ApiError::not_found(codes::RESOURCE_NOT_FOUND, no_record(member_id)))?;
    Ok(response(member_id, &ack))
}

/// Handles `POST /gov/members/state-digests/{memberId}:update`, which sets the member's state digest to the Merkle root
/// of the latest signature.
///
/// # Errors
/// Returns 400 `InvalidAuthenticationInfo` if the path specifies another member, or 503 if the ledger has no signature
/// yet.
pub fn update(tx: &mut Tx, signed: &SignedRequest, member_id: &str) -> Result<Output> {
    signed.check_signer(member_id)?;
    let mut ack = acknowledgement(tx, member_id)?.unwrap_or_default();
    ack.state_digest = last_signed_root(tx)?;
    ACKS.put(tx, member_id, &ack);
    Ok(response(member_id, &ack).untyped())
}

/// Handles `POST /gov/members/state-digests/{memberId}:ack`, which acknowledges the state digest and activates the
/// member. If the service is open and the member is a recovery share holder, the ledger is rekeyed and new shares are
/// issued to all holders. The payload can instead accept a rollback, or confirm the member's consents after a rollback
/// ([`AckStatement`]). It can also carry a [`Confirmation`](protocol::custody::Confirmation).
///
/// # Errors
/// - 400 `InvalidAuthenticationInfo`, `InvalidInput` or `StateDigestMismatch`.
/// - 403 `AuthorizationFailed` if the member has no digest record, or if a non-voting member accepts a rollback.
/// - 409 `RecoveryKeyMismatch` or `RecoveryKeyUnconfirmed`.
pub fn acknowledge(
    tx: &mut Tx,
    signed: &SignedRequest,
    member_id: &str,
    context: &ServiceContext<'_>,
) -> Result<AckOutcome> {
    signed.check_signer(member_id)?;
    let mut ack = acknowledgement(tx, member_id)?
        .ok_or_else(|| ApiError::forbidden(codes::AUTHORIZATION_FAILED, no_record(member_id)))?;
    let statement = check_digest(&ack.state_digest, &signed.payload)?;
    if is_repeated(tx, &ack, signed)? {
        return Ok(AckOutcome { output: Output::no_content(), activated: false, effects: Vec::new() });
    }
    let holder = is_share_holder(tx, member_id)?;
    let status = service::status(tx)?;
    check_recovery(tx, member_id, holder, status)?;
    recovery::record_statement(tx, member_id, statement)?;
    recovery::confirm(tx, member_id)?;
    ack.cose_sign1_req = Some(BASE64_STANDARD.encode(&signed.raw));
    ACKS.put(tx, member_id, &ack);
    let activated = activate(tx, member_id)?;
    custody::record_confirmation(tx, signed, activated)?;
    if activated && holder && status == ServiceStatus::Open {
        recovery_shares::reissue_for_new_holder(tx, context)?;
    }
    // At format level 3, this replaces those shares with shares of a new ledger secret.
    let effects = custody::settle(tx, context).map_err(|why| match why {
        GovernanceError::UnconfirmedRecoveryKey { .. } => {
            ApiError::new(409, codes::RECOVERY_KEY_UNCONFIRMED, why.to_string())
        }
        why => why.into(),
    })?;
    note_request(tx, signed)?;
    Ok(AckOutcome { output: Output::no_content(), activated, effects })
}

/// Activates a member. Returns `false` if the member was already active.
///
/// # Errors
/// Returns [`GovernanceError::Stored`] if there is no such member.
pub fn activate(tx: &mut Tx, member_id: &str) -> Result<bool, GovernanceError> {
    let members = Table::<Map<String, Value>>::sorted(tables::MEMBERS_INFO);
    let mut record =
        members.get(tx, member_id)?.ok_or_else(|| members.invalid(format!("there is no member m[{member_id}]")))?;
    let active = json!(MemberStatus::Active);
    if record.get("status") == Some(&active) {
        return Ok(false);
    }
    record.insert("status".into(), active);
    members.put(tx, member_id, &record);
    resume::forget(tx, member_id);
    Ok(true)
}

/// Checks that an acknowledgement payload contains the expected state digest, and returns the kind of statement that
/// the member is making.
fn check_digest(expected: &str, payload: &[u8]) -> Result<AckStatement> {
    let statement = AckStatement::of(&stored::signed_json(payload)?);
    let received = stored::signed_text(payload, statement.field())?;
    // An empty digest means that the member has not requested a digest yet.
    if received == expected && !expected.is_empty() {
        return Ok(statement);
    }
    let message = format!("Submitted state digest is not valid.\nExpected\n {expected}\nReceived\n {received}");
    Err(ApiError::bad_request(codes::STATE_DIGEST_MISMATCH, message))
}

/// Returns whether an acknowledgement would have no effect, because it is a duplicate or is not for the digest that the
/// member requested.
pub fn is_known(tx: &mut Tx, signed: &SignedRequest) -> Result<bool> {
    let Some(ack) = acknowledgement(tx, &signed.member_id)? else {
        return Ok(true);
    };
    Ok(check_digest(&ack.state_digest, &signed.payload).is_err() || is_repeated(tx, &ack, signed)?)
}

/// Returns whether an active member has already sent this acknowledgement. Anyone who can read the ledger can replay an
/// acknowledgement with unsigned headers of any size, and must not be able to grow the ledger that way.
fn is_repeated(tx: &mut Tx, ack: &Ack, signed: &SignedRequest) -> Result<bool> {
    let stored =
        ack.cose_sign1_req.as_ref().and_then(|stored| Sign1::from_bytes(&BASE64_STANDARD.decode(stored).ok()?).ok());
    let same = stored.is_some_and(|stored| stored.payload() == Some(signed.payload.as_ref()));
    Ok(same && members::info(tx, &signed.member_id)?.is_some_and(|info| info.status == MemberStatus::Active))
}

fn is_share_holder(tx: &mut Tx, member_id: &str) -> Result<bool> {
    let Some(info) = members::info(tx, member_id)? else {
        return Ok(false);
    };
    Ok(members::recovery_role(tx, member_id, &info) != RecoveryRole::NonParticipant)
}

/// Rejects the activation of a member that would hold a recovery share while a disaster recovery is in progress.
fn check_recovery(tx: &mut Tx, member_id: &str, holder: bool, status: ServiceStatus) -> Result {
    let inactive = members::info(tx, member_id)?.is_some_and(|info| info.status != MemberStatus::Active);
    if status.is_recovering() && holder && inactive {
        let message = "Recovery members cannot be activated during recovery.";
        return Err(ApiError::bad_request(codes::INVALID_INPUT, message));
    }
    Ok(())
}

/// Returns the Merkle root in the ledger's latest signature transaction.
///
/// The signature is deliberately left out of the transaction's read set. Any signed root is valid as a state digest,
/// and every batch of transactions signs a new root, which would cause conflicts.
fn last_signed_root(tx: &Tx) -> Result<String> {
    let parsed = Table::<Value>::new(tables::SIGNATURES).get_from(tx.base(), &UNIT_KEY).ok().flatten();
    parsed.and_then(|signature| signature.text("root").map(str::to_owned)).ok_or_else(|| {
        ApiError::new(503, codes::INTERNAL_ERROR, "Service has no signatures to ack yet - try again soon.")
            .with_header("retry-after", "1")
    })
}

fn response(member_id: &str, ack: &Ack) -> Output<StateDigest> {
    json_response(&StateDigest { member_id: member_id.to_owned(), state_digest: ack.state_digest.clone() })
}

fn no_record(member_id: &str) -> String {
    format!("No ACK record exists for member m[{member_id}].")
}

#[cfg(test)]
mod tests;
