//! End-to-end tests of a service that loses its keys and is recovered. Only the script engine is mocked, and it accepts
//! every proposal.

use std::fs;

use crypto::{Certificate, wrap::rsa_oaep_decrypt};
use http_body_util::BodyExt;
use kv::TxId;
use ledger::{
    continuity::Continuity,
    receipt::{self, Receipt},
};
use replication::PendingTransaction;
use sandbox::{Call, Effect, ScriptError, ScriptOutcome, Tables};
use serde_json::Value;

use super::*;
use crate::{
    Dispatcher,
    server::{
        http::{HttpHandler, HttpInterface, HttpRequest, Peer},
        tls::ClientCertificate,
    },
    startup::tests::{Fixture, Guest},
};

mod forwarding;
mod joining;
mod stale_keys;

const PRIVATE: &str = "test.private";

/// A mock script engine that accepts every proposal and opens the service with the identities given in the proposal's
/// arguments.
struct AcceptAllEngine;

impl Engine for AcceptAllEngine {
    fn run(&self, _: &str, call: &Call, _: &mut dyn Tables, _: &mut Budget) -> Result<ScriptOutcome, ScriptError> {
        let mut value = Value::Null;
        let mut effects = Vec::new();
        match call.function.as_str() {
            "validate" => value = json!({"valid": true}),
            "resolve" => value = "Accepted".into(),
            "apply" => {
                let proposal: Value = serde_json::from_str(call.arguments[0].as_str().unwrap()).unwrap();
                let identity = |name: &str| proposal["actions"][0]["args"][name].as_str().map(str::to_owned);
                let previous = identity("previous_service_identity");
                let next = identity("next_service_identity");
                effects.push(Effect::TransitionServiceToOpen { previous, next: next.unwrap() });
            }
            _ => return Err(ScriptError::TimeLimit),
        }
        Ok(ScriptOutcome { value, writes: Vec::new(), effects })
    }
}

struct RunningTestNode {
    ready: ReadyService,
    dispatcher: Arc<Dispatcher>,
    interface: Arc<HttpInterface>,
}

impl RunningTestNode {
    async fn start(fixture: &Fixture) -> Self {
        let config = Config::parse(&fixture.config.to_string()).unwrap();
        Self::connect(fixture.start_at(now()).await.unwrap(), &config)
    }

    fn connect(started: StartedNode, config: &Config) -> Self {
        let ready = connect(started, Arc::new(AcceptAllEngine), config, now()).unwrap();
        let interface = Arc::new(HttpInterface::new(&config.network.rpc_interfaces[0]));
        let dispatcher = Dispatcher::new(ready.service.clone(), vec![interface.clone()]);
        Self { ready, dispatcher, interface }
    }

    /// Returns the ledger's last seqno, which can follow the test's own writes: the rekey after the opening continues in
    /// the background.
    async fn stop(self) -> u64 {
        self.ready.service.replica().stop().await.unwrap();
        self.ready.service.state().tx_id().seqno
    }

    async fn send(&self, method: &str, path: &str, body: Vec<u8>) -> (u16, Value) {
        let (status, body) = self.exchange(method, path, body).await;
        (status, serde_json::from_slice(&body).unwrap_or(Value::Null))
    }

    async fn bytes(&self, path: &str) -> Vec<u8> {
        self.exchange("GET", path, Vec::new()).await.1
    }

    async fn exchange(&self, method: &str, path: &str, body: Vec<u8>) -> (u16, Vec<u8>) {
        let (parts, body) = self.exchange_as(None, method, path, body, &[]).await;
        (parts.status.as_u16(), body)
    }

    async fn exchange_as(
        &self,
        certificate: Option<ClientCertificate>,
        method: &str,
        path: &str,
        body: Vec<u8>,
        others: &[(&'static str, String)],
    ) -> (http::response::Parts, Vec<u8>) {
        let mut headers = http::HeaderMap::new();
        headers.insert("content-type", http::HeaderValue::from_static("application/cose"));
        others.iter().for_each(|(name, value)| drop(headers.insert(*name, value.parse().unwrap())));
        let peer = Arc::new(Peer { certificate, interface: self.interface.clone() });
        let uri = path.parse().unwrap();
        let request = HttpRequest { method: method.parse().unwrap(), uri, headers, body: body.into(), peer };
        let (parts, body) = self.dispatcher.answer(request).await.into_parts();
        (parts, body.collect().await.unwrap().to_bytes().to_vec())
    }

    async fn get(&self, path: &str) -> (u16, Value) {
        self.send("GET", path, Vec::new()).await
    }

    /// Sends a request signed by the test member, asserts that it succeeds and returns the response body.
    async fn send_signed(&self, fixture: &Fixture, kind: &str, path: &str, payload: &Value) -> Value {
        let message =
            cose::sign_governance(&fixture.member.0, &id(fixture), kind, now(), None, payload.to_string().as_bytes());
        let message = message.unwrap();
        let path = format!("/gov/{path}?api-version=2024-07-01");
        let (mut status, mut body) = self.send("POST", &path, message.clone()).await;
        // Retry while there is no primary, because the nodes may hold an election on a busy machine.
        for _ in 0..100 {
            if body["error"]["code"] != "PrimaryNotFound" {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
            (status, body) = self.send("POST", &path, message.clone()).await;
        }
        assert!((200..300).contains(&status), "{path}: {status} {body}");
        body
    }

    async fn activate(&self, fixture: &Fixture) {
        let path = format!("members/state-digests/{}", id(fixture));
        let digest = self.send_signed(fixture, "state_digest", &format!("{path}:update"), &json!({})).await;
        self.send_signed(fixture, "ack", &format!("{path}:ack"), &json!({"stateDigest": digest["stateDigest"]})).await;
    }

    /// Opens the service with a proposal from the test member. `previous` is the service certificate from before a
    /// recovery.
    async fn open(&self, fixture: &Fixture, previous: Option<&Certificate>) {
        let next = self.certificate().await.to_pem();
        let arguments =
            json!({"previous_service_identity": previous.map(Certificate::to_pem), "next_service_identity": next});
        let proposal = json!({"actions": [{"name": "transition_service_to_open", "args": arguments}]});
        let proposed = self.send_signed(fixture, "proposal", "members/proposals:create", &proposal).await;
        assert_eq!(proposed["proposalState"], "Accepted", "{proposed}");
    }

    async fn certificate(&self) -> Certificate {
        let network = self.get("/node/network").await.1;
        Certificate::from_pem(network["service_certificate"].as_str().unwrap()).unwrap()
    }

    async fn submit_share(&self, fixture: &Fixture) -> Value {
        let path = format!("/gov/recovery/encrypted-shares/{}?api-version=2024-07-01", id(fixture));
        let encrypted = self.get(&path).await.1["encryptedShare"].as_str().unwrap().to_owned();
        let share = rsa_oaep_decrypt(&fixture.member.1, &BASE64_STANDARD.decode(encrypted).unwrap()).unwrap();
        let path = format!("recovery/members/{}:recover", id(fixture));
        self.send_signed(fixture, "recovery_share", &path, &json!({"share": BASE64_STANDARD.encode(&share)})).await
    }

    async fn write(&self, map: &'static str, value: &'static str) -> TxId {
        let mut tx = Tx::new(self.ready.service.state());
        tx.put(map, "k", value);
        self.ready.service.replica().submit(PendingTransaction::new(tx, [0; 32])).await.unwrap()
    }

    fn read(&self, map: &str) -> Option<String> {
        let state = self.ready.service.state();
        state.get(map, b"k").map(|stored| String::from_utf8(stored.value.to_vec()).unwrap())
    }

    async fn receipt(&self, id: TxId) -> Receipt {
        let (status, body) = self.get(&format!("/node/receipt?transaction_id={id}")).await;
        assert_eq!(status, 200, "{body}");
        serde_json::from_value(body).unwrap()
    }

    async fn wait_until_open(&self) {
        for _ in 0..600 {
            if self.get("/node/ready/app").await.0 == 204 {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("the service did not open: {:?}", self.get("/node/service/recoveries").await);
    }
}

fn id(fixture: &Fixture) -> String {
    Certificate::from_pem(&fs::read_to_string(fixture.path("member0.pem")).unwrap()).unwrap().id()
}

/// Deletes everything except the ledger, then recovers the service up to the point where it waits for recovery shares.
async fn recover_until_shares(fixture: &Fixture, earlier: &Certificate) -> RunningTestNode {
    fs::remove_dir_all(fixture.state("")).unwrap();
    let node = RunningTestNode::start(fixture).await;
    assert_eq!(node.get("/node/state").await.1["state"], "PartOfPublicNetwork");
    assert_eq!(node.get("/node/network").await.1["service_status"], "Recovering");
    assert_eq!(node.get("/app/contracts").await.1["error"]["code"], "FrontendNotOpen");
    assert_ne!(node.certificate().await, *earlier);
    node.open(fixture, Some(earlier)).await;
    assert_eq!(node.get("/node/network").await.1["service_status"], "WaitingForRecoveryShares");
    node
}

/// Recovers the service fully, including submitting the test member's recovery share.
async fn recover(fixture: &Fixture, earlier: &Certificate) -> RunningTestNode {
    let node = recover_until_shares(fixture, earlier).await;
    node.submit_share(fixture).await;
    node.wait_until_open().await;
    assert_eq!(node.get("/node/state").await.1["state"], "PartOfNetwork");
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn service_without_keys_is_recovered_with_shares() {
    let mut fixture = Fixture::new();
    let node = RunningTestNode::start(&fixture).await;
    node.activate(&fixture).await;
    node.open(&fixture, None).await;
    let first = node.certificate().await;
    let written = node.write(PRIVATE, "secret").await;
    let pinned = node.receipt(written).await;
    assert!(pinned.service_endorsements.is_empty());
    node.stop().await;

    fixture.config["command"]["type"] = json!("Recover");
    fs::write(fixture.path("first.pem"), first.to_pem()).unwrap();
    fixture.config["command"]["recover"] = json!({"previous_service_identity_file": fixture.path("first.pem")});
    let node = recover(&fixture, &first).await;
    assert_eq!(node.read(PRIVATE).as_deref(), Some("secret"));
    let second = node.certificate().await;
    let receipt = node.receipt(written).await;
    assert_eq!(receipt.service_endorsements.len(), 1);
    assert_eq!(receipt::verify(&receipt, &second).unwrap().tx_id, Some(written));
    assert_eq!((&receipt.signature, &receipt.proof), (&pinned.signature, &pinned.proof));
    let proof = node.get(&format!("/node/service/continuity?transaction_id={written}")).await.1;
    serde_json::from_value::<Continuity>(proof).unwrap().verify(&pinned, &second).unwrap();
    let changed = node.write(PRIVATE, "changed").await;
    node.stop().await;

    // Restart with `command.type` still set to `Recover`. The service must keep its certificate and data.
    let node = RunningTestNode::start(&fixture).await;
    assert_eq!((node.certificate().await, node.read(PRIVATE).as_deref()), (second.clone(), Some("changed")));
    node.stop().await;

    fixture.config["command"]["recover"] = json!({});
    let node = recover(&fixture, &second).await;
    assert_eq!(node.read(PRIVATE).as_deref(), Some("changed"));
    let third = node.certificate().await;
    for id in [written, changed] {
        let path = format!("/node/receipt/cose?transaction_id={id}");
        let cose = node.bytes(&path).await;
        assert_eq!(receipt::verify_cose_receipt(&cose, &third).unwrap().tx_id, id);
        assert!(receipt::verify_cose_receipt(&cose, &first).is_ok() == (id == written));
        assert_eq!(receipt::verify(&node.receipt(id).await, &third).unwrap().tx_id, Some(id));
    }
    let recoveries = node.get("/node/service/recoveries").await.1;
    let identities: Vec<_> =
        recoveries["recoveries"].as_array().unwrap().iter().map(|recovery| &recovery["serviceIdentity"]).collect();
    assert_eq!(identities, [&json!(second.to_pem()), &json!(third.to_pem())]);
    node.stop().await;
}

/// Recovery retries in place, because the members would have to vote and submit their shares again after a restart.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn recovery_continues_after_damaged_file_is_replaced() {
    let mut fixture = Fixture::new();
    let node = RunningTestNode::start(&fixture).await;
    node.activate(&fixture).await;
    node.open(&fixture, None).await;
    let earlier = node.certificate().await;
    let written = node.write(PRIVATE, "secret").await;
    let last = node.stop().await;
    fixture.config["command"]["type"] = json!("Recover");
    let node = recover_until_shares(&fixture, &earlier).await;
    let (status, refused) = node.get(&format!("/node/receipt?transaction_id={written}")).await;
    assert_eq!((status, &refused["error"]["code"]), (404, &json!("TransactionInvalid")));
    let text = refused["error"]["message"].as_str().unwrap();
    assert!(text.ends_with("cannot be retrieved until recovery is complete."), "{text}");

    let chunks = fs::read_dir(fixture.path("chunks/ledger")).unwrap().map(|file| file.unwrap().path());
    let chunk = chunks.into_iter().find(|file| file.to_str().unwrap().contains("ledger_1-")).unwrap();
    fs::rename(&chunk, fixture.path("chunk")).unwrap();
    node.submit_share(&fixture).await;
    let reading_started = async {
        while node.get("/node/state").await.1["state"] != "ReadingPrivateLedger" {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), reading_started).await.unwrap();
    // The recovery must not finish while a ledger chunk that it needs is missing.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let state = node.get("/node/state").await.1;
    assert_eq!((&state["state"], &state["recovery_target_seqno"]), (&json!("ReadingPrivateLedger"), &json!(last)));
    assert!(node.get("/node/service/recoveries").await.1["private"]["total"].is_u64());
    fs::rename(fixture.path("chunk"), &chunk).unwrap();
    node.wait_until_open().await;
    assert_eq!(node.read(PRIVATE).as_deref(), Some("secret"));
    node.stop().await;
}
