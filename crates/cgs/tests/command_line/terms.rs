//! Tests that mistakes in a contract are reported before all parties have signed it.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::fs;

use serde_json::json;

use crate::{
    deployment::locate_fixture,
    support::open_service,
    ui::{Browser, with_web_ui},
};

#[test]
#[ignore = "slow"]
fn undeployable_contract_is_reported_as_draft() {
    let (_scratch, _node, founder) = open_service();
    let text = fs::read_to_string(locate_fixture("small.yaml")).unwrap();
    let text = text.replacen("command: []", "command: [/app, --port, 8080]", 1);
    fs::write(founder.directory.join("trial.yaml"), text).unwrap();
    for line in [
        "contract create trial --file trial.yaml",
        "contract show trial",
        "contract propose trial",
        "proposal show trial",
        "review trial",
    ] {
        let said = founder.run_line(line).expect_exit(0);
        assert_eq!(said.matches("applications[0].command[2] must be a string").count(), 1, "{line}: {said}");
    }
    founder.approve("trial").expect_exit(0);
    assert!(!founder.run_line("contract show trial").expect_exit(0).contains("cannot be deployed"), "too late");
    founder.write("prose.json", &json!({"purpose": "trial"}));
    let prose = founder.run_line("contract create prose --file prose.json").expect_exit(0);
    assert!(!prose.contains("cannot be deployed"), "{prose}");
}

#[test]
#[ignore = "slow"]
fn unworkable_terms_are_rejected_in_draft() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    founder.write("c.json", &json!({"purpose": "trial"}));
    let create = "contract create trial --file c.json --party ada --party member0";
    let past = founder.run_line(&format!("{create} --until 2020-01-01")).expect_exit(2);
    assert!(past.contains("is in the past"), "{past}");
    let endless = founder.paste(&format!("cgs {create} --limit 'tokens: 1 an hour'")).expect_exit(2);
    assert!(endless.contains("Add --until DATE"), "{endless}");
    let both = format!("{create} --reviewer ada --reviewer member0 --recipient ada --recipient member0");
    let stuck = founder.run_line(&both).expect_exit(2);
    assert!(stuck.contains("--first-reviewer") && stuck.contains("not a --recipient"), "{stuck}");

    let written = founder.run_line(&format!("{both} --first-reviewer ada --until 2099-06-30")).expect_exit(0);
    assert!(written.contains("its last day is 2099-06-29"), "{written}");
    let shown = ada.run_line("contract show trial").expect_exit(0);
    assert!(shown.contains("ada reviews each result first") && shown.contains("next: "), "{shown}");

    founder.write("past.json", &json!({"validUntil": "2020-01-01T00:00:00Z"}));
    founder.run_line("contract create past --file c.json --terms past.json").expect_exit(0);
    let refused = founder.run_line("contract propose past").expect_exit(4);
    assert!(refused.contains("ProposalFailedToValidate: set_contract: terms.validUntil is in the past"), "{refused}");
    assert!(!refused.contains("constitution["), "{refused}");
}

#[test]
fn approver_sees_the_cost_in_the_unit_of_the_budget() {
    let (_scratch, _node, founder) = open_service();
    founder.write("c.json", &json!({"purpose": "trial"}));
    founder.run_json("contract create one --file c.json --party member0 --budget people:rho1");
    founder.decide("contract propose one");
    founder.write("a.json", &json!({"analysis": {"language": "sql", "text": "select 1", "amounts": {"people": 20}}}));
    founder.run_json("user-document create count --contract one --file a.json");
    founder.run_json("user-document propose count");
    for command in ["user-document show count", "review one count"] {
        let said = founder.run_line(command).expect_exit(0);
        assert!(said.contains("uses rho 0.02 of the privacy budget “people”"), "{command}: {said}");
    }
}

#[test]
#[ignore = "slow"]
fn renewal_requires_parties_of_both_contracts() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    founder.write("c.json", &json!({"purpose": "trial"}));
    founder
        .run_line("contract create one --file c.json --party ada --party member0 --budget privacy:2 --until 2099-06-30")
        .expect_exit(0);
    founder.decide_with(&ada, "one");
    let budgets = json!([{"name": "privacy", "most": 3000}, {"name": "Privacy", "most": 1000, "unit": "rho"}]);
    founder.write("two.json", &json!({"parties": ["member0"], "replaces": "one", "budgets": budgets}));
    founder.run_line("contract create two --file c.json --terms two.json").expect_exit(0);
    assert!(!ada.run_line("contract show two").expect_exit(0).contains("next: "), "she is no party");
    let removal = "[-the last day is 29 June 2099";
    let proposed = founder.run_line("contract propose two --vote --output json");
    assert!(proposed.err.contains(removal), "{proposed:?}");
    let proposed = proposed.json(0);
    assert_eq!(proposed["waitingFor"], json!(["ada"]), "{proposed:#}");
    let shown = ada.run_line("proposal show two").expect_exit(0);
    assert!(shown.contains("parties:   member0 (only they vote") && shown.contains("ada:  "), "{shown}");
    assert!(
        shown.contains("- privacy carries over, with 0 already spent") && shown.contains("- Privacy starts from zero"),
        "{shown}"
    );
    assert!(!shown.contains("\"parties\"") && shown.contains("--details"), "{shown}");
    assert!(ada.run_line("proposal show two --details").expect_exit(0).contains("\"parties\""));
    assert!(shown.contains("one, which ends when"), "{shown}");
    for command in ["contract show two", "proposal show two", "review two"] {
        let said = ada.run_line(&format!("{command} --verbose")).expect_exit(0);
        assert!(said.contains(removal) && said.contains("results do not need approval"), "{command}: {said}");
    }
    ada.approve("two").expect_exit(0);
    let accepted = founder.run_line("contract show two").expect_exit(0);
    assert!(accepted.contains("one, which ended when"), "{accepted}");
    assert!(
        accepted.contains("Privacy: rho 1 (epsilon 7.8 at delta 10⁻⁶), 1 left") && accepted.contains("right 76% of"),
        "{accepted}"
    );
    founder.run_json("contract amend two --budget Privacy:2 --vote");
    let extended = founder.run_line("contract show two").expect_exit(0);
    assert!(extended.contains("Privacy: rho 2 (epsilon 11.7"), "{extended}");
    let budgets = json!([{"name": "Privacy", "most": 2000}]);
    founder.write("three.json", &json!({"parties": ["member0"], "replaces": "two", "budgets": budgets}));
    let changed = founder.run_line("contract create three --file c.json --terms three.json");
    assert!(changed.code != 0 && changed.err.contains("unit cannot change"), "{changed:?}");
}

#[test]
#[ignore = "slow"]
fn members_are_warned_when_pods_would_serve_non_parties() {
    const OPENED: &str = "anyone who can reach the service";
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    founder.write("c.json", &json!({"purpose": "trial"}));
    founder.run_line("contract create trial --file c.json --party member0").expect_exit(0);
    founder.decide("contract propose trial");
    let store = "secret put trial key.1 --value x";
    let name = "kbs:///trial/";
    assert!(ada.run_line(store).err.contains(name), "she is no party");
    assert!(!founder.run_line(store).err.contains(name));

    founder.run_line("contract create pair --file c.json --party member0 --party ada").expect_exit(0);
    founder.decide_with(&ada, "pair");
    founder.write("anybody.json", &json!({"sample-svn": ["1"]}));
    let proposed = founder.run_json("policy propose pair --file anybody.json --kind sample --vote");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap();
    for line in [&format!("proposal show {id}"), &format!("review {id}")] {
        let said = ada.run_line(line);
        assert!(said.code == 0 && said.err.contains(OPENED), "{line}: {said:?}");
    }
    ada.approve(id).expect_exit(0);
    assert!(ada.run_line("policy show pair").err.contains(OPENED));

    // Every member gets the same certificate for the CA that pods trust, and the note printed when renewing the service
    // certificate mentions that CA.
    let authority = founder.run_line("service pod-authority");
    assert!(authority.out.starts_with("-----BEGIN CERTIFICATE-----"), "{authority:?}");
    assert_eq!(ada.run_line("service pod-authority").out, authority.out);
    let renewal = founder.run_line("service set certificate-validity");
    assert!(renewal.err.contains("service pod-authority"), "{renewal:?}");
}

#[test]
#[ignore = "slow"]
fn web_ui_shows_removed_terms_even_if_the_dry_run_fails() {
    let (_scratch, _node, me) = open_service();
    me.write("c.json", &json!({"purpose": "trial"}));
    me.run_json("contract create one --file c.json --until 2099-06-30");
    me.decide("contract propose one");
    me.write("terms.json", &json!({"replaces": "one"}));
    // The second action fails, because the first has already replaced the contract.
    let actions = ["two", "three"].map(|id| {
        me.run_json(&format!("contract create {id} --file c.json --terms terms.json"));
        let mut draft = json!(me.online("me", async |service| service.contract(id).await));
        draft["terms"] = json!({"replaces": "one"});
        json!({"name": "set_contract", "args": {"contractId": id, "contract": draft}})
    });
    me.write("failing.json", &json!({ "actions": actions }));
    with_web_ui(&me, &[], |address| {
        let browser = Browser::open(address);
        let page = browser.get("/ui/contracts/two");
        let has_removed_end = |page: &str| {
            let mut removed = page.split("<del>").filter_map(|rest| rest.split_once("</del>"));
            removed.any(|(term, _)| term.contains("2099"))
        };
        assert!(page.contains("Changes to the terms of one") && has_removed_end(&page), "{page}");
        let made = me.run_json("proposal create failing.json");
        let id = made["proposal"]["proposalId"].as_str().unwrap();
        let page = browser.get(&format!("/ui/proposals/{id}"));
        assert!(page.contains("was replaced by"), "{page}");
        assert!(has_removed_end(&page), "{page}");
    });
}

const REVIEW: &str = "--party member0 --reviewer member0 --recipient member0";

#[test]
#[ignore = "slow"]
fn d223_replacement_copies_every_term_that_is_not_specified() {
    let (_scratch, _node, me) = open_service();
    me.write("c.json", &json!({"purpose": "trial"}));
    me.run_json(&format!("contract create one --file c.json {REVIEW} --limit tokens:5 --until 2098-01-01"));
    me.decide("contract propose one");
    me.paste("cgs contract create two --file c.json --replaces one --until 2099-01-01 --allow-spark").expect_exit(0);
    let mut expected = me.run_json("contract show one")["terms"].take();
    assert!(expected["results"].is_object() && expected["limits"].is_array(), "{expected}");
    expected["spark"] = true.into();
    expected["replaces"] = "one".into();
    expected["validUntil"] = "2099-01-01T00:00:00Z".into();
    assert_eq!(me.run_json("contract show two")["terms"], expected);
}

#[test]
#[ignore = "slow"]
fn d223_draft_without_reviewers_needs_an_option() {
    let (_scratch, _node, me) = open_service();
    me.write("c.json", &json!({"purpose": "trial"}));
    me.write("none.json", &json!({}));
    let created = me.run_json(&format!("contract create reviewed --file c.json {REVIEW}"));
    let update = format!("update reviewed --version {}", created["version"].as_str().unwrap());
    for command in ["create bare", "create parties --party member0", &format!("{update} --terms none.json")] {
        let line = format!("cgs contract {command} --file c.json");
        assert!(me.paste(&line).expect_exit(2).contains("--allow-unreviewed"), "{line}");
        me.paste(&format!("{line} --allow-unreviewed")).expect_exit(0);
    }
}

#[test]
#[ignore = "slow"]
fn d223_web_ui_saves_a_draft_without_reviewers_only_if_the_box_is_ticked() {
    let (_scratch, _node, me) = open_service();
    me.write("c.json", &json!({"purpose": "trial"}));
    let created = me.run_json(&format!("contract create reviewed --file c.json {REVIEW}"));
    let id = me.online("me", async |service| service.members().await)[0].id.clone();
    with_web_ui(&me, &[], |address| {
        let browser = Browser::open(address);
        let form = browser.get("/ui/drafts/new");
        for (to, fields) in [
            ("/ui/drafts/new", "id=bare&text=Counts".to_owned()),
            ("/ui/contracts/reviewed/terms", format!("party={id}&version={}", created["version"].as_str().unwrap())),
        ] {
            let refused = browser.post(&form, to, &fields);
            assert!(refused.starts_with("HTTP/1.1 422") && refused.contains("tick the box"), "{refused}");
            let saved = browser.post(&form, to, &format!("{fields}&unreviewed=yes"));
            assert!(saved.starts_with("HTTP/1.1 303"), "{saved}");
        }
    });
}
