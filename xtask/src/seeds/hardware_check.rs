//! Runs the hardware check on machines that cannot give the guarantee, and on a mock of Azure.

use std::path::PathBuf;
use std::process::Command;

use crate::places::{install_once, repository, succeed, target};
use crate::report::Report;
use crate::test_build::Settings;
use crate::test_tools::{Installation, PYTHON, SDKS};
use crate::{Result, python};

/// The name by which `--only` selects these tests.
pub(super) const NAME: &str = "hardware-check";

const TITLE: &str = "Hardware check on old firmware and a mock of Azure";

const RERUN_COMMAND: &str = "cargo xtask seeds --only hardware-check";

const PREREQUISITES: [&str; 6] =
    ["Node.js", "bubblewrap", "a working job sandbox", "user namespaces", "/dev/fuse", "mke2fs"];

/// The tests use only its argument parser.
const AZURE_CLI: &str = "azure-cli==2.91.0";

/// Runs the tests, or reports them as skipped if this machine cannot run them.
pub(super) fn run(binaries: &Settings, report: &mut Report) -> Result<()> {
    let installation = Installation::start(|name| matches!(name, PYTHON | SDKS) || PREREQUISITES.contains(&name));
    let (settings, mut availability) = installation.finish(report)?;
    if let Some(missing) = PREREQUISITES.iter().find(|name| !availability.has(name)) {
        report.skip(TITLE, &format!("needs {missing}"));
        return Ok(());
    }
    let folder = repository().join("tests/hardware-check");
    let words = ["pytest", "--verbose", "-p", "no:cacheprovider", "--ignore=test_kvm.py"];
    let mut tests = python::tool(&python::environment()?, &folder, &words);
    tests.envs(settings.iter().chain(binaries).cloned());
    tests.env("CGS_AZ_PYTHON", azure_cli()?);
    report.check(TITLE, RERUN_COMMAND, &mut tests)
}

/// Returns the Python interpreter of an environment that contains the Azure CLI.
fn azure_cli() -> Result<PathBuf> {
    let directory = target().join("azure-cli");
    let interpreter = directory.join("bin/python");
    install_once(&directory, AZURE_CLI, || {
        succeed(Command::new("python3").args(["-m", "venv", "--clear"]).arg(&directory))?;
        succeed(python::pip_install(&interpreter).arg(AZURE_CLI))
    })?;
    Ok(interpreter)
}
