//! Compares ledger verification time with CCF's Python package on the same files.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use suites::{Result, cgs_binary, python, repository};

use crate::service::Bench;
use crate::statistics::{medians, time};
use crate::table::Rows;

/// The ledgers to verify, as (writes, connections). With many connections, writes share a signature per batch. With one
/// connection, every write is followed by a signature.
const SHAPES: [(u32, u32); 2] = [(20_000, 64), (3_000, 1)];
/// Number of rounds. The two verifiers alternate, so that both run under similar machine conditions.
const ROUNDS: usize = 3;

/// Writes a ledger for each entry in `SHAPES` and times both verifiers on it.
pub async fn measure(bench: &Bench) -> Result<Rows> {
    let mut rows = Rows::new();
    for (writes, connections) in SHAPES {
        let mut service = bench.open(&format!("proof-{connections}")).await?;
        service.write_contracts(connections, writes)?;
        service.node.stop().await?;
        rows.push(verify(&service.node.ledger())?);
    }
    Ok(rows)
}

/// Returns the table row. The times include process startup, and the transactions include signature transactions.
fn verify(ledger: &Path) -> Result<String> {
    let mut rounds = Vec::new();
    let mut report = Value::Null;
    for _ in 0..ROUNDS {
        let (ours, said) = time(
            Command::new(cgs_binary()).args(["--output", "json", "ledger", "verify", "--any-service"]).arg(ledger),
        )?;
        report = serde_json::from_str(&said)?;
        let (theirs, _) = time(Command::new(python()).arg(repository().join("tests/interop/ledger.py")).arg(ledger))?;
        println!("verified in {ours:.2} s, Python {theirs:.2} s");
        rounds.push([ours, theirs, theirs / ours]);
    }
    let last = report["last"].as_str().and_then(|last| last.split('.').nth(1));
    let signatures = report["signatures"].as_u64().filter(|count| report["coseSignatures"] == *count);
    let (transactions, signatures) = last.zip(signatures).ok_or("a figure is missing from the verification report")?;
    let [ours, theirs, ratio] = medians(&rounds);
    Ok(format!("| {transactions} | {signatures} | {ours:.2} | {theirs:.2} | {ratio:.1} |"))
}
