//! Measures restart time for a service with a long history.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;
use suites::{Consortium, KeyFolder, Member, Node, Result, Settings, action};

use crate::load::{LoadCase, Request, Target, median};

/// Number of consecutive restarts. The median is reported.
const RESTARTS: usize = 3;
/// One in this many writes creates a contract. The other writes store secrets.
const WRITES_PER_CONTRACT: u32 = 10;
/// Number of secrets that are overwritten in turn. Writes to one secret conflict, so each would need its own batch.
const SECRETS: u32 = 10_000;
/// Number of connections used to fill the ledger before the measurement.
const CONNECTIONS: u32 = 128;
/// Maximum time to wait for a snapshot file to be renamed as committed.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

pub struct RestartResults {
    /// Number of writes, each about 1 KiB.
    pub transactions: u32,
    /// Number of writes that created a contract.
    pub contracts: u32,
    /// Seconds from process start until a contract can be read, or `None` if there was no snapshot.
    pub with_snapshot: Option<f64>,
    /// Total size of all committed snapshots.
    pub snapshot_bytes: u64,
}

/// Fills a service, triggers a snapshot, then repeatedly kills and restarts the node.
pub async fn measure(directory: &Path, keys: &KeyFolder, transactions: u32) -> Result<RestartResults> {
    let consortium = Consortium::from_keys(keys)?;
    let mut node = Node::prepare(&directory.join("restart"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;
    let contracts = fill(&node, consortium.first(), transactions).await?;
    let before = snapshots(&node).0;
    consortium.pass(&node.api(None)?, &[action("trigger_snapshot", &json!(null))]).await?;
    let snapshot_bytes = wait_for_new_snapshot(&node, before).await?;
    let mut times = Vec::new();
    for _ in 0..RESTARTS {
        node.kill()?;
        times.push(time_restart(&mut node, consortium.first()).await?);
    }
    println!("{transactions} transactions: restarted in {times:.2?} s, {snapshot_bytes} bytes of snapshots");
    node.stop().await?;
    Ok(RestartResults {
        transactions,
        contracts,
        with_snapshot: (snapshot_bytes > 0).then(|| median(times)),
        snapshot_bytes,
    })
}

/// Fills the ledger with new contracts and secret updates, and returns the number of contracts.
pub async fn fill(node: &Node, member: &Member, transactions: u32) -> Result<u32> {
    let body = json!({"data": {"text": "x".repeat(crate::CONTRACT_TEXT_LENGTH)}});
    let api = node.api(Some(member))?;
    api.put("/app/contracts/bench", &body).await?.expect_status(200)?;
    let contracts = transactions / WRITES_PER_CONTRACT;
    let target = Target::node(node, member);
    target.write_many(LoadCase::fill(CONNECTIONS), contracts, &body.to_string())?;
    let value = json!({"value": "x".repeat(crate::CONTRACT_TEXT_LENGTH)}).to_string();
    let request = Request { method: "PUT", path: "/app/contracts/bench/secrets/key-{n}", body: &value };
    for written in (contracts..transactions).step_by(SECRETS as usize) {
        let count = SECRETS.min(transactions - written);
        target.send_many(LoadCase::fill(CONNECTIONS), count, &request)?;
    }
    Ok(contracts)
}

async fn time_restart(node: &mut Node, member: &Member) -> Result<f64> {
    let started = Instant::now();
    node.spawn()?;
    loop {
        if node.has_exited()? {
            return Err(format!("the node exited during startup:\n{}", node.log_tail()).into());
        }
        let api = node.api(Some(member))?;
        if api.post("/app/contracts/bench").await.is_ok_and(|answer| answer.status == 200) {
            return Ok(started.elapsed().as_secs_f64());
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Waits until there are more than `before` committed snapshots and returns their total size in bytes, or 0 on timeout.
async fn wait_for_new_snapshot(node: &Node, before: usize) -> Result<u64> {
    let asked = Instant::now();
    while asked.elapsed() < SNAPSHOT_TIMEOUT {
        let (count, bytes) = snapshots(node);
        if count > before {
            return Ok(bytes);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    println!("the node did not write a snapshot within {SNAPSHOT_TIMEOUT:?}");
    Ok(0)
}

/// Returns the number of committed snapshots and their total size in bytes.
fn snapshots(node: &Node) -> (usize, u64) {
    let Ok(names) = std::fs::read_dir(node.directory().join("snapshots")) else {
        return (0, 0);
    };
    let complete = names.flatten().filter(|entry| entry.file_name().to_string_lossy().ends_with(".committed"));
    complete.fold((0, 0), |(count, bytes), one| (count + 1, bytes + one.metadata().map_or(0, |data| data.len())))
}
