//! Shared tables, and helpers for signed payloads, IDs and responses.

use bytes::Bytes;
use handler::{ApiError, Output, from_unique_json, sorted_text};
use ledger::tables;
use protocol::{JsonFields, codes};
use serde::Serialize;
use serde_json::{Value, json};

use crate::{GovernanceError, Result, service::ServiceInfo};

/// A table whose invalid records are reported as [`GovernanceError::Stored`].
pub(crate) type Table<T = Value> = handler::Table<T, &'static str, GovernanceError>;

/// Maps a node ID to its record, which keeps the fields that this version does not know.
pub(crate) const NODES: Table = Table::plain(tables::NODES_INFO);

/// Holds the service's certificate and status.
pub(crate) const SERVICE: Table<ServiceInfo> = Table::sorted(tables::SERVICE_INFO);

/// Holds the certificate of the service that was recovered.
pub(crate) const PREVIOUS_IDENTITY: Table<String> = Table::sorted(tables::SERVICE_PREVIOUS_SERVICE_IDENTITY);

/// Maps a member ID to its latest signed request about a proposal, in base64.
pub(crate) const DECIDING_REQUESTS: Table<String> = Table::plain(tables::COSE_HISTORY);

/// Parses a signed request's payload as JSON.
pub(crate) fn signed_json(payload: &[u8]) -> Result<Value, ApiError> {
    from_unique_json(payload).map_err(|why| {
        ApiError::bad_request(codes::INVALID_INPUT, format!("Signed request body is not valid JSON: {why}"))
    })
}

/// Returns a required string field from a signed request's JSON payload.
pub(crate) fn signed_text(payload: &[u8], field: &str) -> Result<String, ApiError> {
    let text = signed_json(payload)?.text(field).map(str::to_owned);
    text.ok_or_else(|| {
        let message = format!("Signed request body is not a JSON object containing required string field \"{field}\"");
        ApiError::bad_request(codes::INVALID_INPUT, message)
    })
}

/// Compares two record values. Pointer equality is tried first, because versions of the key-value state share the
/// memory of unchanged values.
pub(crate) fn is_same(one: &Bytes, other: &Bytes) -> bool {
    (one.as_ptr() == other.as_ptr() && one.len() == other.len()) || one == other
}

/// Builds a 200 response whose body is serialised with [`sorted_text`].
pub(crate) fn json_response<T: Serialize>(value: &T) -> Output<T> {
    Output::with_json(sorted_text(&json!(value)))
}

/// Returns whether `text` is a well-formed ID, which is 64 hexadecimal digits.
pub(crate) fn is_id(text: &str) -> bool {
    crypto::is_sha256(text)
}

/// Validates an ID from a request path. `kind` appears in the error message, as in "a valid hex-encoded member ID".
pub(crate) fn check(kind: &str, text: &str) -> Result<(), ApiError> {
    if is_id(text) {
        return Ok(());
    }
    let message = format!("'{text}' is not a valid hex-encoded {kind} ID");
    Err(ApiError::bad_request(codes::INVALID_RESOURCE_NAME, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_keys_are_sorted_bytewise_at_every_depth() {
        let value = json!({"b": [{"z": 1, "Z": 2}], "a": {"é": "世", "e": 1.0}});
        assert_eq!(sorted_text(&value), r#"{"a":{"e":1.0,"é":"世"},"b":[{"Z":2,"z":1}]}"#);
    }

    #[test]
    fn id_must_be_64_hex_digits() {
        assert_eq!(check("member", &"aF".repeat(32)), Ok(()));
        let error = check("member", "abc").unwrap_err();
        assert_eq!(error.message, "'abc' is not a valid hex-encoded member ID");
        for bad in ["", &"g".repeat(64), &"a".repeat(63), &"a".repeat(65), &"é".repeat(32)] {
            assert!(check("proposal", bad).is_err(), "{bad}");
        }
    }
}
