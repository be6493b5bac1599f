//! Invariants that must hold at the end of a simulation.

use std::{collections::BTreeMap, path::Path, time::Duration};

use disk::Disk;
use kv::Tx;
use ledger::tables;
use protocol::api::TransactionStatus;
use replication::{HistoryRange, PendingTransaction, Replica, ScanOrder, SubmitError};
use tokio::time::{sleep, timeout};

use crate::{
    clients::{KEYS, Observations},
    common::verify,
    linearizability::{self, Action},
    nodes::{Cluster, LEDGER, Node, SNAPSHOTS, TIMEOUT, metrics},
    simulation::Summary,
};

pub(crate) struct Invariants<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) observed: &'a Observations,
}

impl Invariants<'_> {
    pub(crate) async fn check(&self) -> Result<Summary, String> {
        self.cluster.network().check()?;
        self.check_alive().await?;
        let last = self.write_last().await?;
        let nodes: Vec<(u64, Node)> = self.cluster.nodes().iter().map(|(id, node)| (*id, node.clone())).collect();
        for (id, node) in &nodes {
            let reached = timeout(TIMEOUT, node.replica.wait_for_commit(last)).await;
            reached.map_err(|_| format!("node {id} does not catch up"))?.map_err(|why| format!("node {id}: {why}"))?;
        }
        linearizability::check(&self.observed.history)?;
        let chunks = check_same_files(&nodes)?;
        for (id, node) in &nodes {
            self.check_acknowledged_writes(&node.replica).map_err(|why| format!("node {id}: {why}"))?;
        }
        check_same_history(&nodes)?;
        let copies = check_same_snapshots(&nodes)?;
        let Node { replica, disk } = &nodes[0].1;
        let verified = verify(disk, LEDGER, self.cluster.service_certificate(), &replica.secrets())?;
        if verified < last {
            return Err(format!("the ledger is signed up to {verified} and ends with {last}"));
        }
        let views = nodes[0].1.replica.view_history().len() as u64;
        for (id, node) in &nodes {
            let stopped =
                timeout(TIMEOUT, node.replica.stop()).await.map_err(|_| format!("node {id} does not stop"))?;
            stopped.map_err(|why| format!("node {id} ended with: {why}"))?;
        }
        Ok(Summary { copies, ..self.summary(views, chunks) })
    }

    /// Checks that every node responds to a submission, even if only with `NotLeader`.
    async fn check_alive(&self) -> Result<(), String> {
        for id in self.cluster.ids() {
            let node = self.cluster.node(id);
            metrics(&node).running_state.map_err(|why| format!("node {id} has stopped: {why}"))?;
            let answer = timeout(TIMEOUT, node.replica.submit(chunk_ending_transaction(&node.replica))).await;
            let answer = answer.map_err(|_| format!("node {id} does not answer"))?;
            if let Err(SubmitError::Stopping) = answer {
                return Err(format!("node {id} has stopped: {:?}", node.replica.stopped().await));
            }
        }
        Ok(())
    }

    /// Retries until a leader commits a write, and returns the seqno of the signature that covers it.
    async fn write_last(&self) -> Result<u64, String> {
        let written = async {
            loop {
                if let Some(id) = self.cluster.leader() {
                    let replica = self.cluster.node(id).replica;
                    if let Ok(Ok(tx_id)) =
                        timeout(Duration::from_secs(2), replica.submit(chunk_ending_transaction(&replica))).await
                    {
                        return tx_id.seqno + 1;
                    }
                }
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(TIMEOUT, written).await.map_err(|_| "no leader commits writes".to_owned())
    }

    /// Checks that every acknowledged write is committed under its transaction ID.
    fn check_acknowledged_writes(&self, replica: &Replica) -> Result<(), String> {
        for (key, value, tx_id) in &self.observed.written {
            if replica.status(*tx_id) != TransactionStatus::Committed {
                return Err(format!(
                    "{value} was written to key {key} in {tx_id}, which is {:?}",
                    replica.status(*tx_id)
                ));
            }
        }
        let last = self.observed.written.iter().max_by_key(|(_, _, tx_id)| tx_id.seqno);
        if let Some((_, _, tx_id)) = last {
            replica.receipt(*tx_id).map_err(|why| format!("{tx_id} has no receipt: {why}"))?;
        }
        Ok(())
    }

    fn summary(&self, views: u64, chunks: u64) -> Summary {
        let reads =
            self.observed.history.iter().filter(|operation| matches!(operation.action, Action::Read(_))).count();
        let unanswered = self.observed.history.iter().filter(|operation| operation.answered.is_none()).count();
        Summary {
            answered: self.observed.written.len() as u64,
            unanswered: unanswered as u64,
            reads: reads as u64,
            views,
            rekeys: self.observed.rekeys,
            chunks,
            ..Summary::default()
        }
    }
}

/// Returns a transaction that ends its chunk.
fn chunk_ending_transaction(replica: &Replica) -> PendingTransaction {
    let mut tx = Tx::new(replica.committed().state.clone());
    tx.put("public:test.end", "key", "value");
    PendingTransaction::new(tx, [0; 32]).with_chunk_after()
}

/// Checks that all nodes' ledger directories are byte-identical, and returns the number of files.
fn check_same_files(nodes: &[(u64, Node)]) -> Result<u64, String> {
    let mut first: Option<BTreeMap<String, Vec<u8>>> = None;
    for (id, node) in nodes {
        let directory = Path::new(LEDGER);
        let names = node.disk.list(directory).map_err(|why| why.to_string())?;
        let read = |name: String| Ok((name.clone(), node.disk.read(&directory.join(name))?));
        let files = names.into_iter().map(read).collect::<Result<BTreeMap<_, _>, disk::DiskError>>();
        let files = files.map_err(|why| why.to_string())?;
        let expected = first.get_or_insert_with(|| files.clone());
        if let Some(name) = files.keys().chain(expected.keys()).find(|name| files.get(*name) != expected.get(*name)) {
            return Err(format!("{name} is not the same on node {id} as on node {}", nodes[0].0));
        }
    }
    Ok(first.map_or(0, |files| files.len() as u64))
}

/// Checks that snapshots held by more than one node are identical, and returns their number.
fn check_same_snapshots(nodes: &[(u64, Node)]) -> Result<u64, String> {
    let mut known = BTreeMap::<String, (u64, Vec<u8>)>::new();
    let mut copies = 0;
    for (id, node) in nodes {
        let failures = node.replica.snapshot_status().failures;
        // Do not assert that there were no snapshot failures. A leader that is deposed while writing a snapshot cannot
        // commit its evidence, which is a legitimate failure.
        let directory = Path::new(SNAPSHOTS);
        for name in node.disk.list(directory).map_err(|why| why.to_string())? {
            let bytes = node.disk.read(&directory.join(&name)).map_err(|why| why.to_string())?;
            match known.get(&name) {
                Some((other, expected)) if *expected != bytes => {
                    return Err(format!(
                        "{name} is not the same on node {id} as on node {other} ({failures} failures)"
                    ));
                }
                Some(_) => copies += 1,
                None => drop(known.insert(name, (*id, bytes))),
            }
        }
    }
    Ok(copies)
}

/// Checks that all nodes return the same write history for each key.
fn check_same_history(nodes: &[(u64, Node)]) -> Result<(), String> {
    let range = HistoryRange { from: 1, to: u64::MAX, limit: 10_000, order: ScanOrder::OldestFirst };
    for key in 0..KEYS {
        let ask = |node: &Node| node.replica.writes_to(tables::PROPOSALS_INFO, &[key], &range);
        let expected = ask(&nodes[0].1).map_err(|why| why.to_string())?;
        for (id, node) in nodes {
            if ask(node).map_err(|why| format!("node {id}: {why}"))? != expected {
                return Err(format!("node {id} has another history of key {key}"));
            }
        }
    }
    Ok(())
}
