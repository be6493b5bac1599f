//! Compares disaster recovery time with the time needed to verify the same ledger.
//!
//! One ledger has the writes of the restart benchmark. The other has about one KiB of state for each of the
//! `--transactions`, split evenly between contracts and secrets. A recovery verifies only the last signature in each
//! chunk, which covers the others, so a ledger with many small batches is faster to recover than to verify.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;
use suites::{Api, Consortium, Node, Result, Settings, cgs_binary};

use crate::load::{Request, Target};
use crate::machine::memory_mebibytes;
use crate::restart;
use crate::service::{Bench, CONTRACT_PATH, Service};
use crate::statistics::{medians, time};
use crate::table::Rows;

/// Number of rounds. Verification and recovery alternate, so that both run under similar machine conditions.
const ROUNDS: usize = 3;
/// Timeout for each of the two recovery phases.
const PHASE_TIMEOUT: Duration = Duration::from_secs(600);
/// Size in bytes of each contract in the large-state ledger. Contracts are stored in public tables.
const CONTRACT_SIZE: u32 = 60_000;
/// Size in bytes of each secret in the large-state ledger. Secrets are stored in private tables.
const SECRET_SIZE: u32 = 20_000;
const CONNECTIONS: u32 = 16;

/// Benchmarks the recovery of two ledgers: one with `transactions` transactions, and one with a large state (1 GiB per
/// million `transactions`).
pub async fn measure(bench: &Bench) -> Result<Rows> {
    let (transactions, mebibytes) = (bench.options.transactions, bench.state_mebibytes());
    let many = bench.open("recovery-many").await?;
    restart::fill(&many, transactions).await?;
    let first = recover(bench, many, &format!("{transactions} transactions")).await?;
    let large = bench.open("recovery-large").await?;
    fill_state(&large.node, &large.consortium, mebibytes).await?;
    Ok(vec![first, recover(bench, large, &format!("{mebibytes} MiB of state")).await?])
}

/// Writes `mebibytes` MiB of state, half as contracts and half as secrets.
pub async fn fill_state(node: &Node, consortium: &Consortium, mebibytes: u32) -> Result<()> {
    let count = |bytes: u32| (mebibytes * 512 / (bytes >> 10)).max(1);
    node.api(Some(consortium.first()))?.put(CONTRACT_PATH, &json!({"data": "large"})).await?.expect_status(200)?;
    let target = Target::node(node, consortium.first());
    let contract = json!({"data": {"text": "x".repeat(CONTRACT_SIZE as usize)}});
    target.fill(CONNECTIONS, count(CONTRACT_SIZE), &Request::write(contract))?;
    target.fill(CONNECTIONS, count(SECRET_SIZE), &Request::secret("key-{n}", SECRET_SIZE as usize))
}

/// Stops a service, repeatedly verifies and recovers its ledger, and then deletes its files. Returns the table row.
async fn recover(bench: &Bench, mut lost: Service, name: &str) -> Result<String> {
    lost.node.stop().await?;
    let ledger = lost.node.ledger();
    let mut rounds = Vec::new();
    let mut peak = 0_f64;
    for _ in 0..ROUNDS {
        let (verified, _) = time(Command::new(cgs_binary()).args(["ledger", "verify", "--any-service"]).arg(&ledger))?;
        let copy = lost.node.directory().join("copy");
        let mut node = Node::for_recovery(&copy, &ledger, &lost.node.identity()?, Settings::on_free_port()?)?;
        let (public, private) = measure_phases(bench, &mut node, &lost).await?;
        peak = peak.max(memory_mebibytes(node.pid(), "VmHWM:")?);
        node.kill()?;
        std::fs::remove_dir_all(copy)?;
        println!("{name}: verification {verified:.2} s, public tables {public:.2} s, private tables {private:.2} s");
        rounds.push([verified, public, private, (public + private) / verified]);
    }
    let mebibytes = ledger_size(&ledger)? >> 20;
    std::fs::remove_dir_all(lost.node.directory())?;
    let [verified, public, private, ratio] = medians(&rounds);
    Ok(format!("| {name} | {mebibytes} | {public:.1} | {private:.1} | {peak:.0} | {verified:.1} | {ratio:.2} |"))
}

/// Times the two recovery phases in which the node reads the ledger. The public phase lasts from process start until
/// members can vote. The private phase lasts from the last recovery share until the application responds.
async fn measure_phases(bench: &Bench, node: &mut Node, lost: &Service) -> Result<(f64, f64)> {
    let started = Instant::now();
    node.spawn()?;
    wait_for(node, "/node/network", 200).await?;
    let public = started.elapsed().as_secs_f64();
    lost.consortium.approve_recovery(node, &lost.node.identity()?).await?;
    let api = node.api(None)?;
    let share = lost.consortium.share(&api, &bench.keys, 0).await?;
    let started = Instant::now();
    lost.consortium.submit_share(&api, 0, &share).await?.expect_status(200)?;
    wait_for(node, "/node/ready/app", 204).await?;
    Ok((public, started.elapsed().as_secs_f64()))
}

async fn wait_for(node: &mut Node, path: &str, status: u16) -> Result<()> {
    let (url, certificate) = (node.url(), node.service_certificate());
    // Errors are expected until the node has written its certificate and is listening.
    let responds = async || match Api::new(&url, &certificate, None) {
        Ok(api) => api.get(path).await.is_ok_and(|answer| answer.status == status),
        Err(_) => false,
    };
    node.wait_until(PHASE_TIMEOUT, responds).await
}

fn ledger_size(ledger: &Path) -> Result<u64> {
    let sizes = std::fs::read_dir(ledger)?.map(|entry| Ok(entry?.metadata()?.len()));
    sizes.sum::<Result<u64>>()
}
