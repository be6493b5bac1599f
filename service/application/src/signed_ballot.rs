//! The signed message with which a member votes on a user document.

use protocol::DocumentBallot;
use serde::Deserialize as _;

use crate::signed_message;

/// Verifies that the holder of the PEM `certificate` signed exactly the ballot `expected`.
///
/// # Errors
/// A phrase that completes the sentence "The signed ballot …".
pub(crate) fn verify(message: &[u8], expected: &DocumentBallot, member: &str, certificate: &str) -> Result<(), String> {
    let payload = signed_message::verify(message, DocumentBallot::MESSAGE_TYPE, member, certificate)?;
    let payload = payload.ok_or("is not JSON")?;
    // Serde also reads a null reason, which older versions and the second audit refuse.
    let is_plain = payload.get("reason").is_some() == expected.reason.is_some();
    let signed = DocumentBallot::deserialize(payload);
    if signed.map_err(|why| format!("is malformed: {why}"))? == *expected && is_plain {
        return Ok(());
    }
    Err(format!("does not match the vote, for which the payload must be {}", serde_json::json!(expected)))
}
