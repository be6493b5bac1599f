//! Tests that no request is sent to a node that fails attestation, using real evidence and the key that it binds.

use client::{ClientError, Connection, NodePolicy, trust_on_first_use};
use crypto::{Curve, SigningKey};
use serde_json::{Value, json};
use test_support::service::{CannedResponses, Keys, MockServer};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
};

const QUOTE: &str = "/node/quotes/self";
const HOST_DATA: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";
const JOIN_POLICY: &str = "/gov/service/join-policy?api-version=2024-07-01";

/// Returns the recorded evidence, formatted as a node's response, and the key that it binds.
fn recorded_evidence() -> (String, SigningKey) {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/attestation/caci/signing/attestation.json");
    let file: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
    let report = &file["report"]["snpCACI"];
    let quote = json!({
        "format": "AMD_SEV_SNP_v1",
        "node_id": "",
        "raw": report["attestation"],
        "endorsements": report["platformCertificates"],
        "uvm_endorsements": report["uvmEndorsements"],
    });
    (quote.to_string(), SigningKey::from_pem(file["privateKey"].as_str().unwrap()).unwrap())
}

fn responses(quote: &str) -> CannedResponses {
    let network = r#"{"service_status":"Open","service_certificate":""}"#;
    CannedResponses::from([
        (QUOTE.into(), ("200 OK", "", quote.into())),
        ("/node/network".into(), ("200 OK", "", network.into())),
    ])
}

fn connect_requiring_host_data(server: &MockServer, keys: &Keys, host_data: &str) -> Connection {
    let policy = NodePolicy::promised(None, Some(host_data)).unwrap();
    Connection::new(&server.url, keys.service.clone(), None).unwrap().requiring(policy).unwrap()
}

async fn attestation_failure(connection: &Connection) -> String {
    match connection.get("/node/network").await.unwrap_err() {
        ClientError::NotProven { why, .. } => why,
        other => panic!("{other}"),
    }
}

#[tokio::test]
async fn node_is_attested_before_first_request() {
    let (quote, key) = recorded_evidence();
    let keys = Keys::generate().with_node(key);
    let server = MockServer::start(&keys, responses(&quote)).await;
    let connection = connect_requiring_host_data(&server, &keys, HOST_DATA);
    connection.get("/node/network").await.unwrap();
    connection.get("/node/network").await.unwrap();
    assert_eq!(server.take_requested_paths(), [QUOTE, "/node/network", "/node/network"]);
}

#[tokio::test]
async fn no_request_is_sent_to_node_that_fails_attestation() {
    let (quote, key) = recorded_evidence();
    let keys = Keys::generate();
    let own = keys.with_node(key);
    let unprotected = json!({"format": "Insecure_Virtual", "node_id": "", "raw": ""}).to_string();
    let changed = quote.replacen("AwAAAAIAAAAf", "AwAAAAMAAAAf", 1);
    assert_ne!(changed, quote);
    // Evidence without a UVM endorsement must fail, because the host can launch its own VM with any host data.
    let mut unendorsed: Value = serde_json::from_str(&quote).unwrap();
    unendorsed["uvm_endorsements"] = Value::Null;
    let unendorsed = unendorsed.to_string();
    for (node, quote, host_data, expected) in [
        (&own, &quote, "ab".repeat(32), "x-ms-sevsnpvm-hostdata is \"73973b78"),
        (&own, &unendorsed, HOST_DATA.into(), "uvm_endorsements-did is missing"),
        (&keys, &quote, HOST_DATA.into(), "does not bind the TLS connection's key"),
        (&own, &unprotected, HOST_DATA.into(), "Insecure_Virtual format, which provides no hardware attestation"),
        (&own, &changed, HOST_DATA.into(), "did not sign"),
    ] {
        let server = MockServer::start(node, responses(quote)).await;
        let why = attestation_failure(&connect_requiring_host_data(&server, &keys, &host_data)).await;
        assert!(why.contains(expected), "{why}");
        assert_eq!(server.take_requested_paths(), [QUOTE], "{expected}");
    }
}

#[tokio::test]
async fn replacement_node_is_attested_too() {
    let (quote, key) = recorded_evidence();
    let other = Keys::generate();
    let keys = other.with_node(key);
    let server = MockServer::start(&keys, responses(&quote)).await;
    let connection = connect_requiring_host_data(&server, &keys, HOST_DATA);
    connection.get("/node/network").await.unwrap();
    server.take_requested_paths();
    // The replacement node has a valid service-issued certificate, but replays another node's evidence.
    server.replace_node(&other, responses(&quote));
    assert!(attestation_failure(&connection).await.contains("does not bind the TLS connection's key"));
    assert_eq!(server.take_requested_paths(), [QUOTE]);
    server.replace_node(&keys, responses(&quote));
    connection.get("/node/network").await.unwrap();
}

#[tokio::test]
async fn request_reaches_only_the_attested_node_behind_a_load_balancer() {
    let (quote, key) = recorded_evidence();
    let keys = Keys::generate();
    let attested = MockServer::start(&keys.with_node(key), responses(&quote)).await;
    let other = MockServer::start(&keys, responses(&quote)).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    // The mock closes each connection, so the first and the third fetch the evidence.
    let turns = [&attested, &other, &attested, &other, &other, &attested].map(|node| node.url.replace("https://", ""));
    tokio::spawn(async move {
        for address in turns {
            let (mut client, _) = listener.accept().await.unwrap();
            let mut node = TcpStream::connect(address).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut node).await });
        }
    });
    let policy = NodePolicy::promised(None, Some(HOST_DATA)).unwrap();
    let connection = Connection::new(&url, keys.service.clone(), None).unwrap();
    connection.requiring(policy).unwrap().get("/node/network").await.unwrap();
    assert_eq!(attested.take_requested_paths(), [QUOTE, QUOTE, "/node/network"]);
    assert!(other.take_requested_paths().is_empty());
}

#[tokio::test]
async fn trust_on_first_use_returns_join_policy_that_node_meets() {
    let (quote, key) = recorded_evidence();
    let keys = Keys::generate().with_node(key);
    let other = "ab".repeat(32);
    let voted = |listed: &str, signed: &str, svn: &str| {
        let did = "did:x509:0:sha256:I__iuL25oXEVFdTP_aBLx_eT1RPHbCQ_ECBQfYZpt9s::eku:1.3.6.1.4.1.311.76.59.1.2";
        let feeds = json!({"ContainerPlat-AMD-UVM": {"svn": svn}});
        let snp = json!({
            "hostData": {listed: ""}, "signedHostData": [signed], "measurements": [], "tcbVersions": {},
            "uvmEndorsements": {did: feeds},
        });
        let mut answers = responses(&quote);
        answers.insert(JOIN_POLICY.into(), ("200 OK", "", json!({ "snp": snp }).to_string()));
        answers
    };
    let server = MockServer::start(&keys, voted(HOST_DATA, &other, "100")).await;
    let policy = trust_on_first_use(&server.url, &keys.service).await.unwrap().unwrap();
    assert!(!policy.promised, "the policy comes from the service only");
    server.replace_node(&keys, voted(&other, HOST_DATA, "100"));
    let by_statement = trust_on_first_use(&server.url, &keys.service).await.unwrap();
    assert_eq!(by_statement, Some(policy), "it does not matter how the host data were admitted");
    for (host_data, svn, part) in [(HOST_DATA, "104", "uvm_endorsements-svn"), (&*other, "1", "hostdata")] {
        server.replace_node(&keys, voted(host_data, &other, svn));
        let why = trust_on_first_use(&server.url, &keys.service).await.unwrap_err().to_string();
        assert!(why.contains(part), "{why}");
    }
    let unprotected = Keys::generate().with_node(SigningKey::generate(Curve::P384).unwrap());
    let quote = json!({"format": "Insecure_Virtual", "node_id": "", "raw": ""}).to_string();
    let server = MockServer::start(&unprotected, responses(&quote)).await;
    assert_eq!(trust_on_first_use(&server.url, &unprotected.service).await.unwrap(), None);
}
