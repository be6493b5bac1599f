//! Tests `cgs deployment guest` with small mock boot files. `tests/guest` boots the real images.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{fs, os::unix::fs::PermissionsExt};

use base64::prelude::*;
use serde_json::{Value, json};

use crate::support::{TestUser, open_service, shell::project};

/// Writes `node.guest.json` and `clean-room.guest.json` with their boot files.
pub(crate) fn write_images(person: &TestUser) {
    let boot_file = |name: &str, content: &[u8]| {
        fs::write(person.directory.join(name), content).unwrap();
        json!({"file": name, "sha256": hex::encode(crypto::sha256(content))})
    };
    let firmware = fs::read(project().join("tests/data/deployment/launch/firmware.bin")).unwrap();
    for (role, program) in [("node", "cgs-node"), ("clean-room", "cgs-sidecar")] {
        let manifest = json!({
            "format": 1,
            "role": role,
            "version": "0.1.0",
            "firmware": boot_file("firmware.fd", &firmware),
            "kernel": boot_file("vmlinuz", b"kernel"),
            "initrd": boot_file(&format!("{role}.cpio.gz"), role.as_bytes()),
            "commandLine": "console=ttyS0 note='$(id)'",
            "programs": {program: "ab".repeat(32)},
        });
        fs::write(person.directory.join(format!("{role}.guest.json")), manifest.to_string()).unwrap();
    }
}

fn arguments(launch: &Value) -> Vec<&str> {
    let command = launch["command"].as_array().unwrap();
    command.iter().skip(1).map(|word| word.as_str().unwrap()).collect()
}

#[test]
fn printed_script_passes_the_listed_arguments_to_qemu() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "config");
    write_images(&person);
    let qemu = person.directory.join("qemu-system-x86_64");
    fs::write(&qemu, "#!/bin/sh\nprintf '%s\\n' \"$@\"\n").unwrap();
    fs::set_permissions(&qemu, fs::Permissions::from_mode(0o755)).unwrap();

    let line = "deployment guest node.guest.json --disk a,b.img --forward 0.0.0.0:443:8080";
    let launch = person.run_json(line);
    let passed = person.paste(&format!("cgs {line} > start.sh && PATH=\"$PWD:$PATH\" sh start.sh"));
    assert_eq!(passed.out.lines().collect::<Vec<_>>(), arguments(&launch), "{passed:?}");
    assert!(passed.out.contains("/a,,b.img\n"), "{passed:?}");
    assert!(passed.out.contains("hostfwd=tcp:0.0.0.0:443-:8080\n"), "{passed:?}");
    assert!(passed.out.contains("kernel-hashes=on\n"), "{passed:?}");
}

#[test]
#[ignore = "slow"]
fn policies_are_accepted_and_bind_a_clean_room_to_its_service_and_contract() {
    let (_scratch, _node, founder) = open_service();
    write_images(&founder);
    founder.run_json("deployment guest node.guest.json --policy join.json");
    founder.decide("proposal create join.json");

    let room = |certificate: &str, contract: &str| {
        founder.run_json(&format!(
            "deployment guest clean-room.guest.json --service-cert {certificate} --contract {contract} --policy p.json"
        ))
    };
    let other_contract = room("node/service_cert.pem", "other");
    let launch = room("node/service_cert.pem", "study");
    assert_ne!(launch["hostData"], other_contract["hostData"]);
    assert_eq!(launch["policy"]["x-ms-sevsnpvm-hostdata"][0], launch["hostData"]);
    assert_eq!(launch["policy"]["x-ms-sevsnpvm-launchmeasurement"][0], launch["measurement"]);
    let host_data = BASE64_STANDARD.encode(hex::decode(launch["hostData"].as_str().unwrap()).unwrap());
    assert!(arguments(&launch).iter().any(|word| word.ends_with(&format!(",host-data={host_data}"))));

    fs::write(founder.directory.join("study.json"), r#"{"purpose": "testing"}"#).unwrap();
    founder.run_line("contract create study --file study.json").expect_exit(0);
    founder.decide("contract propose study");
    founder.decide("policy propose study --file p.json");

    assert_eq!(launch["policy"]["container-nonce-bound"], json!([true]));
}

#[test]
#[ignore = "slow"]
fn d157_generated_clean_room_matches_its_policy_and_passes_the_check() {
    let (_scratch, _node, founder) = open_service();
    write_images(&founder);
    founder.write("study.json", &json!({"purpose": "testing"}));
    founder.run_line("contract create study --file study.json").expect_exit(0);
    founder.decide("contract propose study");
    let image = "--image clean-room.guest.json";
    founder.run_line(&format!("deployment check study {image}")).expect_exit(12);
    founder.decide(&format!("deployment generate study {image} --processors 4 --to room --propose"));

    let read = |name: &str| fs::read_to_string(founder.directory.join("room").join(name)).unwrap();
    let by_hand = founder.run_line(
        "deployment guest clean-room.guest.json --service-cert room/disk/service_cert.pem --contract study \
         --processors 4 --disk room/disk.img",
    );
    assert_eq!(read("start.sh").trim_end(), by_hand.out.trim_end());
    let settings: Value = serde_json::from_str(&read("disk/clean-room.json")).unwrap();
    assert_eq!(settings["contract"], "study");
    assert!(founder.directory.join("room/disk/data").is_dir());

    founder.run_line(&format!("deployment check study {image} --processors 4")).expect_exit(0);
    let other = founder.run_line(&format!("deployment check study {image}")).expect_exit(13);
    assert!(other.contains("pass --processors"), "{other}");
    // The profile trusts the image until it forgets what it has been shown.
    founder.run_line("deployment check study").expect_exit(0);
    fs::remove_file(founder.profiles.join("me/gate.json")).unwrap();
    let unknown = founder.run_line("deployment check study --verbose").expect_exit(12);
    assert!(unknown.contains("not compared with an image") && unknown.contains("host data binds"), "{unknown}");
    founder.run_line("deployment check study --image node.guest.json").expect_exit(2);
    founder.run_line(&format!("deployment generate study {image} --propose")).expect_exit(2);
}

#[test]
#[ignore = "slow"]
fn d157_review_with_an_image_approves_only_the_policy_for_that_image() {
    let (_scratch, _node, founder) = open_service();
    write_images(&founder);
    founder.write("study.json", &json!({"purpose": "testing"}));
    for contract in ["study", "draft"] {
        founder.run_line(&format!("contract create {contract} --file study.json --party member0")).expect_exit(0);
    }
    founder.decide("contract propose study");
    let image = "--image clean-room.guest.json";
    founder.run_json(&format!("deployment generate study {image} --to room"));
    let approve = |proposing: &str, options: &str| {
        let proposed = founder.run_json(proposing);
        let id = proposed["proposal"]["proposalId"].as_str().unwrap();
        let items = founder.run_json(&format!("review {id} {options}"));
        let digest = items[0]["digest"].as_str().unwrap();
        let approval = founder.run_line(&format!("review {id} {options} --approve --digest {digest}"));
        if approval.code != 0 {
            let shown = founder.run_line(&format!("review {id} {options}"));
            assert!(shown.out.contains("\nwrong:\n") && !shown.out.contains("to approve"), "{shown:?}");
            founder.run_line(&format!("proposal withdraw {id}")).expect_exit(0);
        }
        approval
    };
    let proposal = "policy propose study --file room/policy.json";
    let refused = approve(proposal, &format!("{image} --processors 4")).expect_exit(13);
    assert!(refused.contains("nothing was signed"), "{refused}");
    // This policy is bound to another contract.
    let refused = approve("contract propose draft --policy room/policy.json", image).expect_exit(13);
    assert!(refused.contains("does not bind"), "{refused}");
    approve(proposal, image).expect_exit(0);
    founder.run_line(&format!("deployment check study {image}")).expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn d179_status_asks_for_the_image_until_the_profile_trusts_it() {
    let (_scratch, _node, founder) = open_service();
    write_images(&founder);
    founder.write("study.json", &json!({"purpose": "testing"}));
    founder.run_line("contract create study --file study.json").expect_exit(0);
    founder.decide("contract propose study");
    let binding = "--service-cert node/service_cert.pem --contract study";
    founder.run_json(&format!("deployment guest clean-room.guest.json {binding} --policy p.json"));
    founder.run_json("policy propose study --file p.json");
    let asks = || ["status", "status study"].map(|line| founder.run_line(line).expect_exit(0).contains("--image"));
    assert_eq!(asks(), [true; 2]);
    founder.run_json("review study --image clean-room.guest.json");
    assert_eq!(asks(), [false; 2]);
}

#[test]
#[ignore = "slow"]
fn status_asks_for_a_new_guest_policy_after_an_amendment() {
    let (_scratch, _node, founder) = open_service();
    write_images(&founder);
    founder.write("study.json", &json!({"purpose": "testing"}));
    founder.run_line("contract create study --file study.json --party member0").expect_exit(0);
    founder.decide("contract propose study");
    let generate = |contract: &str| {
        founder.run_json(&format!("deployment generate {contract} --image clean-room.guest.json --to {contract}"));
        founder.decide(&format!("policy replace {contract} --file {contract}/policy.json"));
    };
    let policy_is_done = |contract: &str| {
        let status = founder.run_json(&format!("status {contract}"));
        assert_eq!(status["steps"][2]["step"], "policy");
        status["steps"][2]["done"] == true
    };
    generate("study");
    assert!(policy_is_done("study"));
    founder.run_line("secret put study key --file study.json").expect_exit(0);
    let status = founder.run_json("status study");
    assert_eq!(status["next"]["command"], "cgs deployment generate --help", "{status}");

    founder.decide("contract amend study --file study.json");
    assert!(!policy_is_done("study-2"));
    generate("study-2");
    assert!(policy_is_done("study-2"));
}

#[test]
fn job_runner_gets_more_memory_and_its_environment_is_shown() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "config");
    write_images(&person);
    let lock = fs::read(project().join("packages/jobs/requirements-ml.txt")).unwrap();
    let clean_room = fs::read(person.directory.join("clean-room.guest.json")).unwrap();
    let mut manifest: Value = serde_json::from_slice(&clean_room).unwrap();
    manifest["role"] = json!("jobs");
    manifest["environment"] = json!(hex::encode(crypto::sha256(&lock)));
    manifest["unpackedMiB"] = json!(900);
    fs::write(person.directory.join("jobs.guest.json"), manifest.to_string()).unwrap();
    person.run_line("member keygen any --dir .").expect_exit(0);

    let line = "deployment guest jobs.guest.json --service-cert any_cert.pem --contract study";
    let script = person.run_line(line).out;
    for expected in ["# Environment for jobs: ml ", "-m 7168M", "readonly=on", "host-data="] {
        assert!(script.contains(expected), "{script}");
    }
    assert_ne!(person.run_line(&format!("{line} --memory 3071")).code, 0);
}

#[test]
fn invalid_options_are_refused_and_no_policy_is_written() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "config");
    write_images(&person);
    for line in [
        "clean-room.guest.json",
        "clean-room.guest.json --contract study",
        "clean-room.guest.json --contract study --service-cert c.pem --forward 1:1",
        "node.guest.json --contract study --service-cert c.pem",
        "node.guest.json --processors 0",
        "node.guest.json --memory 512",
        "node.guest.json --forward 1:1 --forward 1:2",
        "vmlinuz",
    ] {
        let refused = person.run_line(&format!("deployment guest {line} --policy policy.json"));
        assert_ne!(refused.code, 0, "{line}");
        assert!(!person.directory.join("policy.json").exists(), "{line}");
    }
}
