//! Compares the clock of this machine with those of the other nodes.
//!
//! What the primary writes counts for all nodes: certificates, and the times by which contracts end. So it goes by the clocks of the
//! majority, and one wrong clock costs nothing.

use std::time::Duration;

use tokio::{sync::watch, task::JoinSet, time::sleep};

use super::{
    directory,
    links::{CLOCK, Links},
};
use crate::{clock, execute::executor::Executor, server::http::stopped};

/// How often the clocks are compared.
const INTERVAL: Duration = Duration::from_secs(10);

/// Timeout of a question to another node.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Compares the clocks of the nodes.
#[derive(Clone)]
pub(crate) struct Clocks {
    pub(crate) links: Links,
    pub(crate) executor: Executor,
    pub(crate) node_id: String,
}

impl Clocks {
    /// Runs until `stop` holds `true`.
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        loop {
            self.compare().await;
            tokio::select! {
                () = stopped(&mut stop) => break,
                () = sleep(INTERVAL) => {}
            }
        }
    }

    /// Asks all other nodes, and corrects the clock of this one if most of them agree on another time. A correction stays until a
    /// majority agrees again.
    pub(crate) async fn compare(&self) {
        let state = self.executor.state();
        let mut asked = JoinSet::new();
        for (node, _) in directory::others(&state, &self.node_id) {
            let links = self.links.clone();
            asked.spawn(async move { links.ask::<i64>(&node, CLOCK, TIMEOUT).await });
        }
        let nodes = asked.len() + 1;
        let clocks: Vec<i64> = asked.join_all().await.into_iter().flatten().collect();
        let Some(seconds) = clock::correction(clock::of_host(), &clocks, nodes) else {
            return;
        };
        if clock::correct(seconds) {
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
