//! Benchmarks a three-node cluster: write throughput compared with a single node, leader failover, resuming after a
//! power cut, and joining a service with a large state.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;
use suites::{Group, KeyFolder, Node, Result};

use crate::load::{LoadCase, RequestKind, Target, median};
use crate::options::Options;
use crate::{memory, recovery};

const CLUSTER_SIZE: usize = 3;
const WRITES: LoadCase = LoadCase { name: "Durable write", kind: RequestKind::Write, connections: 64 };
/// The number of times that the failover benchmark kills the leader is `--transactions` divided by this value, so that
/// `--quick` runs fewer failovers.
const TRANSACTIONS_PER_KILL: u32 = 10_000;
/// The number of simulated cluster-wide power cuts is `--transactions` divided by this value.
const TRANSACTIONS_PER_POWER_CUT: u32 = 20_000;
/// The state size for the join benchmark, in MiB, is `--transactions` divided by this value. One million transactions
/// give about 1024 MiB.
const TRANSACTIONS_PER_MEBIBYTE: u32 = 977;
/// Timeout for each write attempt after a node is killed. A write that times out is retried.
const WRITE_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum time to wait for the first successful write after a node is killed.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);

pub struct ClusterResults {
    /// Writes per second with one node and with three nodes, for each round.
    writes: Vec<(f64, f64)>,
    /// Seconds from killing the leader until a write succeeds.
    pub failovers: Outages,
    /// Size of the service state when the new node joined, in MiB.
    pub mebibytes: u32,
    /// Seconds from the last vote to admit the new node until that node responds.
    pub join: f64,
    /// Peak memory use of the joining node, in MiB.
    pub peak: f64,
}

/// Outage durations in seconds, in ascending order.
pub struct Outages(Vec<f64>);

impl Outages {
    fn new(mut seconds: Vec<f64>) -> Self {
        seconds.sort_by(f64::total_cmp);
        Self(seconds)
    }

    /// Returns the number of outages, their median duration and their 99th percentile duration.
    pub fn spread(&self) -> (usize, f64, f64) {
        let count = self.0.len();
        let last = self.0.get((count * 99 / 100).min(count.saturating_sub(1)));
        (count, median(self.0.clone()), last.copied().unwrap_or(f64::NAN))
    }
}

impl ClusterResults {
    /// Returns the median write throughput with one node and with three nodes.
    pub fn rates(&self) -> (f64, f64) {
        let rate = |pick: fn(&(f64, f64)) -> f64| median(self.writes.iter().map(pick).collect());
        (rate(|round| round.0), rate(|round| round.1))
    }

    /// Returns the median ratio of three-node to single-node write throughput.
    pub fn ratio(&self) -> f64 {
        median(self.writes.iter().map(|(one, three)| three / one).collect())
    }
}

/// Simulates power cuts by killing all nodes together, and measures the seconds from restarting them until a write
/// succeeds.
pub async fn power_cuts(options: &Options, directory: &Path, keys: &KeyFolder) -> Result<Outages> {
    let mut group = create_cluster(&directory.join("nodes-cut"), keys).await?;
    let mut seconds = Vec::new();
    for cut in 1..=(options.transactions / TRANSACTIONS_PER_POWER_CUT).max(1) {
        let outage = power_cut(&mut group, cut).await?;
        println!("power cut {cut}: first write after {outage:.2} s");
        seconds.push(outage);
    }
    Ok(Outages::new(seconds))
}

async fn create_cluster(directory: &Path, keys: &KeyFolder) -> Result<Group> {
    let mut group = Group::create(directory, keys).await?;
    while group.nodes.len() < CLUSTER_SIZE {
        group.join().await?;
    }
    Ok(group)
}

/// Measures the cluster's write throughput, failover time and join time.
pub async fn measure(options: &Options, directory: &Path, keys: &KeyFolder) -> Result<ClusterResults> {
    let single = Group::create(&directory.join("nodes-1"), keys).await?;
    let group = create_cluster(&directory.join("nodes-3"), keys).await?;
    let writes = measure_writes(options, &single, &group).await?;
    drop((single, group));
    // A new cluster keeps the ledger short, because every replacement node stores its own copy.
    let mut group = create_cluster(&directory.join("nodes-failover"), keys).await?;
    let mut failovers = Vec::new();
    for kill in 1..=(options.transactions / TRANSACTIONS_PER_KILL).max(1) {
        failovers.push(failover(&mut group).await?);
        println!("failover {kill}: first write after {:.2} s", failovers.last().unwrap_or(&f64::NAN));
    }
    let failovers = Outages::new(failovers);
    drop(group);
    let mut large = Group::create(&directory.join("nodes-large"), keys).await?;
    let mebibytes = options.transactions.div_ceil(TRANSACTIONS_PER_MEBIBYTE);
    recovery::fill_state(&large.nodes[0].1, &large.consortium, mebibytes << 10).await?;
    let join = large.join().await?.as_secs_f64();
    let peak = memory::read_status_mebibytes(large.nodes[1].1.pid().ok_or("the node has exited")?, "VmHWM:")?;
    println!("joined with {mebibytes} MiB of state in {join:.1} s, peak {peak:.0} MiB");
    Ok(ClusterResults { writes, failovers, mebibytes, join, peak })
}

/// Alternates write load between the single node and the cluster, so that both run under similar machine conditions.
async fn measure_writes(options: &Options, single: &Group, group: &Group) -> Result<Vec<(f64, f64)>> {
    let body = json!({"data": {"text": "x".repeat(crate::CONTRACT_TEXT_LENGTH)}}).to_string();
    let leader = group.primary().await?;
    let targets = [&single.nodes[0].1, &group.nodes[leader].1].map(|node| Target::node(node, group.consortium.first()));
    let mut rounds = Vec::new();
    for round in 1..=options.rounds {
        let [one, three] = [&targets[0], &targets[1]].map(|target| target.load(WRITES, options.seconds, &body));
        let one = one?.rate;
        let three = three?.rate;
        println!(
            "round {round}, durable writes on 64 connections: {one:.0}/s with one node, {three:.0}/s with {CLUSTER_SIZE}"
        );
        rounds.push((one, three));
    }
    Ok(rounds)
}

/// Kills the leader and returns the seconds until a write to another node succeeds. A new node then joins to replace
/// the leader.
async fn failover(group: &mut Group) -> Result<f64> {
    group.wait_until_voting().await?;
    let leader = group.primary().await?;
    let killed = Instant::now();
    let lost = group.kill(leader)?;
    let seconds = first_write(group, &group.nodes[..1], killed, &lost).await?;
    group.remove_node(&lost).await?;
    group.join().await?;
    Ok(seconds)
}

/// Kills and restarts all nodes, and returns the seconds from the restart until a write succeeds.
async fn power_cut(group: &mut Group, cut: u32) -> Result<f64> {
    group.wait_until_voting().await?;
    for (_, node) in &mut group.nodes {
        node.kill()?;
    }
    let started = Instant::now();
    for (_, node) in &mut group.nodes {
        node.spawn()?;
    }
    let seconds = first_write(group, &group.nodes, started, &format!("power-cut-{cut}")).await?;
    for (_, node) in &mut group.nodes {
        node.wait_until_responding().await?;
    }
    Ok(seconds)
}

/// Sends writes to `nodes` in round-robin order, and returns the seconds from `since` until the first write succeeds.
async fn first_write(group: &Group, nodes: &[(String, Node)], since: Instant, name: &str) -> Result<f64> {
    let apis: Vec<_> = nodes.iter().map(|(_, node)| node.api(Some(group.consortium.first()))).collect::<Result<_>>()?;
    for (attempt, api) in apis.iter().cycle().enumerate() {
        let path = format!("/app/contracts/after-{name}-{attempt}");
        let answer = tokio::time::timeout(WRITE_ATTEMPT_TIMEOUT, api.put(&path, &json!({"data": attempt}))).await;
        if answer.is_ok_and(|answer| answer.is_ok_and(|answer| answer.status == 200)) {
            return Ok(since.elapsed().as_secs_f64());
        }
        if since.elapsed() > OUTAGE_TIMEOUT {
            break;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Err(format!("no write succeeded within {OUTAGE_TIMEOUT:?} of the kill").into())
}
