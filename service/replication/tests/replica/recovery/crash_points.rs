//! Injects a crash at each disk operation of a recovery, and checks that a second recovery succeeds without losing
//! anything.

use std::sync::Arc;

use disk::{Disk, SimDisk};
use kv::TxId;
use replication::recover;

use crate::{
    common::{Keys, recovery::latest},
    recovery::world::{CHUNK, DIRECTORY, World},
};

/// Number of disk operations between tested crash points. The stride is prime so that different seeds cover different
/// operations.
const STRIDE: u64 = 7;

/// Recovers the ledger and opens the new service. Returns the last transaction if nothing failed.
async fn run(world: &World, next: &mut Keys, disk: &SimDisk) -> Option<TxId> {
    let recovering = next.recover(Arc::new(disk.clone()), DIRECTORY, CHUNK, None).await.ok()?;
    let opened = next.complete(&recovering.replica, &latest(&world.keys.secrets)).await.ok();
    let stopped = recovering.replica.stop().await;
    next.secrets = (*recovering.replica.secrets()).clone();
    opened.filter(|_| stopped.is_ok())
}

/// Recovers a disk on which a recovery using the `interrupted` keys was killed, and checks all writes.
async fn survive(world: &World, interrupted: &Keys, disk: SimDisk, opened: Option<TxId>) -> Result<bool, String> {
    let disk: Arc<dyn Disk> = Arc::new(disk);
    // The interrupted node still has its keys, so a normal startup must work if the recovered service was opened before
    // the crash.
    let restarted = interrupted.open(disk.clone(), DIRECTORY, CHUNK);
    if let Ok(restarted) = &restarted {
        world.check(restarted.state());
    }
    let is_open = restarted.is_ok();
    if opened.is_some() && !is_open {
        return Err(format!("the open service does not restart: {}", restarted.err().unwrap()));
    }
    drop(restarted);
    // Recover again, this time without the node's keys.
    let mut last = world.keys.successor();
    let found = recover(last.options(disk.clone(), DIRECTORY, CHUNK), None).map_err(|why| why.to_string())?;
    if opened.is_some_and(|opened| found.last().seqno < opened.seqno) {
        return Err(format!("the recovery was answered with {opened:?}, but the ledger ends at {}", found.last()));
    }
    drop(found);
    let secrets = if is_open { &interrupted.secrets } else { &world.keys.secrets };
    let recovering = last.recover(disk.clone(), DIRECTORY, CHUNK, None).await.map_err(|why| why.to_string())?;
    last.complete(&recovering.replica, &latest(secrets)).await?;
    world.check(&recovering.replica.committed().state);
    recovering.replica.stop().await?;
    last.secrets = (*recovering.replica.secrets()).clone();
    world.check(last.open(disk, DIRECTORY, CHUNK).map_err(|why| why.to_string())?.state());
    Ok(is_open)
}

#[tokio::test]
async fn crash_at_any_recovery_operation_loses_nothing() {
    let mut world = World::new().await;
    world.stop().await;
    let whole = world.disk.copy();
    assert!(run(&world, &mut world.keys.successor(), &whole).await.is_some());
    let mut open = 0;
    let mut unfinished = 0;
    for operation in (0..whole.operations()).step_by(STRIDE as usize) {
        let disk = world.disk.copy();
        disk.fail_after(operation);
        let mut next = world.keys.successor();
        let opened = run(&world, &mut next, &disk).await;
        let step = whole.trace()[operation as usize].clone();
        for left in [disk.copy(), disk.copy().crash(operation), disk.copy().crash(operation + 1000)] {
            match survive(&world, &next, left, opened).await {
                Ok(true) => open += 1,
                Ok(false) => unfinished += 1,
                Err(why) => panic!("before operation {operation} ({step:?}): {why}"),
            }
        }
    }
    println!("{open} open, {unfinished} unfinished");
    assert!(open > 2 && unfinished > 10);
}
