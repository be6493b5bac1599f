//! Recovery tests with ledgers that are damaged, incomplete, forged or from another service.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use disk::{Disk, SimDisk};
use kv::{State, TxId};
use ledger::{chunk::ChunkName, entry};
use replication::{ReplicationError, open};

use crate::{
    common::{Keys, recovery::latest, write},
    recovery::world::{CHUNK, DIRECTORY, LEDGER, World},
};

fn path(name: impl ToString) -> PathBuf {
    Path::new(LEDGER).join(name.to_string())
}

fn names(disk: &SimDisk) -> Vec<String> {
    disk.list(Path::new(LEDGER)).unwrap()
}

fn put(disk: &SimDisk, name: &str, bytes: &[u8]) {
    if disk.exists(&path(name)).unwrap() {
        disk.remove(&path(name)).unwrap();
    }
    disk.create_new(&path(name)).unwrap().append(bytes).unwrap();
}

fn error(keys: &Keys, disk: &Arc<SimDisk>, previous: Option<&Keys>) -> ReplicationError {
    let previous = previous.map(Keys::service_certificate);
    let options = keys.successor().options(disk.clone(), DIRECTORY, CHUNK);
    replication::recover(options, previous).map(|recovered| recovered.last()).unwrap_err()
}

/// Runs a full recovery and checks all writes up to the recovered end. Returns the last recovered transaction and the
/// discarded tail.
async fn recover_and_check(world: &World, disk: &Arc<SimDisk>) -> (TxId, Option<replication::DiscardedTail>) {
    let mut next = world.keys.successor();
    let previous = world.keys.service_certificate();
    let recovering = next.recover(disk.clone(), DIRECTORY, CHUNK, Some(previous)).await.unwrap();
    next.complete(&recovering.replica, &latest(&world.keys.secrets.up_to(recovering.last.seqno))).await.unwrap();
    world.check_up_to(&recovering.replica.committed().state, recovering.last);
    recovering.replica.stop().await.unwrap();
    next.secrets = (*recovering.replica.secrets()).clone();
    assert!(next.open(disk.clone(), DIRECTORY, CHUNK).is_ok());
    (recovering.last, recovering.discarded)
}

/// Appends to the ledger using another service's keys, which the ledger does not trust.
async fn forge(world: &World, disk: &Arc<SimDisk>, complete: bool) {
    let forger = world.keys.successor();
    let mut secrets = world.keys.secrets.clone();
    let chunk_size = if complete { CHUNK } else { u64::MAX };
    let opened = open(world.keys.options(disk.clone(), DIRECTORY, chunk_size), &secrets, &[]).unwrap();
    secrets.push(opened.last().seqno + 1, crypto::AesKey::generate().unwrap()).unwrap();
    let replica = opened.start(secrets, forger.signer()).await.unwrap();
    let forged = write(replica.committed().state.clone(), "forged", b"v");
    replica.submit(if complete { forged.with_chunk_after() } else { forged }).await.unwrap();
    replica.stop().await.unwrap();
}

#[tokio::test]
async fn forged_continuation_is_discarded_or_rejected() {
    let mut world = World::new().await;
    let state = world.stop().await;
    let disk = world.disk_copy();
    forge(&world, &disk, false).await;
    let (last, discarded) = recover_and_check(&world, &disk).await;
    let discarded = discarded.unwrap();
    assert_eq!((last, discarded.last.unwrap().seqno), (state.tx_id(), last.seqno + 2));

    let disk = world.disk_copy();
    forge(&world, &disk, true).await;
    let mut complete: Vec<ChunkName> = names(&disk).iter().map(|name| name.parse().unwrap()).collect();
    complete.sort();
    let [.., before, forged] = complete[..] else { panic!("{complete:?}") };
    match error(&world.keys, &disk, None) {
        ReplicationError::Unrecoverable { file, last, .. } => {
            assert_eq!((file, Some(last.seqno)), (forged.to_string(), before.end));
        }
        other => panic!("{other}"),
    }
    // Apply the remedies that the error messages suggest.
    disk.rename(&path(forged), &path(ChunkName::open(forged.start))).unwrap();
    assert!(error(&world.keys, &disk, None).to_string().contains("remove /node/ledger.state/covered"));
    disk.remove(Path::new("/node/ledger.state/covered")).unwrap();
    let (last, discarded) = recover_and_check(&world, &disk).await;
    assert_eq!((last, discarded.is_some()), (state.tx_id(), true));
}

#[tokio::test]
async fn unfinished_recovery_is_discarded() {
    let mut world = World::new().await;
    let state = world.stop().await;
    let mut unfinished = world.keys.successor();
    let recovering = unfinished.recover(world.disk(), DIRECTORY, CHUNK, None).await.unwrap();
    let in_recovery =
        |disk: &SimDisk| names(disk).into_iter().filter(|name| name.ends_with(".recovery")).collect::<Vec<_>>();
    let log_only = world.disk_copy();
    log_only.remove(&path(&in_recovery(&log_only)[0])).unwrap();
    let mut tx = kv::Tx::new(recovering.replica.committed().state.clone());
    tx.put("public:test", "vote", "v");
    let transaction = replication::PendingTransaction::new(tx, [0; 32]).with_chunk_after();
    recovering.replica.submit(transaction).await.unwrap();
    recovering.replica.stop().await.unwrap();
    let in_recovery = in_recovery(&world.disk);
    assert_eq!(in_recovery.len(), 1);

    let renamed = world.disk_copy();
    let plain = in_recovery[0].trim_end_matches(".recovery");
    renamed.rename(&path(&in_recovery[0]), &path(plain)).unwrap();
    for disk in [world.disk_copy(), renamed, log_only] {
        let (last, discarded) = recover_and_check(&world, &disk).await;
        assert_eq!(last, state.tx_id());
        assert!(discarded.unwrap().last.unwrap().seqno > last.seqno);
        assert!(names(&disk).iter().all(|name| !name.ends_with(".recovery")), "{:?}", names(&disk));
    }
}

#[tokio::test]
async fn ledger_with_other_service_key_is_rejected() {
    let mut world = World::new().await;
    world.stop().await;
    let other = world.keys.successor();
    let why = error(&world.keys, &world.disk(), Some(&other)).to_string();
    let ours = world.keys.service_certificate().id();
    let theirs = other.service_certificate().id();
    assert!(why.contains(&format!("belongs to the service with key {ours}")) && why.contains(&theirs), "{why}");
}

#[tokio::test]
async fn missing_chunk_file_is_reported() {
    let mut world = World::new().await;
    world.stop().await;
    let complete: Vec<String> = names(&world.disk).into_iter().filter(|name| name.ends_with(".committed")).collect();
    assert!(complete.len() >= 2);
    let mut in_order: Vec<ChunkName> = complete.iter().map(|name| name.parse().unwrap()).collect();
    in_order.sort();
    let without = |names: &[String]| {
        let disk = world.disk_copy();
        names.iter().for_each(|name| disk.remove(&path(name)).unwrap());
        error(&world.keys, &disk, None).to_string()
    };
    let first = without(&[in_order[0].to_string()]);
    assert!(first.contains("no chunk file begins at seqno 1"), "{first}");
    let last = in_order.last().unwrap();
    let missing = without(&[last.to_string()]);
    assert!(missing.contains(&format!("expected ledger_{}…", last.start)), "{missing}");
    // If the last complete chunk and the open chunk are both missing, only the lost node's checkpoint shows that the
    // ledger used to be longer.
    let missing = without(&[last.to_string(), ChunkName::open(last.end.unwrap() + 1).to_string()]);
    assert!(missing.contains(&format!("previously reached seqno {}", last.end.unwrap())), "{missing}");
}

#[tokio::test]
async fn damaged_complete_chunk_stops_recovery() {
    let mut world = World::new().await;
    world.stop().await;
    let mut complete: Vec<ChunkName> = names(&world.disk).iter().map(|name| name.parse().unwrap()).collect();
    complete.retain(|name| name.committed);
    complete.sort();
    for (at, name) in complete.iter().enumerate() {
        let good = world.disk.read(&path(name)).unwrap();
        for position in [good.len() / 3, good.len() / 2] {
            let disk = world.disk_copy();
            let mut bytes = good.clone();
            bytes[position] ^= 1;
            put(&disk, &name.to_string(), &bytes);
            let before = at.checked_sub(1).map_or(0, |before| complete[before].end.unwrap());
            match error(&world.keys, &disk, None) {
                ReplicationError::Unrecoverable { file, last, .. } => {
                    assert_eq!((file, last.seqno), (name.to_string(), before));
                }
                other => panic!("{other}"),
            }
        }
    }
}

/// Returns the seqno of the last signature transaction in a truncated open chunk file, or `before` if there is none.
fn last_signature(file: &[u8], state: &State, before: u64) -> u64 {
    let mut rest = file.get(8..).unwrap_or_default();
    let mut last = before;
    while let Ok((found, remaining)) = entry::split_first(rest) {
        let decoded = entry::decode(found).unwrap();
        if decoded.public.map(ledger::tables::SIGNATURES).is_some() {
            last = decoded.tx_id.seqno;
        }
        rest = remaining;
    }
    assert!(last <= state.tx_id().seqno);
    last
}

/// Without the Raft log, the open chunk file is the only copy of the latest transactions.
#[tokio::test]
async fn torn_open_chunk_is_truncated_at_last_signature() {
    let mut world = World::new().await;
    let state = world.stop().await;
    let open = world.open_chunk();
    let good = world.disk.read(&open).unwrap();
    let name = open.file_name().unwrap().to_str().unwrap();
    let before = name.parse::<ChunkName>().unwrap().start - 1;
    for at in (0..9).map(|part| part * good.len() / 8) {
        let torn = good[..at].to_vec();
        let mut zeroed = torn.clone();
        zeroed.resize(good.len() + 100, 0);
        let mut garbage = torn.clone();
        garbage.resize(good.len(), 0xee);
        let expected = last_signature(&torn, &state, before);
        for (bytes, is_garbage) in [(torn, false), (zeroed, false), (garbage, at < good.len())] {
            let disk = world.ledger_files();
            put(&disk, name, &bytes);
            let (last, discarded) = recover_and_check(&world, &disk).await;
            assert_eq!(last.seqno, expected, "{at} of {}", good.len());
            assert!(discarded.is_some() || !is_garbage, "{at} of {}: what was dropped is not reported", good.len());
        }
    }
}
