use bytes::Bytes;

use super::*;
use crate::{
    history::tests::{MockWriteHistory, refusal},
    testing::{body, input, member, propose, world},
};

#[test]
fn search_considers_only_open_proposals() {
    let mut tx = world();
    propose(&mut tx, "p1", "Open", r#"{"actions":[{"name":"set_contract","args":{"contractId":"a"}}]}"#);
    propose(&mut tx, "p2", "Rejected", r#"{"actions":[{"name":"set_contract","args":{"contractId":"b"}}]}"#);
    propose(&mut tx, "p3", "Open", r#"{"actions":[{"name":"set_user","args":{"contractId":"c"}}]}"#);
    propose(&mut tx, "p4", "Open", r#"{"actions":[null,5,{"name":"set_contract"},{"args":{}}]}"#);
    propose(&mut tx, "p5", "Open", r#""text""#);
    let found = proposed(&mut tx, CONTRACT).unwrap();
    assert_eq!(found.keys().collect::<Vec<_>>(), ["a"]);
    assert_eq!(found["a"].proposal_id, "p1");
}

#[test]
fn proposals_that_cannot_contain_action_are_not_parsed() {
    let mut tx = world();
    let text = |id: &str| format!(r#"{{"actions":[{{"name":"set\u005fcontract","args":{{"contractId":"{id}"}}}}]}}"#);
    propose(&mut tx, "p1", "Open", r#"{"actions":[{"name":"set_user"}], and this is no JSON"#);
    propose(&mut tx, "p2", "Open", &text("a"));
    let found = proposed(&mut tx, CONTRACT).unwrap();
    assert_eq!(found.keys().collect::<Vec<_>>(), ["a"], "a name can have escapes");
}

#[test]
fn d05_resolved_proposals_are_not_read() {
    let mut tx = world();
    tx.put(PROPOSALS_INFO, "p", "an invalid record");
    tx.put(OPEN_PROPOSALS, "never was", vec![0; 8]);
    assert!(proposed(&mut tx, CONTRACT).unwrap().is_empty());
    let (reads, _) = tx.into_parts();
    assert_eq!(reads.map_names().into_iter().collect::<Vec<_>>(), [PROPOSALS, OPEN_PROPOSALS]);
}

#[test]
fn ballot_text_cannot_make_proposal_look_open() {
    let mut tx = world();
    let ballot = serde_json::json!({"ballots": {"m": r#"{"state":"Open"}"#}, "proposer_id": "m", "state": "Rejected"});
    tx.put(PROPOSALS_INFO, "p", ballot.to_string());
    tx.put(OPEN_PROPOSALS, "p", vec![0; 8]);
    tx.put(PROPOSALS, "p", r#"{"actions":[{"name":"set_contract","args":{"contractId":"a"}}]}"#);
    assert!(proposed(&mut tx, CONTRACT).unwrap().is_empty());
}

fn writes(seqnos: &[u64]) -> Vec<(u64, Bytes)> {
    let record = |state: &str| Bytes::from(format!(r#"{{"ballots":{{}},"proposer_id":"m","state":"{state}"}}"#));
    let last = seqnos.last().copied();
    let write = |seqno: &u64| (*seqno, record(if Some(*seqno) == last { "Accepted" } else { "Open" }));
    seqnos.iter().map(write).collect()
}

fn read(query: &str, seqnos: &[u64]) -> Result<Value, HistoryError> {
    read_by(usize::MAX, query, seqnos)
}

fn read_by(most: usize, query: &str, seqnos: &[u64]) -> Result<Value, HistoryError> {
    let mut input = input("proposalId", "p1", query, b"");
    input.committed.seqno = seqnos.last().copied().unwrap_or(0).max(60);
    let writes = MockWriteHistory(writes(seqnos), most);
    respond(&mut world(), &member("accepted"), &input, &writes).map(|output| body(&output))
}

fn seqnos(page: &Value) -> Vec<u64> {
    page["value"].as_array().unwrap().iter().map(|entry| entry["seqno"].as_u64().unwrap()).collect()
}

#[test]
fn history_has_one_entry_per_write() {
    let page = read("", &[10, 12, 20]).unwrap();
    assert_eq!(seqnos(&page), [10, 12, 20]);
    assert_eq!(page["value"][0], json!({"seqno": 10, "proposalId": "p1", "proposalState": "Open"}));
    assert_eq!(page["value"][2]["proposalState"], "Accepted");
    assert_eq!(page.get("nextLink"), None);
}

#[test]
fn unknown_proposal_has_empty_history() {
    assert_eq!(read("from_seqno=1&to_seqno=5", &[]).unwrap(), json!({"value": []}));
}

#[test]
fn ranges_include_both_ends() {
    assert_eq!(seqnos(&read("from_seqno=12&to_seqno=20", &[10, 12, 20, 30]).unwrap()), [12, 20]);
    assert_eq!(seqnos(&read("from_seqno=13&to_seqno=19", &[10, 12, 20, 30]).unwrap()), [0u64; 0]);
}

#[test]
fn d22_next_link_preserves_query_parameters() {
    let all = [10, 12, 20, 45, 50];
    let mut query = "from_seqno=10&max_seqno_per_page=3&to_seqno=50".to_owned();
    let mut seen = Vec::new();
    for _ in 0..all.len() {
        let page = read(&query, &all).unwrap();
        let page_seqnos = seqnos(&page);
        assert!(!page_seqnos.is_empty() && page_seqnos.len() <= 3);
        seen.extend(page_seqnos);
        let Some(link) = page.get("nextLink") else { break };
        let link = link.as_str().unwrap();
        query = link.strip_prefix("/app/proposals/p1/historical?").unwrap().to_owned();
        assert!(query.ends_with("&to_seqno=50&max_seqno_per_page=3"), "{query}");
    }
    assert_eq!(seen, all);
}

#[test]
fn d22_requested_page_size_counts_from_start_of_range() {
    let page = read("from_seqno=1&max_seqno_per_page=20", &[21, 23]).unwrap();
    let link = "/app/proposals/p1/historical?from_seqno=21&to_seqno=23&max_seqno_per_page=20";
    assert_eq!(page, json!({"value": [], "nextLink": link}));
    let page = read("from_seqno=2&max_seqno_per_page=20", &[21, 23]).unwrap();
    assert_eq!(seqnos(&page), [21]);
    assert_eq!(seqnos(&read("from_seqno=1", &[5000, 5002]).unwrap()), [5000, 5002]);
}

/// The ledger limits the size of a page, and the next link continues where the page ended.
#[test]
fn d22_page_may_be_shorter_than_requested() {
    let page = read_by(2, "", &[10, 12, 20, 45]).unwrap();
    assert_eq!(seqnos(&page), [10, 12]);
    assert_eq!(page["nextLink"], "/app/proposals/p1/historical?from_seqno=20&to_seqno=45");
    assert_eq!(seqnos(&read("max_seqno_per_page=999999999", &(1..3000).collect::<Vec<_>>()).unwrap()).len(), 2000);
}

#[test]
fn d04_invalid_range_returns_400() {
    let error = refusal(read("from_seqno=abc", &[10]));
    assert_eq!((error.status, error.code), (400, "InvalidQueryParameterValue"));
    assert_eq!(error.message, "from_seqno is not an integer");
}

#[test]
fn reading_the_history_requires_authorisation() {
    let input = input("proposalId", "p1", "", b"");
    let error = refusal(respond(&mut world(), &Caller::anonymous(), &input, &MockWriteHistory(Vec::new(), 1)));
    assert_eq!(error.code, "UnknownAuthenticationPolicy");
}
