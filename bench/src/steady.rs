//! Measures the memory use of a three-node cluster under sustained load.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;
use suites::{Group, KeyFolder, Result};

use crate::load::{LoadCase, Request, Target};
use crate::memory::read_status_mebibytes;

const CLUSTER_SIZE: usize = 3;
/// Number of writes per burst. Every write overwrites the same value, so the state does not grow.
const WRITES_PER_BURST: u32 = 2000;
const BURST_INTERVAL: Duration = Duration::from_secs(10);
/// Number of bursts between progress messages.
const BURSTS_PER_LINE: usize = 30;

/// Results of the sustained-load benchmark. Memory values are resident set sizes in MiB.
pub struct SustainedLoadResults {
    /// Time under load, in minutes.
    pub minutes: u64,
    pub writes: u64,
    /// Each node's median memory use during the second tenth of the run, once caches and allocator arenas have filled.
    pub early: Vec<f64>,
    /// Each node's median memory use during the last tenth of the run.
    pub late: Vec<f64>,
}

/// Writes in bursts and samples each node's memory use after every burst.
pub async fn measure(minutes: u64, directory: &Path, keys: &KeyFolder) -> Result<SustainedLoadResults> {
    let mut group = Group::create(&directory.join("steady"), keys).await?;
    while group.nodes.len() < CLUSTER_SIZE {
        group.join().await?;
    }
    group.wait_until_voting().await?;
    let leader = group.primary().await?;
    let member = group.consortium.first();
    let api = group.nodes[leader].1.api(Some(member))?;
    api.put("/app/contracts/steady", &json!({"data": "steady"})).await?.expect_status(200)?;
    let target = Target::node(&group.nodes[leader].1, member);
    let value = json!({"value": "x".repeat(crate::CONTRACT_TEXT_LENGTH)}).to_string();
    let request = Request { method: "PUT", path: "/app/contracts/steady/secrets/key", body: &value };
    let began = Instant::now();
    let length = Duration::from_secs(minutes * 60);
    let mut samples: Vec<Vec<f64>> = Vec::new();
    while began.elapsed() < length {
        let started = Instant::now();
        target.send_many(LoadCase::fill(64), WRITES_PER_BURST, &request)?;
        let resident = group.nodes.iter().map(|(_, node)| {
            let pid = node.pid().ok_or("a node has exited")?;
            read_status_mebibytes(pid, "VmRSS:")
        });
        samples.push(resident.collect::<Result<_>>()?);
        if samples.len() % BURSTS_PER_LINE == 1 {
            println!("{} min: {:.0?} MiB resident", began.elapsed().as_secs() / 60, samples[samples.len() - 1]);
        }
        tokio::time::sleep(BURST_INTERVAL.saturating_sub(started.elapsed())).await;
    }
    let tenth = samples.len().div_ceil(10);
    let early = median_per_node(&samples[tenth.min(samples.len() - 1)..(2 * tenth).clamp(2, samples.len())]);
    let late = median_per_node(&samples[samples.len() - tenth..]);
    Ok(SustainedLoadResults { minutes, writes: samples.len() as u64 * u64::from(WRITES_PER_BURST), early, late })
}

fn median_per_node(samples: &[Vec<f64>]) -> Vec<f64> {
    (0..CLUSTER_SIZE).map(|node| crate::load::median(samples.iter().map(|sample| sample[node]).collect())).collect()
}
