//! Benchmarks a release build against a baseline server measured in the same run. Start it with `cargo xtask bench`,
//! which builds the binaries and passes their paths in `CGS_BIN` and `CGS_LOADGEN`.

mod countersigning;
mod custody;
mod decisions;
mod evidence;
mod floor;
mod lives;
mod load;
mod machine;
mod memory;
mod nodes;
mod options;
mod pages;
mod proofs;
mod recovery;
mod restart;
mod rooms;
mod runs;
mod service;
mod statistics;
mod steady;
mod storage;
mod table;
mod turns;

use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use options::{Options, Step};
use service::Bench;
use suites::{KeyFolder, Result, scratch};
use table::Rows;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let options = Options::parse();
    let directory = scratch("bench")?;
    let bench = Bench { options, keys: KeyFolder::generate(&directory.join("keys"))?, directory };
    let before = machine::conditions(&bench.directory)?;
    println!("before: {before}");
    let mut results = Vec::new();
    let outcome = measure(&bench, &mut results).await;
    let text = table::render(&bench.options, &before, &machine::conditions(&bench.directory)?, &results);
    // A full run is long, so a failed step must not discard the results of the earlier steps.
    println!("\n{text}");
    outcome?;
    if bench.options.write {
        table::write(&text)?;
    }
    // The ledgers of a full run take tens of gigabytes.
    Ok(std::fs::remove_dir_all(bench.directory)?)
}

/// Runs the selected steps until one fails, and adds their rows to `results`.
async fn measure(bench: &Bench, results: &mut Vec<(Step, Rows)>) -> Result<()> {
    for &step in Step::value_variants().iter().filter(|&&step| bench.options.wants(step)) {
        let rows = match step {
            Step::Load => turns::measure(bench).await,
            Step::Rooms => rooms::measure(bench).await,
            Step::Lives => lives::measure(bench).await,
            Step::Memory => memory::measure(bench).await,
            Step::Restart => restart::measure(bench).await,
            Step::Recovery => recovery::measure(bench).await,
            Step::Custody => custody::measure(bench).await,
            Step::Countersigning => countersigning::measure(bench).await,
            Step::Nodes => nodes::measure(bench).await,
            Step::Cuts => nodes::power_cuts(bench).await,
            Step::Steady => steady::measure(bench).await,
            Step::Decisions => decisions::measure(bench).await,
            Step::Pages => pages::measure(bench.options.transactions),
            Step::Questions => runs::measure(bench).await,
            Step::Storage => storage::measure(bench).await,
            Step::Proofs => proofs::measure(bench).await,
            Step::Evidence => evidence::measure(),
        };
        results.push((step, rows?));
    }
    Ok(())
}

/// Returns the path to the load generator or baseline server binary.
fn tool(name: &str) -> Result<PathBuf> {
    let folder = std::env::var_os("CGS_LOADGEN").ok_or("run the benchmarks with `cargo xtask bench`")?;
    Ok(PathBuf::from(folder).join(name))
}
