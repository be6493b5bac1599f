//! Tests backups of a running node's ledger.

#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

use std::{fs, os::unix::fs::MetadataExt as _};

use crate::support::{TestUser, copy, open_service};
use serde_json::json;

fn new_chunk(me: &TestUser) {
    me.write("chunk.json", &json!({"actions": [{"name": "trigger_ledger_chunk"}]}));
    me.decide("proposal create chunk.json");
}

#[test]
#[ignore = "slow"]
fn backup_is_incremental_and_verifies() {
    let (scratch, _node, me) = open_service();
    let first = me.run_json("service backup copy");
    assert_eq!(first["files"][0].as_str().unwrap().split('-').next(), Some("ledger_1"), "{first:#}");
    let hint = me.run_line("service backup copy").expect_exit(0);
    assert!(hint.contains("the backup in") && !hint.contains("cron"), "{hint}");
    // A first run without a terminal, as under cron, does not suggest a schedule either.
    let scheduled = me.run_line("service backup scheduled").expect_exit(0);
    assert!(scheduled.contains("the backup in") && !scheduled.contains("cron"), "{scheduled}");

    // Add transactions to the chunk that the node is still writing.
    me.write("trial.json", &json!({"text": "§ 1"}));
    let version = me.run_json("contract create trial --file trial.json")["version"].as_str().unwrap().to_owned();
    let grown = me.run_json("service backup copy");
    assert_ne!(grown["verified"], first["verified"]);
    let shown = me.run_line("ledger show copy/ledger --table contracts").expect_exit(0);
    assert!(shown.contains(&version), "{version}: {shown}");

    // Complete the chunk that the node was writing, so that the next backup gets the same transactions in a committed
    // chunk, plus later ones.
    new_chunk(&me);
    let last = me.run_json("service backup copy");
    assert!(last["files"].as_array().unwrap().iter().any(|file| file.as_str().unwrap().ends_with(".committed")));
    let verified =
        me.run_line("ledger verify copy/ledger --service-cert node/service_cert.pem --strict").expect_exit(0);
    assert!(verified.contains(last["verified"].as_str().unwrap()), "{verified}");
    me.run_line("audit report copy/ledger --service-cert node/service_cert.pem").expect_exit(0);
    let incoming = fs::read_dir(scratch.path().join("copy/incoming")).unwrap().count();
    assert_eq!(incoming, 0, "nothing is left behind");

    me.run_line("audit report copy/ledger --service-cert node/service_cert.pem -o a.html -o a.json -o a.jsonl")
        .expect_exit(0);
    let chunks = fs::read_dir(scratch.path().join("copy/ledger")).unwrap().map(|file| file.unwrap().path());
    for file in chunks.chain(["a.html", "a.json", "a.jsonl"].map(|name| me.directory.join(name))) {
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600, "{}", file.display());
    }
}

#[test]
#[ignore = "slow"]
fn interrupted_download_is_resumed_or_restarted() {
    let (scratch, _node, me) = open_service();
    new_chunk(&me);
    let name = |entry: fs::DirEntry| entry.file_name().into_string().unwrap();
    let mut chunks = fs::read_dir(scratch.path().join("node/ledger")).unwrap().map(|entry| name(entry.unwrap()));
    let first = chunks.find(|name| name.starts_with("ledger_1-")).unwrap();
    let whole = fs::read(scratch.path().join("node/ledger").join(&first)).unwrap();
    for (directory, part) in [("good", whole[..whole.len() / 2].to_vec()), ("bad", vec![7; whole.len() / 2])] {
        me.run_line(&format!("service backup {directory}")).expect_exit(0);
        let copy = scratch.path().join(directory);
        fs::read_dir(copy.join("ledger")).unwrap().for_each(|file| fs::remove_file(file.unwrap().path()).unwrap());
        fs::write(copy.join("incoming").join(&first), part).unwrap();
        me.run_line(&format!("service backup {directory}")).expect_exit(0);
        assert_eq!(fs::read(copy.join("ledger").join(&first)).unwrap(), whole, "{directory}");
    }
}

/// Damages the backup's first file and its last complete file in turn. Also covers backups made by older versions,
/// which have no manifest.
#[test]
#[ignore = "slow"]
fn damaged_backup_files_are_reported_and_refetched() {
    let (scratch, _node, me) = open_service();
    new_chunk(&me);
    new_chunk(&me);
    me.run_line("service backup copy").expect_exit(0);
    let copy = scratch.path().join("copy");
    let names = fs::read_dir(copy.join("ledger")).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let mut complete: Vec<_> = names.filter(|name| name.ends_with(".committed")).collect();
    complete.sort_by_key(|name| name.len());
    let first = complete.first().unwrap();
    let last = complete.last().unwrap();
    assert_ne!(first, last);
    for has_manifest in [true, false] {
        for (name, damage) in [(first, None), (first, Some(0)), (last, None), (last, Some(1))] {
            let file = copy.join("ledger").join(name);
            let whole = fs::read(&file).unwrap();
            match damage {
                None => fs::remove_file(&file).unwrap(),
                Some(0) => fs::write(&file, "").unwrap(),
                Some(_) => {
                    let mut changed = whole.clone();
                    changed[whole.len() / 2] ^= 1;
                    fs::write(&file, changed).unwrap();
                }
            }
            if !has_manifest {
                fs::remove_file(copy.join("manifest.json")).unwrap();
            }
            let restored = me.run_line("service backup copy").expect_exit(0);
            let is_named = restored.contains("backup was damaged") && restored.contains(name.as_str());
            // The damage must be reported, with one exception: without a manifest, a backup that is missing its last
            // file is indistinguishable from an intact, older backup.
            assert!(is_named || (!has_manifest && damage.is_none() && name == last), "{name}, {damage:?}: {restored}");
            assert_eq!(fs::read(&file).unwrap(), whole, "{name}, {damage:?}");
            me.run_line("ledger verify copy --service-cert node/service_cert.pem --strict").expect_exit(0);
            let again = me.run_line("service backup copy").expect_exit(0);
            assert!(!again.contains("damaged"), "{again}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn node_is_reported_damaged_only_if_backup_is_intact() {
    let (scratch, node, me) = open_service();
    new_chunk(&me);
    me.run_line("service backup copy").expect_exit(0);
    let names = fs::read_dir(scratch.path().join("copy/ledger")).unwrap();
    let names = names.map(|file| file.unwrap().file_name().into_string().unwrap());
    let name = names.filter(|name| name.ends_with(".committed")).max_by_key(String::len).unwrap();
    let ours = scratch.path().join("copy/ledger").join(&name);
    let theirs = node.directory.join("ledger").join(&name);
    let whole = fs::read(&theirs).unwrap();
    let mut changed = whole.clone();
    changed[whole.len() / 2] ^= 1;
    fs::write(&theirs, &changed).unwrap();
    let blamed = me.run_line("service backup copy").expect_exit(14);
    assert!(blamed.contains("the node's") && blamed.contains("All files in the backup are intact"), "{blamed}");
    // If both the node's copy and the backup's copy of the file are damaged, the error must not suggest restoring the
    // node from the backup.
    fs::write(&ours, "").unwrap();
    let damaged = me.run_line("service backup copy").expect_exit(14);
    assert!(
        damaged.contains("the backup is damaged") && !damaged.contains("restore the file from this backup"),
        "{damaged}"
    );
    fs::write(&theirs, &whole).unwrap();
    me.run_line("service backup copy").expect_exit(0);
    assert_eq!(fs::read(&ours).unwrap(), whole);
}

#[test]
#[ignore = "slow"]
fn rolled_back_ledger_does_not_overwrite_backup() {
    let (scratch, mut node, me) = open_service();
    node.kill();
    let now = scratch.path().join("node");
    let earlier = scratch.path().join("earlier");
    copy(&now, &earlier);
    node.start();
    me.write("trial.json", &json!({"text": "§ 1"}));
    // The restored node writes transactions of its own, and the backup must end after them.
    for number in 0..4 {
        me.run_line(&format!("contract create trial-{number} --file trial.json")).expect_exit(0);
    }
    let before = me.run_json("service backup copy");
    node.kill();
    for part in ["ledger", "ledger.state", "snapshots"] {
        let _ = fs::remove_dir_all(now.join(part));
        if earlier.join(part).exists() {
            copy(&earlier.join(part), &now.join(part));
        }
    }
    node.start();
    // Use a fresh profile, which has not pinned the transactions that the rollback removed, so that only the backup can
    // detect the rollback.
    let other = TestUser::new(scratch.path(), "fresh");
    other.run_line(&crate::support::login("me", &node)).expect_exit(0);
    let refused = other.run_line("service backup copy").expect_exit(11);
    assert!(refused.contains(before["verified"].as_str().unwrap()), "{refused}");
    let kept = me.run_line("ledger verify copy/ledger").expect_exit(0);
    assert!(kept.contains(before["verified"].as_str().unwrap()), "{kept}");
}

#[test]
#[ignore = "slow"]
fn backup_requires_membership_and_dedicated_directory() {
    let (_scratch, node, me) = open_service();
    let refused = me.run_line("service backup node").expect_exit(1);
    assert!(refused.contains("Choose a different directory"), "{refused}");
    let stranger = TestUser::new(&me.directory, "stranger");
    stranger.run_line(&format!("login x --url {} --service-cert node/service_cert.pem", node.url)).expect_exit(0);
    let refused = stranger.run_line("service backup theirs").expect_exit(4);
    assert!(refused.contains("InvalidAuthenticationInfo"), "{refused}");
}
