use bytes::Bytes;
use serde_json::{Value, json};

use super::*;
use crate::{
    contracts::put_contract,
    history::{
        HistoryEndpoint,
        tests::{MockLedger, MockWriteHistory, START, refusal},
    },
    testing::{body, input, member, propose, world},
};

fn read(tx: &mut Tx, query: &str, ledger: &MockLedger) -> Result<Value, HistoryError> {
    list_changes(tx, &member("accepted"), &input("", "", query, b""), ledger).map(|output| body(&output))
}

fn draft(tx: &mut Tx, id: &str, caller: &Caller) {
    put_contract(tx, caller, (&input("contractId", id, "", br#"{"data":1}"#)).into()).unwrap();
}

#[test]
fn changes_are_listed_newest_first_with_time_and_author() {
    let mut ledger = MockLedger::default();
    let mut tx = world();
    for (id, author) in [("a", "active"), ("b", "active"), ("c", "active")] {
        draft(&mut tx, id, &member(author));
        tx = ledger.commit(tx);
    }
    let mut found = Vec::new();
    let mut query = "kind=contracts".to_owned();
    loop {
        let page = read(&mut tx, &query, &ledger).unwrap();
        found.extend(page["value"].as_array().unwrap().clone());
        let Some(link) = page.get("nextLink") else { break };
        link.as_str().unwrap().strip_prefix("/app/changes?").unwrap().clone_into(&mut query);
    }
    let change = |id: &str, seqno: i64| json!({ "id": id, "transactionId": format!("2.{seqno}"), "time": START + 60 * (seqno - 2), "by": "active" });
    assert_eq!(found, [change("c", 4), change("b", 3), change("a", 2)]);
}

/// Reads every page of changes to the secrets of contract `c`, and returns the page lengths and the secret IDs.
fn read_secrets(tx: &mut Tx) -> (Vec<usize>, Vec<String>) {
    let mut lengths = Vec::new();
    let mut ids = Vec::new();
    let mut query = "kind=secrets&contract=c".to_owned();
    loop {
        let page = read(tx, &query, &MockLedger::default()).unwrap();
        let value = page["value"].as_array().unwrap();
        lengths.push(value.len());
        ids.extend(value.iter().map(|change| change["id"].as_str().unwrap().to_owned()));
        let Some(link) = page.get("nextLink") else {
            return (lengths, ids);
        };
        let (_, next) = link.as_str().unwrap().split_once('?').unwrap();
        next.clone_into(&mut query);
    }
}

#[test]
fn changes_of_one_transaction_are_not_split_across_pages() {
    let mut tx = world();
    let mut expected = Vec::new();
    for (letter, count) in [("a", 3), ("b", 600), ("c", 700), ("d", 400), ("e", 600)] {
        let ids = (0..count).map(|number| format!("{letter}{number:03}"));
        ids.clone().for_each(|id| tx.put("secrets-c", id, "x"));
        tx = crate::testing::commit(tx);
        expected.splice(..0, ids);
    }
    // The pages hold transactions with 600 + 400 changes, then 700 + 600, then the remaining 3.
    assert_eq!(read_secrets(&mut tx), (vec![1000, 1300, 3], expected));
}

#[test]
fn proposal_author_is_its_proposer() {
    let mut ledger = MockLedger::default();
    let mut tx = world();
    propose(&mut tx, "p", "Open", r#"{"actions":[]}"#);
    let mut tx = ledger.commit(tx);
    let page = read(&mut tx, "kind=proposals", &ledger).unwrap();
    assert_eq!(page["value"][0], json!({"id": "p", "transactionId": "2.2", "time": START, "by": "active"}));
}

#[test]
fn policies_are_listed_by_contract() {
    let mut ledger = MockLedger::default();
    let mut tx = world();
    tx.put("public:ccf.gov.policies.cleanroom-trial", "claim", "[1]");
    let mut tx = ledger.commit(tx);
    assert_eq!(read(&mut tx, "kind=policies", &ledger).unwrap()["value"][0]["id"], "trial");
}

/// While the ledger is being indexed, the list is returned without times instead of failing.
#[test]
fn unindexed_changes_omit_time_and_author() {
    struct UnindexedLedger;
    impl LedgerHistory for UnindexedLedger {
        fn time(&self, _seqno: u64) -> Option<i64> {
            None
        }

        fn transactions(&self, _seqnos: &[u64]) -> Result<Vec<Transaction>, HistoryError> {
            Err(HistoryError::NotIndexed { done: 1, total: 9 })
        }

        fn private_writes(&self, _seqno: u64) -> Result<kv::WriteSet, HistoryError> {
            Err(HistoryError::NotIndexed { done: 1, total: 9 })
        }

        fn search(
            &self,
            _search: &crate::history::Search<'_>,
        ) -> Result<(Vec<Transaction>, Option<u64>), HistoryError> {
            Err(HistoryError::NotIndexed { done: 1, total: 9 })
        }
    }
    let mut tx = world();
    draft(&mut tx, "c", &member("active"));
    let mut tx = crate::testing::commit(tx);
    let listed =
        list_changes(&mut tx, &member("active"), &input("", "", "kind=contracts", b""), &UnindexedLedger).unwrap();
    assert_eq!(body(&listed), json!({"value": [{"id": "c", "transactionId": "2.2"}]}));
}

#[test]
fn invalid_query_error_identifies_parameter() {
    let ledger = MockLedger::default();
    let mut tx = world();
    for (query, text) in [
        ("", "kind must be contracts, "),
        ("kind=all", "kind must be contracts, "),
        ("kind=secrets", "contract is required when kind is secrets"),
        ("kind=users&to_seqno=x", "to_seqno is not an integer"),
    ] {
        let error = refusal(read(&mut tx, query, &ledger));
        assert_eq!((error.status, error.code), (400, "InvalidQueryParameterValue"));
        assert!(error.message.starts_with(text), "{query}: {}", error.message);
    }
    let refused = list_changes(&mut tx, &Caller::anonymous(), &input("", "", "kind=users", b""), &ledger);
    assert_eq!(refusal(refused).code, "UnknownAuthenticationPolicy");
}

fn history() -> MockWriteHistory {
    let draft = |text: &str| Bytes::from(json!({"data": text, "terms": {"validUntil": "x"}}).to_string());
    MockWriteHistory(vec![(10, draft("one")), (12, draft("two"))], usize::MAX)
}

fn read_versions(endpoint: &HistoryEndpoint, version: &str) -> Result<Value, HistoryError> {
    let mut input = input("contractId", "c", "", b"");
    input.params.push(("version", version.into()));
    assert_eq!((endpoint.location)(&input), ("public:contracts".into(), b"c".to_vec()));
    (endpoint.respond)(&mut world(), &member("accepted"), &input, &history()).map(|output| body(&output))
}

#[test]
fn version_list_omits_draft_contents() {
    let expected = json!({"value": [{"version": "2.10"}, {"version": "2.12"}]});
    assert_eq!(read_versions(&CONTRACT_VERSIONS, "").unwrap(), expected);
}

#[test]
fn single_version_includes_data_and_terms() {
    let found = read_versions(&CONTRACT_VERSION, "2.10").unwrap();
    assert_eq!((&found["id"], &found["version"], &found["data"]), (&json!("c"), &json!("2.10"), &json!("one")));
    assert_eq!(found["terms"]["validUntil"], "x");
}

#[test]
fn unknown_versions_return_404() {
    for version in ["2.11", "3.10", "2.0", "10", "", "x"] {
        let why = refusal(read_versions(&CONTRACT_VERSION, version));
        assert_eq!((why.status, why.code), (404, "VersionNotFound"), "{version}");
    }
}
