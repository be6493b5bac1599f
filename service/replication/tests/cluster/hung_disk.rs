//! Tests of nodes whose disks hang or are merely slow.

use std::{path::Path, time::Duration};

use disk::Disk;
use fastrand::Rng;
use kv::TxId;
use replication::{
    SubmitError,
    failpoints::{self, Failpoint},
};
use tokio::{task::JoinHandle, time::sleep};

use crate::{
    clients::Clients,
    common::write,
    invariants::Invariants,
    nodes::{Cluster, name_of},
    voters::start,
};

/// Eight election timeouts, which is less than the watchdog tolerates.
const SLOW: Duration = Duration::from_secs(2);
/// Enough time for the watchdog to report a stall, and for an election.
const HUNG: Duration = Duration::from_secs(4);

fn spawn_write(cluster: &Cluster, id: u64) -> JoinHandle<Result<TxId, SubmitError>> {
    let replica = cluster.node(id).replica;
    tokio::spawn(async move { replica.submit(write(replica.state(), "key", b"value")).await })
}

fn stalled_nodes(cluster: &Cluster) -> Vec<u64> {
    let is_stalled = |id: &u64| cluster.node(*id).replica.stalled_for().is_some();
    cluster.ids().into_iter().filter(is_stalled).collect()
}

async fn repair_disk(cluster: &Cluster) {
    failpoints::enable(None);
    sleep(Duration::from_millis(100)).await;
    cluster.wait_until_all_caught_up().await.unwrap();
    assert!(stalled_nodes(cluster).is_empty());
}

#[tokio::test(start_paused = true)]
async fn leader_with_hung_disk_is_replaced_and_rejoins() {
    for seed in 0..3 {
        let (cluster, leader, _) = start(seed).await;
        let clients = Clients::start(&cluster, &mut Rng::with_seed(seed));
        sleep(Duration::from_millis(200)).await;
        failpoints::enable(Failpoint::DiskHangs(leader));
        let pending = spawn_write(&cluster, leader);
        sleep(HUNG).await;
        assert_eq!(stalled_nodes(&cluster), [leader]);
        assert_ne!(cluster.wait_for_working_leader().await.unwrap(), leader);
        assert!(matches!(pending.await.unwrap(), Err(SubmitError::Unconfirmed)));
        let read = cluster.node(leader).replica.read_linearizable().await;
        assert!(matches!(read, Err(SubmitError::Stalled)));

        repair_disk(&cluster).await;
        let observed = clients.end().await.unwrap();
        let invariants = Invariants { cluster: &cluster, observed: &observed };
        invariants.check().await.unwrap();
        cluster.network().end();
    }
}

#[tokio::test(start_paused = true)]
async fn follower_with_hung_disk_is_stalled_and_catches_up() {
    let (cluster, leader, others) = start(0).await;
    failpoints::enable(Failpoint::DiskHangs(others[0]));
    let first = spawn_write(&cluster, leader).await.unwrap().unwrap();
    sleep(HUNG).await;
    assert_eq!(stalled_nodes(&cluster), [others[0]]);
    repair_disk(&cluster).await;
    assert_eq!(spawn_write(&cluster, leader).await.unwrap().unwrap().view, first.view);
    cluster.network().end();
}

#[tokio::test(start_paused = true)]
async fn single_node_with_hung_disk_is_stalled_and_completes_its_writes_later() {
    let (cluster, leader, others) = start(0).await;
    let replica = cluster.node(leader).replica;
    replica.set_voters(&[name_of(leader)].into()).await.unwrap();
    let removed = others.iter().copied().map(name_of).collect();
    replica.remove_members(&removed).await.unwrap();
    cluster.kill_nodes(&others, None).await.unwrap();
    cluster.nodes().retain(|id, _| *id == leader);

    failpoints::enable(Failpoint::DiskHangs(leader));
    let pending = spawn_write(&cluster, leader);
    sleep(HUNG).await;
    assert_eq!(stalled_nodes(&cluster), [leader]);
    repair_disk(&cluster).await;
    pending.await.unwrap().unwrap();
    cluster.network().end();
}

/// One step of the commit path can need several syncs, which together take longer than the watchdog tolerates.
#[tokio::test(start_paused = true)]
async fn leader_with_slow_disk_stays_leader() {
    let (cluster, leader, _) = start(0).await;
    failpoints::enable(Failpoint::DiskHangs(leader));
    let pending = spawn_write(&cluster, leader);
    for _ in 0..4 {
        sleep(SLOW).await;
        assert!(stalled_nodes(&cluster).is_empty());
        cluster.node(leader).disk.sync_dir(Path::new("/"), "a slow sync").unwrap();
    }
    repair_disk(&cluster).await;
    pending.await.unwrap().unwrap();
    assert_eq!(cluster.leader(), Some(leader));
    cluster.network().end();
}
