//! The command line of the `cgs-node` binary.

#![cfg(test)]

use std::process::{Command, Output};

fn run(line: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cgs-node"));
    command.env_clear().args(line.split(' ')).output().unwrap()
}

#[test]
fn other_commands_are_refused_with_a_pointer_to_the_full_binary() {
    for line in
        ["sidecar", "node init service", "node list", "--profile ada status", "demo --node node.json --accept-root 00"]
    {
        let output = run(line);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{line}: {stderr}");
        assert!(stderr.contains("use the full `cgs`"), "{line}: {stderr}");
    }
}

#[test]
fn unknown_option_is_reported_by_name() {
    let output = run("node --config node.json --accept-root 00");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(stderr.contains("unexpected argument '--accept-root'"), "{stderr}");
}

#[test]
fn version_matches_the_full_binary() {
    let expected = format!("cgs {}\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(String::from_utf8_lossy(&run("--version").stdout), expected);
}
