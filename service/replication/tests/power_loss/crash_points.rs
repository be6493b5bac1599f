//! Injects a crash at every disk operation of two processes, the first of which creates a service and the second of
//! which restarts it.

use std::{collections::BTreeSet, sync::LazyLock};

use fastrand::Rng;

use crate::{
    nonces::Nonces,
    process::Step,
    seeds::{are_selected, block_on, run_seeds},
    simulation::{Simulation, Summary, SyncFault},
};

/// A chunk size in bytes that is large enough that chunks end only at the `EndChunk` steps in `SCRIPT`, which keeps the
/// disk operations reproducible.
const CHUNK: u64 = 1 << 20;
/// Number of random crash outcomes to test for each operation.
const OUTCOMES_PER_CRASH: u64 = 3;

/// A script that covers everything a process does: single- and multi-transaction batches, rekeys, chunk completion and,
/// from the second chunk onwards, deletion of Raft log segments.
pub(crate) const SCRIPT: [Step; 16] = [
    Step::Writes(1),
    Step::Writes(3),
    Step::Receipt,
    Step::Rekey(1, 2),
    Step::EndChunk,
    Step::Writes(4),
    Step::Writes(1),
    Step::Rekey(0, 0),
    Step::Writes(3),
    Step::EndChunk,
    Step::Writes(4),
    Step::Receipt,
    Step::Rekey(1, 0),
    Step::Writes(2),
    Step::EndChunk,
    Step::Writes(1),
];

/// The state of a simulation just before a process starts.
pub(crate) struct Scenario {
    simulation: Simulation,
    /// The disk operations that the process performs when nothing fails.
    pub(crate) trace: Vec<(&'static str, std::path::PathBuf)>,
}

impl Scenario {
    /// Creates the scenario for a process that starts after `processes` previous processes.
    fn new(processes: usize) -> Self {
        let mut simulation = Simulation::new(CHUNK, SyncFault::None);
        let mut trace = Vec::new();
        for number in 0..=processes {
            let next = simulation.copy();
            block_on(simulation.service.run_process(&simulation.disk, &SCRIPT, &mut simulation.nonces)).unwrap();
            trace = simulation.disk.trace();
            simulation.disk = simulation.disk.restart();
            if number == processes {
                simulation = next;
            }
        }
        Self { simulation, trace }
    }

    /// Returns a copy of the simulation as it is just before the process starts.
    pub(crate) fn begin(&self) -> Simulation {
        self.simulation.copy()
    }
}

/// The two scenarios, which create and restart a service.
pub(crate) static SCENARIOS: LazyLock<[Scenario; 2]> = LazyLock::new(|| [Scenario::new(0), Scenario::new(1)]);

/// Number of disk operations between the crash points of consecutive seeds, so that even a few seeds are spread across
/// the simulated process's whole run.
const STRIDE: u64 = 101;

/// Returns the total number of disk operations, which is the number of seeds needed to cover each operation once.
pub(crate) fn operations() -> u64 {
    SCENARIOS.iter().map(|scenario| scenario.trace.len() as u64).sum()
}

/// Maps a seed to a scenario and the index of the operation at which to crash.
pub(crate) fn crash_point_of(seed: u64) -> (&'static Scenario, u64) {
    let [creating, restarting] = &*SCENARIOS;
    let operation = seed * STRIDE % operations();
    match operation.checked_sub(creating.trace.len() as u64) {
        None => (creating, operation),
        Some(operation) => (restarting, operation),
    }
}

/// Crashes the simulated process just before the disk operation that `seed` selects. Then restarts from the surviving
/// data, with a few more crashes, and checks that no acknowledged transaction is lost.
pub(crate) fn crash_point(seed: u64, sync_fault: SyncFault) -> Result<Summary, String> {
    let (scenario, operation) = crash_point_of(seed);
    let simulation = scenario.begin();
    let mut sum = Summary::default();
    block_on(async {
        let Simulation { disk, mut service, mut nonces, .. } = simulation;
        sync_fault.apply(&disk);
        disk.fail_after(operation);
        let end = service.run_process(&disk, &SCRIPT, &mut nonces).await?;
        if end.finished {
            // The process finished without reaching the selected disk operation. Signature lengths vary, so a Raft log
            // segment can fill up slightly later than in the run in which the operations were counted.
            return Ok(sum);
        }
        for survival in 0..OUTCOMES_PER_CRASH {
            let mut random = Rng::with_seed(seed * OUTCOMES_PER_CRASH + survival);
            let left = if survival == 0 { disk.copy() } else { disk.copy().crash(random.u64(..)) };
            sum += survive(
                Simulation { disk: left, service: service.copy(), nonces: std::mem::take(&mut nonces), crashes: 1 },
                &mut random,
                &mut nonces,
            )
            .await
            .map_err(|why| {
                format!(
                    "before operation {operation} ({:?}), survival {survival}: {why}",
                    scenario.trace[operation as usize]
                )
            })?;
        }
        Ok(sum)
    })
}

/// Checks that the disk still contains all acknowledged transactions after a crash, and then restarts the service with
/// further crashes. The last restart must succeed.
async fn survive(mut simulation: Simulation, random: &mut Rng, nonces: &mut Nonces) -> Result<Summary, String> {
    simulation.service.check(&simulation.disk)?;
    for _ in 0..random.u64(..3) {
        simulation.disk.fail_after(random.u64(..50));
        let script = Step::any(random, 5);
        simulation.run_process(&script, random).await?;
    }
    simulation.end_with(nonces).await
}

/// Kills a process between a rename and the directory sync, runs another process, and then cuts the power. Unless the
/// second process syncs the directory, the rename could be lost although that process relied on it.
pub(crate) fn killed_after_rename(seed: u64, sync_fault: SyncFault) -> Result<Summary, String> {
    let scenario = &SCENARIOS[(seed % 2) as usize];
    let is_name = |what: &str| what.starts_with("name of a ") && what != "name of a directory";
    let places: Vec<_> = (0_u64..).zip(&scenario.trace).filter(|(_, (what, _))| is_name(what)).collect();
    let operation = places[(seed / 2) as usize % places.len()].0;
    let mut simulation = scenario.begin();
    sync_fault.apply(&simulation.disk);
    block_on(async {
        simulation.disk.fail_after(operation);
        simulation.service.run_process(&simulation.disk, &SCRIPT, &mut simulation.nonces).await?;
        simulation.disk = simulation.disk.restart();
        let script = [Step::Writes(1), Step::Writes(2)].into_iter().take((seed % 5 / 2) as usize).collect::<Vec<_>>();
        simulation.service.run_process(&simulation.disk, &script, &mut simulation.nonces).await?;
        simulation.disk = simulation.disk.crash(seed);
        simulation.service.check(&simulation.disk)?;
        simulation.end().await
    })
}

#[test]
fn renames_seen_by_a_restart_are_durable() {
    println!(
        "{:?}",
        run_seeds("renames_seen_by_a_restart_are_durable", 20, |seed| killed_after_rename(seed, SyncFault::None))
    );
}

/// Returns the kinds of operations in a trace.
fn kinds(trace: &[(&'static str, std::path::PathBuf)]) -> BTreeSet<&'static str> {
    trace.iter().map(|(action, _)| *action).collect()
}

#[test]
#[ignore = "slow"]
fn a_crash_at_any_operation_loses_no_acknowledged_transaction() {
    let [creating, restarting] = &*SCENARIOS;
    let first = kinds(&creating.trace);
    let second = kinds(&restarting.trace);
    println!("{} and {} operations: {first:?}", creating.trace.len(), restarting.trace.len());
    for kind in ["create", "write to", "rename", "remove", "name of a complete chunk", "frame of the raft log"] {
        assert!(first.contains(kind) && second.contains(kind), "the script has no `{kind}`");
    }
    assert!(!operations().is_multiple_of(STRIDE), "the seeds cover every operation");
    let seeds = operations() / 10;
    let done = run_seeds("a_crash_at_any_operation_loses_no_acknowledged_transaction", seeds, |seed| {
        crash_point(seed, SyncFault::None)
    });
    println!("{done:?}");
    assert!(are_selected() || done.crashes * 10 > seeds * OUTCOMES_PER_CRASH * 9);
}
