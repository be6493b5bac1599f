use std::sync::Arc;

use attestation::{
    simulated::{self, Gpu, TdxMachine},
    tdx::Collateral,
};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use crypto::{AesKey, Curve, SigningKey};
use handler::{Body, Caller, Input, Output, Result};
use kv::Tx;
use serde_json::{Value, json};

use super::*;
use crate::{
    attested::{AttestedOutput, Caches, HandlerError},
    records::RELEASES,
    stale_keys::tests::{replace_all, start_chain},
    testing::{NOW, body, commit, member, refused, with_policy},
};

type Handler = fn(&mut Tx, &Caller, &Input, &mut AttestedContext) -> AttestedResult;

/// A mock pod with a session key, talking to a node that has its own caches.
struct Pod {
    key: Value,
    caches: Arc<Caches>,
    cookie: String,
    token: String,
    now: u64,
    /// The collateral that the pod's node fetches from Intel.
    collateral: Option<Collateral>,
    /// The current ledger secret of the pod's node.
    ledger_secret: AesKey,
    service_secret: u8,
}

/// Reads a recorded JSON test input from `$CGS_SAMPLES/key-broker`, which is outside the repository.
fn recording(name: &str) -> Value {
    let file = outside_samples::path(&format!("key-broker/{name}.json"));
    serde_json::from_slice(&std::fs::read(file).expect(name)).unwrap()
}

/// Generates a session key in the JWK form that a client sends.
fn session_key() -> Value {
    let mut key = SigningKey::generate(Curve::P256).unwrap().public().to_jwk();
    key.insert("alg".to_owned(), "ECDH-ES+A256KW".into());
    key.into()
}

/// Sets up a service without a TEE whose contract `c` admits pods without a TEE.
fn service_without_tee() -> Tx {
    let mut tx = with_policy();
    tx.put("public:ccf.gov.policies.cleanroom-c", "sample-svn", r#"["1"]"#);
    let node = json!({ "status": "Trusted", "quote_info": { "format": "Insecure_Virtual" } });
    tx.put("public:ccf.gov.nodes.info", "n", node.to_string());
    commit(tx)
}

impl Pod {
    fn new() -> Self {
        Self {
            key: session_key(),
            caches: Arc::default(),
            cookie: String::new(),
            token: String::new(),
            now: NOW,
            collateral: None,
            ledger_secret: AesKey::generate().unwrap(),
            service_secret: 1,
        }
    }

    fn ask(
        &self,
        tx: &mut Tx,
        handler: Handler,
        params: &[(&'static str, &str)],
        body: &Value,
    ) -> Result<AttestedOutput> {
        let mut params: Vec<_> = params.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        params.push(("cookie", format!("a=b; {}", self.cookie)));
        if !self.token.is_empty() {
            params.push(("authorization", format!("Bearer {}", self.token)));
        }
        let input = Input { params, body: body.to_string().into(), ..Input::default() };
        let mut context = AttestedContext::new(self.now, crypto::random_bytes().unwrap(), self.caches.clone())
            .with_service_secret([self.service_secret; 32].into());
        context.derive_session_key(&self.ledger_secret);
        match handler(tx, &Caller::anonymous(), &input, &mut context) {
            Ok(outcome) => Ok(outcome),
            Err(HandlerError::Refused(why)) => Err(why),
            Err(HandlerError::Needs(dependency)) => {
                let crate::Dependency::Evidence(mut evidence, None) = dependency else { panic!("{dependency:?}") };
                if let Some(collateral) = self.collateral.clone() {
                    assert!(evidence.quote_without_collateral().is_some());
                    evidence.add_collateral(collateral);
                }
                let mut verifier = attestation::Verifier::new(1);
                let outcome = evidence.verify(&mut verifier, &mut attestation::Trail::new()).map(Arc::new);
                context
                    .supply(crate::ResolvedDependency::Evidence(Ok(crate::VerifiedEvidence { outcome, nonce: None })));
                match handler(tx, &Caller::anonymous(), &input, &mut context) {
                    Ok(outcome) => Ok(outcome),
                    Err(HandlerError::Refused(why)) => Err(why),
                    Err(HandlerError::Needs(dependency)) => panic!("{dependency:?} again"),
                }
            }
        }
    }

    fn begin(&mut self, tx: &mut Tx, tee: &str) -> Result<String> {
        let request = json!({ "version": "0.4.0", "tee": tee, "extra-params": {} });
        let outcome = self.ask(tx, begin_session, &[], &request)?;
        self.keep_cookie(outcome.output());
        Ok(body(outcome.output())["nonce"].as_str().unwrap().to_owned())
    }

    fn keep_cookie(&mut self, output: &Output) {
        let (name, value) = &output.headers[0];
        assert_eq!(*name, "set-cookie");
        let (cookie, rest) = value.split_once("; ").unwrap();
        assert!(rest.starts_with("Expires=") && rest.ends_with(" GMT"), "{rest}");
        self.cookie = cookie.to_owned();
    }

    /// Builds an attestation request with sample (non-TEE) evidence, as the guest components do.
    fn request(&self, nonce: &str) -> Value {
        let bound = format!(
            r#"{{"additional-evidence":"","nonce":"{nonce}","tee-pubkey":{{"alg":"ECDH-ES+A256KW","crv":"P-256","kty":"EC","x":{},"y":{}}}}}"#,
            self.key["x"], self.key["y"]
        );
        let report_data = STANDARD.encode(Curve::P384.hash(bound.as_bytes()));
        json!({
            "init-data": null,
            "runtime-data": { "nonce": nonce, "tee-pubkey": self.key },
            "tee-evidence": { "primary_evidence": { "svn": "1", "report_data": report_data }, "additional_evidence": "" },
        })
    }

    fn attest(&mut self, tx: &mut Tx) -> Result {
        let nonce = self.begin(tx, "sample")?;
        let outcome = self.ask(tx, attest, &[], &self.request(&nonce))?;
        self.keep_cookie(outcome.output());
        self.token = body(outcome.output())["token"].as_str().unwrap().to_owned();
        Ok(())
    }

    fn get(&self, tx: &mut Tx, kind: &str, tag: &str) -> Result<AttestedOutput> {
        self.ask(tx, get_resource, &[("contractId", "c"), ("type", kind), ("tag", tag)], &Value::Null)
    }
}

fn put(tx: &mut Tx, owner: &str, kind: &str, tag: &str, bytes: &[u8]) -> AttestedResult {
    let params = [("contractId", "c"), ("type", kind), ("tag", tag)];
    let input = Input {
        params: params.map(|(name, value)| (name, value.to_owned())).into(),
        body: bytes.to_vec().into(),
        ..Input::default()
    };
    let mut context = AttestedContext::new(NOW, [1; 32], Arc::default());
    put_resource(tx, &member(owner), &input, &mut context).map(AttestedOutput::untyped)
}

#[test]
fn d243_ledger_secret_alone_cannot_open_a_session() {
    let mut tx = service_without_tee();
    tx.put(protocol::tables::FORMAT, kv::UNIT_KEY.to_vec(), "3");
    put(&mut tx, "active", "key", "1", &[0xff; 32]).unwrap();
    let mut pod = Pod { service_secret: 2, ..Pod::new() };
    pod.attest(&mut tx).unwrap();
    pod.get(&mut tx, "key", "1").unwrap();
    pod.service_secret = 1;
    assert_eq!(refused(pod.get(&mut tx, "key", "1")), (401, "TokenVerifierError"));
}

#[test]
fn session_key_follows_the_ledger_secret_from_level_3() {
    let mut tx = service_without_tee();
    put(&mut tx, "active", "key", "1", &[0xff; 32]).unwrap();
    let mut pod = Pod::new();
    pod.attest(&mut tx).unwrap();
    pod.ledger_secret = AesKey::generate().unwrap();
    pod.get(&mut tx, "key", "1").unwrap();
    assert_eq!(tx.entries("key_broker_keys").len(), 1);

    start_chain(&mut tx, false);
    assert_eq!(refused(pod.get(&mut tx, "key", "1")), (401, "TokenVerifierError"));
    assert_eq!(replace_all(&mut tx), 1);
    pod.attest(&mut tx).unwrap();
    pod.get(&mut tx, "key", "1").unwrap();
    assert_eq!(tx.entries("key_broker_keys"), []);

    let nonce = pod.begin(&mut tx, "sample").unwrap();
    pod.ledger_secret = AesKey::generate().unwrap();
    assert_eq!(refused(pod.get(&mut tx, "key", "1")), (401, "TokenVerifierError"));
    let late = pod.ask(&mut tx, attest, &[], &pod.request(&nonce));
    assert_eq!(refused(late), (401, "AttestationError"));
    pod.attest(&mut tx).unwrap();
    pod.get(&mut tx, "key", "1").unwrap();
}

#[test]
fn resource_is_released_to_session_key_and_recorded() {
    let mut tx = service_without_tee();
    put(&mut tx, "active", "key", "1", &[0xff; 32]).unwrap();
    let mut pod = Pod::new();
    pod.attest(&mut tx).unwrap();
    let mut tx = commit(tx);
    let outcome = pod.get(&mut tx, "key", "1").unwrap();
    let record: Value = serde_json::from_slice(&tx.get(RELEASES, b"c").unwrap()).unwrap();
    assert_eq!((&record["kind"], &record["item"]), (&json!("secret"), &json!("active_key.1")));
    let Body::Json(jwe) = outcome.into_parts().unwrap().1.unwrap().finish(crate::testing::RELEASED_IN).unwrap() else {
        panic!("no JSON")
    };
    let jwe: Value = serde_json::from_str(&jwe).unwrap();
    let ciphertext = URL_SAFE_NO_PAD.decode(jwe["ciphertext"].as_str().unwrap()).unwrap();
    assert_eq!(ciphertext.len(), 32, "the bytes, and not their base64");
}

#[test]
#[ignore = "needs $CGS_SAMPLES/key-broker"]
fn binding_digest_matches_recorded_clients() {
    let mut count = 0;
    for name in ["first-contact", "key-rsa", "init-data", "resource-cookie", "resource-pod"] {
        let recording = recording(name);
        for exchange in recording["exchanges"].as_array().unwrap() {
            if exchange["request"]["path"] != "/kbs/v0/attest" {
                continue;
            }
            let request: Value = serde_json::from_str(exchange["request"]["body"].as_str().unwrap()).unwrap();
            let attested = AttestationPayload {
                nonce: request["runtime-data"]["nonce"].as_str().unwrap(),
                key: &request["runtime-data"]["tee-pubkey"],
                evidence: &request["tee-evidence"]["primary_evidence"],
                further: request["tee-evidence"]["additional_evidence"].as_str().unwrap(),
            };
            assert_eq!(attested.evidence["report_data"], STANDARD.encode(attested.digest()), "{name}");
            count += 1;
        }
    }
    assert_eq!(count, 5);
}

#[test]
fn refused_handshake_reports_cause() {
    let mut tx = service_without_tee();
    let mut pod = Pod::new();
    let nonce = pod.begin(&mut tx, "sample").unwrap();
    let good = pod.request(&nonce);
    let mut refuse = |pod: &Pod, pointer: &str, value: Value, expected: &str| {
        let mut changed = good.clone();
        *changed.pointer_mut(pointer).unwrap() = value;
        let why = pod.ask(&mut tx, attest, &[], &changed).unwrap_err();
        assert_eq!((why.status, why.code), (401, "AttestationError"), "{why}");
        assert!(why.message.contains(expected), "{why}");
    };
    refuse(&pod, "/runtime-data/nonce", STANDARD.encode([0; 32]).into(), "not issued by this service");
    refuse(&pod, "/runtime-data/tee-pubkey/alg", "RSA1_5".into(), "tee-pubkey");
    refuse(&pod, "/tee-evidence/primary_evidence/report_data", "".into(), "does not bind");
    refuse(&pod, "/tee-evidence/primary_evidence/svn", "1".repeat(8 << 10).into(), "too large");
    refuse(&pod, "/tee-evidence/additional_evidence", Value::Null, "additional_evidence");
    pod.cookie = format!("kbs-session-id={}", "0".repeat(32));
    refuse(&pod, "/init-data", Value::Null, "cookie");
    let mut late = Pod::new();
    late.now = NOW + 300_000;
    refuse(&late, "/init-data", Value::Null, "expired");
}

#[test]
fn valid_evidence_from_another_session_fails_binding_check() {
    let file = outside_samples::evidence("simulated/genoa/guest-components.json");
    check_evidence_from_another_session(serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap());
}

#[test]
#[ignore = "needs $CGS_SAMPLES/key-broker/evidence"]
fn genuine_evidence_from_another_session_fails_binding_check() {
    check_evidence_from_another_session(recording("evidence/snp-genoa"));
}

fn check_evidence_from_another_session(evidence: Value) {
    let mut tx = service_without_tee();
    let mut pod = Pod::new();
    let nonce = pod.begin(&mut tx, "snp").unwrap();
    let mut request = pod.request(&nonce);
    request["tee-evidence"]["primary_evidence"] = evidence;
    let why = pod.ask(&mut tx, attest, &[], &request).unwrap_err();
    assert!(why.message.contains("does not bind"), "{why}");
    request["tee-evidence"]["primary_evidence"]["attestation_report"]["vmpl"] = 1.into();
    let why = pod.ask(&mut tx, attest, &[], &request).unwrap_err();
    assert!(why.message.contains("did not sign"), "{why}");
}

/// Returns the canonical JSON that a pod's additional devices bind.
fn device_data(nonce: &str, key: &Value) -> String {
    let (x, y) = (&key["x"], &key["y"]);
    format!(r#"{{"nonce":"{nonce}","tee-pubkey":{{"alg":"ECDH-ES+A256KW","crv":"P-256","kty":"EC","x":{x},"y":{y}}}}}"#)
}

#[test]
fn tdx_pod_is_verified_together_with_its_gpu() {
    let seconds = i64::try_from(NOW / 1000).unwrap();
    let machine = TdxMachine::new(seconds).unwrap();
    let gpu = Gpu::new(seconds).unwrap();
    for root in [machine.root(), gpu.root()] {
        simulated::accept_root(&hex::encode(crypto::sha256(root.der())));
    }
    let mut tx = service_without_tee();
    put(&mut tx, "active", "key", "1", b"k").unwrap();
    let policy = [
        ("tdx-mrtd", json!(["ab".repeat(48)])),
        ("tdx-tcb-status", json!(["UpToDate"])),
        ("tdx-collateral-age", json!([45])),
        ("tdx-gpu-driver", json!(["590.12"])),
    ];
    for (claim, values) in policy {
        tx.put("public:ccf.gov.policies.cleanroom-c", claim, values.to_string());
    }
    let mut pod = Pod::new();
    let nonce = pod.begin(&mut tx, "tdx").unwrap();
    let device_nonce = Curve::P384.hash(device_data(&nonce, &pod.key).as_bytes());
    let of_gpu = gpu.evidence(device_nonce.first_chunk().unwrap()).unwrap();
    let further = json!({ "nvidia": { "device_evidence_list": [of_gpu] } }).to_string();
    let evidence_of = |further: &str| {
        let mut request = pod.request(&nonce);
        let attested = AttestationPayload { nonce: &nonce, key: &pod.key, evidence: &Value::Null, further };
        let mut report_data = [0; 64];
        report_data[..48].copy_from_slice(&attested.digest());
        let evidence = machine.evidence(&report_data).unwrap();
        let quote = STANDARD.encode(&evidence.quote);
        request["tee-evidence"] =
            json!({ "primary_evidence": { "quote": quote, "cc_eventlog": null }, "additional_evidence": further });
        (request, evidence.collateral)
    };
    let (request, collateral) = evidence_of(&further);
    let (without_gpu, _) = evidence_of("");
    let why = pod.ask(&mut tx, attest, &[], &request).unwrap_err();
    assert!(why.message.contains("tdx.collateral"), "{why}");
    pod.collateral = Some(collateral);
    let mut moved = request.clone();
    moved["tee-evidence"]["additional_evidence"] = "".into();
    let why = pod.ask(&mut tx, attest, &[], &moved).unwrap_err();
    assert!(why.message.contains("does not bind"), "{why}");
    for (request, status) in [(without_gpu, 403), (request, 200)] {
        let outcome = pod.ask(&mut tx, attest, &[], &request).unwrap();
        pod.token = body(outcome.output())["token"].as_str().unwrap().to_owned();
        pod.caches = Arc::default();
        match pod.get(&mut tx, "key", "1") {
            Ok(_) => assert_eq!(status, 200),
            Err(why) => {
                assert_eq!(why.status, status, "{why}");
                assert!(why.message.contains("tdx-gpu-driver is missing"), "{why}");
            }
        }
    }
}

#[test]
fn service_in_tee_rejects_pods_without_tee() {
    let mut tx = service_without_tee();
    let node = json!({ "status": "Trusted", "quote_info": { "format": "AMD_SEV_SNP_v1" } });
    tx.put("public:ccf.gov.nodes.info", "m", node.to_string());
    let why = Pod::new().begin(&mut tx, "sample").unwrap_err();
    assert!(why.message.contains("provides no security guarantees"), "{why}");
    Pod::new().begin(&mut tx, "snp").unwrap();
}

#[test]
fn unsupported_version_or_platform_error_lists_supported_values() {
    let mut tx = service_without_tee();
    let mut ask = |version: &str, tee: &str| {
        let request = json!({ "version": version, "tee": tee, "extra-params": "" });
        Pod::new().ask(&mut tx, begin_session, &[], &request).unwrap_err()
    };
    let why = ask("0.2.0", "snp");
    assert_eq!((why.status, why.code), (401, "AttestationError"));
    assert!(
        why.message.contains("KBS Client Protocol Version Mismatch: expect =0.4.0 while the request is 0.2.0"),
        "{why}"
    );
    assert!(ask("0.4.0", "sgx").message.contains("snp"));
}

#[test]
fn session_continues_on_another_node_with_token_only() {
    let mut tx = service_without_tee();
    put(&mut tx, "active", "key", "1", b"k").unwrap();
    let mut pod = Pod::new();
    pod.attest(&mut tx).unwrap();
    let token = std::mem::take(&mut pod.token);
    pod.get(&mut tx, "key", "1").unwrap();
    // A new primary does not have the session cached, so a client with only the cookie must attest again.
    pod.caches = Arc::default();
    assert_eq!(refused(pod.get(&mut tx, "key", "1")), (401, "TokenNotFound"));
    pod.token.clone_from(&token);
    pod.get(&mut tx, "key", "1").unwrap();
    let (signed, _) = token.rsplit_once('.').unwrap();
    pod.token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode([0; 32]));
    assert_eq!(refused(pod.get(&mut tx, "key", "1")), (401, "TokenVerifierError"));
    pod.token = token;
    pod.now += 300_000;
    assert_eq!(refused(pod.get(&mut tx, "key", "1")), (401, "TokenVerifierError"));
}

#[test]
fn valid_token_is_accepted_despite_expired_session_cookie() {
    let mut tx = service_without_tee();
    put(&mut tx, "active", "key", "1", b"k").unwrap();
    let mut pod = Pod::new();
    pod.attest(&mut tx).unwrap();
    let expired = pod.cookie.clone();
    pod.now += 200_000;
    pod.attest(&mut tx).unwrap();
    pod.now += 200_000;
    pod.cookie = expired;
    pod.get(&mut tx, "key", "1").unwrap();
    pod.token.clear();
    assert_eq!(refused(pod.get(&mut tx, "key", "1")), (401, "TokenVerifierError"));
}

#[test]
fn policy_and_consent_are_checked_on_each_release() {
    let mut tx = service_without_tee();
    put(&mut tx, "active", "key", "1", b"k").unwrap();
    let mut pod = Pod::new();
    pod.attest(&mut tx).unwrap();
    assert_eq!(refused(pod.get(&mut tx, "key", "2")), (404, "ResourceNotFound"));
    tx.put("public:ccf.gov.policies.cleanroom-c", "sample-svn", r#"["2"]"#);
    let why = pod.get(&mut tx, "key", "2").unwrap_err();
    assert_eq!((why.status, why.code), (403, "PolicyDeny"), "before it is told what exists");
    assert!(why.message.ends_with("Claims from the pod that do not match: sample-svn is \"1\"."), "{why}");
    tx.remove("public:ccf.gov.policies.cleanroom-c", "sample-svn");
    let why = pod.get(&mut tx, "key", "1").unwrap_err();
    assert!(why.message.ends_with("The policy does not allow any pods without a TEE."), "{why}");
    tx.put("public:ccf.gov.policies.cleanroom-c", "sample-svn", r#"["1"]"#);
    let off = r#"{"serializedMemberToStatusMap":"[[\"active\",\"disabled\"]]"}"#;
    tx.put("public:contracts_execution_status", "c", off);
    assert_eq!(refused(pod.get(&mut tx, "key", "1")), (403, "ContractDisabled"));
    assert_eq!(tx.get(RELEASES, b"c"), None);
}

#[test]
fn unknown_contract_error_explains_resource_uri_format() {
    let mut tx = service_without_tee();
    let mut pod = Pod::new();
    pod.attest(&mut tx).unwrap();
    let params = [("contractId", "default"), ("type", "key"), ("tag", "1")];
    let why = pod.ask(&mut tx, get_resource, &params, &Value::Null).unwrap_err();
    assert_eq!((why.status, why.code), (403, "PolicyDeny"));
    assert!(why.message.contains("'default'") && why.message.contains("kbs:///CONTRACT/"), "{why}");
}

#[test]
fn secret_cannot_shadow_voted_document_or_other_owners_secret() {
    let mut tx = service_without_tee();
    let mut pod = Pod::new();
    pod.attest(&mut tx).unwrap();
    let owner = "ab".repeat(32);
    let item = |tx: &mut Tx, kind: &str, tag: &str| {
        let found = read_resource(tx, kind, tag)?;
        Ok((found.id.clone(), found.value.lines().to_owned()))
    };
    tx.put("secrets-c", "cleanroom_policy.test", r#"{"value":"of a clean room"}"#);
    assert_eq!(refused(item(&mut tx, "policy", "test")), (404, "ResourceNotFound"));
    put(&mut tx, "active", "policy", "test", b"one").unwrap();
    assert_eq!(item(&mut tx, "policy", "test").unwrap().1, "one");
    tx.put("secrets-c", format!("{owner}_policy.test"), r#"{"value":"two"}"#);
    tx.put("public:ccf.gov.members.info", owner.clone(), r#"{"status":"Active"}"#);
    let why = item(&mut tx, "policy", "test").unwrap_err();
    assert_eq!((why.status, why.code), (409, "ResourceAmbiguous"));
    assert!(why.message.contains(&format!("kbs:///c/{owner}/policy.test")), "{why}");
    assert_eq!(item(&mut tx, &owner, "policy.test").unwrap().1, "two");
    // Store a secret for a user whose token issuer assigned it the ID "policy", which is also a resource type. The URI
    // `policy/test` must not resolve to that secret.
    tx.put("secrets-c", "policy_test", r#"{"value":"three"}"#);
    assert_eq!(refused(item(&mut tx, "policy", "test")), (409, "ResourceAmbiguous"));
    let voted = json!({ "contractId": "c", "data": { "default": [{ "type": "reject" }] } });
    tx.put("public:ccf.gov.accepted_member_documents", "c.policy.test", voted.to_string());
    let expected = ("c.policy.test".to_owned(), r#"{"default":[{"type":"reject"}]}"#.to_owned());
    assert_eq!(item(&mut tx, "policy", "test").unwrap(), expected);
    pod.get(&mut tx, "policy", "test").unwrap();
    let record: Value = serde_json::from_slice(&tx.get(RELEASES, b"c").unwrap()).unwrap();
    assert_eq!(record["kind"], "document");
}

/// Stores and commits the secret `key.1` for `owner` under contract `c`.
fn with_secret(mut tx: Tx, owner: &str, value: &str) -> Tx {
    tx.put("secrets-c", format!("{owner}_key.1"), json!({ "value": value }).to_string());
    commit(tx)
}

/// Reads a resource for a machine that meets the policy of contract `c`.
fn read_resource(tx: &mut Tx, kind: &str, tag: &str) -> Result<resource::LoadedResource> {
    let proof = crate::attested::SessionProof {
        kind: attestation::Platform::SnpCvm.kind(),
        claims: [("pcr4".to_owned(), crate::testing::machine().register(4).clone())].into(),
        evidence: [0; 32],
        key: None,
        id: None,
    };
    let request = AdmittedRequest::from_session(tx, "c", None, proof, NOW)?.unwrap();
    ResourceLocation::find(tx, "c", kind, tag)?.read(tx, &request)
}

/// Returns the value of the resource `key/1`, or the error code.
fn read_key_resource(tx: &mut Tx) -> String {
    let found = read_resource(tx, "key", "1");
    match found {
        Ok(found) => found.value.lines().to_owned(),
        Err(why) => why.code.to_owned(),
    }
}

fn set_terms(mut tx: Tx, record: &Value) -> Tx {
    tx.put("public:ccf.gov.contract_terms", "c", record.to_string());
    commit(tx)
}

fn add_member(tx: &mut Tx, id: &str) {
    tx.put("public:ccf.gov.members.info", id.to_owned(), r#"{"status":"Active"}"#);
}

#[test]
fn uri_without_owner_resolves_only_party_secrets() {
    let mut tx = service_without_tee();
    add_member(&mut tx, "birch");
    let operator = json!({ "status": "Active", "member_data": { "isOperator": true } });
    tx.put("public:ccf.gov.members.info", "operator", operator.to_string());
    let tx = set_terms(tx, &json!({ "terms": { "parties": ["active"] }, "unanimous": false }));
    let mut tx = with_secret(with_secret(tx, "birch", "of no party"), "user", "of a user");
    let why = read_resource(&mut tx, "key", "1").err().unwrap();
    assert_eq!((why.status, why.code), (404, "ResourceNotFound"));
    assert!(why.message.contains("birch, user. Ask a party to store the secret"), "{why}");
    let tx = with_secret(tx, "active", "of a party");
    assert_eq!(read_key_resource(&mut tx.clone()), "of a party");
    // If the terms list no parties, every voting member is a party.
    let mut tx = with_secret(set_terms(tx, &json!({ "terms": {} })), "operator", "of an operator");
    assert_eq!(read_key_resource(&mut tx), "ResourceAmbiguous");
    tx.remove("secrets-c", "birch_key.1");
    assert_eq!(read_key_resource(&mut tx), "of a party");
}

#[test]
fn successor_inherits_only_secrets_stored_before_succession() {
    let mut tx = service_without_tee();
    add_member(&mut tx, "former");
    add_member(&mut tx, "new");
    let tx = with_secret(with_secret(tx, "former", "before"), "outsider", "x");
    let succession =
        json!({ "terms": { "parties": ["new"] }, "unanimous": true, "formerParties": { "former": "new" } });
    let tx = set_terms(tx, &succession);
    assert_eq!(read_key_resource(&mut tx.clone()), "before");
    let tx = with_secret(tx, "former", "after");
    assert_eq!(read_key_resource(&mut tx.clone()), "ResourceNotFound");
    let tx = with_secret(tx, "new", "of the successor");
    assert_eq!(read_key_resource(&mut tx.clone()), "of the successor");
    // After the terms are rewritten, the former party's secret does not compete with the successor's.
    assert_eq!(read_key_resource(&mut set_terms(tx, &succession)), "of the successor");
}

#[test]
fn empty_and_oversized_resources_are_rejected() {
    let store = |bytes: &[u8]| match put(&mut service_without_tee(), "active", "key", "1", bytes) {
        Err(HandlerError::Refused(why)) => why.code,
        _ => "",
    };
    assert_eq!(store(b""), "ValueMissing");
    assert_eq!(store(&[b'x'; 25_600]), "");
    assert_eq!(store(&[b'x'; 25_601]), "ValueTooLarge");
    assert_eq!(store(&[0xff; 19_201]), "ValueTooLarge");
}
