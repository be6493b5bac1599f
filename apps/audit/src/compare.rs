//! Compares the writes of a replayed decision with the writes recorded in the ledger.

use std::collections::BTreeSet;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use crypto::cose::Sign1;
use governance::{
    recovery::{SHARE_DIGESTS, SHARE_PROOFS},
    running_time::RUNNING_TIME,
};
use kv::WriteSet;
use ledger::tables;
use protocol::tables::{CUSTODY, CUSTODY_TIP};
use serde_json::Value;

use crate::{
    formatting::truncate_value,
    records::{select_tables, utf8},
};

/// A difference between expected and recorded content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Difference {
    pub(crate) what: String,
    pub(crate) expected: String,
    pub(crate) found: String,
}

impl Difference {
    pub(crate) fn new(what: impl Into<String>, expected: impl Into<String>, found: impl Into<String>) -> Self {
        Self { what: what.into(), expected: expected.into(), found: found.into() }
    }

    /// Builds a difference between two strings. After a long common prefix, both are shown from just before the first
    /// mismatch.
    fn between(what: String, expected: &str, found: &str) -> Self {
        let common = expected.char_indices().zip(found.chars()).take_while(|((_, one), other)| one == other);
        let common = common.last().map_or(0, |((at, _), _)| at);
        let from = if common > MAX_PREFIX { expected.floor_char_boundary(common - MAX_PREFIX / 4) } else { 0 };
        let part = |text: &str| {
            let dots = if from > 0 { "…" } else { "" };
            format!("{dots}{}", truncate_value(text.get(from..).unwrap_or_default()))
        };
        Self::new(what, part(expected), part(found))
    }
}

/// Maximum length, in bytes, of a common prefix that is shown in full.
const MAX_PREFIX: usize = 200;

/// A transaction's effect on one key: `None` if untouched, `Some(None)` if removed, or the new value.
type Write<'a> = Option<Option<&'a Bytes>>;

/// Tables that hold ciphertexts or digests of random values, which differ on every replay.
const ENCRYPTED: [&str; 5] = [
    tables::ENCRYPTED_LEDGER_SECRETS,
    tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET,
    tables::RECOVERY_SHARES,
    SHARE_DIGESTS,
    SHARE_PROOFS,
];

/// Returns all differences, ordered by table and key.
pub(crate) fn differences(expected: &WriteSet, recorded: &WriteSet) -> Vec<Difference> {
    let maps = expected.maps().chain(recorded.maps());
    let all: BTreeSet<(&str, &Bytes)> = maps.flat_map(|(table, map)| map.keys().map(move |key| (table, key))).collect();
    let difference = |(table, key): (&str, &Bytes)| {
        let wanted = expected.get(table, key);
        let found = recorded.get(table, key);
        if is_same(table, wanted, found) { Vec::new() } else { describe_differences(table, key, wanted, found) }
    };
    all.into_iter().flat_map(difference).collect()
}

/// Like [`differences`], but compares only the writes to `tables`.
pub(crate) fn differences_in(tables: &[&str], expected: &WriteSet, recorded: &WriteSet) -> Vec<Difference> {
    let is_compared = |table: &str| tables.contains(&table);
    differences(&select_tables(expected, is_compared), &select_tables(recorded, is_compared))
}

fn is_same(table: &str, wanted: Write<'_>, found: Write<'_>) -> bool {
    // Accept missing writes to three tables, because older versions of cgs did not record recovery share digests,
    // recovery share proofs, or the service's running time during a waiting period.
    if wanted == found || ([SHARE_DIGESTS, SHARE_PROOFS, RUNNING_TIME].contains(&table) && found.is_none()) {
        return true;
    }
    let (Some(Some(wanted)), Some(Some(found))) = (wanted, found) else {
        return false;
    };
    if table == tables::COSE_HISTORY {
        return is_detached_from(wanted, found);
    }
    let simplify: fn(&mut Value) = match table {
        tables::PROPOSALS_INFO => strip_version_dependent_text,
        tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT => strip_signature,
        CUSTODY => strip_nonce,
        CUSTODY_TIP => strip_chain_hash,
        table if ENCRYPTED.contains(&table) => strip_secrets,
        _ => return false,
    };
    let parsed = |bytes: &Bytes| {
        let mut value = serde_json::from_slice::<Value>(bytes).ok()?;
        simplify(&mut value);
        Some(value)
    };
    parsed(wanted).is_some_and(|wanted| Some(wanted) == parsed(found))
}

/// Returns whether the recorded request is the expected COSE message with its payload detached.
fn is_detached_from(wanted: &Bytes, found: &Bytes) -> bool {
    let message = |json: &Bytes| {
        let text: String = serde_json::from_slice(json).ok()?;
        STANDARD.decode(text).ok()
    };
    let detached = message(wanted).and_then(|wanted| Sign1::from_bytes(&wanted).ok()?.with_payload(None).ok());
    detached.is_some_and(|detached| Some(detached) == message(found))
}

/// Phrases in a failure reason that are followed by a library's error message, which can differ between software
/// versions.
const LIBRARY_ERRORS: [&str; 8] = [
    " does not hold what it must: ",
    " returned an unusable value: ",
    "the JWK set is not usable: ",
    " cannot be set: ",
    "Failed to make a certificate: ",
    "Failed to issue recovery shares: ",
    "Failed to convert ",
    "Failed to verify signature: ",
];

/// Strips the text that depends on the software version: stack traces, and library error messages in failure reasons.
fn strip_version_dependent_text(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.remove("trace");
            if let Some(Value::String(reason)) = members.get_mut("reason") {
                let ends = LIBRARY_ERRORS.iter().filter_map(|phrase| Some(reason.find(phrase)? + phrase.len()));
                if let Some(end) = ends.min() {
                    reason.truncate(end);
                }
            }
            members.values_mut().for_each(strip_version_dependent_text);
        }
        Value::Array(items) => items.iter_mut().for_each(strip_version_dependent_text),
        _ => {}
    }
}

/// Blanks the encrypted values in a record, which differ on every replay, so that only recipients and references are
/// compared. Ledger secret versions are also removed, because verifying the chain of ledger secrets covers them.
fn strip_secrets(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.remove("version");
            members.values_mut().for_each(strip_secrets);
        }
        Value::Array(items) => items.iter_mut().for_each(strip_secrets),
        Value::String(text) => text.clear(),
        _ => {}
    }
}

/// Removes the signature and endorsing key from an endorsement of the previous service identity, so that they are not
/// compared with the replay. Both are verified along with the service's ledger signatures.
fn strip_signature(value: &mut Value) {
    if let Value::Object(members) = value {
        members.retain(|name, _| !["endorsement", "endorsing_key"].contains(&name.as_str()));
    }
}

/// Removes the random nonce from an entry of the custody chain.
fn strip_nonce(value: &mut Value) {
    if let Value::Object(members) = value {
        members.remove("nonce");
    }
}

/// Reduces the head of the custody chain to its length. The hash depends on the nonces, so [`crate::custody`] verifies it.
fn strip_chain_hash(value: &mut Value) {
    if let Some(Value::String(head)) = value.get_mut("head") {
        head.truncate(head.find('.').unwrap_or(head.len()));
    }
}

fn describe_differences(table: &str, key: &Bytes, wanted: Write<'_>, found: Write<'_>) -> Vec<Difference> {
    let key = key_text(key);
    let parsed = |write: Write<'_>| write.flatten().and_then(|bytes| serde_json::from_slice(bytes).ok());
    if let (tables::PROPOSALS_INFO, Some(Value::Object(wanted)), Some(Value::Object(found))) =
        (table, parsed(wanted), parsed(found))
    {
        let names: BTreeSet<&String> = wanted.keys().chain(found.keys()).collect();
        let differing = names.into_iter().filter(|name| wanted.get(*name) != found.get(*name));
        let text =
            |value: Option<&Value>| value.map_or_else(|| "nothing".into(), |value| truncate_value(&value.to_string()));
        let one = |name: &String| {
            let what = format!("{name} of proposal {key}");
            Difference::new(what, text(wanted.get(name)), text(found.get(name)))
        };
        return differing.map(one).collect();
    }
    vec![Difference::between(format!("{table}[{key}]"), &format_write(wanted), &format_write(found))]
}

fn format_write(write: Write<'_>) -> String {
    match write {
        None => "nothing".into(),
        Some(None) => "a removal".into(),
        Some(Some(value)) => utf8(value),
    }
}

/// Formats a table key for display, falling back to hex if it is not printable text.
pub(crate) fn key_text(key: &[u8]) -> String {
    if *key == kv::UNIT_KEY {
        return "(single record)".into();
    }
    match std::str::from_utf8(key) {
        Ok(text) if !text.contains(char::is_control) => text.to_owned(),
        _ => hex::encode(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(table: &str, value: &str) -> WriteSet {
        let mut writes = WriteSet::default();
        writes.put(table, "k", value.as_bytes().to_vec());
        writes
    }

    fn differing_fields(table: &str, wanted: &str, found: &str) -> Vec<String> {
        differences(&write(table, wanted), &write(table, found)).into_iter().map(|difference| difference.what).collect()
    }

    #[test]
    fn writes_are_compared_byte_for_byte() {
        assert!(differing_fields("public:t", "a", "a").is_empty());
        assert_eq!(differing_fields("public:t", "a", "b"), ["public:t[k]"]);
        assert_eq!(differences(&write("a", "x"), &write("b", "x")).len(), 2, "one missing, one extra");
    }

    #[test]
    fn long_string_differences_are_excerpted() {
        let one = format!("{}end", "ö".repeat(900));
        let other = format!("{}END", "ö".repeat(900));
        let difference = Difference::between("x".into(), &one, &other);
        assert!(difference.expected.starts_with("…ö") && difference.expected.ends_with("öend"), "{difference:?}");
        assert!(difference.found.ends_with("öEND"), "{difference:?}");
        assert_eq!(Difference::between("x".into(), "ab", "ac").expected, "ab");
    }

    #[test]
    fn proposal_record_differences_identify_field() {
        let wanted =
            r#"{"final_votes":{"m":true},"state":"Accepted","vote_failures":{"n":{"reason":"x","trace":"1"}}}"#;
        let traced = wanted.replace(r#""trace":"1""#, r#""trace":"2""#);
        assert!(differing_fields(tables::PROPOSALS_INFO, wanted, &traced).is_empty());
        for reason in
            ["Error: public:t does not hold what it must: ", "Failed to apply(): Error: Failed to make a certificate: "]
        {
            let failed = |text: &str| format!(r#"{{"failure":{{"reason":"{reason}{text}"}},"state":"Failed"}}"#);
            assert!(
                differing_fields(tables::PROPOSALS_INFO, &failed("old text"), &failed("new text")).is_empty(),
                "{reason}"
            );
        }
        let thrown = |text: &str| format!(r#"{{"failure":{{"reason":"Error: {text}"}},"state":"Failed"}}"#);
        assert_eq!(differing_fields(tables::PROPOSALS_INFO, &thrown("a"), &thrown("b")), ["failure of proposal k"]);
        let forged = wanted.replace("true", "false");
        assert_eq!(differing_fields(tables::PROPOSALS_INFO, wanted, &forged), ["final_votes of proposal k"]);
    }

    #[test]
    fn encrypted_shares_are_compared_by_holder() {
        let wanted = r#"{"encrypted_shares":{"m":"aa"},"wrapped_latest_ledger_secret":"x"}"#;
        assert!(differing_fields(tables::RECOVERY_SHARES, wanted, &wanted.replace("aa", "bb")).is_empty());
        assert_eq!(differing_fields(tables::RECOVERY_SHARES, wanted, &wanted.replace("\"m\"", "\"n\"")).len(), 1);
        assert!(differing_fields(SHARE_DIGESTS, r#"{"m":"aa"}"#, r#"{"m":"bb"}"#).is_empty());
        assert_eq!(differing_fields(SHARE_DIGESTS, r#"{"m":"aa"}"#, r#"{"n":"aa"}"#).len(), 1);
        assert!(differences(&write(SHARE_DIGESTS, "{}"), &WriteSet::default()).is_empty(), "of an earlier version");
        assert_eq!(differences(&WriteSet::default(), &write(SHARE_DIGESTS, "{}")).len(), 1);
    }
}
