//! Application-level messages that members sign, such as decisions on results. They are COSE_Sign1 messages with types
//! that governance does not use, so they cannot be confused with ballots in either direction.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Certificate, cose::Sign1};
use handler::Result;
use kv::Tx;
use serde_json::Value;

use crate::records::{self, MEMBERS_CERTS, invalid};

/// Decodes the base64 `request` field of a body, which holds a signed message of at most `most` bytes. `what` describes
/// the message in errors.
///
/// # Errors
/// 400 `InvalidInput`
pub(crate) fn decode_from_body(body: &Value, what: &str, most: usize) -> Result<Vec<u8>> {
    let request = body
        .get("request")
        .ok_or_else(|| invalid(format!("request is missing. It must contain the signed {what}.")))?;
    decode(request, most)
}

/// Like [`decode_from_body`], but takes the value of the `request` field.
///
/// # Errors
/// 400 `InvalidInput`
pub(crate) fn decode(request: &Value, most: usize) -> Result<Vec<u8>> {
    let request = STANDARD.decode(records::text(request, "request")?);
    let request = request.map_err(|why| invalid(format!("request is not valid base64: {why}.")))?;
    if request.len() > most {
        return Err(invalid(format!("request is {} bytes long, but the limit is {most} bytes.", request.len())));
    }
    Ok(request)
}

/// Returns a member's PEM certificate, or an empty string if it has none.
pub(crate) fn member_certificate(tx: &mut Tx, member: &str) -> String {
    tx.text(MEMBERS_CERTS, member).unwrap_or_default()
}

/// Verifies that the holder of the PEM `certificate` signed a message of type `kind`. Returns the signed payload, or
/// `None` if the payload is not JSON.
///
/// # Errors
/// A phrase that completes a sentence such as "The signed decision …".
pub(crate) fn verify(message: &[u8], kind: &str, member: &str, certificate: &str) -> Result<Option<Value>, String> {
    let message = Sign1::from_bytes(message).map_err(|why| format!("is not a COSE_Sign1 message: {why}"))?;
    // A member that has renewed its certificate can identify itself by either its member ID or the new certificate's
    // fingerprint.
    let certificate = Certificate::from_pem(certificate);
    let fingerprint = certificate.as_ref().map(Certificate::id).unwrap_or_default();
    if ![member, &fingerprint].into_iter().any(|id| message.kid() == Some(id.as_bytes())) {
        return Err(format!("does not identify member {member} as its signer"));
    }
    if message.text_header("ccf.gov.msg.type") != Some(kind) {
        return Err(format!("does not have the type {kind} (header ccf.gov.msg.type)"));
    }
    let key = certificate.and_then(|certificate| certificate.public_key());
    if key.and_then(|key| message.verify(&key)).is_err() {
        return Err(format!("does not have a valid signature from member {member}"));
    }
    let payload = message.payload();
    Ok(payload.and_then(|payload| serde_json::from_slice(payload).ok()))
}
