//! Detects a stalled commit path, which usually means a hung disk (D127).
//!
//! openraft handles no request while the commit thread or the log thread waits for the disk. One step can need several
//! syncs, so a late response alone may only mean that the disk is slow. The commit path is *stalled* if openraft does
//! not respond and no sync completes either.

use std::{sync::Arc, time::Duration};

use disk::Disk;
use openraft::Raft;
use tokio::{
    sync::{oneshot, watch},
    time::{sleep, timeout},
};

use crate::types::TypeConfig;

/// Number of consecutive checks without progress after which the commit path is stalled. Counting checks instead of
/// elapsed time keeps a paused process from blaming its disk.
const STALLED_AFTER: u32 = 10;

pub(super) struct Watchdog {
    pub(super) raft: Raft<TypeConfig>,
    pub(super) disk: Arc<dyn Disk>,
    /// Time between checks.
    pub(super) interval: Duration,
    /// Time without progress, or `None` if the commit path is not stalled.
    pub(super) stall: watch::Sender<Option<Duration>>,
}

impl Watchdog {
    /// Runs until openraft stops.
    pub(super) async fn run(&self) {
        loop {
            sleep(self.interval).await;
            if !self.probe().await {
                return;
            }
            self.clear_stall();
        }
    }

    /// Waits until openraft handles a request, and reports any stall meanwhile. Returns `false` if openraft has stopped.
    async fn probe(&self) -> bool {
        let (respond, mut response) = oneshot::channel();
        self.raft.external_request(|_| {
            // Sending fails only if the runtime is shutting down.
            let _ = respond.send(());
        });
        let mut missed = 0;
        loop {
            let before = self.disk.progress();
            if let Ok(response) = timeout(self.interval, &mut response).await {
                return response.is_ok();
            }
            missed = if self.disk.progress() == before { missed + 1 } else { 0 };
            if missed < STALLED_AFTER {
                self.clear_stall();
            } else {
                self.report_stall(self.interval * missed);
            }
        }
    }

    fn report_stall(&self, waited: Duration) {
        if self.stall.send_replace(Some(waited)).is_none() {
            tracing::error!(
                seconds = waited.as_secs(),
                "this node's disk is not completing writes, so the node cannot commit transactions. Check the storage \
                 that holds the ledger and state directories"
            );
        }
    }

    fn clear_stall(&self) {
        if self.stall.send_if_modified(|stall| stall.take().is_some()) {
            tracing::info!("this node's disk is completing writes again");
        }
    }
}
