//! Checks that after an I/O error, clients are notified, the process stops and reports the reason, and the next process
//! has lost nothing.

use disk::{DiskFault, SimDisk};
use fastrand::Rng;

use crate::{
    common::write,
    crash_points::{SCENARIOS, SCRIPT, crash_point_of, operations},
    process::{has_failed, must_stop},
    seeds::{block_on, run_seeds},
    service::DIRECTORY,
    simulation::{Simulation, Summary},
};

const FAULTS: [DiskFault; 3] = [DiskFault::InputOutput, DiskFault::ShortWrite, DiskFault::NoSpace];

/// Runs a process in which a single disk operation fails.
pub(crate) fn failed_operation(seed: u64) -> Result<Summary, String> {
    // Once the seeds have covered every disk operation, the next pass shifts to the next kind of fault, so that every
    // operation is tried with every fault.
    let fault = FAULTS[((seed % operations() + seed / operations()) % 3) as usize];
    let (scenario, operation) = crash_point_of(seed);
    let named =
        |why: String| format!("{fault:?} at operation {operation}, {:?}: {why}", scenario.trace[operation as usize]);
    let simulation = scenario.begin();
    simulation.disk.fail_operation(operation, fault);
    block_on(run(simulation, fault, &mut Rng::with_seed(seed))).map_err(named)
}

async fn run(simulation: Simulation, fault: DiskFault, random: &mut Rng) -> Result<Summary, String> {
    let Simulation { disk, mut service, mut nonces, .. } = simulation;
    let end = service.run_process(&disk, &SCRIPT, &mut nonces).await?;
    let failures = disk.failures();
    let stops = must_stop(&disk);
    match &end.stopped {
        Ok(()) if stops => return Err(format!("the process went on after {failures:?}")),
        Err(why) if !stops => {
            return Err(format!("the process stopped though {failures:?} is not a reason to stop: {why}"));
        }
        Err(why) if !mentions_injected_fault(why) => return Err(format!("the reason does not say what failed: {why}")),
        _ => {}
    }
    let mut done = Summary::default();
    let killed = (!disk.is_read_only()).then(|| disk.copy());
    for left in killed.into_iter().chain([disk.copy().crash(random.u64(..))]) {
        if fault == DiskFault::NoSpace {
            start_without_space(&service, &left)?;
        }
        service.check(&left)?;
        let service = service.copy();
        let nonces = nonces.clone();
        done += Simulation { disk: left, service, nonces, crashes: 1 }.end().await?;
    }
    Ok(done)
}

fn mentions_injected_fault(why: &str) -> bool {
    let why = why.to_lowercase();
    ["injected by the test", "no space", "storage"].iter().any(|text| why.contains(text)) && why.contains(DIRECTORY)
}

/// Checks that startup on a full disk causes no damage, although it may fail.
fn start_without_space(service: &crate::service::Service, disk: &SimDisk) -> Result<(), String> {
    let full = disk.copy();
    if let Err(why) = service.keys.open(std::sync::Arc::new(full.clone()), DIRECTORY, service.chunk_size) {
        let why = why.to_string();
        if !mentions_injected_fault(&why) {
            return Err(format!("the refusal on a full disk does not say so: {why}"));
        }
    }
    full.clear_no_space();
    service.check(&full.restart())?;
    disk.clear_no_space();
    Ok(())
}

/// An upper bound on the number of disk reads during startup, from which a seed selects the read that fails. The value
/// is prime so that even a few seeds are spread across the whole startup.
const READS: u64 = 41;

/// Fails a single disk read. Startup must report the error and succeed on the next attempt.
fn failed_read(seed: u64) -> Result<Summary, String> {
    let simulation = SCENARIOS[1].begin();
    simulation.disk.fail_read_after(seed * 18 % READS);
    let Simulation { disk, mut service, mut nonces, .. } = simulation;
    block_on(async {
        let end = service.run_process(&disk, &SCRIPT, &mut nonces).await?;
        match (end.stopped, has_failed(&disk)) {
            (Err(why), true) if why.contains("injected by the test") => {}
            (Ok(()), _) => {}
            (Err(why), _) => return Err(format!("the process ended: {why}")),
        }
        let disk = disk.restart();
        service.check(&disk)?;
        Simulation { disk, service, nonces, crashes: 1 }.end().await
    })
}

#[test]
#[ignore = "slow"]
fn an_io_error_at_any_operation_is_reported_and_recoverable() {
    println!(
        "{:?}",
        run_seeds("an_io_error_at_any_operation_is_reported_and_recoverable", operations() / 10, failed_operation)
    );
}

#[test]
fn an_io_error_at_any_read_is_recoverable() {
    println!("{:?}", run_seeds("an_io_error_at_any_read_is_recoverable", 16, failed_read));
}

/// The Raft log is purged after the response has been sent, so an error during the purge must be detected without any
/// further requests.
#[test]
fn idle_process_stops_after_disk_error() {
    let scenario = &SCENARIOS[0];
    let is_removal = |(what, path): &&(&str, std::path::PathBuf)| {
        *what == "remove" && path.ends_with("segment-0000000000000001.log")
    };
    let (operation, _) = (0..).zip(&scenario.trace).find(|(_, operation)| is_removal(operation)).unwrap();
    let simulation = scenario.begin();
    simulation.disk.fail_operation(operation, DiskFault::InputOutput);
    let why = block_on(async {
        let mut keys = simulation.service.keys.copy();
        let replica = keys.start(std::sync::Arc::new(simulation.disk.clone()), DIRECTORY, 1).await.unwrap();
        for number in 0..40 {
            let transaction = write(replica.committed().state.clone(), &format!("{number}"), b"value");
            if replica.submit(transaction).await.is_err() || has_failed(&simulation.disk) {
                break;
            }
        }
        tokio::time::timeout(std::time::Duration::from_secs(10), replica.stopped()).await.unwrap().unwrap_err()
    });
    assert!(mentions_injected_fault(&why), "{why}");
}
