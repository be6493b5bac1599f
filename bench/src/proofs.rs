//! Compares ledger verification time with CCF's Python package on the same files.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use serde_json::{Value, json};
use suites::{Consortium, KeyFolder, Node, Result, Settings, cgs_binary, python, repository, run};

use crate::load::{LoadCase, Target, median};

/// The ledgers to verify, as (writes, connections). With many connections, writes share a signature per batch. With one
/// connection, every write is followed by a signature.
const SHAPES: [(u32, u32); 2] = [(20_000, 64), (3_000, 1)];
/// Number of rounds. The two verifiers alternate, so that both run under similar machine conditions.
const ROUNDS: usize = 3;

pub struct VerificationResults {
    /// Total number of transactions, including signature transactions.
    pub transactions: u64,
    /// Number of node signatures. The ledger contains the same number of service signatures.
    pub signatures: u64,
    /// Run time of `cgs ledger verify` in each round, in seconds, including process startup.
    ours: Vec<f64>,
    /// Run time of CCF's Python package in each round, in seconds.
    theirs: Vec<f64>,
}

impl VerificationResults {
    /// Returns the median run time of `cgs ledger verify`, in seconds.
    pub fn seconds(&self) -> f64 {
        median(self.ours.clone())
    }

    /// Returns the median run time of CCF's Python package, in seconds.
    pub fn python_seconds(&self) -> f64 {
        median(self.theirs.clone())
    }

    /// Returns the median speed-up of `cgs ledger verify` over CCF's Python package.
    pub fn ratio(&self) -> f64 {
        median(self.theirs.iter().zip(&self.ours).map(|(theirs, ours)| theirs / ours).collect())
    }
}

/// Writes a ledger for each entry in `SHAPES` and times both verifiers on it.
pub async fn measure(directory: &Path, keys: &KeyFolder) -> Result<Vec<VerificationResults>> {
    let mut proofs = Vec::new();
    for (writes, connections) in SHAPES {
        let directory = directory.join(format!("proof-{connections}"));
        let ledger = write(&directory, keys, writes, connections).await?;
        proofs.push(verify(&ledger)?);
    }
    Ok(proofs)
}

/// Writes a ledger, stops the node and returns the ledger's path.
async fn write(directory: &Path, keys: &KeyFolder, writes: u32, connections: u32) -> Result<std::path::PathBuf> {
    let consortium = Consortium::from_keys(keys)?;
    let mut node = Node::prepare(directory, keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;
    let body = json!({"data": {"text": "x".repeat(crate::CONTRACT_TEXT_LENGTH)}}).to_string();
    let case = LoadCase::fill(connections);
    Target::node(&node, consortium.first()).write_many(case, writes, &body)?;
    let ledger = node.ledger();
    node.stop().await?;
    Ok(ledger)
}

fn verify(ledger: &Path) -> Result<VerificationResults> {
    let script = repository().join("tests/interop/ledger.py");
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    let mut report = Value::Null;
    for _ in 0..ROUNDS {
        let started = Instant::now();
        let said = run(Command::new(cgs_binary()).args(["--output", "json", "ledger", "verify"]).arg(ledger))?;
        ours.push(started.elapsed().as_secs_f64());
        report = serde_json::from_str(&said.expect_success("cgs ledger verify")?)?;
        let started = Instant::now();
        run(Command::new(python()).arg(&script).arg(ledger))?.expect_success("Python ccf")?;
        theirs.push(started.elapsed().as_secs_f64());
    }
    let last = report["last"].as_str().and_then(|last| last.split('.').nth(1)?.parse().ok());
    let signatures = report["signatures"].as_u64().filter(|count| report["coseSignatures"] == *count);
    let (transactions, signatures) = last.zip(signatures).ok_or("a figure is missing from the verification report")?;
    println!("{transactions} transactions: {ours:.2?} s, Python {theirs:.2?} s");
    Ok(VerificationResults { transactions, signatures, ours, theirs })
}
