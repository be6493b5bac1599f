//! Tests that a client verifies the custody chain, and notices another copy of the service (D63).

use std::{path::Path, time::Duration};

use client::{
    ClientError, PinPolicy, Service,
    custody::{Acceptance, Risk},
    pin::Fork,
};
use protocol::custody::{CustodyEvent, CustodyHead, CustodyRecord, PageEntry};
use serde_json::json;
use test_support::service::{CannedResponses, Keys, MockServer, profiles};

/// Returns the responses of a service whose chain has one entry for each nonce, and one entry on each page.
fn chain(nonces: &[&str]) -> CannedResponses {
    let entry = |nonce: &&str| {
        let record = CustodyRecord { event: CustodyEvent::Restart, nonce: (*nonce).to_owned() };
        let record = json!(record).to_string();
        PageEntry { digest: hex::encode(crypto::sha256(record.as_bytes())), seqno: 1, record: Some(record) }
    };
    let entries: Vec<PageEntry> = nonces.iter().map(entry).collect();
    let head = (entries.iter()).fold(CustodyHead::default(), |head, entry| entry.link(&head).unwrap());
    let page = |from: usize| {
        let page = json!({ "head": head, "entries": Vec::from_iter(entries.get(from)) });
        (format!("/node/custody?from={from}"), ("200 OK", "", page.to_string()))
    };
    (0..5).map(page).collect()
}

/// Returns the responses of a node that has no custody route.
fn old_service() -> CannedResponses {
    chain(&[]).into_keys().map(|path| (path, ("404 Not Found", "", String::new()))).collect()
}

async fn open(
    keys: &Keys,
    directory: &Path,
    mut responses: CannedResponses,
    policy: PinPolicy,
) -> (MockServer, Service) {
    let network = json!({ "service_status": "Open", "service_certificate": "" }).to_string();
    responses.insert("/node/network".into(), ("200 OK", "", network));
    let server = MockServer::start(keys, responses).await;
    let profiles = profiles(directory, &server.url, &keys.service);
    let service = Service::open(&profiles, "me", policy).await.unwrap();
    server.take_requested_paths();
    (server, service.with_max_lag(Duration::ZERO))
}

#[tokio::test]
async fn chain_is_read_in_pages_and_only_once() {
    let (keys, directory) = (Keys::generate(), tempfile::tempdir().unwrap());
    let (server, service) = open(&keys, directory.path(), chain(&["a", "b"]), PinPolicy::Enforce).await;
    for _ in 0..2 {
        assert_eq!(service.custody().await.unwrap().chain.entries().len(), 2);
    }
    let pages = [0, 1, 2].map(|from| format!("/node/custody?from={from}"));
    assert_eq!(server.take_requested_paths(), pages);

    let (server, later) = open(&keys, directory.path(), chain(&["a", "b", "c"]), PinPolicy::Enforce).await;
    assert_eq!(later.custody().await.unwrap().chain.entries().len(), 3);
    assert_eq!(server.take_requested_paths(), ["/node/custody?from=2"]);
}

#[tokio::test]
async fn chain_must_extend_the_last_one_until_a_rollback_is_accepted() {
    let (keys, directory) = (Keys::generate(), tempfile::tempdir().unwrap());
    let read = async |responses, policy| open(&keys, directory.path(), responses, policy).await.1.custody().await;
    read(chain(&["a", "b"]), PinPolicy::Enforce).await.unwrap();
    for other in [chain(&["a"]), chain(&["a", "x"]), chain(&["a", "x", "c"]), old_service()] {
        let why = read(other, PinPolicy::Enforce).await.unwrap_err();
        let ClientError::Forked { fork } = why else {
            panic!("{why}");
        };
        assert!(matches!(fork, Fork::OtherCopy { .. }), "{fork}");
    }
    read(chain(&["a", "b", "c"]), PinPolicy::Enforce).await.unwrap();
    read(chain(&["a"]), PinPolicy::Forget).await.unwrap();
    read(chain(&["a", "x"]), PinPolicy::Enforce).await.unwrap();
}

#[tokio::test]
async fn altered_or_missing_entry_is_rejected() {
    let keys = Keys::generate();
    let second = "/node/custody?from=1";
    let mut altered = chain(&["a", "secret"]);
    let page = &mut altered.get_mut(second).unwrap().2;
    *page = page.replace("secret", "forged");
    let mut missing = chain(&["a", "b", "c"]);
    missing.insert(second.into(), missing["/node/custody?from=2"].clone());
    for responses in [altered, missing] {
        let directory = tempfile::tempdir().unwrap();
        let (_server, service) = open(&keys, directory.path(), responses, PinPolicy::Enforce).await;
        let why = service.custody().await.unwrap_err();
        assert!(matches!(why, ClientError::Malformed { .. }), "{why}");
    }
}

#[tokio::test]
async fn old_service_stops_a_deposit() {
    let (keys, directory) = (Keys::generate(), tempfile::tempdir().unwrap());
    let (server, service) = open(&keys, directory.path(), old_service(), PinPolicy::Enforce).await;
    let user = service.with_connection(service.connection().without_identity().unwrap());
    let without_profile = Service::without_pin(service.connection().without_identity().unwrap());
    for service in [&service, &user, &without_profile] {
        let stored = service.accepting(Acceptance::from_risks(&Risk::ALL)).put_secret("c", "s", "v").await;
        assert!(matches!(stored, Err(ClientError::Blocked { .. })), "{stored:?}");
    }
    assert!(!server.take_requested_paths().iter().any(|path| path.contains("/secrets/")));
}

#[tokio::test]
async fn failed_check_stops_a_deposit() {
    let (keys, directory) = (Keys::generate(), tempfile::tempdir().unwrap());
    // The service responds to nothing but the request for its chain.
    let (_server, service) = open(&keys, directory.path(), chain(&["a"]), PinPolicy::Enforce).await;
    let why = service.check_deposit("c").await.unwrap_err();
    assert!(matches!(why, ClientError::Refused { status: 500, .. }), "{why}");
}

/// Receipts contain the current key's endorsement of the previous key, which a founder may hold.
#[tokio::test]
async fn previous_service_key_cannot_impersonate_the_current_one() {
    let (current, mut previous) = (Keys::generate(), Keys::generate());
    let own = previous.service.clone();
    previous.service = crypto::issue::endorse_earlier_service(&own, &current.service_key, &current.service).unwrap();
    let server = MockServer::start(&previous, chain(&[])).await;
    for (trusted, is_accepted) in [(own, true), (current.service, false)] {
        let connection = client::Connection::new(&server.url, trusted, None).unwrap();
        assert_eq!(connection.get("/node/custody?from=0").await.is_ok(), is_accepted);
    }
}
