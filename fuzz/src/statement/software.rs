//! Signed statements about software.
//!
//! The input is a CBOR array of the protected header, the unprotected header and the payload. The byte strings `LEAF`,
//! `ROOT` and `THUMB` are placeholders for the certificates and the leaf's digest, and `$ROOT` in a string is a
//! placeholder for the root's fingerprint.

use std::sync::LazyLock;

use attestation::{
    Trail,
    simulated::Ledger,
    statement::{self, CHECKS, Ledgers, MAX_BYTES, MAX_VERSION, VerifiedStatement},
};
use base64::prelude::*;
use coset::cbor::{self, value::Value};
use crypto::sha256;

use super::signer::{LEAF, NOW, ROOT};
use crate::{Reach, mutate::Mutator};

const COSE_SIGN1_TAG: u64 = 18;

static LEDGER: LazyLock<Ledger> = LazyLock::new(|| Ledger::new("ledger.example", NOW).expect("a ledger"));

pub(super) fn run(data: &[u8]) -> Reach {
    let Ok(Value::Array(parts)) = cbor::de::from_reader(data) else {
        return Reach::Stopped;
    };
    let Ok([protected, unprotected, payload]) = <[Value; 3]>::try_from(parts) else {
        return Reach::Stopped;
    };
    let signed = sign(&fill(protected), fill(unprotected), &payload);
    assert_eq!(verify(&signed), None, "the statement has no receipt");
    let Ok(registered) = LEDGER.register(&signed) else {
        return Reach::Entered;
    };
    let Some(verified) = verify(&registered) else {
        return Reach::Entered;
    };
    assert!(registered.len() <= MAX_BYTES);
    assert!(verified.issuer.contains(&fingerprint()), "{}", verified.issuer);
    assert!(verified.svn.is_none_or(|svn| svn <= MAX_VERSION));
    assert_eq!(verified.registrations.len(), 1);
    if let Some(digest) = &verified.digest {
        let payload = payload.as_bytes().expect("a payload");
        assert!([32, 48, 64].contains(&digest.len()));
        assert!(payload.windows(digest.len()).any(|part| part == digest));
    }
    let mut mutator = Mutator::for_input(data);
    for modified in [mutator.modified(&registered), mutator.slightly_modified(&registered)] {
        if let Some(other) = verify(&modified) {
            assert_eq!(other, verified);
        }
    }
    Reach::Accepted
}

/// Verifies a statement, and checks that no check was skipped.
fn verify(message: &[u8]) -> Option<VerifiedStatement> {
    let mut ledgers = Ledgers::default();
    ledgers.trust(LEDGER.name(), [LEDGER.key()]);
    let mut trail = Trail::new();
    let outcome = statement::verify(message, &ledgers, &mut trail);
    let (passed, remaining) = CHECKS.split_at(trail.passed().len());
    assert_eq!(trail.passed(), passed);
    assert_eq!(outcome.as_ref().err().map(|why| &why.check), remaining.first());
    outcome.ok()
}

fn fill(value: Value) -> Value {
    match value {
        Value::Bytes(bytes) => Value::Bytes(match bytes.as_slice() {
            b"LEAF" => LEAF.certificate.der().to_vec(),
            b"ROOT" => ROOT.certificate.der().to_vec(),
            b"THUMB" => sha256(LEAF.certificate.der()).to_vec(),
            _ => bytes,
        }),
        Value::Text(text) => Value::Text(text.replace("$ROOT", &fingerprint())),
        Value::Array(items) => Value::Array(items.into_iter().map(fill).collect()),
        Value::Map(entries) => Value::Map(entries.into_iter().map(|(key, item)| (key, fill(item))).collect()),
        other => other,
    }
}

fn fingerprint() -> String {
    BASE64_URL_SAFE_NO_PAD.encode(sha256(ROOT.certificate.der()))
}

/// Builds a COSE_Sign1 message from parts that need not be valid (RFC 9052 section 4.4).
fn sign(protected: &Value, unprotected: Value, payload: &Value) -> Vec<u8> {
    let protected = Value::Bytes(encode(protected));
    let signed = vec!["Signature1".into(), protected.clone(), Value::Bytes(Vec::new()), payload.clone()];
    let signature = LEAF.key.sign(&encode(&Value::Array(signed))).expect("a signature");
    let message = Value::Array(vec![protected, unprotected, payload.clone(), Value::Bytes(signature)]);
    encode(&Value::Tag(COSE_SIGN1_TAG, Box::new(message)))
}

fn encode(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    cbor::ser::into_writer(value, &mut bytes).expect("CBOR");
    bytes
}
