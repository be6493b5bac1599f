//! Compares disaster recovery time with the time needed to verify the same ledger.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;
use suites::{Consortium, KeyFolder, Node, Result, Settings, cgs_binary, run};

use crate::load::{LoadCase, Request, Target, median};
use crate::{memory, restart};

/// Number of rounds. Verification and recovery alternate, so that both run under similar machine conditions.
const ROUNDS: usize = 3;
/// Timeout for each of the two recovery phases.
const PHASE_TIMEOUT: Duration = Duration::from_secs(600);
/// The state size of the large-state ledger, in MiB, is `--transactions` divided by this value. One million
/// transactions give about 1024 MiB.
const TRANSACTIONS_PER_MEBIBYTE: u32 = 977;
/// Size in bytes of each contract in the large-state ledger. Contracts are stored in public tables.
const CONTRACT_SIZE: u32 = 60_000;
/// Size in bytes of each secret in the large-state ledger. Secrets are stored in private tables.
const SECRET_SIZE: u32 = 20_000;
const CONNECTIONS: u32 = 16;

pub struct RecoveryResults {
    /// A label that describes the ledger's content.
    pub name: String,
    /// Ledger size in MiB.
    pub mebibytes: u64,
    /// Peak memory use of the recovering node, in MiB.
    pub peak: f64,
    /// Seconds spent on verification, the public recovery phase and the private recovery phase, for each round.
    rounds: Vec<[f64; 3]>,
}

impl RecoveryResults {
    /// Returns the median duration of each of the following, in seconds:
    ///
    /// - `cgs ledger verify`.
    /// - The public phase, from process start until members can vote.
    /// - The private phase, from the last recovery share until the application responds.
    pub fn seconds(&self) -> [f64; 3] {
        [0, 1, 2].map(|part| median(self.rounds.iter().map(|round| round[part]).collect()))
    }

    /// Returns the median ratio of total recovery time (both phases) to verification time.
    pub fn ratio(&self) -> f64 {
        median(self.rounds.iter().map(|[verified, public, private]| (public + private) / verified).collect())
    }
}

/// Benchmarks the recovery of two ledgers: one with `transactions` transactions, and one with a large state (1 GiB per
/// million `transactions`).
pub async fn measure(directory: &Path, keys: &KeyFolder, transactions: u32) -> Result<Vec<RecoveryResults>> {
    let many = directory.join("recovery-many");
    let fill = async |node: &Node, consortium: &Consortium| {
        restart::fill(node, consortium.first(), transactions).await.map(drop)
    };
    let lost = write(&many, keys, fill).await?;
    let first = recover(keys, &lost, format!("{transactions} transactions")).await?;
    std::fs::remove_dir_all(many)?;
    let large = directory.join("recovery-large");
    let mebibytes = transactions.div_ceil(TRANSACTIONS_PER_MEBIBYTE);
    let fill = async |node: &Node, consortium: &Consortium| fill_state(node, consortium, mebibytes << 10).await;
    let lost = write(&large, keys, fill).await?;
    let second = recover(keys, &lost, format!("{mebibytes} MiB of state")).await?;
    std::fs::remove_dir_all(large)?;
    Ok(vec![first, second])
}

/// Starts a node, populates its ledger with `fill` and returns the stopped node.
async fn write(
    directory: &Path,
    keys: &KeyFolder,
    fill: impl AsyncFnOnce(&Node, &Consortium) -> Result<()>,
) -> Result<Node> {
    let consortium = Consortium::from_keys(keys)?;
    let mut node = Node::prepare(directory, keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;
    fill(&node, &consortium).await?;
    node.stop().await?;
    Ok(node)
}

/// Writes `kibibytes` KiB of state, half as contracts and half as secrets.
pub async fn fill_state(node: &Node, consortium: &Consortium, kibibytes: u32) -> Result<()> {
    let half = kibibytes / 2;
    let body = |bytes: u32| "x".repeat(bytes as usize);
    let api = node.api(Some(consortium.first()))?;
    api.put("/app/contracts/bench", &json!({"data": "large"})).await?.expect_status(200)?;
    let target = Target::node(node, consortium.first());
    let contract = json!({"data": {"text": body(CONTRACT_SIZE)}}).to_string();
    target.write_many(LoadCase::fill(CONNECTIONS), (half / (CONTRACT_SIZE >> 10)).max(1), &contract)?;
    let value = json!({"value": body(SECRET_SIZE)}).to_string();
    let request = Request { method: "PUT", path: "/app/contracts/bench/secrets/key-{n}", body: &value };
    target.send_many(LoadCase::fill(CONNECTIONS), (half / (SECRET_SIZE >> 10)).max(1), &request)
}

async fn recover(keys: &KeyFolder, lost: &Node, name: String) -> Result<RecoveryResults> {
    let ledger = lost.ledger();
    let mut rounds = Vec::new();
    let mut peak = 0_f64;
    for _ in 0..ROUNDS {
        let started = Instant::now();
        run(Command::new(cgs_binary()).args(["ledger", "verify"]).arg(&ledger))?.expect_success("cgs ledger verify")?;
        let verified = started.elapsed().as_secs_f64();
        let copy = lost.directory().join("copy");
        let mut node = Node::for_recovery(&copy, &ledger, &lost.identity()?, Settings::on_free_port()?)?;
        let (public, private) = measure_phases(&mut node, keys, &lost.identity()?).await?;
        peak = peak.max(memory::read_status_mebibytes(node.pid().ok_or("the node has exited")?, "VmHWM:")?);
        node.kill()?;
        std::fs::remove_dir_all(copy)?;
        rounds.push([verified, public, private]);
    }
    println!("{name}: verification, public tables and private tables took {rounds:.2?} s, peak {peak:.0} MiB");
    Ok(RecoveryResults { name, mebibytes: ledger_size(&ledger)? >> 20, peak, rounds })
}

/// Times the two recovery phases in which the node reads the ledger. The members' vote between the phases is not timed.
async fn measure_phases(node: &mut Node, keys: &KeyFolder, earlier: &str) -> Result<(f64, f64)> {
    let consortium = Consortium::from_keys(keys)?;
    let started = Instant::now();
    node.spawn()?;
    wait_for(node, "/node/network", 200).await?;
    let public = started.elapsed().as_secs_f64();
    consortium.approve_recovery(node, earlier).await?;
    let api = node.api(None)?;
    let share = consortium.share(&api, keys, 0).await?;
    let started = Instant::now();
    consortium.submit_share(&api, 0, &share).await?.expect_status(200)?;
    wait_for(node, "/node/ready/app", 204).await?;
    Ok((public, started.elapsed().as_secs_f64()))
}

async fn wait_for(node: &mut Node, path: &str, status: u16) -> Result<()> {
    let started = Instant::now();
    while started.elapsed() < PHASE_TIMEOUT {
        if node.has_exited()? {
            return Err(format!("the node exited:\n{}", node.log_tail()).into());
        }
        // Errors are expected until the node has written its certificate and is listening.
        if let Ok(api) = node.api(None)
            && api.get(path).await.is_ok_and(|answer| answer.status == status)
        {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Err(format!("{path} did not return {status} within {PHASE_TIMEOUT:?}:\n{}", node.log_tail()).into())
}

fn ledger_size(ledger: &Path) -> Result<u64> {
    let sizes = std::fs::read_dir(ledger)?.map(|entry| Ok(entry?.metadata()?.len()));
    sizes.sum::<Result<u64>>()
}
