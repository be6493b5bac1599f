//! Tests that a recovery drill predicts the outcome of a real recovery, and compares a copy with the running service.

#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a panic is the failure report of a test"
)]

mod damage;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::ccf;

use crate::support::{CommandOutput, Node, TestUser, copy, free_port, http, login, open_service};
use damage::{DAMAGES, Damage, DamagedCopy};

/// A running service that was put back to an older disk, and has a backup of each of its two histories.
///
/// `abandoned` is the backup from before the rollback and `backup` is the current one. Both have several chunks and a
/// snapshot. `early` is from before the histories diverged.
fn forked_service() -> (TempDir, Node, TestUser) {
    // The restored service must accept writes from a new profile, which cannot confirm the restart.
    let (scratch, mut node, first) =
        crate::support::open_service_with(|node| node["command"]["start"]["resume"] = "auto".into());
    first.run_line("member rehearse").expect_exit(0);
    first.write("text.json", &json!({"text": "§ 1"}));
    first.write("snapshot.json", &json!({"actions": [{"name": "trigger_snapshot"}]}));
    first.run_line("service backup early").expect_exit(0);
    node.kill();
    let disk = scratch.path().join("disk");
    copy(&node.directory, &disk);
    let history = |node: &mut Node, member: &TestUser, name: &str| {
        let snapshots = node.directory.join("snapshots");
        let count = || {
            let files = fs::read_dir(&snapshots).into_iter().flatten();
            let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
            names.filter(|name| name.ends_with(".committed")).count()
        };
        node.start();
        let before = count();
        member.run_line(&login("me", node)).expect_exit(0);
        member.decide("proposal create snapshot.json");
        let begun = std::time::Instant::now();
        while count() == before {
            assert!(begun.elapsed().as_secs() < 60, "{}", node.log());
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
        for contract in ["one", "two"] {
            let create = format!("contract create {name}-{contract} --file text.json");
            member.run_line(&create).expect_exit(0);
        }
        member.run_line(&format!("service backup {name}")).expect_exit(0);
    };
    history(&mut node, &first, "abandoned");
    node.kill();
    fs::remove_dir_all(&node.directory).unwrap();
    copy(&disk, &node.directory);
    // The first profile has seen the abandoned history, and would refuse to use the service.
    let member = TestUser::new(scratch.path(), "after-rollback");
    history(&mut node, &member, "backup");
    (scratch, node, member)
}

/// Runs a drill, and returns its exit code and the single line of JSON that it must print whatever happens.
fn drill(user: &TestUser, arguments: &str) -> (i32, Value) {
    let output = user.run_line(&format!("service rehearse {arguments} --output json"));
    assert_eq!(output.out.lines().count(), 1, "{output:#?}");
    let code = output.code;
    let record = output.json(code);
    assert_eq!(record["faults"] == json!([]), code == 0, "{record:#}");
    (code, record)
}

fn edit_json(file: &Path, change: impl FnOnce(&mut Value)) {
    let mut value: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    change(&mut value);
    fs::write(file, value.to_string()).unwrap();
}

fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: PathBuf| match fs::read(&path) {
        Ok(bytes) => BTreeMap::from([(path, bytes)]),
        Err(_) => contents(&path),
    };
    paths.flat_map(read).collect()
}

/// Recovers the service from `from` as an operator and a member would, up to the point at which the private tables are
/// restored. Returns the last recovered transaction, or the output of `cgs service recover` if it refuses the copy.
/// Any later failure is a bug, and panics.
fn recover(member: &TestUser, from: &str) -> Result<Value, CommandOutput> {
    let attempt = tempfile::tempdir().unwrap();
    let directory = attempt.path().join("node");
    let address = format!("127.0.0.1:{}", free_port());
    let to = directory.display();
    let prepared = member.run_line(&format!("service recover {to} --from {from} --address {address}"));
    if prepared.code != 0 {
        assert!(!directory.exists(), "{prepared:#?}");
        return Err(prepared);
    }
    edit_json(&directory.join("node.json"), |config| {
        config["admin"]["bind_address"] = "127.0.0.1:0".into();
    });
    let mut node = Node::in_directory(directory, &address);
    node.spawn();
    node.wait_for_status("Recovering");
    // Each recovery moves a profile to a new identity, so each needs its own.
    let helper = TestUser::new(attempt.path(), "profiles");
    copy(&member.profiles, &helper.profiles);
    let share = format!("member recover --accept-rollback --no-wait --url {}", node.url);
    let shared = helper.run_line(&share);
    assert!([0, 6].contains(&shared.code), "{shared:#?}");
    node.wait_until_open();
    let response = http::get(&node.url, "/node/service/recoveries").unwrap();
    let status: Value = serde_json::from_str(&response.text).unwrap();
    Ok(status["recoveries"][0]["lastTransactionId"].clone())
}

/// Asserts that a drill changes nothing, and that its verdict is the outcome of a real recovery. Returns the recovered
/// transaction, if any.
fn assert_drill_predicts_recovery(member: &TestUser, from: &str) -> Option<Value> {
    let before = contents(&member.directory.join(from));
    let (code, record) = drill(member, from);
    assert!(contents(&member.directory.join(from)) == before, "the copy was changed");
    match recover(member, from) {
        Ok(last) => {
            assert_eq!(record["isRecoverable"], true, "{record:#}");
            assert_eq!(record["remains"]["lastTransactionId"], last, "{record:#}");
            Some(last)
        }
        Err(refused) => {
            assert_eq!(record["isRecoverable"], false, "{record:#}\n{refused:#?}");
            assert_eq!(code, refused.code, "{record:#}\n{refused:#?}");
            None
        }
    }
}

/// The default seeds apply each kind of damage once with the manifest and once without. `cargo xtask seeds` runs more.
#[test]
#[ignore = "slow"]
fn drill_verdict_equals_outcome_of_recovery() {
    let (scratch, mut node, member) = forked_service();
    node.kill();
    let (other_scratch, mut other_node, other_member) = open_service();
    other_member.run_line("service backup backup").expect_exit(0);
    other_node.kill();
    let foreign = format!("service rehearse {}", other_scratch.path().join("backup").display());
    member.run_line(&foreign).expect_exit(14);
    let (_, intact) = drill(&member, "backup");
    let complete = &intact["remains"]["lastTransactionId"];

    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let kinds = DAMAGES.len() as u64;
    let first = number("FROM").unwrap_or(0);
    for seed in first..first + number("SEEDS").unwrap_or(2 * kinds) {
        let directory = scratch.path().join("damaged");
        copy(&scratch.path().join("backup"), &directory);
        let mut damaged = DamagedCopy::new(&directory, seed);
        damaged.foreign = vec![scratch.path().join("abandoned"), other_scratch.path().join("backup")];
        let has_manifest = (seed / kinds).is_multiple_of(2);
        if !has_manifest {
            damaged.spoil_manifest();
        }
        let mut damages = vec![DAMAGES[usize::try_from(seed % kinds).unwrap()]];
        // Later seeds combine two kinds of damage.
        damages.extend((seed >= 4 * kinds).then(|| damaged.pick(&DAMAGES)));
        // A byte flip goes last, because it has to know where the ledger ends.
        damages.sort_by_key(|damage| *damage == Damage::FlipByte);
        println!("seed {seed}: {damages:?}, manifest: {has_manifest}");
        for damage in &damages {
            damaged.apply(*damage);
        }
        let recovered = assert_drill_predicts_recovery(&member, "damaged");
        println!("  recovered: {recovered:?}");
        if has_manifest && let Some(last) = recovered {
            assert_eq!(&last, complete, "a backup that has lost transactions passed");
        }
        fs::remove_dir_all(directory).unwrap();
    }

    // The Raft log of a stopped node has the transactions that its ledger files lack.
    DamagedCopy::new(&node.directory, 0).apply(Damage::EmptyNewest);
    assert_eq!(assert_drill_predicts_recovery(&member, "node").as_ref(), Some(complete));
}

#[test]
#[ignore = "slow"]
fn drill_compares_copy_with_running_service() {
    let (scratch, mut node, member) = forked_service();
    let (code, current) = drill(&member, "backup --max-loss 0s");
    assert_eq!((code, &current["lostTransactions"]), (0, &json!(0)), "{current:#}");

    let (code, unmonitored) = drill(&member, "backup --metrics-file text.json/drill.prom");
    assert_eq!((code, &unmonitored["isRecoverable"]), (1, &json!(true)), "{unmonitored:#}");
    let misnamed = member.run_line("service rehearse backup --metrics-file drill.txt").expect_exit(0);
    assert!(misnamed.contains("will ignore drill.txt"), "{misnamed}");

    // Both histories took the same steps from the same disk, so transaction IDs do not tell them apart.
    let (code, forked) = drill(&member, "abandoned --max-loss 2h");
    assert_eq!((code, &forked["lostTransactions"]), (11, &Value::Null), "{forked:#}");

    // Make the manifest older than the limit, so that only the time of the first missing transaction can satisfy it.
    edit_json(&scratch.path().join("backup/manifest.json"), |manifest| {
        manifest["completeAt"] = (manifest["completeAt"].as_i64().unwrap() - 86_400).into();
    });
    let written = member.run_json("contract create late --file text.json");
    let (code, behind) = drill(&member, "backup --max-loss 2h");
    assert_eq!((code, &behind["firstLostTransaction"]), (0, &written["version"]), "{behind:#}");
    // The first transaction that the stopped node's disk lacks is the restart, in a later view. A backup would not do,
    // because the node can commit a transaction of its own between the backup and its stop.
    let (code, early) = drill(&member, "disk --max-loss 2h");
    let id = |id: &Value| id.as_str().unwrap().parse::<client::TxId>().unwrap();
    let (last, lost) = (id(&early["remains"]["lastTransactionId"]), id(&early["firstLostTransaction"]));
    assert!(code == 0 && lost.view > last.view && lost.seqno == last.seqno + 1, "{early:#}");

    // After the node moves, only the profile knows its address.
    node.kill();
    let address = format!("127.0.0.1:{}", free_port());
    let file = node.directory.join("node.json");
    let previous = node.url.trim_start_matches("https://");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace(previous, &address)).unwrap();
    let mut node = Node::in_directory(node.directory.clone(), &address);
    node.start();
    member.run_line(&format!("login me --url {}", node.url)).expect_exit(0);
    let (code, moved) = drill(&member, "backup --max-loss 2h");
    assert_eq!((code, &moved["firstLostTransaction"]), (0, &written["version"]), "{moved:#}");

    node.kill();
    let (code, unreachable) = drill(&member, "backup --max-loss 2h");
    assert!(code == 13 && unreachable["lostSeconds"].as_u64() >= Some(86_400), "{unreachable:#}");

    // A copy of the node's configuration alone must not pass for the files that it refers to.
    edit_json(&node.directory.join("node.json"), |config| {
        config["ledger"]["directory"] = json!(node.directory.join("ledger"));
    });
    fs::create_dir(scratch.path().join("hollow")).unwrap();
    fs::copy(node.directory.join("node.json"), scratch.path().join("hollow/node.json")).unwrap();
    assert_eq!(drill(&member, "node").0, 0);
    let (code, hollow) = drill(&member, "hollow");
    assert_eq!((code, &hollow["isRecoverable"]), (1, &json!(false)), "{hollow:#}");

    // Change the GCM tag of the last signature, which a node would notice only after the members submit their shares.
    let newest = damage::chunks(&scratch.path().join("early")).pop().unwrap();
    let mut bytes = fs::read(&newest).unwrap();
    let tag = damage::last_signature_offset(&bytes) + ledger::entry::HEADER_LEN;
    bytes[tag] ^= 1;
    fs::write(newest, bytes).unwrap();
    member.run_line("ledger verify early").expect_exit(0);
    assert_eq!(drill(&member, "early").0, 14);

    // The remedy for a damaged snapshot must work.
    let snapshots = scratch.path().join("abandoned/snapshots");
    let snapshot = fs::read_dir(snapshots).unwrap().next().unwrap().unwrap().path();
    fs::write(&snapshot, &fs::read(&snapshot).unwrap()[..1000]).unwrap();
    let (code, damaged) = drill(&member, "abandoned");
    let fault = damaged["faults"][0].as_str().unwrap();
    assert!(code == 14 && fault.contains("move the snapshot"), "{damaged:#}");
    fs::remove_file(snapshot).unwrap();
    assert_eq!(drill(&member, "abandoned").0, 0);

    // A snapshot lets the ledger be verified without its first files, but a node needs them to recover.
    let backup = scratch.path().join("backup");
    DamagedCopy::new(&backup, 0).apply(Damage::DeleteUpToSnapshot);
    member.run_line("ledger verify backup").expect_exit(0);
    let (code, partial) = drill(&member, "backup");
    let fault = partial["faults"][0].as_str().unwrap();
    assert!(code == 14 && fault.contains("no chunk file begins at seqno 1"), "{partial:#}");
}

#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers"]
fn d60_ccf_ledgers_are_verified_but_not_recovered() {
    let scratch = tempfile::tempdir().unwrap();
    let user = TestUser::new(scratch.path(), "nobody");
    let ledgers = outside_samples::path("ccf-ledgers");
    for name in ["cose_flipflop_service", "eol_service", "expired_service"] {
        copy(&ledgers.join(name), &scratch.path().join(name));
        // The samples may be read-only, and the copy has their permissions.
        let mut chmod = std::process::Command::new("chmod");
        assert!(chmod.args(["-R", "u+w"]).arg(scratch.path()).status().unwrap().success());
        assert_verified_but_not_recovered(&user, name);
    }
}

#[test]
fn d60_generated_ccf_ledgers_are_verified_but_not_recovered() {
    let scratch = tempfile::tempdir().unwrap();
    let user = TestUser::new(scratch.path(), "nobody");
    for (name, version) in [("three", ccf::CcfVersion::Three), ("six", ccf::CcfVersion::Six)] {
        let mut ledger = ccf::CcfLedger::create(version, crypto::Curve::P384);
        ledger.open();
        ledger.sign();
        let directory = scratch.path().join(name);
        fs::create_dir_all(directory.join("ledger")).unwrap();
        // The header of an open chunk is zero.
        fs::write(directory.join("ledger/ledger_1"), [vec![0; 8], ledger.entries.concat()].concat()).unwrap();
        fs::write(directory.join("service_cert.pem"), ledger.certificate.to_pem()).unwrap();
        assert_verified_but_not_recovered(&user, name);
    }
}

fn assert_verified_but_not_recovered(user: &TestUser, name: &str) {
    user.run_line(&format!("ledger verify {name} --any-service")).expect_exit(0);
    let (code, record) = drill(user, name);
    assert_eq!((code, &record["isRecoverable"]), (13, &json!(false)), "{record:#}");
    let refused = recover(user, name).unwrap_err().expect_exit(13);
    assert!(refused.contains("not written by cgs"), "{refused}");
}
