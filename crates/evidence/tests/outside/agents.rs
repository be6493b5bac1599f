use std::time::Duration;

use attestation::{EvidenceKind, ParsedEvidence, Trail, Verifier};
use evidence::{Certificates, Certified, CvmAgent, EvidenceError, FirstOf, Online, SkrAgent, Source};
use outside_samples::{Origin, test_each_origin};
use serde_json::{Value, json};

use crate::{
    genuine,
    server::{Reply, Server},
};

const LIMIT: Duration = Duration::from_secs(2);

/// Returns a recorded response from the container attestation agent.
fn container() -> Value {
    let mut canned: Value = serde_json::from_slice(&genuine("caci/encryption/attestation.json")).unwrap();
    let part = canned["report"]["snpCACI"].take();
    json!({
        "evidence": part["attestation"],
        "endorsements": part["platformCertificates"],
        "uvm_endorsements": part["uvmEndorsements"],
        "endorsed_tcb": "db18000000000004",
    })
}

fn machine() -> Value {
    let mut canned: Value = serde_json::from_slice(&genuine("simulated/cvm/encryption/attestation.json")).unwrap();
    canned["report"]["snpCvm"].take()
}

fn serve_json(body: &Value) -> Server {
    let body = body.to_string().into_bytes();
    Server::start(move |_| Reply::Ok(body.clone()))
}

fn assert_binds_key(document: &dyn ParsedEvidence, key: &str) {
    let proven = Verifier::new(0).verify(document, &mut Trail::new()).unwrap();
    assert_eq!(proven.bound.check_key(&genuine(key)), Ok(()));
}

#[tokio::test]
async fn skr_agent_receives_public_key() {
    let server = serve_json(&container());
    let agent = SkrAgent::at(&format!("{}/", server.url)).unwrap();
    let document = agent.evidence(b"a key", None).await.unwrap();
    assert_binds_key(&*document, "caci/encryption/pub_key.pem");
    let evidence: attestation::Caci = document.downcast().unwrap();
    assert_eq!(evidence.endorsed_tcb.as_deref(), Some("db18000000000004"));
    let [request] = &server.requests()[..] else { panic!("one request") };
    assert_eq!(request.line, "POST /attest/combined");
    assert_eq!(serde_json::from_slice::<Value>(&request.body).unwrap(), json!({"runtime_data": "YSBrZXk="}));
    let error = agent.evidence(b"a key", Some(&[7; 32])).await.unwrap_err();
    assert!(matches!(error, EvidenceError::NoNonce { .. }), "{error}");
}

#[tokio::test]
async fn cvm_agent_receives_key_digest() {
    let server = serve_json(&machine());
    let document = CvmAgent::at(&server.url).unwrap().evidence(b"a key", None).await.unwrap();
    assert_binds_key(&*document, "simulated/cvm/encryption/pub_key.pem");
    let [request] = &server.requests()[..] else { panic!("one request") };
    assert_eq!(request.line, "POST /snp/attest");
    let body: Value = serde_json::from_slice(&request.body).unwrap();
    // This is the nonce in the quotes of Azure's own clean rooms.
    assert_eq!(body["nonce"], "CmFzew51TJEK9y1wTWCx/zWoE9QDIVVZ2n3Ubll/YIE=");
    assert_eq!(body.as_object().unwrap().len(), 2);
    let decoded = base64(&body["reportData"]);
    assert_eq!(decoded, attestation::report_data_of(b"a key", None));
    assert_eq!(decoded[32..], [0; 32]);
    CvmAgent::at(&server.url).unwrap().evidence(b"a key", Some(&[7; 32])).await.unwrap();
    let body: Value = serde_json::from_slice(&server.requests().last().unwrap().body).unwrap();
    let fresh = base64(&body["reportData"]);
    assert_eq!(fresh, [&decoded[..32], &[7; 32]].concat());
    assert_eq!(base64(&body["nonce"]), crypto::sha256(&fresh), "d28: the registers are of the same day");
}

fn base64(value: &Value) -> Vec<u8> {
    use base64::{Engine as _, engine::general_purpose::STANDARD};
    STANDARD.decode(value.as_str().unwrap()).unwrap()
}

#[tokio::test]
async fn evidence_from_wrong_platform_is_rejected() {
    let server = serve_json(&machine());
    let error = SkrAgent::at(&server.url).unwrap().evidence(b"k", None).await.unwrap_err();
    assert!(matches!(&error, EvidenceError::Malformed { place, .. } if place.ends_with("/attest/combined")), "{error}");
    let server = serve_json(&container());
    let error = CvmAgent::at(&server.url).unwrap().evidence(b"k", None).await.unwrap_err();
    assert!(matches!(error, EvidenceError::Malformed { .. }), "{error}");
    let twice = Server::start(|_| Reply::Ok(br#"{"evidence":"","evidence":"","endorsements":""}"#.to_vec()));
    let error = SkrAgent::at(&twice.url).unwrap().evidence(b"k", None).await.unwrap_err();
    assert!(error.to_string().contains("duplicate member"), "{error}");
}

#[tokio::test]
async fn errors_include_agent_url() {
    for (reply, expected) in [
        (Reply::Status(500), "/attest/combined responded with status 500"),
        (Reply::Status(204), "responded with status 204"),
        (Reply::Said(201, "x-a: b", "a secret"), "responded with status 201"),
        (
            Reply::Said(500, "x-a: b", "the \"device\"\r\n\u{202e}is busy "),
            r#"responded with status 500: the "device"\r\n\u{202e}is busy"#,
        ),
        (Reply::Status(429), "too many requests"),
        (Reply::Elsewhere("http://127.0.0.1:9/".into()), "responded with status 302"),
        (Reply::Ok(b"x".to_vec()), "expected value"),
        (Reply::Endless, "is larger than 262144 bytes"),
        (Reply::Never, "no complete response within 2s"),
    ] {
        let server = Server::start(move |_| reply.clone());
        let agent = SkrAgent::within(&server.url, Duration::from_secs(2)).unwrap();
        let error = agent.evidence(b"k", None).await.unwrap_err().to_string();
        assert!(error.contains(expected) && error.contains(&server.url), "{expected}: {error}");
        assert!(!error.contains("a secret"), "of a success nothing is shown: {error}");
    }
    let error = CvmAgent::within("http://127.0.0.1:9", LIMIT).unwrap().evidence(b"k", None).await.unwrap_err();
    assert!(matches!(error, EvidenceError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn long_error_bodies_are_truncated() {
    let server = Server::start(|_| Reply::Said(400, "x-a: b", "é".repeat(100_000).leak()));
    let error = SkrAgent::at(&server.url).unwrap().evidence(b"k", None).await.unwrap_err().to_string();
    assert_eq!(error.chars().filter(|character| *character == 'é').count(), 300);
}

#[tokio::test]
async fn first_reachable_agent_is_used() {
    let machine = serve_json(&machine());
    let silent = "http://127.0.0.1:9";
    let at = |url: &str| Box::new(CvmAgent::within(url, LIMIT).unwrap()) as Box<dyn Source>;
    let either = FirstOf::new(vec![at(silent), at(&machine.url)]);
    assert_eq!(either.evidence(b"k", None).await.unwrap().platform(), attestation::Platform::SnpCvm);
    let refusing = Server::start(|_| Reply::Status(500));
    let error = FirstOf::new(vec![at(&refusing.url), at(&machine.url)]).evidence(b"k", None).await.unwrap_err();
    assert!(matches!(error, EvidenceError::Refused { status: 500, .. }), "{error}");
    let error = FirstOf::new(vec![at(silent), at(silent)]).evidence(b"k", None).await.unwrap_err();
    assert!(matches!(&error, EvidenceError::Several(all) if all.len() == 2), "{error}");
}

/// Simulates a host that still provides certificates from before a firmware update.
async fn outdated_certificates_are_replaced(origin: Origin) {
    let genuine = [container(), machine()];
    let old = String::from_utf8(genuine_chain(&origin.name("milan-v2"))).unwrap();
    for (number, name) in ["caci", "simulated/cvm"].into_iter().enumerate() {
        let parsed = EvidenceKind::parse_any(genuine[number].to_string().as_bytes()).unwrap();
        let right = parsed.snp_report().unwrap().1.to_owned();
        let mut stale = genuine[number].clone();
        if name == "caci" {
            use base64::{Engine as _, engine::general_purpose::STANDARD};
            stale["endorsements"] = STANDARD.encode(&old).into();
            stale["endorsed_tcb"] = "7308000000000003".into();
        } else {
            stale["platformCertificates"] = old.clone().into();
        }
        let agent = serve_json(&stale);
        let cache = Server::start(move |_| Reply::Ok(right.clone().into_bytes()));
        let source = evidence::Server { online: Online::Azure(cache.url.clone()), retries: 0 };
        let certificates = Certificates::new(None, vec![source], LIMIT).unwrap();
        let agent: Box<dyn Source> = match name {
            "caci" => Box::new(Certified::new(SkrAgent::at(&agent.url).unwrap(), certificates)),
            _ => Box::new(Certified::new(CvmAgent::at(&agent.url).unwrap(), certificates)),
        };
        for _ in 0..2 {
            let document = agent.evidence(b"k", None).await.unwrap();
            assert_binds_key(&*document, &format!("{name}/encryption/pub_key.pem"));
        }
        assert_eq!(cache.requests().len(), 1, "the second time it is remembered");
    }
}
test_each_origin!(async outdated_certificates_are_replaced);

fn genuine_chain(name: &str) -> Vec<u8> {
    genuine(&format!("{name}/chain.pem"))
}
