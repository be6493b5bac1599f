use crypto::{Curve, SigningKey, cose::GovernanceHeader};
use ledger::tables::{COSE_HISTORY, PROPOSALS_INFO};
use serde_json::json;

use super::*;
use crate::{
    contracts::put_contract,
    history::tests::{MockLedger, START, refusal},
    testing::{body, input, member, propose, world},
};

const SET_CONTRACT: &str = r#"{"actions":[{"name":"set_contract","args":{"contractId":"trial"}}]}"#;

fn read(tx: &mut Tx, query: &str, ledger: &MockLedger) -> Result<Value, HistoryError> {
    list_entries(tx, &member("accepted"), &input("", "", query, b""), ledger).map(|output| body(&output))
}

/// Reads the entries from every page of the log.
fn entries(tx: &mut Tx, query: &str, ledger: &MockLedger) -> Vec<Value> {
    let mut query = query.to_owned();
    let mut found = Vec::new();
    loop {
        let page = read(tx, &query, ledger).unwrap();
        found.extend(page["value"].as_array().unwrap().clone());
        let Some(link) = page.get("nextLink") else { return found };
        link.as_str().unwrap().strip_prefix("/app/log?").unwrap().clone_into(&mut query);
    }
}

/// Records a signed request from the member `active`.
fn sign(tx: &mut Tx, kind: &str, reason: Option<&str>, payload: &str) {
    use base64::{Engine as _, engine::general_purpose::STANDARD};
    let key = SigningKey::generate(Curve::P256).unwrap();
    let header = GovernanceHeader {
        kid: "active",
        kind,
        created_at: START,
        proposal_id: Some("p"),
        reason,
        service_key: None,
        upgrade: None,
    };
    let message = header.sign(Curve::P256, payload.as_bytes(), |data| key.sign(data)).unwrap();
    tx.put(COSE_HISTORY, "active", json!(STANDARD.encode(message)).to_string());
}

/// Builds a ledger with a contract draft, its proposal and its acceptance with a reason, plus a draft of another
/// contract.
fn sample_ledger() -> (MockLedger, Tx) {
    let mut ledger = MockLedger::default();
    let mut tx = world();
    put_contract(&mut tx, &member("active"), (&input("contractId", "trial", "", br#"{"data":1}"#)).into()).unwrap();
    let mut tx = ledger.commit(tx);
    sign(&mut tx, "proposal", None, SET_CONTRACT);
    propose(&mut tx, "p", "Open", SET_CONTRACT);
    let mut tx = ledger.commit(tx);
    put_contract(&mut tx, &member("active"), (&input("contractId", "other", "", br#"{"data":1}"#)).into()).unwrap();
    let mut tx = ledger.commit(tx);
    let ballot = json!({ "ballot": "export function vote (proposal, proposerId) { return true }" }).to_string();
    sign(&mut tx, "ballot", Some("the data is anonymous"), &ballot);
    tx.put(PROPOSALS_INFO, "p", r#"{"ballots":{},"proposer_id":"active","state":"Accepted"}"#);
    let tx = ledger.commit(tx);
    (ledger, tx)
}

#[test]
fn entries_are_listed_newest_first() {
    let (ledger, mut tx) = sample_ledger();
    let of_proposal = |transaction: i64, kind: &str| {
        json!({
            "transactionId": format!("2.{transaction}"), "time": START + 60 * (transaction - 2), "kind": kind,
            "contract": "trial", "proposal": "p", "subject": "set_contract",
        })
    };
    let with = |mut entry: Value, members: Value| {
        entry.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
        entry
    };
    let by = json!({ "by": "active", "byType": "member" });
    let draft = |transaction: i64, contract: &str| {
        let time = START + 60 * (transaction - 2);
        let id = format!("2.{transaction}");
        with(json!({ "transactionId": id, "time": time, "kind": "draft", "contract": contract }), by.clone())
    };
    let ballot = json!({ "text": "accept", "reason": "the data is anonymous" });
    let expected = [
        with(of_proposal(5, "decision"), json!({ "text": "Accepted" })),
        with(with(of_proposal(5, "ballot"), by.clone()), ballot),
        draft(4, "other"),
        with(of_proposal(3, "proposal"), by.clone()),
        draft(2, "trial"),
    ];
    assert_eq!(entries(&mut tx, "", &ledger), expected);
    let of_trial: Vec<_> = expected.iter().filter(|entry| entry["contract"] == "trial").cloned().collect();
    assert_eq!(entries(&mut tx, "contract=trial&limit=1", &ledger), of_trial);
    assert_eq!(entries(&mut tx, "proposal=p", &ledger), [&expected[..2], &expected[3..4]].concat());
    assert_eq!(entries(&mut tx, &format!("since={}", START + 120), &ledger), expected[..3]);
}

#[test]
fn kind_selects_entries_on_every_page() {
    let (ledger, mut tx) = sample_ledger();
    let drafts = entries(&mut tx, "kind=draft&limit=1", &ledger);
    assert_eq!(drafts.iter().map(|entry| &entry["kind"]).collect::<Vec<_>>(), ["draft", "draft"]);
    let ballots = read(&mut tx, "contract=trial&kind=documentBallot&limit=1", &ledger).unwrap();
    assert_eq!(ballots, json!({"value": []}), "other transactions fill no pages");
}

#[test]
fn asker_appears_only_in_first_question_entry() {
    let mut ledger = MockLedger::default();
    let mut tx = world();
    for record in [r#"{"state":"Asked","by":"active"}"#, r#"{"state":"Failed","by":"active","failure":"DataMissing"}"#]
    {
        tx.put("public:cgs.questions-trial", "q", record);
        tx = ledger.commit(tx);
    }
    let found = entries(&mut tx, "contract=trial", &ledger);
    let shown: Vec<_> = found
        .iter()
        .map(|entry| [&entry["kind"], &entry["subject"], &entry["text"], &entry["by"], &entry["reason"]])
        .collect();
    let told = |text, by: Value, reason: Value| [json!("question"), json!("q"), json!(text), by, reason];
    let expected = [told("failed", Value::Null, json!("DataMissing")), told("asked", json!("active"), Value::Null)];
    assert_eq!(shown, expected.each_ref().map(|row| row.each_ref()));
}

#[test]
fn first_acknowledgement_is_logged_as_activation() {
    let mut ledger = MockLedger::default();
    let mut tx = world();
    tx.put("public:ccf.gov.members.acks", "accepted", r#"{"state_digest":"ab","cose_sign1_req":"0oQ="}"#);
    tx.put("public:ccf.gov.members.info", "accepted", r#"{"status":"Active"}"#);
    let mut tx = ledger.commit(tx);
    // An Active member that gets a new state digest to acknowledge, or whose member data is changed by vote, must not
    // be logged as activated again.
    tx.put("public:ccf.gov.members.acks", "accepted", r#"{"state_digest":"cd"}"#);
    tx.put("public:ccf.gov.members.info", "accepted", r#"{"status":"Active","member_data":{}}"#);
    let mut tx = ledger.commit(tx);
    let found = entries(&mut tx, "", &ledger);
    let shown: Vec<_> = found.iter().map(|entry| (&entry["kind"], &entry["by"], &entry["transactionId"])).collect();
    assert_eq!(shown, [(&json!("activation"), &json!("accepted"), &json!("2.2"))]);
}

#[test]
fn key_changes_are_logged_with_their_signer() {
    let mut ledger = MockLedger::default();
    let mut tx = world();
    tx.put("public:cgs.member_keys", "active", r#"{"change":1,"signedBy":"certificate"}"#);
    let mut tx = ledger.commit(tx);
    tx.put("public:cgs.member_keys", "active", r#"{"change":2,"signedBy":"spare"}"#);
    tx.put("public:ccf.gov.members.certs", "active", "PEM");
    let mut tx = ledger.commit(tx);
    let found = entries(&mut tx, "", &ledger);
    let shown: Vec<_> =
        found.iter().map(|entry| [&entry["kind"], &entry["by"], &entry["subject"], &entry["text"]]).collect();
    let told = |subject, text| [json!("keys"), json!("active"), json!(subject), json!(text)];
    let expected = [told("certificate", "spare"), told("spareKey", "certificate")];
    assert_eq!(shown, expected.iter().map(|row| [&row[0], &row[1], &row[2], &row[3]]).collect::<Vec<_>>());
}

#[test]
fn proposals_are_described_by_their_actions_and_subjects() {
    let mut ledger = MockLedger::default();
    let mut tx = world();
    let id = "ab".repeat(32);
    let text = json!({"actions": [
        {"name": "set_member", "args": {"cert": "PEM", "member_data": {"identifier": "birch"}}},
        {"name": "remove_member", "args": {"member_id": id}},
        {"name": "trigger_snapshot"},
    ]});
    sign(&mut tx, "proposal", None, "");
    propose(&mut tx, "p", "Open", &text.to_string());
    let mut tx = ledger.commit(tx);
    let subject = &entries(&mut tx, "", &ledger)[0]["subject"];
    assert_eq!(*subject, format!("remove_member {id}, set_member birch, trigger_snapshot"));
}

#[test]
fn long_entry_text_is_truncated() {
    let mut ledger = MockLedger::default();
    let mut tx = world();
    tx.put("public:events-c", "e", json!({ "timestamp": "0", "data": "x".repeat(MAX_TEXT_CHARS + 9) }).to_string());
    let mut tx = ledger.commit(tx);
    let [event] = &entries(&mut tx, "contract=c", &ledger)[..] else { panic!("not one event") };
    assert_eq!((event["kind"].as_str(), event["subject"].as_str()), (Some("event"), Some("e")));
    assert_eq!(event["text"], format!("{}…", "x".repeat(MAX_TEXT_CHARS)));
}

#[test]
fn consent_entry_identifies_who_changed_it() {
    let mut ledger = MockLedger::default();
    let mut tx = world();
    for list in [json!([["m1", "enabled", "member"]]), json!([["m1", "enabled", "member"], ["u2", "disabled", "user"]])]
    {
        let record = json!({ "serializedMemberToStatusMap": list.to_string() });
        tx.put("public:contracts_execution_status", "c", record.to_string());
        tx = ledger.commit(tx);
    }
    let found = entries(&mut tx, "", &ledger);
    let shown: Vec<_> = found.iter().map(|entry| (&entry["by"], &entry["byType"], &entry["text"])).collect();
    assert_eq!(
        shown,
        [(&json!("u2"), &json!("user"), &json!("withdrawn")), (&json!("m1"), &json!("member"), &json!("given"))]
    );
}

#[test]
fn invalid_query_error_identifies_parameter() {
    let ledger = MockLedger::default();
    let mut tx = world();
    for (query, text) in [
        ("since=yesterday", "since is not an integer"),
        ("limit=0", "limit must be between 1 and 1000"),
        ("limit=1001", "limit must be between 1 and 1000"),
        ("to_seqno=-1", "to_seqno is not an integer"),
        ("contract=c&proposal=p", "contract and proposal cannot be used together"),
    ] {
        let error = refusal(read(&mut tx, query, &ledger));
        assert_eq!((error.status, error.message.as_str()), (400, text), "{query}");
    }
}

#[test]
fn only_the_steps_of_a_run_identify_a_job() {
    for (question, job) in [
        (r#"{"state":"Begun","analysis":"c.train.job-1","job":true}"#, json!("c.train.job-1")),
        (r#"{"state":"Begun","analysis":"c.train.job-1"}"#, Value::Null),
    ] {
        let mut ledger = MockLedger::default();
        let mut tx = world();
        tx.put(&format!("{QUESTIONS}c"), "r", question);
        tx.put(CHARGES, "c", r#"{"analysis":"c.train.job-1","question":"r","amounts":{}}"#);
        let mut tx = ledger.commit(tx);
        let listed = entries(&mut tx, "", &ledger);
        assert_eq!(Vec::from_iter(listed.iter().map(|entry| &entry["job"])), [&job, &job]);
    }
}
