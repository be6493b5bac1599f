//! Simulates power loss at every disk operation while a service is created and restarted. Covers keys, secrets, the
//! Raft log, chunks, snapshots and index files.

use std::sync::LazyLock;

use disk::SimDisk;

use super::simulated::{Clients, Node, SimulatedProcessFailure, Write, for_all, one_in};

/// Number of random disk states that are tried for each power loss.
const OUTCOMES_PER_CRASH: u64 = 3;

const FIRST: [Write; 3] = [("a", |write| write), ("b", |write| write.with_snapshot()), ("c", |write| write)];
const SECOND: [Write; 3] = [("d", |write| write.with_chunk_after()), ("e", |write| write), ("f", |write| write)];

static NODE: LazyLock<Node> = LazyLock::new(Node::new);

/// A power loss scenario for one run of a node: the disk and the clients before the run, the writes to perform, and the
/// number of disk operations that the run takes.
struct Scene {
    disk: SimDisk,
    clients: Clients,
    writes: &'static [Write],
    operations: u64,
}

/// Returns three scenes: creating a service, restarting from a snapshot, and restarting a second time.
fn scenes() -> Vec<Scene> {
    let mut disk = SimDisk::new();
    let mut clients = Clients::default();
    let mut scenes = Vec::new();
    for writes in [&FIRST[..], &SECOND[..], &[]] {
        let before = (disk.copy(), clients.clone());
        NODE.run_process(&disk, &mut clients, writes).unwrap();
        scenes.push(Scene { disk: before.0, clients: before.1, writes, operations: disk.operations() });
        disk = disk.restart();
    }
    scenes
}

/// Simulates a power loss before the given disk operation, and possibly another during the next start. Returns an error
/// that describes any failure.
fn crash(scene: &Scene, operation: u64, omitted: Option<&'static str>) -> Result<(), String> {
    let disk = scene.disk.copy();
    let mut clients = scene.clients.clone();
    omitted.into_iter().for_each(|what| disk.ignore_syncs(what));
    disk.fail_after(operation);
    let told = |end: Result<(), SimulatedProcessFailure>| match end {
        Err(SimulatedProcessFailure::Lost(what)) => Err(format!("before operation {operation}: {what}")),
        other => Ok(other),
    };
    let _ = told(NODE.run_process(&disk, &mut clients, scene.writes))?;
    for seed in operation * OUTCOMES_PER_CRASH..(operation + 1) * OUTCOMES_PER_CRASH {
        let mut clients = clients.clone();
        let killed = seed.is_multiple_of(OUTCOMES_PER_CRASH);
        let left = if killed { disk.copy() } else { disk.copy().crash(seed) };
        left.fail_after(seed * 7 % 90);
        let _ = told(NODE.run_process(&left, &mut clients, &[]))?;
        let left = left.crash(seed);
        if let Err(SimulatedProcessFailure::Stopped(why)) =
            told(NODE.run_process(&left, &mut clients, &[("last", |write| write)]))?
        {
            return Err(format!("before operation {operation}, seed {seed}: a good disk is refused: {why}"));
        }
    }
    Ok(())
}

/// Returns every pair of scene and disk operation.
fn places(scenes: &[Scene]) -> Vec<(&Scene, u64)> {
    scenes.iter().flat_map(|scene| (0..scene.operations).map(move |at| (scene, at))).collect()
}

#[test]
fn startup_survives_power_loss_at_every_disk_operation() {
    let scenes = scenes();
    let all = places(&scenes);
    assert!(all.len() > 150, "{} operations", all.len());
    let tried: Vec<_> = all.iter().step_by(one_in(20)).collect();
    let wrong: Vec<_> =
        for_all(&tried, |(scene, at)| crash(scene, *at, None)).into_iter().filter_map(Result::err).collect();
    assert!(wrong.is_empty(), "{} of {}: {wrong:#?}", wrong.len(), tried.len());
}

#[test]
fn every_sync_during_startup_is_necessary() {
    let scenes = scenes();
    let mut all = places(&scenes);
    // Try the last disk operations of each run first, because the later the power fails, the more likely it is that a
    // missing sync loses data.
    all.sort_by_key(|(scene, at)| scene.operations - at);
    for what in ["content of a replaced file", "name of a replaced file", "name of a directory above the ledger"] {
        let is_noticed = all
            .chunks(4)
            .any(|some| for_all(some, |(scene, at)| crash(scene, *at, Some(what)).is_err()).contains(&true));
        assert!(is_noticed, "nothing notices when this is left out: {what}");
    }
}
