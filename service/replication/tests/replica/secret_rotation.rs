//! Tests of rekeys within a batch and under load, and that a ledger secret is never used twice.

use std::{
    fs,
    io::Cursor,
    path::{Path, PathBuf},
    sync::Arc,
};

use crypto::AesKey;
use disk::{Disk, RealDisk, SimDisk};
use kv::{Tx, TxId};
use ledger::{
    LedgerError,
    chunk::{ChunkName, ChunkReader},
    entry,
    secrets::{HistoricalSecret, decrypt_chain},
    tables,
};
use replication::{ExclusiveSlot, PendingTransaction, Replica, ReplicationError, SlotPurpose, SubmitError};

use crate::common::{Keys, all_writes, has, put_record, write};

const CHUNK: u64 = 1 << 20;
const DIRECTORY: &str = "/node";

fn new_disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir(Path::new(DIRECTORY)).unwrap();
    disk.sync_dir(Path::new("/"), "test").unwrap();
    disk
}

async fn start(keys: &mut Keys, disk: &SimDisk) -> Replica {
    keys.start(Arc::new(disk.clone()), DIRECTORY, CHUNK).await.unwrap()
}

fn open_error(keys: &Keys, disk: &SimDisk) -> ReplicationError {
    keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).map(|opened| opened.last()).unwrap_err()
}

fn is_unknown_secret(why: &ReplicationError) -> bool {
    matches!(why, ReplicationError::Ledger { source: LedgerError::UnknownSecret { .. }, .. })
}

/// Returns all entries in the ledger's only chunk.
fn entries(disk: &SimDisk) -> Vec<Vec<u8>> {
    let name = ChunkName::open(1);
    let bytes = disk.read(&Path::new(DIRECTORY).join("ledger").join(name.to_string())).unwrap();
    let mut reader = ChunkReader::open(name, Cursor::new(bytes)).unwrap();
    std::iter::from_fn(|| reader.next_entry().unwrap()).map(|found| found.bytes).collect()
}

/// Submits transactions concurrently. They form a single batch if they are queued while an exclusive slot is held.
async fn batch(
    replica: &Replica,
    slot: Option<ExclusiveSlot>,
    transactions: Vec<PendingTransaction>,
) -> Vec<Result<TxId, SubmitError>> {
    let all: Vec<_> = transactions
        .into_iter()
        .map(|transaction| {
            let replica = replica.clone();
            tokio::spawn(async move { replica.submit(transaction).await })
        })
        .collect();
    // Yield so that all the spawned transactions are queued.
    tokio::task::yield_now().await;
    drop(slot);
    let mut outcomes = Vec::new();
    for one in all {
        outcomes.push(one.await.unwrap());
    }
    outcomes
}

#[tokio::test]
async fn rekey_takes_effect_within_batch() {
    let disk = new_disk();
    let mut keys = Keys::new();
    let replica = start(&mut keys, &disk).await;
    let slot = replica.exclusive_slot(SlotPurpose::Governance, std::time::Duration::from_secs(5)).await.unwrap();
    let state = replica.committed().state.clone();
    let rekey = keys.rekey(&replica);
    let all = vec![write(state.clone(), "a", b"1"), rekey, write(state.clone(), "b", b"2")];
    let placed = batch(&replica, Some(slot), all).await;
    let at: Vec<TxId> = placed.into_iter().map(Result::unwrap).collect();
    assert_eq!([at[1].seqno, at[2].seqno], [at[0].seqno + 1, at[0].seqno + 2], "one batch");
    let secrets = replica.secrets();
    assert_eq!(secrets.latest().unwrap().version(), at[1].seqno + 1);
    assert_eq!(replica.last_signature(), at[2].seqno + 1);

    let found = entries(&disk);
    for (seqno, new) in [(at[0].seqno, false), (at[1].seqno, false), (at[2].seqno, true), (at[2].seqno + 1, true)] {
        let decoded = entry::decode(&found[seqno as usize - 1]).unwrap();
        for secret in secrets.iter() {
            let alone = ledger::secrets::LedgerSecrets::from_keys([(1, secret.key().clone())]).unwrap();
            let is_new = secret.version() == at[1].seqno + 1;
            assert_eq!(decoded.open(&alone).is_ok(), is_new == new, "{seqno} under the secret of {}", secret.version());
        }
    }
    // Receipts for transactions before, at and after the rekey contain the correct commit evidence.
    for id in &at {
        let receipt = replica.receipt(*id).unwrap();
        let told = receipt.leaf_components.as_ref().unwrap().commit_evidence.clone();
        let expected = entry::decode(&found[id.seqno as usize - 1]).unwrap().commit_evidence_digest.unwrap();
        assert_eq!(crypto::sha256(told.as_bytes()), expected, "{id}");
    }
    replica.stop().await.unwrap();
    let opened = keys.open(Arc::new(disk), DIRECTORY, CHUNK).unwrap();
    assert!(has(opened.state(), "a", b"1", at[0]) && has(opened.state(), "b", b"2", at[2]));
}

/// Mirrors disaster recovery, where only the latest secret is available.
#[tokio::test]
async fn latest_secret_decrypts_every_private_entry() {
    let mut disk = new_disk();
    let mut keys = Keys::new();
    let mut written = Vec::new();
    let mut latest = None;
    for life in 0..3 {
        let replica = start(&mut keys, &disk).await;
        for number in 0..2 {
            for when in ["before", "after"] {
                let key = format!("{life}-{number}-{when}");
                let value = [life, number];
                let at = replica.submit(write(replica.committed().state.clone(), &key, &value)).await.unwrap();
                written.push((key, value, at));
                if when == "before" {
                    replica.submit(keys.rekey(&replica)).await.unwrap();
                }
            }
        }
        latest = replica.secrets().latest().cloned();
        replica.stop().await.unwrap();
        disk = disk.restart();
    }
    let found = entries(&disk);
    let mut records = Vec::new();
    for bytes in &found {
        let decoded = entry::decode(bytes).unwrap();
        let record = HistoricalSecret::in_writes(&decoded.public).unwrap();
        records.extend(record.map(|record| (decoded.tx_id.seqno, record)));
    }
    let secrets = decrypt_chain(latest.unwrap().key().clone(), &records).unwrap();
    assert_eq!(secrets.iter().count(), 3 + 6);
    for (key, value, at) in written {
        let decoded = entry::decode(&found[at.seqno as usize - 1]).unwrap();
        let writes = decoded.open(&secrets).unwrap();
        assert_eq!(writes.get("test.secrets", key.as_bytes()).flatten().unwrap(), &value[..], "{key}");
    }
}

#[tokio::test]
async fn history_is_read_across_rekeys() {
    let disk = new_disk();
    let mut keys = Keys::new();
    let replica = start(&mut keys, &disk).await;
    let mut written = Vec::new();
    for number in 0..4u8 {
        let mut tx = Tx::new(replica.committed().state.clone());
        tx.put(tables::PROPOSALS_INFO, "p", vec![number]);
        written.push(replica.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap().seqno);
        replica.submit(keys.rekey(&replica)).await.unwrap();
    }
    let found = all_writes(&replica, tables::PROPOSALS_INFO, b"p").unwrap();
    let expected: Vec<_> = written.iter().zip(0u8..).map(|(at, number)| (*at, Some(vec![number].into()))).collect();
    assert_eq!(found, expected);
    replica.stop().await.unwrap();
}

/// If two rekeys are based on the same state, only one is ordered, even if both use the same secret.
#[tokio::test]
async fn conflicting_rekey_has_no_effect() {
    let disk = new_disk();
    let mut keys = Keys::new();
    let replica = start(&mut keys, &disk).await;
    let both = vec![keys.rekey(&replica), keys.rekey(&replica)];
    let outcomes = batch(&replica, None, both).await;
    let placed: Vec<TxId> = outcomes.iter().filter_map(|outcome| outcome.as_ref().ok().copied()).collect();
    assert_eq!(placed.len(), 1, "{outcomes:?}");
    assert!(outcomes.iter().any(|outcome| matches!(outcome, Err(SubmitError::Conflict { .. }))));
    assert_eq!(replica.secrets().iter().count(), 2);
    assert_eq!(replica.secrets().latest().unwrap().version(), placed[0].seqno + 1);
    let again = replica.submit(keys.rekey(&replica)).await.unwrap();
    assert_eq!(replica.secrets().latest().unwrap().version(), again.seqno + 1);
    replica.stop().await.unwrap();
    assert_eq!(keys.open(Arc::new(disk), DIRECTORY, CHUNK).unwrap().secrets().iter().count(), 3);
}

/// The sequencer must never order an entry that a restarted node could not read.
#[tokio::test]
async fn invalid_rekey_record_is_rejected() {
    let disk = new_disk();
    let mut keys = Keys::new();
    let replica = start(&mut keys, &disk).await;
    let used = replica.secrets().latest().unwrap().clone();
    replica.submit(keys.rekey(&replica)).await.unwrap();
    let current = replica.secrets().latest().unwrap().clone();
    let fresh = || AesKey::generate().unwrap();
    let record = |previous: &ledger::secrets::Secret, next: &AesKey| {
        let mut tx = Tx::new(replica.committed().state.clone());
        put_record(&mut tx, previous, next, None);
        PendingTransaction::new(tx, [0; 32])
    };
    let one = fresh();
    let other = fresh();
    let wrong = [
        ("the secret before the last", record(&used, &one).with_next_secret(one.clone())),
        ("another secret than the record", record(&current, &one).with_next_secret(other)),
        ("a record without secret", record(&current, &one)),
        ("a secret without record", write(replica.committed().state.clone(), "k", b"v").with_next_secret(one)),
        ("a secret used before", record(&current, used.key()).with_next_secret(used.key().clone())),
    ];
    let last = replica.committed().state.tx_id();
    for (what, transaction) in wrong {
        let outcome = replica.submit(transaction).await;
        assert!(matches!(outcome, Err(SubmitError::InvalidRekey)), "{what}: {outcome:?}");
    }
    assert_eq!(replica.committed().state.tx_id(), last);
    replica.submit(keys.rekey(&replica)).await.unwrap();
    replica.stop().await.unwrap();
}

/// Injects crashes before, during and after the batch that contains the rekey.
#[tokio::test]
async fn prepared_secret_is_used_only_if_its_rekey_is_durable() {
    let mut came_about = 0;
    let mut did_not = 0;
    for (operations, ending) in (0..12).flat_map(|operations| (0..5).map(move |ending| (operations, ending))) {
        let mut disk = new_disk();
        let mut keys = Keys::new();
        let replica = start(&mut keys, &disk).await;
        disk.fail_after(operations);
        let rekey = keys.rekey(&replica);
        let waiting = keys.prepared_secret.clone().unwrap();
        let outcome = replica.submit(rekey).await;
        let after = replica.submit(write(replica.committed().state.clone(), "k", b"v")).await;
        let _ = replica.stop().await;
        disk = if ending == 0 { disk.restart() } else { disk.crash(operations * 5 + ending) };
        let opened = keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).unwrap();
        let kept = opened.secrets().contains(&waiting);
        assert!(kept || (outcome.is_err() && after.is_err()), "{operations}: an answered rekey is lost");
        assert!(after.is_err() || has(opened.state(), "k", b"v", after.unwrap()));
        if kept {
            came_about += 1
        } else {
            did_not += 1
        }
        drop(opened);
        // Whether or not the rekey survived the crash, the restarted node continues under a new ledger secret.
        let replica = start(&mut keys, &disk).await;
        let last = replica.secrets().latest().unwrap().clone();
        assert!(*last.key() != waiting && last.version() + 1 >= replica.committed().state.tx_id().seqno);
        assert_eq!(replica.secrets().contains(&waiting), kept);
        replica.submit(keys.rekey(&replica)).await.unwrap();
        replica.stop().await.unwrap();
        keys.open(Arc::new(disk), DIRECTORY, CHUNK).unwrap();
    }
    assert!(came_about > 3 && did_not > 3, "{came_about} and {did_not}");
}

/// Disk copies taken just before and just after a rekey each continue independently with a rekey, a restart and another
/// rekey.
#[tokio::test]
async fn no_two_processes_write_under_one_ledger_secret() {
    let root = tempfile::tempdir().unwrap();
    let mut used: Vec<AesKey> = Vec::new();
    let mut left = vec![(root.path().join("0"), Keys::new())];
    fs::create_dir(&left[0].0).unwrap();
    let mut lives = 0;
    while let Some((place, mut keys)) = left.pop() {
        let path = place.to_str().unwrap();
        let replica = keys.start(Arc::new(RealDisk), path, CHUNK).await.unwrap();
        let first = replica.secrets().latest().unwrap().version();
        for number in 0..3 {
            let transaction = write(replica.committed().state.clone(), &format!("{lives}-{number}"), b"v");
            replica.submit(transaction).await.unwrap();
            let rekey = keys.rekey(&replica);
            if number == 1 && lives < 7 {
                left.push((copy(&place, "before"), keys.copy()));
            }
            replica.submit(rekey).await.unwrap();
            if number == 1 && lives < 7 {
                left.push((copy(&place, "after"), keys.copy()));
            }
        }
        let secrets = replica.secrets();
        let fresh: Vec<_> = secrets.iter().filter(|secret| secret.version() >= first).collect();
        assert_eq!(fresh.len(), 4, "one of the start, three of rekeys");
        assert!(fresh.iter().all(|secret| !used.contains(secret.key())));
        used.extend(fresh.into_iter().map(|secret| secret.key().clone()));
        replica.stop().await.unwrap();
        lives += 1;
    }
    assert_eq!((lives, used.len()), (15, 60));
}

/// Copies a directory to a sibling directory.
fn copy(place: &Path, name: &str) -> PathBuf {
    let to = place.with_file_name(format!("{}-{name}", place.file_name().unwrap().to_str().unwrap()));
    copy_all(place, &to);
    to
}

fn copy_all(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_all(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).unwrap();
        }
    }
}

/// Simulates the host rolling back the ledger secrets. The error reports the seqno of the missing secret.
#[tokio::test]
async fn ledger_secrets_from_another_backup_are_rejected() {
    let disk = new_disk();
    let mut keys = Keys::new();
    let replica = start(&mut keys, &disk).await;
    let rekey = keys.rekey(&replica);
    let without = (keys.secrets.clone(), None);
    let in_time = (keys.secrets.clone(), keys.prepared_secret.clone());
    let rekeyed = replica.submit(rekey).await.unwrap();
    replica.submit(write(replica.committed().state.clone(), "k", b"v")).await.unwrap();
    replica.stop().await.unwrap();
    for (secrets, waiting) in [without.clone(), (without.0, Some(AesKey::generate().unwrap()))] {
        (keys.secrets, keys.prepared_secret) = (secrets, waiting);
        let why = open_error(&keys, &disk);
        assert!(is_unknown_secret(&why), "{why}");
        let at = format!("seqno {}:", rekeyed.seqno);
        let version = format!("starts at seqno {}", rekeyed.seqno + 1);
        assert!(why.to_string().contains(&at) && why.to_string().contains(&version), "{why}");
    }
    (keys.secrets, keys.prepared_secret) = in_time.clone();
    let resumed = start(&mut keys, &disk).await;
    resumed.stop().await.unwrap();
    keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).unwrap();
    (keys.secrets, keys.prepared_secret) = in_time;
    let why = open_error(&keys, &disk);
    assert!(is_unknown_secret(&why), "the secret of the resume is missing: {why}");
}

/// Starting with a previously used ledger secret must fail. Reuse would repeat AES-GCM IVs under the same key, which
/// breaks the encryption.
#[tokio::test]
async fn each_start_requires_a_new_ledger_secret() {
    let disk = new_disk();
    let mut keys = Keys::new();
    let replica = start(&mut keys, &disk).await;
    replica.submit(keys.rekey(&replica)).await.unwrap();
    replica.stop().await.unwrap();
    let open = || keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).unwrap();
    let secrets = open().secrets();
    let next = open().last().seqno + 1;
    let with = |version: u64, key: AesKey| {
        let mut secrets = secrets.clone();
        secrets.push(version, key).unwrap();
        secrets
    };
    let oldest = secrets.iter().next().unwrap().key().clone();
    for wrong in [
        secrets.clone(),
        with(next, oldest),
        with(next, keys.prepared_secret.clone().unwrap()),
        with(next + 1, AesKey::generate().unwrap()),
    ] {
        let refused = open().start(wrong, keys.signer()).await.map(|_| ()).unwrap_err();
        assert!(matches!(refused, ReplicationError::LedgerSecretReused { .. }), "{refused}");
    }
    open().start(with(next, AesKey::generate().unwrap()), keys.signer()).await.unwrap().stop().await.unwrap();
}
