//! Tests plans against a mock service that accepts proposals immediately, including with randomly generated consortium
//! files.

use std::collections::{BTreeMap, BTreeSet};

use client::{Proposal, TermsStatus};
use proptest::{collection::vec, prelude::*, sample::subsequence};

use super::*;
use crate::{
    consortium::{CurrentContract, WantedContract, WantedDocument, WantedIssuer},
    policies::change::PolicyChange,
};

const NAMES: [&str; 3] = ["ada", "birch", "cedar"];
const HOST_DATA: &str = "x-ms-sevsnpvm-hostdata";

fn record<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

/// Returns the state of a service without members.
fn empty() -> CurrentState {
    CurrentState {
        members: Vec::new(),
        recovery_threshold: 1,
        issuers: record(json!({})),
        audiences: BTreeMap::new(),
        contracts: BTreeMap::new(),
        documents: BTreeMap::new(),
        proposals: Vec::new(),
    }
}

fn member(name: &str) -> WantedMember {
    let data = json!({ "cert": name, "member_data": { "identifier": name } });
    WantedMember { name: name.to_owned(), id: name.to_owned(), admission: Some(Action::new("set_member", data)) }
}

fn contract(id: &str, text: &str, terms: Value) -> WantedContract {
    WantedContract {
        id: id.to_owned(),
        data: text.into(),
        purpose: None,
        terms: Some(terms),
        allows_unreviewed: true,
        policy: Vec::new(),
        next_policy: None,
        options: Vec::new(),
    }
}

fn policy(host_data: &[&str]) -> Vec<PolicyChange> {
    vec![PolicyChange::read(Map::from_iter([(HOST_DATA.to_owned(), json!(host_data))]), "snp-caci").unwrap()]
}

/// Returns a consortium with members, an issuer and one contract, including its policy, option and document.
fn sample() -> Consortium {
    let terms = json!({"parties": ["birch", "ada"], "validUntil": "2028-01-01T00:00:00Z", "limits": [{"kind": "token", "most": 5}]});
    Consortium {
        members: NAMES.map(member).into(),
        issuers: vec![WantedIssuer {
            url: "https://login.example".into(),
            bundle: Some(("roots".into(), "PEM".into())),
            auto_refresh: true,
            keys: None,
            audiences: Some(vec!["api://cgs".into()]),
        }],
        contracts: vec![WantedContract {
            policy: policy(&["aa"]),
            options: vec!["logging".into()],
            ..contract("trial", "one\n", terms)
        }],
        documents: vec![WantedDocument { id: "annex".into(), contract: "trial".into(), data: "annex".into() }],
        recovery_threshold: Some(2),
    }
}

impl CurrentState {
    /// Applies an action to the mock state, as if it had been accepted.
    fn accept(&mut self, action: &Action) {
        let args = action.args.clone().unwrap();
        let text = |name: &str| args[name].as_str().unwrap_or_default().to_owned();
        match action.name.as_str() {
            "set_member" => self.members.push(record(json!({
                "memberId": args["cert"], "memberData": args["member_data"], "recoveryRole": "NonParticipant", "status": "Active",
            }))),
            "set_recovery_threshold" => self.recovery_threshold = args["recovery_threshold"].as_u64().unwrap(),
            "set_ca_cert_bundle" => {
                self.issuers.ca_cert_bundles.insert(text("name"), text("cert_bundle"));
            }
            "set_jwt_issuer" => {
                let issuer = json!({"autoRefresh": args["auto_refresh"], "caCertBundleName": args["ca_cert_bundle_name"]});
                self.issuers.issuers.insert(text("issuer"), record(issuer));
            }
            "set_jwt_issuer_audiences" => {
                self.audiences.insert(text("issuer"), record(args["audiences"].clone()));
            }
            "set_contract" => {
                let contract = accepted("contractId", &args, "contract");
                let status = json!({"time": "", "live": true, "terms": args["contract"]["terms"]});
                let contract = CurrentContract {
                    text: contract,
                    status: Some(record::<TermsStatus>(status)),
                    policy: Map::new(),
                    next_policy: None,
                    options: BTreeSet::new(),
                };
                self.contracts.insert(text("contractId"), contract);
            }
            "set_member_document" => {
                let document = accepted("documentId", &args, "document");
                self.documents.insert(text("documentId"), document);
            }
            name => {
                let contract = self.contracts.get_mut(&text("contractId")).unwrap();
                match name.rsplit_once("_enable_") {
                    Some((_, option)) => {
                        contract.options.insert(option.to_owned());
                    }
                    None if name == "extend_contract" => extend(contract, &args),
                    None => {
                        let change = PolicyChange::read(args.as_object().unwrap().clone(), "").unwrap();
                        contract.policy = change.apply_to(contract.policy.clone());
                    }
                }
            }
        }
    }

    /// Repeatedly plans and accepts every proposable entry until none remains, and returns the final plan.
    fn apply(&mut self, wanted: &Consortium) -> Plan {
        for _ in 0..4 {
            let plan = Plan::new(wanted, &[], self);
            let mut proposed = plan.entries.iter().filter(|entry| entry.step == Step::Propose).peekable();
            if proposed.peek().is_none() {
                return plan;
            }
            proposed.flat_map(|entry| &entry.actions).for_each(|action| self.accept(action));
        }
        panic!("there is always something to propose")
    }

    /// Adds a proposal in the given state to the mock history.
    fn add_proposal(&mut self, state: &str, actions: &[Action], seqno: u64) {
        let proposal = json!({
            "proposalId": format!("{seqno}"), "proposalState": state, "proposerId": "ada", "finalVotes": {"ada": true, "birch": false},
        });
        let log =
            json!([{"transactionId": format!("2.{seqno}"), "kind": "ballot", "by": "birch", "reason": "too long"}]);
        self.proposals.push(KnownProposal {
            proposal: record::<Proposal>(proposal),
            actions: actions.to_vec(),
            log: record(log),
        });
    }
}

fn accepted(id: &str, args: &Value, part: &str) -> CurrentText {
    let mut text = args[part].clone();
    text["id"] = args[id].clone();
    text["state"] = "Accepted".into();
    record(text)
}

fn extend(contract: &mut CurrentContract, args: &Value) {
    let terms = contract.status.as_mut().unwrap().terms.as_mut().unwrap();
    let mut extended = json!(terms);
    for name in ["validUntil", "limits"].into_iter().filter(|name| !args[name].is_null()) {
        extended[name] = args[name].clone();
    }
    *terms = record(extended);
}

fn step<'a>(plan: &'a Plan, name: &str) -> &'a Step {
    &plan.entries.iter().find(|entry| entry.name == name).unwrap().step
}

#[test]
fn entries_wait_for_their_prerequisites() {
    let mut present = empty();
    let wanted = sample();
    let plan = Plan::new(&wanted, &[], &present);
    for name in ["ada", "https://login.example", "recovery-threshold"] {
        assert_eq!(*step(&plan, name), Step::Propose, "{name}");
    }
    let parties = ["birch", "ada"].map(|name| Prerequisite::Member(name.into()));
    assert_eq!(*step(&plan, "trial"), Step::Later(parties.into()));
    for name in ["annex", "trial/logging"] {
        assert_eq!(*step(&plan, name), Step::Later(vec![Prerequisite::Contract("trial".into())]));
    }
    assert!(!present.apply(&wanted).differs());
}

#[test]
fn items_missing_from_file_are_left_in_place() {
    let mut present = empty();
    present.apply(&sample());
    let plan = Plan::new(&Consortium::default(), &[], &present);
    assert!(!plan.differs());
    let names: Vec<&str> = plan.unnamed.iter().map(|(_, name)| name.as_str()).collect();
    assert_eq!(names, ["ada", "birch", "cedar", "https://login.example", "trial", "annex"]);
}

#[test]
fn accepted_terms_can_only_be_extended() {
    let mut present = empty();
    let mut wanted = sample();
    present.apply(&wanted);
    let terms = wanted.contracts[0].terms.as_mut().unwrap();
    terms["validUntil"] = "2029-01-01T00:00:00Z".into();
    terms["limits"][0]["most"] = 6.into();
    let plan = Plan::new(&wanted, &[], &present);
    let extension = json!({
        "contractId": "trial", "validUntil": "2029-01-01T00:00:00Z", "limits": [{"kind": "token", "most": 6}],
    });
    let actions = plan.entries.iter().flat_map(|entry| &entry.actions);
    assert_eq!(actions.collect::<Vec<_>>(), [&Action::new("extend_contract", extension)]);

    wanted.contracts[0].terms.as_mut().unwrap()["parties"] = json!(["ada"]);
    assert_eq!(*step(&Plan::new(&wanted, &[], &present), "trial"), Step::Blocked(Obstacle::Terms));
    wanted.contracts[0].data = "two".into();
    assert_eq!(*step(&Plan::new(&wanted, &[], &present), "trial"), Step::Blocked(Obstacle::Text));
}

#[test]
fn changed_policy_replaces_whole_policy() {
    let mut present = empty();
    let mut wanted = sample();
    present.apply(&wanted);
    wanted.contracts[0].policy = policy(&["bb"]);
    let plan = Plan::new(&wanted, &[], &present);
    let entry = plan.entries.iter().find(|entry| entry.name == "trial").unwrap();
    assert_eq!(entry.actions[0].args.as_ref().unwrap()["type"], "replace");
    assert!(!present.apply(&wanted).differs());
    assert_eq!(present.contracts["trial"].policy[HOST_DATA], json!(["bb"]));
}

#[test]
fn rejected_or_undone_entries_are_not_proposed_again() {
    let mut present = empty();
    let mut wanted = sample();
    present.apply(&wanted);
    let removal = Action::new("remove_member", json!({"member_id": "cedar", "recovery_keys": {}}));
    present.members.retain(|member| member.id != "cedar");
    present.add_proposal("Accepted", &[removal], 7);
    let stop = Action::new("set_contract_runtime_options_disable_logging", json!({"contractId": "trial"}));
    present.contracts.get_mut("trial").unwrap().options.clear();
    present.add_proposal("Accepted", &[stop], 8);
    wanted.contracts.push(contract("pilot", "pilot", json!({"parties": ["ada"]})));
    let pilot = Plan::new(&wanted, &[], &present);
    let pilot = &pilot.entries.iter().find(|entry| entry.name == "pilot").unwrap().actions;
    present.add_proposal("Rejected", pilot, 9);

    let plan = Plan::new(&wanted, &[], &present);
    for (name, proposal, by) in [("cedar", "7", "ada"), ("trial/logging", "8", "ada"), ("pilot", "9", "birch")] {
        let Step::Ended(ended) = step(&plan, name) else { panic!("{name}") };
        assert_eq!((ended.proposal.as_str(), ended.by.as_slice()), (proposal, &[by.to_owned()][..]));
    }
    let again = Plan::new(&wanted, &["pilot".into()], &present);
    assert_eq!(*step(&again, "pilot"), Step::Propose);
    assert_ne!(plan.number(), again.number());
    // With a different contract text, the entry no longer counts as rejected and can be proposed.
    wanted.contracts[1].data = "pilot of two weeks".into();
    assert_eq!(*step(&Plan::new(&wanted, &[], &present), "pilot"), Step::Propose);
}

#[test]
fn only_proposals_with_identical_effect_match_entry() {
    let mut present = empty();
    let mut wanted = sample();
    present.apply(&wanted);
    wanted.contracts.push(contract("pilot", "pilot", json!({"parties": ["ada", "birch"]})));
    let before = Plan::new(&wanted, &[], &present);
    let own = before.entries.iter().find(|entry| entry.name == "pilot").unwrap().actions.clone();
    // The same contract in the service's own form, with the parties in a different order.
    let contract = json!({
        "id": "pilot", "state": "Draft", "version": "2.5", "data": "pilot", "terms": {"parties": ["birch", "ada"]}, "proposalId": "",
    });
    let same = Action::new("set_contract", json!({"contractId": "pilot", "contract": contract}));
    let open = |actions: &[Action]| {
        let mut present = present.clone();
        present.add_proposal("Open", actions, 9);
        Plan::new(&wanted, &[], &present)
    };
    let in_vote = open(std::slice::from_ref(&same));
    assert_eq!(*step(&in_vote, "pilot"), Step::InVote(vec!["9".into()]));
    assert_eq!(in_vote.number(), before.number(), "others vote for the plan that was read");
    let mut other = own[0].clone();
    other.args.as_mut().unwrap()["contract"]["data"] = "pilot!".into();
    let added = Action::new("set_contract_runtime_options_enable_telemetry", json!({"contractId": "trial"}));
    for actions in [vec![other], vec![same, added]] {
        let blocked = Step::Blocked(Obstacle::Proposal("9".into()));
        assert_eq!(*step(&open(&actions), "pilot"), blocked);
    }
}

fn entry<'a>(plan: &'a Plan, name: &str) -> &'a PlannedEntry {
    plan.entries.iter().find(|entry| entry.name == name).unwrap()
}

/// Returns the plan entry `name` as planned while a proposal with `actions` is open.
fn with_open(wanted: &Consortium, present: &CurrentState, name: &str, actions: &[Action]) -> PlannedEntry {
    let mut present = present.clone();
    present.add_proposal("Open", actions, 9);
    entry(&Plan::new(wanted, &[], &present), name).clone()
}

#[test]
fn proposal_without_audiences_blocks_issuer() {
    let (wanted, present, name) = (sample(), empty(), "https://login.example");
    let own = entry(&Plan::new(&wanted, &[], &present), name).actions.clone();
    assert_eq!(with_open(&wanted, &present, name, &own).step, Step::InVote(vec!["9".into()]));
    let partial = with_open(&wanted, &present, name, &own[..2]);
    assert_eq!(partial.step, Step::Blocked(Obstacle::Proposal("9".into())));
    let mismatch = partial.mismatch.unwrap();
    assert_eq!((mismatch.missing.as_slice(), mismatch.extra.len()), (&own[2..], 0));

    // If the open proposal also contains an action from another plan entry, that action is reported as extra.
    let more = [own, vec![member("ada").admission.unwrap()]].concat();
    assert_eq!(with_open(&wanted, &present, name, &more).mismatch.unwrap().extra, more[3..]);
}

#[test]
fn issuers_sharing_bundle_do_not_block_each_other() {
    let (mut wanted, mut present) = (sample(), empty());
    wanted.issuers.push(WantedIssuer { url: "https://other.example".into(), ..wanted.issuers[0].clone() });
    let before = Plan::new(&wanted, &[], &present);
    for (issuer, id) in wanted.issuers.iter().zip(8..) {
        present.add_proposal("Open", &entry(&before, &issuer.url).actions, id);
    }
    let plan = Plan::new(&wanted, &[], &present);
    assert_eq!(*step(&plan, "https://login.example"), Step::InVote(vec!["8".into()]));
    assert_eq!(*step(&plan, "https://other.example"), Step::InVote(vec!["9".into()]));
    assert_eq!(plan.number(), before.number());
}

#[test]
fn multi_action_policy_is_compared_by_effect() {
    let (mut wanted, mut present) = (sample(), empty());
    present.apply(&wanted);
    let claims = record(json!({HOST_DATA: ["bb"], "oid": ["user"]}));
    wanted.contracts[0].policy = PolicyChange::read(claims, "snp-caci").unwrap().by_kind();
    let own = entry(&Plan::new(&wanted, &[], &present), "trial").actions.clone();
    let [replace, add] = own.as_slice() else { panic!("{own:?}") };
    let changed = |action: &Action, name: &str, value: &str| {
        let mut action = action.clone();
        action.args.as_mut().unwrap()[name] = value.into();
        action
    };
    for (actions, is_same) in [
        (own.clone(), true),
        (vec![changed(add, "type", "replace"), changed(replace, "type", "add")], true),
        (vec![replace.clone()], false),
        // A proposal that only adds claims, without first replacing the policy, would keep the current policy's claims,
        // so it does not match the plan entry.
        (vec![add.clone()], false),
        (vec![add.clone(), replace.clone()], false),
        (vec![replace.clone(), add.clone(), replace.clone()], false),
        (vec![changed(replace, "from", "2099-01-01T00:00:00Z"), add.clone()], false),
    ] {
        let expected =
            if is_same { Step::InVote(vec!["9".into()]) } else { Step::Blocked(Obstacle::Proposal("9".into())) };
        assert_eq!(with_open(&wanted, &present, "trial", &actions).step, expected, "{actions:?}");
    }
}

#[test]
fn plan_number_covers_every_replaced_value() {
    let (mut wanted, mut present) = (sample(), empty());
    present.apply(&wanted);
    wanted.recovery_threshold = Some(1);
    wanted.contracts[0].policy = policy(&["aa", "bb"]);
    wanted.contracts[0].terms.as_mut().unwrap()["limits"][0]["most"] = 9.into();
    let issuer = &mut wanted.issuers[0];
    issuer.audiences = Some(vec!["new".into()]);
    issuer.bundle = Some(("roots".into(), "NEW".into()));
    issuer.auto_refresh = false;
    let reviewed = Plan::new(&wanted, &[], &present);

    let url = "https://login.example";
    let limits = json!([{"kind": "token", "most": 6}]);
    for action in [
        policy(&["cc"]).remove(0).action("trial"),
        Action::new("extend_contract", json!({"contractId": "trial", "limits": limits})),
        Action::new("set_recovery_threshold", json!({"recovery_threshold": 3})),
        Action::new("set_jwt_issuer_audiences", json!({"issuer": url, "audiences": ["other"]})),
        Action::new("set_ca_cert_bundle", json!({"name": "roots", "cert_bundle": "OTHER"})),
    ] {
        let mut changed = present.clone();
        changed.accept(&action);
        assert_ne!(Plan::new(&wanted, &[], &changed).number(), reviewed.number(), "{action:?}");
    }
    let mut scheduled = present.clone();
    scheduled.contracts.get_mut("trial").unwrap().next_policy = Some(record(json!({"from": "2099-01-01T00:00:00Z"})));
    let plan = Plan::new(&wanted, &[], &scheduled);
    assert_ne!(plan.number(), reviewed.number());
    let findings = &entry(&plan, "trial").findings;
    assert!(findings.iter().any(|finding| finding.text.contains("cancels")), "{findings:?}");

    // A second member gets the same plan number after the first member has submitted the proposals.
    for (entry, id) in reviewed.entries.iter().zip(1..).filter(|(entry, _)| entry.step == Step::Propose) {
        present.add_proposal("Open", &entry.actions, id);
    }
    assert_eq!(Plan::new(&wanted, &[], &present).number(), reviewed.number());
}

#[test]
fn plan_number_covers_entries_that_wait_for_a_vote() {
    let (mut wanted, mut present) = (sample(), empty());
    let reviewed = Plan::new(&wanted, &[], &present).number();
    let mut first = wanted.clone();
    first.documents.clear();
    first.contracts[0].options.clear();
    present.apply(&first);
    let rest = Plan::new(&wanted, &[], &present);
    assert_eq!(*step(&rest, "annex"), Step::Propose);
    assert!(rest.is_covered_by(&reviewed));
    assert!(!rest.is_covered_by(&reviewed[..40]));

    // The members remove the whole policy, so restoring it replaces no value but undoes their decision.
    let mut changed = present.clone();
    changed.contracts.get_mut("trial").unwrap().policy.clear();
    let removal = json!({"contractId": "trial", "type": "remove", "claims": {HOST_DATA: ["aa"]}});
    changed.add_proposal("Accepted", &[Action::new(same::SET_POLICY, removal)], 9);
    assert!(!Plan::new(&wanted, &[], &changed).is_covered_by(&reviewed));

    wanted.documents[0].data = "another annex".into();
    assert!(!Plan::new(&wanted, &[], &present).is_covered_by(&reviewed));
}

#[test]
fn only_a_restored_value_suggests_an_outdated_file() {
    let (mut wanted, mut present) = (sample(), empty());
    wanted.contracts[0].policy = policy(&["bb"]);
    present.apply(&wanted);
    for (host_data, seqno) in [("aa", 7), ("bb", 8)] {
        present.add_proposal("Accepted", &[policy(&[host_data]).remove(0).action("trial")], seqno);
    }
    for (host_data, restores) in [(&["cc"][..], false), (&["bb", "cc"], false), (&["aa"], true), (&["aa", "cc"], true)]
    {
        wanted.contracts[0].policy = policy(host_data);
        let plan = Plan::new(&wanted, &[], &present);
        assert_eq!(entry(&plan, "trial").restores_earlier_value, restores, "{host_data:?}");
    }
}

#[test]
fn final_newline_and_claim_order_are_not_differences() {
    let (mut wanted, mut present) = (sample(), empty());
    let with_claims = |claims: Value| vec![PolicyChange::read(record(claims), "snp-caci").unwrap()];
    wanted.contracts[0].policy = with_claims(json!({HOST_DATA: ["aa"], "uvm_endorsements-svn": [1]}));
    present.apply(&wanted);
    wanted.contracts[0].data = "one".into();
    assert!(!Plan::new(&wanted, &[], &present).differs());

    wanted.contracts[0].policy = with_claims(json!({"uvm_endorsements-svn": [1], HOST_DATA: ["bb"]}));
    let plan = Plan::new(&wanted, &[], &present);
    let Difference { before, after, .. } = &entry(&plan, "trial").differences[0];
    assert_eq!(before.to_string().replace("aa", "bb"), after.to_string());
}

#[test]
fn action_error_blocks_entry() {
    let mut wanted = sample();
    wanted.contracts[0].policy = vec![PolicyChange::read(record(json!({"pcr4": ["a"]})), "snp-cvm").unwrap()];
    assert_eq!(*step(&Plan::new(&wanted, &[], &empty()), "trial"), Step::Blocked(Obstacle::Invalid));
}

/// Generates consortium files that list all the members and vary in everything else.
fn arbitrary_consortium() -> impl Strategy<Value = Consortium> {
    let terms = (subsequence(NAMES.to_vec(), 1..=3), 2028..2031u16, 1..4u64).prop_map(|(parties, year, most)| {
        json!({"parties": parties, "validUntil": format!("{year}-01-01T00:00:00Z"), "limits": [{"kind": "token", "most": most}]})
    });
    let policies = subsequence(vec!["aa", "bb"], 0..=2);
    let options = subsequence(OPTIONS.to_vec(), 0..=2);
    let contracts = vec(("[ab]", terms, policies, options), 0..4).prop_map(|all| {
        let contracts = all.into_iter().enumerate().map(|(at, (text, terms, host_data, options))| WantedContract {
            policy: if host_data.is_empty() { Vec::new() } else { policy(&host_data) },
            options: options.into_iter().map(str::to_owned).collect(),
            ..contract(&format!("c{at}"), &text, terms)
        });
        contracts.collect::<Vec<_>>()
    });
    let audiences = subsequence(vec!["a", "b", "c"], 0..=3);
    (contracts, audiences, 1..4u64, "[ab]").prop_map(|(contracts, audiences, threshold, bundle)| {
        let mut text = sample();
        text.documents.retain(|_| false);
        text.documents.extend(contracts.first().map(|contract| WantedDocument {
            id: "annex".into(),
            contract: contract.id.clone(),
            data: "annex".into(),
        }));
        text.contracts = contracts;
        text.issuers[0].audiences = Some(audiences.into_iter().map(str::to_owned).collect());
        text.issuers[0].bundle = Some(("roots".into(), bundle));
        text.recovery_threshold = Some(threshold);
        text
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn applied_plan_leaves_no_difference(first in arbitrary_consortium(), second in arbitrary_consortium()) {
        let mut present = empty();
        let plan = present.apply(&first);
        prop_assert!(!plan.differs(), "{plan:#?}");
        let steps: BTreeMap<String, Step> = present.apply(&second).entries.into_iter().map(|entry| (entry.name, entry.step)).collect();
        for (name, step) in &steps {
            let contract = name.split('/').next().unwrap_or_default();
            let is_final = matches!(step, Step::Blocked(Obstacle::Text | Obstacle::Terms)) && present.contracts.contains_key(contract);
            prop_assert!(*step == Step::Nothing || is_final, "{name}: {step:?}");
        }
    }
}

#[test]
fn d223_only_a_new_contract_must_allow_unreviewed_results() {
    let mut present = empty();
    let mut wanted = sample();
    let step = |wanted: &Consortium, present: &CurrentState| {
        let plan = Plan::new(wanted, &[], present);
        plan.entries.into_iter().find(|entry| entry.kind == EntryKind::Contract).unwrap().step
    };
    wanted.contracts[0].allows_unreviewed = false;
    assert_eq!(step(&wanted, &present), Step::Blocked(Obstacle::Unreviewed));
    present.apply(&sample());
    assert_eq!(step(&wanted, &present), Step::Nothing);
}
