//! `cargo xtask cluster`: injects faults into a multi-node service for a chosen duration. `cargo xtask test` runs a
//! short version.

use std::process::Command;

use crate::places::{cargo, repository, target};
use crate::{Result, python};

/// Builds the binary and runs `tests/cluster/run.py` with `options`. Returns `true` if no problem was found.
pub(crate) fn run(options: &[&str]) -> Result<bool> {
    let python = python::environment()?;
    // Build with the same features as the workspace tests, so that nothing is recompiled.
    if !cargo()
        .args([
            "build",
            "--profile=test",
            "--workspace",
            "--bin",
            "cgs",
            "--bin",
            "cgs-node",
            "--bin",
            "cgs-sidecar",
        ])
        .status()?
        .success()
    {
        return Ok(false);
    }
    let mut command = Command::new(python);
    command.arg(repository().join("tests/cluster/run.py")).args(options);
    command
        .env("CGS_BIN", target().join("debug/cgs"))
        .env("CGS_NODE_BIN", target().join("debug/cgs-node"))
        .env("CGS_SIDECAR_BIN", target().join("debug/cgs-sidecar"))
        .env("PYTHONDONTWRITEBYTECODE", "1");
    Ok(command.status()?.success())
}
