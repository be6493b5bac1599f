//! Tests how a client handles each possible response to a request for its pinned receipt (D31, D22).

use std::path::Path;

use client::{ClientError, PinPolicy, Receipt, Service};
use test_support::service::{CannedResponses, Keys, MockServer, json, profiles, receipt, receipt_path};

const NETWORK: &str = r#"{"service_status":"Open","service_certificate":""}"#;

/// Creates a profile directory pinned to transaction 2.5, using a server that has only that transaction.
async fn pinned_profile(keys: &Keys) -> (tempfile::TempDir, Receipt) {
    let receipt = receipt(keys, 1);
    let directory = tempfile::tempdir().unwrap();
    let answers = CannedResponses::from([
        ("/node/network".into(), ("200 OK", "x-ms-ccf-transaction-id: 2.5\r\n", NETWORK.into())),
        (receipt_path("2.5"), ("200 OK", "", json(&receipt))),
    ]);
    let url = MockServer::start(keys, answers).await.url;
    let service =
        Service::open(&profiles(directory.path(), &url, &keys.service), "me", PinPolicy::Enforce).await.unwrap();
    service.network().await.unwrap();
    service.keep_pin().await.unwrap();
    assert!(directory.path().join("me/pin.json").exists());
    (directory, receipt)
}

/// Opens the profile in `directory` against a mock server that responds to the request for the pinned receipt with
/// `answer`.
async fn reopen(
    keys: &Keys,
    directory: &Path,
    answer: (&'static str, &'static str, String),
) -> Result<(), ClientError> {
    let url = MockServer::start(keys, CannedResponses::from([(receipt_path("2.5"), answer)])).await.url;
    Service::open(&profiles(directory, &url, &keys.service), "me", PinPolicy::Enforce).await.map(|_| ())
}

#[tokio::test]
async fn d31_pinned_receipt_is_accepted() {
    let keys = Keys::generate();
    let (directory, receipt) = pinned_profile(&keys).await;
    reopen(&keys, directory.path(), ("200 OK", "", json(&receipt))).await.unwrap();
}

#[tokio::test]
async fn d31_different_receipt_is_fork_even_if_validly_signed() {
    let keys = Keys::generate();
    let (directory, _) = pinned_profile(&keys).await;
    let error = reopen(&keys, directory.path(), ("200 OK", "", json(&receipt(&keys, 2)))).await.unwrap_err();
    assert!(matches!(error, ClientError::Forked { .. }), "{error}");
    assert!(error.to_string().contains("leaf in the receipt for transaction 2.5 changed from 0101"), "{error}");
}

#[tokio::test]
#[ignore = "slow"]
async fn d31_missing_receipt_is_rollback() {
    let keys = Keys::generate();
    let (directory, _) = pinned_profile(&keys).await;
    let body = r#"{"error":{"code":"TransactionPendingOrUnknown","message":"Unknown"}}"#;
    let error = reopen(&keys, directory.path(), ("404 NOT_FOUND", "", body.into())).await.unwrap_err();
    assert!(error.to_string().contains("no longer has a receipt for transaction 2.5"), "{error}");
}

#[tokio::test]
async fn d22_pending_index_or_server_error_is_not_rollback() {
    let keys = Keys::generate();
    let (directory, _) = pinned_profile(&keys).await;
    let not_yet = ("202 ACCEPTED", "retry-after: 0\r\n", "indexing".into());
    let error = reopen(&keys, directory.path(), not_yet).await.unwrap_err();
    assert!(matches!(error, ClientError::NotYet { .. }), "{error}");
    let error = reopen(&keys, directory.path(), ("503 X", "", String::new())).await.unwrap_err();
    assert!(matches!(error, ClientError::Refused { status: 503, .. }), "{error}");
}

#[tokio::test]
async fn d31_forget_policy_discards_pin() {
    let keys = Keys::generate();
    let (directory, _) = pinned_profile(&keys).await;
    let pin = directory.path().join("me/pin.json");
    let url = MockServer::start(&keys, CannedResponses::new()).await.url;
    Service::open(&profiles(directory.path(), &url, &keys.service), "me", PinPolicy::Forget).await.unwrap_err();
    assert!(pin.exists(), "a service that says nothing has not been put back");
    let answers = CannedResponses::from([("/node/network".into(), ("200 OK", "", NETWORK.into()))]);
    let url = MockServer::start(&keys, answers).await.url;
    Service::open(&profiles(directory.path(), &url, &keys.service), "me", PinPolicy::Forget).await.unwrap();
    assert!(!pin.exists());
}

#[tokio::test]
async fn d31_loss_of_transaction_seen_in_session_is_detected() {
    let keys = Keys::generate();
    let directory = tempfile::tempdir().unwrap();
    let body = r#"{"error":{"code":"TransactionInvalid","message":"Invalid"}}"#;
    let answers = CannedResponses::from([
        ("/node/network".into(), ("200 OK", "x-ms-ccf-transaction-id: 2.7\r\n", NETWORK.into())),
        (receipt_path("2.7"), ("404 NOT_FOUND", "", body.into())),
    ]);
    let url = MockServer::start(&keys, answers).await.url;
    let service =
        Service::open(&profiles(directory.path(), &url, &keys.service), "me", PinPolicy::Enforce).await.unwrap();
    service.network().await.unwrap();
    let error = service.keep_pin().await.unwrap_err();
    assert!(matches!(error, ClientError::Forked { .. }), "{error}");
}

/// Returns the responses of a service that was seen at 2.9 and has since restarted. It is now at 3.4, and reports
/// `status_of_2_9` for transaction 2.9.
fn restarted_responses(receipts: &[(&str, &Receipt)], status_of_2_9: &str) -> CannedResponses {
    let status = |tx_id: &str, status: &str| {
        let body = format!(r#"{{"transaction_id":"{tx_id}","status":"{status}"}}"#);
        (format!("/node/tx?transaction_id={tx_id}"), ("200 OK", "", body))
    };
    let network = ("/node/network".into(), ("200 OK", "x-ms-ccf-transaction-id: 3.4\r\n", NETWORK.into()));
    let receipts = receipts.iter().map(|(tx_id, receipt)| (receipt_path(tx_id), ("200 OK", "", json(receipt))));
    receipts.chain([network, status("2.9", status_of_2_9), status("3.4", "Committed")]).collect()
}

/// The pinned receipt predates the lost transaction, and the ledger continues in a new view, so only the last
/// transaction seen reveals the loss.
#[tokio::test]
#[ignore = "slow"]
async fn d31_loss_after_pin_is_detected_in_next_view() {
    let keys = Keys::generate();
    let (directory, first) = pinned_profile(&keys).await;
    let later = receipt(&keys, 3);
    for (status, is_lost) in [("Invalid", true), ("Unknown", true), ("Committed", false)] {
        let answers = CannedResponses::from([
            ("/node/network".into(), ("200 OK", "x-ms-ccf-transaction-id: 2.9\r\n", NETWORK.into())),
            (receipt_path("2.5"), ("200 OK", "", json(&first))),
        ]);
        let server = MockServer::start(&keys, answers).await;
        let profiles = profiles(directory.path(), &server.url, &keys.service);
        let service = Service::open(&profiles, "me", PinPolicy::Enforce).await.unwrap();
        service.network().await.unwrap();
        server.replace_node(&keys, restarted_responses(&[("2.5", &first), ("3.4", &later)], status));
        service.network().await.unwrap();
        let kept = service.keep_pin().await;
        let pin = std::fs::read_to_string(directory.path().join("me/pin.json")).unwrap();
        assert_eq!(pin.starts_with(r#"{"transaction_id":"2.5""#), is_lost, "{status}: {pin}");
        match kept {
            Err(error) => assert!(is_lost && error.to_string().contains("transaction 2.9"), "{status}: {error}"),
            Ok(()) => assert!(!is_lost, "{status}"),
        }
    }
}

#[tokio::test]
async fn receipt_from_another_service_is_rejected() {
    let keys = Keys::generate();
    let other = Keys::generate();
    let (directory, mut receipt) = pinned_profile(&keys).await;
    receipt.cert = other.node.to_pem();
    let error = reopen(&keys, directory.path(), ("200 OK", "", json(&receipt))).await.unwrap_err();
    assert!(matches!(error, ClientError::Receipt { .. }), "{error}");
}

#[tokio::test]
async fn d31_only_pinned_certificate_is_trusted() {
    let keys = Keys::generate();
    let other = Keys::generate();
    let directory = tempfile::tempdir().unwrap();
    let url = MockServer::start(&other, CannedResponses::new()).await.url;
    let profiles = profiles(directory.path(), &url, &keys.service);
    let service = Service::open(&profiles, "me", PinPolicy::Enforce).await.unwrap();
    let error = service.network().await.unwrap_err();
    assert!(matches!(error, ClientError::ServiceChanged { .. }), "{error}");
    let name = url.replace("127.0.0.1", "localhost");
    let connection = client::Connection::new(&name, other.service.clone(), None).unwrap();
    let error = Service::without_pin(connection).network().await.unwrap_err();
    assert!(error.to_string().contains("subject_alt_names"), "{error}");
}
