//! Helpers for reading and writing typed records in key-value tables.

use bytes::Bytes;
use handler::{ApiError, Output, from_unique_json};
use kv::{Tx, UNIT_KEY};
use protocol::{JsonFields, codes};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};

use crate::{GovernanceError, Result};

/// Reads and parses a JSON record.
pub(crate) fn json<T: DeserializeOwned>(tx: &mut Tx, table: &'static str, key: &[u8]) -> Result<Option<T>> {
    tx.get(table, key).map(|bytes| parse(table, &bytes)).transpose()
}

/// Reads and parses the JSON record of a single-record table.
pub(crate) fn single<T: DeserializeOwned>(tx: &mut Tx, table: &'static str) -> Result<Option<T>> {
    json(tx, table, &UNIT_KEY)
}

/// Reads and parses the record of a single-record table, failing if the record is missing.
pub(crate) fn required<T: DeserializeOwned>(tx: &mut Tx, table: &'static str) -> Result<T> {
    single(tx, table)?.ok_or_else(|| GovernanceError::stored(table, "it is empty"))
}

/// Writes the record of a single-record table.
pub(crate) fn put_single(tx: &mut Tx, table: &str, record: &impl Serialize) {
    tx.put(table, UNIT_KEY.to_vec(), sorted_text(&json!(record)));
}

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

pub(crate) fn text(tx: &mut Tx, table: &'static str, key: &[u8]) -> Option<String> {
    tx.get(table, key).map(|bytes| lossy(&bytes))
}

/// Returns all of a table's records as one JSON object, converting each value with `describe`.
pub(crate) fn object(
    tx: &mut Tx,
    table: &'static str,
    describe: &dyn Fn(Value) -> Value,
) -> Result<Map<String, Value>> {
    let describe = |(key, value): (Bytes, Bytes)| Ok((lossy(&key), describe(parse(table, &value)?)));
    tx.entries(table).into_iter().map(describe).collect()
}

pub(crate) fn parse<T: DeserializeOwned>(table: &'static str, bytes: &Bytes) -> Result<T> {
    serde_json::from_slice(bytes).map_err(|why| GovernanceError::stored(table, why))
}

/// Compares two record values. Pointer equality is tried first, because versions of the key-value state share the
/// memory of unchanged values.
pub(crate) fn is_same(one: &Bytes, other: &Bytes) -> bool {
    (one.as_ptr() == other.as_ptr() && one.len() == other.len()) || one == other
}

pub(crate) fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Serialises JSON as CCF's native code does: compactly, with object keys sorted bytewise.
pub(crate) fn sorted_text(value: &Value) -> String {
    sorted(value).to_string()
}

/// Builds a 200 response whose body is serialised with [`sorted_text`].
pub(crate) fn json_response<T: Serialize>(value: &T) -> Output<T> {
    Output::with_json(sorted_text(&json!(value)))
}

fn sorted(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(sorted).collect(),
        Value::Object(members) => {
            let mut names: Vec<(&String, &Value)> = members.iter().collect();
            names.sort_by_key(|(name, _)| *name);
            Value::Object(names.into_iter().map(|(name, item)| (name.clone(), sorted(item))).collect::<Map<_, _>>())
        }
        other => other.clone(),
    }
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
