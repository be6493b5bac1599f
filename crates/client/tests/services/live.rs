//! Tests that a `LiveService` retries requests and checks a restarted service.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use client::{Answer, Body, ClientError, LiveService, PinPolicy, ProfileSource, Service};
use http::Method;
use serde_json::json;
use test_support::service::{
    CannedResponses, Keys, MockServer, NO_RESPONSE, json as text, profiles, receipt, receipt_path,
};

const PATH: &str = "/app/x";
const UNCERTAIN: &str = r#"{"error":{"code":"TransactionReplicationFailed","message":""}}"#;
/// Longer than the delay before a `LiveService` first refreshes its node list.
const DISCOVERY_WAIT: Duration = Duration::from_millis(1500);
const BUSY: &str = r#"{"error":{"code":"TooManyRequests","message":""}}"#;

struct LiveFixture {
    keys: Keys,
    server: MockServer,
    live: LiveService<ProfileSource>,
    _directory: tempfile::TempDir,
}

impl LiveFixture {
    async fn with_response(status: &'static str, body: &str) -> Self {
        let keys = Keys::generate();
        let server = MockServer::start(&keys, responses(status, "", body)).await;
        let directory = tempfile::tempdir().unwrap();
        let profiles = profiles(directory.path(), &server.url, &keys.service);
        Self {
            live: LiveService::new(ProfileSource::new(&profiles, "me", PinPolicy::Enforce)),
            keys,
            server,
            _directory: directory,
        }
    }

    async fn post(&self, is_repeatable: bool) -> Result<Answer, ClientError> {
        let request = |service: Arc<Service>| async move {
            let connection = service.connection();
            if is_repeatable {
                connection.send_repeatable(Method::POST, PATH, Body::Empty).await
            } else {
                connection.send(Method::POST, PATH, Body::Empty).await
            }
        };
        self.live.send(is_repeatable, request).await
    }

    /// Returns how many test requests have arrived since the last call, ignoring the requests sent to open the service.
    fn take_request_count(&self) -> usize {
        self.server.take_requested_paths().iter().filter(|path| *path == PATH).count()
    }

    /// Sends a POST request, and makes the server respond successfully once the first attempt has arrived.
    async fn post_until_success(&self, is_repeatable: bool) -> Result<Answer, ClientError> {
        let recover = async {
            while self.take_request_count() == 0 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            self.server.replace_node(&self.keys, responses("200 OK", "", "{}"));
        };
        tokio::join!(self.post(is_repeatable), recover).0
    }
}

fn responses(status: &'static str, headers: &'static str, body: &str) -> CannedResponses {
    CannedResponses::from([(PATH.to_owned(), (status, headers, body.to_owned()))])
}

#[tokio::test]
async fn request_rejected_by_busy_service_is_retried() {
    let world = LiveFixture::with_response("503 X", BUSY).await;
    assert_eq!(world.post_until_success(false).await.unwrap().status, 200);
}

#[tokio::test]
async fn unknown_outcome_is_retried_only_for_idempotent_request() {
    for (status, body) in [("503 X", UNCERTAIN), (NO_RESPONSE, "")] {
        let world = LiveFixture::with_response(status, body).await;
        match world.post(false).await {
            Ok(answer) => assert_eq!(answer.status, 503),
            Err(why) => assert!(matches!(why, ClientError::OutcomeUnknown { .. }), "{why}"),
        }
        assert_eq!(world.take_request_count(), 1, "{status}");
        assert_eq!(world.post_until_success(true).await.unwrap().status, 200, "{status}");
    }
}

#[tokio::test]
async fn busy_response_after_lost_response_leaves_outcome_unknown() {
    let world = LiveFixture::with_response(NO_RESPONSE, "").await;
    let becomes_busy = async {
        while world.take_request_count() == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        world.server.replace_node(&world.keys, responses("503 X", "", BUSY));
    };
    let error = tokio::join!(world.post(true), becomes_busy).0.unwrap_err();
    assert!(matches!(error, ClientError::OutcomeUnknown { .. }), "{error}");
}

#[tokio::test]
async fn rolled_back_service_receives_no_further_requests() {
    let world = LiveFixture::with_response("200 OK", "{}").await;
    let shown = receipt(&world.keys, 1);
    let mut before = responses("200 OK", "x-ms-ccf-transaction-id: 2.5\r\n", "{}");
    before.insert(receipt_path("2.5"), ("200 OK", "", text(&shown)));
    world.server.replace_node(&world.keys, before);
    world.post(false).await.unwrap();
    world.live.keep_pin().await.unwrap();
    let mut after = responses("200 OK", "x-ms-ccf-transaction-id: 3.4\r\n", "{}");
    let invalid = r#"{"status":"Invalid"}"#.to_owned();
    after.insert("/node/tx?transaction_id=2.5".into(), ("200 OK", "", invalid));
    world.server.replace_node(&world.keys, after);
    assert!(matches!(world.post(false).await, Err(ClientError::Forked { .. })));
    world.take_request_count();
    assert!(matches!(world.post(false).await, Err(ClientError::Forked { .. })));
    assert_eq!(world.take_request_count(), 0);
    tokio::time::sleep(DISCOVERY_WAIT).await;
    assert!(world.server.take_requested_paths().is_empty(), "not even for its nodes");
}

#[tokio::test]
async fn live_service_fails_over_to_newly_added_node() {
    let world = LiveFixture::with_response("200 OK", "{}").await;
    let added = MockServer::start(&world.keys, responses("200 OK", "", "{}")).await;
    world.post(false).await.unwrap();
    let node = |url: &str| {
        let address = url.trim_start_matches("https://");
        json!({ "status": "Trusted", "rpc_interfaces": { "clients": { "published_address": address } } })
    };
    let nodes = json!({ "nodes": [node(&world.server.url), node(&added.url)] }).to_string();
    let mut both = responses("200 OK", "", "{}");
    both.insert("/node/network/nodes".into(), ("200 OK", "", nodes));
    world.server.replace_node(&world.keys, both);
    tokio::time::sleep(DISCOVERY_WAIT).await;
    world.server.replace_node(&Keys::generate(), CannedResponses::new());
    let asked = Instant::now();
    assert_eq!(world.post(false).await.unwrap().status, 200);
    assert!(asked.elapsed() < Duration::from_secs(1), "{:?}", asked.elapsed());
    assert_eq!(added.take_requested_paths(), [PATH]);
}
