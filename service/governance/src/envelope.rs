//! Authentication of signed governance requests: COSE_Sign1 messages (RFC 9052) of members, as in CCF.
//!
//! A message that cannot be decoded is answered 400 with the defect (D4); a decodable one that is not validly signed by
//! a member is answered 401 with CCF's body.

mod framing;
mod signed;

use bytes::Bytes;
use coset::cbor::Value;
use crypto::{
    Certificate, PublicKey,
    cose::{REASON, Sign1},
};
use handler::{ApiError, ErrorDetail, Result};
use kv::Tx;
use ledger::tables;

use crate::{
    member_keys::{self, SigningRole},
    members::{self, Status},
    stored,
};
use framing::{ALG, CREATED_AT, Headers, KID, MSG_TYPE, PROPOSAL_ID, malformed, names, shown};
pub use framing::{MAX_HEADER_BYTES, MAX_NESTING};
pub use signed::{MAX_CREATED_AT, MessageType, Signed};

/// The only content type of signed requests; parameters after it are not accepted.
pub const CONTENT_TYPE: &str = "application/cose";

/// The signature algorithms: ES256, ES384 and ES512, and their names that include the curve (RFC 9864).
const ALGORITHMS: [i64; 6] = [-7, -35, -36, -9, -51, -52];

/// The members who may sign a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// Only members whose status is Active; otherwise Accepted ones too.
    pub active_only: bool,
}

impl Policy {
    /// Active members: proposals, ballots, withdrawals.
    pub const ACTIVE: Self = Self { active_only: true };
    /// Members in any status: state digests.
    pub const ANY: Self = Self { active_only: false };

    /// Returns the policy's name in error bodies.
    #[must_use]
    pub fn name(self) -> &'static str {
        if self.active_only {
            "active_member_cose_sign1"
        } else {
            "member_cose_sign1"
        }
    }
}

/// A request with a verified signature, which can be authenticated on any state without verifying it again.
///
/// The message names its signer by the digest of a certificate (`kid`) and does not contain the certificate.
/// [`Self::verify`] therefore takes it from a state, and [`Self::authenticate`] compares it with the one in the state
/// at hand.
#[derive(Debug, Clone)]
pub struct VerifiedEnvelope {
    signed: Signed,
    policy: Policy,
    /// The signer as the message names it: a member id, or the fingerprint of a later certificate.
    kid: String,
    /// The keys that the signature was verified with.
    keys: SignerKeys,
}

/// The keys with which a member may sign a request, PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
struct SignerKeys {
    certificate: String,
    spare: Option<String>,
}

impl VerifiedEnvelope {
    /// Parses a request and verifies its signature with the certificate that this state has for the signer.
    ///
    /// # Errors
    /// As [`authenticate`].
    pub fn verify(
        tx: &mut Tx,
        body: &Bytes,
        content_type: Option<&str>,
        policy: Policy,
        expected: MessageType,
    ) -> Result<Self> {
        let refuse = |message: String| unauthenticated(policy, message);
        check_content_type(content_type).map_err(|text| refuse(text.to_owned()))?;
        let header = framing::parse(body)?;
        if !ALGORITHMS.contains(&header.alg) {
            return Err(refuse(format!("Unsupported algorithm: {}", header.alg)));
        }
        let message = Sign1::from_bytes(body).map_err(|why| malformed(&why.to_string()))?;
        let member_id = member_keys::named(tx, &header.kid);
        let keys = signer_keys(tx, &member_id, policy, expected)?;
        let (payload, signed_by) = verify_signature(&message, &member_id, &keys, policy)?;
        check_type(header.msg_type.as_deref(), expected).map_err(refuse)?;
        check_payload(payload, expected)?;
        let signed = Signed {
            member_id,
            signed_by,
            msg_type: expected,
            created_at: header.created_at,
            proposal_id: header.proposal_id,
            payload: Bytes::copy_from_slice(payload),
            signature: message.signature().to_vec(),
            raw: body.clone(),
        };
        Ok(Self {
            signed,
            policy,
            kid: header.kid,
            keys,
        })
    }

    /// Returns the request as authenticated on the state given to [`Self::verify`].
    #[must_use]
    pub fn signed(&self) -> &Signed {
        &self.signed
    }

    /// Checks on a state that the signer is a member in sufficient status. The result, and the records read, are those
    /// of [`authenticate`] on that state; the signature is verified again only if the member's certificate was
    /// replaced.
    ///
    /// # Errors
    /// 401 if the signer is no member, not in the right status, or has a certificate that the signature does not fit;
    /// 500 if a record of the member is damaged.
    pub fn authenticate(&self, tx: &mut Tx) -> Result<&Signed> {
        let Signed {
            member_id,
            raw,
            msg_type,
            signed_by,
            ..
        } = &self.signed;
        let named = member_keys::named(tx, &self.kid);
        let keys = signer_keys(tx, &named, self.policy, *msg_type)?;
        if keys == self.keys && named == *member_id {
            return Ok(&self.signed);
        }
        let message = Sign1::from_bytes(raw).map_err(|why| malformed(&why.to_string()))?;
        let (_, now_by) = verify_signature(&message, &named, &keys, self.policy)?;
        if (now_by, &named) != (*signed_by, member_id) {
            return Err(unauthenticated(self.policy, "The signer's keys have changed".into()));
        }
        Ok(&self.signed)
    }
}

/// Authenticates a signed request on one state. Use [`VerifiedEnvelope`] for a request that is handled on several
/// states.
///
/// # Errors
/// 401 with the recorded details unless the request is signed by a member (in the right status, as the right type); 400
/// for a message that cannot be decoded, lacks a header or is too large (D4); 500 if a record of the member is damaged.
pub fn authenticate(
    tx: &mut Tx,
    body: &Bytes,
    content_type: Option<&str>,
    policy: Policy,
    expected: MessageType,
) -> Result<Signed> {
    VerifiedEnvelope::verify(tx, body, content_type, policy, expected).map(|envelope| envelope.signed)
}

/// Builds the 401 for a signed request.
#[must_use]
pub fn unauthenticated(policy: Policy, message: String) -> ApiError {
    const CODE: &str = "InvalidAuthenticationInfo";
    let detail = ErrorDetail {
        auth_policy: Some(policy.name().into()),
        code: CODE.into(),
        message,
    };
    ApiError::new(401, CODE, "Invalid authentication credentials.")
        .with_detail(detail)
        .with_header("www-authenticate", "COSE-SIGN1 realm=\"Signed request access\"")
}

fn check_content_type(content_type: Option<&str>) -> Result<(), &'static str> {
    match content_type {
        Some(CONTENT_TYPE) => Ok(()),
        Some(_) => Err("Content type is not set to application/cose"),
        None => Err("Missing content-type header"),
    }
}

fn check_type(found: Option<&str>, expected: MessageType) -> Result<(), String> {
    let expected = expected.as_str();
    match found {
        Some(found) if found == expected => Ok(()),
        Some(found) => Err(format!(
            "Found ccf.gov.msg.type set to {found}, expected ccf.gov.msg.type to be {expected}"
        )),
        None => Err(format!(
            "Missing ccf.gov.msg.type, expected ccf.gov.msg.type to be {expected}"
        )),
    }
}

fn check_payload(payload: &[u8], expected: MessageType) -> Result {
    let bytes = payload.len();
    let most = expected.max_payload_bytes();
    if bytes <= most {
        return Ok(());
    }
    let message = format!(
        "The signed {} is {bytes} bytes long, but the limit is {most} bytes",
        expected.as_str()
    );
    Err(ApiError::bad_request("InvalidInput", message))
}

/// Returns the keys of a member who may sign.
fn signer_keys(tx: &mut Tx, member_id: &str, policy: Policy, msg_type: MessageType) -> Result<SignerKeys> {
    let Some(certificate) = stored::text(tx, tables::MEMBERS_CERTS, member_id.as_bytes()) else {
        return Err(unauthenticated(policy, "Signer is not a known member".into()));
    };
    let active = members::info(tx, member_id)?.is_some_and(|info| info.status == Status::Active);
    if policy.active_only && !active {
        return Err(unauthenticated(policy, "Signer is not an ACTIVE member".into()));
    }
    let spare = if msg_type.allows_spare_key() {
        member_keys::spare_key(tx, member_id)?
    } else {
        None
    };
    Ok(SignerKeys { certificate, spare })
}

/// Verifies a message, and returns its payload and the key that signed it. The certificate's validity period is ignored, as in
/// CCF.
fn verify_signature<'a>(
    message: &'a Sign1,
    member_id: &str,
    keys: &SignerKeys,
    policy: Policy,
) -> Result<(&'a [u8], SigningRole)> {
    let certificate = Certificate::from_pem(&keys.certificate)
        .map_err(|why| ApiError::internal(format!("invalid certificate for member m[{member_id}]: {why}")))?;
    let is_by = |key: crypto::Result<PublicKey>| key.and_then(|key| message.verify(&key)).is_ok();
    let signed_by = if is_by(certificate.public_key()) {
        Some(SigningRole::Certificate)
    } else {
        keys.spare
            .as_ref()
            .filter(|spare| is_by(PublicKey::from_pem(spare)))
            .map(|_| SigningRole::Spare)
    };
    signed_by
        .and_then(|signed_by| Some((message.payload()?, signed_by)))
        .ok_or_else(|| unauthenticated(policy, "Failed to validate COSE Sign1".into()))
}

// Critical parameters (`crit`, RFC 9052 section 3.1): a message names the parameters without which it must not be
// processed.

/// The label of `crit`.
const CRIT: i64 = 2;

/// The parameters whose meaning is known here.
const UNDERSTOOD: [&str; 6] = [ALG, KID, MSG_TYPE, CREATED_AT, PROPOSAL_ID, REASON];

/// Checks that a new request names only critical parameters that are understood. Requests already in a ledger are not
/// judged by this: earlier versions accepted them. A message that cannot be decoded passes, since
/// [`authenticate`] names its defect.
///
/// # Errors
/// 400 for a parameter that is unknown or missing, and for a `crit` that is no list of labels or not protected.
pub fn check_critical(message: &[u8]) -> Result {
    let Ok(Headers { protected, unprotected }) = framing::both(message) else {
        return Ok(());
    };
    if find(&unprotected).is_some() {
        return Err(malformed("crit must be in the protected header"));
    }
    let Some(critical) = find(&protected) else {
        return Ok(());
    };
    let labels = critical.as_array().filter(|labels| !labels.is_empty());
    let labels = labels.ok_or_else(|| malformed("crit must be a non-empty list of labels"))?;
    for label in labels {
        if !UNDERSTOOD.iter().any(|name| names(label, name)) {
            return Err(malformed(&format!(
                "the critical header parameter {} is not supported",
                shown(label)
            )));
        }
        if !protected.iter().any(|(present, _)| present == label) {
            return Err(malformed(&format!(
                "the critical header parameter {} is missing",
                shown(label)
            )));
        }
    }
    Ok(())
}

fn find(fields: &[(Value, Value)]) -> Option<&Value> {
    fields
        .iter()
        .find(|(label, _)| *label == Value::from(CRIT))
        .map(|(_, value)| value)
}

#[cfg(test)]
mod tests;
