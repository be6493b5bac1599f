//! Tests that a clean room uses no response from another copy of its service.

#![allow(clippy::unwrap_used, reason = "a panic is the failure report of a test")]

use std::{path::Path, time::Duration};

use connection::{ClientError, pin::Fork};
use protocol::custody::{CustodyHead, HEADER};
use serde_json::json;
use sidecar::{CleanRoom, Credentials, Link, SidecarError, Trust};
use test_support::service::{CannedResponses, Keys, MockServer};

const MEMBERS: &str = "/gov/service/members?api-version=2024-07-01";

/// Returns the responses of a copy whose custody entries are the characters of `chain`.
fn copy(chain: &str, status: &'static str, body: &str) -> CannedResponses {
    let digests: Vec<_> = chain.bytes().map(|entry| crypto::sha256(&[entry])).collect();
    let head = (digests.iter()).fold(CustodyHead::default(), |head, digest| head.extended(digest));
    let header = match chain {
        "" => "",
        _ => format!("{HEADER}: {head}\r\n").leak(),
    };
    let mut responses = CannedResponses::from([(MEMBERS.to_owned(), (status, header, body.to_owned()))]);
    for from in 0..=digests.len() {
        let entries = digests.iter().skip(from);
        let entries: Vec<_> = entries.map(|digest| json!({ "digest": hex::encode(digest), "seqno": 1 })).collect();
        let page = json!({ "head": head, "entries": entries }).to_string();
        responses.insert(format!("/node/custody?from={from}"), ("200 OK", header, page));
    }
    responses
}

fn serving(chain: &str) -> CannedResponses {
    copy(chain, "200 OK", r#"{"value":[]}"#)
}

/// Returns a clean room that has received a response from the copy `ab`.
async fn started(keys: &Keys) -> (MockServer, CleanRoom) {
    let server = MockServer::start(keys, serving("ab")).await;
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/attestation/caci/encryption");
    let link = Link::new(&server.url, Trust::Certificate(keys.service.clone()), None).unwrap();
    let room = CleanRoom::new(link, Credentials::canned(&data.join("attestation.json")).unwrap());
    room.members().await.unwrap();
    (server, room)
}

#[tokio::test]
#[ignore = "slow"]
async fn response_from_other_copy_is_not_used() {
    let switch_to = async |other: &str| {
        let keys = Keys::generate();
        let (server, room) = started(&keys).await;
        server.replace_node(&keys, serving(other));
        let refusal = room.members().await.unwrap_err();
        let is_fork = matches!(refusal, SidecarError::Service(ClientError::Forked { fork: Fork::OtherCopy { .. } }));
        assert!(is_fork, "{other}: {refusal}");
        server.replace_node(&keys, serving("abc"));
        tokio::time::sleep(Duration::from_millis(1200)).await;
        room.members().await.unwrap();
    };
    tokio::join!(switch_to(""), switch_to("a"), switch_to("ax"), switch_to("axyz"));
}

#[tokio::test]
async fn lagging_node_is_given_time_to_catch_up() {
    let keys = Keys::generate();
    let (server, room) = started(&keys).await;
    server.take_requested_paths();
    server.replace_node(&keys, serving("a"));
    let catch_up = async {
        while !server.take_requested_paths().iter().any(|path| path == MEMBERS) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        server.replace_node(&keys, serving("ab"));
    };
    tokio::join!(room.members(), catch_up).0.unwrap();
}

#[tokio::test]
async fn refused_request_is_not_repeated_to_other_copy() {
    let keys = Keys::generate();
    let (server, room) = started(&keys).await;
    server.take_requested_paths();
    let changed = json!({ "error": { "code": "CustodyChanged", "message": "" } }).to_string();
    server.replace_node(&keys, copy("axy", "412 Precondition Failed", &changed));
    let refusal = room.members().await.unwrap_err();
    assert!(matches!(refusal, SidecarError::Service(ClientError::Forked { .. })));
    let paths = server.take_requested_paths();
    assert_eq!(paths.iter().filter(|path| *path == MEMBERS).count(), 1);
}
