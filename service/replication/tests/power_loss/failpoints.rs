//! Enables failpoints and omits or delays syncs, and checks that each fault is detected by one of the default seeds.

use std::collections::BTreeSet;

use replication::failpoints::Failpoint;

use crate::{
    crash_points::{SCENARIOS, crash_point, killed_after_rename},
    io_errors::failed_operation,
    seeds::{are_selected, find_failing, sample_step},
    simulation::{SyncFault, random_simulation},
};

/// Default number of seeds to run when no fault is injected.
pub(crate) const SEEDS: u64 = 800;

/// Failpoints that can be detected with a single node.
const FAILPOINTS: [Failpoint; 13] = [
    Failpoint::AcknowledgedBeforeDurable,
    Failpoint::ValidFrameTruncated,
    Failpoint::TornFrameAccepted,
    Failpoint::TornFrameNotErased,
    Failpoint::LedgerSecretReused,
    Failpoint::CheckpointBeforeChunk,
    Failpoint::CheckpointNotWritten,
    Failpoint::LogPurgedBeforeChunk,
    Failpoint::SegmentRenamedBeforeSync,
    Failpoint::OpenChunkTrusted,
    Failpoint::VoteNotPersisted,
    Failpoint::FailedSyncIgnored,
    Failpoint::FailedWriteIgnored,
];

/// Syncs that must complete before the next disk operation, not just before the next response.
const ORDERED_SYNCS: [&str; 4] = [
    "entries and positions of a complete chunk",
    "new segment of the raft log",
    "content of a replaced file",
    "frame of the raft log",
];

/// Runs each test in turn until one detects the fault, and prints how many seeds that took.
fn look_for(what: &str, tests: [Search<'_>; 3], missed: &mut Vec<String>) {
    for (test, seeds, run) in tests {
        if let Some((seed, why)) = run(seeds) {
            println!("{what}: detected {test} by seed number {}: {why:.120}", seed + 1);
            return;
        }
    }
    missed.push(what.to_owned());
}

type FailingSeed = Option<(u64, String)>;
/// A test's name, its number of seeds, and the function that searches those seeds.
type Search<'a> = (&'a str, u64, &'a dyn Fn(u64) -> FailingSeed);

#[test]
#[ignore = "slow"]
fn enabled_failpoints_are_detected() {
    let mut missed = Vec::new();
    for failpoint in FAILPOINTS.into_iter().step_by(sample_step(4)) {
        let by_seed = |seeds| find_failing(Some(failpoint), seeds, |seed| random_simulation(seed, SyncFault::None));
        let everywhere = |seeds| find_failing(Some(failpoint), seeds, |seed| crash_point(seed, SyncFault::None));
        let by_error = |seeds| find_failing(Some(failpoint), seeds, failed_operation);
        let tests: [(_, _, &dyn Fn(u64) -> FailingSeed); 3] =
            [("by seed", SEEDS, &by_seed), ("everywhere", 330, &everywhere), ("by error", 990, &by_error)];
        look_for(&format!("{failpoint:?}"), tests, &mut missed);
    }
    assert!(missed.is_empty(), "not detected: {missed:?}");
}

#[test]
fn every_sync_is_necessary_and_in_order() {
    let others = ["create", "write to", "rename", "remove", "resize"];
    let all = SCENARIOS.iter().flat_map(|scenario| &scenario.trace).map(|(action, _)| *action);
    let syncs: BTreeSet<_> = all.filter(|action| !others.contains(action)).collect();
    let omitted = syncs.into_iter().map(|what| ("omitted", what, SyncFault::Omitted(what)));
    let delayed = ORDERED_SYNCS.into_iter().map(|what| ("delayed", what, SyncFault::Delayed(what)));
    let mut missed = Vec::new();
    // Unless seeds are selected explicitly, only omit or delay the sync of Raft log frames. Faults in the other syncs
    // need thousands of seeds to detect.
    let is_quick = |what: &str| what == "frame of the raft log";
    for (how, what, sync_fault) in omitted.chain(delayed).filter(|(_, what, _)| are_selected() || is_quick(what)) {
        let killed = |seeds| find_failing(None, seeds, |seed| killed_after_rename(seed, sync_fault));
        let by_seed = |seeds| find_failing(None, seeds, |seed| random_simulation(seed, sync_fault));
        let everywhere = |seeds| find_failing(None, seeds, |seed| crash_point(seed, sync_fault));
        let tests: [(_, _, &dyn Fn(u64) -> FailingSeed); 3] =
            [("after a rename", 200, &killed), ("by seed", SEEDS, &by_seed), ("everywhere", 4000, &everywhere)];
        look_for(&format!("{how}: {what}"), tests, &mut missed);
    }
    assert!(missed.is_empty(), "not detected: {missed:?}");
}
