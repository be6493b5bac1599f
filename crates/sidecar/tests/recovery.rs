//! Tests that a clean room follows a recovered service and rechecks a service that it has blocked.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a panic is the failure report of a test")]

use std::{path::Path, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use connection::{ClientError, pin::Pin};
use ledger::receipt::Receipt;
use serde_json::{Value, json};
use sidecar::{CleanRoom, Credentials, Discovery, Link, SidecarError, Trust};
use test_support::service::{
    CannedResponses, Keys, MockServer, NO_RESPONSE,
    consortium::{Consortium, OpenServiceProposal, recoveries, recovery, with_endorsements},
    receipt, receipt_path,
};

/// Long enough for a clean room that has blocked a service to become due for its first recheck of that service.
const PAUSE: Duration = Duration::from_millis(1200);
/// Host data of an allow-all container policy, for which discovery requires no evidence.
const ANY_SOFTWARE: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";

fn link(url: &str, keys: &Keys, pinned: &Receipt) -> Link {
    let pin = Pin::new("2.5".parse().unwrap(), pinned.clone());
    Link::new(url, Trust::Certificate(keys.service.clone()), Some(pin)).unwrap()
}

fn clean_room(link: Link) -> CleanRoom {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/attestation/caci/encryption");
    CleanRoom::new(link, Credentials::canned(&data.join("attestation.json")).unwrap())
}

async fn refusal(room: &CleanRoom) -> ClientError {
    match room.members().await.unwrap_err() {
        SidecarError::Service(why) => why,
        other => panic!("{other}"),
    }
}

/// Modifies the mock responses so that the service no longer has the pinned transaction.
fn without_pinned(mut answers: CannedResponses) -> CannedResponses {
    let invalid = json!({ "error": { "code": "TransactionInvalid", "message": "Invalid" } }).to_string();
    answers.insert(receipt_path("2.5"), ("404 NOT_FOUND", "", invalid));
    answers
}

#[tokio::test]
async fn requests_resume_once_service_has_pinned_receipt() {
    let keys = Keys::generate();
    let consortium = Consortium::new();
    let pinned = receipt(&keys, 1);
    let answers = || consortium.responses(&keys.service, &pinned);
    let server = MockServer::start(&keys, without_pinned(answers())).await;
    let room = clean_room(link(&server.url, &keys, &pinned));
    assert!(matches!(refusal(&room).await, ClientError::Forked { .. }));
    server.take_requested_paths();
    assert!(matches!(refusal(&room).await, ClientError::Forked { .. }));
    assert!(server.take_requested_paths().is_empty(), "no request is sent during the pause");
    server.replace_node(&keys, answers());
    tokio::time::sleep(PAUSE).await;
    room.members().await.unwrap();

    server.replace_node(&keys, consortium.responses(&keys.service, &receipt(&keys, 2)));
    assert!(matches!(room.pin().await.unwrap_err(), SidecarError::Service(ClientError::Forked { .. })));
    server.replace_node(&keys, answers());
    tokio::time::sleep(PAUSE).await;
    assert!(matches!(refusal(&room).await, ClientError::Forked { .. }), "another receipt proves a fork for good");
}

#[tokio::test]
async fn clean_room_follows_recovered_service() {
    let keys = Keys::generate();
    let next = Keys::generate();
    let consortium = Consortium::new();
    let pinned = receipt(&keys, 1);
    let mut before = consortium.responses(&keys.service, &pinned);
    let signed = json!(consortium.signed_witnesses(&keys)).to_string();
    before.insert("/node/service/witnesses".into(), ("200 OK", "", signed));
    let server = MockServer::start(&keys, before).await;
    let running = clean_room(link(&server.url, &keys, &pinned));
    running.pin().await.unwrap();
    let witnesses = running.link().witnesses().unwrap();
    let opening = OpenServiceProposal::new(&consortium.operator, &keys, &next);
    let mut after = consortium.responses(&next.service, &with_endorsements(&pinned, &[&keys], &next));
    after.extend([recoveries(&[recovery(1, &keys, &next, &opening.requests)])]);
    server.replace_node(&next, after);
    running.members().await.unwrap();
    assert_eq!(running.link().witnesses().as_ref(), Some(&witnesses), "those that the given certificate proves");

    // The next clean room is configured with the old certificate, and receives the pinned receipt through the untrusted
    // host.
    clean_room(link(&server.url, &keys, &pinned).with_witnesses(witnesses)).members().await.unwrap();
    let unsigned = clean_room(link(&server.url, &keys, &pinned));
    assert!(matches!(refusal(&unsigned).await, ClientError::ServiceChanged { .. }));
    let forged = link(&server.url, &keys, &pinned).with_witnesses(consortium.signed_witnesses(&next));
    assert!(matches!(refusal(&clean_room(forged)).await, ClientError::ServiceChanged { .. }));
}

/// A clean room must not switch to a recovered copy while the original service is alive. At first, the original
/// responds only to the liveness check, as it would while its nodes are busy.
#[tokio::test]
async fn clean_room_prefers_live_service_over_recovered_copy() {
    let keys = Keys::generate();
    let next = Keys::generate();
    let consortium = Consortium::new();
    let pinned = receipt(&keys, 1);
    let opening = OpenServiceProposal::new(&consortium.operator, &keys, &next);
    let mut recovered = consortium.responses(&next.service, &with_endorsements(&pinned, &[&keys], &next));
    recovered.extend([recoveries(&[recovery(1, &keys, &next, &opening.requests)])]);
    let copy = MockServer::start(&next, recovered).await;
    let silent = (NO_RESPONSE, "", String::new());
    let lives = ("200 OK", "", "{}".to_owned());
    let busy = [(receipt_path("2.5"), silent), ("/node/commit".into(), lives)];
    let service = MockServer::start(&keys, CannedResponses::from(busy)).await;
    let link = link(&copy.url, &keys, &pinned).with_witnesses(consortium.signed_witnesses(&keys));
    let room = clean_room(link.also_at(std::slice::from_ref(&service.url)).unwrap());
    assert!(matches!(refusal(&room).await, ClientError::ServiceChanged { .. }));
    service.replace_node(&keys, consortium.responses(&keys.service, &pinned));
    room.members().await.unwrap();
}

/// The discovery endpoint attests only the service's software, not that it is the same service as before. After a
/// recovery, a clean room therefore also needs the members' endorsement of the new identity.
#[tokio::test]
async fn discovery_after_recovery_requires_member_endorsement() {
    let keys = Keys::generate();
    let next = Keys::generate();
    let consortium = Consortium::new();
    let pinned = receipt(&keys, 1);
    let answers = |keys: &Keys, receipt: &Receipt, all: &[Value]| {
        let mut answers = consortium.responses(&keys.service, receipt);
        let payload = STANDARD.encode(json!({ "serviceCert": keys.service.to_pem() }).to_string());
        answers.insert("/report".into(), ("200 OK", "", json!({ "reportDataPayload": payload }).to_string()));
        answers.extend([recoveries(all)]);
        answers
    };
    let server = MockServer::start(&keys, answers(&keys, &pinned, &[])).await;
    let discovery = Discovery { url: format!("{}/report", server.url), host_data: ANY_SOFTWARE.into(), digests: None };
    let room = clean_room(Link::new(&server.url, Trust::Discovery(discovery), None).unwrap());
    room.pin().await.unwrap();
    let endorsed = with_endorsements(&pinned, &[&keys], &next);
    server.replace_node(&next, answers(&next, &endorsed, &[]));
    assert!(matches!(refusal(&room).await, ClientError::ServiceChanged { .. }));
    let opening = OpenServiceProposal::new(&consortium.operator, &keys, &next);
    server.replace_node(&next, answers(&next, &endorsed, &[recovery(1, &keys, &next, &opening.requests)]));
    room.members().await.unwrap();
}
