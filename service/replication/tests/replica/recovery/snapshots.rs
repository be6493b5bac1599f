//! Tests of how disaster recovery treats existing snapshots.

use std::path::Path;

use disk::{Disk, SimDisk};
use kv::TxId;
use replication::ReplicationError;

use crate::{
    common::{Keys, recovery::latest, write},
    recovery::world::{CHUNK, DIRECTORY, LEDGER, World},
};

const SNAPSHOTS: &str = "/node/snapshots";

fn snapshots(disk: &SimDisk) -> Vec<String> {
    disk.list(Path::new(SNAPSHOTS)).unwrap()
}

/// Creates a service, and returns it with the transaction after which a snapshot was taken.
async fn world_with_snapshot() -> (World, TxId) {
    let mut world = World::new().await;
    world.stop().await;
    world.keys.snapshots = Some(1_000_000);
    world.replica = world.keys.start(world.disk(), DIRECTORY, CHUNK).await.unwrap();
    let transaction = write(world.replica.committed().state.clone(), "snapshot", b"snapshot").with_snapshot();
    let at = world.replica.submit(transaction).await.unwrap();
    assert_eq!(world.replica.wait_for_snapshots().await.taken, 1);
    world.writes.push(("snapshot".into(), at));
    let replica = world.replica.clone();
    world.write(&replica, "after").await;
    world.stop().await;
    (world, at)
}

async fn recover(world: &World, disk: &std::sync::Arc<SimDisk>) -> (Keys, TxId) {
    let mut next = world.keys.successor();
    let recovering = next.recover(disk.clone(), DIRECTORY, CHUNK, None).await.unwrap();
    let replica = recovering.replica;
    let mut tx = kv::Tx::new(replica.committed().state.clone());
    tx.put("public:test", "k", "v");
    replica.submit(replication::PendingTransaction::new(tx, [0; 32]).with_snapshot()).await.unwrap();
    assert!(!replica.snapshot_status().writing, "no snapshot without the private tables");
    next.complete(&replica, &latest(&world.keys.secrets)).await.unwrap();
    assert_eq!(replica.wait_for_snapshots().await.taken, 1);
    world.check_up_to(&replica.committed().state, recovering.last);
    replica.stop().await.unwrap();
    (next, recovering.last)
}

#[tokio::test]
async fn restart_accepts_snapshot_from_previous_identity() {
    let (world, at) = world_with_snapshot().await;
    let disk = world.disk();
    let (mut next, _) = recover(&world, &disk).await;
    let mut names = snapshots(&disk);
    assert_eq!(names.len(), 2, "{names:?}");
    let earlier = format!("snapshot_{}_", at.seqno + 1);
    names.retain(|name| !name.starts_with(&earlier));
    let whole = next.open(disk.clone(), DIRECTORY, CHUNK).unwrap();
    assert!(whole.snapshot().unwrap().seqno > at.seqno + 1);
    disk.remove(&Path::new(SNAPSHOTS).join(&names[0])).unwrap();
    let opened = next.open(disk.clone(), DIRECTORY, CHUNK).unwrap();
    assert_eq!(opened.snapshot().unwrap().seqno, at.seqno + 1);
    assert_eq!((opened.committed().root, opened.state()), (whole.committed().root, whole.state()));
    drop((whole, opened));
    let replica = next.start(disk, DIRECTORY, CHUNK).await.unwrap();
    world.check(&replica.committed().state);
    replica.receipt(world.writes[0].1).unwrap();
    replica.stop().await.unwrap();
}

/// A backup can contain the latest snapshot but not the chunk with its evidence, because that chunk is still being
/// written.
#[tokio::test]
async fn snapshot_without_evidence_is_ignored_after_recovery() {
    let (world, at) = world_with_snapshot().await;
    let disk = world.ledger_files();
    disk.create_dir(Path::new(SNAPSHOTS)).unwrap();
    for name in snapshots(&world.disk) {
        let path = Path::new(SNAPSHOTS).join(name);
        disk.create_new(&path).unwrap().append(&world.disk.read(&path).unwrap()).unwrap();
    }
    let open = world.open_chunk();
    disk.remove(&open).unwrap();
    let older = std::sync::Arc::new(disk.copy());
    let (next, last) = recover(&world, &disk).await;
    assert_eq!(last.seqno, at.seqno + 1);
    assert!(snapshots(&disk).iter().any(|name| name.ends_with(".ignored")));
    assert!(next.open(disk, DIRECTORY, CHUNK).is_ok());

    // If the ledger also lacks the transactions that the snapshot covers, it has been rolled back.
    let chunk = older.list(Path::new(LEDGER)).unwrap().into_iter();
    let chunk = chunk.max_by_key(|name| name.parse::<ledger::chunk::ChunkName>().unwrap()).unwrap();
    older.remove(&Path::new(LEDGER).join(chunk)).unwrap();
    let refused = replication::recover(world.keys.successor().options(older, DIRECTORY, CHUNK), None);
    let why = refused.map(|recovered| recovered.last()).unwrap_err();
    assert!(matches!(why, ReplicationError::LedgerBehindSnapshot { .. }), "{why}");
}
