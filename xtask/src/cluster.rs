//! `cargo xtask cluster`: injects faults into a multi-node service for a chosen duration. `cargo xtask test` runs a
//! short version.

use std::process::Command;

use crate::places::repository;
use crate::report::Report;
use crate::{Result, python, test_build};

/// Builds the binary and runs `tests/cluster/run.py` with `options`. Returns `true` if no problem was found.
pub(crate) fn run(options: &[&str]) -> Result<bool> {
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
