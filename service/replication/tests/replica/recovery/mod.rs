//! Tests of disaster recovery for ledgers whose keys are lost, covering intact ledgers, crashes and damaged files.

mod bad_ledgers;
mod continuity;
mod crash_points;
mod snapshots;
mod world;

use std::path::Path;

use disk::Disk;
use ledger::secrets::Secret;
use replication::{ReplicationError, SubmitError};
use world::{CHUNK, DIRECTORY, LEDGER, World};

use crate::common::{
    has,
    recovery::{last_record, latest},
    verify, write,
};

#[tokio::test]
async fn recovered_service_has_all_tables_and_receipts() {
    let mut world = World::new().await;
    let kept = world.replica.receipt(world.writes[0].1).unwrap();
    let state = world.stop().await;
    // Only the chunk files survive.
    let disk = world.ledger_files();
    let mut next = world.keys.successor();
    let recovering =
        next.recover(disk.clone(), DIRECTORY, CHUNK, Some(world.keys.service_certificate())).await.unwrap();
    let replica = recovering.replica;
    assert_eq!((recovering.last, recovering.discarded), (state.tx_id(), None));
    assert_eq!(replica.missing_private(), Some(state.tx_id()));
    let public = |(name, _): &(&str, &kv::Map)| kv::is_public(name);
    let recovered = replica.committed().state.clone();
    assert!(recovered.maps().all(|(name, _)| kv::is_public(name)));
    let changed = |name: &str| name.starts_with("public:test.") && recovered.changed(name) == state.changed(name);
    assert!(
        state.maps().filter(public).filter(|(name, _)| name.starts_with("public:test.")).all(|(name, _)| changed(name))
    );

    // Transactions that use private tables are rejected until those tables are restored.
    let refused = replica.submit(write(recovered.clone(), "early", b"v")).await;
    assert!(matches!(refused, Err(SubmitError::PrivateMissing)), "{refused:?}");
    assert!(replica.receipt(world.writes[0].1).is_err());
    let wrong = replica.read_private(latest(&next.secrets), &|_| {}).map(drop).unwrap_err();
    assert!(wrong.to_string().contains("secret"), "{wrong}");
    assert!(disk.list(Path::new(LEDGER)).unwrap().iter().any(|name| name.ends_with(".recovery")));

    next.complete(&replica, &latest(&world.keys.secrets)).await.unwrap();
    assert_eq!(replica.missing_private(), None);
    world.check(&replica.committed().state);
    assert!(disk.list(Path::new(LEDGER)).unwrap().iter().all(|name| !name.ends_with(".recovery")));
    assert_eq!(replica.receipt(world.writes[0].1).unwrap(), kept, "the same receipt as from the earlier service");
    let at = replica.submit(write(replica.committed().state.clone(), "after", b"v")).await.unwrap();
    assert!(has(&replica.committed().state, "after", b"v", at));
    assert_eq!(last_record(&replica.committed().state).next_version, Some(recovering.last.seqno + 1));
    replica.stop().await.unwrap();
    verify(&*disk, LEDGER, next.service_certificate(), &next.secrets).unwrap();
}

#[tokio::test]
async fn recovered_service_restarts_and_recovers_again() {
    let mut world = World::new().await;
    world.stop().await;
    let mut previous = world.keys.copy();
    for round in 0..3 {
        let mut next = previous.successor();
        next.snapshots = (round > 0).then_some(1_000_000);
        let recovering = next.recover(world.disk(), DIRECTORY, CHUNK, Some(previous.service_certificate())).await;
        let replica = recovering.unwrap().replica;
        next.complete(&replica, &latest(&previous.secrets)).await.unwrap();
        replica.wait_for_snapshots().await;
        world.write(&replica, &format!("recovery {round}")).await;
        next.secrets = (*replica.secrets()).clone();
        replica.stop().await.unwrap();
        for restart in 0..2 {
            let replica = next.start(world.disk(), DIRECTORY, CHUNK).await.unwrap();
            world.check(&replica.committed().state);
            world.write(&replica, &format!("restart {round} {restart}")).await;
            let rekeyed = replica.submit(next.rekey(&replica)).await.unwrap();
            assert!(replica.secrets().of_version(rekeyed.seqno + 1).is_some());
            next.secrets = (*replica.secrets()).clone();
            replica.stop().await.unwrap();
        }
        verify(&*world.disk(), LEDGER, next.service_certificate(), &next.secrets).unwrap();
        previous = next;
    }
    assert!(previous.secrets.iter().map(Secret::version).count() > 9);
}

/// Transactions that exist only in the Raft log have been acknowledged, so they must not be lost if the disk survives.
#[tokio::test]
async fn raft_log_is_recovered_without_its_key() {
    let mut world = World::new().await;
    let state = world.stop().await;
    let open = world.open_chunk();
    for damage in [None, Some(0), Some(9), Some(200)] {
        let disk = world.disk_copy();
        match damage {
            None => disk.remove(&open).unwrap(),
            Some(length) => disk.open(&open).unwrap().set_len(length).unwrap(),
        }
        let mut next = world.keys.successor();
        let recovering = next.recover(disk.clone(), DIRECTORY, CHUNK, None).await.unwrap();
        assert_eq!((recovering.last, recovering.discarded), (state.tx_id(), None), "{damage:?}");
        next.complete(&recovering.replica, &latest(&world.keys.secrets)).await.unwrap();
        world.check(&recovering.replica.committed().state);
        recovering.replica.stop().await.unwrap();
    }
}

#[tokio::test]
async fn normal_startup_rejects_unfinished_recovery() {
    let mut world = World::new().await;
    world.stop().await;
    let mut next = world.keys.successor();
    let recovering = next.recover(world.disk(), DIRECTORY, CHUNK, None).await.unwrap();
    let private = recovering.replica.read_private(latest(&world.keys.secrets), &|_| {}).unwrap();
    let all = private.secrets().clone();
    recovering.replica.adopt_private(private).await.unwrap();
    recovering.replica.stop().await.unwrap();
    let since = recovering.last.seqno + 1;
    for secrets in [next.secrets.clone(), all] {
        next.secrets = secrets;
        let why = next.open(world.disk(), DIRECTORY, CHUNK).map(|opened| opened.last()).unwrap_err();
        assert!(matches!(why, ReplicationError::RecoveryUnfinished { since: found } if found == since), "{why}");
    }
}
