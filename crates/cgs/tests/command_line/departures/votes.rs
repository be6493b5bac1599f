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
fn join(name: &str, voters: &[&TestUser]) -> TestUser {
    let founder = voters[0];
    write_keys(name, &founder.directory);
    let id = propose(founder, &format!("member add {name} --cert {name}_cert.pem"));
    for voter in voters {
        vote(voter, &id, "", 0);
    }
    let member = TestUser::new(&founder.directory, &format!("profiles-{name}")).wary();
    let keys = format!("--member-cert {name}_cert.pem --member-key {name}_privk.pem");
    for (person, line) in [
        (founder, format!("member invite {name} --file {name}.json")),
        (&member, format!("login {name} --invitation {name}.json {keys}")),
        (&member, "service verify --accept virtual-platform".to_owned()),
        (&member, "member activate".to_owned()),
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

#[test]
#[ignore = "slow"]
fn custom_rules_need_acceptance_in_votes_and_in_later_deposits() {
    let (_scratch, _node, founder) = strict_service();
    let birch = join("birch", &[&founder]);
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
        vote(&birch, &id, "unlocked-key", 13);
        let opposed = birch.run_line(&format!("review {id} --reject")).expect_exit(0);
        assert_contains(&opposed, &["is Open; everyone has voted, but birch voted against it"]);
        birch.run_line(DEPOSIT).expect_exit(0);
        founder.run_json(&format!("proposal withdraw {id}"));
    }
    let id = propose(&founder, "constitution propose amended.js --vote");
    assert_contains(&vote(&birch, &id, "custom-rules", 0), &["is Accepted"]);
    birch.run_json("constitution propose --vote");
}
