//! Table-driven tests for the `resolve` rules of the built-in constitution.

use serde_json::{Value, json};

use crate::common::consortium::{Consortium, action, contract, document, single_action};

/// Returns a proposal to which no special voting rules apply.
fn ordinary_proposal() -> Value {
    single_action("set_user_data", json!({"user_id": "u", "user_data": {}}))
}

#[test]
fn unanimity_counts_active_voting_members() {
    let mut consortium = Consortium::with_members(&["a", "b", "c"]);
    consortium.member("o", "Active", json!({"isOperator": true}));
    consortium.member("r", "Active", json!({"isRecoveryOperator": true}));
    consortium.member("g", "Active", json!({"cgsRoles": {"cgsOperator": "true"}}));
    consortium.member("k", "Active", json!({"cgsRoles": {"contractOperator": "true"}}));
    consortium.member("i", "Accepted", json!({}));
    for (votes, expected) in [
        ("", "Open"),
        ("a+ b+", "Open"),
        ("a+ b+ c+", "Accepted"),
        ("a+ b+ c-", "Open"),
        ("a+ b+ o+ r+ g+ k+", "Open"),
        ("a+ b+ c+ o- r- g- k- i-", "Accepted"),
        ("a+ b+ i+", "Open"),
        ("a- b- c-", "Open"),
    ] {
        assert_eq!(consortium.resolve("a", &ordinary_proposal(), votes), expected, "{votes}");
    }
}

#[test]
fn contracts_require_votes_of_invited_members() {
    let mut consortium = Consortium::with_members(&["a", "b"]);
    consortium.member("i", "Accepted", json!({}));
    assert_eq!(consortium.resolve("a", &json!([contract("x")]), "a+ b+"), "Open");
    assert_eq!(consortium.resolve("a", &json!([document("x")]), "a+ b+"), "Accepted");
    consortium.member("i", "Accepted", json!({"isOperator": true}));
    assert_eq!(consortium.resolve("a", &json!([contract("x")]), "a+ b+"), "Accepted");
}

#[test]
fn roles_require_exact_values() {
    for data in [
        json!({"isOperator": false}),
        json!({"cgsRoles": {"cgsOperator": true}}),
        json!({"cgsRoles": {"cgsOperator": "True"}}),
        json!({"cgsRoles": null}),
        json!({"cgsRoles": "cgsOperator"}),
        json!({"tenantId": "t"}),
        json!([]),
        Value::Null,
    ] {
        let mut consortium = Consortium::with_members(&["a"]);
        consortium.member("b", "Active", data.clone());
        assert_eq!(consortium.resolve("a", &ordinary_proposal(), "a+"), "Open", "{data} is counted");
        assert_eq!(consortium.resolve("a", &ordinary_proposal(), "a+ b+"), "Accepted", "{data} is counted");
    }
}

#[test]
fn d07_empty_electorate_is_not_unanimous() {
    let mut nobody = Consortium::new();
    assert_eq!(nobody.resolve("p", &ordinary_proposal(), ""), "Open");
    nobody.member("o", "Active", json!({"isRecoveryOperator": true}));
    nobody.member("i", "Accepted", json!({}));
    assert_eq!(nobody.resolve("o", &ordinary_proposal(), "o+ i+"), "Open");
    assert_eq!(nobody.resolve("o", &json!([contract("x")]), "o+"), "Open");
}

#[test]
fn d18_ballots_of_removed_members_are_ignored() {
    let mut consortium = Consortium::with_members(&["a", "b"]);
    assert_eq!(consortium.resolve("a", &ordinary_proposal(), "a+ b+ gone-"), "Accepted");
    assert_eq!(consortium.resolve("a", &ordinary_proposal(), "a+ gone+"), "Open");
    assert_eq!(consortium.resolve("a", &json!([contract("x")]), "a+ b+ gone-"), "Accepted");
    assert_eq!(consortium.resolve("gone", &ordinary_proposal(), "a+ b+"), "Accepted");
}

#[test]
fn d18_removing_member_needs_no_certificate() {
    let mut consortium = Consortium::with_members(&["a", "b"]);
    consortium.member("o", "Active", json!({"isOperator": true}));
    consortium.member("p", "Active", json!({"isOperator": true}));
    let remove = |id: &str| single_action("remove_member", json!({"member_id": id}));
    assert_eq!(consortium.resolve("a", &remove("b"), "a+"), "Open");
    assert_eq!(consortium.resolve("a", &remove("b"), "a+ b+"), "Accepted");
    assert_eq!(consortium.resolve("o", &remove("b"), ""), "Open");
    assert_eq!(consortium.resolve("o", &remove("unknown"), ""), "Open");
    assert_eq!(consortium.resolve("o", &remove("p"), ""), "Accepted");
    assert_eq!(consortium.resolve("a", &remove("p"), ""), "Open");
}

#[test]
fn d20_member_activation_can_complete_decision() {
    let mut consortium = Consortium::with_members(&["a"]);
    consortium.member("i", "Accepted", json!({}));
    let proposal = json!([contract("x")]);
    assert_eq!(consortium.resolve("a", &proposal, "a+"), "Open");
    consortium.member("i", "Active", json!({"isRecoveryOperator": true}));
    assert_eq!(consortium.resolve("a", &proposal, "a+"), "Accepted");
}

#[test]
fn any_member_can_veto_contract_actions() {
    let mut consortium = Consortium::with_members(&["a", "b"]);
    consortium.member("o", "Active", json!({"isOperator": true}));
    consortium.member("i", "Accepted", json!({}));
    for (name, vetoable) in [
        ("set_clean_room_policy", true),
        ("set_deployment_spec", true),
        ("set_deployment_info", true),
        ("set_contract_runtime_options_enable_logging", true),
        ("set_contract_runtime_options_enable_telemetry", true),
        ("set_cgs_runtime_options", false),
        ("set_constitution", false),
        ("set_member", false),
    ] {
        let proposal = single_action(name, json!({"contractId": "x"}));
        let expected = if vetoable { "Rejected" } else { "Open" };
        for vote in ["a-", "o-", "i-", "a+ b-"] {
            assert_eq!(consortium.resolve("a", &proposal, vote), expected, "{name} {vote}");
        }
    }
    for proposal in [json!([contract("x")]), json!([document("x")]), json!([ordinary_proposal()[0], document("x")])] {
        assert_eq!(consortium.resolve("a", &proposal, "a+ b+ o-"), "Rejected");
    }
}

#[test]
fn contracts_cannot_be_mixed_with_other_actions_or_repeated() {
    let mut consortium = Consortium::with_members(&["a"]);
    consortium.put("accepted_contracts", "accepted", &json!({}));
    consortium.record("other", &json!([contract("pending"), contract("pending2")]), "Open");
    consortium.record("old", &json!([contract("withdrawn")]), "Withdrawn");
    consortium.record("failed", &json!([contract("failed")]), "Failed");
    for (actions, expected) in [
        (json!([contract("x")]), "Accepted"),
        (json!([contract("x"), contract("y")]), "Accepted"),
        (json!([contract("x"), ordinary_proposal()[0]]), "Rejected"),
        (json!([document("x"), contract("x")]), "Rejected"),
        (json!([contract("x"), contract("x")]), "Rejected"),
        (json!([contract("accepted")]), "Rejected"),
        (json!([contract("x"), contract("pending2")]), "Rejected"),
        (json!([contract("withdrawn")]), "Accepted"),
        (json!([contract("failed")]), "Accepted"),
    ] {
        assert_eq!(consortium.resolve("a", &actions, "a+"), expected, "{actions}");
    }
    consortium.member("i", "Accepted", json!({}));
    assert_eq!(consortium.resolve("a", &json!([contract("accepted")]), ""), "Rejected", "before any vote");
}

#[test]
fn documents_are_decided_once() {
    let mut consortium = Consortium::with_members(&["a"]);
    consortium.put("accepted_member_documents", "accepted", &json!({}));
    consortium.record("other", &json!([document("pending"), contract("c")]), "Open");
    for (actions, expected) in [
        (json!([document("x"), document("y"), ordinary_proposal()[0]]), "Accepted"),
        (json!([document("x"), document("x")]), "Rejected"),
        (json!([document("accepted")]), "Rejected"),
        (json!([document("pending")]), "Rejected"),
        (json!([document("c")]), "Accepted"),
    ] {
        assert_eq!(consortium.resolve("a", &actions, "a+"), expected, "{actions}");
    }
}

#[test]
fn d05_resolved_proposals_do_not_block_new_ones() {
    let mut consortium = Consortium::with_members(&["a"]);
    for (number, state) in ["Accepted", "Rejected", "Withdrawn", "Failed", "Dropped"].into_iter().enumerate() {
        consortium.record(&format!("old{number}"), &json!([contract("x"), document("x")]), state);
    }
    assert_eq!(consortium.resolve("a", &json!([contract("x")]), "a+"), "Accepted");
    assert_eq!(consortium.resolve("a", &json!([document("x")]), "a+"), "Accepted");
    // Stale entries in the index of open proposals, which refer to resolved or unknown proposals, do not block a new
    // proposal for the same contract.
    for id in ["old0", "old1", "old2", "old3", "old4", "never"] {
        consortium.index(id);
    }
    assert_eq!(consortium.resolve("a", &json!([contract("x")]), "a+"), "Accepted");
}

/// Adds old proposals whose total size exceeds a script's read limit.
fn add_long_history(consortium: &mut Consortium) {
    let ballot = "x".repeat(1 << 20);
    for number in 0..40 {
        let info = json!({"ballots": {"a": ballot}, "proposer_id": "p", "state": "Rejected"});
        consortium.put("proposals_info", &format!("old{number}"), &info);
    }
}

#[test]
fn d05_decisions_work_with_long_history() {
    let mut consortium = Consortium::with_members(&["a"]);
    add_long_history(&mut consortium);
    consortium.record("other", &json!([contract("y")]), "Open");
    assert_eq!(consortium.resolve("a", &json!([contract("x")]), "a+"), "Accepted");
    assert_eq!(consortium.resolve("a", &json!([contract("y")]), "a+"), "Rejected");
    consortium.apply(&single_action("set_constitution", json!({"constitution": "x"}))).unwrap();
    assert_eq!(consortium.get("proposals_info", "other")["state"], "Dropped");
}

#[test]
fn disabling_option_requires_no_vote() {
    let mut consortium = Consortium::with_members(&["a", "b"]);
    let off =
        |option: &str| action(&format!("set_contract_runtime_options_disable_{option}"), json!({"contractId": "x"}));
    let on = action("set_contract_runtime_options_enable_logging", json!({"contractId": "x"}));
    assert_eq!(consortium.resolve("a", &json!([off("logging"), off("telemetry")]), ""), "Accepted");
    assert_eq!(consortium.resolve("a", &json!([off("logging"), on]), ""), "Open");
}

#[test]
fn d06_proposal_without_actions_is_never_accepted() {
    let mut consortium = Consortium::with_members(&["a"]);
    consortium.member("o", "Active", json!({"isOperator": true}));
    consortium.member("g", "Active", json!({"cgsRoles": {"cgsOperator": "true", "contractOperator": "true"}}));
    for proposer in ["a", "o", "g"] {
        assert_eq!(consortium.resolve(proposer, &json!([]), ""), "Open");
    }
}

#[test]
fn d32_applications_cannot_be_installed() {
    let mut consortium = Consortium::with_members(&["a"]);
    consortium.member("g", "Active", json!({"cgsRoles": {"cgsOperator": "true"}}));
    consortium.enable("autoapprove-jsapp-proposal");
    assert_eq!(consortium.resolve("g", &single_action("set_js_app", json!({})), ""), "Open");
}

#[test]
fn contract_operator_cannot_admit_trusted_host_alone() {
    let mut consortium = Consortium::with_members(&["a"]);
    consortium.member("g", "Active", json!({"cgsRoles": {"contractOperator": "true"}}));
    consortium.enable("autoapprove-cleanroompolicy-proposal");
    for (change, expected) in [("add", "Open"), ("replace", "Open"), ("remove", "Accepted")] {
        let args = json!({"contractId": "x", "type": change, "policyType": "trusted-host"});
        let proposal = single_action("set_clean_room_policy", args);
        assert_eq!(consortium.resolve("g", &proposal, ""), expected, "{change}");
    }
}

#[test]
fn delegated_decisions_need_role_and_option() {
    let cases = [
        ("cgsOperator", "set_constitution", "autoapprove-constitution-proposal"),
        ("contractOperator", "set_deployment_spec", "autoapprove-deploymentspec-proposal"),
        ("contractOperator", "set_deployment_info", "autoapprove-deploymentinfo-proposal"),
        ("contractOperator", "set_clean_room_policy", "autoapprove-cleanroompolicy-proposal"),
    ];
    for (role, name, option) in cases {
        let mut consortium = Consortium::with_members(&["a"]);
        consortium.member("g", "Active", json!({"cgsRoles": {role: "true"}}));
        consortium.member("o", "Active", json!({"isOperator": true}));
        let proposal = single_action(name, json!({"contractId": "x"}));
        let mixed = json!([proposal[0], ordinary_proposal()[0]]);
        assert_eq!(consortium.resolve("g", &proposal, ""), "Open", "{name}: option disabled");
        consortium.enable(option);
        assert_eq!(consortium.resolve("g", &proposal, ""), "Accepted", "{name}");
        assert_eq!(consortium.resolve("g", &mixed, ""), "Open", "{name}: with something else");
        assert_eq!(consortium.resolve("a", &proposal, ""), "Open", "{name}: by a member without the role");
        assert_eq!(consortium.resolve("o", &proposal, ""), "Open", "{name}: by an operator");
        consortium.put("cgs_runtime_options", option, &json!({"status": "disabled"}));
        assert_eq!(consortium.resolve("g", &proposal, ""), "Open", "{name}: option disabled again");
    }
}

#[test]
fn veto_overrides_delegated_decision() {
    let mut consortium = Consortium::with_members(&["a"]);
    consortium.member("g", "Active", json!({"cgsRoles": {"contractOperator": "true"}}));
    consortium.enable("autoapprove-deploymentspec-proposal");
    let proposal = single_action("set_deployment_spec", json!({"contractId": "x"}));
    assert_eq!(consortium.resolve("g", &proposal, "a-"), "Rejected");
}
