//! Dispatcher tests against a service with a real ledger. Only the script engine is mocked.

use std::time::Duration;

use bytes::Bytes;
use crypto::{AesKey, Certificate, Curve, SigningKey, issue};
use http::{HeaderMap, HeaderValue};
use http_body_util::BodyExt;
use kv::TxId;
use ledger::secrets::LedgerSecrets;
use replication::{Options, PendingTransaction, Signer, SnapshotOptions};
use sandbox::{Budget, Call, CertificateRequest, Engine, ScriptError, ScriptOutcome, TableWrite, Tables};
use serde_json::{Value, json};
use tempfile::TempDir;

use kv::UNIT_KEY;
use ledger::tables;

use super::*;
use crate::{
    config::{self, CommandKind, Config, Start},
    execute::{
        attested::AttestedExecutor,
        executor::Executor,
        signed::{Decider, Governance},
    },
    info::{NodeInfo, Quote},
    keys::{
        certificates::{CertificateSet, Certificates},
        keystore::{Identity, Keystore},
        ledger_secrets::{LedgerSecretStore, StoredSecrets},
    },
    server::{http::Peer, tls::ClientCertificate},
    startup::{
        create::{self, Genesis},
        node_record,
        tests::MEMBER_KEY,
    },
};

/// The table to which the mock `apply` script writes the renewed certificate.
const RENEWED_CERTIFICATE_TABLE: &str = "public:ccf.gov.made";

/// A mock script engine. Every proposal is valid, resolves as accepted after the number of milliseconds in its `takes`
/// field, and renews the service certificate.
struct MockScriptEngine;

impl Engine for MockScriptEngine {
    fn run(&self, _: &str, call: &Call, tables: &mut dyn Tables, _: &mut Budget) -> Result<ScriptOutcome, ScriptError> {
        let mut value = Value::Null;
        let mut writes = Vec::new();
        match call.function.as_str() {
            "validate" => value = json!({"valid": true}),
            "resolve" => {
                let proposal: Value = serde_json::from_str(call.arguments[0].as_str().unwrap()).unwrap();
                std::thread::sleep(Duration::from_millis(proposal["takes"].as_u64().unwrap_or_default()));
                value = "Accepted".into();
            }
            "apply" => {
                let wanted = CertificateRequest::Network { valid_from: "261124034750Z".into(), days: 1 };
                let made = tables.certificate(&wanted).unwrap().into_bytes();
                writes.push(TableWrite {
                    table: RENEWED_CERTIFICATE_TABLE.into(),
                    key: b"k".to_vec(),
                    value: Some(made),
                });
            }
            _ => return Err(ScriptError::TimeLimit),
        }
        Ok(ScriptOutcome { value, writes, effects: Vec::new() })
    }
}

mod backpressure;
mod files;
mod limits;
mod node;
mod preview;
mod receipts;
mod resume;
mod snapshots;

struct World {
    dispatcher: Arc<Dispatcher>,
    interface: Arc<HttpInterface>,
    service: Certificate,
    member: Certificate,
    member_key: SigningKey,
    directory: TempDir,
}

struct Reply {
    status: u16,
    headers: HeaderMap,
    body: Value,
}

impl Reply {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    fn code(&self) -> &str {
        self.body["error"]["code"].as_str().unwrap_or_default()
    }
}

fn now() -> i64 {
    time::OffsetDateTime::now_utc().unix_timestamp()
}

fn configuration(directory: &TempDir) -> (Config, Certificate, SigningKey) {
    let key = SigningKey::generate(Curve::P384).unwrap();
    let member = issue::self_signed(&key, "CN=member0", &[], issue::Validity { from: now(), days: 1 }).unwrap();
    let file = directory.path().join("member0.pem");
    std::fs::write(&file, member.to_pem()).unwrap();
    let encryption = directory.path().join("member0_enc.pem");
    std::fs::write(&encryption, &MEMBER_KEY.0).unwrap();
    let mut example = config::example("127.0.0.1:8080", &["iPAddress:127.0.0.1"]);
    let start = &mut example["command"]["start"];
    start["members"] = json!([{ "certificate_file": file, "encryption_public_key_file": encryption }]);
    start.as_object_mut().unwrap().remove("constitution_files");
    let interface = &mut example["network"]["rpc_interfaces"]["primary_rpc_interface"];
    interface["enabled_operator_features"] = json!(["SnapshotCreate"]);
    example["ledger"] = json!({ "directory": directory.path().join("ledger") });
    example["snapshots"] = json!({ "directory": directory.path().join("snapshots") });
    (Config::parse(&example.to_string()).unwrap(), member, key)
}

fn options(directory: &TempDir, identity: &Identity) -> Options {
    Options {
        disk: Arc::new(disk::RealDisk),
        ledger_directory: directory.path().join("ledger"),
        state_directory: directory.path().to_owned(),
        mac_key: identity.mac_key,
        chunk_size: 1 << 20,
        segment_bytes: 1 << 20,
        background: replication::Background::Thread,
        snapshots: Some(SnapshotOptions {
            directory: directory.path().join("snapshots"),
            read_only_directory: None,
            tx_count: 1 << 20,
            max_files: None,
            cose_receipts: false,
            service_certificate: identity.service_certificate.clone(),
        }),
    }
}

fn signer(identity: &Identity) -> Signer {
    let copy = |key: &SigningKey| SigningKey::from_pkcs8_der(&key.to_pkcs8_der().unwrap()).unwrap();
    Signer {
        service_key: copy(&identity.service_key),
        node_key: copy(&identity.node_key),
        node_certificate: identity.node_certificate.to_pem().into(),
        issuer: "i".into(),
        subject: "s".into(),
        now,
    }
}

fn start_config(config: &Config) -> &Start {
    let CommandKind::Start(start) = &config.command.kind else { panic!("not a start") };
    start
}

/// Creates a service that is not yet open and has one member in the Accepted state.
async fn world() -> World {
    world_with(Arc::new(MockScriptEngine)).await
}

async fn world_with(engine: Arc<dyn Engine>) -> World {
    let directory = tempfile::tempdir().unwrap();
    let (config, member, member_key) = configuration(&directory);
    let config = Arc::new(config);
    let names = ["iPAddress:127.0.0.1".to_owned()];
    let start = start_config(&config);
    let identity = Arc::new(
        create::identity(
            &config,
            start,
            crate::startup::new_key::NewKey::generate().unwrap(),
            SigningKey::generate(Curve::P384).unwrap(),
            &names,
            now(),
        )
        .unwrap(),
    );
    let node = NodeInfo {
        node_id: identity.node_key.public().id(),
        certificates: Certificates::new(CertificateSet::from_identity(&identity)),
        quote: Quote::for_virtual_platform(identity.node_key.public()),
        resume: governance::genesis::ResumeMode::Auto,
        build_digest: "bd".into(),
        startup_seqno: 0,
        config: config.clone(),
        encryption_key: Arc::default(),
        stop_notice: Arc::default(),
        reachability: Arc::default(),
    };
    let secrets = LedgerSecrets::from_keys([(1, AesKey::generate().unwrap())]).unwrap();
    let opened = replication::open(options(&directory, &identity), &LedgerSecrets::new(), &[]).unwrap();
    let replica = opened.start(secrets, signer(&identity)).await.unwrap();
    let genesis = genesis(&config, &identity, &node, &names);
    replica.submit(PendingTransaction::new(genesis, [0; 32])).await.unwrap();
    let keystore = Keystore::open(Arc::new(disk::RealDisk), directory.path().to_owned()).unwrap();
    let stored = StoredSecrets::new(Arc::new(keystore), (*replica.secrets()).clone(), AesKey::generate().unwrap());
    let secrets = LedgerSecretStore::new(replica.clone(), stored);
    let executor = Executor::new(replica, Arc::default());
    let decider = Decider {
        engine,
        budget: Duration::from_secs(1),
        secrets,
        issuer: identity.clone(),
        identity_endorsement: Vec::new(),
    };
    let attested = AttestedExecutor::new(executor.clone(), 100).unwrap();
    let service = NodeService::new(executor.clone(), node, Governance::new(executor, decider), attested);
    let interface = Arc::new(HttpInterface::new(&config.network.rpc_interfaces[0]));
    let dispatcher = Dispatcher::new(service, vec![interface.clone()]);
    let service = identity.service_certificate.clone();
    World { dispatcher, interface, service, member, member_key, directory }
}

fn genesis(config: &Config, identity: &Identity, node: &NodeInfo, names: &[String]) -> Tx {
    let genesis =
        Genesis::read(config, start_config(config), identity, node, names, node_record::join_policy(), None).unwrap();
    genesis.transaction(TxId::new(2, 1), &node.build_digest).unwrap()
}

impl World {
    async fn send(&self, method: &str, path: &str, headers: HeaderMap, body: impl AsRef<[u8]>, member: bool) -> Reply {
        let certificate = member.then(|| ClientCertificate::from_der(self.member.der()).unwrap());
        let request = HttpRequest {
            method: method.parse().unwrap(),
            uri: path.parse().unwrap(),
            headers,
            body: Bytes::copy_from_slice(body.as_ref()),
            peer: Arc::new(Peer { certificate, interface: self.interface.clone() }),
        };
        let (parts, body) = self.dispatcher.answer(request).await.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        let body = serde_json::from_slice(&body).unwrap_or(Value::Null);
        Reply { status: parts.status.as_u16(), headers: parts.headers, body }
    }

    async fn request(&self, method: &str, path: &str) -> Reply {
        self.send(method, path, HeaderMap::new(), "", false).await
    }

    async fn request_as_member(&self, method: &str, path: &str, body: &str) -> Reply {
        self.send(method, path, HeaderMap::new(), body, true).await
    }

    /// Sets one field of a stored JSON record.
    async fn set(&self, table: &'static str, key: &[u8], name: &str, value: &str) {
        let change = |tx: &mut Tx| {
            let mut record: Value = serde_json::from_slice(&tx.get(table, key).unwrap()).unwrap();
            record[name] = value.into();
            tx.put(table, key.to_vec(), record.to_string());
            Ok(Output::empty())
        };
        self.dispatcher.context.service.write(change).await.unwrap();
    }

    async fn open(&self) {
        self.set(tables::SERVICE_INFO, &UNIT_KEY, "status", "Open").await;
    }

    async fn activate(&self) {
        self.set(tables::MEMBERS_INFO, self.member.id().as_bytes(), "status", "Active").await;
    }
}

#[tokio::test]
async fn application_is_unavailable_until_service_opens() {
    let world = world().await;
    for path in ["/app/contracts", "/app/commit", "/app/nope", "/nope", "//node/commit"] {
        let reply = world.request("GET", path).await;
        assert_eq!((reply.status, reply.code()), (404, "FrontendNotOpen"), "{path}");
    }
    assert_eq!(world.request("GET", "/node/ready/app").await.status, 503);
    assert_eq!(world.request("GET", "/node/ready/gov").await.status, 204);
    world.open().await;
    assert_eq!(world.request("GET", "/node/ready/app").await.status, 204);
    let reply = world.request("GET", "/nope").await;
    assert_eq!(reply.body["error"]["message"], "Unknown path: /nope.");
    assert!(world.request("GET", "/app/commit").await.header("x-ms-ccf-transaction-id").is_some());
    world.set(tables::SERVICE_INFO, &UNIT_KEY, "status", "Recovering").await;
    assert_eq!(world.request("GET", "/app/commit").await.code(), "FrontendNotOpen");
}

#[tokio::test]
async fn d02_app_version_is_served_while_service_is_closed() {
    let reply = world().await.request("GET", "/app/version").await;
    assert_eq!((reply.status, &reply.body["name"], &reply.body["buildDigest"]), (200, &json!("cgs"), &json!("bd")));
}

#[tokio::test]
async fn d17_accepted_members_can_read_and_active_members_can_write() {
    let world = world().await;
    world.open().await;
    assert_eq!(world.request_as_member("GET", "/app/contracts", "").await.status, 200);
    let reply = world.request_as_member("PUT", "/app/contracts/c1", r#"{"data":1}"#).await;
    assert_eq!((reply.status, reply.header("x-ms-ccf-transaction-id")), (403, None));
    world.activate().await;
    let put = world.request_as_member("PUT", "/app/contracts/c1", r#"{"data":1}"#).await;
    assert_eq!((put.status, put.header("content-length")), (200, Some("0")));
    let got = world.request_as_member("POST", "/app/contracts/c1", "ignored").await;
    assert_eq!((&got.body["data"], &got.body["id"]), (&json!(1), &json!("c1")));
    assert_eq!(got.body["version"].as_str(), put.header("x-ms-ccf-transaction-id"));
    let reply = world.request("POST", "/app/contracts/c1").await;
    assert_eq!((reply.status, reply.code()), (401, "InvalidAuthenticationInfo"));
    assert!(reply.header("www-authenticate").unwrap().starts_with("Bearer realm="));
    let reply = world.request("PUT", "/app/contracts/c1").await;
    assert_eq!((reply.status, reply.header("www-authenticate")), (401, None));
}

#[tokio::test]
async fn options_and_unsupported_methods_match_ccf_responses() {
    let world = world().await;
    world.open().await;
    let reply = world.request("OPTIONS", "/app/contracts/1234").await;
    assert_eq!((reply.status, reply.header("allow")), (204, Some("OPTIONS, POST, PUT")));
    let reply = world.request("DELETE", "/app/contracts/1234").await;
    assert_eq!(
        (reply.status, reply.code(), reply.header("allow")),
        (405, "UnsupportedHttpVerb", Some("OPTIONS, POST, PUT"))
    );
    assert_eq!(reply.body["error"]["message"], "Allowed methods for '/contracts/1234' are: OPTIONS, POST, PUT.");
    assert_eq!(world.request("BREW", "/node/commit").await.status, 405);
    assert_eq!(world.request("HEAD", "/node/version").await.status, 200);
    assert_eq!(world.request("HEAD", "/node/primary").await.status, 200);
    assert_eq!(world.request("OPTIONS", "/node/nope").await.status, 404);
}

#[tokio::test]
async fn accept_header_without_json_is_rejected() {
    let world = world().await;
    let accept = |value: &'static str| {
        let mut headers = HeaderMap::new();
        headers.insert("accept", HeaderValue::from_static(value));
        world.send("GET", "/node/commit", headers, "", false)
    };
    for good in ["*/*", "application/json", "text/html, application/*;q=0.8"] {
        assert_eq!(accept(good).await.status, 200, "{good}");
    }
    let reply = accept("text/html").await;
    assert_eq!((reply.status, reply.code()), (406, "UnsupportedContentType"));
}

#[tokio::test]
async fn governance_requires_known_api_version_and_signature() {
    let world = world().await;
    for latest in ["/gov/service/info", "/gov/service/info?api-version=latest"] {
        assert_eq!(world.request("GET", latest).await.body["status"], "Opening", "{latest}");
    }
    let reply = world.request("GET", "/gov/service/javascript-app?api-version=2023-06-01-preview").await;
    assert_eq!(reply.code(), "UnsupportedApiVersionValue");
    let reply = world.request("GET", "/gov/service/info?api-version=2024-07-01").await;
    assert_eq!((reply.status, &reply.body["status"]), (200, &json!("Opening")));
    let path = "/gov/members/proposals:create?api-version=2024-07-01";
    let reply = world.send("POST", path, HeaderMap::new(), "{}", true).await;
    assert_eq!(reply.status, 401);
    assert_eq!(reply.body["error"]["details"][0]["message"], "Missing content-type header");
    let mut headers = HeaderMap::new();
    headers.insert("content-type", HeaderValue::from_static("application/cose"));
    assert_eq!(world.send("POST", path, headers, "{}", true).await.status, 400);
    assert_eq!(world.request("GET", "/gov/proposals/00").await.code(), "ProposalNotFound");
}

#[tokio::test]
async fn transaction_status_and_receipt_are_served() {
    let world = world().await;
    let reply = world.request("GET", "/node/commit?view_history=true").await;
    assert_eq!(reply.body, json!({"transaction_id": "2.2", "view_history": ["1.1", "2.1"]}));
    assert_eq!(reply.header("x-ms-ccf-transaction-id"), None);
    let reply = world.request("GET", "/node/tx?transaction_id=2.1").await;
    assert_eq!(reply.body, json!({"status": "Committed", "transaction_id": "2.1"}));
    assert_eq!(world.request("GET", "/gov/tx?transaction_id=1.1").await.body["status"], "Invalid");
    assert_eq!(
        world.request("GET", "/gov/tx").await.body["error"]["message"],
        "Missing query parameter 'transaction_id'"
    );
    for path in ["/node/receipt?transaction_id=2.1", "/gov/receipt?transaction_id=2.1"] {
        let reply = world.request("GET", path).await;
        let receipt = serde_json::from_value(reply.body).unwrap();
        let verified = ledger::receipt::verify(&receipt, &world.service).unwrap();
        assert_eq!(verified.tx_id, Some(TxId::new(2, 1)));
    }
    let reply = world.request("GET", "/node/receipt?transaction_id=2.99").await;
    assert_eq!((reply.status, reply.header("cache-control")), (404, Some("no-cache")));
    assert_eq!(world.request("GET", "/node/receipt").await.code(), "TransactionInvalid");
}

#[tokio::test]
async fn proposal_previews_are_for_members_only() {
    let world = world().await;
    let path = format!("/gov/members/proposals/{}/effect?api-version=2024-07-01", "0".repeat(64));
    let reply = world.request("GET", &path).await;
    assert_eq!((reply.status, reply.code()), (401, "InvalidAuthenticationInfo"));
    let reply = world.request_as_member("GET", &path, "").await;
    assert_eq!((reply.status, reply.code()), (404, "ProposalNotFound"));
}

#[tokio::test]
async fn node_reports_its_state_and_network() {
    let world = world().await;
    let id = world.dispatcher.context.service.node().node_id.clone();
    let state = world.request("GET", "/node/state").await.body;
    assert_eq!((&state["node_id"], &state["resume"]["mode"]), (&json!(id), &json!("auto")));
    let network = world.request("GET", "/node/network").await.body;
    assert_eq!(network["primary_id"], id.as_str());
    assert_eq!(network["service_certificate"], world.service.to_pem());
    for path in ["/node/network/nodes/self", "/node/network/nodes/primary", &format!("/node/network/nodes/{id}")] {
        assert_eq!(world.request("GET", path).await.body["node_id"], id.as_str(), "{path}");
    }
    assert_eq!(world.request("GET", "/node/network/nodes/00").await.code(), "ResourceNotFound");
    let quote = world.request("GET", "/node/quotes/self").await.body;
    assert_eq!(world.request("GET", "/node/quotes").await.body["quotes"], json!([quote]));
    assert_eq!(world.request("GET", "/node/attestations").await.body["attestations"], json!([quote]));
    let consensus = world.request("GET", "/node/consensus").await.body;
    assert_eq!(consensus["details"]["primary_id"], id.as_str());
    assert_eq!(world.request("GET", "/node/service/configuration").await.status, 200);
    assert!(world.request("GET", "/node/memory").await.body["current_allocated_heap_size"].as_u64().unwrap() > 0);
    let paths = world.request("GET", "/node/api").await.body;
    assert!(paths["paths"]["/node/commit"]["get"].is_object());
}
