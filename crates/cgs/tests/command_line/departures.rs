//! Tests that a departure or a smaller quorum widens nobody's access without the owner's knowledge.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

mod copies;
mod token_keys;
mod votes;

use std::fs;

use serde_json::{Value, json};
use tasks::members::join_request::RequestCode;

use crate::support::{
    Node, TestUser,
    clean_room::{CleanRoom, HOST_DATA},
    open_service, open_service_with, write_keys,
};

/// Has `proposer` run a proposing command with its vote, and `voter` accept the proposal.
#[track_caller]
fn agree(proposer: &TestUser, line: &str, voter: &TestUser) {
    proposer.run_json(&format!("{line} --vote"));
    let voted = voter.approve("").expect_exit(0);
    assert!(voted.contains("is Accepted"), "{voted}");
}

/// Starts a service on which `member0` has accepted the contract `trial` and its policy.
fn with_policy() -> (tempfile::TempDir, Node, TestUser) {
    // A copy of the disk must serve requests, to show what protects the members even then.
    let (scratch, node, founder) = open_service_with(|node| node["command"]["start"]["resume"] = "auto".into());
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.run_json("contract create trial --file trial.json");
    founder.decide("contract propose trial");
    founder.decide(&format!("policy propose trial --host-data {HOST_DATA}"));
    (scratch, node, founder)
}

fn open_proposals(person: &TestUser) -> usize {
    person.online("me", async |service| service.open_proposals().await).len()
}

#[test]
#[ignore = "slow"]
fn withdrawal_outlasts_departure() {
    let (_scratch, node, founder) = with_policy();
    let birch = founder.with_member("birch").wary();
    let room = CleanRoom::connect(&node);
    assert!(room.may_run("trial"));
    birch.run_line("consent withdraw trial").expect_exit(0);
    birch.run_line("member remove birch --vote").expect_exit(0);
    founder.approve("").expect_exit(0);
    assert_eq!(founder.run_json("member list").as_array().unwrap().len(), 1);
    assert!(!room.may_run("trial"));
    let shown = founder.run_line("consent show trial").expect_exit(0);
    assert!(shown.contains("replacement contract"), "{shown}");
}

#[test]
#[ignore = "slow"]
fn departed_member_is_told_that_it_may_have_been_removed() {
    for is_strict in [false, true] {
        let (_scratch, _node, founder) =
            open_service_with(|node| node["command"]["start"]["strict"] = json!(is_strict));
        let birch = founder.with_member("birch");
        agree(&birch, "member remove birch", &founder);
        let said = birch.run_line("status").expect_exit(4);
        assert!(said.contains("may have been removed"), "{said}");
    }
}

#[test]
fn member_with_pending_removal_is_listed() {
    let (_scratch, _node, founder) = open_service();
    founder.with_member("birch");
    let proposed = founder.run_line("member remove birch --vote").expect_exit(0);
    assert!(proposed.contains("takes effect after 30 days"), "{proposed}");
    let listed = founder.run_line("member list").expect_exit(0);
    let is_row = |line: &str| line.contains(" birch ") && line.contains("Active, removal pending");
    assert!(listed.lines().any(is_row), "{listed}");
}

#[test]
#[ignore = "slow"]
fn strict_service_promises_no_wait_without_quorum() {
    let (_scratch, _node, founder) = open_service_with(|node| node["command"]["start"]["strict"] = json!(true));
    let birch = founder.with_member("birch");
    for line in ["member remove birch --vote", "proposal show"] {
        let text = founder.run_line(line).expect_exit(0);
        assert!(text.contains("starts no 30-day wait") && !text.contains("removal takes effect"), "{text}");
        assert!(!text.contains("30 days") && !text.contains("is not required"), "{text}");
    }
    founder.run_json("proposal withdraw");
    write_keys("cedar", &founder.directory);
    agree(&founder, "member add cedar --cert cedar_cert.pem", &birch);
    founder.welcome("cedar");
    let text = founder.run_line("member remove cedar").expect_exit(0);
    assert!(text.contains("takes effect after 30 days"), "{text}");
}

#[test]
#[ignore = "slow"]
fn encryption_key_in_certificate_file_receives_share() {
    let (_scratch, _node, founder) = open_service();
    write_keys("birch", &founder.directory);
    let read = |name: &str| fs::read_to_string(founder.directory.join(name)).unwrap();
    let key = read("birch_enc_pubk.pem");
    fs::write(founder.directory.join("birch.pem"), read("birch_cert.pem") + &key).unwrap();
    let proposed = |options: &str| {
        let made = founder.run_json(&format!("member add birch --cert birch.pem {options}"));
        let show = format!("proposal show {}", made["proposal"]["proposalId"].as_str().unwrap());
        let registered: Value = founder.run_json(&show)["actions"][0]["args"]["encryption_pub_key"].take();
        let digest = registered.as_str().and_then(protocol::custody::recovery_key_digest);
        (digest, founder.run_line(&show).expect_exit(0))
    };
    let (registered, shown) = proposed("");
    assert_eq!(registered, protocol::custody::recovery_key_digest(&key));
    assert!(shown.contains("birch receives a recovery share"), "{shown}");
    for option in ["--no-recovery-share", "--operator"] {
        let (registered, shown) = proposed(option);
        assert_eq!(registered, None);
        assert!(shown.contains("birch receives no recovery share"), "{shown}");
    }
}

#[test]
fn voter_sees_the_code_of_the_proposed_keys() {
    let (_scratch, _node, founder) = open_service();
    write_keys("cedar", &founder.directory);
    let request =
        ["cedar_cert.pem", "cedar_enc_pubk.pem"].map(|file| fs::read_to_string(founder.directory.join(file)).unwrap());
    let code = RequestCode::from_pem(&request.concat()).unwrap().to_string();
    fs::write(founder.directory.join("cedar.pem"), request.concat()).unwrap();
    let text = "cgs: 1\nmembers:\n  cedar: {cert: cedar.pem}\n";
    fs::write(founder.directory.join("consortium.yaml"), text).unwrap();
    for command in ["member add cedar --cert cedar_cert.pem", "plan .", "proposal show", "review"] {
        let said = founder.run_line(command).expect_exit(0);
        assert!(said.contains(&code), "{command}: {said}");
    }
}
