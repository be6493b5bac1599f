//! Tests the errors that workloads receive from the sidecar when the service does not respond.

#![allow(clippy::unwrap_used, reason = "a panic is the failure report of a test")]

use std::{net::SocketAddr, path::Path};

use serde_json::{Value, json};
use sidecar::{CleanRoom, Credentials, Link, Trust, serve};
use test_support::service::{CannedResponses, Keys, MockServer, NO_RESPONSE};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

const EVENTS: &str = "/app/contracts/trial/events";

/// Starts a sidecar that is connected to the mock `service`, and returns its address.
async fn sidecar(service: &MockServer, keys: &Keys) -> SocketAddr {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/attestation/caci/encryption");
    let credentials = Credentials::canned(&data.join("attestation.json")).unwrap();
    let link = Link::new(&service.url, Trust::Certificate(keys.service.clone()), None).unwrap();
    let room = CleanRoom::new(link, credentials).of_contract("trial").unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(serve(listener, room, Vec::new(), sidecar::callers::Callers::OwnUser, std::future::pending()));
    address
}

/// Records an event through the sidecar. Returns the HTTP status and the error object, without its message.
async fn event(sidecar: SocketAddr, query: &str, body: &str) -> (u16, Value) {
    let length = body.len();
    let request = format!(
        "PUT /events{query} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    let mut program = TcpStream::connect(sidecar).await.unwrap();
    program.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    program.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    let mut answer = serde_json::from_str::<Value>(body).unwrap_or_default();
    let mut error = answer.get_mut("error").map(Value::take).unwrap_or_default();
    if let Some(error) = error.as_object_mut() {
        error.remove("message");
    }
    (status, error)
}

#[tokio::test]
async fn event_error_shows_whether_event_may_be_recorded() {
    let keys = Keys::generate();
    let service = MockServer::start(&keys, CannedResponses::new()).await;
    let sidecar = sidecar(&service, &keys).await;
    let becomes = |status, body: &str| {
        let answer = (status, "", body.to_owned());
        service.replace_node(&keys, CannedResponses::from([(EVENTS.into(), answer)]));
    };
    let unsent = (502, json!({"code": "ServiceUnreachable", "isSent": false}));
    let unknown = (504, json!({"code": "OutcomeUnknown"}));

    becomes(NO_RESPONSE, "");
    assert_eq!(event(sidecar, "", "1").await, unknown);
    assert!(service.take_requested_paths().iter().filter(|path| *path == EVENTS).count() > 1, "it is repeated");
    becomes("200 OK", r#"{"transactionId":"2.7"}"#);
    assert_eq!(event(sidecar, "?requestId=first", "1").await, (200, Value::Null));

    service.stop().await;
    assert_eq!(event(sidecar, "", "2").await, unsent);
    assert_eq!(event(sidecar, "", "1").await, unknown, "because of the first attempt");
}

#[tokio::test]
async fn request_without_body_is_rejected() {
    let keys = Keys::generate();
    let service = MockServer::start(&keys, CannedResponses::new()).await;
    let sidecar = sidecar(&service, &keys).await;
    assert_eq!(event(sidecar, "", "").await, (400, json!({"code": "InvalidInput"})));
}
