//! `cargo xtask cluster`: injects faults into a multi-node service for a chosen duration. `cargo xtask test` runs a
//! short version.

use std::process::Command;

use crate::places::repository;
use crate::report::Report;
use crate::{Result, python, test_build};

/// Inject machine and network faults into a cluster under load
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Options for `tests/cluster/run.py`
    ///
    /// `--for 2h` tries seeds for two hours, and `--seed SEED` repeats one. `--nodes N` sets the cluster's size, and
    /// `--each TIME` the time under faults for each seed. `--once FAULTS` injects only these faults, once each.
    /// `--keep` keeps the files even if no problem is found.
    #[arg(allow_hyphen_values = true)]
    options: Vec<String>,
}

/// Builds the binary and runs `tests/cluster/run.py` with `options`. Returns `true` if no problem was found.
pub(crate) fn run(Options { options }: &Options) -> Result<bool> {
    let python = python::environment()?;
    let mut report = Report::default();
    let Some(binaries) = test_build::build_binaries(&mut report)? else {
        return Ok(false);
    };
    let Some(shipped_binaries) = test_build::build_shipped_binaries(&mut report)? else {
        return Ok(false);
    };
    let mut command = Command::new(python);
    command.arg(repository().join("tests/cluster/run.py")).args(options);
    command.envs(binaries).envs(shipped_binaries).env("PYTHONDONTWRITEBYTECODE", "1");
    Ok(command.status()?.success())
}
