//! A fixture state with two Active members. One has a known key, and the other signed the messages in the corpus.
//! `crates/ledger/tests/ledgers/fuzz_seeds.rs` generates that member and its messages.

use std::{sync::OnceLock, time::Duration};

use crypto::{
    AesKey, Certificate, Curve, SigningKey,
    issue::{self, Validity},
};
use governance::{Issuer, Scripts, ServiceContext};
use kv::{State, TxId, UNIT_KEY, WriteSet};
use ledger::{secrets::Secret, tables};
use sandbox::{Budget, Call, Engine, ScriptError, ScriptOutcome, Tables};
use serde_json::{Value, json};

/// ID of the member whose key is known. The ID is arbitrary rather than a certificate hash.
pub(crate) const ID: &str = "f022f022f022f022f022f022f022f022f022f022f022f022f022f022f022f022";
/// ID of the member that signed the genuine messages in the corpus.
pub(crate) const GENUINE: &str = "5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed";
/// Certificate of the member that signed the genuine messages in the corpus.
const CERTIFICATE: &str = include_str!("../corpus/certificate/member");
/// The last signed Merkle root, which the genuine acknowledgement in the corpus confirms.
pub(crate) const ROOT: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
/// ID of an open proposal in the fixture state.
pub(crate) const OPEN: &str = "abababababababababababababababababababababababababababababababab";
pub(crate) const VALIDITY: Validity = Validity { from: 1_700_000_000, days: 1000 };

/// Returns the P-256 signing key of the member [`ID`].
pub(crate) fn key() -> &'static SigningKey {
    static KEY: OnceLock<SigningKey> = OnceLock::new();
    KEY.get_or_init(|| SigningKey::generate(Curve::P256).expect("a key"))
}

/// Returns a copy of the fixture state.
pub(crate) fn state() -> State {
    static STATE: OnceLock<State> = OnceLock::new();
    STATE.get_or_init(build_state).clone()
}

fn build_state() -> State {
    let own = issue::self_signed(key(), "CN=fuzz", &[], VALIDITY).expect("a certificate").to_pem();
    let mut writes = WriteSet::default();
    for (id, certificate) in [(ID, own.as_str()), (GENUINE, CERTIFICATE)] {
        writes.put(tables::MEMBERS_CERTS, id, certificate.to_owned());
        writes.put(tables::MEMBERS_INFO, id, r#"{"status":"Active"}"#);
        writes.put(tables::MEMBERS_ACKS, id, json!({ "state_digest": ROOT }).to_string());
    }
    let mut one = |table: &str, value: Value| writes.put(table, UNIT_KEY.to_vec(), value.to_string());
    one(tables::SERVICE_CONFIG, json!({"recovery_threshold": 1}));
    one(tables::SERVICE_INFO, json!({"status": "Opening", "cert": own}));
    one(tables::CONSTITUTION, json!(sandbox::DEFAULT_CONSTITUTION));
    one(tables::SIGNATURES, json!({ "root": ROOT }));
    writes.put(tables::PROPOSALS, OPEN, "{}");
    writes.put(
        tables::PROPOSALS_INFO,
        OPEN,
        json!({"proposer_id": GENUINE, "state": "Open", "ballots": {}}).to_string(),
    );
    let mut state = State::default();
    state.apply(TxId::new(2, 7), &writes);
    state
}

/// A mock script engine for which every proposal is valid and stays open.
pub(crate) struct NoScripts;

impl Engine for NoScripts {
    fn run(&self, _: &str, call: &Call, _: &mut dyn Tables, _: &mut Budget) -> Result<ScriptOutcome, ScriptError> {
        let value = match call.function.as_str() {
            "validate" => json!({"valid": true, "description": ""}),
            "resolve" => json!("Open"),
            _ => Value::Null,
        };
        Ok(ScriptOutcome { value, writes: Vec::new(), effects: Vec::new() })
    }
}

impl Issuer for NoScripts {
    fn endorse(&self, _: &str, _: Validity, _: &Certificate) -> crypto::Result<Certificate> {
        Err(crypto::CryptoError::Signing)
    }

    fn renew(&self, _: &Certificate, _: Validity) -> crypto::Result<Certificate> {
        Err(crypto::CryptoError::Signing)
    }
}

/// Calls `run` with the script engine and mock service context that governance handlers need.
pub(crate) fn with_governance_context<T>(
    engine: &dyn Engine,
    run: impl FnOnce(&mut Scripts<'_>, &ServiceContext<'_>) -> T,
) -> T {
    let secret = |byte| AesKey::from_bytes([byte; 32]).expect("a key");
    let context = ServiceContext {
        ledger_secret: &Secret::new(1, secret(1)),
        next_secret: &secret(2),
        share_seed: &[3; 32],
        identity_endorsement: b"{}",
        issuer: &NoScripts,
        now: 0,
    };
    run(&mut Scripts { engine, budget: Budget::new(Duration::from_secs(20)) }, &context)
}
