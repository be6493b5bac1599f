//! Tests Intel TDX guests and AWS Nitro Enclaves behind the Confidential Containers agent, and Intel's collateral
//! service. The machines are simulated and have their own root certificates.

use attestation::{
    ParsedEvidence, Trail, Verifier, report_data_of,
    simulated::{self, NitroMachine, TdxMachine},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use evidence::{IntelService, KataAgent, Source};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::server::{Reply, Server, rate_limit_first_request};

const NOW: i64 = 1_800_000_000;

const NONCE: [u8; 32] = [5; 32];

fn accept(root: &crypto::Certificate) {
    simulated::accept_root(&hex::encode(crypto::sha256(root.der())));
}

/// Starts a mock of Intel's collateral service (*Intel SGX and Intel TDX Services API*, version 4).
///
/// - The first request receives status 429.
/// - Later responses contain the signed document verbatim, with the signer's certificates URL-encoded in a header.
/// - A revocation list is DER if requested, and PEM otherwise.
/// - The root CA's revocation list is only available from Intel's caching service, in hexadecimal
///   (`rootcacrlService.js` in intel/confidential-computing.tee.dcap.pccs).
fn intel(collateral: &Value) -> Server {
    let text = |name: &str| collateral[name].as_str().unwrap().to_owned();
    let signed = |member: &str, name: &str| {
        let signature = text(&format!("{name}_signature"));
        format!("{{\"{member}\":{},\"signature\":\"{signature}\"}}", text(name)).into_bytes()
    };
    let headed = |header: &str, chain: &str, body| {
        let chain = text(chain);
        let chain = utf8_percent_encode(&chain, NON_ALPHANUMERIC);
        Reply::Headed(format!("Request-ID: 1f2e\r\n{header}: {chain}\r\n"), body)
    };
    let info = signed("tcbInfo", "tcb_info");
    let info = headed("TCB-Info-Issuer-Chain", "tcb_info_issuer_chain", info);
    let identity = signed("enclaveIdentity", "qe_identity");
    let identity = headed("SGX-Enclave-Identity-Issuer-Chain", "qe_identity_issuer_chain", identity);
    let list = hex::decode(text("pck_crl")).unwrap();
    let pem = format!("-----BEGIN X509 CRL-----\n{}\n-----END X509 CRL-----\n", STANDARD.encode(&list));
    let list = headed("SGX-PCK-CRL-Issuer-Chain", "pck_crl_issuer_chain", list);
    let list_in_pem = headed("SGX-PCK-CRL-Issuer-Chain", "pck_crl_issuer_chain", pem.into_bytes());
    let root_list = Reply::Ok(text("root_ca_crl").into_bytes());
    Server::start(rate_limit_first_request(move |request| match request.line.as_str() {
        "GET /tdx/certification/v4/tcb?fmspc=510000000000" => info.clone(),
        "GET /tdx/certification/v4/qe/identity" => identity.clone(),
        "GET /sgx/certification/v4/pckcrl?ca=platform&encoding=der" => list.clone(),
        "GET /sgx/certification/v4/pckcrl?ca=platform" => list_in_pem.clone(),
        "GET /sgx/certification/v4/rootcacrl" => root_list.clone(),
        _ => Reply::Status(404),
    }))
}

async fn ask(agent: KataAgent) -> Box<dyn ParsedEvidence> {
    let evidence = agent.evidence(b"key", Some(&NONCE)).await.unwrap();
    let proven = evidence.verify(&mut Verifier::new(0), &mut Trail::new()).unwrap();
    assert_eq!(proven.bound.check_key_and_nonce(b"key", Some(&NONCE)), Ok(()));
    evidence
}

#[tokio::test]
async fn tdx_evidence_includes_cpu_collateral() {
    let machine = TdxMachine::new(NOW).unwrap();
    accept(machine.root());
    let evidence = machine.evidence(&report_data_of(b"key", Some(&NONCE))).unwrap();
    let service = intel(&evidence.collateral.to_json());
    let answer = json!({ "cc_eventlog": null, "quote": STANDARD.encode(&evidence.quote) }).to_string();
    let agent = Server::start(move |_| Reply::Ok(answer.clone().into_bytes()));
    let agent = KataAgent::at(&agent.url).unwrap().with_intel(IntelService::at(&service.url).unwrap());
    for _ in 0..2 {
        assert_eq!(ask(agent.clone()).await.platform().name(), "tdx");
    }
    assert_eq!(service.requests().len(), 1 + 4, "collateral is kept");
}

#[tokio::test]
async fn nitro_enclave_returns_attestation_document() {
    let machine = NitroMachine::new(NOW).unwrap();
    accept(machine.root());
    let evidence = machine.evidence(&report_data_of(b"key", Some(&NONCE))).unwrap();
    let answer = json!({ "version": 1, "attestation_document": STANDARD.encode(&evidence.document) }).to_string();
    let agent = Server::start(move |_| Reply::Ok(answer.clone().into_bytes()));
    assert_eq!(ask(KataAgent::at(&agent.url).unwrap()).await.platform().name(), "nitro");
}

#[tokio::test]
async fn unknown_cpu_is_reported_as_service_error() {
    let machine = TdxMachine::new(NOW).unwrap();
    let evidence = machine.evidence(&[0; 64]).unwrap();
    let service = Server::start(|_| Reply::Status(404));
    let error = IntelService::at(&service.url).unwrap().collateral(&evidence.quote).await.unwrap_err();
    assert!(error.to_string().contains("tcb?fmspc=510000000000 responded with status 404"), "{error}");
}
