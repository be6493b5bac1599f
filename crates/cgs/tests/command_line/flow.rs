//! End-to-end command-line tests, from an empty directory to an accepted contract.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{fs, path::Path};

use crate::support::{TestUser, open_service, write_keys};
use serde_json::{Value, json};

fn write(directory: &Path, name: &str, value: &Value) {
    fs::write(directory.join(name), value.to_string()).unwrap();
}

/// Adds a member and logs it in, without activating it.
fn invite(founder: &TestUser, name: &str) -> TestUser {
    write_keys(name, &founder.directory);
    let added = founder.run_line(&format!("member add {name} --cert {name}_cert.pem --vote")).expect_exit(0);
    assert!(added.contains("Accepted"), "{added}");
    founder.run_line(&format!("member invite {name} --file {name}.json")).expect_exit(0);
    let member = TestUser::new(&founder.directory, &format!("profiles-{name}"));
    let keys = format!("--member-cert {name}_cert.pem --member-key {name}_privk.pem");
    let said = member.run_line(&format!("login {name} --invitation {name}.json {keys}")).expect_exit(0);
    assert!(said.contains(&format!("service verify --invitation {name}.json")), "{said}");
    member
}

#[test]
fn d42_a_member_acknowledges_exactly_the_assessed_state() {
    let (_scratch, _node, founder) = open_service();
    let ada = invite(&founder, "ada");
    let wrong = founder.run_line("member invite ada --file wrong.json --url http://service.example").expect_exit(2);
    assert!(
        wrong.contains("Use the form https://HOST:PORT") && !founder.directory.join("wrong.json").exists(),
        "{wrong}"
    );
    let early = ada.run_line("member activate").expect_exit(13);
    assert!(early.contains("cgs service verify"), "{early}");
    let judged = ada.run_line("service verify --invitation ada.json --output json").json(12);
    let good = |what: &str| {
        let findings = judged["findings"].as_array().unwrap();
        findings.iter().any(|finding| finding["what"] == what && finding["level"] == "good")
    };
    for what in ["service", "constitution", "invitation: build", "invitation: member", "invitation: resume"] {
        assert!(good(what), "{what}: {judged:#}");
    }
    assert_eq!(judged["constitutionDifference"], "");
    let _birch = invite(&founder, "birch");
    let refused = ada.run_line("member activate --accept virtual-platform").expect_exit(13);
    assert!(refused.contains("was added") && refused.contains("was accepted"), "{refused}");
    ada.run_line("service verify --invitation ada.json").expect_exit(12);
    ada.run_line("member activate").expect_exit(0);
    let members = ada.run_line("member list --output json").json(0);
    let status = |name: &str| {
        let member = members.as_array().unwrap().iter().find(|member| member["memberData"]["identifier"] == name);
        member.unwrap()["status"].clone()
    };
    assert_eq!(
        (status("member0"), status("ada"), status("birch")),
        (json!("Active"), json!("Active"), json!("Accepted"))
    );
}

#[test]
fn d42_mismatch_with_invitation_is_reported() {
    let (scratch, _node, founder) = open_service();
    let ada = invite(&founder, "ada");
    let path = scratch.path().join("ada.json");
    let mut invitation: Value = serde_json::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
    invitation["constitution_digest"] = "00".repeat(32).into();
    fs::write(&path, invitation.to_string()).unwrap();
    let said = ada.run_line("service verify --invitation ada.json").expect_exit(13);
    assert!(said.contains("FAILURE") && said.contains("do not accept"), "{said}");
    assert_eq!(ada.run_line("member activate").code, 13, "nothing that failed can be acknowledged");
    let other = "ab".repeat(32);
    founder.run_line(&format!("service verify --expect-build {other}")).expect_exit(13);
    founder.run_line("service verify --expect-build xyz").expect_exit(2);
    let accepted = founder.run_line("service verify --accept virtual-platform").expect_exit(0);
    assert!(accepted.contains("verdict: accepted. The node runs without a TEE, so its host can read"), "{accepted}");
    founder.run_line(&format!("service verify --accept virtual-platform --expect-build {other}")).expect_exit(13);
    founder.run_line("service verify --accept everything").expect_exit(2);
}

#[test]
fn contract_is_amended_without_lost_updates_and_accepted() {
    let (scratch, _node, founder) = open_service();
    let ada = invite(&founder, "ada");
    ada.run_line("service verify").expect_exit(12);
    ada.run_line("member activate").expect_exit(0);

    write(scratch.path(), "first.json", &json!({"purpose": "trial", "rows": 10}));
    write(scratch.path(), "ada.json", &json!({"purpose": "trial", "rows": 20}));
    write(scratch.path(), "mine.json", &json!({"purpose": "trial", "rows": 10, "until": 2030}));
    let first = founder.run_line("contract create trial --file first.json --output json").json(0);
    let first = first["version"].as_str().unwrap();
    founder.run_line("contract create trial --file first.json").expect_exit(5);
    ada.run_line(&format!("contract update trial --file ada.json --version {first}")).expect_exit(0);
    let conflict =
        founder.run_line(&format!("contract update trial --file mine.json --version {first}")).expect_exit(5);
    for part in ["-  \"rows\": 20", "+  \"until\": 2030", "--version "] {
        assert!(conflict.contains(part), "{part}: {conflict}");
    }
    let equal = ada.run_line("contract diff trial --file ada.json").expect_exit(0);
    assert!(equal.contains("no difference"), "{equal}");
    founder.run_line(&format!("contract propose trial --version {first}")).expect_exit(5);

    let unread = founder.run_line("contract propose trial --vote").expect_exit(5);
    assert!(unread.contains("nothing was signed") && unread.contains("+  \"rows\": 20"), "{unread}");
    founder.run_line("contract show trial").expect_exit(0);
    let proposed = founder.run_line("contract propose trial --vote --output json").json(0);
    assert_eq!(proposed["waitingFor"], json!(["ada"]));
    let inbox = ada.run_line("proposal list --output json").json(0);
    assert_eq!((&inbox[0]["awaitsMyVote"], &inbox[0]["actions"][0]["name"]), (&json!(true), &json!("set_contract")));
    assert!(inbox.as_array().unwrap()[1..].iter().all(|row| row["awaitsMyVote"] == false), "{inbox:#}");
    let text = ada.run_line("proposal list").expect_exit(0);
    assert!(text.contains("VOTE NEEDED") && text.contains("waiting for your vote: 1"), "{text}");
    let id = &proposed["proposal"]["proposalId"].as_str().unwrap()[..8];
    let shown = founder.run_line("--profile me contract show trial").expect_exit(0);
    assert!(shown.contains(&format!("next: cgs --profile me review {id}")), "{shown}");
    assert!(ada.run_line(&format!("proposal show {id}")).expect_exit(0).contains("has not voted"));
    ada.approve("trial").expect_exit(0);
    let listed = founder.run_line("contract list --output json").json(0);
    assert_eq!((&listed[0]["id"], &listed[0]["state"]), (&json!("trial"), &json!("Accepted")));
    founder.run_line("contract propose trial").expect_exit(1);
    founder.run_line(&format!("proposal withdraw {id}")).expect_exit(4);

    // The review of a contract shows the other actions in the same proposal.
    founder.run_line("contract create second --file first.json").expect_exit(0);
    let action = |id: &str| json!({"name": "set_contract", "args": {"contractId": id, "contract": {"data": {"a": 1}}}});
    founder.write("two.json", &json!({"actions": [action("second"), action("never-shown")]}));
    founder.run_json("proposal create two.json");
    assert!(ada.approve("second").expect_exit(0).contains("never-shown"));

    // Proposing requires having read the text. The comparison must tolerate the service writing `1` for `1.0`.
    founder.write("third.json", &json!({"epsilon": 1.0}));
    founder.run_line("contract create third --file third.json").expect_exit(0);
    assert!(ada.run_line("contract propose third").expect_exit(1).contains("you have not read third yet"));
    founder.run_json("contract propose third --vote");
    ada.approve("third").expect_exit(0);
}

#[test]
fn receipts_and_ledger_verify_offline() {
    let (scratch, mut node, founder) = open_service();
    write(scratch.path(), "first.json", &json!({"purpose": "trial"}));
    let first = founder.run_line("contract create trial --file first.json --output json").json(0);
    let version = first["version"].as_str().unwrap();
    founder.run_line(&format!("receipt get {version} --file receipt.json")).expect_exit(0);
    node.kill();

    let auditor = TestUser::new(scratch.path(), "auditor");
    let verify = "receipt verify receipt.json --service-cert node/service_cert.pem --output json";
    assert_eq!(auditor.run_line(verify).json(0)["transactionId"], version);
    let receipt = fs::read_to_string(scratch.path().join("receipt.json")).unwrap();
    let changed = receipt.replacen(&format!("ce:{version}:"), &format!("ce:{version}:0"), 1);
    assert_ne!(receipt, changed);
    fs::write(scratch.path().join("receipt.json"), changed).unwrap();
    assert!(auditor.run_line(verify).expect_exit(14).contains("verification failed"));

    let verify = "ledger verify node/ledger --service-cert node/service_cert.pem --output json";
    let report = auditor.run_line(verify).json(0);
    assert_eq!(report["unverifiedTail"], 0, "{report:#}");
    let other = auditor.run_line("ledger verify node/ledger --service-cert node/member0_cert.pem").expect_exit(2);
    assert!(other.contains("belongs to a member in this ledger"), "{other}");
    let shown =
        auditor.run_line("ledger show node/ledger --table ^public:ccf.gov.members.info$ --seqno 1..3").expect_exit(0);
    assert!(shown.starts_with("2.1 (") && shown.contains("Accepted") && !shown.contains("members.certs"), "{shown}");
    let none = auditor.run_line("ledger show node/ledger --table no-such-table").expect_exit(1);
    assert!(none.contains("did not write to any table matching \"no-such-table\""), "{none}");
    let none = auditor.run_line("ledger show node/ledger --seqno 900000..").expect_exit(1);
    assert!(none.contains("--seqno is out of range. This ledger contains transactions 1 to "), "{none}");
}

/// Accepts a contract and saves its receipts as `proof.json` and `proof.cose`. Returns a user who has only these files.
fn accepted(data: &Value) -> (tempfile::TempDir, TestUser) {
    let (scratch, mut node, founder) = open_service();
    write(scratch.path(), "trial.json", data);
    founder.run_line("contract create trial --file trial.json").expect_exit(0);
    founder.run_line("contract propose trial --vote").expect_exit(0);
    let version = founder.run_line("contract show trial --output json").json(0)["version"].as_str().unwrap().to_owned();
    founder.run_line(&format!("receipt get {version} --file proof.json")).expect_exit(0);
    founder.run_line(&format!("receipt get {version} --format cose --file proof.cose")).expect_exit(0);
    founder.run_line("receipt verify proof.json").expect_exit(0);
    node.kill();
    let outsider = TestUser::new(scratch.path(), "outsider");
    let missing = outsider.run_line("receipt verify proof.json").expect_exit(1);
    assert!(missing.contains("--service-cert"), "{missing}");
    (scratch, outsider)
}

const VERIFY: &str = "receipt verify --service-cert node/service_cert.pem";

#[test]
fn receipt_shows_accepted_contract_and_voters() {
    let (_scratch, outsider) = accepted(&json!({"price": 10, "text": "gr\u{fc}n\u{1b}[2K"}));
    for file in ["proof.json", "proof.cose"] {
        let shown = outsider.run_line(&format!("{VERIFY} {file}")).expect_exit(0);
        for part in [
            "trial was accepted",
            "\"price\": 10",
            "gr\u{fc}n",
            "is Accepted",
            "yes:",
            "certificate subject CN=member0",
        ] {
            assert!(shown.contains(part), "{file}, {part}: {shown}");
        }
        assert!(!shown.contains('\u{1b}'), "{shown}");
        let told = outsider.run_line(&format!("{VERIFY} {file} --output json")).json(0);
        let record = &told["content"]["writes"]["public:ccf.gov.accepted_contracts"]["trial"];
        assert_eq!((&record["data"]["price"], &told["verified"]), (&json!(10), &json!(true)));
        let voters: Vec<&String> = record["finalVotes"].as_object().unwrap().keys().collect();
        assert_eq!(told["content"]["members"][voters[0]], "CN=member0");
    }
}

#[test]
fn tampered_receipt_content_is_reported() {
    let (scratch, outsider) = accepted(&json!({"price": 10, "text": "ten euros a day"}));
    let proof: Value = serde_json::from_slice(&fs::read(scratch.path().join("proof.json")).unwrap()).unwrap();
    let refused = |says: &str, change: &dyn Fn(&mut Value)| {
        let mut changed = proof.clone();
        change(&mut changed);
        write(scratch.path(), "changed.json", &changed);
        let told = outsider.run_line(&format!("{VERIFY} changed.json")).expect_exit(14);
        assert!(told.contains("verification failed") && told.contains(says), "{says}: {told}");
    };
    let data = "/writes/public:ccf.gov.accepted_contracts/trial/data";
    refused("trial/data/price is 11 in the file, but 10 in the ledger", &|file| {
        file.pointer_mut(data).unwrap()["price"] = 11.into()
    });
    refused("\"two euros a day\" in the file, but \"ten euros a day\" in the ledger (character 2)", &|file| {
        file.pointer_mut(data).unwrap()["text"] = "two euros a day".into();
    });
    refused("\"entry\": SHA-256 of the ledger entry", &|file| {
        let entry = file["entry"].as_str().unwrap().replacen("AA", "AB", 1);
        file["entry"] = entry.into();
    });
    refused("does not include the ledger entry that proves them", &|file| {
        drop(file.as_object_mut().unwrap().remove("entry"))
    });
    refused("members/", &|file| {
        let pem = fs::read_to_string(scratch.path().join("node/service_cert.pem")).unwrap();
        file["members"].as_object_mut().unwrap().values_mut().for_each(|member| *member = pem.clone().into());
    });

    // Older cgs versions wrote receipt files without the transaction's writes. Such a file still verifies, and the
    // output says that it proves no text.
    let mut old = proof.clone();
    old.as_object_mut().unwrap().retain(|name, _| !["writes", "members", "entry"].contains(&name.as_str()));
    write(scratch.path(), "old.json", &old);
    let told = outsider.run_line(&format!("{VERIFY} old.json")).expect_exit(0);
    assert!(told.contains("NOT included") && told.contains("cgs receipt get 2."), "{told}");
    assert_eq!(outsider.run_line(&format!("{VERIFY} old.json --output json")).json(0)["content"], Value::Null);

    let mut cose = fs::read(scratch.path().join("proof.cose")).unwrap();
    let price = cose.windows(10).position(|part| part == b"\"price\":10").unwrap();
    cose[price + 9] = b'1';
    fs::write(scratch.path().join("changed.cose"), cose).unwrap();
    let told = outsider.run_line(&format!("{VERIFY} changed.cose")).expect_exit(14);
    assert!(told.contains("SHA-256 of the ledger entry"), "{told}");
}
