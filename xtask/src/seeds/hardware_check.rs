//! Runs the hardware check on machines that cannot give the guarantee, and on a mock of Azure.

use crate::places::repository;
use crate::prerequisites::Availability;
use crate::report::Report;
use crate::test_build::Settings;
use crate::{Result, python, test_tools};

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
    let Some(settings) = test_tools::provide(TITLE, &PREREQUISITES, report)? else { return Ok(()) };
    let folder = repository().join("tests/hardware-check");
    let words = ["pytest", "--verbose", "-p", "no:cacheprovider", "--ignore=test_kvm.py"];
    let mut tests = python::tool(&python::environment()?, &folder, &words);
    if let Some(reason) = Availability::default().reason_to_skip(&["$CGS_SAMPLES/attestation/uvm"]) {
        report.skip("The guarantee on a mock of Azure", &reason);
        tests.args(["--deselect", "test_azure.py::test_guarantee_holds_with_a_current_utility_vm"]);
    }
    tests.envs(settings.iter().chain(binaries).cloned());
    tests.env("CGS_AZ_PYTHON", python::with_packages("azure-cli", AZURE_CLI)?);
    report.check(TITLE, RERUN_COMMAND, &mut tests)
}
