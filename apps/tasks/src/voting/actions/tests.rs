use serde_json::json;

use super::*;

fn describe(actions: &[(&str, Value)]) -> String {
    let actions: Vec<Action> = actions.iter().map(|(name, args)| Action::new(name, args.clone())).collect();
    request(&actions, &Names::default()).to_string()
}

/// A misspelt argument name in a template would be rendered as `?` in every proposal.
#[test]
fn phrase_templates_use_only_valid_action_arguments() {
    let rules: String = sandbox::DEFAULT_CONSTITUTION_FILES
        .iter()
        .filter(|(file, _)| *file != "actions.js")
        .map(|(_, text)| *text)
        .collect();
    assert!(protocol::shipped_actions().len() >= 70);
    for (name, action) in protocol::shipped_actions() {
        for template in action.phrase.all().iter().chain(&action.replaces) {
            assert_eq!(template.matches('{').count(), template.matches('}').count(), "{name}: {template}");
            for field in arguments_in(template).flat_map(|argument| argument.split('.')) {
                let is_of_members = ["identifier", "name"].contains(&field);
                assert!(is_of_members || rules.contains(field), "{name}: {template}");
            }
        }
    }
}

#[test]
fn display_wording_keeps_arguments_of_default_phrase() {
    let shipped: Vec<&String> = protocol::shipped_actions()
        .values()
        .flat_map(|action| action.phrase.all().iter().chain(&action.replaces))
        .collect();
    for (template, wording) in &*WORDING {
        assert!(shipped.contains(&template), "{template}");
        assert!(arguments_in(template).eq(arguments_in(wording)), "{wording}");
    }
    assert_eq!(
        describe(&[("enable_ca", json!({"contractId": "trial"}))]),
        "issue certificates to clean rooms for trial"
    );
}

#[test]
fn actions_overwriting_same_value_are_detected() {
    let action = |name: &str, arguments| Action::new(name, arguments);
    let set = action("set_ca_cert_bundle", json!({"name": "roots", "cert_bundle": "PEM"}));
    let remove = action("remove_ca_cert_bundle", json!({"name": "roots"}));
    let other = action("set_ca_cert_bundle", json!({"name": "other", "cert_bundle": "PEM"}));
    let member = action("set_member_data", json!({"member_id": "roots", "member_data": {}}));
    let rules = action("set_constitution", json!({"constitution": ""}));
    assert!(replace_same_value(&set, &remove));
    for different in [&other, &member, &rules] {
        assert!(!replace_same_value(&set, different));
    }
    assert!(!replace_same_value(&rules, &rules));
    let value = |action| replaced_value(action, &Names::default()).map(|value| value.to_string());
    assert_eq!(value(&set).as_deref(), Some("the CA bundle roots"));
    assert_eq!(value(&rules), None);
}

#[test]
fn request_phrase_includes_action_subject() {
    for (name, args, phrase) in [
        ("remove_member", json!({"member_id": "ab".repeat(32)}), "remove the member abababababab"),
        ("set_member", json!({"cert": "…", "member_data": {"identifier": "cedar"}}), "admit the member cedar"),
        ("set_member", json!({"cert": "…"}), "admit a member"),
        ("set_contract", json!({"contractId": "b", "contract": {"data": 1}}), "agree on the contract b"),
        (
            "set_contract",
            json!({"contractId": "b", "contract": {"terms": {"replaces": "a"}}}),
            "replace the contract a with b",
        ),
        (
            "set_clean_room_policy",
            json!({"contractId": "b", "type": "replace", "from": "2027-06-30T00:00:00Z"}),
            "replace the attestation policy for b starting on 30 June 2027",
        ),
        (
            "set_clean_room_policy",
            json!({"contractId": "b", "type": "add", "claims": {"trusted-host-operator": ["61f7 birch"]}}),
            "admit a trusted host to the contract b",
        ),
        (
            "set_clean_room_policy",
            json!({"contractId": "b", "type": "add", "claims": {"trusted-host-operator": "61f7 birch", "other": 1}}),
            "add claims to the attestation policy for b",
        ),
        (
            "set_recovery_threshold",
            json!({"recovery_threshold": 2}),
            "require 2 recovery shares to recover the service",
        ),
        (
            "extend_contract",
            json!({"contractId": "a", "validUntil": "2027-06-30T12:30:00Z"}),
            "extend the contract a until 2027-06-30 12:30 UTC",
        ),
        (
            "extend_contract",
            json!({"contractId": "a", "budgets": [{"name": "privacy", "most": 9000}]}),
            "increase privacy to 9 in the contract a",
        ),
        (
            "extend_contract",
            json!({"contractId": "a", "validUntil": "2027-07-01T00:00:00Z"}),
            "extend the contract a until 30 June 2027",
        ),
        ("of_tomorrow", json!({}), "run the action of_tomorrow"),
        ("remove_node", json!(null), "remove the node ?"),
    ] {
        assert_eq!(describe(&[(name, args)]), phrase);
    }
}

#[test]
fn whole_policy_with_several_kinds_of_evidence_is_one_replacement() {
    let change = |contract: &str, change: &str| {
        let claims = json!({"trusted-host-operator": ["61f7 birch"]});
        ("set_clean_room_policy", json!({"contractId": contract, "type": change, "claims": claims}))
    };
    let condition = ("assert_service_identity", json!({}));
    let replacement = "replace the attestation policy for a";
    assert_eq!(describe(&[change("a", "replace"), change("a", "add"), condition]), replacement);
    assert!(describe(&[change("a", "replace"), change("b", "add")]).ends_with("trusted host to the contract b"));
}

#[test]
fn several_actions_are_summarised() {
    let of = |id: &str| json!({"contractId": id});
    assert_eq!(
        describe(&[("set_deployment_spec", of("a")), ("set_contract", of("a")), ("set_clean_room_policy", of("a"))]),
        "agree on the contract a, with its deployment and policy"
    );
    let deployment = ["enable_ca", "set_deployment_spec", "set_deployment_info", "set_clean_room_policy"];
    let mut actions: Vec<(&str, Value)> = deployment.map(|name| (name, of("a"))).into();
    actions.push(("enable_signing", json!({"kid": "k"})));
    assert_eq!(
        describe(&actions),
        "change the certificates, deployment and policy of a and let clean rooms request signatures"
    );
    let guard = ("assert_service_identity", json!({"service_identity": "PEM"}));
    assert_eq!(describe(&[guard.clone(), ("trigger_snapshot", json!(null))]), "write a snapshot");
    assert_eq!(describe(&[guard]), "confirm the service identity");
    let nodes = ["a", "a", "b", "c", "d"].map(|id| ("remove_node", json!({"node_id": id})));
    assert_eq!(describe(&nodes[..3]), "remove the node a and remove the node b");
    assert_eq!(describe(&nodes), "remove the node a, remove the node b, and make 2 more changes");
    assert_eq!(describe(&[]), "make no changes");
}

#[test]
fn invalid_time_is_treated_as_party_supplied_name() {
    let action = Action::new("extend_contract", json!({"contractId": "a", "validUntil": "noon"}));
    let phrase = request(&[action], &Names::default());
    assert_eq!(phrase.parts().last(), Some(&crate::Part::Name("noon".into())));
}

#[test]
fn party_supplied_names_are_separate_truncated_parts() {
    let action = Action::new("set_contract", json!({"contractId": "x".repeat(100)}));
    let phrase = request(&[action], &Names::default()).capitalized();
    let name = format!("{}…", "x".repeat(60));
    assert_eq!(phrase.parts(), [crate::Part::Text("Agree on the contract ".into()), crate::Part::Name(name)]);
}
