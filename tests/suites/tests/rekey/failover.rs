//! A change of primary while a rekey is still uncommitted.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};
use suites::chunks::{self, Entry};
use suites::{Node, Result, Settings, action, trust_node_action};

use super::founded::{Founded, PATIENCE};

/// How long the primary has to order a vote.
const VOTE_TIME: Duration = Duration::from_secs(1);

const MAX_ATTEMPTS: usize = 10;

/// What the hosts keep after a failover.
pub(super) struct Remains {
    /// The entries in the old primary's Raft log that it never committed.
    pub(super) uncommitted: Vec<Entry>,
    pub(super) old_primary: Node,
    /// The running node that is not the service's [`Founded::node`].
    pub(super) other: Node,
}

async fn eventually<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> Result<T> {
    let started = Instant::now();
    while started.elapsed() < PATIENCE {
        if let Some(found) = attempt().await {
            return Ok(found);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Err(format!("timed out waiting for {what}").into())
}

impl Founded {
    async fn add_backup(&mut self) -> Result<Node> {
        let name = self.unique("backup");
        let mut node = (self.node).prepare_newcomer(&self.directory.join(name), Settings::on_free_port()?)?;
        node.set_launcher(self.node.launcher());
        node.spawn()?;
        let pending = eventually("a pending node", async || {
            let nodes = self.get("/node/network/nodes?status=Pending").await.ok()?;
            nodes["nodes"][0]["node_id"].as_str().map(str::to_owned)
        });
        self.pass(&[trust_node_action(&pending.await?)]).await?;
        node.wait_until_responding().await?;
        Ok(node)
    }

    /// Waits until the cluster commits a write, and makes its primary the service's node.
    async fn follow_primary(&mut self, others: &mut [Node]) -> Result<()> {
        eventually("a primary", async || {
            for other in &mut *others {
                if other.api(None).ok()?.get("/node/primary").await.ok()?.status == 200 {
                    std::mem::swap(&mut self.node, other);
                }
            }
            let api = self.api().ok()?;
            let written = api.put("/app/contracts/study/secrets/probe", &json!({"value": "elected"})).await;
            written.ok()?.expect_status(200).ok()?;
            api.get("/node/primary").await.ok()?.expect_status(200).ok().map(drop)
        })
        .await
    }

    /// Suspends the backups before the last vote for a rekey, and returns the entries that the primary then orders.
    /// Returns `None` if the primary notices their absence first, as it can on a busy machine.
    async fn order_rekey(&self, backups: &[Node]) -> Result<Option<Vec<Entry>>> {
        let api = self.api()?;
        let rekey = [action("trigger_ledger_rekey", &Value::Null)];
        let proposed = self.consortium.propose(&api, 0, &rekey).await?.json()?;
        let proposal = proposed["proposalId"].as_str().ok_or("no proposal")?;
        let last = self.consortium.members.len() - 1;
        for member in 0..last {
            let voted = self.consortium.accept(&api, member, proposal).await?.json()?;
            assert_eq!(voted["proposalState"], "Open");
        }
        let committed = self.node.read_ledger()?.pop().ok_or("the ledger is empty")?;

        backups.iter().try_for_each(|node| node.signal(Signal::STOP))?;
        let vote = self.consortium.accept(&api, last, proposal);
        // The vote cannot commit, so its outcome says nothing.
        let _ = tokio::time::timeout(VOTE_TIME, vote).await;
        let entries = chunks::read_raft_log(&self.node.directory().join("ledger.state/log"), &committed)?;
        let has_shares = |entry: &Entry| {
            let tables = entry.public_tables();
            tables.is_ok_and(|tables| tables.contains_key("public:ccf.internal.recovery_shares"))
        };
        Ok(entries.iter().any(has_shares).then_some(entries))
    }

    /// Adds two nodes, and kills the primary once it has ordered a rekey that neither of them has acknowledged.
    pub(super) async fn fail_over(&mut self) -> Result<Remains> {
        let mut backups = [self.add_backup().await?, self.add_backup().await?];
        eventually("three voters", async || {
            let listed = self.get("/node/consensus").await.ok()?;
            let configurations = listed["details"]["configs"].as_array()?;
            matches!(&configurations[..], [only] if only["nodes"].as_object()?.len() == 3).then_some(())
        })
        .await?;
        for _ in 0..MAX_ATTEMPTS {
            self.follow_primary(&mut backups).await?;
            let ordered = self.order_rekey(&backups).await?;
            if ordered.is_some() {
                self.node.kill()?;
            }
            backups.iter().try_for_each(|node| node.signal(Signal::CONT))?;
            let Some(uncommitted) = ordered else { continue };

            let [next, mut other] = backups;
            let old_primary = std::mem::replace(&mut self.node, next);
            self.follow_primary(std::slice::from_mut(&mut other)).await?;
            return Ok(Remains { uncommitted, old_primary, other });
        }
        Err("the primary never ordered the rekey".into())
    }
}
