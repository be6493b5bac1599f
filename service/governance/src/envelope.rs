//! Authenticates signed governance requests, which are COSE_Sign1 messages (RFC 9052) signed by members, as in CCF.
//!
//! A message that cannot be decoded receives a 400 response that describes the defect (D4). A well-formed message
//! without a valid member signature receives a 401 response with the same body as in CCF.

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
use protocol::{
    api::{MemberStatus, SigningRole},
    codes,
};

use crate::{member_keys, members};
use framing::{ALG, CREATED_AT, Headers, KID, MSG_TYPE, PROPOSAL_ID, format_label, is_label_for, malformed};
pub use framing::{MAX_HEADER_BYTES, MAX_NESTING};
pub use signed::{MAX_CREATED_AT, MessageType, SignedRequest};

/// The only content type accepted for signed requests. Media type parameters are not allowed.
pub const CONTENT_TYPE: &str = "application/cose";

/// COSE IDs of the accepted signature algorithms: ES256, ES384, ES512 and their fully specified equivalents, which
/// include the curve (RFC 9864).
const ALGORITHMS: [i64; 6] = [-7, -35, -36, -9, -51, -52];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// If true, only Active members may sign. Otherwise, Accepted members may sign too.
    pub active_only: bool,
}

impl Policy {
    /// Allows only Active members. Used for proposals, ballots and withdrawals.
    pub const ACTIVE: Self = Self { active_only: true };
    /// Allows members with any status. Used for state digests.
    pub const ANY: Self = Self { active_only: false };

    /// Returns the policy name reported in error responses.
    pub fn name(self) -> &'static str {
        if self.active_only { "active_member_cose_sign1" } else { "member_cose_sign1" }
    }
}

/// A signed governance request whose signature has been verified, so that it can be authenticated against any version
/// of the service state without repeating the signature check.
///
/// The message identifies its signer by a certificate digest (`kid`) and does not contain the certificate.
/// [`Self::verify`] therefore looks the certificate up in one state, and [`Self::authenticate`] checks that the state
/// it is given still holds the same certificate.
#[derive(Debug, Clone)]
pub struct VerifiedEnvelope {
    signed: SignedRequest,
    policy: Policy,
    /// The key ID from the message: either a member ID or the fingerprint of a member's replacement certificate.
    kid: String,
    /// The signer's keys at the time the signature was verified.
    keys: SignerKeys,
}

/// The PEM-encoded keys with which a member may sign a request.
#[derive(Debug, Clone, PartialEq, Eq)]
struct SignerKeys {
    certificate: String,
    spare: Option<String>,
}

impl VerifiedEnvelope {
    /// Parses a request and verifies its signature against the signer's certificate in the state of `tx`.
    ///
    /// # Errors
    /// See [`authenticate`].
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
        let member_id = member_keys::resolve_member_id(tx, &header.kid);
        let keys = signer_keys(tx, &member_id, policy, expected)?;
        let (payload, signed_by) = verify_signature(&message, &member_id, &keys, policy)?;
        check_type(header.msg_type.as_deref(), expected).map_err(refuse)?;
        check_payload(payload, expected)?;
        let signed = SignedRequest {
            member_id,
            signed_by,
            msg_type: expected,
            created_at: header.created_at,
            proposal_id: header.proposal_id,
            payload: Bytes::copy_from_slice(payload),
            signature: message.signature().to_vec(),
            raw: body.clone(),
        };
        Ok(Self { signed, policy, kid: header.kid, keys })
    }

    /// Returns the request as authenticated against the state passed to [`Self::verify`].
    pub fn signed(&self) -> &SignedRequest {
        &self.signed
    }

    /// Checks that the signer is a member with the required status in the state of `tx`. The result and the records
    /// read are the same as for [`authenticate`], but the signature is only verified again if the member's certificate
    /// has been replaced.
    ///
    /// # Errors
    /// Returns 401 if the signer is not a member, has the wrong status, or has a certificate that does not match the
    /// signature. Returns 500 if one of the member's records is corrupt.
    pub fn authenticate(&self, tx: &mut Tx) -> Result<&SignedRequest> {
        let SignedRequest { member_id, raw, msg_type, signed_by, .. } = &self.signed;
        let named = member_keys::resolve_member_id(tx, &self.kid);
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

/// Authenticates a signed request against a single state. Use [`VerifiedEnvelope`] if the request is handled against
/// several states.
///
/// # Errors
/// - 401, with the same details as recorded from CCF, unless the request has the expected type and is signed by a
///   member with the required status.
/// - 400 if the message cannot be decoded, lacks a header or is too large (D4).
/// - 500 if one of the member's records is corrupt.
pub fn authenticate(
    tx: &mut Tx,
    body: &Bytes,
    content_type: Option<&str>,
    policy: Policy,
    expected: MessageType,
) -> Result<SignedRequest> {
    VerifiedEnvelope::verify(tx, body, content_type, policy, expected).map(|envelope| envelope.signed)
}

#[must_use]
pub fn unauthenticated(policy: Policy, message: String) -> ApiError {
    let detail = ErrorDetail {
        auth_policy: Some(policy.name().into()),
        code: codes::INVALID_AUTHENTICATION_INFO.into(),
        message,
    };
    ApiError::new(401, codes::INVALID_AUTHENTICATION_INFO, "Invalid authentication credentials.")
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
        Some(found) => {
            Err(format!("Found ccf.gov.msg.type set to {found}, expected ccf.gov.msg.type to be {expected}"))
        }
        None => Err(format!("Missing ccf.gov.msg.type, expected ccf.gov.msg.type to be {expected}")),
    }
}

fn check_payload(payload: &[u8], expected: MessageType) -> Result {
    let bytes = payload.len();
    let most = expected.max_payload_bytes();
    if bytes <= most {
        return Ok(());
    }
    let message = format!("The signed {} is {bytes} bytes long, but the limit is {most} bytes", expected.as_str());
    Err(ApiError::bad_request(codes::INVALID_INPUT, message))
}

/// Returns the keys with which a member may sign this message type, or a 401 error if `policy` does not allow the
/// member to sign.
fn signer_keys(tx: &mut Tx, member_id: &str, policy: Policy, msg_type: MessageType) -> Result<SignerKeys> {
    let Some(certificate) = tx.text(tables::MEMBERS_CERTS, member_id) else {
        return Err(unauthenticated(policy, "Signer is not a known member".into()));
    };
    let active = members::info(tx, member_id)?.is_some_and(|info| info.status == MemberStatus::Active);
    if policy.active_only && !active {
        return Err(unauthenticated(policy, "Signer is not an ACTIVE member".into()));
    }
    let spare = if msg_type.allows_spare_key() { member_keys::spare_key(tx, member_id)? } else { None };
    Ok(SignerKeys { certificate, spare })
}

/// Verifies a message's signature, and returns the payload and the role of the key that signed it. As in CCF, the
/// certificate's validity period is ignored.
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
        keys.spare.as_ref().filter(|spare| is_by(PublicKey::from_pem(spare))).map(|_| SigningRole::Spare)
    };
    signed_by
        .and_then(|signed_by| Some((message.payload()?, signed_by)))
        .ok_or_else(|| unauthenticated(policy, "Failed to validate COSE Sign1".into()))
}

// Critical parameters (`crit`, RFC 9052 section 3.1) list the header parameters that a recipient must understand in
// order to process the message.

const CRIT: i64 = 2;

/// The header parameters that this implementation understands.
const UNDERSTOOD: [&str; 6] = [ALG, KID, MSG_TYPE, CREATED_AT, PROPOSAL_ID, REASON];

/// Checks that a new request marks only understood parameters as critical. This check does not apply to requests that
/// are already in a ledger, because older versions accepted them. A message that cannot be decoded passes, because
/// [`authenticate`] reports the defect.
///
/// # Errors
/// Returns 400 if a critical parameter is unknown or missing, or if `crit` is unprotected or not a list of labels.
pub fn check_critical(message: &[u8]) -> Result {
    let Ok(Headers { protected, unprotected }) = framing::decode_headers(message) else {
        return Ok(());
    };
    if find_crit(&unprotected).is_some() {
        return Err(malformed("crit must be in the protected header"));
    }
    let Some(critical) = find_crit(&protected) else {
        return Ok(());
    };
    let labels = critical.as_array().filter(|labels| !labels.is_empty());
    let labels = labels.ok_or_else(|| malformed("crit must be a non-empty list of labels"))?;
    for label in labels {
        if !UNDERSTOOD.iter().any(|name| is_label_for(label, name)) {
            return Err(malformed(&format!("the critical header parameter {} is not supported", format_label(label))));
        }
        if !protected.iter().any(|(present, _)| present == label) {
            return Err(malformed(&format!("the critical header parameter {} is missing", format_label(label))));
        }
    }
    Ok(())
}

fn find_crit(fields: &[(Value, Value)]) -> Option<&Value> {
    fields.iter().find(|(label, _)| *label == Value::from(CRIT)).map(|(_, value)| value)
}

#[cfg(test)]
mod tests;
