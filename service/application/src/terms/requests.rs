//! Tests the second part of `tests/data/terms.tsv`, which specifies the requests that are allowed for a contract with
//! terms.

use handler::{ApiError, Caller, Input};
use kv::{Tx, UNIT_KEY};
use protocol::codes;
use serde_json::json;

use super::{CONFIRMATIONS, CONTRACT_TERMS, RECOVERIES};
use crate::{
    attested::{AttestedOutput, AttestedResult},
    charges::charge_budgets,
    contracts::{get_contract, get_terms, put_contract},
    records::{ACCEPTED_CONTRACTS, CONSTITUTION, CONTRACTS, MEMBERS_INFO},
    runtime_options::{disable_contract, enable_contract},
    secrets::get_secret,
    testing::{NOW, commit, container, input, member, run_attested_at, user, with_policy},
};

const TEXT: &str = include_str!("../../../../tests/data/terms.tsv");
/// The expected number of rows, hard-coded so that lost rows are detected.
const ROWS: usize = 7;
const STATES: [&str; 6] = ["draft", "live", "ended", "paused", "replaced", "recovered"];

fn service(state: &str) -> Tx {
    let mut tx = with_policy();
    for id in ["alice", "bob", "carol"] {
        tx.put(MEMBERS_INFO, id, r#"{"status":"Active"}"#);
    }
    let end = if state == "ended" { "2026-11-30T00:00:00Z" } else { "2026-12-30T00:00:00Z" };
    let limits = json!([{"kind": "secret", "most": 5}]);
    let budgets = json!([{"name": "privacy", "most": 5}]);
    let terms = json!({"parties": ["alice", "bob"], "validUntil": end, "limits": limits, "budgets": budgets});
    tx.put(CONSTITUTION, UNIT_KEY.to_vec(), r#""export function features () {}""#);
    tx.put(CONTRACTS, "c", json!({"data": 1, "terms": terms}).to_string());
    tx.put("secrets-c", "alice_s", r#"{"value":"v"}"#);
    let mut in_force = json!({"terms": terms, "unanimous": false});
    match state {
        "draft" => tx.remove(ACCEPTED_CONTRACTS, "c"),
        "paused" => tx.remove(MEMBERS_INFO, "bob"),
        "recovered" => {
            tx.put(RECOVERIES, "1", r#"{"createTransactionId":"4.100","lastTransactionId":"2.99"}"#);
            tx.put(CONFIRMATIONS, "alice", r#"{"createTransactionId":"4.100"}"#);
        }
        "replaced" => in_force["replacedBy"] = json!("d"),
        _ => {}
    }
    if state != "draft" {
        tx.put(CONTRACT_TERMS, "c", in_force.to_string());
    }
    commit(tx)
}

/// Sends a request and returns the letter that represents its outcome in the table.
fn outcome_letter(request: &str, caller: &str, state: &str) -> char {
    let mut tx = service(state);
    let caller = match caller {
        "user" => user("u"),
        "room" => Caller::anonymous(),
        id => member(id),
    };
    let version = tx.written(CONTRACTS, b"c").unwrap().to_string();
    let draft = json!({"data": 2, "terms": {"parties": ["alice", "bob"]}, "version": version}).to_string();
    let asked = input("contractId", "c", "", draft.as_bytes());
    let attested = |tx: &mut Tx, run: &dyn Fn(&mut Tx, &mut _) -> AttestedResult| {
        run_attested_at(NOW, tx, |tx, context| run(tx, context)).map(drop)
    };
    let answer = match request {
        "get" => get_contract(&mut tx, &caller, &asked).map(drop),
        "put" => put_contract(&mut tx, &caller, (&asked).into()).map(drop),
        "disable" => disable_contract(&mut tx, &caller, &asked).map(drop),
        "enable" => enable_contract(&mut tx, &caller, &asked).map(drop),
        "terms" => {
            attested(&mut tx, &|tx, context| get_terms(tx, &caller, &asked, context).map(AttestedOutput::untyped))
        }
        "secret" => {
            let params = vec![("contractId", "c".to_owned()), ("secretName", "alice_s".to_owned())];
            let asked = Input { params, body: container().request().to_string().into(), ..input("", "", "", b"") };
            attested(&mut tx, &|tx, context| get_secret(tx, &caller, &asked, context))
        }
        "charge" => {
            let data = r#"{"amounts":{"privacy":1}}"#;
            let body = container().signed_request(data).to_string();
            let asked = input("contractId", "c", "", body.as_bytes());
            attested(&mut tx, &|tx, context| charge_budgets(tx, &caller, &asked, context))
        }
        other => panic!("there is no request {other}"),
    };
    answer.map_or_else(|why| refusal_letter(&why), |()| '.')
}

fn refusal_letter(why: &ApiError) -> char {
    match why.code {
        codes::NOT_PARTY => 'N',
        codes::CONTRACT_ENDED => 'E',
        codes::PARTY_MISSING => 'M',
        codes::CONTRACT_ALREADY_ACCEPTED => 'A',
        codes::CONTRACT_NOT_ACCEPTED => 'C',
        codes::RECOVERY_NOT_CONFIRMED => 'R',
        other => panic!("the table has no letter for {other}: {why}"),
    }
}

#[test]
fn request_outcomes_match_terms_table() {
    let requests = TEXT.split("# == Requests").nth(1).unwrap();
    let rows: Vec<&str> = requests.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).skip(1).collect();
    assert_eq!(rows.len(), ROWS, "a row was added or lost: count again");
    for row in rows {
        let (head, request) = row.split_once(" | ").unwrap();
        let mut words: Vec<&str> = head.split_whitespace().collect();
        let letters = words.split_off(words.len() - 4);
        for (caller, letters) in ["alice", "carol", "user", "room"].into_iter().zip(letters) {
            assert_eq!(letters.len(), STATES.len(), "{row}");
            for (state, expected) in STATES.into_iter().zip(letters.chars()).filter(|(_, letter)| *letter != '-') {
                assert_eq!(
                    outcome_letter(request, caller, state),
                    expected,
                    "{} by {caller}, {state}",
                    words.join(" ")
                );
            }
        }
    }
}
