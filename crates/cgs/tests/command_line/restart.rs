//! Tests how the nodes of a two-node service restart, including with damaged files.

#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a panic is the failure report of a test"
)]

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use crate::{
    recovery::{WAIT_TIMEOUT, add_second_node, admit, expect_startup_failure},
    support::{copy, open_service},
};
use serde_json::json;

/// A backup that has restarted must not treat its first term as primary as a restart of the whole service. A service
/// restart creates a new ledger secret that the removed primary would not receive, and that node is needed until it has
/// handed over.
#[test]
#[ignore = "slow"]
fn restarted_backup_takes_over_from_removed_primary() {
    let (scratch, mut first, me) = open_service();
    let mut second = add_second_node(scratch.path(), &first, &me);
    second.kill();
    second.start();
    let address = first.url.trim_start_matches("https://").to_owned();
    me.run_line(&format!("node remove {address} --vote")).expect_exit(0);
    assert_eq!(first.exit_code(), Some(0), "{}", first.log());
    me.write("trial.json", &json!({"text": "§ 1"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    assert!(!second.log().contains("resuming the service"), "{}", second.log());
}

/// After both nodes are killed, the backup restarts first and runs alone for a while, so it depends on the primary to
/// confirm that no transactions were lost. Removing the primary must still work.
#[test]
#[ignore = "slow"]
fn primary_is_removable_right_after_both_nodes_restart() {
    let (scratch, mut first, me) = open_service();
    let mut second = add_second_node(scratch.path(), &first, &me);
    first.kill();
    second.kill();
    second.spawn();
    let begun = Instant::now();
    while !second.log().contains("resuming from disk") {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "{}", second.log());
        std::thread::sleep(Duration::from_millis(20));
    }
    first.start();
    let address = first.url.trim_start_matches("https://").to_owned();
    me.run_line(&format!("node remove {address} --vote")).expect_exit(0);
    assert_eq!(first.exit_code(), Some(0), "{}", first.log());
    me.write("trial.json", &json!({"text": "§ 1"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    assert!(!second.log().contains("resuming the service"), "{}", second.log());
}

/// Flips a bit in a directory's first file and returns the file's name. `offset` maps the file's length to the position
/// to corrupt.
fn damage(directory: &Path, offset: impl Fn(usize) -> usize) -> String {
    let files = fs::read_dir(directory).unwrap();
    let file = files.map(|entry| entry.unwrap().path()).min().unwrap();
    let mut bytes = fs::read(&file).unwrap();
    let at = offset(bytes.len());
    bytes[at] ^= 1;
    fs::write(&file, bytes).unwrap();
    file.file_name().unwrap().to_str().unwrap().to_owned()
}

/// The only remaining node must report its damaged files instead of trying to rejoin. Its configuration still says to
/// join the removed node, which can no longer admit it.
#[test]
#[ignore = "slow"]
fn last_node_reports_its_damaged_files() {
    let (scratch, mut first, me) = open_service();
    let mut second = add_second_node(scratch.path(), &first, &me);
    let address = first.url.trim_start_matches("https://").to_owned();
    me.run_line(&format!("node remove {address} --vote")).expect_exit(0);
    assert_eq!(first.exit_code(), Some(0), "{}", first.log());
    me.run_line("contract list").expect_exit(0);
    second.kill();
    let intact = scratch.path().join("intact");
    copy(&second.directory, &intact);

    let chunk = damage(&second.directory.join("ledger"), |length| length / 2);
    // Remove the snapshots, because a node that starts from a snapshot does not read the earlier chunks.
    let _ = fs::remove_dir_all(second.directory.join("snapshots"));
    let why = expect_startup_failure(&second.directory);
    assert!(why.contains(&chunk) && why.contains("cgs ledger verify"), "{why}");

    // Damage the Raft log this time. Without it, the node cannot tell that it was the service's last node, so the error
    // must also say that no other node is reachable.
    let segment = damage(&intact.join("ledger.state/log"), |_| 0);
    let why = expect_startup_failure(&intact);
    assert!(why.contains(&segment) && why.contains("recover the service with the members' recovery shares"), "{why}");
    assert!(why.contains("No other node of the service is reachable"), "{why}");
}

/// Simulates a power loss on all machines, after which a node with a damaged Raft log starts before the other node
/// does.
#[test]
#[ignore = "slow"]
fn node_with_damaged_log_waits_for_peer_and_rejoins() {
    let (scratch, mut first, me) = open_service();
    let mut second = add_second_node(scratch.path(), &first, &me);
    first.kill();
    second.kill();
    let state = first.directory.join("ledger.state");
    let intact = first.directory.join("intact");
    copy(&state, &intact);
    damage(&state.join("log"), |_| 0);
    damage(&second.directory.join("ledger.state/log"), |_| 0);
    // The node that created the service has no join target, so it does not rejoin automatically.
    let why = expect_startup_failure(&first.directory);
    assert!(why.contains("If the service has other nodes, start them first"), "{why}");

    second.spawn();
    let begun = Instant::now();
    while !second.log().contains("waiting for one of these nodes") {
        let has_ended = second.log().contains("No other node of the service is reachable");
        assert!(!has_ended && begun.elapsed() < WAIT_TIMEOUT, "{}", second.log());
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(second.log().contains("Back up and recover"), "{}", second.log());
    fs::remove_dir_all(&state).unwrap();
    fs::rename(intact, state).unwrap();
    first.start();
    admit(&mut second, &me);
}
