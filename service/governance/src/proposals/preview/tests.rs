//! Tests for proposal previews, using closures in place of scripts.

use kv::UNIT_KEY;
use sandbox::{Effect, ScriptError, ScriptOutcome, TableWrite};
use serde_json::json;

use super::*;
use crate::{
    envelope::MessageType,
    proposals::{create, submit_ballot, validate},
    testing::{ClosureEngine, Consortium, body, context, threw, with_scripts},
};

/// Creates an open proposal and submits `ballots` on behalf of the first members, in order.
fn create_open_proposal(consortium: &mut Consortium, engine: &ClosureEngine, ballots: &[&str]) -> String {
    let signed = consortium.signed(0, MessageType::Proposal, None, r#"{"actions":[]}"#);
    let mut tx = consortium.tx();
    let decided = with_scripts(engine, |scripts| {
        let validated = validate(&mut consortium.tx(), &signed, scripts).unwrap();
        create(&mut tx, &signed, &validated, &[1; 32], scripts, &context()).unwrap()
    });
    consortium.commit(tx);
    let id = body(&decided.output)["proposalId"].as_str().unwrap().to_owned();
    for (index, ballot) in ballots.iter().enumerate() {
        let signed = consortium.signed(index, MessageType::Ballot, Some(&id), json!({ "ballot": ballot }).to_string());
        let mut tx = consortium.tx();
        with_scripts(engine, |scripts| {
            submit_ballot(&mut tx, &signed, &id, &signed.member_id, scripts, &context()).unwrap()
        });
        consortium.commit(tx);
    }
    id
}

fn preview_on(engine: &ClosureEngine, tx: &mut Tx, id: &str) -> Result<Value> {
    let viewer = Viewer { member_id: "viewer", now: 7 };
    with_scripts(engine, |scripts| preview(tx, id, viewer, scripts, &context())).map(|output| body(&output))
}

fn preview_of(consortium: &Consortium, engine: &ClosureEngine, id: &str) -> Value {
    preview_on(engine, &mut consortium.tx(), id).unwrap()
}

fn put(table: &str, key: &[u8], value: Option<&str>) -> TableWrite {
    TableWrite { table: table.into(), key: key.to_vec(), value: value.map(Into::into) }
}

#[test]
fn preview_matches_later_decision() {
    let mut consortium = Consortium::active(2);
    let engine = ClosureEngine::unanimous().with("apply", |call, tables| {
        let info: Value = serde_json::from_slice(
            &tables.get(tables::PROPOSALS_INFO, call.arguments[1].as_str().unwrap().as_bytes()).unwrap(),
        )
        .unwrap();
        assert_eq!(info["state"], "Accepted");
        let config = String::from_utf8(tables.get(tables::SERVICE_CONFIG, &UNIT_KEY).unwrap()).unwrap();
        let writes = vec![
            put("public:ccf.gov.x", b"new", Some(r#"{"a":1}"#)),
            put("public:ccf.gov.votes", b"k", Some(&info["final_votes"].to_string())),
            put(tables::SERVICE_CONFIG, &UNIT_KEY, Some(&config)),
            put(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, b"nobody", None),
        ];
        Ok(ScriptOutcome { value: Value::Null, writes, effects: vec![Effect::ChunkLedger] })
    });
    let id = create_open_proposal(&mut consortium, &engine, &["yes"]);
    let state = consortium.state.tx_id();
    let seen = preview_of(&consortium, &engine, &id);
    let [first, second] = [0, 1].map(|index| consortium.member(index).id.clone());
    assert_eq!((&seen["wouldBe"], &seen["waitingFor"]), (&json!("Accepted"), &json!([second])));
    assert_eq!((&seen["votes"], &seen["effects"]), (&json!({ first.as_str(): true }), &json!(["chunkLedger"])));
    let both = serde_json::Map::from_iter([&first, &second].map(|id| (id.clone(), Value::Bool(true))));
    assert_eq!(
        seen["writes"],
        json!([
            {"after": both, "format": "json", "key": "k", "table": "public:ccf.gov.votes"},
            {"after": {"a": 1}, "format": "json", "key": "new", "table": "public:ccf.gov.x"},
        ])
    );
    assert_eq!(consortium.state.tx_id(), state);

    let signed = consortium.signed(1, MessageType::Ballot, Some(&id), r#"{"ballot":"yes"}"#);
    let mut tx = consortium.tx();
    with_scripts(&engine, |scripts| submit_ballot(&mut tx, &signed, &id, &second, scripts, &context()).unwrap());
    for write in seen["writes"].as_array().unwrap() {
        let table = write["table"].as_str().unwrap();
        let written = tx.get(table, write["key"].as_str().unwrap().as_bytes()).unwrap();
        assert_eq!(*write["after"].to_string().as_bytes(), *written, "{table}");
    }
    consortium.commit(tx);
    let error = preview_on(&engine, &mut consortium.tx(), &id).unwrap_err();
    assert_eq!((error.status, error.code), (400, "ProposalNotOpen"));
}

/// A preview must not reveal recovery shares, even to a member that proposes to become the only share holder.
#[test]
fn preview_omits_internal_tables() {
    let mut consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous().with("apply", |_, tables| {
        let info: Value = serde_json::from_slice(&tables.get(tables::SERVICE_INFO, &UNIT_KEY).unwrap()).unwrap();
        let next = info["cert"].as_str().unwrap().to_owned();
        let effects = vec![Effect::TransitionServiceToOpen { previous: None, next }, Effect::RefreshRecoveryShares];
        Ok(ScriptOutcome { value: Value::Null, writes: Vec::new(), effects })
    });
    let id = create_open_proposal(&mut consortium, &engine, &[]);
    let mut tx = consortium.tx();
    let seen = preview_on(&engine, &mut tx, &id).unwrap();
    assert!(tx.has(tables::RECOVERY_SHARES, &UNIT_KEY), "shares would be issued");
    let tables: Vec<&str> = seen["writes"].as_array().unwrap().iter().map(|w| w["table"].as_str().unwrap()).collect();
    assert_eq!(tables, [tables::SERVICE_INFO]);
    assert_eq!(
        (&seen["writes"][0]["before"]["status"], &seen["writes"][0]["after"]["status"]),
        (&json!("Opening"), &json!("Open"))
    );
    assert_eq!(seen["effects"], json!(["transitionServiceToOpen", "refreshRecoveryShares"]));
}

#[test]
fn preview_reports_apply_failure() {
    let mut consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous().with("apply", |_, _| Err(threw("Error: Member does not exist")));
    let id = create_open_proposal(&mut consortium, &engine, &[]);
    let seen = preview_of(&consortium, &engine, &id);
    assert_eq!((&seen["wouldBe"], &seen["writes"]), (&json!("Failed"), &json!([])));
    assert_eq!(seen["failure"]["reason"], "Error: Member does not exist");
    let engine = engine.with("apply", |_, _| Err(ScriptError::Busy { limit: 1 }));
    assert_eq!(preview_on(&engine, &mut consortium.tx(), &id).unwrap_err().status, 503);
}

#[test]
fn preview_lists_only_members_whose_votes_matter() {
    let mut consortium = Consortium::active(3);
    let needed = consortium.member(1).id.clone();
    let wanted = needed.clone();
    let engine = ClosureEngine::unanimous().with("resolve", move |call, _| {
        let votes = call.arguments[2].as_array().unwrap();
        let agreed = votes.iter().any(|vote| vote["member_id"] == wanted.as_str() && vote["vote"] == true);
        crate::testing::value(json!(if agreed { "Accepted" } else { "Open" }))
    });
    let id = create_open_proposal(&mut consortium, &engine, &["no"]);
    let seen = preview_of(&consortium, &engine, &id);
    assert_eq!((&seen["wouldBe"], &seen["waitingFor"]), (&json!("Accepted"), &json!([needed])));
    assert_eq!(seen["votes"], json!({ consortium.member(0).id.as_str(): false }));
}

#[test]
fn preview_reports_proposal_that_cannot_be_accepted() {
    let mut consortium = Consortium::active(2);
    let engine = ClosureEngine::unanimous().with("resolve", |_, _| crate::testing::value(json!("Open")));
    let id = create_open_proposal(&mut consortium, &engine, &["throws"]);
    let seen = preview_of(&consortium, &engine, &id);
    assert_eq!((&seen["wouldBe"], seen["waitingFor"].as_array().unwrap().len()), (&json!("Open"), 1));
    assert_eq!(seen["voteFailures"][&consortium.member(0).id]["reason"], "Error: no");
    let unknown = preview_on(&engine, &mut consortium.tx(), &"0".repeat(64)).unwrap_err();
    assert_eq!((unknown.status, unknown.code), (404, "ProposalNotFound"));
    assert_eq!(preview_on(&engine, &mut consortium.tx(), "x").unwrap_err().code, "InvalidResourceName");
}

fn shown(before: Option<&'static [u8]>, after: Option<&'static [u8]>) -> Value {
    let bytes = |value: Option<&'static [u8]>| value.map(Bytes::from_static);
    record("t", &Bytes::from_static(b"k"), bytes(before).as_ref(), bytes(after).as_ref())
}

#[test]
fn values_are_shown_as_json_text_or_base64() {
    let both = json!({"after": {"a": [1]}, "before": "x", "format": "json", "key": "k", "table": "t"});
    assert_eq!(shown(Some(br#""x""#), Some(br#"{"a":[1]}"#)), both);
    let text = json!({"after": "{\"a\":1}", "before": "PEM", "format": "text", "key": "k", "table": "t"});
    assert_eq!(shown(Some(b"PEM"), Some(br#"{"a":1}"#)), text);
    assert_eq!(shown(None, Some(&[255])), json!({"after": "/w==", "format": "base64", "key": "k", "table": "t"}));
    assert_eq!(shown(Some(b"1"), None), json!({"before": 1, "format": "json", "key": "k", "table": "t"}));
}

#[test]
fn non_canonical_json_is_shown_as_text() {
    for odd in [&br#"{"a":1,"a":2}"#[..], b" 1", br#"{"a": 1}"#, b"1e2"] {
        assert_eq!(shown(None, Some(odd))["format"], "text", "{odd:?}");
    }
}

#[test]
fn keys_are_shown_as_text_base64_or_omitted() {
    let of = |key: &'static [u8]| record("t", &Bytes::from_static(key), None, Some(&Bytes::from_static(b"1")));
    assert_eq!(of(&[0; 8]).get("key"), None);
    assert_eq!(of(&[200])["key"], json!({"base64": "yA=="}));
}

#[test]
fn effects_are_shown_by_name() {
    let open = Effect::TransitionServiceToOpen { previous: None, next: "PEM".into() };
    assert_eq!(
        (effect_name(&open).as_str(), effect_name(&Effect::RekeyLedger).as_str()),
        ("transitionServiceToOpen", "rekeyLedger")
    );
}
