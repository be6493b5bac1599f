//! Simulates a service across processes and power losses, with checks after each.

use std::{path::Path, sync::LazyLock};

use disk::{Disk, DiskFault, SimDisk};
use fastrand::Rng;

use crate::{
    common::Keys,
    nonces::Nonces,
    process::{Step, has_failed},
    seeds::{block_on, one_in},
    service::Service,
};

/// The service keys, which all seeds share because generating them takes longer than a simulation.
pub(crate) static KEYS: LazyLock<Keys> = LazyLock::new(Keys::new);

/// Counts of simulated events, which show that a test exercised what it was meant to.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Summary {
    pub(crate) processes: u64,
    pub(crate) crashes: u64,
    pub(crate) answered: u64,
    pub(crate) rekeys: u64,
    pub(crate) receipts: u64,
}

impl std::ops::AddAssign for Summary {
    fn add_assign(&mut self, more: Self) {
        self.processes += more.processes;
        self.crashes += more.crashes;
        self.answered += more.answered;
        self.rekeys += more.rekeys;
        self.receipts += more.receipts;
    }
}

/// A missing or misplaced sync, simulated by the disk.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SyncFault {
    None,
    /// The sync with this label is skipped.
    Omitted(&'static str),
    /// The sync with this label takes effect only after the next operation.
    Delayed(&'static str),
}

impl SyncFault {
    pub(crate) fn apply(self, disk: &SimDisk) {
        match self {
            Self::None => {}
            Self::Omitted(what) => disk.ignore_syncs(what),
            Self::Delayed(what) => disk.delay_syncs(what, 1),
        }
    }
}

/// Creates a disk with a directory for the service.
pub(crate) fn new_disk(sync_fault: SyncFault) -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir(Path::new("/node")).unwrap();
    disk.sync_dir(Path::new("/"), "test").unwrap();
    sync_fault.apply(&disk);
    // Restart the disk to reset its operation count, so that the setup above is not counted.
    disk.restart()
}

/// A simulated disk, the service that runs on it, and all ciphertexts produced so far.
pub(crate) struct Simulation {
    pub(crate) disk: SimDisk,
    pub(crate) service: Service,
    pub(crate) nonces: Nonces,
    pub(crate) crashes: u64,
}

impl Simulation {
    pub(crate) fn new(chunk_size: u64, sync_fault: SyncFault) -> Self {
        let service = Service::new(&KEYS, chunk_size);
        Self { disk: new_disk(sync_fault), service, nonces: Nonces::default(), crashes: 0 }
    }

    /// Copies the simulation, including its recorded ciphertexts.
    pub(crate) fn copy(&self) -> Self {
        let disk = self.disk.copy();
        let service = self.service.copy();
        Self { disk, service, nonces: self.nonces.clone(), crashes: self.crashes }
    }

    /// Runs one process, ends it with a power loss or a kill, and checks the acknowledged transactions.
    pub(crate) async fn run_process(&mut self, script: &[Step], random: &mut Rng) -> Result<(), String> {
        let end = self.service.run_process(&self.disk, script, &mut self.nonces).await?;
        if !end.finished && !has_failed(&self.disk) {
            return Err(format!("a process on a good disk ended: {:?}", end.stopped));
        }
        let killed = one_in(random, 4) && !self.disk.is_read_only();
        self.disk = if killed { self.disk.restart() } else { self.disk.crash(random.u64(..)) };
        self.crashes += 1;
        self.service.check(&self.disk)?;
        // Everything that a restarted process builds on must be durable, even if that process then loses power.
        if killed && one_in(random, 2) {
            self.service.run_process(&self.disk, &[], &mut self.nonces).await?;
            self.disk = self.disk.crash(random.u64(..));
            self.service.check(&self.disk)?;
        }
        Ok(())
    }

    /// Continues the service on a copy of the disk, as a malicious host could.
    pub(crate) async fn fork(&mut self, random: &mut Rng) -> Result<(), String> {
        let disk = self.disk.copy();
        let mut service = self.service.copy();
        service.run_process(&disk, &[Step::Writes(1), Step::Writes(2)], &mut self.nonces).await?;
        service.check(&disk.crash(random.u64(..)))?;
        Ok(())
    }

    /// Runs a final process on a healthy disk. The process must be able to write, and the ledger must verify.
    pub(crate) async fn end(self) -> Result<Summary, String> {
        self.end_with(&mut Nonces::default()).await
    }

    /// Like [`Self::end`], but also stores the recorded ciphertexts in `nonces`.
    pub(crate) async fn end_with(mut self, nonces: &mut Nonces) -> Result<Summary, String> {
        let last = [Step::Writes(2), Step::Rekey(1, 1), Step::EndChunk, Step::Writes(1), Step::Receipt];
        let end = self.service.run_process(&self.disk, &last, &mut self.nonces).await?;
        if !end.finished || end.stopped.is_err() {
            return Err(format!("a process on a good disk ended: {:?}", end.stopped));
        }
        self.service.verify(&self.disk)?;
        self.service.check(&self.disk.restart())?;
        *nonces = self.nonces;
        Ok(Summary {
            processes: self.service.processes,
            crashes: self.crashes,
            answered: self.service.acknowledged_count() as u64,
            rekeys: self.service.rekeys.len() as u64,
            receipts: self.service.receipts.len() as u64,
        })
    }
}

/// Runs a random simulation in which the seed determines the operations, the crashes and which data survives.
pub(crate) fn random_simulation(seed: u64, sync_fault: SyncFault) -> Result<Summary, String> {
    let mut random = Rng::with_seed(seed);
    let mut simulation = Simulation::new(2_000 + random.u64(..12_000), sync_fault);
    block_on(async {
        for _ in 0..1 + random.u64(..4) {
            let count = 4 + random.u64(..16);
            let script = Step::any(&mut random, count);
            let operations = if one_in(&mut random, 4) { 40 } else { 20 * count };
            match random.u64(..8) {
                0 => simulation.disk.fail_operation(random.u64(..operations), DiskFault::InputOutput),
                1 => simulation.disk.fail_sync_after(random.u64(..operations / 3)),
                _ => simulation.disk.fail_after(random.u64(..operations)),
            }
            simulation.run_process(&script, &mut random).await?;
            if one_in(&mut random, 8) {
                simulation.fork(&mut random).await?;
            }
        }
        simulation.end().await
    })
}
