//! Crashes a node while concurrent clients keep several batches in flight. The node uses its real threads, so a seed
//! determines the fault, but not the order of operations.

use std::{sync::Arc, time::Duration};

use disk::DiskFault;
use fastrand::Rng;
use kv::TxId;
use replication::{Background, Replica, SubmitError, failpoints::Failpoint};
use tokio::{task::JoinSet, time::timeout};

use crate::{
    common::write,
    seeds::{block_on, find_failing, run_seeds, text},
    service::{DIRECTORY, value},
    simulation::{Simulation, Summary, SyncFault},
};

const CLIENTS: usize = 96;
const WRITES_PER_CLIENT: usize = 4;

/// Writes the keys one after another until the node stops, and returns the acknowledged writes.
async fn client(replica: Replica, keys: Vec<String>) -> Result<Vec<(String, TxId)>, String> {
    let mut acknowledged = Vec::new();
    for key in keys {
        match replica.submit(write(replica.state(), &key, &value(&key))).await {
            Ok(tx_id) => acknowledged.push((key, tx_id)),
            Err(SubmitError::Stopping) => break,
            Err(why) => return Err(format!("{key} was refused: {why}")),
        }
    }
    Ok(acknowledged)
}

async fn crash_under_load(seed: u64) -> Result<Summary, String> {
    let mut random = Rng::with_seed(seed);
    let mut simulation = Simulation::new(50_000 + random.u64(..300_000), SyncFault::None);
    let Simulation { disk, service, .. } = &mut simulation;
    service.keys.background = Background::Thread;
    service.keys.segment_bytes = 128 << 10;
    let started = service.keys.start(Arc::new(disk.clone()), DIRECTORY, service.chunk_size);
    let replica = started.await.map_err(text)?;
    match random.u64(..3) {
        0 => disk.fail_operation(random.u64(..60), DiskFault::InputOutput),
        1 => disk.fail_sync_after(random.u64(..20)),
        _ => disk.fail_after(random.u64(..60)),
    }
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        let keys: Vec<_> = (0..WRITES_PER_CLIENT).map(|part| format!("{number}-{part}")).collect();
        service.submitted.extend(keys.clone());
        clients.spawn(client(replica.clone(), keys));
    }
    let finished = timeout(Duration::from_secs(60), clients.join_all()).await;
    for acknowledged in finished.map_err(|_| "a request was never answered")? {
        service.writes.extend(acknowledged?);
    }
    service.seen = replica.state().tx_id();
    if let Err(why) = replica.stop().await
        && !why.contains(DIRECTORY)
    {
        return Err(format!("the node stopped without naming the file that failed: {why}"));
    }
    *disk = disk.crash(random.u64(..));
    service.check(disk)?;
    service.keys.background = Background::Inline;
    simulation.end().await
}

#[test]
fn d109_overlapping_batches_lose_no_acknowledged_write() {
    let run = |seed| block_on(crash_under_load(seed));
    let done = run_seeds("d109_overlapping_batches_lose_no_acknowledged_write", 12, run);
    println!("{done:?}");
    assert!(find_failing(Some(Failpoint::AcknowledgedBeforeDurable), 200, run).is_some());
}
