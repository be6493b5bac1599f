//! Tests for requests with missing, invalid, reused and fresh evidence.

use std::sync::Arc;

use attestation::{EvidenceKind, Platform, Proven, Rejection, Trail, Verifier};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;

use super::*;
use crate::{
    attested::{Caches, Dependency, ResolvedDependency},
    testing::{bound_to, container, input, machine, refused, run_attested, with_policy},
};

/// Verifies a request whose evidence must bind the encryption key.
fn verify(caller: &Caller, body: &str) -> Result {
    let mut tx = with_policy();
    let input = input("", "", "", body.as_bytes());
    run_attested(&mut tx, |tx, context| {
        AttestedRequest::read(caller, &input)?.verify(tx, context, "c", None).map(|_| handler::Output::empty().into())
    })
    .map(drop)
}

fn refusal(body: &Value) -> (u16, &'static str) {
    refused(verify(&Caller::anonymous(), &body.to_string()))
}

#[test]
fn requests_without_evidence_are_refused() {
    for body in ["", "null", "{}", "5", r#"{"attestation":""}"#, r#"{"attestation":null}"#] {
        assert_eq!(refused(verify(&Caller::anonymous(), body)), (400, "AttestationMissing"), "{body}");
    }
    assert_eq!(refused(verify(&Caller::anonymous(), "{not json")), (400, "InvalidInput"));
}

#[test]
fn d12_invalid_credentials_without_evidence_return_401() {
    let why = ApiError::new(401, "InvalidAuthenticationInfo", "Invalid authentication credentials.");
    let caller = Caller { refused: Some(Box::new(why)), ..Caller::anonymous() };
    for body in ["", "{}", "{not json"] {
        assert_eq!(refused(verify(&caller, body)), (401, "InvalidAuthenticationInfo"), "{body}");
    }
    assert_eq!(refused(verify(&caller, r#"{"attestation":{}}"#)), (400, "VerifySnpAttestationFailed"));
    assert_eq!(verify(&caller, &container().request().to_string()), Ok(()), "valid evidence suffices");
}

#[test]
fn valid_evidence_admits_clean_room() {
    for clean_room in [container(), machine()] {
        assert_eq!(verify(&Caller::anonymous(), &clean_room.request().to_string()), Ok(()), "{}", clean_room.platform);
    }
}

#[test]
fn malformed_requests_are_refused_with_specific_codes() {
    let changed = |change: &dyn Fn(&mut Value)| {
        let mut body = container().request();
        change(&mut body);
        refusal(&body)
    };
    assert_eq!(changed(&|body| body["platform"] = "nope".into()), (400, "UnsupportedPlatform"));
    assert_eq!(changed(&|body| body["platform"] = 5.into()), (400, "InvalidInput"));
    assert_eq!(changed(&|body| body["platform"] = "snp-cvm".into()), (400, "VerifySnpAttestationFailed"));
    assert_eq!(changed(&|body| body["attestation"]["evidence"] = "AAAA".into()), (400, "VerifySnpAttestationFailed"));
    assert_eq!(changed(&|body| body["encrypt"]["publicKey"] = "b3RoZXI=".into()), (400, "ReportDataMismatch"));
    assert_eq!(changed(&|body| drop(body["encrypt"].take())), (400, "ReportDataMismatch"));
    assert_eq!(changed(&|body| body["encrypt"]["publicKey"] = "?".into()), (400, "InvalidInput"));
    assert_eq!(changed(&|body| body["nonce"] = "AAAA".into()), (400, "InvalidInput"));
    let why = verify(&Caller::anonymous(), r#"{"attestation":"text"}"#).unwrap_err();
    assert_eq!(why.message, "cannot read property 'replace' of undefined");
    let why = verify(&Caller::anonymous(), r#"{"attestation":{"vtpm":{}},"platform":"snp-cvm"}"#).unwrap_err();
    assert!(why.message.starts_with("document.format"), "{why}");
}

#[test]
fn d08_request_must_be_signed_with_bound_key() {
    let clean_room = container();
    let other = machine();
    let signed = clean_room.signed_request("{}");
    assert_eq!(verify(&Caller::anonymous(), &signed.to_string()), Ok(()));
    let mut two = signed.clone();
    two["sign"] = other.signed_request("{}")["sign"].clone();
    assert_eq!(refusal(&two), (400, "ReportDataMismatch"));
    // The same key in a different encoding is accepted.
    let mut rewritten = signed;
    rewritten["sign"]["publicKey"] = STANDARD.encode(format!("{}\n", clean_room.public)).into();
    assert_eq!(verify(&Caller::anonymous(), &rewritten.to_string()), Ok(()));
    // A request is rejected if it is signed with a key that the evidence does not bind.
    let mut only = other.signed_request("{}");
    only["attestation"] = clean_room.attestation.clone();
    only["platform"] = clean_room.platform.into();
    only["encrypt"] = clean_room.request()["encrypt"].clone();
    assert_eq!(refusal(&only), (400, "ReportDataMismatch"));
}

#[test]
fn evidence_verification_is_cached_across_requests() {
    let mut tx = with_policy();
    let caches = Arc::new(Caches::default());
    let ask = |tx: &mut Tx, body: &Value, proof: Option<Result<Proven, Rejection>>| {
        let mut context = AttestedContext::new(0, [0; 32], caches.clone());
        if let Some(outcome) = proof {
            context.supply(ResolvedDependency::Evidence(Ok(VerifiedEvidence {
                outcome: outcome.map(Arc::new),
                nonce: None,
            })));
        }
        let input = input("", "", "", body.to_string().as_bytes());
        let request = AttestedRequest::read(&Caller::anonymous(), &input).unwrap();
        request.verify_binding(tx, &context, "c", None, KeyBinding::Encryption).map(|_| ())
    };
    let is_verified_again = |result| matches!(result, Err(HandlerError::Needs(Dependency::Evidence(..))));
    let body = container().request();
    let invalid = EvidenceKind::parse_any(b"{}").unwrap_err();
    assert!(is_verified_again(ask(&mut tx, &body, None)));
    assert!(ask(&mut tx, &body, Some(Err(invalid))).is_err());
    assert!(is_verified_again(ask(&mut tx, &body, None)), "invalid evidence is not kept");

    let document = Platform::SnpCaci.kind().parse(body["attestation"].clone()).unwrap();
    let proven = Verifier::new(1).verify(&*document, &mut Trail::default()).unwrap();
    ask(&mut tx, &body, Some(Ok(proven))).unwrap();
    ask(&mut tx, &body, None).unwrap();

    // A cached verification result does not skip the key binding check, and is not used for a request with a nonce.
    let mut other_key = body.clone();
    other_key["encrypt"]["publicKey"] = STANDARD.encode("another key").into();
    assert_eq!(refused(unwrap_refusal(ask(&mut tx, &other_key, None))), (400, "ReportDataMismatch"));
    let mut fresh = body.clone();
    fresh["nonce"] = STANDARD.encode([5; 32]).into();
    assert!(is_verified_again(ask(&mut tx, &fresh, None)), "a nonce is used up");
    let mut without_policy = crate::testing::world();
    let refusal = refused(unwrap_refusal(ask(&mut without_policy, &body, None)));
    assert_eq!(refusal, (400, "VerifySnpAttestationFailed"));
}

fn unwrap_refusal(result: Result<(), HandlerError>) -> Result {
    match result {
        Ok(()) => Ok(()),
        Err(HandlerError::Refused(why)) => Err(why),
        Err(HandlerError::Needs(dependency)) => panic!("{dependency:?}"),
    }
}

fn verify_with(tx: &mut Tx, body: &Value, proven: Option<Proven>, binding: KeyBinding) -> Result {
    let input = input("", "", "", body.to_string().as_bytes());
    let mut context = AttestedContext::new(0, [0; 32], Arc::default());
    let request = AttestedRequest::read(&Caller::anonymous(), &input).unwrap();
    let Err(HandlerError::Needs(Dependency::Evidence(document, nonce))) =
        request.verify_binding(tx, &context, "c", None, binding)
    else {
        panic!("the handler needs the evidence verified")
    };
    let proven = proven.map_or_else(|| document.verify(&mut Verifier::new(1), &mut Trail::default()), Ok);
    context.supply(ResolvedDependency::Evidence(Ok(VerifiedEvidence { outcome: proven.map(Arc::new), nonce })));
    match request.verify_binding(tx, &context, "c", None, binding) {
        Ok(_) => Ok(()),
        Err(HandlerError::Refused(why)) => Err(why),
        Err(HandlerError::Needs(dependency)) => panic!("{dependency:?}"),
    }
}

#[test]
fn d28_evidence_must_bind_request_nonce() {
    let mut tx = with_policy();
    let mut body = container().request();
    body["nonce"] = STANDARD.encode([5; 32]).into();
    for binding in [KeyBinding::Encryption, KeyBinding::None] {
        assert_eq!(verify_with(&mut tx, &body, Some(bound_to([5; 32])), binding), Ok(()));
        for other in [Some(bound_to([6; 32])), None] {
            let result = verify_with(&mut tx, &body, other, binding);
            assert_eq!(refused(result), (400, "ReportDataMismatch"), "{binding:?}");
        }
    }
    let without = container().request();
    let result = verify_with(&mut tx, &without, Some(bound_to([5; 32])), KeyBinding::Encryption);
    assert_eq!(refused(result), (400, "ReportDataMismatch"), "a bound nonce must be in the request");
}

#[test]
fn d152_status_request_needs_its_key_if_the_clean_room_may_have_an_anchor() {
    let with_key = container().request();
    let mut stripped = with_key.clone();
    stripped.as_object_mut().unwrap().remove("encrypt");
    let mut other_key = with_key.clone();
    other_key["encrypt"]["publicKey"] = STANDARD.encode("another key").into();
    let outcomes = |tx: &mut Tx| {
        [&with_key, &stripped, &other_key]
            .map(|body| verify_with(tx, body, None, KeyBinding::None).map_err(|why| why.code.to_string()))
    };
    let all_admitted = [Ok(()), Ok(()), Ok(())];
    let key_required = [Ok(()), Err("AnchorRefused".into()), Err("ReportDataMismatch".into())];

    let mut policy = kv::WriteSet::default();
    let table = matching::policy_table("c");
    for (claim, values) in with_policy().entries(&table) {
        policy.put(&table, claim, values);
    }
    let mut retirement = kv::WriteSet::default();
    retirement.put(protocol::tables::RETIRED_ANCHORS, "key", "true");
    for (history, expected) in [
        (&[&policy][..], &all_admitted),
        (&[&policy, &retirement], &key_required),
        (&[&policy, &retirement, &policy], &all_admitted),
    ] {
        let mut state = with_policy().base().clone();
        for writes in history {
            state.apply(kv::TxId::new(2, state.tx_id().seqno + 1), writes);
        }
        assert_eq!(&outcomes(&mut Tx::new(state)), expected, "{}", history.len());
    }

    let claims = bound_to([0; 32]).claims;
    let mut other_claims = claims.clone();
    other_claims.insert("x-ms-sevsnpvm-hostdata".into(), "ab".repeat(32).into());
    for (contract, claims, expected) in
        [("c", &claims, &key_required), ("other", &claims, &all_admitted), ("c", &other_claims, &all_admitted)]
    {
        let mut tx = with_policy();
        let kind = Platform::SnpCaci.kind();
        RoomSoftware { contract, kind, claims }.record_anchor(&mut tx).unwrap();
        let key = crypto::SigningKey::generate(crypto::Curve::P384).unwrap();
        let validity = crypto::issue::Validity { from: 0, days: 1 };
        let certificate = crypto::issue::self_signed(&key, "service", &[], validity).unwrap();
        let service = json!({"cert": certificate.to_pem()}).to_string();
        tx.put(ledger::tables::SERVICE_INFO, kv::UNIT_KEY.to_vec(), service);
        assert_eq!(&outcomes(&mut tx), expected, "{contract}");
    }
}

#[test]
fn d28_policy_can_require_nonce() {
    let mut tx = with_policy();
    tx.put("public:ccf.gov.policies.cleanroom-c", "container-nonce-bound", "[true]");
    let mut body = container().request();
    let result = verify_with(&mut tx, &json!(body.clone()), None, KeyBinding::Encryption);
    assert_eq!(refused(result), (400, "NonceMissing"), "the code tells the client to retry with a nonce");
    body["nonce"] = STANDARD.encode([5; 32]).into();
    assert_eq!(verify_with(&mut tx, &body, Some(bound_to([5; 32])), KeyBinding::Encryption), Ok(()));
}

#[test]
fn d54_unendorsed_evidence_requires_pinned_launch_measurement() {
    let mut body = container().request();
    body["attestation"].as_object_mut().unwrap().remove("uvm_endorsements");
    let mut tx = with_policy();
    let result = verify_with(&mut tx, &body, None, KeyBinding::Encryption);
    assert_eq!(refused(result), (400, "VerifySnpAttestationFailed"));
    let claim = "x-ms-sevsnpvm-launchmeasurement";
    let pinned = json!([bound_to([0; 32]).claims[claim]]);
    tx.put("public:ccf.gov.policies.cleanroom-c", claim, pinned.to_string());
    assert_eq!(verify_with(&mut tx, &body, None, KeyBinding::Encryption), Ok(()));
}

#[test]
fn d27_policy_can_require_uvm_endorsement() {
    let mut body = container().request();
    body["attestation"].as_object_mut().unwrap().remove("uvm_endorsements");
    let mut tx = with_policy();
    tx.put("public:ccf.gov.policies.cleanroom-c", "uvm_endorsements-svn", r#"["100"]"#);
    let result = verify_with(&mut tx, &body, None, KeyBinding::Encryption);
    assert_eq!(refused(result), (400, "VerifySnpAttestationFailed"));
    assert_eq!(verify_with(&mut tx, &container().request(), None, KeyBinding::Encryption), Ok(()));
}
