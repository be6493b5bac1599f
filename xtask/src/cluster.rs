//! `cargo xtask cluster`: breaks a service of several nodes for as long as wanted, of which `cargo xtask test` runs a short form.

use std::process::Command;

use crate::places::{cargo, repository, target};
use crate::{Result, python};

/// Builds the binary, and runs `tests/cluster/run.py` with these options; true if nothing was wrong.
pub(crate) fn run(options: &[&str]) -> Result<bool> {
    let python = python::environment()?;
    // With the features that the tests of the workspace have, so that nothing is compiled again.
    if !cargo()
        .args([
            "build",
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
