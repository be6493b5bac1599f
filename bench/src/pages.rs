//! Measures how long it takes to read a page of past events from a short and a long history.

use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;
use suites::{Result, run};

pub struct PaginationResults {
    /// Number of entries (past states) in the short history and in the long history.
    pub states: (u64, u64),
    /// Median time to read a page of 100 entries from the short history and from the long history, in milliseconds.
    pub milliseconds: (f64, f64),
}

/// Runs the replication crate's `pages` example, which writes two histories and reads pages from them. The long history
/// contains `states` states.
pub fn measure(states: u32) -> Result<Option<PaginationResults>> {
    let Some(program) = std::env::var_os("CGS_PAGES").map(PathBuf::from).filter(|program| program.exists()) else {
        println!("skipping history queries: run `cargo xtask bench` to include them");
        return Ok(None);
    };
    let said = run(Command::new(program).arg(states.to_string()))?.expect_success("pages")?;
    print!("{said}");
    let line = said.lines().rev().find(|line| line.starts_with('{')).ok_or("the `pages` example printed no figures")?;
    let figures: Value = serde_json::from_str(line)?;
    let of = |name: &str| figures[name].as_f64().ok_or_else(|| format!("pages: {name} is missing from {line}"));
    let count = |name: &str| figures[name].as_u64().ok_or_else(|| format!("pages: {name} is missing from {line}"));
    Ok(Some(PaginationResults {
        states: (count("short_states")?, count("long_states")?),
        milliseconds: (of("short_ms")?, of("long_ms")?),
    }))
}
