//! Fuzz target for the payloads of governance requests: proposals, ballots and acknowledgements.

use bytes::Bytes;
use client::SigningRole;
use governance::{
    envelope::{MessageType, SignedRequest},
    proposals, state_digests,
};
use handler::{ApiError, Body};
use kv::Tx;
use ledger::tables;
use sandbox::Engine;
use serde_json::Value;

use crate::member::{self, GENUINE, ID, NoScripts, OPEN, ROOT, with_governance_context};

/// Uses the input as each kind of governance payload, without running scripts.
///
/// # Panics
/// Panics if another JSON parser reads an accepted payload differently, or if an error is not a client error.
pub fn run(data: &[u8]) {
    if create(&NoScripts, data).is_ok() {
        let read = read(data);
        let again = strict_input::json::from_unique_json(read.to_string().as_bytes());
        assert_eq!(again.expect("it can be written and read again"), read);
    }
    for (kind, take) in [(MessageType::Ballot, ballot as fn(&[u8])), (MessageType::Ack, acknowledgement)] {
        if data.len() <= kind.max_payload_bytes() {
            take(data);
        }
    }
}

/// Validates a proposal with `engine` and submits it.
///
/// # Errors
/// Returns any error from the governance handlers.
///
/// # Panics
/// Panics if the stored proposal differs from the signed proposal.
pub fn create(engine: &dyn Engine, data: &[u8]) -> Result<(), ApiError> {
    let mut tx = Tx::new(member::state());
    let signed = signed(MessageType::Proposal, data);
    let checked = with_governance_context(engine, |scripts, _| proposals::validate(&mut tx, &signed, scripts));
    assert!(tx.is_read_only(), "validation writes nothing");
    let validated = checked.inspect_err(check_error)?;
    let placed = with_governance_context(&NoScripts, |scripts, context| {
        proposals::create(&mut tx, &signed, &validated, &[7; 32], scripts, context)
    });
    let Body::Json(answer) = placed.inspect_err(check_error)?.output.body else { panic!("no JSON") };
    let answer: Value = serde_json::from_str(&answer).expect("JSON");
    let id = answer["proposalId"].as_str().expect("an id");
    assert_eq!(proposals::actions(&mut tx, id).expect("it is there").body, Body::Raw(signed.payload));
    Ok(())
}

fn signed(msg_type: MessageType, payload: &[u8]) -> SignedRequest {
    SignedRequest {
        member_id: ID.into(),
        signed_by: SigningRole::Certificate,
        msg_type,
        created_at: 1_760_000_000,
        proposal_id: Some(OPEN.into()),
        payload: Bytes::copy_from_slice(payload),
        signature: vec![5; 64],
        raw: Bytes::from_static(b"raw"),
    }
}

fn check_error(error: &ApiError) {
    assert_eq!(error.status, 400, "{error}");
    assert!(!error.message.is_empty() && error.message.len() < 40_000, "{} bytes", error.message.len());
}

fn ballot(data: &[u8]) {
    let mut tx = Tx::new(member::state());
    let signed = signed(MessageType::Ballot, data);
    let taken = with_governance_context(&NoScripts, |scripts, context| {
        proposals::submit_ballot(&mut tx, &signed, OPEN, ID, scripts, context)
    });
    match taken {
        Ok(_) => {
            let stored = proposals::ballot(&mut tx, OPEN, ID).expect("it is there").body;
            assert_eq!(stored, Body::JavaScript(read(data)["ballot"].as_str().expect("a text").to_owned()));
        }
        Err(error) => check_error(&error),
    }
}

fn acknowledgement(data: &[u8]) {
    let mut tx = Tx::new(member::state());
    let signed = signed(MessageType::Ack, data);
    match with_governance_context(&NoScripts, |_, context| state_digests::acknowledge(&mut tx, &signed, ID, context)) {
        Ok(_) => {
            assert_eq!(read(data)["stateDigest"], ROOT);
            assert!(tx.get(tables::MEMBERS_ACKS, GENUINE.as_bytes()).is_some(), "acknowledgements of others remain");
        }
        Err(error) => check_error(&error),
    }
}

/// Parses JSON with `serde_json`, which keeps the last of any duplicate keys, and asserts that there were no
/// duplicates.
fn read(data: &[u8]) -> Value {
    let read: Value = serde_json::from_slice(data).expect("everybody can read it");
    assert_eq!(count_keys(&read), colons(data), "a member that is named twice was taken");
    read
}

fn count_keys(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.iter().map(count_keys).sum(),
        Value::Object(object) => object.len() + object.values().map(count_keys).sum::<usize>(),
        _ => 0,
    }
}

/// Counts the colons outside JSON strings, which equals the number of object keys.
fn colons(json: &[u8]) -> usize {
    let mut quoted = false;
    let mut escaped = false;
    let mut colons = 0;
    for byte in json {
        match (byte, quoted) {
            _ if escaped => escaped = false,
            (b'\\', true) => escaped = true,
            (b'"', _) => quoted = !quoted,
            (b':', false) => colons += 1,
            _ => {}
        }
    }
    colons
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_keys_are_counted() {
        let text = br#"{"a:":{"\\":[{"b":":"},{"\"":1}]},"c":{}}"#;
        assert_eq!((colons(text), count_keys(&serde_json::from_slice(text).unwrap())), (5, 5));
    }

    #[test]
    #[should_panic(expected = "named twice")]
    fn duplicate_keys_are_detected() {
        read(br#"{"a":1,"b":{"c":1,"c":1}}"#);
    }
}
