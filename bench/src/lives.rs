//! Measures how long the first start, a restart and `cgs demo` take.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;
use suites::{Consortium, KeyFolder, Node, Result, Settings, cgs_binary, run};

use crate::load::{LoadCase, Target, median};

const ROUNDS: usize = 5;
const TRANSACTIONS: u32 = 10_000;

/// Median startup times, in seconds.
pub struct StartupTimes {
    /// Time from process start until `/node/network` responds.
    pub answering: f64,
    /// Time from the node's first response until the service is open and the application is ready. Includes three
    /// members' acknowledgements, the proposal to open the service and three votes.
    pub open: f64,
    /// Time from process start until a contract can be read, when restarting after SIGKILL with 10,000 transactions on
    /// disk.
    pub back: f64,
    /// Total run time of `cgs demo`.
    pub demo: f64,
}

/// Measures each startup time over several rounds.
pub async fn measure(directory: &Path, keys: &KeyFolder) -> Result<StartupTimes> {
    let mut answering = Vec::new();
    let mut open = Vec::new();
    for number in 0..ROUNDS {
        let (first, second) = measure_first_start(&directory.join(format!("life-{number}")), keys).await?;
        answering.push(first);
        open.push(second);
    }
    let back = measure_restarts(&directory.join("comeback"), keys).await?;
    let mut demo = Vec::new();
    for _ in 0..3 {
        let started = Instant::now();
        run(Command::new(cgs_binary()).arg("demo"))?.expect_success("cgs demo")?;
        demo.push(started.elapsed().as_secs_f64());
    }
    Ok(StartupTimes { answering: median(answering), open: median(open), back: median(back), demo: median(demo) })
}

async fn measure_first_start(directory: &Path, keys: &KeyFolder) -> Result<(f64, f64)> {
    let consortium = Consortium::from_keys(keys)?;
    let mut node = Node::prepare(directory, keys.path(), Settings::on_free_port()?)?;
    let started = Instant::now();
    node.start().await?;
    let answering = started.elapsed();
    consortium.activate_and_open(&node).await?;
    let open = started.elapsed();
    node.stop().await?;
    Ok((answering.as_secs_f64(), open.as_secs_f64()))
}

async fn measure_restarts(directory: &Path, keys: &KeyFolder) -> Result<Vec<f64>> {
    let consortium = Consortium::from_keys(keys)?;
    let mut node = Node::prepare(directory, keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;
    let body = json!({"data": {"text": "x".repeat(crate::CONTRACT_TEXT_LENGTH)}});
    let api = node.api(Some(consortium.first()))?;
    api.put("/app/contracts/bench", &body).await?.expect_status(200)?;
    let case = LoadCase::fill(64);
    Target::node(&node, consortium.first()).write_many(case, TRANSACTIONS, &body.to_string())?;
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        node.kill()?;
        let started = Instant::now();
        node.start().await?;
        let api = node.api(Some(consortium.first()))?;
        while api.post("/app/contracts/bench").await?.status != 200 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        times.push(started.elapsed().as_secs_f64());
    }
    node.stop().await?;
    Ok(times)
}
