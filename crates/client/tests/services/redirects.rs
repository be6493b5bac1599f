//! Tests for nodes that redirect requests to the primary instead of forwarding them.

use client::{Body, ClientError, Connection};
use http::Method;
use serde_json::json;
use test_support::service::{CannedResponses, Keys, MockServer};

const DRAFT: &str = "/app/contracts/c?a=%C3%A9&b";

async fn start_redirecting_node(keys: &Keys, location: String) -> MockServer {
    let header: &'static str = Box::leak(format!("location: {location}\r\n").into_boxed_str());
    MockServer::start(keys, CannedResponses::from([(DRAFT.into(), ("307 TEMPORARY_REDIRECT", header, String::new()))]))
        .await
}

async fn primary(keys: &Keys) -> MockServer {
    MockServer::start(keys, CannedResponses::from([(DRAFT.into(), ("200 OK", "", "{}".into()))])).await
}

async fn write(connection: &Connection) -> client::Result<u16> {
    Ok(connection.send(Method::PUT, DRAFT, Body::Json(json!({}))).await?.status)
}

#[tokio::test]
async fn write_follows_redirect_to_primary() {
    let keys = Keys::generate();
    let primary = primary(&keys).await;
    let backup = start_redirecting_node(&keys, format!("{}{DRAFT}", primary.url)).await;
    // The client does not know the primary's URL yet.
    let connection = Connection::new(&backup.url, keys.service.clone(), None).unwrap();
    for _ in 0..2 {
        assert_eq!(write(&connection).await.unwrap(), 200);
        assert_eq!(
            (backup.take_requested_paths(), primary.take_requested_paths()),
            (vec![DRAFT.to_owned()], vec![DRAFT.to_owned()])
        );
    }
    // Once the client knows the primary's URL, it sends requests there directly after the first redirect.
    let connection = connection.also_at([&primary.url]).unwrap();
    for backup_is_asked in [true, false] {
        assert_eq!(write(&connection).await.unwrap(), 200);
        assert_eq!(
            (backup.take_requested_paths().len() == 1, primary.take_requested_paths().len()),
            (backup_is_asked, 1)
        );
    }
    assert_eq!(connection.url(), primary.url);
}

#[tokio::test]
async fn nothing_is_sent_to_redirect_target_outside_service() {
    let keys = Keys::generate();
    let other = Keys::generate();
    let intercepted = primary(&other).await;
    let backup = start_redirecting_node(&keys, format!("{}{DRAFT}", intercepted.url)).await;
    let connection = Connection::new(&backup.url, keys.service.clone(), None).unwrap();
    let error = write(&connection).await.unwrap_err();
    assert!(matches!(error, ClientError::ServiceChanged { .. }), "{error}");
    assert!(intercepted.take_requested_paths().is_empty());
}

#[tokio::test]
async fn only_redirects_to_same_path_are_followed() {
    let keys = Keys::generate();
    let primary = primary(&keys).await;
    for location in [format!("{}/app/other", primary.url), DRAFT.to_owned()] {
        let backup = start_redirecting_node(&keys, location).await;
        let connection = Connection::new(&backup.url, keys.service.clone(), None).unwrap();
        assert_eq!(write(&connection).await.unwrap(), 307);
    }
    assert!(primary.take_requested_paths().is_empty());
}
