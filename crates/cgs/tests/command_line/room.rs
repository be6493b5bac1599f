//! Tests `cgs room run` against a real service.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::support::{
    CGS, TestUser,
    clean_room::{HOST_DATA, genuine},
    free_port, open_service,
};

fn room_line() -> String {
    let evidence = genuine("caci/encryption/attestation.json");
    format!("room run trial --attestation-report {evidence} --data-dir .")
}

/// A trusted host has a new clean room key in each run, unlike the recorded evidence.
const TRUSTED_HOST: &str = "room run trial --trusted-host-key operator.key --data-dir .";

/// Returns the command that runs a shell script on the trusted host.
fn room(person: &TestUser, options: &str, script: &str) -> Command {
    let line = format!("{TRUSTED_HOST} {options} -- sh -c");
    let mut command = person.command(&line.split_whitespace().collect::<Vec<_>>());
    command.arg(script);
    command
}

/// Runs the clean room, expects its checks to fail, and returns the report.
#[track_caller]
fn report(person: &TestUser, line: &str) -> String {
    let said = person.run_line(&format!("{line} -- touch started")).expect_exit(13);
    assert!(!person.directory.join("started").exists(), "{said}");
    said
}

#[track_caller]
fn assert_contains(said: &str, parts: &[&str]) {
    for part in parts {
        assert!(said.contains(part), "{part:?} is missing from:\n{said}");
    }
}

#[test]
#[ignore = "needs curl"]
fn clean_room_starts_its_workload_once_nothing_is_missing() {
    let (_scratch, _node, person) = open_service();
    person.write("trial.json", &json!({ "purpose": "testing" }));
    let create = ["contract", "create", "trial", "--file", "trial.json"];
    person.cgs(&[&create[..], &["--limit", "secrets: 11"]].concat()).expect_exit(0);
    person.decide("contract propose trial");
    for name in ["claims", "visits", "wards"] {
        fs::write(person.directory.join(name), format!("rows of {name}\n")).unwrap();
        let key = format!("{name}.key");
        person.write_data_key(&key);
        person.encrypt(&key, name, &format!("{name}.age"));
        person.run_line(&format!("data grant trial {name} --key {key} --since {name}.age")).expect_exit(0);
    }
    person.online("me", async |service| service.put_secret("trial", "password", "x").await);
    policy_and_consent_are_reported_together(&person);
    person.run_line("consent give trial").expect_exit(0);
    person.decide(&format!("policy replace trial --host-data {HOST_DATA}"));

    fs::remove_file(person.directory.join("visits.age")).unwrap();
    fs::copy(person.directory.join("claims.age"), person.directory.join("wards.age")).unwrap();
    let said = report(&person, &room_line());
    let skip = "--skip-check member0/visits --skip-check member0/wards";
    let expected = ["✓ data member0/claims", "✗ data member0/visits", "✗ data member0/wards"];
    assert_contains(&said, &expected);
    assert_contains(&said, &["who can fix it: member0", skip]);
    assert!(!said.contains("password"), "{said}");
    let misspelt = person.run_line(&format!("{} --skip-check member0/visit -- true", room_line()));
    assert_contains(&misspelt.expect_exit(2), &["member0/visits"]);

    let skip = format!("{skip} --skip-check member0/password");
    trusted_host_needs_a_vote_and_the_owners_permission(&person, &skip);
    execution_is_recorded_before_the_workload_starts(&person, &skip);
    workload_reads_data_with_one_key_release(&person, &skip);
    signal_stops_the_workload_before_the_sidecar(&person, &skip);
}

#[test]
#[ignore = "slow"]
fn withheld_data_is_for_its_owner_to_fix() {
    let (_scratch, _node, founder) = open_service();
    let birch = founder.with_member("birch").wary();
    birch.run_line("service verify --accept virtual-platform").expect_exit(0);
    founder.write("trial.json", &json!({ "purpose": "testing" }));
    founder.run_json("contract create trial --file trial.json --party member0");
    founder.decide("contract propose trial");
    let put = "secret put trial key --value synthetic --accept existing-contract";
    birch.run_line(put).expect_exit(0);
    founder.decide(&format!("policy propose trial --host-data {HOST_DATA}"));
    let said = report(&founder, &room_line());
    assert_contains(&said, &["who can fix it: birch, by reading `cgs policy show trial`"]);

    birch.run_line("member remove birch --vote").expect_exit(0);
    founder.approve("").expect_exit(0);
    let said = report(&founder, &room_line());
    assert_contains(&said, &["Otherwise the parties, with a replacement contract"]);
}

fn trusted_host_needs_a_vote_and_the_owners_permission(person: &TestUser, skip: &str) {
    let line = format!("{TRUSTED_HOST} {skip}");
    for key in ["operator.key", "other.key"] {
        person.run_line(&format!("room keygen {key}")).expect_exit(0);
    }
    assert_contains(&report(person, &line), &["admits no evidence of the kind trusted-host"]);
    person.decide("policy propose trial --trusted-host operator.key.pub --operator Elm");
    let said = report(person, &line.replace("operator.key", "other.key"));
    assert!(said.contains("trusted-host-operator: expected") && !said.contains("nonce"), "{said}");
    assert_contains(&report(person, &line), &["✗ data member0/claims", "--allow-trusted-host"]);
    let grant = "data grant trial claims --key claims.key --since claims.age --allow-trusted-host";
    person.run_line(grant).expect_exit(0);
}

fn policy_and_consent_are_reported_together(person: &TestUser) {
    let said = person.run_line("consent withdraw trial --verbose").expect_exit(0);
    assert_contains(&said, &["no new key or token is released", "15 minutes"]);
    let consent = ["✗ consent", "member0", "cgs consent give trial", "were not checked"];
    let port = free_port();
    let said = report(person, &format!("room run trial --cvm-agent-port {port} --kata-port {port}"));
    assert_contains(&said, &["✗ evidence", "--trusted-host-key"]);
    assert_contains(&said, &consent);
    assert_contains(&report(person, &room_line()), &["trial has no attestation policy"]);
    let other = "ab".repeat(32);
    person.decide(&format!("policy propose trial --host-data {other}"));
    let said = report(person, &room_line());
    let claim = format!("x-ms-sevsnpvm-hostdata: expected \"{other}\"; found \"{HOST_DATA}\"");
    assert_contains(&said, &["✗ policy", &claim, "cgs policy propose trial"]);
    assert_contains(&said, &consent);
    assert!(!said.contains("is-debuggable"), "{said}");
}

fn execution_is_recorded_before_the_workload_starts(person: &TestUser, skip: &str) {
    // The policy also admits hardware, so a trusted host's events have their own scope.
    let list = "event list trial --scope trusted-host";
    assert_eq!(person.run_json(list), json!([]), "a failed check is no execution");
    let script = format!("{CGS} --profile-dir {} {list} --output json; exit 3", person.profiles.display());
    for run in 0..2 {
        let output = room(person, skip, &script).output().unwrap();
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        let seen: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(seen[run]["data"], json!({ "execution": "started", "workload": "sh" }));
        let end = person.run_json(&format!("{list} --id execution-end"))[run]["data"].take();
        assert_eq!(end["exitCode"], 3);
        assert!(end["start"].as_str().unwrap().ends_with(&format!(".{}", seen[run]["seqno"])));
    }
}

fn workload_reads_data_with_one_key_release(person: &TestUser, skip: &str) {
    let left = || person.online("me", async |service| service.contract_terms("trial").await).left[0];
    let before = left();
    let script = format!(
        "{CGS} data open member0/claims claims.age --to \"$CGS_WORK_DIR/opened\" && cp \"$CGS_WORK_DIR/opened\" . && \
         env; exit 7"
    );
    let mut command = room(person, &format!("{skip} --keep-env AWS_REGION"), &script);
    let withheld = ["AWS_SECRET_ACCESS_KEY", "VAULT_TOKEN", "CGS_PASSPHRASE_FILE"];
    command.envs(withheld.map(|name| (name, "withheld")));
    command.env("CGS_PROFILE", "me").envs([("AWS_REGION", "r"), ("EPOCHS", "3")]);
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(7), "{output:?}");
    let environment = String::from_utf8_lossy(&output.stdout);
    assert_contains(&environment, &["GOVERNANCE_PORT=", "AWS_REGION=r", "EPOCHS=3"]);
    assert!(!environment.contains("=withheld") && !environment.contains("CGS_PROFILE="));
    let work = environment.lines().find_map(|line| line.strip_prefix("CGS_WORK_DIR=")).unwrap();
    assert!(work.starts_with("/dev/shm/") && !fs::exists(work).unwrap(), "{work}");
    let opened = fs::read_to_string(person.directory.join("opened")).unwrap();
    assert_eq!(opened, "rows of claims\n");

    // The pinned receipt must cover the workload's key release, which only the sidecar has seen.
    let profiles = client::Profiles::in_directory(person.profiles.clone());
    let pinned = profiles.pin("me").unwrap().unwrap().transaction_id;
    let releases = person.run_json("key-release list trial");
    let last = releases.as_array().unwrap().last().unwrap();
    let released: client::TxId = last["transactionId"].as_str().unwrap().parse().unwrap();
    assert!(pinned.parse::<client::TxId>().unwrap() >= released, "{pinned} {last}");
    assert_eq!(left(), before - 1, "the check and the workload count as one release");
}

fn signal_stops_the_workload_before_the_sidecar(person: &TestUser, skip: &str) {
    // The background process keeps standard output open, so the output ends only if the signal reaches it too.
    let script = "trap 'curl -sf localhost:$GOVERNANCE_PORT/ready >/dev/null && exit 9' TERM; \
                  (echo started; exec sleep 600) & wait";
    let mut command = room(person, skip, script);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "started");
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(9));
    assert!(lines.next().is_none());
}
