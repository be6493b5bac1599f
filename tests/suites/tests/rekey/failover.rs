//! A change of primary while a rekey is still uncommitted.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;
use suites::chunks::{self, Entry};
use suites::{Node, Result, Settings, action, trust_node_action};

use super::founded::{Founded, PATIENCE};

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

    /// Adds two nodes, and kills the primary once it has ordered a rekey that neither of them has acknowledged.
    pub(super) async fn fail_over(&mut self) -> Result<Remains> {
        let backups = [self.add_backup().await?, self.add_backup().await?];
        eventually("three voters", async || {
            let listed = self.get("/node/consensus").await.ok()?;
            let configurations = listed["details"]["configs"].as_array()?;
            matches!(&configurations[..], [only] if only["nodes"].as_object()?.len() == 3).then_some(())
        })
        .await?;
        let api = self.api()?;
        let rekey = [action("trigger_ledger_rekey", &Value::Null)];
        let proposed = self.consortium.propose(&api, 0, &rekey).await?.json()?;
        let proposal = proposed["proposalId"].as_str().ok_or("no proposal")?;
        let last = self.consortium.members.len() - 1;
        for member in 0..last {
            let voted = self.consortium.accept(&api, member, proposal).await?.json()?;
            assert_eq!(voted["proposalState"], "Open");
        }

        backups.iter().try_for_each(|node| node.signal(Signal::STOP))?;
        let ordered = eventually("an uncommitted rekey", async || {
            let committed = self.node.read_ledger().ok()?.pop()?;
            let entries = chunks::read_raft_log(&self.node.directory().join("ledger.state/log"), &committed).ok()?;
            let has_shares = |entry: &Entry| {
                let tables = entry.public_tables();
                tables.is_ok_and(|tables| tables.contains_key("public:ccf.internal.recovery_shares"))
            };
            entries.iter().any(has_shares).then_some(entries)
        });
        let uncommitted = tokio::select! {
            voted = self.consortium.accept(&api, last, proposal) => return Err(format!("answered alone: {voted:?}").into()),
            entries = ordered => entries?,
        };
        self.node.kill()?;
        backups.iter().try_for_each(|node| node.signal(Signal::CONT))?;

        let [next, other] = backups;
        let old_primary = std::mem::replace(&mut self.node, next);
        eventually("a new primary", async || {
            let draft = serde_json::json!({"value": "elected"});
            let written = self.api().ok()?.put("/app/contracts/study/secrets/probe", &draft).await;
            written.ok()?.expect_status(200).ok()
        })
        .await?;
        Ok(Remains {
            uncommitted,
            old_primary,
            other,
        })
    }
}
