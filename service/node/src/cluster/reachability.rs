//! Checks that the other nodes can connect to the primary.
//!
//! Raft uses the connections that the primary opens, but a forwarded request needs a connection in the opposite
//! direction. Behind a one-way firewall, a node therefore replicates the ledger although it cannot serve any write.
//! Each node probes the primary, and the primary collects the results for `GET /node/consensus`.

use std::{collections::BTreeMap, future::pending, time::Duration};

use bytes::Bytes;
use node_transport::PeerError;
use parking_lot::Mutex;
use replication::{GroupView, Replica};
use tokio::{task::JoinSet, time::sleep};

use super::links::{CLOCK, FORWARDING, Forwarding, Links};

/// Interval between probes, and the timeout for each probe.
const INTERVAL: Duration = Duration::from_secs(1);

/// Number of consecutive failed probes after which a node is blocked. One failure is not enough, because the primary
/// may have just stopped and be about to be replaced.
const MAX_FAILURES: u32 = 2;

/// The latest probe results by node ID. The primary has a result for each other node, and any other node has its own.
#[derive(Debug, Default)]
pub(crate) struct Reachability(Mutex<BTreeMap<String, Forwarding>>);

impl Reachability {
    /// Returns whether a node can forward requests to the primary, or `None` if that is unknown.
    pub(crate) fn of(&self, node_id: &str) -> Option<Forwarding> {
        self.0.lock().get(node_id).copied()
    }

    /// Keeps the results up to date until the replica stops.
    pub(crate) async fn run(&self, links: &Links, replica: &Replica) {
        let own = replica.group().node_id;
        let mut views = replica.watch_group();
        let mut term = 0;
        loop {
            let view = views.borrow_and_update().clone();
            if std::mem::replace(&mut term, view.term) != view.term {
                self.0.lock().clear();
            }
            tokio::select! {
                changed = views.changed() => if changed.is_err() { return },
                () = self.probe_repeatedly(links, &view, &own) => {}
            }
        }
    }

    /// Probes for as long as `view` is current. Never returns.
    async fn probe_repeatedly(&self, links: &Links, view: &GroupView, own: &str) {
        let others = || view.voters.iter().chain(&view.learners).filter(|node| *node != own);
        let Some(primary) = view.leader.as_deref().filter(|_| others().next().is_some()) else {
            self.0.lock().clear();
            return pending().await;
        };
        let mut failures = 0_u32;
        loop {
            if primary == own {
                let reports = collect_reports(links, others().cloned().collect()).await;
                *self.0.lock() = reports;
            } else {
                match links.call(primary, CLOCK, Bytes::new(), INTERVAL).await {
                    // A primary that is merely slow to respond is still reachable, so only failed connections count.
                    Err(error @ PeerError::Unreachable { .. }) => {
                        failures = failures.saturating_add(1);
                        if failures == MAX_FAILURES {
                            tracing::warn!(
                                %error,
                                "this node cannot connect to the primary, so it cannot forward requests. If the \
                                 primary is running, allow connections between the nodes in both directions"
                            );
                            self.0.lock().insert(own.to_owned(), Forwarding::Blocked);
                        }
                    }
                    _ => {
                        failures = 0;
                        self.0.lock().clear();
                    }
                }
            }
            sleep(INTERVAL).await;
        }
    }
}

/// Asks each of `nodes` whether it can forward requests. Nodes that run an older version do not respond.
async fn collect_reports(links: &Links, nodes: Vec<String>) -> BTreeMap<String, Forwarding> {
    let mut asked = JoinSet::new();
    for node in nodes {
        let links = links.clone();
        asked.spawn(async move {
            let response = links.call(&node, FORWARDING, Bytes::new(), INTERVAL).await.ok()?;
            Some((node, serde_json::from_slice::<Forwarding>(&response).ok()?))
        });
    }
    asked.join_all().await.into_iter().flatten().collect()
}
