//! Tests that a member's votes expose its deposits only with an acceptance.

use super::*;

const DEPOSIT: &str = "secret put trial key --value hunter2 --accept virtual-platform";

fn confirm_key(person: &TestUser) {
    for line in ["service verify --accept virtual-platform", "service acknowledge"] {
        person.run_line(line).expect_exit(0);
    }
}

fn strict_service() -> (tempfile::TempDir, Node, TestUser) {
    let (scratch, node, founder) = open_service_with(|node| node["command"]["start"]["strict"] = json!(true));
    confirm_key(&founder);
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.run_json("contract create trial --file trial.json");
    (scratch, node, founder)
}

/// Has a new member join. The first of the `voters` proposes it, and none accepts a risk.
#[track_caller]
fn join(name: &str, voters: &[&TestUser], adding: &str, activating: &str) -> TestUser {
    let founder = voters[0];
    write_keys(name, &founder.directory);
    let id = propose(founder, &format!("member add {name} --cert {name}_cert.pem {adding}"));
    for voter in voters {
        vote(voter, &id, "", 0);
    }
    let member = TestUser::new(&founder.directory, &format!("profiles-{name}")).wary();
    let keys = format!("--member-cert {name}_cert.pem --member-key {name}_privk.pem");
    for (person, line) in [
        (founder, format!("member invite {name} --file {name}.json")),
        (&member, format!("login {name} --invitation {name}.json {keys}")),
        (&member, "service verify --accept virtual-platform".to_owned()),
        (&member, format!("member activate {activating}")),
    ] {
        person.run_line(line.trim_end()).expect_exit(0);
    }
    member
}

#[track_caller]
fn propose(person: &TestUser, line: &str) -> String {
    let made = person.run_json(line.trim_end());
    made["proposal"]["proposalId"].as_str().unwrap().to_owned()
}

/// Reads a proposal and votes for it, accepting `risk` unless it is empty. Returns the output.
#[track_caller]
fn vote(person: &TestUser, id: &str, risk: &str, exit: i32) -> String {
    let options = if risk.is_empty() { String::new() } else { format!("--accept {risk}") };
    person.approve_with(id, &options).expect_exit(exit)
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?}: {text}");
}

/// Proposes to remove `member`, with the further arguments in `args`.
fn propose_removal(proposer: &TestUser, member: &TestUser, mut args: Value) -> String {
    args["member_id"] = member.run_json("member show")["memberId"].take();
    let proposal = json!({"actions": [{"name": "remove_member", "args": args}]});
    proposer.write("removal.json", &proposal);
    propose(proposer, "proposal create removal.json")
}

#[test]
#[ignore = "slow"]
fn new_recovery_key_needs_acceptance_on_service_that_is_not_strict() {
    let (_scratch, _node, founder) = open_service();
    confirm_key(&founder);
    let birch = join("birch", &[&founder], "", "");
    write_keys("cedar", &founder.directory);
    let id = propose(&founder, "member add cedar --cert cedar_cert.pem");
    let founder = founder.wary();
    assert_contains(&vote(&founder, &id, "", 13), &["this proposal lets birch alone"]);
    vote(&founder, &id, "sole-decryptor", 0);
    assert_contains(&vote(&birch, &id, "", 13), &["lets member0 alone", "--accept sole-decryptor"]);
    assert_contains(&vote(&birch, &id, "sole-decryptor", 0), &["is Accepted"]);
}

#[test]
#[ignore = "slow"]
fn key_that_is_registered_for_the_voter_must_be_its_own() {
    let (_scratch, _node, founder) = strict_service();
    let cedar = join("cedar", &[&founder], "", "");
    let birch = join("birch", &[&founder, &cedar], "--no-recovery-share", "");
    write_keys("dana", &founder.directory);
    let id = birch.run_json("member show")["memberId"].take();
    let removal = |holder: &str| {
        let key = fs::read_to_string(founder.directory.join(format!("{holder}_enc_pubk.pem"))).unwrap();
        let keys = json!({"recovery_keys": [{"member_id": id, "encryption_pub_key": key}]});
        propose_removal(&founder, &cedar, keys)
    };
    assert_contains(&vote(&birch, &removal("dana"), "", 13), &["receive your recovery share"]);
    vote(&birch, &removal("birch"), "", 0);
}

#[test]
#[ignore = "slow"]
fn custom_rules_need_acceptance_in_votes_and_in_later_deposits() {
    let (_scratch, _node, founder) = strict_service();
    let birch = join("birch", &[&founder], "", "");
    let amended = format!("{}\n// amended\n", sandbox::DEFAULT_CONSTITUTION);
    fs::write(founder.directory.join("amended.js"), amended).unwrap();
    for line in ["constitution propose amended.js", "option enable autoapprove-constitution-proposal"] {
        let refused = birch.run_line(&format!("{line} --vote")).expect_exit(13);
        assert_contains(&refused, &["--accept custom-rules"]);
        assert_eq!(open_proposals(&founder), 0);
        let own = propose(&birch, &format!("{line} --vote --accept custom-rules"));
        let refused = birch.run_line(DEPOSIT).expect_exit(13);
        assert_contains(&refused, &[&own[..8], "--accept custom-rules"]);
        birch.run_json(&format!("proposal withdraw {own}"));

        let id = propose(&founder, &format!("{line} --vote"));
        vote(&birch, &id, "", 13);
        vote(&birch, &id, "sole-decryptor", 13);
        let opposed = birch.run_line(&format!("review {id} --reject")).expect_exit(0);
        assert_contains(&opposed, &["is Open; everyone has voted, but birch voted against it"]);
        birch.run_line(DEPOSIT).expect_exit(0);
        founder.run_json(&format!("proposal withdraw {id}"));
    }
    let id = propose(&founder, "constitution propose amended.js --vote");
    assert_contains(&vote(&birch, &id, "custom-rules", 0), &["is Accepted"]);
    birch.run_json("constitution propose --vote");
}

#[test]
#[ignore = "slow"]
fn vote_is_checked_together_with_open_proposals() {
    let (_scratch, _node, founder) = strict_service();
    let founder = founder.wary();
    let cedar = join("cedar", &[&founder], "", "");
    let dana = join("dana", &[&founder, &cedar], "", "");
    let birch = join("birch", &[&founder, &cedar, &dana], "--no-recovery-share", "");
    let [first, second] = [&cedar, &dana].map(|member| propose_removal(&founder, member, json!({})));
    vote(&birch, &first, "", 0);
    let refused = vote(&birch, &second, "", 13);
    assert_contains(&refused, &[&first[..8], "lets member0 alone", "withdrawn or rejected"]);
    founder.run_json(&format!("proposal withdraw {first}"));
    // A copy from before the withdrawal has both proposals open, and would accept a replay of the second vote.
    assert_contains(&vote(&birch, &second, "", 13), &["replayed", "proposed again"]);
    founder.run_json(&format!("proposal withdraw {second}"));
    vote(&birch, &propose_removal(&founder, &dana, json!({})), "", 0);
}

#[test]
#[ignore = "slow"]
fn open_proposal_with_the_owners_vote_stops_deposits() {
    let (_scratch, _node, founder) = strict_service();
    let birch = join("birch", &[&founder], "", "");
    let id = propose(&founder, "service set recovery-threshold 1");
    birch.run_line(DEPOSIT).expect_exit(0);
    vote(&birch, &id, "sole-decryptor", 0);
    let refused = birch.run_line(DEPOSIT).expect_exit(13);
    assert_contains(&refused, &[&id[..8], "let member0 alone", "withdrawn or rejected"]);
    founder.run_json("proposal withdraw");
    birch.run_line(DEPOSIT).expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn member_that_requires_all_shares_accepts_each_quorum_without_it() {
    let (_scratch, _node, founder) = strict_service();
    let cedar = join("cedar", &[&founder], "", "");
    let birch = join("birch", &[&founder, &cedar], "", "--require-all-shares");
    let id = propose(&founder, "service set recovery-threshold 2 --vote");
    vote(&cedar, &id, "", 0);
    assert_contains(&vote(&birch, &id, "", 13), &["you require all recovery shares"]);
    assert_contains(&vote(&birch, &id, "sole-decryptor", 0), &["is Accepted"]);
}
