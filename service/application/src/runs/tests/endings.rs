//! Tests for who may ask questions and until when, and for what happens to open questions when a member leaves, consent
//! is withdrawn or the terms are incomplete.

use serde_json::Value;

use super::*;
use crate::runtime_options::{disable_contract, enable_contract};

#[test]
fn askers_list_restricts_questions_and_forbids_direct_runs() {
    let mut world = World::with_query(|birch| json!({"askers": [birch.id]}));
    let (ada, request) = world.sign_run(|world| &world.ada, "a", &json!({"youngest": 60}));
    let why = world.call(ask, &ada, "a", &request).unwrap_err();
    assert_eq!(why.code, "NotAsker");
    assert!(why.message.contains(&format!("Allowed members: m[{}]", world.birch.id)), "{why}");
    let sent = container().signed_request(r#"{"parameters":{"youngest":60}}"#).to_string();
    let run = Input {
        params: vec![("contractId", "c".to_owned()), ("documentId", "counts".to_owned())],
        ..input("", "", "", sent.as_bytes())
    };
    let ran =
        run_attested_at(NOW, &mut world.tx, |tx, context| charges::run_query(tx, &Caller::anonymous(), &run, context));
    assert_eq!(refused(ran), (403, "QuestionNeeded"));
    world.ask("q", 60).unwrap();
    world.begin("q").unwrap();
}

#[test]
fn analysis_expiry_also_blocks_pending_questions() {
    let end = terms::Moment(i64::try_from(NOW / 1000).unwrap() + 60);
    let mut world = World::with_query(|_| json!({"until": end}));
    world.ask("q", 60).unwrap();
    world.ask("r", 60).unwrap();
    world.begin("r").unwrap();
    world.now += 60_000;
    assert_eq!(refused(world.ask("s", 60)), (403, "AnalysisEnded"));
    assert_eq!(refused(world.begin("q")), (403, "AnalysisEnded"));
    assert_eq!(world.states(), ["Expired", "Begun"]);
    let offered = world.send(list_open, "", &json!({})).unwrap();
    assert_eq!(offered["value"].as_array().unwrap().len(), 1, "{offered}");
    // A question that was charged before its analysis expired can still be answered.
    world.begin("r").unwrap();
    world.send(answer, "r", &content("1")).unwrap();
}

#[test]
fn questions_cannot_start_or_be_answered_without_consent() {
    let mut world = World::new();
    world.ask("q", 60).unwrap();
    world.ask("r", 60).unwrap();
    world.begin("r").unwrap();
    let ada = member(&world.ada.id);
    let contract = input("contractId", "c", "", b"");
    disable_contract(&mut world.tx, &ada, &contract).unwrap();
    world.tx = commit(world.tx.clone());
    for refusal in [world.ask("s", 60), world.begin("q"), world.begin("r"), world.send(answer, "r", &content("1"))] {
        assert_eq!(refused(refusal), (403, "ContractDisabled"));
    }
    enable_contract(&mut world.tx, &ada, &contract).unwrap();
    world.tx = commit(world.tx.clone());
    world.begin("q").unwrap();
    world.send(answer, "r", &content("1")).unwrap();
}

/// A party whose key was stolen continues under a new ID. Questions that the attacker asked must not be started.
#[test]
fn question_from_replaced_member_cannot_be_started() {
    let mut world = World::new();
    world.ask("q", 60).unwrap();
    let former = world.birch.id.clone();
    world.birch = add_member(&mut world.tx, "birch again");
    let text = String::from_utf8(world.tx.get(CONTRACT_TERMS, b"c").unwrap().to_vec()).unwrap();
    let mut record: Value = serde_json::from_str(&text.replace(&former, &world.birch.id)).unwrap();
    record["formerParties"] = json!({ former.as_str(): world.birch.id });
    world.tx.put(CONTRACT_TERMS, "c", record.to_string());
    world.tx.remove("public:ccf.gov.members.info", former);
    world.tx = commit(world.tx.clone());
    assert_eq!(refused(world.begin("q")), (403, "NotAsker"));
    world.ask("r", 60).unwrap();
    world.begin("r").unwrap();
}

#[test]
fn question_is_not_charged_if_answer_could_not_be_approved() {
    let mut world = World::new();
    world.ask("q", 60).unwrap();
    let ada = world.ada.id.clone();
    let certificate = world.tx.get("public:ccf.gov.members.certs", ada.as_bytes()).unwrap();
    world.tx.remove("public:ccf.gov.members.certs", ada.clone());
    world.tx = commit(world.tx.clone());
    assert_eq!(refused(world.begin("q")), (403, "ReviewerMissing"));
    world.tx.put("public:ccf.gov.members.certs", ada, certificate);
    world.agree(&Value::Null);
    assert_eq!(refused(world.begin("q")), (403, "ResultTermsMissing"));
    assert_eq!(refused(world.ask("r", 60)), (403, "ResultTermsMissing"));
}

/// A question asked while the node's clock was far ahead must expire once the clock has been corrected.
#[test]
fn question_dated_in_future_expires() {
    let mut world = World::new();
    world.now += 9000 * HOUR;
    world.ask("q", 60).unwrap();
    world.now = NOW;
    assert_eq!(world.states(), ["Expired"]);
    assert_eq!(refused(world.begin("q")), (409, "QuestionExpired"));
}

#[test]
fn started_question_expires_after_seven_days() {
    let mut world = World::new();
    world.ask("q", 60).unwrap();
    world.begin("q").unwrap();
    world.now += 7 * 24 * HOUR - 1000;
    assert_eq!(world.states(), ["Begun"]);
    world.now += 1000;
    assert_eq!(world.states(), ["Expired"]);
    assert_eq!(refused(world.send(answer, "q", &content("1"))), (409, "QuestionExpired"));
}
