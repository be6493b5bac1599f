//! Tests verifier tokens and NVIDIA reference values against mocks of the Google Confidential Space launcher, Intel
//! Trust Authority and NVIDIA's service.

use std::{
    io::{Read as _, Write as _},
    os::unix::net::UnixListener,
    pin::Pin,
};

use attestation::{
    Trail, Verifier, quote_nonce_of, report_data_of,
    simulated::{self, Gpu, TdxMachine, TokenIssuer},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::Curve;
use evidence::{ConfidentialSpace, NvidiaReferences, NvidiaTool, Quotes, Source, TrustAuthority};
use serde_json::{Value, json};

use crate::server::{Reply, Server, rate_limit_first_request};

const NOW: i64 = 1_800_000_000;

const NONCE: [u8; 32] = [5; 32];

/// Starts a mock launcher that responds to one request on `socket` with the token that `make` builds from the request.
fn launcher(socket: &std::path::Path, make: impl FnOnce(&str, Value) -> String + Send + 'static) {
    let listener = UnixListener::bind(socket).unwrap();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = Vec::new();
        let mut piece = [0; 4096];
        let (head, body) = loop {
            let read = stream.read(&mut piece).unwrap();
            request.extend_from_slice(&piece[..read]);
            let text = String::from_utf8_lossy(&request).into_owned();
            let parts = text.split_once("\r\n\r\n").map(|(head, body)| (head.to_owned(), body.to_owned()));
            match parts.map(|(head, body)| (head, serde_json::from_str::<Value>(&body))) {
                Some((head, Ok(body))) => break (head, body),
                _ => assert_ne!(read, 0, "the request ends early"),
            }
        };
        let token = make(&head, body);
        let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", token.len());
        stream.write_all((head + &token).as_bytes()).unwrap();
    });
}

#[tokio::test]
async fn confidential_space_token_binds_key_and_nonce() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("teeserver.sock");
    let signer = TokenIssuer::new().unwrap();
    let keys = signer.keys();
    launcher(&socket, move |head, body| {
        assert!(head.starts_with("POST /v1/token"), "{head}");
        assert_eq!((&body["token_type"], &body["audience"]), (&json!("PKI"), &json!("cgs")));
        let nonces = body["nonces"].as_array().unwrap();
        assert!(nonces.iter().all(|nonce| nonce.as_str().unwrap().len() <= 74));
        signer.token(&json!({"iat": NOW, "eat_nonce": nonces, "dbgstat": "disabled-since-boot"})).unwrap()
    });
    let source = ConfidentialSpace::at(&socket).unwrap();
    let evidence = source.evidence(b"key", Some(&NONCE)).await.unwrap();
    let mut json = evidence.to_json();
    json["keys"] = keys;
    let evidence = evidence.platform().kind().parse(json).unwrap();
    let proven = evidence.verify(&mut Verifier::new(0), &mut Trail::new()).unwrap();
    assert_eq!(proven.bound.check_key_and_nonce(b"key", Some(&NONCE)), Ok(()));
}

/// Provides quotes from a simulated TDX machine.
struct SimulatedQuotes(TdxMachine);

impl std::fmt::Debug for SimulatedQuotes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Simulated")
    }
}

impl Quotes for SimulatedQuotes {
    fn quote(&self, report_data: [u8; 64]) -> Pin<Box<dyn Future<Output = evidence::Result<Vec<u8>>> + Send + '_>> {
        Box::pin(async move { Ok(self.0.evidence(&report_data).unwrap().quote) })
    }
}

#[tokio::test]
async fn trust_authority_quote_binds_its_nonce_and_key() {
    let signer = TokenIssuer::new().unwrap();
    let keys = signer.keys().to_string().into_bytes();
    let portal = Server::start(move |_| Reply::Ok(keys.clone()));
    let answered = json!({"val": STANDARD.encode([1; 32]), "iat": STANDARD.encode("now"), "signature": "AA=="});
    // The mock expects the behaviour of Intel's client (`go-connector` in intel/trustauthority-client-for-go). Each
    // request carries the API key, `Accept` and the body's content type, the nonce is sent back unchanged, and
    // rate-limited requests are retried.
    let api = Server::start(rate_limit_first_request(move |request| match request.line.as_str() {
        _ if request.header("x-api-key") != "the key" => Reply::Status(401),
        _ if request.header("accept") != "application/json" => Reply::Status(406),
        "GET /appraisal/v2/nonce" => Reply::Ok(answered.to_string().into_bytes()),
        "POST /appraisal/v2/attest" if request.header("content-type") == "application/json" => {
            let body: Value = serde_json::from_slice(&request.body).unwrap();
            if body["tdx"]["verifier_nonce"] != answered {
                return Reply::Status(400);
            }
            let claims =
                json!({"attester_held_data": body["tdx"]["runtime_data"], "tdx_mrtd": "ab", "attester_type": "TDX"});
            let token = signer.token(&json!({"iat": NOW, "dbgstat": "disabled", "tdx": claims})).unwrap();
            Reply::Ok(json!({ "token": token }).to_string().into_bytes())
        }
        _ => Reply::Status(404),
    }));
    let machine = SimulatedQuotes(TdxMachine::new(NOW).unwrap());
    let source = TrustAuthority::at(Box::new(machine), &api.url, &portal.url, "the key").unwrap();
    let evidence = source.evidence(b"key", Some(&NONCE)).await.unwrap();
    let proven = evidence.verify(&mut Verifier::new(0), &mut Trail::new()).unwrap();
    assert_eq!(proven.bound.check_key_and_nonce(b"key", Some(&NONCE)), Ok(()));
    assert_eq!((&proven.claims["tdx_mrtd"], &proven.claims["dbgstat"]), (&json!("ab"), &json!("disabled")));

    let requests = api.requests();
    let sent: Value = serde_json::from_slice(&requests.last().unwrap().body).unwrap();
    let quote = STANDARD.decode(sent["tdx"]["quote"].as_str().unwrap()).unwrap();
    let bound = [&[1; 32][..], b"now", &report_data_of(b"key", Some(&NONCE))].concat();
    let report_data = &quote[48 + 520..48 + 584];
    assert_eq!(report_data, Curve::P521.hash(&bound), "SHA-512 of nonce and key");
    assert!(!format!("{source:?}").contains("the key"));
}

#[tokio::test]
async fn gpu_evidence_includes_matching_reference_values() {
    let gpu = Gpu::new(NOW).unwrap();
    let machine = TdxMachine::new(NOW).unwrap();
    for root in [gpu.root(), machine.root()] {
        simulated::accept_root(&hex::encode(crypto::sha256(root.der())));
    }
    let report_data = report_data_of(b"key", None);
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("nvattest");
    let answer = json!({ "evidences": [gpu.evidence(&quote_nonce_of(&report_data)).unwrap()], "result_code": 0 });
    std::fs::write(&program, format!("#!/bin/sh\ncat <<'END'\n{answer}\nEND\n")).unwrap();
    std::fs::set_permissions(&program, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();

    let [driver, firmware] = gpu.references().unwrap().map(|text| {
        let rim = STANDARD.encode(text);
        Reply::Ok(json!({ "id": "", "rim": rim, "rim_format": "TCG", "sha256": "" }).to_string().into_bytes())
    });
    let service = Server::start(rate_limit_first_request(move |request| match request.line.as_str() {
        "GET /v1/rim/NV_GPU_CC_DRIVER_SIM100_590.12" => driver.clone(),
        "GET /v1/rim/NV_GPU_VBIOS_SIM1_0200_885_9600A50001" => firmware.clone(),
        _ => Reply::Status(404),
    }));
    let evidence = machine.evidence(&report_data).unwrap();
    let tool = |url: &str| NvidiaTool::at(&program).with_references(NvidiaReferences::at(url).unwrap());
    let result = async |tool: &NvidiaTool| {
        let both = tool.add_to(&evidence, b"key", None).await.unwrap();
        let claims = both.verify(&mut Verifier::new(0), &mut Trail::new()).unwrap().claims;
        claims.get("tdx-gpu-measres").cloned()
    };
    let known = tool(&service.url);
    for _ in 0..2 {
        assert_eq!(result(&known).await, Some(json!("success")));
    }
    assert_eq!(service.requests().len(), 1 + 2, "reference values are kept");
    assert_eq!(result(&tool(&format!("{}/elsewhere", service.url))).await, None, "the reports are sent without them");
}
