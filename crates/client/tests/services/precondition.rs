//! Tests that requests that widen access carry the transaction that the client last read (D56).

use client::{ClientError, Connection, Service, Switch};
use test_support::service::{CannedResponses, Keys, MockServer, NO_RESPONSE};

const STATUS: &str = "/app/contracts/c/runtimeoptions/execution/status";
const GIVE: &str = "/app/contracts/c/runtimeoptions/execution/enable?if_unchanged_since=2.7";
const WITHDRAW: &str = "/app/contracts/c/runtimeoptions/execution/disable";
const GIVE_DOCUMENT: &str = "/app/contracts/c/userdocuments/d/runtimeoptions/telemetry/enable?if_unchanged_since=2.7";
const CUSTODY: &str = "/node/custody?from=0";
const PUT: &str = "/app/contracts/c/secrets/s?if_unchanged_since=2.7";

/// Returns the responses of a node at transaction 2.7 that responds to every write with `status`.
fn responses(status: &'static str) -> CannedResponses {
    let read = ("200 OK", "x-ms-ccf-transaction-id: 2.7\r\n", "{}".to_owned());
    let write = (status, "", r#"{"secretId":"m_s"}"#.to_owned());
    let writes = [GIVE, WITHDRAW, GIVE_DOCUMENT, PUT].map(|path| (path.to_owned(), write.clone()));
    writes.into_iter().chain([(STATUS.to_owned(), read)]).collect()
}

async fn service(status: &'static str) -> (MockServer, Service) {
    let keys = Keys::generate();
    let server = MockServer::start(&keys, responses(status)).await;
    let connection = Connection::new(&server.url, keys.service, None).unwrap();
    (server, Service::without_pin(connection))
}

#[tokio::test]
async fn d56_only_requests_that_widen_access_are_conditional() {
    let (server, service) = service("200 OK").await;
    service.set_consent("c", Switch::Disabled).await.unwrap();
    assert_eq!(server.take_requested_paths(), [WITHDRAW]);
    service.set_consent("c", Switch::Enabled).await.unwrap();
    assert_eq!(server.take_requested_paths(), [STATUS, GIVE]);
    let given = service.set_document_option("c", "d", "telemetry", Switch::Enabled);
    given.await.unwrap();
    assert_eq!(server.take_requested_paths(), [STATUS, GIVE_DOCUMENT]);
    // A deposit reads its precondition before the gate, which this node cannot pass.
    service.put_secret("c", "s", "v").await.unwrap_err();
    assert_eq!(server.take_requested_paths(), [STATUS, CUSTODY]);
}

#[tokio::test]
async fn d56_supplied_precondition_is_not_read_again() {
    let (server, service) = service("200 OK").await;
    service.unchanged_since("2.7".parse().ok()).set_consent("c", Switch::Enabled).await.unwrap();
    assert_eq!(server.take_requested_paths(), [GIVE]);
}

#[tokio::test]
async fn d56_failed_precondition_is_not_retried() {
    let (server, service) = service("412 Precondition Failed").await;
    let why = service.set_consent("c", Switch::Enabled).await.unwrap_err();
    assert!(matches!(why, ClientError::Refused { status: 412, .. }), "{why}");
    assert_eq!(server.take_requested_paths(), [STATUS, GIVE]);
}

#[tokio::test]
async fn d56_failover_repeats_the_same_precondition() {
    let keys = Keys::generate();
    let silent = MockServer::start(&keys, responses(NO_RESPONSE)).await;
    let other = MockServer::start(&keys, responses("200 OK")).await;
    let connection = Connection::new(&silent.url, keys.service, None).unwrap();
    let service = Service::without_pin(connection.also_at([&other.url]).unwrap());
    service.set_consent("c", Switch::Enabled).await.unwrap();
    let mut asked = [silent.take_requested_paths(), other.take_requested_paths()].concat();
    // Ignore the liveness probes that the client may send under load.
    asked.retain(|path| path.starts_with("/app/"));
    assert_eq!(asked, [STATUS, GIVE, GIVE]);
}
