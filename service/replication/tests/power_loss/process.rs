//! A single simulated process that starts, runs a script, and either stops cleanly or fails.

use std::{
    future::{Future, poll_fn},
    path::Path,
    pin::Pin,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use disk::{Disk, SimDisk};
use fastrand::Rng;
use kv::TxId;
use replication::{PendingTransaction, Replica, SlotPurpose, SubmitError};
use tokio::time::timeout;

use crate::{
    common::write,
    nonces::Nonces,
    seeds::text,
    service::{DIRECTORY, Service, value},
};

/// Maximum time to wait for any response.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Submits this many writes in one batch.
    Writes(u64),
    /// Submits a rekey in one batch with the given numbers of writes before and after it.
    Rekey(u64, u64),
    /// Submits a write that ends its chunk.
    EndChunk,
    /// Fetches the receipt for the last write.
    Receipt,
}

impl Step {
    /// Returns `count` random steps.
    pub(crate) fn any(random: &mut Rng, count: u64) -> Vec<Self> {
        let one = |random: &mut Rng| match random.u64(..10) {
            0 => Self::EndChunk,
            1 => Self::Rekey(random.u64(..2), random.u64(..3)),
            2 => Self::Receipt,
            3..=5 => Self::Writes(2 + random.u64(..4)),
            _ => Self::Writes(1),
        };
        (0..count).map(|_| one(random)).collect()
    }
}

#[derive(Debug)]
pub(crate) struct ProcessOutcome {
    /// Whether the process completed its script.
    pub(crate) finished: bool,
    /// The error, if the process stopped on its own or failed to start.
    pub(crate) stopped: Result<(), String>,
}

type SubmitResult = Result<TxId, SubmitError>;

impl Service {
    /// Starts a process on `disk` and runs it until the script ends or a disk error occurs. Returns an error if an
    /// invariant is violated.
    pub(crate) async fn run_process(
        &mut self,
        disk: &SimDisk,
        script: &[Step],
        nonces: &mut Nonces,
    ) -> Result<ProcessOutcome, String> {
        self.processes += 1;
        let processes = self.processes;
        let started = with_timeout(self.keys.start(Arc::new(disk.clone()), DIRECTORY, self.chunk_size)).await?;
        let replica = match started {
            Ok(replica) => replica,
            Err(why) => {
                nonces.record_disk(disk, &self.keys.secrets)?;
                return Ok(ProcessOutcome { finished: false, stopped: Err(why.to_string()) });
            }
        };
        if replica.view() <= self.view {
            return Err(format!("two processes ordered transactions in view {}", replica.view()));
        }
        self.view = replica.view();
        self.check_receipts(&replica, disk)?;
        let mut finished = true;
        for (number, step) in script.iter().enumerate() {
            let failed = must_stop(disk);
            let before = self.acknowledged_count();
            finished = self.step(&replica, *step, &format!("{processes}-{number}")).await?;
            settle(&replica, disk).await?;
            if failed && self.acknowledged_count() > before {
                return Err(format!("{step:?} was answered after the disk had failed"));
            }
            if !finished {
                break;
            }
        }
        self.seen = replica.committed().state.tx_id();
        self.check_receipts(&replica, disk)?;
        let stopped = with_timeout(replica.stop()).await?;
        let secrets = replica.secrets();
        nonces.record_disk(disk, &secrets)?;
        if finished {
            self.keys.secrets = (*secrets).clone();
        }
        Ok(ProcessOutcome { finished, stopped })
    }

    async fn step(&mut self, replica: &Replica, step: Step, name: &str) -> Result<bool, String> {
        match step {
            Step::Writes(count) => {
                let keys: Vec<_> = (0..count).map(|part| format!("{name}-{part}")).collect();
                self.batch(replica, &keys, None, &[]).await
            }
            Step::Rekey(before, after) => {
                let keys = |when, count| (0..count).map(|part| format!("{name}-{when}-{part}")).collect::<Vec<_>>();
                let rekey = self.keys.rekey(replica);
                self.batch(replica, &keys("before", before), Some(rekey), &keys("after", after)).await
            }
            Step::EndChunk => {
                let transaction = self.write(replica, name).with_chunk_after();
                let answers = batch(replica, vec![transaction]).await?;
                self.record_results(&[name.to_owned()], &answers)
            }
            Step::Receipt => {
                if let Some(tx_id) = self.writes.values().max().copied() {
                    // Fetching a receipt reads from the disk, which may fail.
                    self.receipts.extend(replica.receipt(tx_id).ok().map(|receipt| (tx_id, receipt)));
                }
                Ok(true)
            }
        }
    }

    fn write(&mut self, replica: &Replica, key: &str) -> PendingTransaction {
        self.submitted.insert(key.to_owned());
        write(replica.committed().state.clone(), key, &value(key))
    }

    async fn batch(
        &mut self,
        replica: &Replica,
        before: &[String],
        rekey: Option<PendingTransaction>,
        after: &[String],
    ) -> Result<bool, String> {
        let mut transactions: Vec<_> = before.iter().map(|key| self.write(replica, key)).collect();
        let rekeys = usize::from(rekey.is_some());
        transactions.extend(rekey);
        transactions.extend(after.iter().map(|key| self.write(replica, key)));
        let answers = batch(replica, transactions).await?;
        let (first, rest) = answers.split_at(before.len());
        let (rekeyed, last) = rest.split_at(rekeys);
        let mut all = self.record_results(before, first)?;
        for answer in rekeyed {
            match answer {
                Ok(tx_id) => self.rekeys.push(*tx_id),
                Err(SubmitError::Stopping) => all = false,
                Err(why) => return Err(format!("a rekey was refused: {why}")),
            }
        }
        Ok(self.record_results(after, last)? && all)
    }

    /// Records the acknowledged writes, and returns whether all writes were acknowledged.
    fn record_results(&mut self, keys: &[String], answers: &[SubmitResult]) -> Result<bool, String> {
        let mut all = true;
        for (key, answer) in keys.iter().zip(answers) {
            match answer {
                Ok(tx_id) => {
                    self.writes.insert(key.clone(), *tx_id);
                }
                Err(SubmitError::Stopping) => all = false,
                Err(why) => return Err(format!("{key} was refused: {why}")),
            }
        }
        Ok(all)
    }
}

/// Returns whether a disk operation that is required for acknowledging transactions has failed. Failed reads and
/// failures on index files or snapshots do not count.
pub(crate) fn must_stop(disk: &SimDisk) -> bool {
    let beside = |path: &Path| ["/index", "/snapshots"].iter().any(|part| path.to_string_lossy().contains(part));
    let failures = disk.failures();
    let dead = disk.exists("/".as_ref()).is_err();
    dead || failures.iter().any(|(action, path)| *action != "read" && !beside(path))
}

/// Returns whether an injected fault has occurred.
pub(crate) fn has_failed(disk: &SimDisk) -> bool {
    !disk.failures().is_empty() || disk.exists("/".as_ref()).is_err()
}

/// Submits all transactions in one batch, by queueing them while holding an exclusive slot.
async fn batch(replica: &Replica, transactions: Vec<PendingTransaction>) -> Result<Vec<SubmitResult>, String> {
    let slot = with_timeout(replica.exclusive_slot(SlotPurpose::Governance, TIMEOUT)).await?;
    let mut waiting: Vec<Pin<Box<dyn Future<Output = SubmitResult>>>> = Vec::new();
    let mut answers = Vec::new();
    for transaction in transactions {
        waiting.push(Box::pin(replica.submit(transaction)));
        let last = waiting.last_mut().unwrap();
        answers.push(poll_fn(|context| Poll::Ready(last.as_mut().poll(context))).await);
    }
    drop(slot);
    let mut all = Vec::new();
    for (future, answer) in waiting.into_iter().zip(answers) {
        all.push(match answer {
            Poll::Ready(answer) => answer,
            Poll::Pending => with_timeout(future).await?,
        });
    }
    Ok(all)
}

/// Waits until observable background activity has stopped, so that a seed usually repeats the same disk operations in
/// the same order.
async fn settle(replica: &Replica, disk: &SimDisk) -> Result<(), String> {
    let mut quiet = 0;
    let mut operations = disk.operations();
    while quiet < 3 {
        drop(with_timeout(replica.exclusive_slot(SlotPurpose::Governance, TIMEOUT)).await?);
        let now = disk.operations();
        quiet = if now == operations { quiet + 1 } else { 0 };
        operations = now;
    }
    Ok(())
}

async fn with_timeout<T>(work: impl Future<Output = T>) -> Result<T, String> {
    timeout(TIMEOUT, work).await.map_err(|_| text("a request was never answered"))
}
