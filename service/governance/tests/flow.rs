//! End-to-end governance tests with real keys, real script hosts and the bundled constitution. Three members become
//! active, open the service and accept a contract.
//!
//! The test binary starts itself as the script host, so it has its own `main`.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test with its own main: a panic is the failure report"
)]

mod removals;
mod runner;
mod scripts;
mod world;

use std::process::ExitCode;

use serde_json::{Value, json};
use world::{ACCEPT, REJECT, World, action};

fn main() -> ExitCode {
    if std::env::args().nth(1).as_deref() == Some(world::SCRIPT_HOST) {
        return sandbox::script_host_main();
    }
    let tests: [(&str, fn()); 30] = [
        ("three_members_open_service_and_accept_contract", three_members_open_service_and_accept_contract),
        ("contract_is_decided_only_once", contract_is_decided_only_once),
        ("single_rejection_rejects_contract_proposal", single_rejection_rejects_contract_proposal),
        ("d02_applications_are_not_installed_by_vote", scripts::d02_applications_are_not_installed_by_vote),
        ("d03_unusable_constitutions_are_refused", scripts::d03_unusable_constitutions_are_refused),
        ("d04_errors_identify_proposal_defect", d04_errors_identify_proposal_defect),
        ("d05_new_constitution_drops_open_proposals", scripts::d05_new_constitution_drops_open_proposals),
        ("d06_empty_actions_are_refused", d06_empty_actions_are_refused),
        ("apply_can_request_certificates_and_set_keys", scripts::apply_can_request_certificates_and_set_keys),
        ("script_limits_can_be_raised_by_vote", scripts::script_limits_can_be_raised_by_vote),
        ("d18_removed_member_ballot_is_ignored", d18_removed_member_ballot_is_ignored),
        ("d19_failed_apply_is_recorded", d19_failed_apply_is_recorded),
        ("d20_acknowledgement_resolves_waiting_proposals", d20_acknowledgement_resolves_waiting_proposals),
        ("proposals_do_not_wait_for_removed_members", proposals_do_not_wait_for_removed_members),
        ("contracts_do_not_wait_for_withdrawn_invitations", contracts_do_not_wait_for_withdrawn_invitations),
        ("delegation_resolves_open_proposals", delegation_resolves_open_proposals),
        ("d39_scripts_see_request_signing_time", scripts::d39_scripts_see_request_signing_time),
        ("policy_replacement_takes_effect_on_scheduled_date", policy_replacement_takes_effect_on_scheduled_date),
        ("replacing_policy_clears_claims_of_all_evidence_kinds", replacing_policy_clears_claims_of_all_evidence_kinds),
        ("party_continues_under_new_id", party_continues_under_new_id),
        ("contract_waits_seven_days_for_invited_member", contract_waits_seven_days_for_invited_member),
        ("d43_all_others_remove_a_member", removals::all_other_members_remove_member_after_30_days),
        ("d47_no_date_shortens_the_thirty_days", removals::clock_changes_cannot_shorten_waiting_period),
        ("d43_backdated_requests", removals::waiting_period_starts_no_earlier_than_members_last_request),
        ("d43_a_signed_request_ends_the_removal", removals::any_signed_request_by_member_cancels_its_removal),
        (
            "d43_the_data_leave_with_the_member",
            removals::forced_removal_deletes_members_secrets_and_stops_its_contracts,
        ),
        ("d43_two_lost_keys", removals::minority_cannot_start_removal_wait),
        ("d43_the_last_share", removals::all_other_members_jointly_replace_last_share_holder),
        ("d43_the_last_share_but_one", removals::removal_cannot_let_one_member_recover_alone),
        (
            "d41_endless_ballot_is_recorded_and_counts_as_failed",
            scripts::d41_endless_ballot_is_recorded_and_counts_as_failed,
        ),
    ];
    runner::run(&tests)
}

fn set_contract(id: &str, contract: &Value) -> Value {
    json!([action("set_contract", json!({ "contractId": id, "contract": contract }))])
}

fn set_option_action() -> Value {
    json!([action(
        "set_cgs_runtime_options",
        json!({ "option": "autoapprove-constitution-proposal", "status": "disabled" })
    )])
}

fn three_members_open_service_and_accept_contract() {
    let mut world = World::opened();
    world.put_draft("1234", &json!({ "hello": "world" }));
    let draft = world.contract("1234");
    assert_eq!((&draft["state"], &draft["proposalId"]), (&json!("Draft"), &json!("")));
    let proposed = world.propose(0, &set_contract("1234", &draft)).unwrap();
    let id = proposed["proposalId"].as_str().unwrap().to_owned();
    assert_eq!(world.contract("1234")["state"], "Proposed");
    for (index, state) in [(0, "Open"), (1, "Open"), (2, "Accepted")] {
        assert_eq!(world.vote(index, &id, ACCEPT).unwrap()["proposalState"], state);
    }
    let accepted = world.contract("1234");
    assert_eq!((&accepted["state"], &accepted["proposalId"]), (&json!("Accepted"), &json!(id)));
    assert_eq!(accepted["data"], json!({ "hello": "world" }));
    assert_eq!(accepted["finalVotes"].as_array().unwrap().len(), 3);
}

fn contract_is_decided_only_once() {
    let mut world = World::opened();
    let contract = json!({ "data": 1 });
    assert_eq!(world.propose(0, &set_contract("c", &contract)).unwrap()["proposalState"], "Open");
    assert_eq!(world.propose(1, &set_contract("c", &contract)).unwrap()["proposalState"], "Rejected");
}

fn single_rejection_rejects_contract_proposal() {
    let mut world = World::opened();
    let id = world.propose_open(0, &set_contract("c", &json!({ "data": 1 })));
    let rejected = world.vote(1, &id, REJECT).unwrap();
    assert_eq!(rejected["proposalState"], "Rejected");
    assert_eq!(rejected["finalVotes"], json!({ world.member_id(1): false }));
}

fn d04_errors_identify_proposal_defect() {
    let mut world = World::opened();
    for (payload, word) in
        [("nope{", "JSON"), ("{}", "actions"), (r#"{"actions":{}}"#, "actions"), (r#""x""#, "actions")]
    {
        let error = world.propose_raw(0, payload).unwrap_err();
        assert_eq!((error.status, error.code), (400, "ProposalFailedToValidate"));
        assert!(error.message.contains(word), "{error}");
    }
    let error = world.propose(0, &json!([action("no_such_action", json!({}))])).unwrap_err();
    assert_eq!(error.message, "Proposal failed to validate: no_such_action: no such action");
}

fn d06_empty_actions_are_refused() {
    let error = World::opened().propose(0, &json!([])).unwrap_err();
    assert_eq!((error.status, error.code), (400, "ProposalFailedToValidate"));
}

fn d18_removed_member_ballot_is_ignored() {
    let mut world = World::opened();
    let waiting = world.propose_open(0, &set_option_action());
    world.vote(2, &waiting, ACCEPT).unwrap();
    let removal = json!([action("remove_member", json!({ "member_id": world.member_id(2) }))]);
    world.pass(0, &removal, 3);
    world.vote(0, &waiting, ACCEPT).unwrap();
    let accepted = world.vote(1, &waiting, ACCEPT).unwrap();
    assert_eq!(accepted["proposalState"], "Accepted");
    assert_eq!(accepted["finalVotes"].as_object().unwrap().len(), 2);
}

fn d19_failed_apply_is_recorded() {
    let mut world = World::opened();
    let unknown = json!([action("set_member_data", json!({ "member_id": "0".repeat(64), "member_data": {} }))]);
    let id = world.propose_open(0, &unknown);
    world.vote(0, &id, ACCEPT).unwrap();
    world.vote(1, &id, ACCEPT).unwrap();
    let failed = world.vote(2, &id, ACCEPT).unwrap();
    assert_eq!((&failed["proposalState"], &failed["ballotCount"]), (&json!("Failed"), &json!(3)));
    let reason = failed["failure"]["reason"].as_str().unwrap();
    assert!(
        reason.starts_with("Failed to apply(): Error: Member 000") && reason.ends_with(" does not exist"),
        "{reason}"
    );
}

/// An invited member may never respond, and must not block the other members forever.
fn contract_waits_seven_days_for_invited_member() {
    let mut world = World::opened();
    let again = json!([action("set_member", json!({ "cert": world.certificate(2), "member_data": {} }))]);
    world.pass(0, &again, 3);
    let contract = world.propose_open(0, &set_contract("c", &json!({ "data": 1 })));
    world.vote(0, &contract, ACCEPT).unwrap();
    assert_eq!(world.vote(1, &contract, ACCEPT).unwrap()["proposalState"], "Open");
    for (days, expected) in [(6, "Open"), (1, "Accepted")] {
        world.run(days * 86_400);
        let settled = world.resolve_open(0);
        assert!(settled.iter().any(|(id, state)| *id == contract && state == expected), "{settled:?}");
    }
}

fn d20_acknowledgement_resolves_waiting_proposals() {
    let mut world = World::opened();
    let contract = world.propose_open(0, &set_contract("c", &json!({ "data": 1 })));
    world.vote(2, &contract, ACCEPT).unwrap();
    // A `set_member` action for an existing member resets its status to Accepted (invited but not active). A contract
    // needs the votes of Accepted members too.
    let again = json!([action("set_member", json!({ "cert": world.certificate(2), "member_data": {} }))]);
    world.pass(0, &again, 3);
    world.vote(0, &contract, ACCEPT).unwrap();
    assert_eq!(world.vote(1, &contract, ACCEPT).unwrap()["proposalState"], "Open");
    assert_eq!(world.activate(2), [(contract, "Accepted".to_owned())]);
    assert_eq!(world.contract("c")["finalVotes"].as_array().unwrap().len(), 3);
}

/// Two of three members have voted for one proposal of each kind, and the third member is then removed.
fn proposals_do_not_wait_for_removed_members() {
    let about_third = |name: &str, world: &World, mut args: Value| {
        args["member_id"] = world.member_id(2).into();
        json!([action(name, args)])
    };
    let roles = |world: &World, roles: Value| about_third("set_member_data", world, json!({ "member_data": roles }));
    type Change<'a> = &'a dyn Fn(&World) -> Value;
    let changes: [(&str, Change<'_>); 4] = [
        ("removed", &|world| about_third("remove_member", world, json!({}))),
        ("operator", &|world| roles(world, json!({ "isOperator": true }))),
        ("recovery operator", &|world| roles(world, json!({ "isRecoveryOperator": true }))),
        ("contract operator", &|world| roles(world, json!({ "cgsRoles": { "contractOperator": "true" } }))),
    ];
    for (name, change) in changes {
        let mut world = World::opened();
        world.pass(0, &set_contract("old", &json!({ "data": 1 })), 3);
        let open = [
            set_contract("new", &json!({ "data": 1 })),
            json!([action(
                "set_member_document",
                json!({ "documentId": "d", "document": { "contractId": "old", "data": 1 } })
            )]),
            json!([action("set_deployment_spec", json!({ "contractId": "old", "spec": { "data": {} } }))]),
            json!([action(
                "set_clean_room_policy",
                json!({ "contractId": "old", "type": "add", "claims": { "x-ms-sevsnpvm-hostdata": ["ab"] } })
            )]),
            set_option_action(),
        ]
        .map(|actions| {
            let id = world.propose_open(0, &actions);
            for member in 0..2 {
                assert_eq!(world.vote(member, &id, ACCEPT).unwrap()["proposalState"], "Open");
            }
            id
        });
        let change = change(&world);
        world.pass(0, &change, 3);
        assert_eq!(world.resolve_open(2), open.map(|id| (id, "Accepted".to_owned())), "{name}");
        assert_eq!(world.contract("new")["state"], "Accepted", "{name}");
    }
}

fn contracts_do_not_wait_for_withdrawn_invitations() {
    let mut world = World::opened();
    // A `set_member` action for an existing member resets its status to Accepted, the status of a newly invited member.
    let invited = json!([action("set_member", json!({ "cert": world.certificate(2), "member_data": {} }))]);
    world.pass(0, &invited, 3);
    let contract = world.propose_open(0, &set_contract("c", &json!({ "data": 1 })));
    for member in 0..2 {
        world.vote(member, &contract, ACCEPT).unwrap();
    }
    assert_eq!(world.resolve_open(1), [(contract.clone(), "Open".to_owned())]);
    world.pass(0, &json!([action("remove_member", json!({ "member_id": world.member_id(2) }))]), 2);
    assert_eq!(world.resolve_open(1), [(contract, "Accepted".to_owned())]);
}

fn delegation_resolves_open_proposals() {
    let mut world = World::opened();
    world.pass(0, &set_contract("old", &json!({ "data": 1 })), 3);
    let operator = json!({ "cgsRoles": { "contractOperator": "true" } });
    let roles = json!({ "member_id": world.member_id(2), "member_data": operator });
    world.pass(0, &json!([action("set_member_data", roles)]), 3);
    let spec = json!([action("set_deployment_spec", json!({ "contractId": "old", "spec": { "data": {} } }))]);
    let open = world.propose_open(2, &spec);
    let option = json!({ "option": "autoapprove-deploymentspec-proposal", "status": "enabled" });
    world.pass(0, &json!([action("set_cgs_runtime_options", option)]), 2);
    assert_eq!(world.resolve_open(1), [(open, "Accepted".to_owned())]);
}

fn policy_replacement_takes_effect_on_scheduled_date() {
    // 1 June and 1 July 2026.
    let june = 1_780_272_000;
    let july = 1_782_864_000;
    let mut world = World::opened();
    world.pass(0, &set_contract("c", &json!({ "data": 1 })), 3);
    let policy = |more: Value, value: &str| {
        let mut args = json!({ "contractId": "c", "claims": { "x-ms-sevsnpvm-hostdata": value } });
        args.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        json!([action("set_clean_room_policy", args)])
    };
    let claim = |world: &World| world.raw("public:ccf.gov.policies.cleanroom-c", "x-ms-sevsnpvm-hostdata").unwrap();
    let next = |world: &World| world.raw("public:ccf.gov.next_policies", "c");
    let keep = json!([action("keep_clean_room_policy", json!({ "contractId": "c" }))]);
    world.pass(0, &policy(json!({ "type": "add" }), "aa"), 3);
    let later = policy(json!({ "type": "replace", "from": "2026-07-01T00:00:00Z" }), "bb");

    // Before the date on which the clean room policy is scheduled to be replaced, any member can cancel the replacement
    // and keep the current policy.
    world.set_time(june);
    world.pass(0, &later, 3);
    assert_eq!(claim(&world), r#"["aa"]"#);
    let stored: Value = serde_json::from_str(&next(&world).unwrap()).unwrap();
    assert_eq!(stored["claims"], json!({ "x-ms-sevsnpvm-hostdata": ["bb"] }));
    assert_eq!(stored["from"], "2026-07-01T00:00:00Z");
    assert!(world.single("public:cgs.signed_time")["createdAt"].as_i64() >= Some(june));
    assert_eq!(world.propose(2, &keep).unwrap()["proposalState"], "Accepted");
    assert_eq!((claim(&world).as_str(), next(&world)), (r#"["aa"]"#, None));

    // Once the scheduled replacement date is reached, later changes build on the new clean room policy, and no member
    // can keep the previous policy.
    world.set_time(june + 1);
    world.pass(0, &later, 3);
    world.set_time(july);
    let refused = world.propose(2, &keep).unwrap_err();
    assert!(refused.message.contains("was replaced at 2026-07-01T00:00:00Z"), "{refused}");
    world.pass(0, &policy(json!({ "type": "add" }), "cc"), 3);
    assert_eq!((claim(&world).as_str(), next(&world)), (r#"["bb","cc"]"#, None));

    // An immediate replacement supersedes a scheduled replacement.
    world.pass(0, &policy(json!({ "type": "replace", "from": "2026-08-01T00:00:00Z" }), "dd"), 3);
    world.pass(0, &policy(json!({ "type": "replace" }), "ee"), 3);
    assert_eq!((claim(&world).as_str(), next(&world)), (r#"["ee"]"#, None));
}

/// Replacing a policy must remove the claims for every evidence kind. Otherwise, a token could still authorise the
/// workload that was voted out.
fn replacing_policy_clears_claims_of_all_evidence_kinds() {
    let mut world = World::opened();
    world.pass(0, &set_contract("c", &json!({ "data": 1 })), 3);
    let claims = [("snp-caci", "x-ms-sevsnpvm-hostdata"), ("jwt", "oid"), ("snp-cvm", "pcr4")];
    for (at, (kind, claim)) in claims.into_iter().enumerate() {
        let change = if at == 2 { "replace" } else { "add" };
        let args = json!({ "contractId": "c", "type": change, "policyType": kind, "claims": { claim: "aa" } });
        world.pass(0, &json!([action("set_clean_room_policy", args)]), 3);
    }
    let left = claims.map(|(_, claim)| world.raw("public:ccf.gov.policies.cleanroom-c", claim));
    assert_eq!(left, [None, None, Some(r#"["aa"]"#.to_owned())]);
}

fn party_continues_under_new_id() {
    let mut world = World::opened();
    let [first, second, third] = [0, 1, 2].map(|index| world.member_id(index).to_owned());
    let as_member = |id: &str| json!({ "id": id, "idType": "member" });
    let user = json!({ "id": second, "idType": "user" });
    let results = json!({ "reviewers": [second], "needs": 1, "recipients": [as_member(&second), user] });
    let contract = json!({ "data": 1, "terms": { "parties": [first, second], "results": results } });
    world.pass(0, &set_contract("c", &contract), 2);
    let extend = |id: &str, new: &str| {
        json!([action("extend_contract", json!({ "contractId": "c", "parties": [{ "id": id, "newId": new }] }))])
    };
    let terms = |world: &World| world.record("public:ccf.gov.contract_terms", "c");
    let proposal = world.propose_open(0, &extend(&second, &third));
    for (index, state) in [(0, "Open"), (1, "Open"), (2, "Accepted")] {
        assert_eq!(
            world.vote(index, &proposal, ACCEPT).unwrap()["proposalState"],
            state,
            "the new member agrees as well"
        );
    }
    let extended = terms(&world);
    assert_eq!(extended["terms"]["parties"], json!([first, third]));
    assert_eq!(extended["terms"]["results"]["reviewers"], json!([third]));
    assert_eq!(
        extended["terms"]["results"]["recipients"],
        json!([as_member(&third), user]),
        "users have ids of their own"
    );
    assert_eq!(extended["formerParties"], json!({ second.clone(): third }));
    world.pass(0, &extend(&first, &second), 3);
    assert_eq!(terms(&world)["formerParties"], json!({ first.clone(): second }), "an id in use is no former one");
}
