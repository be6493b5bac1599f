//! Tests that voting requires a prior review of the text, and that votes show the signed actions.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::fs;

use crate::support::{CommandOutput, TestUser, login, open_service};
use serde_json::{Value, json};

const HOST_DATA: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";

fn proposed(founder: &TestUser, line: &str) -> String {
    founder.run_json(line)["proposal"]["proposalId"].as_str().unwrap().to_owned()
}

fn accept(person: &TestUser, id: &str) -> CommandOutput {
    person.run_line(&format!("proposal vote {id} --accept"))
}

/// Extracts the command that an error message suggests as the next step.
fn next_step(said: &str) -> &str {
    said.lines().find_map(|line| line.split_once("you continue: cgs ")).unwrap().1
}

/// Adds a second member, has both members accept a contract, and writes the files to propose. Returns the second
/// member.
fn prepare(founder: &TestUser) -> TestUser {
    let ada = founder.with_member("ada");
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.run_line("contract create trial --file trial.json").expect_exit(0);
    founder.run_json("contract propose trial --vote");
    ada.run_line("contract show trial").expect_exit(0);
    assert_eq!(ada.run_json("contract vote trial --accept")["proposal"]["proposalState"], "Accepted");
    founder.write("template.json", &json!({"resources": ["clean room"]}));
    let admitted = json!({
        "host_data": hex::encode(crypto::sha256(b"package policy")), "security_policy": "package policy",
    });
    founder.write("host.json", &json!({"actions": [{"name": "add_snp_host_data", "args": admitted}]}));
    founder.run_line("constitution show --to rules.js").expect_exit(0);
    let rules = founder.directory.join("rules.js");
    fs::write(&rules, fs::read_to_string(&rules).unwrap() + "// Agreed in May.\n").unwrap();
    ada
}

#[test]
#[ignore = "slow"]
fn every_text_kind_requires_review_before_signing() {
    let (_scratch, _node, founder) = open_service();
    let ada = prepare(&founder);
    for (line, shown) in [
        ("deployment spec propose trial --file template.json", "clean room"),
        ("deployment info propose trial --file template.json", "clean room"),
        (&format!("policy propose trial --host-data {HOST_DATA}"), HOST_DATA),
        ("proposal create host.json", "package policy"),
        ("constitution propose rules.js", "\n+// Agreed in May.\n"),
    ] {
        let id = proposed(&founder, line);
        let refused = accept(&ada, &id).expect_exit(1);
        assert!(refused.contains("nothing was signed: you have not read") && refused.contains("--unread"), "{refused}");
        assert!(ada.run_line(next_step(&refused)).expect_exit(0).contains(shown), "{line}");
        let signed = ada.run_line(&format!("proposal vote {id} --accept --verbose"));
        assert!(signed.err.contains("voting on") && signed.err.contains(shown), "{line}: {signed:?}");
        assert!(signed.out.starts_with(&format!("proposal {id} is Open")), "the result stays clean: {signed:?}");
        // The member that wrote the proposal can vote for it without reviewing it first.
        assert!(accept(&founder, &id).expect_exit(0).contains("is Accepted"), "{line}");
    }
}

#[test]
#[ignore = "slow"]
fn unread_option_skips_review() {
    let (_scratch, _node, founder) = open_service();
    let ada = prepare(&founder);
    let id = proposed(&founder, "constitution propose rules.js --vote");
    accept(&ada, &id).expect_exit(1);
    let voted = ada.run_json(&format!("proposal vote {id} --accept --unread"));
    assert_eq!(voted["proposal"]["proposalState"], "Accepted");
    assert!(voted["actions"][0]["args"]["constitution"].as_str().unwrap().ends_with("// Agreed in May.\n"));

    founder.run_line("contract create second --file trial.json").expect_exit(0);
    founder.run_json("contract propose second --vote");
    ada.run_line("contract vote second --accept").expect_exit(1);
    let voted = ada.run_line("contract vote second --accept --unread --verbose").expect_exit(0);
    assert!(voted.contains("\"purpose\": \"trial\"") && voted.contains("is Accepted"), "{voted}");
}

/// Votes against a proposal and votes on settings need no review, so that scripts can cast them.
#[test]
#[ignore = "slow"]
fn settings_and_votes_against_require_no_review() {
    let (_scratch, _node, founder) = open_service();
    let ada = prepare(&founder);
    founder.write("data.json", &json!({"identifier": "ada", "department": "research"}));
    let id = proposed(&founder, "member set-data ada --data data.json --vote");
    assert!(accept(&ada, &id).expect_exit(0).contains("is Accepted"));
    let id = proposed(&founder, "deployment spec propose trial --file template.json --vote");
    assert!(ada.run_line(&format!("proposal vote {id} --reject")).expect_exit(0).contains("is Rejected"));
}

/// A review with one profile counts for the same user's other profiles, except for constitutions and contracts.
#[test]
#[ignore = "slow"]
fn review_counts_for_users_other_profiles() {
    let (_scratch, node, founder) = open_service();
    let ada = prepare(&founder);
    ada.run_line(&login("other", &node)).expect_exit(0);
    let policy = proposed(&founder, &format!("policy propose trial --host-data {HOST_DATA}"));
    accept(&ada, &policy).expect_exit(1);
    let shown = ada.run_line(&format!("--profile ada proposal show {policy}")).expect_exit(0);
    assert!(shown.contains("vote: cgs --profile ada review "), "{shown}");
    assert!(accept(&ada, &policy).expect_exit(0).contains("is Open"));

    let rules = proposed(&founder, "constitution propose rules.js");
    ada.run_line(&format!("--profile ada proposal show {rules}")).expect_exit(0);
    accept(&ada, &rules).expect_exit(1);
    let refused = ada.run_line(&format!("--profile other proposal vote {rules} --accept")).expect_exit(1);
    assert!(next_step(&refused).starts_with("--profile other proposal show"), "{refused}");
    let known: Value = ada.run_json(next_step(&refused));
    assert_eq!(known["proposal"]["proposalId"], rules.as_str());
    assert!(accept(&ada, &rules).expect_exit(0).contains("is Open"));
}
