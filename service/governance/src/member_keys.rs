//! Member key rotation. A member can renew its certificate and recovery key with its own signature, and keeps its ID
//! (D43).
//!
//! A member's ID is the fingerprint of its first certificate. A renewed certificate replaces the previous certificate
//! in `members.certs`, which is the only authority on who owns a certificate. [`MEMBER_CERTIFICATES`] is just an index
//! into that table.
//!
//! Each change is signed twice. The new key signs a statement to prove possession, and the member's current signing key
//! or spare key signs the resulting message. The statement specifies the service, the member and the change number, so
//! it can take effect only once.
//!
//! The spare key is a second key that the member stores separately. Once a spare key exists, only that key can replace
//! itself immediately, so an attacker who steals the signing key cannot lock the member out.
//!
//! If the spare key is lost, the signing key can nominate a successor, which becomes the spare key after
//! [`SPARE_KEY_WAIT_DAYS`]. Any use of the current spare key in the meantime cancels the replacement. The wait is
//! measured in the service's running time, so no signed date can shorten it.

mod records;
mod renewals;

use base64::prelude::*;
use crypto::{Certificate, PublicKey, check_member_key, cose::Sign1, wrap};
use handler::{ApiError, Output, Result, from_unique_json};
use kv::Tx;
use ledger::tables;
use protocol::{
    api::{MemberKeys, MemberStatus, NextSpareKey, RecoveryRole, ServiceStatus, SigningRole},
    codes,
};
pub use records::SPARE_KEY_WAIT_DAYS;
pub use renewals::get as renewal;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    GovernanceError, ServiceContext, custody,
    envelope::SignedRequest,
    members,
    proposals::{DecidedRequest, note_request},
    recovery_shares, service, signed_times,
    stored::{self, json_response},
    wait_counters,
};
use records::{DAY, SpareKeys, last_change, put, spare_keys};
pub use records::{
    KeyChange, MEMBER_CERTIFICATES, MEMBER_KEYS, RENEWED_MEMBERS, find_spare_key, member_for_fingerprint, replaced_by,
    resolve_member_id, sets_renewed_member,
};
pub(crate) use records::{has_pending_spare_key, spare_key, successor_wait_seconds};

/// Maximum time between signing and submitting a request that starts the waiting period for a lost spare key, in
/// seconds.
const MAX_DELAY_SECONDS: i64 = 15 * 60;

/// The fields common to every statement that a new key signs. [`NewCertificate`] and [`NewSpare`] hold the additional
/// fields for each kind of change.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
#[serde(rename = "Subject")]
struct KeyChangeSubject {
    member_id: String,
    /// The service key's ID, which is the hex-encoded SHA-256 of the public key.
    service: String,
    /// Sequence number of this change among the member's key changes.
    change: u64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewCertificate {
    /// The new certificate, in PEM.
    certificate: String,
    /// The new encryption key for recovery shares, in PEM. If absent, the current key is kept.
    encryption_key: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewSpare {
    /// The PEM-encoded public key.
    spare_key: String,
    /// Whether the current spare key is lost and therefore cannot sign this request.
    #[serde(default)]
    is_lost: bool,
}

/// Handles `POST /gov/members/keys/{memberId}:renew`, in which a member replaces its certificate and, optionally, the
/// encryption key for its recovery share. The replaced keys are invalid from this transaction onwards. A new recovery
/// key causes a rekey, and new shares are issued to all holders.
///
/// # Errors
/// - 400 `InvalidAuthenticationInfo` if the path specifies another member.
/// - 400 `InvalidInput`.
/// - 403 `NoRecoveryShare` if a member without a recovery key tries to set one.
/// - 409 `KeyChangeMismatch` if the request is a replay or is for another service.
/// - 409 `CertificateInUse`.
pub fn renew(
    tx: &mut Tx,
    signed: &SignedRequest,
    member_id: &str,
    context: &ServiceContext<'_>,
) -> Result<DecidedRequest> {
    signed.check_signer(member_id)?;
    let message = parse_inner_message(&signed.payload)?;
    let new: NewCertificate = read(&message)?;
    let certificate = Certificate::from_pem(&new.certificate).map_err(|why| invalid("certificate", why))?;
    check_canonical("certificate", &new.certificate, &certificate.to_pem())?;
    check_member_key(&certificate).map_err(|why| invalid("certificate", why))?;
    let key = certificate.public_key().map_err(|why| invalid("certificate", why))?;
    let change = check_subject(tx, &message, signed, &key)?;
    let SpareKeys { present, next } = spare_keys(tx, member_id)?;
    let successor = next.as_ref().map(|next| next.spare_key.as_str());
    if [present.as_deref(), successor].contains(&Some(key.to_pem().as_str())) {
        return Err(invalid(
            "certificate",
            "the certificate uses the spare key, which must stay unused. Generate a different key",
        ));
    }
    let fingerprint = certificate.id();
    check_unused(tx, &fingerprint)?;
    let holds_share = replace_encryption_key(tx, member_id, new.encryption_key.as_deref())?;

    renewals::record(tx, signed, &fingerprint);
    for fingerprint in [member_id, &fingerprint] {
        records::CERTIFICATE_OWNERS.put(tx, fingerprint, &member_id.to_owned());
    }
    tx.put(tables::MEMBERS_CERTS, member_id.to_owned(), new.certificate);
    let record = KeyChange {
        change,
        certificate: fingerprint,
        // A signature by the spare key shows that it is not lost, so cancel any pending replacement.
        next_spare_key: next.filter(|_| signed.signed_by != SigningRole::Spare),
        spare_key: present,
        signed_by: signed.signed_by,
        request: BASE64_STANDARD.encode(&signed.raw),
    };
    put(tx, member_id, &record);
    if holds_share && service::status(tx)? == ServiceStatus::Open {
        recovery_shares::issue(tx, context)?;
    }
    retire_key(tx)?;
    let effects = custody::settle(tx, context)?;
    note_request(tx, signed)?;
    Ok(DecidedRequest { output: json_response(&describe_keys(member_id, Some(record))).untyped(), effects })
}

/// Makes a bound service rekey. A replaced key still signs on an old disk, where it can register another recovery key and
/// so obtain the member's share of that disk's ledger secret.
pub(crate) fn retire_key(tx: &mut Tx) -> crate::Result {
    if crate::binding::is_bound(tx)? {
        custody::require_rekey(tx)?;
    }
    Ok(())
}

/// Handles `POST /gov/members/keys/{memberId}:spare`, in which a member registers a spare key. If the member already
/// has a spare key, that key must sign the request. If the statement declares the spare key lost (`isLost`), the
/// member's signing key can sign instead, and the new spare key takes effect after [`SPARE_KEY_WAIT_DAYS`].
///
/// # Errors
/// Returns the same 400 and 409 errors as [`renew`]. Returns 403 `SpareKeyRequired` if the member has a spare key that
/// is not declared lost and the request was signed by another key.
pub fn set_spare_key(tx: &mut Tx, signed: &SignedRequest, member_id: &str) -> Result<Output> {
    signed.check_signer(member_id)?;
    let message = parse_inner_message(&signed.payload)?;
    let new: NewSpare = read(&message)?;
    let key = PublicKey::from_pem(&new.spare_key).map_err(|why| invalid("spareKey", why))?;
    check_canonical("spareKey", &new.spare_key, &key.to_pem())?;
    key.check_point().map_err(|why| invalid("spareKey", why))?;
    let change = check_subject(tx, &message, signed, &key)?;
    let present = spare_key(tx, member_id)?.filter(|_| signed.signed_by != SigningRole::Spare);
    if present.is_some() && !new.is_lost {
        let message = "This member already has a spare key. To replace it immediately, sign the request with the \
             current spare key.";
        return Err(ApiError::forbidden(codes::SPARE_KEY_REQUIRED, message));
    }
    let certificate = tx.text(tables::MEMBERS_CERTS, member_id).unwrap_or_default();
    let certificate = Certificate::from_pem(&certificate)
        .map_err(|why| ApiError::internal(format!("invalid certificate for member m[{member_id}]: {why}")))?;
    if certificate.spki_der() == key.spki_der() {
        return Err(invalid("spareKey", "the spare key must be different from the member's signing key"));
    }
    if signed.signed_by == SigningRole::Spare {
        retire_key(tx)?;
    }
    let (spare_key, next_spare_key) = match present {
        Some(present) => {
            let since = signed.created_at.max(signed_times::latest(tx)?);
            let from = since.saturating_add(SPARE_KEY_WAIT_DAYS * DAY);
            (present, Some(NextSpareKey { from, spare_key: new.spare_key }))
        }
        None => (new.spare_key, None),
    };
    let record = KeyChange {
        change,
        certificate: certificate.id(),
        next_spare_key,
        spare_key: Some(spare_key),
        signed_by: signed.signed_by,
        request: BASE64_STANDARD.encode(&signed.raw),
    };
    put(tx, member_id, &record);
    if record.next_spare_key.is_some() {
        wait_counters::begin(tx, member_id);
    }
    note_request(tx, signed)?;
    Ok(json_response(&describe_keys(member_id, Some(record))).untyped())
}

/// Rejects a request to replace a lost spare key if it was signed long before submission, because the waiting period
/// starts at the signing time. `now` is in Unix seconds. Audits replay key changes without this check.
///
/// # Errors
/// 400 `InvalidCreatedAt`
pub fn check_date(signed: &SignedRequest, now: i64) -> Result {
    let new = parse_inner_message(&signed.payload).and_then(|message| read::<NewSpare>(&message));
    if signed.created_at >= now.saturating_sub(MAX_DELAY_SECONDS) || !new.is_ok_and(|new| new.is_lost) {
        return Ok(());
    }
    let message = format!(
        "According to this node's clock, the request was signed more than {} minutes ago. The waiting period for \
         replacing a lost spare key starts at the time of signing, so sign the request again.",
        MAX_DELAY_SECONDS / 60
    );
    Err(ApiError::bad_request(codes::INVALID_CREATED_AT, message))
}

/// Returns whether a key change request would have no effect, because its statement cannot be parsed or does not carry
/// the member's next change number, as in a replay.
pub fn is_known(tx: &mut Tx, signed: &SignedRequest) -> Result<bool> {
    let subject = parse_inner_message(&signed.payload).and_then(|message| read::<KeyChangeSubject>(&message));
    let Ok(subject) = subject else { return Ok(true) };
    Ok(subject.change != next_change(tx, &signed.member_id)?)
}

/// Extracts from a key change request the inner statement that the new key signed, and the new certificate in that
/// statement if there is one, so that the caller can run further checks.
pub fn statement(payload: &[u8]) -> Option<(Vec<u8>, Option<Certificate>)> {
    let message = parse_inner_message(payload).ok()?;
    let new = read::<NewCertificate>(&message).ok();
    let certificate = new.and_then(|new| Certificate::from_pem(&new.certificate).ok());
    Some((message.payload()?.to_vec(), certificate))
}

/// Handles `GET /gov/members/keys`, which lists every member with its latest key change.
pub fn list(tx: &mut Tx) -> Result<Output<AllMemberKeys>> {
    let mut value = Vec::new();
    for (id, _) in members::all(tx)? {
        value.push(read_one(tx, &id)?);
    }
    Ok(json_response(&AllMemberKeys { value }))
}

/// Handles `GET /gov/members/keys/{memberId}`, which returns a member's latest key change. `member_id` can be the
/// member's ID or its certificate fingerprint.
///
/// # Errors
/// 400 `InvalidResourceName`, 404 `ResourceNotFound`.
pub fn get(tx: &mut Tx, member_id: &str) -> Result<Output<MemberKeys>> {
    stored::check("member", member_id)?;
    let id = resolve_member_id(tx, member_id);
    if members::info(tx, &id)?.is_none() {
        return Err(ApiError::not_found(codes::RESOURCE_NOT_FOUND, format!("Member m[{member_id}] does not exist.")));
    }
    Ok(json_response(&read_one(tx, &id)?))
}

/// Returns whether a DER certificate is for the current spare key of a member.
pub fn certifies_spare_key(tx: &mut Tx, certificate: &[u8]) -> Result<bool> {
    let Ok(key) = Certificate::from_der(certificate).and_then(|certificate| certificate.public_key()) else {
        return Ok(false);
    };
    let key = Some(key.to_pem());
    for (id, _) in members::all(tx)? {
        if spare_key(tx, &id)? == key {
            return Ok(true);
        }
    }
    Ok(false)
}

fn read_one(tx: &mut Tx, member_id: &str) -> Result<MemberKeys, GovernanceError> {
    let last = last_change(tx, member_id)?;
    let SpareKeys { present, next } = spare_keys(tx, member_id)?;
    let last = last.map(|last| KeyChange { spare_key: present, next_spare_key: next, ..last });
    let written = tx.written(MEMBER_KEYS, member_id);
    Ok(MemberKeys { transaction_id: written.map(|written| written.to_string()), ..describe_keys(member_id, last) })
}

fn describe_keys(member_id: &str, last: Option<KeyChange>) -> MemberKeys {
    let unchanged = MemberKeys { member_id: member_id.to_owned(), ..MemberKeys::default() };
    let Some(last) = last else { return unchanged };
    MemberKeys {
        change: last.change,
        certificate: Some(last.certificate),
        signed_by: Some(last.signed_by),
        next_spare_key: last.next_spare_key,
        spare_key: last.spare_key,
        ..unchanged
    }
}

/// The most recent key change for each member.
#[derive(Debug, Serialize, JsonSchema)]
pub struct AllMemberKeys {
    value: Vec<MemberKeys>,
}

/// Replaces a member's encryption key for recovery shares. Returns whether the member holds a share, which must then be
/// reissued.
fn replace_encryption_key(tx: &mut Tx, member_id: &str, key: Option<&str>) -> Result<bool> {
    let Some(key) = key else { return Ok(false) };
    wrap::check_encryption_key(key).map_err(|why| invalid("encryptionKey", why))?;
    let table = tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS;
    if !tx.has(table, member_id) {
        let message = "This member holds no recovery share, so it has no recovery key to replace. Recovery shares \
             are assigned by a vote of the members.";
        return Err(ApiError::forbidden(codes::NO_RECOVERY_SHARE, message));
    }
    tx.put(table, member_id.to_owned(), key.to_owned());
    custody::check_distinct_keys(tx).map_err(|why| invalid("encryptionKey", why))?;
    custody::confirm_renewed_key(tx, member_id)?;
    let Some(info) = members::info(tx, member_id)? else {
        return Ok(false);
    };
    let role = members::recovery_role(tx, member_id, &info);
    Ok(info.status == MemberStatus::Active && role != RecoveryRole::NonParticipant)
}

/// Rejects a certificate that is or was used by a member or user.
fn check_unused(tx: &mut Tx, fingerprint: &str) -> Result {
    let key = fingerprint.as_bytes();
    let owners =
        [(tables::MEMBERS_CERTS, "a member"), (tables::USERS_CERTS, "a user"), (MEMBER_CERTIFICATES, "a member")];
    let Some((_, owner)) = owners.into_iter().find(|(table, _)| tx.has(table, key)) else {
        return Ok(());
    };
    let message = format!("Certificate {fingerprint} is or was used by {owner}. Create a new certificate.");
    Err(ApiError::new(409, codes::CERTIFICATE_IN_USE, message))
}

/// Checks that the new key signed the statement, and that the statement is for this member's next key change on this
/// service. Returns the change number.
fn check_subject(tx: &mut Tx, message: &Sign1, signed: &SignedRequest, key: &PublicKey) -> Result<u64> {
    let kind = message.text_header("ccf.gov.msg.type");
    if message.verify(key).is_err() || kind != Some(signed.msg_type.as_str()) {
        return Err(invalid(
            "payload",
            "the payload must be signed by the new key and have the same message type as the request",
        ));
    }
    let subject: KeyChangeSubject = read(message)?;
    let service = service_id(tx)?;
    let change = next_change(tx, &signed.member_id)?;
    if subject.member_id == signed.member_id && subject.service == service && subject.change == change {
        return Ok(change);
    }
    let message = format!(
        "The request is for key change {} of member m[{}] on service {}, but key change {change} of member m[{}] on \
         service {service} was expected. Sign the request again.",
        subject.change, subject.member_id, subject.service, signed.member_id
    );
    Err(ApiError::new(409, codes::KEY_CHANGE_MISMATCH, message))
}

/// Returns the service key's ID, which stays the same when the service certificate is renewed.
fn service_id(tx: &mut Tx) -> Result<String> {
    let certificate = Certificate::from_pem(&service::record(tx)?.cert);
    let key = certificate.and_then(|certificate| certificate.public_key());
    Ok(key.map_err(|why| ApiError::internal(format!("certificate of the service: {why}")))?.id())
}

fn next_change(tx: &mut Tx, member_id: &str) -> Result<u64, GovernanceError> {
    Ok(last_change(tx, member_id)?.map_or(0, |last| last.change) + 1)
}

/// Parses the inner COSE_Sign1 message, which the new key signs.
fn parse_inner_message(payload: &[u8]) -> Result<Sign1> {
    Sign1::from_bytes(payload)
        .map_err(|why| invalid("payload", format!("expected a COSE_Sign1 message signed by the new key ({why})")))
}

fn read<T: DeserializeOwned>(message: &Sign1) -> Result<T> {
    let statement = from_unique_json(message.payload().unwrap_or_default()).map_err(|why| invalid("statement", why))?;
    serde_json::from_value(statement).map_err(|why| invalid("statement", why))
}

/// Checks that PEM input is in canonical form. Public tables keep the text forever, so it must contain nothing but the
/// certificate or key.
fn check_canonical(field: &str, given: &str, canonical: &str) -> Result {
    if given == canonical {
        return Ok(());
    }
    Err(invalid(field, "expected a single PEM block with \\n line endings"))
}

fn invalid(field: &str, why: impl std::fmt::Display) -> ApiError {
    ApiError::bad_request(codes::INVALID_INPUT, format!("{field}: {why}"))
}

#[cfg(test)]
mod tests;
