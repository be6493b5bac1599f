//! Runs the tests that start Spark, apart from the one job in `cargo xtask test`.

use std::path::Path;

use crate::places::{install_once, repository, succeed, target};
use crate::report::Report;
use crate::test_build::Settings;
use crate::tools::{JAVA, SPARK};
use crate::{Result, python, test_tools};

/// The name by which `--only` selects these tests.
pub(super) const NAME: &str = "spark";

const RERUN_COMMAND: &str = "cargo xtask seeds --only spark";

const PREREQUISITES: [&str; 4] = ["bubblewrap", "a working job sandbox", JAVA.name, SPARK];

/// Runs the tests, or reports them as skipped if this machine cannot run them.
pub(super) fn run(binaries: &Settings, report: &mut Report) -> Result<()> {
    let Some(settings) = test_tools::provide("Spark jobs", &PREREQUISITES, report)? else { return Ok(()) };
    let pytest = |python: &Path, tests: &str| {
        let words = ["pytest", "--verbose", "-p", "no:cacheprovider", tests];
        let mut command = python::tool(python, &repository(), &words);
        command.envs(settings.iter().chain(binaries).cloned());
        command
    };
    let main_python = python::environment()?;
    // cgs replaces a job environment that has a package outside its lock, so pytest gets its own directory.
    let pytest_directory = target().join("pytest");
    install_once(&pytest_directory, python::PYTEST, || {
        let mut install = python::pip_install(&main_python);
        succeed(install.args(["--upgrade", "--no-warn-conflicts", python::PYTEST, "--target"]).arg(&pytest_directory))
    })?;
    let mut scripts = pytest(&python::spark()?, "packages/jobs/tests/test_spark_scripts.py");
    scripts.env("PYTHONPATH", pytest_directory);
    report.check("Spark scripts in the sandbox", RERUN_COMMAND, &mut scripts)?;
    let mut jobs = pytest(&main_python, "tests/packages/spark");
    report.check("Spark jobs with a service", RERUN_COMMAND, &mut jobs)
}
