//! Tests the writes and effects that each action of the built-in constitution produces in `apply`.

use sandbox::{Effect, ScriptError, TableWrite};
use serde_json::{Value, json};

use crate::common::consortium::{
    Consortium, SINGLETON_KEY, action, certificate, consortium, contract, document, single_action,
};

const HEX: &str = "0000000000000000000000000000000000000000000000000000000000000000";

#[test]
fn members_are_set_and_removed() {
    let (mut consortium, _) = consortium();
    consortium.tables.put("public:ccf.internal.signatures", &SINGLETON_KEY, br#"{"root":"abcd"}"#);
    let (pem, id) = certificate();
    let (rsa, _) = crypto::wrap::generate_rsa_pair().unwrap();
    let set = single_action(
        "set_member",
        json!({"cert": pem, "encryption_pub_key": rsa, "member_data": {"n": 1}, "recovery_role": "Owner"}),
    );
    consortium.apply(&set).unwrap();
    assert_eq!(consortium.raw("members.certs", id.as_bytes()), Some(pem.clone()));
    assert_eq!(consortium.raw("members.encryption_public_keys", id.as_bytes()), Some(rsa));
    assert_eq!(
        consortium.raw("members.info", id.as_bytes()).unwrap(),
        r#"{"member_data":{"n":1},"recovery_role":"Owner","status":"Accepted"}"#
    );
    assert_eq!(consortium.get("members.acks", &id), json!({"state_digest": "abcd"}));
    consortium.apply(&single_action("set_member", json!({"cert": pem}))).unwrap();
    assert_eq!(consortium.raw("members.info", id.as_bytes()).unwrap(), r#"{"status":"Accepted"}"#);
    assert_eq!(consortium.raw("members.encryption_public_keys", id.as_bytes()), None);
    consortium.put("history", &id, &json!({}));
    recovery_member(&mut consortium, "r", "Participant");
    let outcome = consortium.apply(&single_action("remove_member", json!({"member_id": id}))).unwrap();
    assert_eq!(outcome.effects, [Effect::RekeyLedger], "it may hold a share from before it was set again");
    for name in ["members.certs", "members.info", "members.acks", "history"] {
        assert_eq!(consortium.raw(name, id.as_bytes()), None, "{name}");
    }
    assert_eq!(consortium.apply(&single_action("remove_member", json!({"member_id": HEX}))).unwrap().writes, []);
}

#[test]
fn renewed_member_is_found_by_current_certificate() {
    let (mut consortium, _) = consortium();
    let (pem, id) = certificate();
    consortium.tables.put("public:ccf.gov.members.certs", b"first", pem.as_bytes());
    consortium.apply(&single_action("set_member", json!({"cert": pem, "member_data": {"n": 1}}))).unwrap();
    let expected = r#"{"member_data":{"n":1},"status":"Accepted"}"#;
    assert_eq!(consortium.raw("members.info", b"first").as_deref(), Some(expected));
    assert_eq!(consortium.raw("members.info", id.as_bytes()), None);
}

#[test]
fn member_data_is_replaced_entirely() {
    let (mut consortium, _) = consortium();
    consortium.put(
        "members.info",
        "m",
        &json!({"member_data": {"x": 1}, "recovery_role": "Owner", "status": "Active"}),
    );
    consortium.apply(&single_action("set_member_data", json!({"member_id": "m", "member_data": {"y": 2}}))).unwrap();
    let expected = json!({"member_data": {"y": 2}, "recovery_role": "Owner", "status": "Active"});
    assert_eq!(consortium.get("members.info", "m"), expected);
}

#[test]
fn d19_failed_action_throws() {
    let (mut consortium, _) = consortium();
    let proposal = json!([
        action("set_user_data", json!({"user_id": "u", "user_data": 1})),
        action("set_member_data", json!({"member_id": HEX, "member_data": {}}))
    ]);
    let Err(ScriptError::Threw { reason, trace }) = consortium.apply(&proposal) else { panic!("it must throw") };
    assert_eq!(reason, format!("Error: Member {HEX} does not exist"));
    assert!(trace.unwrap().contains("(public:ccf.gov.constitution[0]:"));
}

#[test]
fn users_are_set_and_removed() {
    let (mut consortium, _) = consortium();
    let (pem, id) = certificate();
    consortium.apply(&single_action("set_user", json!({"cert": pem, "user_data": {"t": 1}}))).unwrap();
    assert_eq!(consortium.raw("users.certs", id.as_bytes()), Some(pem));
    assert_eq!(consortium.raw("users.info", id.as_bytes()).unwrap(), r#"{"user_data":{"t":1}}"#);
    consortium.apply(&single_action("set_user_data", json!({"user_id": id, "user_data": {"t": 2}}))).unwrap();
    assert_eq!(consortium.get("users.info", &id), json!({"user_data": {"t": 2}}));
    consortium.apply(&single_action("remove_user", json!({"user_id": id}))).unwrap();
    assert_eq!(consortium.raw("users.certs", id.as_bytes()), None);
    assert_eq!(consortium.raw("users.info", id.as_bytes()), None);
}

/// Adds an active member with an encryption key and the given recovery role.
fn recovery_member(consortium: &mut Consortium, id: &str, role: &str) {
    consortium.put("members.info", id, &json!({"member_data": {}, "recovery_role": role, "status": "Active"}));
    consortium.put("members.encryption_public_keys", id, &json!("key"));
}

fn reason(result: Result<sandbox::ScriptOutcome, ScriptError>) -> String {
    result.err().unwrap().to_string()
}

#[test]
fn actions_cannot_make_service_unrecoverable() {
    let (mut consortium, _) = consortium();
    recovery_member(&mut consortium, "r", "Participant");
    recovery_member(&mut consortium, "s", "Participant");
    let threshold = |n: u32| single_action("set_recovery_threshold", json!({"recovery_threshold": n}));
    let remove = |id: &str| single_action("remove_member", json!({"member_id": id}));
    let too_few = |n: u32, t: u32| {
        format!("Error: The number of active recovery members ({n}) would be less than the recovery threshold ({t})")
    };
    assert_eq!(reason(consortium.apply(&threshold(3))), too_few(2, 3));
    assert_eq!(consortium.apply(&threshold(2)).unwrap().effects, [Effect::RefreshRecoveryShares]);
    assert_eq!(consortium.get_singleton("service.config"), json!({"recovery_threshold": 2}));
    assert_eq!(consortium.apply(&threshold(2)).unwrap().effects, []);
    assert_eq!(reason(consortium.apply(&remove("r"))), too_few(1, 2));
    consortium.apply(&threshold(1)).unwrap();
    assert_eq!(consortium.apply(&remove("r")).unwrap().effects, [Effect::RekeyLedger]);
    assert_eq!(reason(consortium.apply(&remove("s"))), too_few(0, 1));
    recovery_member(&mut consortium, "o", "Owner");
    assert_eq!(consortium.apply(&remove("s")).unwrap().effects, [Effect::RekeyLedger]);
    assert_eq!(reason(consortium.apply(&remove("o"))), too_few(0, 1));
    consortium.service("WaitingForRecoveryShares", "x");
    assert!(reason(consortium.apply(&threshold(7))).contains("waits for recovery shares"));
}

#[test]
fn default_recovery_threshold_follows_share_holders() {
    let (mut consortium, pem) = consortium();
    let threshold = |consortium: &Consortium| consortium.get_singleton("service.config")["recovery_threshold"].clone();
    consortium.put_singleton("service.config", &json!({"recovery_threshold": 1}));
    consortium.put_singleton("recovery_threshold_follows", &json!(true));
    consortium.service("Opening", &pem);
    for id in ["r", "s", "t"] {
        recovery_member(&mut consortium, id, "Participant");
    }
    consortium.apply(&single_action("transition_service_to_open", json!({"next_service_identity": pem}))).unwrap();
    assert_eq!(threshold(&consortium), 2);
    consortium.service("Open", &pem);
    consortium.apply(&single_action("remove_member", json!({"member_id": "r"}))).unwrap();
    assert_eq!(threshold(&consortium), 2);
    consortium.apply(&single_action("remove_member", json!({"member_id": "s"}))).unwrap();
    assert_eq!(threshold(&consortium), 1);
    // Once members vote on the recovery threshold, it no longer adjusts automatically to the number of share holders,
    // even if the vote sets the current value.
    consortium.apply(&single_action("set_recovery_threshold", json!({"recovery_threshold": 1}))).unwrap();
    assert!(consortium.raw("recovery_threshold_follows", &[0; 8]).is_none());
}

#[test]
fn opening_service_checks_preconditions() {
    let (mut consortium, pem) = consortium();
    let open = |args: Value| single_action("transition_service_to_open", args);
    consortium.service("Opening", &pem);
    assert!(
        reason(consortium.apply(&open(json!({"next_service_identity": pem})))).contains("active recovery members (0)")
    );
    recovery_member(&mut consortium, "r", "Participant");
    let other = certificate().0;
    assert!(reason(consortium.apply(&open(json!({"next_service_identity": other})))).contains("next service identity"));
    let both = open(json!({"next_service_identity": pem, "previous_service_identity": other}));
    assert!(reason(consortium.apply(&both)).contains("must not name a previous"));
    let effect = |previous: Option<String>| Effect::TransitionServiceToOpen { previous, next: pem.clone() };
    let outcome = consortium.apply(&open(json!({"next_service_identity": pem}))).unwrap();
    assert_eq!(outcome.effects, [effect(None)]);
    consortium.service("Recovering", &pem);
    assert!(reason(consortium.apply(&open(json!({"next_service_identity": pem})))).contains("requires the previous"));
    assert!(reason(consortium.apply(&both)).contains("not that of the ledger"));
    consortium.put_singleton("service.previous_service_identity", &json!(other));
    assert_eq!(consortium.apply(&both).unwrap().effects, [effect(Some(other))]);
}

#[test]
fn new_constitution_is_stored_verbatim_and_drops_open_proposals() {
    let (mut consortium, _) = consortium();
    consortium.record("open", &json!([contract("x")]), "Open");
    consortium.record("old", &json!([contract("y")]), "Rejected");
    let text = "// é\nexport function validate(p) {}";
    consortium.apply(&single_action("set_constitution", json!({"constitution": text}))).unwrap();
    assert_eq!(consortium.get_singleton("constitution"), json!(text));
    assert_eq!(consortium.get("proposals_info", "open")["state"], "Dropped");
    assert_eq!(consortium.get("proposals_info", "open")["proposer_id"], "p");
    assert_eq!(consortium.get("proposals_info", "old")["state"], "Rejected");
    assert_eq!(consortium.get("proposals_info", "P")["state"], "Accepted");
}

#[test]
fn contracts_and_their_settings_are_recorded() {
    let (mut consortium, _) = consortium();
    consortium.apply(&json!([contract("c"), document("d")])).unwrap();
    assert_eq!(
        consortium.raw("accepted_contracts", b"c").unwrap(),
        r#"{"data":1,"proposalId":"P","finalVotes":{"a":true}}"#
    );
    assert_eq!(
        consortium.raw("accepted_member_documents", b"d").unwrap(),
        r#"{"data":1,"contractId":"c","proposalId":"P","finalVotes":{"a":true}}"#
    );
    for (name, field, table) in
        [("set_deployment_spec", "spec", "deployment_specs"), ("set_deployment_info", "info", "deployment_info")]
    {
        consortium
            .apply(&single_action(name, json!({"contractId": "c", field: {"data": {"i": 1}, "more": 2}})))
            .unwrap();
        assert_eq!(consortium.raw(table, b"c").unwrap(), r#"{"data":{"i":1}}"#);
    }
    for (what, status) in
        [("logging", "enabled"), ("logging", "disabled"), ("telemetry", "enabled"), ("telemetry", "disabled")]
    {
        let name = format!("set_contract_runtime_options_{}_{what}", status.trim_end_matches('d'));
        consortium.apply(&single_action(&name, json!({"contractId": "c"}))).unwrap();
        assert_eq!(consortium.get(&format!("contracts_{what}_status"), "c"), json!({"status": status}));
    }
}

#[test]
fn options_and_limits_are_recorded() {
    let (mut consortium, _) = consortium();
    let option = "autoapprove-constitution-proposal";
    consortium
        .apply(&single_action("set_cgs_runtime_options", json!({"option": option, "status": "enabled"})))
        .unwrap();
    assert_eq!(consortium.get("cgs_runtime_options", option), json!({"status": "enabled"}));
    let options = json!({"max_heap_bytes": 1, "max_stack_bytes": 2, "max_execution_time_ms": 3});
    consortium.apply(&single_action("set_js_runtime_options", options.clone())).unwrap();
    assert_eq!(consortium.get_singleton("js_runtime_options"), options);
    consortium
        .apply(&single_action(
            "set_service_configuration",
            json!({"recent_cose_proposals_window_size": 7, "recovery_threshold": null}),
        ))
        .unwrap();
    assert_eq!(
        consortium.get_singleton("service.config"),
        json!({"recovery_threshold": 1, "recent_cose_proposals_window_size": 7})
    );
}

#[test]
fn service_actions_become_effects() {
    let (mut consortium, _) = consortium();
    let triggers =
        ["trigger_ledger_chunk", "trigger_snapshot", "trigger_ledger_rekey", "trigger_recovery_shares_refresh"];
    let actions: Vec<_> = triggers.iter().map(|name| json!({"name": name})).collect();
    assert_eq!(
        consortium.apply(&json!(actions)).unwrap().effects,
        [Effect::ChunkLedger, Effect::Snapshot, Effect::RekeyLedger, Effect::RefreshRecoveryShares]
    );
}

#[test]
fn d32_first_decision_by_active_member_marks_consortium_formed() {
    let (mut consortium, _) = consortium();
    let nothing = single_action("assert_service_identity", json!({}));
    let mark = TableWrite {
        table: "public:ccf.gov.cgs_consortium".to_owned(),
        key: SINGLETON_KEY.to_vec(),
        value: Some(br#"{"formed":true}"#.to_vec()),
    };
    assert_eq!(consortium.apply(&nothing).unwrap().writes, [mark]);
    assert_eq!(consortium.apply(&nothing).unwrap().writes, []);
    let mut unformed = Consortium::new();
    unformed.member("o", "Active", json!({"isOperator": true}));
    unformed.member("c", "Accepted", json!({}));
    assert_eq!(unformed.apply(&nothing).unwrap().writes, []);
}
