//! Tests that proposal previews contain nothing signed with the service key, and occupy at most one thread no matter
//! how often they are requested.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use super::*;

pub(super) const ID: &str = "abababababababababababababababababababababababababababababababab";

/// Stores an open proposal from the test member.
pub(super) async fn propose(world: &World) {
    let info = json!({"proposer_id": world.member.id(), "state": "Open", "ballots": {}}).to_string();
    let change = move |tx: &mut Tx| {
        tx.put(tables::PROPOSALS, ID, "{}");
        tx.put(tables::PROPOSALS_INFO, ID, info.clone());
        Ok(Output::empty())
    };
    world.dispatcher.context.service.write(change).await.unwrap();
}

#[tokio::test]
async fn previewed_certificates_are_not_signed_by_service() {
    let world = world().await;
    world.activate().await;
    propose(&world).await;
    let path = format!("/gov/members/proposals/{ID}/effect?api-version=2024-07-01");
    let reply = world.request_as_member("GET", &path, "").await;
    assert_eq!(reply.status, 200, "{}", reply.body);
    let write = reply.body["writes"]
        .as_array()
        .unwrap()
        .iter()
        .find(|write| write["table"] == RENEWED_CERTIFICATE_TABLE)
        .unwrap();
    let made = Certificate::from_pem(write["after"].as_str().unwrap()).unwrap();
    // The previewed certificate keeps the service's public key, because a service record with a different key would be
    // rejected.
    assert_eq!((made.subject(), made.public_key()), (world.service.subject(), world.service.public_key()));
    assert!(made.verify_issued_by(&world.service).is_err(), "it is signed with the key of the service");
}

/// A slow mock script engine that records the number of calls and the peak number of concurrent calls.
#[derive(Default)]
pub(super) struct SlowScriptEngine {
    running: AtomicUsize,
    most: AtomicUsize,
    pub(super) calls: AtomicUsize,
}

impl Engine for SlowScriptEngine {
    fn run(
        &self,
        who: &str,
        call: &Call,
        tables: &mut dyn Tables,
        budget: &mut Budget,
    ) -> Result<ScriptOutcome, ScriptError> {
        self.calls.fetch_add(1, SeqCst);
        self.most.fetch_max(self.running.fetch_add(1, SeqCst) + 1, SeqCst);
        std::thread::sleep(Duration::from_millis(50));
        self.running.fetch_sub(1, SeqCst);
        MockScriptEngine.run(who, call, tables, budget)
    }
}

/// Simulates a node that stops after the voters change but before the open proposals are re-evaluated.
#[tokio::test]
async fn open_proposals_are_reevaluated_at_startup() {
    let world = world().await;
    world.activate().await;
    propose(&world).await;
    let state = || {
        let committed = world.dispatcher.context.service.committed();
        let record = committed.state.get(tables::PROPOSALS_INFO, ID.as_bytes()).unwrap().value.clone();
        serde_json::from_slice::<Value>(&record).unwrap()["state"].clone()
    };
    assert_eq!(state(), "Open");
    let member = world.member.id();
    let ballot = crypto::cose::sign_governance(&world.member_key, &member, "ballot", now(), Some(ID), b"{}").unwrap();
    let recorded = json!(base64::Engine::encode(&base64::engine::general_purpose::STANDARD, ballot)).to_string();
    let change = move |tx: &mut Tx| {
        tx.put(tables::COSE_HISTORY, member.clone(), recorded.clone());
        tx.put(governance::OPEN_PROPOSALS, ID, UNIT_KEY.to_vec());
        Ok(Output::empty())
    };
    world.dispatcher.context.service.write(change).await.unwrap();
    world.dispatcher.context.service.resolve_open_again().await;
    assert_eq!(state(), "Accepted");
}

#[tokio::test]
async fn cancelled_request_holds_slot_until_scripts_finish() {
    let engine = Arc::new(SlowScriptEngine::default());
    let world = world_with(engine.clone()).await;
    world.activate().await;
    propose(&world).await;
    let path = format!("/gov/members/proposals/{ID}/effect?api-version=2024-07-01");
    for _ in 0..5 {
        let asked = world.request_as_member("GET", &path, "");
        assert!(tokio::time::timeout(Duration::from_millis(15), asked).await.is_err(), "it was answered at once");
    }
    assert_eq!(world.request_as_member("GET", &path, "").await.status, 200);
    assert_eq!(engine.most.load(SeqCst), 1, "they ran side by side");
    assert!(engine.calls.load(SeqCst) < 6, "the result of a cancelled request is cached");
}
