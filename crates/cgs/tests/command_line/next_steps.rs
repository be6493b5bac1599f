//! Tests the checklist of `cgs status CONTRACT`, and the other commands that report a contract's progress.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::fs;

use serde_json::json;

use crate::support::{CGS, TestUser, open_service, write_keys};

#[track_caller]
fn assert_next(person: &TestUser, action: &str, who: &str) {
    let status = person.run_json("status trial");
    assert_eq!([&status["next"]["action"], &status["next"]["who"]], [action, who], "{status}");
}

#[track_caller]
fn assert_prints(person: &TestUser, line: &str, part: &str) {
    let said = person.run_line(line).expect_exit(0);
    assert!(said.contains(part), "{part:?} is missing from:\n{said}");
}

fn follow_checklist_and_vote(person: &TestUser) {
    let status = person.run_json("status trial");
    person.paste(status["next"]["command"].as_str().unwrap()).expect_exit(0);
    person.approve("").expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn checklist_leads_from_invitation_to_withdrawal() {
    let (_scratch, _node, founder) = open_service();
    founder.run_line("status trial").expect_exit(4);
    write_keys("ada", &founder.directory);
    founder.run_json("member add ada --cert ada_cert.pem --encryption-key ada_enc_pubk.pem");
    let shown = founder.run_line("proposal show").expect_exit(0);
    for block in ["BEGIN CERTIFICATE", "BEGIN PUBLIC KEY"] {
        assert_eq!(shown.matches(block).count(), 1, "{shown}");
    }
    founder.approve("").expect_exit(0);
    assert_prints(&founder, "status", "ada has not joined yet");
    fs::write(founder.directory.join("trial.md"), "# Trial\n\nPurpose: count rows.\n").unwrap();
    let terms = "--party member0 --party ada --reviewer ada --reviewer member0 --recipient member0";
    founder.run_json(&format!("contract create trial --file trial.md {terms}"));
    assert_prints(&founder, "contract show trial", "plain text");
    assert_next(&founder, "join", "ada");

    let ada = founder.welcome("ada");
    assert_next(&ada, "proposeText", "any party");
    assert_prints(&ada, "status", "your turn in trial: read the draft");
    founder.run_json("contract propose trial --vote");
    assert_next(&founder, "vote", "ada");
    follow_checklist_and_vote(&ada);
    assert_prints(&ada, "status", "propose an attestation policy");
    founder.run_json("room keygen host.key");
    founder.run_json("policy propose trial --trusted-host host.key.pub --operator member0 --vote");
    assert_next(&founder, "vote", "ada");
    follow_checklist_and_vote(&ada);

    assert_next(&ada, "provideData", "ada and member0");
    ada.run_json("secret put trial key --value synthetic");
    assert_next(&founder, "allowTrustedHost", "ada");
    assert_prints(&ada, "status", "--allow-trusted-host");
    for owner in [&ada, &founder] {
        owner.run_json("secret put trial key --value synthetic --allow-trusted-host");
    }
    assert_next(&ada, "runCleanRoom", "member0");
    assert_prints(&founder, "status trial", "your turn (member0): start the clean room");
    let room = "room run trial --trusted-host-key host.key";
    founder.run_line(&format!("{room} -- {CGS} result submit trial.md --summary rows --to result.enc")).expect_exit(0);

    assert_prints(&founder, "status", "wait for the other reviewers");
    for (reviewer, name) in [(&ada, "ada"), (&founder, "member0")] {
        assert_next(&founder, "review", name);
        reviewer.approve(&format!("trial trial.md --file result.enc --to {name}.txt")).expect_exit(0);
    }
    assert_prints(&ada, "status trial", "nobody needs to act");

    ada.run_json("consent withdraw trial");
    assert_next(&founder, "giveConsent", "ada");
    assert_prints(&founder, "contract list", "suspended by ada");
    assert_prints(&founder, "contract show trial", "ada withdrew consent");
    assert_eq!(founder.run_json("contract list")[0]["state"], "Accepted");
    assert!(!ada.run_line("status --verbose").expect_exit(0).contains("your turn"));
    assert_prints(&ada, "status", "you have suspended trial");
    ada.run_json("consent give trial");
    assert_eq!(founder.run_json("contract list")[0].get("suspendedBy"), None);
}

#[test]
#[ignore = "slow"]
fn rejected_admission_is_reported_to_its_proposer_and_awaits_no_vote() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    write_keys("dune", &founder.directory);
    let proposed = founder.run_json("member add dune --cert dune_cert.pem");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap();
    assert_eq!(founder.inbox()[0]["kind"], "proposal");
    ada.run_json(&format!("review {id} --reject --reason mismatch"));

    let status = founder.run_json("status");
    let [item] = status["inbox"].as_array().unwrap().as_slice() else { panic!("{status:#}") };
    assert_eq!([&item["kind"], &item["byName"], &item["advice"]], ["proposalRejection", "ada", "Reason: \"mismatch\""]);
    assert_eq!(status["tasks"], json!([]));
    founder.paste(item["next"][1].as_str().unwrap()).expect_exit(0);
    assert_eq!(founder.inbox(), json!([]));
}

#[test]
fn status_reminds_of_recent_contracts_only_and_not_as_items() {
    let (_scratch, _node, founder) = open_service();
    founder.online("me", async |service| {
        for number in 0..12 {
            service.put_contract(&format!("draft-{number}"), &json!("text"), None).await?;
        }
        Ok(())
    });
    let inbox = founder.run_line("status --verbose").expect_exit(0);
    assert_eq!(inbox.matches("your turn").count(), 10, "{inbox}");
    assert!(inbox.contains("draft-11") && !inbox.contains("draft-0"), "{inbox}");
    assert_eq!(founder.inbox(), json!([]));
}

#[test]
fn log_lists_grants_in_ledger_order() {
    let (_scratch, _node, founder) = open_service();
    founder.write("trial.json", &json!({ "purpose": "testing" }));
    founder.run_json("contract create trial --file trial.json");
    founder.decide("contract propose trial");
    founder.run_json("secret put trial key --value synthetic");
    founder.run_json("consent withdraw trial");
    for line in ["log --count 3", "log --contract trial --since 1h"] {
        let log = founder.run_json(line);
        assert_eq!([0, 1, 2].map(|at| &log[at]["kind"]), ["consent", "secret", "decision"]);
        assert_eq!([&log[1]["text"], &log[1]["byName"]], ["stored", "member0"]);
    }
    assert_eq!(founder.run_json("log --since 2999-01-01"), json!([]));
}

#[test]
#[ignore = "slow"]
fn advice_lets_a_trusted_host_read_a_published_table() {
    let (_scratch, _node, owner) = open_service();
    let id = owner.online("me", async |service| service.members().await)[0].id.clone();
    owner.write("text.json", &json!("Counts of people."));
    let terms = "--party member0 --reviewer member0 --recipient member0 --budget 'privacy: 8; only approved analyses'";
    owner.paste(&format!("cgs contract create trial --file text.json {terms}")).expect_exit(0);
    let table = json!({
        "data": format!("{id}/patients"), "budget": "privacy", "person": {"column": "email", "kind": "email"},
        "rows": "one", "columns": {"ward": {"type": "text", "choices": ["heart"]}},
    });
    owner.write("patients.json", &json!({ "table": table }));
    fs::write(owner.directory.join("patients.csv"), "email,ward\np@mail.example,heart\n").unwrap();
    for line in [
        "room keygen host.key",
        "contract propose trial --trusted-host host.key.pub --operator member0 --vote",
        "data provide trial patients.csv --description patients.json --publish-values --no-trusted-host",
    ] {
        owner.run_line(line).expect_exit(0);
    }
    assert_next(&owner, "allowTrustedHost", "member0");
    let status = owner.run_json("status trial");
    let advice = status["next"]["command"].as_str().unwrap();
    owner.paste(&advice.replace("PATH", "patients.csv")).expect_exit(0);
    assert_next(&owner, "runCleanRoom", "member0");
}
