//! Tests that clients detect a rolled-back disk, and a different service at the same address (D31).

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{fs, path::Path};

use crate::support::{Node, TestUser, copy, login, open_service};

fn draft(person: &TestUser, id: &str) {
    fs::write(person.directory.join("draft.json"), "{\"n\":1}").unwrap();
    person.run_line(&format!("contract create {id} --file draft.json")).expect_exit(0);
}

fn pinned(person: &TestUser) -> (u64, u64) {
    let pin: serde_json::Value =
        serde_json::from_str(&fs::read_to_string(person.profiles.join("me/pin.json")).unwrap()).unwrap();
    let (view, seqno) = pin["transaction_id"].as_str().unwrap().split_once('.').unwrap();
    (view.parse().unwrap(), seqno.parse().unwrap())
}

fn replace(node: &Node, with: &Path) {
    for name in ["ledger", "ledger.state"] {
        fs::remove_dir_all(node.directory.join(name)).unwrap();
        copy(&with.join(name), &node.directory.join(name));
    }
}

#[test]
#[ignore = "slow"]
fn d31_resumed_service_advances_pin() {
    let (_scratch, mut node, person) = open_service();
    draft(&person, "before");
    let before = pinned(&person);
    node.kill();
    node.start();
    person.run_line("contract show before").expect_exit(0);
    assert!(pinned(&person) > before);
}

#[test]
fn damaged_pin_is_error_until_rollback_is_accepted() {
    let (_scratch, _node, person) = open_service();
    draft(&person, "first");
    fs::write(person.profiles.join("me/pin.json"), "{").unwrap();
    assert!(person.run_line("contract list").expect_exit(1).contains("pin.json"));
    person.run_line("contract list --accept-rollback").expect_exit(0);
    person.run_line("contract list").expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn d31_rolled_back_service_is_refused_even_past_pinned_seqno() {
    // The restored service must accept writes without a confirmation.
    let (scratch, mut node, person) =
        crate::support::open_service_with(|node| node["command"]["start"]["resume"] = "auto".into());
    draft(&person, "kept");
    node.kill();
    let yesterday = scratch.path().join("yesterday");
    copy(&node.directory, &yesterday);
    node.start();
    draft(&person, "lost");
    let pin = pinned(&person);
    node.kill();

    replace(&node, &yesterday);
    node.start();
    let refused = person.run_line("contract list").expect_exit(11);
    assert!(
        refused.contains("rolled back or forked") && refused.contains(&format!("{}.{}", pin.0, pin.1)),
        "{refused}"
    );

    // A new profile, which has no pinned receipt, writes transactions until the rolled-back service has passed the
    // sequence number that the first profile pinned.
    let other = TestUser::new(scratch.path(), "profiles-other");
    other.run_line(&login("me", &node)).expect_exit(0);
    for number in 0..8 {
        draft(&other, &format!("other-{number}"));
    }
    assert!(pinned(&other).1 > pin.1, "{:?} {pin:?}", pinned(&other));
    let refused = person.run_line("contract list").expect_exit(11);
    let names = format!("in the receipt for transaction {}.{}", pin.0, pin.1);
    assert!(refused.contains(&names), "the differing receipt is not named: {refused}");
    assert_eq!(pinned(&person), pin, "a refused service does not move the pin");

    person.run_line("contract list --accept-rollback").expect_exit(0);
    person.run_line("contract list").expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn d31_different_service_at_same_address_is_refused() {
    let (_scratch, mut node, person) = open_service();
    node.kill();
    for name in ["ledger", "ledger.state"] {
        fs::remove_dir_all(node.directory.join(name)).unwrap();
    }
    // The snapshot directory may not exist, because the node may not have started writing the snapshot that follows the
    // opening of the service.
    let snapshots = node.directory.join("snapshots");
    if snapshots.exists() {
        fs::remove_dir_all(snapshots).unwrap();
    }
    fs::rename(node.directory.join("service_cert.pem"), node.directory.join("old_cert.pem")).unwrap();
    node.start();
    let refused = person.run_line("service info").expect_exit(10);
    assert!(refused.contains("could not be verified as the pinned service"), "{refused}");
    let refused = person.run_line(&login("me", &node)).expect_exit(1);
    assert!(refused.contains("--replace"), "{refused}");
    person.run_line(&format!("{} --replace", login("me", &node))).expect_exit(0);
    person.run_line("service info").expect_exit(0);
}
