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
mod questions;
mod recovery;
mod restart;
mod rooms;
mod steady;
mod storage;
mod table;
mod turns;

use std::path::{Path, PathBuf};

use machine::MachineConditions;
use options::Options;
use suites::{KeyFolder, Result, scratch};
use table::BenchmarkResults;

/// Text length that results in a contract of about 1 KiB.
const CONTRACT_TEXT_LENGTH: usize = 960;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let options = Options::parse()?;
    let directory = scratch("bench")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let before = MachineConditions::now(&directory)?;
    println!("before: {}", before.describe());
    let mut figures = BenchmarkResults::default();
    let outcome = measure(&options, &directory, &keys, &mut figures).await;
    let conditions = table::conditions(&options, &before, &MachineConditions::now(&directory)?);
    let text = format!("{conditions}{}", figures.render());
    // A full run is long, so a failed step must not discard the results of the earlier steps.
    println!("\n{text}");
    outcome?;
    if options.write {
        table::write(&text)?;
    }
    // The ledgers of a full run take tens of gigabytes.
    Ok(std::fs::remove_dir_all(directory)?)
}

/// Runs the selected steps until one fails, and adds their results to `figures`.
async fn measure(options: &Options, directory: &Path, keys: &KeyFolder, figures: &mut BenchmarkResults) -> Result<()> {
    if options.wants("load") {
        figures.load = turns::measure(options, directory, keys).await?;
    }
    if options.wants("rooms") {
        figures.load.extend(rooms::measure(options, directory, keys).await?);
    }
    if options.wants("lives") {
        figures.lives = Some(lives::measure(directory, keys).await?);
    }
    if options.wants("memory") {
        figures.memory = Some(memory::measure(directory, keys).await?);
    }
    if options.wants("restart") {
        figures.restart = Some(restart::measure(directory, keys, options.transactions).await?);
    }
    if options.wants("recovery") {
        figures.recoveries = recovery::measure(directory, keys, options.transactions).await?;
    }
    if options.wants("custody") {
        figures.custody = Some(custody::measure(options, directory, keys).await?);
    }
    if options.wants("countersigning") {
        figures.countersigning = Some(countersigning::measure(directory, keys).await?);
    }
    if options.wants("nodes") {
        figures.nodes = Some(nodes::measure(options, directory, keys).await?);
    }
    if options.wants("cuts") {
        figures.power_cuts = Some(nodes::power_cuts(options, directory, keys).await?);
    }
    if options.wants(options::STEADY) {
        figures.steady = Some(steady::measure(options.minutes, directory, keys).await?);
    }
    if options.wants("decisions") {
        figures.decisions = Some(decisions::measure(directory, keys).await?);
    }
    if options.wants("pages") {
        figures.pages = pages::measure(options.transactions)?;
    }
    if options.wants("questions") {
        figures.questions = Some(questions::measure(options, directory, keys).await?);
    }
    if options.wants("storage") {
        figures.storage = Some(storage::measure(options, directory, keys).await?);
    }
    if options.wants("proofs") {
        figures.proofs = proofs::measure(directory, keys).await?;
    }
    if options.wants("evidence") {
        figures.evidence = evidence::measure()?;
    }
    Ok(())
}

/// Returns the path to the load generator or baseline server binary.
fn tool(name: &str) -> Result<PathBuf> {
    let folder = std::env::var_os("CGS_LOADGEN").ok_or("run the benchmarks with `cargo xtask bench`")?;
    Ok(PathBuf::from(folder).join(name))
}
