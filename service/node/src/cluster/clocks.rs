//! Compares this machine's clock with the clocks of the other nodes.
//!
//! The times that the primary writes, such as certificate validity and contract expiry, apply to all nodes. The primary
//! therefore uses the majority's time, so that a single wrong clock does no harm.

use std::time::Duration;

use tokio::{sync::watch, task::JoinSet, time::sleep};

use super::{
    directory,
    links::{CLOCK, Links},
};
use crate::{clock, execute::executor::Executor, server::http::stopped};

const INTERVAL: Duration = Duration::from_secs(10);

/// Timeout for reading another node's clock.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Background task that compares this node's clock with the rest of the cluster.
#[derive(Clone)]
pub(crate) struct ClockMonitor {
    pub(crate) links: Links,
    pub(crate) executor: Executor,
    pub(crate) node_id: String,
}

impl ClockMonitor {
    /// Compares clocks periodically until `stop` becomes `true`.
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        loop {
            self.compare().await;
            tokio::select! {
                () = stopped(&mut stop) => break,
                () = sleep(INTERVAL) => {}
            }
        }
    }

    /// Reads the clocks of all other nodes, and corrects this node's clock if a majority agrees on a different time. If
    /// no majority agrees, the current correction stays in place.
    pub(crate) async fn compare(&self) {
        let state = self.executor.state();
        let mut asked = JoinSet::new();
        for (node, _) in directory::others(&state, &self.node_id) {
            let links = self.links.clone();
            asked.spawn(async move { links.ask::<i64>(&node, CLOCK, TIMEOUT).await });
        }
        let nodes = asked.len() + 1;
        let clocks: Vec<i64> = asked.join_all().await.into_iter().flatten().collect();
        let Some(seconds) = clock::correction(clock::host_time(), &clocks, nodes) else {
            return;
        };
        if clock::set_correction(seconds) {
            match seconds {
                0 => tracing::info!("this machine's clock agrees with the other nodes again"),
                _ => tracing::error!(
                    seconds,
                    "this machine's clock differs from most other nodes, so this node is using their time instead. \
                     Correct the clock, for example with NTP"
                ),
            }
        }
    }
}
