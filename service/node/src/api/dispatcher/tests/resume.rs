//! Tests for the `witnessed` resume mode, before and after the members confirm a restart.

use super::*;
use crate::{
    execute::attested::tests::{accept_contract, request},
    startup::{
        StartedNode,
        tests::{Fixture, NOW, open_service},
    },
};

const SECRET: &str = "/app/contracts/c/secrets/m_s";
const CONSENT: &str = "/app/contracts/c/runtimeoptions/execution/status";

/// Creates an open service with an active member and an accepted contract, then stops it. Also returns the ID of the
/// transaction just before the final signature.
async fn stopped_service() -> (Fixture, TxId) {
    let fixture = Fixture::new();
    let started = fixture.start_at(NOW).await.unwrap();
    open_service(&started).await;
    accept_contract(&Executor::new(started.replica.clone(), Arc::default()), 9).await;
    let last = started.replica.committed().state.tx_id();
    started.replica.stop().await.unwrap();
    (fixture, TxId::new(last.view, last.seqno - 1))
}

/// Restarts the stopped service. The caller must hold on to the returned directory lock.
async fn restart_service(fixture: &Fixture) -> (World, disk::Lock) {
    let StartedNode { replica, identity, node, secrets, lock, .. } = fixture.start_at(NOW).await.unwrap();
    let executor = Executor::new(replica, Arc::default());
    let decider = Decider {
        engine: Arc::new(MockScriptEngine),
        budget: Duration::from_secs(1),
        secrets,
        issuer: identity.clone(),
        identity_endorsement: Vec::new(),
    };
    let attested = AttestedExecutor::new(executor.clone(), 100).unwrap();
    let interface = Arc::new(HttpInterface::new(&node.config.network.rpc_interfaces[0]));
    let service = NodeService::new(executor.clone(), node, Governance::new(executor, decider), attested);
    let member = std::fs::read_to_string(fixture.path("member0.pem")).unwrap();
    let world = World {
        dispatcher: Dispatcher::new(service, vec![interface.clone()]),
        interface,
        service: identity.service_certificate.clone(),
        member: Certificate::from_pem(&member).unwrap(),
        member_key: SigningKey::from_pkcs8_der(&fixture.member.0.to_pkcs8_der().unwrap()).unwrap(),
        directory: tempfile::tempdir().unwrap(),
    };
    (world, lock)
}

impl World {
    /// Sends a request as a clean room would, with evidence and no credentials.
    async fn request_as_clean_room(&self, path: &str) -> Reply {
        self.send("POST", path, HeaderMap::new(), request().body, false).await
    }

    async fn statement(&self) -> Value {
        self.request("GET", "/node/service/resume").await.body["resume"]["statement"].clone()
    }

    async fn witness(&self, statement: &Value) -> Reply {
        let id = self.member.id();
        let payload = statement.to_string();
        let message = crypto::cose::sign_governance(&self.member_key, &id, "resume", now(), None, payload.as_bytes());
        let mut headers = HeaderMap::new();
        headers.insert("content-type", HeaderValue::from_static("application/cose"));
        let path = format!("/gov/resume/members/{id}:witness?api-version=2024-07-01");
        self.send("POST", &path, headers, message.unwrap(), false).await
    }

    fn committed(&self) -> TxId {
        self.dispatcher.context.service.committed().state.tx_id()
    }

    async fn stop(self) {
        self.dispatcher.context.service.replica().stop().await.unwrap();
    }
}

#[tokio::test]
async fn d31_clean_rooms_wait_until_members_confirm_restart() {
    let (fixture, last) = stopped_service().await;
    let (world, _lock) = restart_service(&fixture).await;
    let member = world.member.id();

    // Until the restart is confirmed, clean rooms receive no secrets or information, and application writes are
    // rejected.
    for path in [SECRET, CONSENT, "/app/contracts/c/consentcheck/execution", "/app/contracts/c/text"] {
        let reply = world.request_as_clean_room(path).await;
        assert_eq!((reply.status, reply.code()), (503, "ServiceResuming"), "{path}");
        assert_eq!(reply.header("retry-after"), Some("5"));
    }
    let put = world.request_as_member("PUT", "/app/contracts/d", r#"{"data":1}"#).await;
    assert_eq!((put.status, put.code()), (503, "ServiceResuming"));
    // Only authenticated callers learn that the service is waiting for the members to confirm the restart.
    assert_eq!(world.request("PUT", "/app/contracts/d").await.status, 401);
    // Reads, governance and the `/node` endpoints remain available.
    assert_eq!(world.request_as_member("POST", CONSENT, "").await.status, 200);
    assert_eq!(world.request_as_member("GET", "/app/contracts/c/terms", "").await.status, 200);
    assert_eq!(world.request_as_member("GET", "/app/contracts", "").await.status, 200);
    assert_ne!(world.request("GET", "/app/oidc/keys").await.status, 503);
    assert_eq!(world.request("GET", "/gov/service/info?api-version=2024-07-01").await.status, 200);
    assert_eq!(world.request("GET", "/node/state").await.body["resume"]["awaited"], json!([member]));

    // A single response contains both the resume statement and a receipt for the last transaction that the member saw.
    let shown = world.request("GET", &format!("/node/service/resume?seen={last}")).await.body;
    assert_eq!((&shown["resume"]["awaited"], &shown["resume"]["signed"]), (&json!([member]), &json!([])));
    assert_eq!(shown["resume"]["counter"], 1);
    let receipt = serde_json::from_value(shown["seen"]["receipt"].clone()).unwrap();
    assert_eq!(ledger::receipt::verify(&receipt, &world.service).unwrap().tx_id, Some(last));
    let unknown = world.request("GET", "/node/service/resume?seen=2.9999").await;
    assert_eq!((unknown.status, unknown.code()), (404, "TransactionInvalid"));
    assert_eq!(world.request("GET", "/node/service/resume?seen=x").await.code(), "TransactionInvalid");

    let statement = world.statement().await;
    let reply = world.witness(&statement).await;
    assert_eq!((reply.status, &reply.body), (200, &json!({ "awaited": [], "signed": [member] })));
    let committed = world.committed();
    assert_eq!((world.witness(&statement).await.status, world.committed()), (200, committed));
    assert_eq!(world.request_as_clean_room(SECRET).await.status, 200);
    assert_eq!(world.request_as_member("PUT", "/app/contracts/d", r#"{"data":1}"#).await.status, 200);
    assert_eq!(world.request("GET", "/node/state").await.body["resume"].get("awaited"), None);
    world.stop().await;
}

#[tokio::test]
async fn d31_each_restart_needs_new_signatures() {
    let (fixture, _) = stopped_service().await;
    let (world, lock) = restart_service(&fixture).await;
    let earlier = world.statement().await;
    assert_eq!(world.witness(&earlier).await.status, 200);
    world.stop().await;
    drop(lock);

    let (world, _lock) = restart_service(&fixture).await;
    assert_eq!(world.request_as_clean_room(SECRET).await.code(), "ServiceResuming");
    assert_eq!(world.witness(&earlier).await.code(), "ResumeMismatch");
    assert_eq!(world.request_as_clean_room(SECRET).await.code(), "ServiceResuming");
    assert_eq!(world.witness(&world.statement().await).await.status, 200);
    assert_eq!(world.request_as_clean_room(SECRET).await.status, 200);
    world.stop().await;
}
