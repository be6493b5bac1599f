use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use crypto::AesKey;
use governance::service;
use kv::{State, Tx};
use parking_lot::Mutex;
use protocol::api::ServiceStatus;
use replication::{PrivateTables, ReplicationError};
use tokio::{
    sync::oneshot,
    time::{MissedTickBehavior, interval_at, sleep},
};

use super::{
    decider::Decider,
    decisions::{CompleteDecision, SkipVote, blocking},
};
use crate::execute::executor::{Executor, Retries};

/// Delay before retrying after a failure to read the private tables.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Interval between progress log messages.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Progress of reading the private tables. `done` is the seqno of the last transaction read, and `total` is the seqno
/// of the last transaction to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReadProgress {
    pub(crate) done: u64,
    pub(crate) total: u64,
}

/// Completes a disaster recovery. Reads the previous service's private tables with the ledger secret reconstructed from
/// the members' shares, then opens the service.
pub(crate) struct PrivateTablesReader {
    executor: Executor,
    decider: Arc<Decider>,
    /// While a read is in progress, holds the last seqno to read and the last seqno read so far.
    progress: Mutex<Option<(u64, Arc<AtomicU64>)>>,
}

/// Returns the seqno of the previous service's last transaction, which immediately precedes the first transaction of
/// the recovery.
fn last_before_recovery(state: State) -> governance::Result<u64> {
    let first = governance::recovery::creation_tx_id(&service::record(&mut Tx::new(state))?)?;
    Ok(first.seqno.saturating_sub(1))
}

impl PrivateTablesReader {
    pub(super) fn new(executor: Executor, decider: Arc<Decider>) -> Self {
        Self { executor, decider, progress: Mutex::default() }
    }

    /// Returns the progress of reading the private tables, or `None` if they are not being read.
    pub(crate) fn progress(&self) -> Option<ReadProgress> {
        let progress = self.progress.lock();
        progress.as_ref().map(|(total, done)| ReadProgress { done: done.load(Relaxed), total: *total })
    }

    fn set_progress(&self, progress: Option<(u64, Arc<AtomicU64>)>) {
        *self.progress.lock() = progress;
    }

    /// Reads the private tables and opens the service. Failures are logged and retried, because the members would have
    /// to resubmit their shares after a restart. Returns early if the node stops.
    pub(crate) async fn run(&self, ledger_secret: AesKey) {
        let last = match last_before_recovery(self.executor.state()) {
            Ok(last) => last,
            Err(why) => return tracing::error!(%why, "the recovery cannot be completed; the service remains closed"),
        };
        let done = Arc::new(AtomicU64::new(0));
        self.set_progress(Some((last, done.clone())));
        tracing::info!(last, "obtained the previous ledger secret; reading the private tables");
        let mut is_adopted = false;
        while let Err(why) = self.attempt(&ledger_secret, (last, &done), &mut is_adopted).await {
            tracing::error!(
                %why,
                retry_in = ?RETRY_PAUSE,
                "failed to read the private tables; the service remains closed"
            );
            tokio::select! {
                () = sleep(RETRY_PAUSE) => {}
                _ = self.executor.replica().stopped() => return,
            }
        }
        self.set_progress(None);
        tracing::info!("recovery is complete; the service is open");
    }

    async fn attempt(
        &self,
        ledger_secret: &AesKey,
        progress: (u64, &Arc<AtomicU64>),
        is_adopted: &mut bool,
    ) -> Result<(), String> {
        let replica = self.executor.replica();
        // The service may already be open, if a previous attempt to complete the recovery timed out but its transaction
        // was still committed.
        let status = service::status(&mut Tx::new(replica.state()));
        if status == Ok(ServiceStatus::Open) {
            return Ok(());
        }
        if status == Ok(ServiceStatus::Recovering) {
            self.executor.execute(Retries::HANDLER, SkipVote).await.map_err(|why| why.message)?;
        }
        if !*is_adopted {
            let private = self.read(ledger_secret.clone(), progress).await?;
            let decider = self.decider.clone();
            let secrets = private.secrets().clone();
            // Store the recovered ledger secrets before adopting the private tables, so that the state never contains
            // tables that the node could not decrypt after a restart.
            let stored = blocking(move || decider.secrets.store_recovered(&secrets)).await;
            stored.map_err(|why| why.message)?.map_err(|why| why.to_string())?;
            replica.adopt_private(private).await.map_err(|why| why.to_string())?;
            *is_adopted = true;
        }
        let decision = CompleteDecision { decider: self.decider.clone(), secrets: replica.secrets() };
        let completed = self.executor.execute(Retries::HANDLER, decision).await;
        completed.map(|((), _)| ()).map_err(|why| why.message)
    }

    async fn read(&self, secret: AesKey, (total, done): (u64, &Arc<AtomicU64>)) -> Result<PrivateTables, String> {
        let (sender, mut result) = oneshot::channel::<Result<PrivateTables, ReplicationError>>();
        let replica = self.executor.replica().clone();
        let counter = done.clone();
        // Use a dedicated thread instead of a runtime task, because runtime shutdown would wait for the task to finish.
        let read = move || {
            let read = replica.read_private(secret, &|seqno| counter.store(seqno, Relaxed));
            // Sending fails only if the receiver was dropped because the node is stopping.
            let _ = sender.send(read);
        };
        std::thread::Builder::new().name("private-tables".into()).spawn(read).map_err(|why| why.to_string())?;
        let mut clock = interval_at(tokio::time::Instant::now() + LOG_INTERVAL, LOG_INTERVAL);
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                read = &mut result => {
                    return read.map_err(|_| "the thread that reads the private tables panicked".to_owned())?
                        .map_err(|why| why.to_string());
                }
                _ = clock.tick() => tracing::info!(done = done.load(Relaxed), total, "reading the private tables"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d78_missing_service_record_does_not_yield_an_empty_ledger() {
        assert!(last_before_recovery(State::default()).is_err());
    }
}
