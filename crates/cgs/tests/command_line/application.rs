//! Command-line tests for an accepted contract's policies, secrets, keys, consent and activity.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

mod documents;
mod policies;
mod secrets;
mod storage;

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    process::{Child, Stdio},
};

use crate::support::{
    Node, TestUser,
    clean_room::{CleanRoom, HOST_DATA, genuine},
    open_service,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

/// Starts a service whose only member has accepted the contract `trial`.
fn with_contract() -> (tempfile::TempDir, Node, TestUser) {
    let (scratch, node, person) = open_service();
    person.write("trial.json", &json!({"purpose": "trial"}));
    person.run_json("contract create trial --file trial.json");
    person.decide("contract propose trial");
    (scratch, node, person)
}

/// Like `with_contract`, but also sets an attestation policy that the recorded evidence satisfies.
fn with_policy() -> (tempfile::TempDir, Node, TestUser) {
    let (scratch, node, person) = with_contract();
    person.decide(&format!("policy propose trial --host-data {HOST_DATA}"));
    (scratch, node, person)
}

#[test]
#[ignore = "slow"]
fn contract_party_can_be_transferred_to_new_member() {
    let (_scratch, _node, person) = open_service();
    let ada = person.with_member("ada");
    person.write("trial.json", &json!({"purpose": "trial"}));
    person.run_json("contract create trial --file trial.json --party member0");
    person.decide("contract propose trial");
    let wrong = person.run_line("contract amend trial --new-id member0").expect_exit(2);
    assert!(wrong.contains("ada=ada-2027"), "{wrong}");
    let asked = person.run_json("contract amend trial --new-id member0=ada --vote");
    assert_eq!(asked["waitingFor"], json!(["ada"]), "the new member agrees as well");
    let proposal = asked["proposal"]["proposalId"].as_str().unwrap();
    ada.run_line(&format!("proposal show {proposal}")).expect_exit(0);
    assert!(ada.approve(proposal).expect_exit(0).contains("is Accepted"));
    let terms = ada.run_json("contract show trial")["termsStatus"]["terms"].clone();
    assert_eq!(terms["parties"], json!([ada.run_json("member show ada")["memberId"]]));
}

#[test]
#[ignore = "slow"]
fn consent_is_withdrawn_immediately_and_can_be_restored() {
    let (_scratch, node, person) = with_policy();
    let room = CleanRoom::connect(&node);
    assert!(room.may_run("trial"));
    let withdrawn = person.run_line("consent withdraw trial").expect_exit(0);
    assert!(withdrawn.contains("are not allowed to use trial") && withdrawn.contains("disabled by"), "{withdrawn}");
    assert!(withdrawn.contains("acting as member0 on "), "{withdrawn}");
    assert!(!room.may_run("trial"));
    assert_eq!(person.run_json("consent show trial")["consent"], false);
    assert!(person.run_line("consent give trial").expect_exit(0).contains("all parties consent"));
    assert!(room.may_run("trial"));
    assert!(person.run_line("consent withdraw other").expect_exit(4).contains("cgs contract"));
}

#[test]
#[ignore = "slow"]
fn events_and_releases_are_listed_and_followed_across_restart() {
    let (_scratch, mut node, person) = with_policy();
    assert!(
        person.run_line("event list trial").expect_exit(0).contains("no matching events have been recorded for trial")
    );
    let mut follower = person.command(&["event", "follow", "trial", "--scope", "run", "--from", "1", "--count", "2"]);
    let mut follower =
        follower.args(["--output", "json"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    let mut next = || serde_json::from_str::<Value>(&lines.next().unwrap().unwrap()).unwrap()["data"].clone();
    CleanRoom::connect(&node).report("trial", "run", &json!({"rows": 1}));
    assert_eq!(next(), json!({"rows": 1}));
    node.kill();
    node.start();
    person.run_line("member confirm-restart").expect_exit(0);
    let room = CleanRoom::connect(&node);
    room.report("trial", "run", &json!({"rows": 2}));
    assert_eq!(next(), json!({"rows": 2}), "no event is missing or repeated");
    assert!(follower.wait().unwrap().success());

    let events = person.run_json("event list trial --scope run");
    let [first, second] = [0, 1].map(|at| events[at]["seqno"].as_u64().unwrap());
    assert!(first < second, "{events:#}");
    let later = person.run_json(&format!("event list trial --scope run --from {second}"));
    assert_eq!(later.as_array().unwrap().len(), 1);
    assert!(
        person.run_line("event list trial --scope run").expect_exit(0).contains("2025-10-09T08:53:20.000Z  run/trial")
    );
    room.may_run("trial");
    let released = person.run_line("key-release follow trial --from 1 --count 1").expect_exit(0);
    assert!(released.contains("contract  consent execution"), "{released}");
    for follow in ["event follow trail", "key-release follow trail"] {
        assert!(person.run_line(follow).expect_exit(4).contains("cgs contract list"), "nothing would ever come");
    }
    assert!(person.run_line("event list trial --scope a&b").expect_exit(2).contains("scope"));
}

#[test]
#[ignore = "slow"]
fn service_keys_are_enabled_generated_and_exported() {
    let (_scratch, node, person) = with_policy();
    let early = person.run_line("oidc export site").expect_exit(1);
    assert!(early.contains("cgs oidc issuer set URL"), "{early}");
    assert!(person.run_line("oidc rotate").expect_exit(1).contains("cgs oidc enable"));
    let enabled = person.run_json("oidc enable --vote");
    let kid = enabled["key"]["kid"].as_str().unwrap().to_owned();
    assert!(kid.ends_with("-1"), "{enabled:#}");
    assert!(person.run_line("oidc enable").expect_exit(1).contains("cgs oidc rotate"));
    person.decide("oidc issuer set https://tokens.example/cgs");
    assert!(person.run_line("oidc issuer set http://tokens.example --vote").expect_exit(1).contains("https://"));
    assert!(person.run_line("oidc issuer show").expect_exit(0).contains("https://tokens.example/cgs"));
    assert!(person.run_line("oidc issuer set https://t.example --my-tenant").expect_exit(4).contains("tenant"));
    person.run_json("oidc rotate --vote");
    let export = person.run_json("oidc export site");
    assert_eq!(export["issuer"], "https://tokens.example/cgs");
    let site = |file: &str| {
        let text = fs::read_to_string(person.directory.join("site").join(file)).unwrap();
        serde_json::from_str::<Value>(&text).unwrap()
    };
    let discovery = site(".well-known/openid-configuration");
    assert_eq!(discovery["jwks_uri"], "https://tokens.example/cgs/keys");
    assert!(site("keys")["keys"][0]["kid"].as_str().unwrap().ends_with("-2"));
    person.decide("oidc set token-algorithm RS256");
    person.decide("oidc set token-lifetime 1800");
    person.decide("oidc set key-waiting-time 86400");
    let rotated = person.run_line("oidc rotate --vote").expect_exit(0);
    assert!(
        rotated.contains("which becomes active at 2") && rotated.contains("next: cgs oidc export DIR"),
        "{rotated}"
    );
    person.run_json("oidc export site");
    let kids: Vec<_> = site("keys")["keys"].as_array().unwrap().iter().map(|key| key["kid"].clone()).collect();
    assert!(kids.len() == 2 && kids[1].as_str().unwrap().ends_with("-3"), "{kids:?}");
    let shown = person.run_line("oidc show").expect_exit(0);
    assert!(shown.contains("RS256") && shown.contains("1800 seconds") && shown.contains("next key"), "{shown}");
    assert_eq!(person.run_json("oidc show")["nextKey"]["kid"], kids[1]);
    assert!(person.run_line("oidc set token-algorithm HS256").expect_exit(2).contains("RS256"));
    check_signing_key_and_certificate_authority(&person);
    drop(node);
}

fn check_signing_key_and_certificate_authority(person: &TestUser) {
    assert!(person.run_line("signing show").expect_exit(1).contains("cgs signing enable"));
    person.run_json("signing enable --vote");
    let key = person.run_line("signing show").expect_exit(0);
    person.run_json("signing rotate --vote");
    assert!(key.contains("BEGIN PUBLIC KEY") && key != person.run_line("signing show").expect_exit(0), "{key}");
    person.run_line("signing generate-key").expect_exit(0);

    for early in ["ca show trial", "ca rotate trial"] {
        assert!(person.run_line(early).expect_exit(1).contains("cgs ca enable trial"), "{early}");
    }
    person.run_json("ca enable trial --vote");
    let certificate = person.run_line("ca show trial").expect_exit(0);
    assert!(crypto::Certificate::from_pem(&certificate).is_ok(), "{certificate}");
    person.run_json("ca rotate trial --vote");
    person.run_line("ca generate-key trial").expect_exit(0);
    let both = person.run_line("ca show trial").expect_exit(0);
    assert!(both != certificate && both.ends_with(&certificate), "{both}");
    person.run_json("ca rotate trial --compromised --vote");
    let new = person.run_line("ca show trial").expect_exit(0);
    assert_eq!(new.matches("BEGIN CERTIFICATE").count(), 1, "{new}");
    assert!(person.run_line("ca enable other").expect_exit(4).contains("cgs contract list"));
}

#[test]
#[ignore = "slow"]
fn options_are_enabled_and_disabled_by_proposal() {
    let (_scratch, _node, person) = with_contract();
    assert_eq!(person.run_json("option show logging --contract trial")["status"], "disabled");
    person.decide("option enable logging --contract trial");
    assert_eq!(person.run_json("option show logging --contract trial")["status"], "enabled");
    let disabled = person.run_json("option disable logging --contract trial");
    assert_eq!(disabled["proposal"]["proposalState"], "Accepted", "without a vote");
    let option = "autoapprove-cleanroompolicy-proposal";
    person.decide(&format!("option enable {option}"));
    assert!(person.run_line(&format!("option show {option}")).expect_exit(0).contains("is enabled"));
    assert!(person.run_line("option enable logging").expect_exit(2).contains("--contract"));
    person.run_line("option show nothing").expect_exit(4);
}

/// Creates and accepts a user document under the contract `trial`, with the only member as its approver.
fn accept_document(person: &TestUser, id: &str, data: &Value) {
    person.write("document.json", data);
    person.run_json(&format!("user-document create {id} --contract trial --file document.json --approver member0"));
    person.run_json(&format!("user-document propose {id}"));
    person.approve(&format!("trial {id}")).expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn consent_show_lists_withdrawn_tables_and_analyses() {
    let (_scratch, _node, person) = with_contract();
    accept_document(&person, "trial.claims", &json!({"table": {}}));
    accept_document(&person, "trial.wards", &json!({"analysis": {"language": "sql", "text": "select 1"}}));
    let show = || person.run_line("consent show trial").expect_exit(0);
    assert!(!show().contains("NOT"));
    // Withdrawing consent for the whole contract must not be shown as a withdrawal for each of its documents.
    person.run_json("consent withdraw trial");
    assert!(!show().contains("trial.claims"));
    person.run_json("consent give trial");
    for (kind, id) in [("table", "trial.claims"), ("analysis", "trial.wards")] {
        assert!(!show().contains(id));
        person.run_json(&format!("consent withdraw trial --document {id}"));
        let shown = show();
        assert!(shown.contains(&format!("the {kind} {id}: consent was withdrawn by member0")), "{shown}");
    }
    assert_eq!(person.run_json("consent show trial"), json!({"consent": true, "reason": null}));
}

#[test]
#[ignore = "slow"]
fn analyses_are_listed_with_their_titles() {
    let (_scratch, _node, person) = open_service();
    person.write("trial.json", &json!({"purpose": "trial"}));
    person.run_json("contract create trial --file trial.json --party member0 --reviewer member0 --recipient member0");
    person.decide("contract propose trial");
    let ask = || person.cgs(&["query", "run", "trial", "count people by ward"]).expect_exit(2);
    assert!(ask().contains("trial has none yet"));
    accept_document(&person, "trial.claims", &json!({"table": {}}));
    accept_document(
        &person,
        "trial.wards",
        &json!({"analysis": {"title": "Patients by ward", "language": "sql", "text": "select 1"}}),
    );
    person.run_json("user-document create trial.draft --contract trial --file document.json");
    let said = ask();
    assert!(said.trim_end().ends_with(r#"approved analyses in trial are: trial.wards ("Patients by ward")"#), "{said}");
    for command in ["user-document list", "query run trial wards", "query list trial"] {
        let said = person.run_line(command).expect_exit(0);
        assert!(said.contains("Patients by ward"), "{command}: {said}");
    }
}

#[test]
#[ignore = "slow"]
fn data_grant_lists_remaining_steps() {
    let (_scratch, _node, person) = open_service();
    person.write("trial.json", &json!({"purpose": "trial"}));
    person.run_json("contract create trial --file trial.json");
    person.write_data_key("data.key");
    let missing = || {
        let said = person.run_line("data grant trial patients --any").expect_exit(0);
        assert!(said.contains("_patients ENCRYPTED_FILE"), "{said}");
        assert_ne!(said.contains("can now decrypt"), said.contains("cannot use it yet"), "{said}");
        ["cannot use it yet", "contract propose trial", "policy propose trial"].map(|step| said.contains(step))
    };
    assert_eq!(missing(), [true, true, true]);
    person.decide("contract propose trial");
    assert_eq!(missing(), [true, false, true]);
    person.decide(&format!("policy propose trial --host-data {HOST_DATA}"));
    assert_eq!(missing(), [false, false, false]);
}

#[test]
#[ignore = "slow"]
fn data_grant_needs_a_choice_of_files_and_replaces_it_only_on_request() {
    let (_scratch, _node, person) = with_contract();
    fs::write(person.directory.join("patients.csv"), "row\n").unwrap();
    person.write_data_key("data.key");
    person.encrypt("data.key", "patients.csv", "patients.csv.age");
    assert!(person.run_line("data grant trial cohort").expect_exit(2).contains("--only"));

    let files = |options: &str| person.run_json(&format!("data grant trial cohort {options}"))["files"].clone();
    let first = files("--since patients.csv.age");
    assert_eq!(files("--since patients.csv.age"), first);
    person.encrypt("data.key", "patients.csv", "patients.csv.age");
    let second = files("--since patients.csv.age --replace");
    assert_eq!(second["name"], "patients.csv");
    assert!(second["since"].as_u64() > first["since"].as_u64(), "{second}");
    assert!(person.run_line("data grant trial cohort --any").expect_exit(5).contains("--replace"));
    assert_eq!(files("--any --replace"), "any");
}

/// Kills a child process on drop, so that it does not outlive the test.
struct ChildGuard(Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "slow"]
fn data_open_after_withdrawal_exits_with_4_and_names_member() {
    let (_scratch, node, person) = with_policy();
    fs::write(person.directory.join("patients.csv"), "row\n").unwrap();
    person.write_data_key("data.key");
    person.encrypt("data.key", "patients.csv", "patients.csv.age");
    person.run_json("data grant trial patients --only patients.csv.age");
    let evidence = genuine("caci/encryption/attestation.json");
    let mut command = person.command(&["sidecar", "--port", "0", "--contract", "trial", "--endpoint", &node.url]);
    command.args(["--service-cert", "node/service_cert.pem", "--attestation-report", &evidence]);
    let mut sidecar = ChildGuard(command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap());
    let mut log = BufReader::new(sidecar.0.stderr.take().unwrap()).lines();
    let address = log.find_map(|line| Some(line.unwrap().split_once("is at http://")?.1.to_owned())).unwrap();
    let open = format!("data open member0/patients patients.csv.age --to - --sidecar {}", address.trim());
    assert!(person.run_line(&open).expect_exit(0).contains("row"));
    person.run_json("consent withdraw trial");
    let refused = person.run_line(&open).expect_exit(4);
    assert!(refused.contains("member0") && !refused.contains("m["), "{refused}");
}

#[test]
fn invalid_argument_values_exit_with_2() {
    let (_scratch, _node, person) = with_contract();
    for command in [
        "contract show trial --version latest",
        "contract amend trial",
        "policy propose trial --host-data abc",
        "option show colour --contract trial",
        "software withdraw trial --digest xyz",
        "software sign --digest abcd --subject a --svn 1 --key k.pem --cert c.pem --file a.cose",
        "sidecar --contract trial",
    ] {
        person.run_line(command).expect_exit(2);
    }
}
