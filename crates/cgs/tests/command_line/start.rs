//! Tests starting a node from the wrong directory, and unrelated files in ledger directories.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

use std::{
    fs,
    os::unix::process::CommandExt,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use crate::support::{CGS, TestUser, open_service, shell::stop_process_group};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

/// Extracts the backquoted commands from a message.
fn commands(text: &str) -> Vec<&str> {
    text.split('`').filter(|part| part.starts_with("cgs ") || part.starts_with("cd ")).collect()
}

/// Runs a node command in a shell until the node is serving or exits, and returns its log.
fn type_into_shell(command: &str, directory: &Path) -> String {
    let log = directory.join("typed.log");
    let path = format!("{}:{}", Path::new(CGS).parent().unwrap().display(), std::env::var("PATH").unwrap());
    let file = fs::File::create(&log).unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).current_dir(directory).env("PATH", path).process_group(0);
    let mut child = shell.stdin(Stdio::null()).stdout(Stdio::null()).stderr(file).spawn().unwrap();
    let started = Instant::now();
    let read = || fs::read_to_string(&log).unwrap();
    while !read().contains("serving interface")
        && child.try_wait().unwrap().is_none()
        && started.elapsed() < Duration::from_secs(20)
    {
        std::thread::sleep(Duration::from_millis(20));
    }
    stop_process_group(&mut child, Signal::TERM);
    read()
}

#[test]
fn starting_in_another_directory_creates_no_second_service() {
    let (scratch, mut node, _person) = open_service();
    node.kill();
    let other = scratch.path().join("other folder");
    fs::create_dir(&other).unwrap();
    let refused = TestUser::new(&other, "nobody").run_line("node --config ../node/node.json").expect_exit(1);
    assert!(!refused.contains("creating a new service"), "{refused}");
    assert_eq!(fs::read_dir(&other).unwrap().count(), 0, "something was written");
    let [resume, found] = commands(&refused)[..] else { panic!("there are not two ways out: {refused}") };
    let log = type_into_shell(resume, &other);
    assert!(log.contains("resuming the service") && log.contains("serving interface"), "{log}");
    // Founding a service from the wrong directory must fail with a hint, because the configuration also refers to the
    // founder's files by relative paths.
    let log = type_into_shell(found, &other);
    assert!(log.contains("member0_cert.pem") && log.contains("working directory"), "{log}");
    for name in ["member0_cert.pem", "member0_enc_pubk.pem", "member0_data.json"] {
        fs::copy(node.directory.join(name), other.join(name)).unwrap();
    }
    let log = type_into_shell(found, &other);
    assert!(log.contains("creating a new service") && log.contains("serving interface"), "{log}");
}

#[test]
fn emptied_volume_is_not_treated_as_first_start() {
    let (_scratch, mut node, _person) = open_service();
    node.kill();
    for name in ["ledger", "ledger.state", "snapshots"] {
        // Ignore errors. The snapshot directory may not exist, because the node may not have started writing the
        // snapshot that follows the opening of the service.
        let _ = fs::remove_dir_all(node.directory.join(name));
    }
    let operator = TestUser::new(&node.directory, "nobody");
    let refused = operator.run_line("node --config node.json").expect_exit(1);
    assert!(refused.contains("service_cert.pem is the certificate of a previous service"), "{refused}");
    let [found] = commands(&refused)[..] else { panic!("there is not one way out: {refused}") };
    let log = type_into_shell(found, &node.directory);
    assert!(log.contains("creating a new service"), "{log}");
    let again = type_into_shell(found, &node.directory);
    assert!(again.contains("without this option") && !again.contains("serving interface"), "{again}");
}

#[test]
fn unrelated_files_in_ledger_directory_are_ignored() {
    let (_scratch, mut node, person) = open_service();
    node.kill();
    let ledger = node.directory.join("ledger");
    let first = fs::read_dir(&ledger)
        .unwrap()
        .map(|file| file.unwrap().path())
        .find(|file| file.file_name().unwrap().to_str().unwrap().starts_with("ledger_1"));
    let names = ["ledger_1 (copy)", "ledger_1.bak", "ledger_1~", ".ledger_1.swp", "snapshot_1_2.committed.bak"];
    for name in names {
        fs::copy(first.as_ref().unwrap(), ledger.join(name)).unwrap();
    }
    fs::create_dir(ledger.join("lost+found")).unwrap();
    let certificate = "--service-cert node/service_cert.pem";
    for command in ["ledger verify node/ledger", "audit report node/ledger"] {
        let said = person.run_line(&format!("{command} {certificate}")).expect_exit(0);
        for name in names.iter().chain(&["lost+found"]) {
            assert_eq!(said.matches(&format!("{name:?}")).count(), 1, "{name}: {said}");
        }
    }
    person.run_line("ledger show node/ledger --seqno 1").expect_exit(0);

    node.start();
    node.wait_for_log(r#""ledger_1 (copy)""#);
    node.kill();
    let log = node.log();
    assert_eq!(log.matches(r#""ledger_1 (copy)""#).count(), 1, "{log}");
    assert!(names.iter().all(|name| ledger.join(name).exists()));

    // A node's directory is accepted in place of its ledger, but an empty directory is not.
    for command in ["ledger verify node", "ledger show node", "audit report node"] {
        let certificate = if command.contains("show") { "" } else { certificate };
        let of_node = person.run_line(&format!("{command} {certificate}")).expect_exit(0);
        let of_ledger = person.run_line(&format!("{command}/ledger {certificate}")).expect_exit(0);
        assert_eq!(of_node, of_ledger);
    }
    fs::create_dir(person.directory.join("empty")).unwrap();
    let said = person.run_line("ledger verify empty").expect_exit(1);
    assert!(said.contains("does not contain ledger chunk files"), "{said}");
}

/// Simulates a manual upgrade that deletes the running executable. Script hosts started afterwards must still run the
/// node's own version.
#[test]
#[ignore = "slow"]
fn node_runs_scripts_after_its_executable_is_deleted() {
    let (scratch, mut node, me) = open_service();
    node.kill();
    let program = scratch.path().join("cgs");
    // If this process wrote the copy, another test's child could inherit the open file, and keep it from being executed.
    assert!(std::process::Command::new("cp").arg(CGS).arg(&program).status().unwrap().success());
    let process = node.spawn_from(&program);
    node.wait_until_open();
    fs::remove_file(program).unwrap();
    let mut has_killed = false;
    for thread in fs::read_dir(format!("/proc/{process}/task")).unwrap() {
        // The thread may have exited since it was listed.
        let children = fs::read_to_string(thread.unwrap().path().join("children")).unwrap_or_default();
        for script_host in children.split_whitespace() {
            let script_host = Pid::from_raw(script_host.parse().unwrap()).unwrap();
            kill_process(script_host, Signal::KILL).unwrap();
            has_killed = true;
        }
    }
    assert!(has_killed, "no script process was found");
    me.write("trial.json", &json!({"purpose": "trial"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    me.run_line("contract propose trial --vote").expect_exit(0);
}
