//! Test fixtures for this crate: service states, callers, requests and clean rooms.

pub(crate) mod deposits;

use std::sync::Arc;

use attestation::{
    Bound, ParsedEvidence, Platform, Proven, Trail, TrustedHost, TrustedOperator, Verifier, report_data_of,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Curve, RsaKey, SigningKey};
use handler::{Body, Caller, CallerPolicy, Input, Output, Query, Result, Table, Token};
use kv::{State, Tx, TxId, WriteSet};
use serde_json::{Map, Value, json};

use crate::attested::{
    AttestedContext, AttestedOutput, AttestedResult, Dependency, HandlerError, ResolvedDependency, VerifiedEvidence,
};

/// Returns a service with two members: `active` (Active) and `accepted` (Accepted).
pub(crate) fn world() -> Tx {
    let mut writes = WriteSet::default();
    for (id, status) in [("active", "Active"), ("accepted", "Accepted")] {
        writes.put("public:ccf.gov.members.info", id, json!({ "status": status }).to_string());
    }
    let mut state = State::default();
    state.apply(TxId::new(2, 1), &writes);
    Tx::new(state)
}

/// Returns the [`world`] service with a draft of contract `c`.
pub(crate) fn with_contract() -> Tx {
    let mut tx = world();
    tx.put("public:contracts", "c", r#"{"data":1}"#);
    commit(tx)
}

/// Reads a record of any table as JSON.
pub(crate) fn stored_record(tx: &mut Tx, table: &str, key: &[u8]) -> Result<Option<Value>> {
    Table::<Value, _>::new(table).get(tx, key)
}

pub(crate) fn member(id: &str) -> Caller {
    Caller::identified(CallerPolicy::MemberCert, id)
}

/// Returns a user that authenticates with a certificate.
pub(crate) fn user(id: &str) -> Caller {
    Caller::identified(CallerPolicy::UserCert, id)
}

/// Returns a caller that has a Microsoft Entra token with the given claims.
pub(crate) fn token(claims: &Value) -> Caller {
    let payload = claims.as_object().cloned().unwrap_or_default();
    let key_issuer = "https://login.microsoftonline.com/common/v2.0".into();
    Caller::with_token(Token { key_issuer, of_entra: true, header: Map::new(), payload })
}

/// Unwraps an error and returns its HTTP status and error code.
pub(crate) fn refused<T: std::fmt::Debug>(result: Result<T>) -> (u16, &'static str) {
    let error = result.unwrap_err();
    (error.status, error.code)
}

/// Stores a governance proposal in the given state.
pub(crate) fn propose(tx: &mut Tx, id: &str, state: &str, text: &str) {
    let info = json!({ "ballots": {}, "proposer_id": "active", "state": state });
    tx.put("public:ccf.gov.proposals_info", id.to_owned(), info.to_string());
    tx.put("public:ccf.gov.proposals", id.to_owned(), text.to_owned());
    tx.put("public:ccf.internal.cgs_open_proposals", id.to_owned(), vec![0; 8]);
}

/// Commits a transaction and returns a new transaction on the resulting state.
pub(crate) fn commit(tx: Tx) -> Tx {
    let mut state = tx.base().clone();
    let (_, writes) = tx.into_parts();
    let next = TxId::new(2, state.tx_id().seqno + 1);
    state.apply(next, &writes);
    Tx::new(state)
}

/// Records a member's signed acknowledgement dated `at`, in milliseconds since the Unix epoch.
pub(crate) fn sign_at(tx: &mut Tx, member: &str, at: u64) {
    let key = SigningKey::generate(Curve::P256).unwrap();
    let at = i64::try_from(at / 1000).unwrap();
    let ack = crypto::cose::sign_governance(&key, member, "ack", at, None, b"{}").unwrap();
    let record = json!({ "cose_sign1_req": STANDARD.encode(ack), "state_digest": "00" });
    tx.put("public:ccf.gov.members.acks", member.to_owned(), record.to_string());
}

pub(crate) fn input(name: &'static str, value: &str, query: &str, body: &[u8]) -> Input {
    Input {
        params: vec![(name, value.to_owned())],
        query: Query::parse(query),
        body: body.to_vec().into(),
        committed: TxId::new(2, 60),
        now: 0,
    }
}

pub(crate) fn text<T>(output: &Output<T>) -> &str {
    let Body::Json(text) = &output.body else { panic!("not JSON: {:?}", output.body) };
    text
}

pub(crate) fn body<T>(output: &Output<T>) -> Value {
    serde_json::from_str(text(output)).unwrap()
}

/// A test clean room, with recorded evidence and the key that the evidence binds.
pub(crate) struct CleanRoom {
    pub(crate) platform: &'static str,
    pub(crate) attestation: Value,
    pub(crate) public: String,
    pub(crate) private: String,
}

fn recording(name: &str) -> Value {
    serde_json::from_slice(&std::fs::read(outside_samples::evidence(name).join("encryption/attestation.json")).unwrap())
        .unwrap()
}

fn recorded_room(platform: &'static str, recording: &Value, attestation: Value) -> CleanRoom {
    let key = |name: &str| recording[name].as_str().unwrap().to_owned();
    CleanRoom { platform, attestation, public: key("publicKey"), private: key("privateKey") }
}

pub(crate) fn container() -> CleanRoom {
    let recording = recording("caci");
    let part = &recording["report"]["snpCACI"];
    let attestation = json!({
        "evidence": part["attestation"],
        "endorsements": part["platformCertificates"],
        "uvm_endorsements": part["uvmEndorsements"],
    });
    recorded_room("snp-caci", &recording, attestation)
}

pub(crate) fn machine() -> CleanRoom {
    let recording = recording("simulated/cvm");
    recorded_room("snp-cvm", &recording, recording["report"]["snpCvm"].clone())
}

/// The nonce that the evidence of a [`trusted_host`] binds.
const NONCE: [u8; 32] = [9; 32];

/// Adds a new operator called `Elm` to the policy of contract `c`, and returns a clean room on its host.
pub(crate) fn trusted_host(tx: &mut Tx) -> CleanRoom {
    let key = SigningKey::generate(Curve::P256).unwrap();
    let operators = json!([TrustedOperator::new(key.public(), "Elm").to_policy_value()]);
    tx.put("public:ccf.gov.policies.cleanroom-c", TrustedOperator::CLAIM, operators.to_string());
    let room = container();
    let evidence = TrustedHost::sign(&key, &report_data_of(room.public.as_bytes(), Some(&NONCE)), 1).unwrap();
    CleanRoom { platform: "trusted-host", attestation: evidence.to_json(), ..room }
}

/// Removes the test container and the test VM from the policy of contract `c`.
pub(crate) fn remove_hardware_policy(tx: &mut Tx) {
    for claim in ["x-ms-sevsnpvm-hostdata", "pcr4"] {
        tx.remove("public:ccf.gov.policies.cleanroom-c", claim);
    }
}

impl CleanRoom {
    /// Returns the value of one of the confidential VM's PCRs.
    pub(crate) fn register(&self, number: u8) -> &Value {
        &self.attestation["evidence"]["pcrs"][number.to_string()]
    }

    /// Builds the body of a request for a wrapped response.
    pub(crate) fn request(&self) -> Value {
        let key = json!({ "publicKey": STANDARD.encode(&self.public) });
        let mut body = json!({ "platform": self.platform, "attestation": self.attestation, "encrypt": key });
        if self.platform == "trusted-host" {
            body["nonce"] = STANDARD.encode(NONCE).into();
        }
        body
    }

    /// Builds the body of a request that carries `data`, signed with the clean room's key.
    pub(crate) fn signed_request(&self, data: &str) -> Value {
        let signature = RsaKey::from_pem(&self.private).unwrap().sign_pss(data.as_bytes()).unwrap();
        let mut body = self.request();
        body["sign"] = json!({
            "publicKey": STANDARD.encode(&self.public), "signature": STANDARD.encode(signature),
        });
        body["data"] = STANDARD.encode(data).into();
        body
    }

    /// Finishes the pending key release in `outcome` and decrypts the response.
    pub(crate) fn unwrap_response(&self, outcome: AttestedOutput) -> String {
        String::from_utf8(self.unwrap_bytes(outcome)).unwrap()
    }

    /// Like [`Self::unwrap_response`], but returns the raw bytes.
    pub(crate) fn unwrap_bytes(&self, outcome: AttestedOutput) -> Vec<u8> {
        let Body::Json(text) = outcome.into_parts().unwrap().1.unwrap().finish(RELEASED_IN).unwrap() else {
            panic!("no JSON")
        };
        let body: Value = serde_json::from_str(&text).unwrap();
        let wrapped = STANDARD.decode(body["value"].as_str().unwrap()).unwrap();
        crypto::wrap::unwrap_with(&self.private, &wrapped).unwrap().to_vec()
    }
}

/// Returns the container's verified evidence, modified as if it had been created for `nonce`.
pub(crate) fn bound_to(nonce: [u8; 32]) -> Proven {
    let document = Platform::SnpCaci.kind().parse(container().attestation).unwrap();
    let mut proven = Verifier::new(1).verify(&*document, &mut Trail::default()).unwrap();
    let Bound::ReportData(data) = &proven.bound else { panic!("a container binds report data") };
    proven.bound = Bound::ReportData(format!("{}{}", &data[..64], hex::encode(nonce)));
    proven
}

/// The fixed current time in tests, in milliseconds since the Unix epoch.
pub(crate) const NOW: u64 = 1_796_000_000_000;

/// The transaction that the tests pretend has recorded each key release.
pub(crate) const RELEASED_IN: kv::TxId = kv::TxId::new(2, 77);

/// Runs a handler as a node does, rerunning it after each dependency is resolved.
pub(crate) fn run_attested<T>(
    tx: &mut Tx,
    run: impl FnMut(&mut Tx, &mut AttestedContext) -> AttestedResult<T>,
) -> Result<AttestedOutput> {
    run_attested_at(NOW, tx, run)
}

/// Like [`run_attested`], but at time `now` instead of [`NOW`].
pub(crate) fn run_attested_at<T>(
    now: u64,
    tx: &mut Tx,
    mut run: impl FnMut(&mut Tx, &mut AttestedContext) -> AttestedResult<T>,
) -> Result<AttestedOutput> {
    let mut context = AttestedContext::new(now, crypto::random_bytes().unwrap(), Arc::default());
    for _ in 0..5 {
        let writes = tx.writes().clone();
        let dependency = match run(tx, &mut context) {
            Ok(outcome) => return Ok(outcome.untyped()),
            Err(error) => {
                tx.restore_writes(writes);
                match error {
                    HandlerError::Refused(why) => return Err(why),
                    HandlerError::Needs(dependency) => dependency,
                }
            }
        };
        context.supply(match dependency {
            Dependency::Evidence(document, nonce) => {
                let outcome = document.verify(&mut Verifier::new(4), &mut Trail::default()).map(Arc::new);
                ResolvedDependency::Evidence(Ok(VerifiedEvidence { outcome, nonce }))
            }
            Dependency::Statement(statement) => ResolvedDependency::Statement(statement.verify()),
            Dependency::RsaKey => ResolvedDependency::RsaKey(Arc::new(RsaKey::generate().unwrap())),
            Dependency::EcKey => ResolvedDependency::EcKey(Arc::new(SigningKey::generate(Curve::P384).unwrap())),
        });
    }
    panic!("the handler has too many dependencies")
}

/// Returns a service with the accepted contract `c`, whose policy admits the test container by its host data and the
/// test VM by a PCR.
pub(crate) fn with_policy() -> Tx {
    let mut tx = with_contract();
    tx.put("public:ccf.gov.accepted_contracts", "c", r#"{"data":1}"#);
    for (name, value) in [
        ("x-ms-sevsnpvm-hostdata", json!(["73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20"])),
        ("pcr4", json!([machine().register(4)])),
    ] {
        tx.put("public:ccf.gov.policies.cleanroom-c", name, value.to_string());
    }
    commit(tx)
}
