//! Keys of members: a member renews its certificate and recovery key with a signature of its own, and keeps its id (D43).
//!
//! The id of a member is the fingerprint of its first certificate. A later one takes the place of the earlier one in
//! `members.certs`, which alone decides whom a certificate belongs to; [`MEMBER_CERTIFICATES`] only says where to look.
//!
//! A change is signed twice. The new key signs the statement, which proves its possession; the present key of the member, or
//! its spare key, signs that message. The statement names the service, the member and the number of the change, so it takes
//! effect once. The spare key is a second key that is kept elsewhere. Once there is one, only it can replace itself at once:
//! a thief of the everyday key cannot lock the owner out.
//!
//! If the spare key is lost, the everyday key names its successor, which takes its place after [`SPARE_WAITS_DAYS`]. Any use of the
//! spare key in between ends that. The time is that of the members' signed requests, which the node admits only by its clock.

mod records;

use base64::prelude::*;
use crypto::{Certificate, PublicKey, check_member_key, cose::Sign1, wrap};
use handler::{ApiError, Output, Result, from_unique_json};
use kv::Tx;
use ledger::tables;
pub use records::SPARE_WAITS_DAYS;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{
    GovernanceError, ServiceContext,
    envelope::Signed,
    members::{self, RecoveryRole, Status},
    proposals::note_request,
    recovery_shares,
    service::{self, ServiceStatus},
    signed_times,
    stored::{self, answer},
    wait_counters,
};
use records::{DAY, SpareKeys, last_change, put, spare_keys};
pub use records::{
    KeyChange, MEMBER_CERTIFICATES, MEMBER_KEYS, NextSpareKey, RENEWED_MEMBERS, SigningRole, member_with, named,
    replaced_by, sets_renewed_member,
};
pub(crate) use records::{awaits_date, spare_key, successor_waits};

/// Maximum time in seconds between the signing and the submission of a request that begins such a wait.
const MAX_DELAY_SECONDS: i64 = 15 * 60;

/// Statement that a new key signs. Each kind of change has one more member, [`NewCertificate`] or [`NewSpare`].
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Subject {
    /// Id of the member.
    member_id: String,
    /// Id of the service's key: SHA-256 of its public key, hex.
    service: String,
    /// The number of the change.
    change: u64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewCertificate {
    /// The certificate, PEM.
    certificate: String,
    /// The key for recovery shares, PEM. Without it, the present one stays.
    encryption_key: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewSpare {
    /// The PEM-encoded public key.
    spare_key: String,
    /// Whether the present spare key is lost, so that it cannot sign.
    #[serde(default)]
    is_lost: bool,
}

/// `POST /gov/members/keys/{memberId}:renew`: a member replaces its certificate, and the key for its recovery share. The earlier
/// ones are worth nothing from this transaction on. A new recovery key gets a new share, and so do the other holders.
///
/// # Errors
/// 400 `InvalidAuthenticationInfo` if the path names another member, `InvalidInput`; 403 `NoRecoveryShare` for a recovery key of a
/// member who has none; 409 `KeyChangeMismatch` for a request that is repeated, or for another service; 409 `CertificateInUse`.
pub fn renew(tx: &mut Tx, signed: &Signed, member_id: &str, context: &ServiceContext<'_>) -> Result<Output> {
    signed.check_signer(member_id)?;
    let message = inner(&signed.payload)?;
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

    for fingerprint in [member_id, &fingerprint] {
        tx.put(
            MEMBER_CERTIFICATES,
            fingerprint.to_owned(),
            Value::from(member_id).to_string(),
        );
    }
    tx.put(tables::MEMBERS_CERTS, member_id.to_owned(), new.certificate);
    let record = KeyChange {
        change,
        certificate: fingerprint,
        // A spare key that signs is not lost.
        next_spare_key: next.filter(|_| signed.signed_by != SigningRole::Spare),
        spare_key: present,
        signed_by: signed.signed_by,
        request: BASE64_STANDARD.encode(&signed.raw),
    };
    put(tx, member_id, &record);
    if holds_share && service::status(tx)? == ServiceStatus::Open {
        recovery_shares::issue(tx, context)?;
    }
    note_request(tx, signed)?;
    Ok(answer(&MemberKeys::after(member_id, Some(record))).untyped())
}

/// `POST /gov/members/keys/{memberId}:spare`: a member names its spare key. A spare key that exists has to sign its successor. If the
/// statement says that it is lost (`isLost`), the key of the certificate can sign, and the successor takes its place after
/// [`SPARE_WAITS_DAYS`].
///
/// # Errors
/// 400 and 409 as [`renew`]; 403 `SpareKeyRequired` if the member has a spare key that is not lost, and another one has signed.
pub fn name_spare(tx: &mut Tx, signed: &Signed, member_id: &str) -> Result<Output> {
    signed.check_signer(member_id)?;
    let message = inner(&signed.payload)?;
    let new: NewSpare = read(&message)?;
    let key = PublicKey::from_pem(&new.spare_key).map_err(|why| invalid("spareKey", why))?;
    check_canonical("spareKey", &new.spare_key, &key.to_pem())?;
    key.check_point().map_err(|why| invalid("spareKey", why))?;
    let change = check_subject(tx, &message, signed, &key)?;
    let present = spare_key(tx, member_id)?.filter(|_| signed.signed_by != SigningRole::Spare);
    if present.is_some() && !new.is_lost {
        let message = "This member already has a spare key. To replace it immediately, sign the request with the \
             current spare key.";
        return Err(ApiError::forbidden("SpareKeyRequired", message));
    }
    let certificate = stored::text(tx, tables::MEMBERS_CERTS, member_id.as_bytes()).unwrap_or_default();
    let certificate = Certificate::from_pem(&certificate)
        .map_err(|why| ApiError::internal(format!("invalid certificate for member m[{member_id}]: {why}")))?;
    if certificate.spki_der() == key.spki_der() {
        return Err(invalid(
            "spareKey",
            "the spare key must be different from the member's signing key",
        ));
    }
    let (spare_key, next_spare_key) = match present {
        Some(present) => {
            let since = signed.created_at.max(signed_times::latest(tx)?);
            let from = since.saturating_add(SPARE_WAITS_DAYS * DAY);
            (
                present,
                Some(NextSpareKey {
                    from,
                    spare_key: new.spare_key,
                }),
            )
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
    Ok(answer(&MemberKeys::after(member_id, Some(record))).untyped())
}

/// Refuses a request that begins the wait for the successor of a lost spare key and was signed long before it is sent, since the wait
/// begins with its date. `now` is in seconds since 1970. Audits repeat changes without this.
///
/// # Errors
/// 400 `InvalidCreatedAt`
pub fn check_date(signed: &Signed, now: i64) -> Result {
    let new = inner(&signed.payload).and_then(|message| read::<NewSpare>(&message));
    if signed.created_at >= now.saturating_sub(MAX_DELAY_SECONDS) || !new.is_ok_and(|new| new.is_lost) {
        return Ok(());
    }
    let message = format!(
        "According to this node's clock, the request was signed more than {} minutes ago. The waiting period for \
         replacing a lost spare key starts at the time of signing, so sign the request again.",
        MAX_DELAY_SECONDS / 60
    );
    Err(ApiError::bad_request("InvalidCreatedAt", message))
}

/// Returns whether a change has no effect: it is repeated, or for another service or member.
///
/// # Errors
/// 500 if a record is damaged.
pub fn is_known(tx: &mut Tx, signed: &Signed) -> Result<bool> {
    let subject = inner(&signed.payload).and_then(|message| read::<Subject>(&message));
    let Ok(subject) = subject else { return Ok(true) };
    Ok(subject.change != next_change(tx, &signed.member_id)?)
}

/// Returns the statement that a new key has signed, and the certificate in it, for further checks.
#[must_use]
pub fn statement(payload: &[u8]) -> Option<(Vec<u8>, Option<Certificate>)> {
    let message = inner(payload).ok()?;
    let new = read::<NewCertificate>(&message).ok();
    let certificate = new.and_then(|new| Certificate::from_pem(&new.certificate).ok());
    Some((message.payload()?.to_vec(), certificate))
}

/// `GET /gov/members/keys`: the members, each with the last change of its keys.
///
/// # Errors
/// 500 if a record is damaged.
pub fn list(tx: &mut Tx) -> Result<Output<AllMemberKeys>> {
    let mut value = Vec::new();
    for (id, _) in members::all(tx)? {
        value.push(read_one(tx, &id)?);
    }
    Ok(answer(&AllMemberKeys { value }))
}

/// `GET /gov/members/keys/{memberId}`: the last change of a member's keys. The member is named by its id, or by the fingerprint
/// of its certificate.
///
/// # Errors
/// 400 `InvalidResourceName`, 404 `ResourceNotFound`.
pub fn get(tx: &mut Tx, member_id: &str) -> Result<Output<MemberKeys>> {
    stored::check("member", member_id)?;
    let id = named(tx, member_id);
    if members::info(tx, &id)?.is_none() {
        return Err(ApiError::not_found(
            "ResourceNotFound",
            format!("Member m[{member_id}] does not exist."),
        ));
    }
    Ok(answer(&read_one(tx, &id)?))
}

fn read_one(tx: &mut Tx, member_id: &str) -> Result<MemberKeys, GovernanceError> {
    let last = last_change(tx, member_id)?;
    let SpareKeys { present, next } = spare_keys(tx, member_id)?;
    let last = last.map(|last| KeyChange {
        spare_key: present,
        next_spare_key: next,
        ..last
    });
    let written = tx.written(MEMBER_KEYS, member_id.as_bytes());
    Ok(MemberKeys {
        transaction_id: written.map(|written| written.to_string()),
        ..MemberKeys::after(member_id, last)
    })
}

/// The most recent change to a member's keys.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberKeys {
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    member_id: String,
    /// The number of key changes so far. The next request must specify this number plus one.
    change: u64,
    /// The SHA-256 hash of the member's certificate as of the most recent change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    certificate: Option<String>,
    /// The key that signed the most recent change.
    #[serde(skip_serializing_if = "Option::is_none")]
    signed_by: Option<SigningRole>,
    /// The pending replacement for a lost spare key.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_spare_key: Option<NextSpareKey>,
    /// The PEM-encoded public key.
    #[serde(skip_serializing_if = "Option::is_none")]
    spare_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$"))]
    transaction_id: Option<String>,
}

/// The most recent key change for each member.
#[derive(Debug, Serialize, JsonSchema)]
pub struct AllMemberKeys {
    value: Vec<MemberKeys>,
}

impl MemberKeys {
    fn after(member_id: &str, last: Option<KeyChange>) -> Self {
        let none = Self {
            member_id: member_id.to_owned(),
            change: 0,
            certificate: None,
            signed_by: None,
            next_spare_key: None,
            spare_key: None,
            transaction_id: None,
        };
        let Some(last) = last else { return none };
        Self {
            change: last.change,
            certificate: Some(last.certificate),
            signed_by: Some(last.signed_by),
            next_spare_key: last.next_spare_key,
            spare_key: last.spare_key,
            ..none
        }
    }
}

/// Replaces the key for recovery shares. Returns whether the member holds a share, which must be issued anew.
fn replace_encryption_key(tx: &mut Tx, member_id: &str, key: Option<&str>) -> Result<bool> {
    let Some(key) = key else { return Ok(false) };
    wrap::check_encryption_key(key).map_err(|why| invalid("encryptionKey", why))?;
    let table = tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS;
    if !tx.has(table, member_id.as_bytes()) {
        let message = "This member holds no recovery share, so it has no encryption key to replace. Recovery shares \
             are assigned by a vote of the members.";
        return Err(ApiError::forbidden("NoRecoveryShare", message));
    }
    tx.put(table, member_id.to_owned(), key.to_owned());
    let Some(info) = members::info(tx, member_id)? else {
        return Ok(false);
    };
    let role = members::recovery_role(tx, member_id, &info);
    Ok(info.status == Status::Active && role != RecoveryRole::NonParticipant)
}

/// Refuses a certificate that a member or user has or had.
fn check_unused(tx: &mut Tx, fingerprint: &str) -> Result {
    let key = fingerprint.as_bytes();
    let owners = [
        (tables::MEMBERS_CERTS, "a member"),
        (tables::USERS_CERTS, "a user"),
        (MEMBER_CERTIFICATES, "a member"),
    ];
    let Some((_, owner)) = owners.into_iter().find(|(table, _)| tx.has(table, key)) else {
        return Ok(());
    };
    let message = format!("Certificate {fingerprint} is or was used by {owner}. Create a new certificate.");
    Err(ApiError::new(409, "CertificateInUse", message))
}

/// Checks that the new key has signed the statement, and that it is about the next change of this member at this service.
/// Returns the number of the change.
fn check_subject(tx: &mut Tx, message: &Sign1, signed: &Signed, key: &PublicKey) -> Result<u64> {
    let kind = message.text_header("ccf.gov.msg.type");
    if message.verify(key).is_err() || kind != Some(signed.msg_type.as_str()) {
        return Err(invalid(
            "payload",
            "the payload must be signed by the new key and have the same message type as the request",
        ));
    }
    let subject: Subject = read(message)?;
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
    Err(ApiError::new(409, "KeyChangeMismatch", message))
}

/// Returns the id of the service's key, which a renewed certificate keeps.
fn service_id(tx: &mut Tx) -> Result<String> {
    let certificate = Certificate::from_pem(&service::record(tx)?.cert);
    let key = certificate.and_then(|certificate| certificate.public_key());
    Ok(key
        .map_err(|why| ApiError::internal(format!("certificate of the service: {why}")))?
        .id())
}

fn next_change(tx: &mut Tx, member_id: &str) -> Result<u64, GovernanceError> {
    Ok(last_change(tx, member_id)?.map_or(0, |last| last.change) + 1)
}

/// Returns the message that the new key has signed.
fn inner(payload: &[u8]) -> Result<Sign1> {
    Sign1::from_bytes(payload).map_err(|why| {
        invalid(
            "payload",
            format!("expected a COSE_Sign1 message signed by the new key ({why})"),
        )
    })
}

fn read<T: DeserializeOwned>(message: &Sign1) -> Result<T> {
    let statement = from_unique_json(message.payload().unwrap_or_default()).map_err(|why| invalid("statement", why))?;
    serde_json::from_value(statement).map_err(|why| invalid("statement", why))
}

/// Public tables keep the text for ever, so it must have nothing but the certificate or key.
fn check_canonical(field: &str, given: &str, canonical: &str) -> Result {
    if given == canonical {
        return Ok(());
    }
    Err(invalid(field, "expected a single PEM block with \\n line endings"))
}

fn invalid(field: &str, why: impl std::fmt::Display) -> ApiError {
    ApiError::bad_request("InvalidInput", format!("{field}: {why}"))
}

#[cfg(test)]
mod tests;
