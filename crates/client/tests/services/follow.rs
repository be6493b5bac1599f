//! Tests that a live stream resumes after a lost connection only if the service still has the entries already received.

use client::{ClientError, Connection, Event, Events, Follow, Service, Update};
use test_support::service::{CannedResponses, Keys, MockServer};

const AT_7: &str = "/app/contracts/c/events?from_seqno=7&to_seqno=7";

fn event(seqno: u64, data: &str) -> String {
    format!(r#"{{"scope":"","id":"c","seqno":{seqno},"timestampIso":"2026-01-01T00:00:00.000Z","data":"{data}"}}"#)
}

/// Returns the responses of a service whose last commit is `committed`. Its stream from sequence number `from` delivers
/// one event and then closes.
fn responses(committed: &str, from: u64, told: &str) -> CannedResponses {
    let stream = format!("id: {from}\ndata: {told}\n\n");
    CannedResponses::from([
        ("/node/commit".into(), ("200 OK", "", format!(r#"{{"transaction_id":"{committed}"}}"#))),
        (format!("/app/contracts/c/events/stream?from_seqno={from}"), ("200 OK", "", stream)),
    ])
}

async fn next_seqno(events: &mut Follow<'_, Event>) -> u64 {
    match events.next().await.unwrap() {
        Update::Entry(event) => event.seqno,
        Update::Lost(why) => panic!("{why}"),
    }
}

/// Streams from a service that sends event 7, disconnects, and then serves the responses in `comes_back`.
async fn resume_after_disconnect(comes_back: CannedResponses) -> Result<u64, ClientError> {
    let keys = Keys::generate();
    let server = MockServer::start(&keys, responses("2.6", 7, &event(7, "a"))).await;
    let service = Service::without_pin(Connection::new(&server.url, keys.service.clone(), None).unwrap());
    let mut events = service.follow_events("c", Events::default(), None).await.unwrap();
    assert_eq!(next_seqno(&mut events).await, 7);
    server.replace_node(&keys, comes_back);
    assert!(matches!(events.next().await.unwrap(), Update::Lost(_)));
    match events.next().await? {
        Update::Entry(event) => Ok(event.seqno),
        Update::Lost(why) => panic!("{why}"),
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn d31_stream_resumes_only_if_last_entry_still_exists() {
    let page = |event: &str| (AT_7.to_owned(), ("200 OK", "", format!(r#"{{"value":[{event}]}}"#)));
    let with = |committed: &str, there: &str| {
        let mut answers = responses(committed, 8, &event(8, "b"));
        answers.extend([page(there)]);
        answers
    };
    assert_eq!(resume_after_disconnect(with("2.9", &event(7, "a"))).await.unwrap(), 8);
    // Three kinds of rollback: a shorter ledger, a long enough ledger without the entry, and a ledger with a different
    // entry in its place.
    for lost in [with("3.5", ""), with("3.9", ""), with("3.9", &event(7, "x"))] {
        let error = resume_after_disconnect(lost).await.unwrap_err();
        assert!(matches!(error, ClientError::Forked { .. }), "{error}");
        assert!(error.to_string().contains("the entry with sequence number 7"), "{error}");
    }
}
