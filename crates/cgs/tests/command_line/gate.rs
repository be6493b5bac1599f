//! Tests the client library's custody report, acceptances and activation against real nodes.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use client::custody::{Acceptance, Concern, Risk, is_released_constitution};
use serde_json::{Value, json};

use crate::support::{TestUser, open_service, open_service_with, write_keys};

const VERIFY: &str = "service verify --accept virtual-platform";

fn log_in(founder: &TestUser, name: &str) -> TestUser {
    let invite = format!("member invite {name} --file {name}.json");
    founder.run_line(&invite).expect_exit(0);
    let member = TestUser::new(&founder.directory, &format!("profiles-{name}")).wary();
    let keys = format!("--member-cert {name}_cert.pem --member-key {name}_privk.pem");
    let login = format!("login {name} --invitation {name}.json {keys}");
    member.run_line(&login).expect_exit(0);
    member
}

fn add(founder: &TestUser, name: &str, options: &str) {
    write_keys(name, &founder.directory);
    founder.decide(&format!("member add {name} --cert {name}_cert.pem {options}"));
}

fn blocking(person: &TestUser, profile: &str) -> Vec<Concern> {
    let findings = person.online(profile, async |service| service.deposit_risks(None).await);
    let blocking = findings.iter().filter(|finding| finding.is_blocking());
    blocking.map(|finding| finding.concern).collect()
}

#[test]
fn client_knows_the_default_constitution() {
    let digest = |text: &str| hex::encode(crypto::sha256(text.as_bytes()));
    assert!(is_released_constitution(&digest(sandbox::DEFAULT_CONSTITUTION)));
    assert!(!is_released_constitution(&digest(&sandbox::DEFAULT_CONSTITUTION[1..])));
}

#[test]
#[ignore = "slow"]
fn partners_join_together_and_see_the_threshold_that_follows() {
    let (_scratch, _node, founder) = open_service_with(|node| node["command"]["start"]["strict"] = true.into());
    founder.run_line(VERIFY).expect_exit(0);
    founder.run_line("service acknowledge").expect_exit(0);
    add(&founder, "birch", "");
    add(&founder, "cedar", "");
    let [birch, cedar] = ["birch", "cedar"].map(|name| log_in(&founder, name));
    let quorums = birch.run_json(VERIFY)["quorums"].clone();
    let thresholds = ["current", "afterActivation"].map(|when| quorums[when]["threshold"].clone());
    assert_eq!(thresholds, [1, 2], "{quorums:#}");
    cedar.run_line(VERIFY).expect_exit(0);

    birch.run_line("member activate").expect_exit(0);
    cedar.run_line("member activate").expect_exit(0);
    assert_eq!(blocking(&birch, "birch"), []);
}

#[test]
#[ignore = "slow"]
fn later_weakening_needs_a_new_acceptance() {
    let (_scratch, _node, founder) = open_service();
    let accept = || {
        let acceptance = Acceptance::from_risks(&[Risk::VirtualPlatform, Risk::CustomRules]);
        founder.online("me", async |service| service.accept_risks(&acceptance).await);
        assert_eq!(blocking(&founder, "me"), []);
    };
    accept();
    founder.decide("option enable autoapprove-cleanroompolicy-proposal");
    assert_eq!(blocking(&founder, "me"), [Concern::AutomaticApproval]);
    accept();
    founder.decide("option enable autoapprove-deploymentspec-proposal");
    assert_eq!(blocking(&founder, "me"), [Concern::AutomaticApproval]);
}

#[test]
#[ignore = "slow"]
fn report_names_the_groups_that_can_decrypt_each_deposit() {
    let (_scratch, _node, founder) = open_service();
    add(&founder, "birch", "--no-recovery-share");
    let birch = founder.welcome("birch");
    let deposit = |name: &str| birch.online("birch", async |service| service.put_secret("study", name, name).await);
    deposit("early");
    write_keys("cedar", &founder.directory);
    let proposed = founder.run_json("member add cedar --cert cedar_cert.pem --vote");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap();
    birch.online("birch", async |service| service.vote(id, &client::Ballot::Accept).await);
    founder.welcome("cedar");
    deposit("late");

    let report = birch.run_json(VERIFY);
    let describe = |deposit: &Value| {
        let quorums = deposit["quorums"].as_array().unwrap().iter();
        let thresholds: Vec<&Value> = quorums.map(|quorum| &quorum["threshold"]).collect();
        json!([deposit["name"], thresholds, deposit["soleReaders"].as_array().unwrap().len()])
    };
    let deposits: Value = report["quorums"]["deposits"].as_array().unwrap().iter().map(describe).collect();
    assert_eq!(deposits, json!([["early", [1, 2], 1], ["late", [2], 0]]));
    let alone = report["alone"].to_string();
    assert!(alone.contains("study/early") && !alone.contains("study/late"), "{alone}");
    assert_eq!(report["custody"]["serviceKey"], "transferable");

    let warns = || birch.run_line(VERIFY).expect_exit(0).contains("Encrypt the data with a new key");
    let assert_old_value = |states: &[&str], label: &str| {
        let report = birch.run_json(VERIFY);
        let deposits = report["quorums"]["deposits"].as_array().unwrap().iter();
        let early = deposits.filter(|deposit| deposit["name"] == "early");
        assert_eq!(early.map(|deposit| deposit["state"].as_str().unwrap()).collect::<Vec<_>>(), states);
        let mut findings = report["findings"].as_array().unwrap().iter();
        let finding = findings.find(|finding| finding.to_string().contains(label)).unwrap();
        assert_eq!(finding["level"], "note", "{finding}");
        assert!(report["alone"].to_string().contains(label), "{report:#}");
        assert!(!warns());
    };
    assert!(warns());
    birch.online("birch", async |service| service.put_secret("study", "early", "new").await);
    assert_old_value(&["stored", "replaced"], "study/early (previous value)");
    birch.online("birch", async |service| service.delete_secret("study", "early").await);
    assert_old_value(&["deleted"], "study/early (deleted value)");
}

#[test]
#[ignore = "slow"]
fn new_service_asks_for_the_recovery_key_only_if_it_is_strict() {
    for is_strict in [false, true] {
        let (_scratch, _node, founder) =
            open_service_with(|node| node["command"]["start"]["strict"] = is_strict.into());
        write_keys("birch", &founder.directory);
        std::fs::remove_file(founder.directory.join("birch_enc_privk.pem")).unwrap();
        founder.decide("member add birch --cert birch_cert.pem");
        let inbox = founder.welcome("birch").run_line("status --verbose").expect_exit(0);
        assert_eq!(inbox.contains("confirm: your recovery key"), is_strict, "{inbox}");
    }
}
