//! Tests operator permissions (D32) in the built-in constitution.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::common::{
    consortium::{Consortium, action, certificate, single_action},
    operated::{
        CPU, Case, NODE, STATES, TRUSTED, WRONG_HOST_DATA_NODE, WRONG_MEASUREMENT_NODE, admit, bundle, cases,
        consortium_with_operator, member, member_data, remove_uvm, set_member, tcb, threshold, uvm,
    },
};

#[test]
fn d32_operators_decide_routine_actions_alone() {
    let mut before = consortium_with_operator();
    let mut after = consortium_with_operator();
    after.member("c", "Active", json!({}));
    let word = |alone: bool| if alone { "Accepted" } else { "Open" };
    for (action, alone_before, alone_after) in cases() {
        let proposal = json!([action]);
        assert_eq!(before.resolve("o", &proposal, "o+"), word(alone_before), "before: {proposal}");
        assert_eq!(before.resolve("r", &proposal, "r+"), "Open", "recovery operator: {proposal}");
        assert_eq!(after.resolve("o", &proposal, "o+"), word(alone_after), "after: {proposal}");
        assert_eq!(after.resolve("c", &proposal, ""), "Open", "counted member alone: {proposal}");
        assert_eq!(after.resolve("o", &proposal, "c+"), "Accepted", "unanimity: {proposal}");
    }
}

#[test]
fn d32_operator_rights_are_independent_of_service_status() {
    let mut consortium = consortium_with_operator();
    consortium.member("c", "Active", json!({}));
    for state in STATES {
        consortium.service(state, "x");
        for (action, _, alone) in cases() {
            let expected = if alone { "Accepted" } else { "Open" };
            assert_eq!(consortium.resolve("o", &json!([action]), "o+ r+"), expected, "{state}: {action}");
        }
    }
}

#[test]
fn d32_one_privileged_action_requires_vote_on_whole_proposal() {
    let mut consortium = consortium_with_operator();
    consortium.member("c", "Active", json!({}));
    let (lawful, unlawful): (Vec<_>, Vec<_>) = cases().into_iter().partition(|(_, _, alone)| *alone);
    let all = |cases: &[Case]| cases.iter().map(|(action, _, _)| action.clone()).collect::<Vec<_>>();
    assert_eq!(consortium.resolve("o", &json!(all(&lawful)), ""), "Accepted");
    for action in all(&unlawful) {
        for proposal in [json!([lawful[0].0, action]), json!([action, lawful[0].0])] {
            assert_eq!(consortium.resolve("o", &proposal, ""), "Open", "{proposal}");
        }
    }
}

#[test]
fn d32_removing_and_re_adding_does_not_bypass_vote() {
    let mut consortium = consortium_with_operator();
    consortium.member("c", "Active", json!({}));
    consortium.service("Open", "x");
    // A proposal's actions are compared with the state before the proposal. An operator can therefore remove a UVM
    // endorsement and add it back in one proposal without a vote, if it is unchanged or stricter.
    let steps = |second: Value| json!([remove_uvm("did:known", "feed"), second]);
    assert_eq!(consortium.resolve("o", &steps(uvm("did:known", "feed", "99")), ""), "Open");
    assert_eq!(consortium.resolve("o", &steps(uvm("did:known", "feed", "100")), ""), "Accepted");
    let raise_first = json!([uvm("did:known", "feed", "200"), uvm("did:known", "feed", "100")]);
    assert_eq!(consortium.resolve("o", &raise_first, ""), "Accepted");
    // Once a previous proposal has removed the UVM endorsement, adding it back requires a vote.
    consortium.apply(&json!([remove_uvm("did:known", "feed")])).unwrap();
    assert_eq!(consortium.resolve("o", &json!([uvm("did:known", "feed", "100")]), ""), "Open");
    assert_eq!(consortium.resolve("o", &json!([uvm("did:known", "feed", "101")]), ""), "Open");
    consortium.apply(&single_action("remove_ca_cert_bundle", json!({"name": "bundle"}))).unwrap();
    assert_eq!(consortium.resolve("o", &json!([bundle("bundle", "PEM")]), ""), "Open");
    consortium.apply(&single_action("remove_snp_minimum_tcb_version", json!({"cpuid": CPU}))).unwrap();
    assert_eq!(consortium.resolve("o", &json!([tcb(CPU, "ffffffffffffffff")]), ""), "Open");
}

#[test]
fn d32_operators_cannot_lower_minimum_version() {
    let mut consortium = consortium_with_operator();
    consortium.member("c", "Active", json!({}));
    consortium.service("Opening", "x");
    consortium.apply(&json!([uvm("did:known", "feed", "200"), threshold(3)])).unwrap();
    for action in [uvm("did:known", "feed", "199"), threshold(2)] {
        assert_eq!(consortium.resolve("o", &json!([action]), ""), "Open", "{action}");
    }
    for action in [uvm("did:known", "feed", "200"), threshold(3)] {
        assert_eq!(consortium.resolve("o", &json!([action]), ""), "Accepted", "{action}");
    }
}

#[test]
fn d32_only_widening_policy_drops_other_proposals() {
    let mut consortium = consortium_with_operator();
    consortium.member("c", "Active", json!({}));
    let state = |consortium: &Consortium| consortium.get("proposals_info", "theirs")["state"].clone();
    consortium.record("theirs", &single_action("set_user_data", json!({})), "Open");
    // Removing an endorsement and adding it back does not widen the join policy, which is compared with the state
    // before the proposal. Otherwise an operator could drop other members' proposals at will.
    consortium.apply(&json!([remove_uvm("did:known", "feed"), uvm("did:known", "feed", "100")])).unwrap();
    assert_eq!(state(&consortium), "Open");
    consortium.apply(&json!([uvm("did:known", "feed", "200"), remove_uvm("did:known", "feed")])).unwrap();
    assert_eq!(state(&consortium), "Open");
    consortium.apply(&json!([uvm("did:known", "feed", "200")])).unwrap();
    assert_eq!(state(&consortium), "Dropped");
}

#[test]
fn d32_nodes_are_checked_against_current_join_policy() {
    let mut consortium = consortium_with_operator();
    consortium.member("c", "Active", json!({}));
    assert_eq!(consortium.resolve("o", &json!([admit(NODE)]), ""), "Accepted");
    consortium.put("nodes.virtual.measurements", "measurement", &json!("Retired"));
    assert_eq!(consortium.resolve("o", &json!([admit(NODE)]), ""), "Open");
    assert_eq!(consortium.resolve("o", &json!([admit(NODE)]), "c+"), "Accepted");
}

#[test]
fn d32_operator_cannot_admit_node_without_attested_claims() {
    let mut consortium = consortium_with_operator();
    consortium.member("c", "Active", json!({}));
    consortium.put("nodes.virtual.measurements", "undefined", &json!("AllowedToJoin"));
    for claims in [
        Value::Null,
        json!({}),
        json!({"platform": "virtual"}),
        json!({"platform": "snp"}),
        json!({"platform": "sgx", "measurement": "measurement", "host_data": "host data"}),
    ] {
        consortium.put("nodes.claims", NODE, &claims);
        assert_eq!(consortium.resolve("o", &json!([admit(NODE)]), ""), "Open", "{claims}");
    }
}

#[test]
fn d32_snp_nodes_are_checked_claim_by_claim() {
    let measurement = "ab".repeat(48);
    let host_data = "cd".repeat(32);
    let claims = json!({
        "cpuid": CPU,
        "host_data": host_data,
        "measurement": measurement,
        "platform": "snp",
        "tcb_version": "d315000000000004",
        "uvm_endorsement": {"did": "did:known", "feed": "feed", "svn": "100"},
    });
    let mut consortium = consortium_with_operator();
    consortium.member("c", "Active", json!({}));
    consortium.put("nodes.snp.host_data", &host_data, &json!(""));
    let admits = |consortium: &mut Consortium, claims: &Value| {
        consortium.put("nodes.claims", NODE, claims);
        consortium.resolve("o", &json!([admit(NODE)]), "") == "Accepted"
    };
    assert!(admits(&mut consortium, &claims));
    for (pointer, other) in [
        ("/cpuid", json!("00a00f11")),
        ("/host_data", json!("ef".repeat(32))),
        ("/tcb_version", json!("d315000000000003")),
        ("/tcb_version", Value::Null),
        ("/uvm_endorsement/did", json!("did:other")),
        ("/uvm_endorsement/feed", json!("constructor")),
        ("/uvm_endorsement/svn", json!("99")),
    ] {
        let mut changed = claims.clone();
        *changed.pointer_mut(pointer).unwrap() = other;
        assert!(!admits(&mut consortium, &changed), "{changed}");
    }
    // A node with an allowed measurement needs no UVM endorsement.
    let mut plain = claims;
    plain.as_object_mut().unwrap().remove("uvm_endorsement");
    assert!(!admits(&mut consortium, &plain));
    consortium.put("nodes.snp.measurements", &measurement, &json!("AllowedToJoin"));
    assert!(admits(&mut consortium, &plain));
}

#[test]
fn d32_consortium_stays_formed_without_active_members() {
    let mut consortium = consortium_with_operator();
    consortium.member("c", "Active", json!({}));
    let grant = json!([member(json!({"isOperator": true}))]);
    assert_eq!(consortium.resolve("o", &grant, ""), "Open");
    consortium.apply(&single_action("set_user_data", json!({"user_id": "u"}))).unwrap();
    consortium.member("c", "Accepted", json!({}));
    assert_eq!(consortium.resolve("o", &grant, ""), "Open", "while the only member confirms a new state");
}

/// The consortium still counts as formed after a vote removes its only active member or changes that member's role.
#[test]
fn d32_consortium_stays_formed_after_last_member_leaves() {
    let (pem, id) = certificate();
    let set = |data: Value| single_action("set_member", json!({"cert": pem, "member_data": data}));
    for last in [
        set(json!({})),
        set(json!({"isOperator": true})),
        single_action("remove_member", json!({"member_id": id})),
        json!([member_data(&id, json!({"isOperator": true}))]),
    ] {
        let mut consortium = consortium_with_operator();
        consortium.member(&id, "Active", json!({}));
        consortium.service("Opening", &pem);
        consortium.apply(&last).unwrap();
        for (action, _, alone) in cases() {
            let expected = if alone { "Accepted" } else { "Open" };
            assert_eq!(consortium.resolve("o", &json!([action]), ""), expected, "{last}: {action}");
        }
    }
}

/// Before the consortium is formed, an operator can add and remove operators. It must not be able to turn an invited
/// voter or share holder into an operator, because it could then remove that member.
#[test]
fn d32_operators_cannot_make_invited_members_operators() {
    let operator = json!({"isOperator": true});
    for (known, alone) in [
        (None, "Accepted"),
        (Some(operator.clone()), "Accepted"),
        (Some(json!({})), "Open"),
        (Some(json!({"isRecoveryOperator": true})), "Open"),
        (Some(json!({"cgsRoles": {"contractOperator": "true"}})), "Open"),
    ] {
        let mut consortium = consortium_with_operator();
        let (pem, id) = certificate();
        if let Some(data) = &known {
            consortium.member(&id, "Accepted", data.clone());
        }
        let set = set_member(&pem, operator.clone());
        assert_eq!(consortium.resolve("o", &json!([set]), ""), alone, "{known:?}");
        let removed = action("remove_member", json!({"member_id": id}));
        let expected = if known == Some(operator.clone()) { "Accepted" } else { "Open" };
        assert_eq!(consortium.resolve("o", &json!([set, removed]), ""), expected, "{known:?}");
    }
}

/// If a proposal's actions require different roles, no single role covers the proposal, so it needs a vote.
#[test]
fn d32_rights_of_several_roles_are_not_combined() {
    let mut consortium = consortium_with_operator();
    consortium.member("c", "Active", json!({}));
    let roles = json!({"cgsOperator": "true", "contractOperator": "true"});
    consortium.member("o", "Active", json!({"isOperator": true, "cgsRoles": roles}));
    consortium.enable("autoapprove-constitution-proposal");
    consortium.enable("autoapprove-deploymentspec-proposal");
    let alone = [
        action("trigger_snapshot", Value::Null),
        action("set_constitution", json!({"constitution": "x"})),
        action("set_deployment_spec", json!({"contractId": "1", "spec": {"data": 1}})),
    ];
    for (at, one) in alone.iter().enumerate() {
        assert_eq!(consortium.resolve("o", &json!([one]), ""), "Accepted", "{one}");
        for other in alone.iter().skip(at + 1) {
            assert_eq!(consortium.resolve("o", &json!([one, other]), ""), "Open", "{one} {other}");
            assert_eq!(consortium.resolve("o", &json!([other, one]), "o+ r+"), "Open", "{one} {other}");
        }
    }
}

/// A new constitution needs a yes from every voting member, and there must be at least one. This holds for every
/// proposer and every service status.
#[test]
fn d07_new_constitution_needs_all_members_in_every_status() {
    let rules = single_action("set_constitution", json!({"constitution": "x"}));
    for state in STATES {
        let mut consortium = consortium_with_operator();
        consortium.member("d", "Accepted", json!({}));
        consortium.member("g", "Active", json!({"cgsRoles": {"cgsOperator": "true"}}));
        consortium.service(state, "x");
        for proposer in ["o", "r", "g"] {
            assert_eq!(
                consortium.resolve(proposer, &rules, "o+ r+ g+ c+ d+"),
                "Open",
                "no active voting member: {state}"
            );
        }
        consortium.member("c", "Active", json!({}));
        consortium.member("d", "Active", json!({}));
        for proposer in ["o", "r", "g", "c"] {
            assert_eq!(consortium.resolve(proposer, &rules, "o+ r+ g+ c+"), "Open", "{proposer}: {state}");
            assert_eq!(consortium.resolve(proposer, &rules, "o+ r+ g+ c+ d-"), "Open", "{proposer}: {state}");
            assert_eq!(consortium.resolve(proposer, &rules, "o- r- g- c+ d+"), "Accepted", "{proposer}: {state}");
        }
        consortium.enable("autoapprove-constitution-proposal");
        for (proposer, expected) in [("o", "Open"), ("r", "Open"), ("c", "Open"), ("g", "Accepted")] {
            assert_eq!(consortium.resolve(proposer, &rules, "c- d-"), expected, "delegated, {proposer}: {state}");
        }
    }
}

/// Trust settings that an operator must never widen.
struct TrustSettings {
    feeds: BTreeMap<String, u64>,
    minimums: BTreeMap<String, String>,
    threshold: u64,
    /// Records that an operator can remove but not add or change: CA bundles, issuers, members, measurements and host
    /// data.
    records: BTreeSet<(String, Vec<u8>, Vec<u8>)>,
}

/// Tables in which an operator can only remove records.
const REMOVE_ONLY: [&str; 9] = [
    "constitution",
    "cgs_runtime_options",
    "jwt.issuers",
    "members.certs",
    "members.info",
    "nodes.snp.host_data",
    "nodes.snp.measurements",
    "nodes.virtual.measurements",
    "tls.ca_cert_bundles",
];

impl TrustSettings {
    fn from_consortium(consortium: &Consortium) -> Self {
        let table =
            |name: &str| consortium.tables.0.get(&format!("public:ccf.gov.{name}")).cloned().unwrap_or_default();
        let parse = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).unwrap();
        let mut feeds = BTreeMap::new();
        for (did, record) in table("nodes.snp.uvm_endorsements") {
            for (feed, minimum) in parse(&record).as_object().unwrap() {
                let name = format!("{} {feed}", String::from_utf8_lossy(&did));
                feeds.insert(name, minimum["svn"].as_str().unwrap().parse().unwrap());
            }
        }
        let minimum = |(cpuid, record): (Vec<u8>, Vec<u8>)| {
            (String::from_utf8(cpuid).unwrap(), parse(&record)["hexstring"].as_str().unwrap().to_owned())
        };
        let records =
            |name: &str| table(name).into_iter().map(|(key, value)| (name.to_owned(), key, value)).collect::<Vec<_>>();
        Self {
            feeds,
            minimums: table("nodes.snp.tcb_versions").into_iter().map(minimum).collect(),
            threshold: consortium.get_singleton("service.config")["recovery_threshold"].as_u64().unwrap(),
            records: REMOVE_ONLY.iter().flat_map(|name| records(name)).collect(),
        }
    }

    /// Returns whether no setting is more permissive than in `before`.
    fn is_within(&self, before: &Self) -> bool {
        let bytes =
            |hex: &str| (0..8).map(|at| u8::from_str_radix(&hex[2 * at..2 * at + 2], 16).unwrap()).collect::<Vec<_>>();
        let not_below =
            |now: &str, before: &str| bytes(now).iter().zip(bytes(before)).all(|(now, before)| *now >= before);
        self.threshold >= before.threshold
            && self.feeds.iter().all(|(name, svn)| before.feeds.get(name).is_some_and(|least| svn >= least))
            && self.minimums.len() == before.minimums.len()
            && self
                .minimums
                .iter()
                .all(|(cpuid, now)| before.minimums.get(cpuid).is_some_and(|least| not_below(now, least)))
            && self.records.is_subset(&before.records)
    }
}

fn trusted_nodes(consortium: &Consortium) -> Vec<&str> {
    let nodes = [NODE, WRONG_HOST_DATA_NODE, WRONG_MEASUREMENT_NODE, TRUSTED].into_iter();
    nodes.filter(|id| consortium.get("nodes.info", id)["status"] == "Trusted").collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    /// Runs random sequences of operator proposals in every service status. Proposals accepted without a member vote
    /// must not widen any trust setting, admit a node that violates the join policy, or drop another member's proposal.
    #[test]
    fn d32_no_sequence_of_operator_proposals_widens_trust(
        state in prop::sample::select(STATES.to_vec()),
        proposals in prop::collection::vec(
            prop::collection::vec(prop::sample::select(cases()), 1..4), 1..25),
    ) {
        let mut consortium = consortium_with_operator();
        consortium.member("c", "Active", json!({}));
        consortium.service(state, "x");
        consortium.record("theirs", &single_action("set_user_data", json!({})), "Open");
        let mut before = TrustSettings::from_consortium(&consortium);
        for proposal in proposals {
            let actions = json!(proposal.into_iter().map(|(action, _, _)| action).collect::<Vec<_>>());
            if consortium.resolve("o", &actions, "o+ r+") != "Accepted" {
                continue;
            }
            // A failed `apply` changes nothing, so its error does not matter here.
            let _failed = consortium.apply(&actions).is_err();
            let now = TrustSettings::from_consortium(&consortium);
            prop_assert!(now.is_within(&before), "{actions}");
            prop_assert!(trusted_nodes(&consortium).iter().all(|id| [NODE, TRUSTED].contains(id)), "{actions}");
            prop_assert_eq!(&consortium.get("proposals_info", "theirs")["state"], "Open", "{}", actions);
            before = now;
        }
    }
}
