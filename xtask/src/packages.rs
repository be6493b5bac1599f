//! Tasks for the Python and Node.js packages. `dist` builds the packages, and `lint` checks them along with their
//! examples and tests.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::Result;
use crate::places::repository;
use crate::report::Report;

/// The script that builds all packages.
const BUILD_SCRIPT: &str = "packages/build_packages.py";
/// Exit code of the build script when a registry is unreachable.
const NOT_FETCHED: i32 = 75;
const RERUN_COMMAND: &str = "cargo xtask lint";
/// The script that writes the packages' API reference page. With `--check`, it verifies that the page is up to date.
const REFERENCE_SCRIPT: &str = "packages/reference.py";

/// The Python sources of the packages, their examples, tests and benchmarks.
pub(crate) const PYTHON_SOURCES: [&str; 5] = ["packages", "examples", "tests/packages", "tests/workloads", "bench"];

/// The mypy runs, as (working directory, arguments, directories of additional modules to import).
const MYPY_TARGETS: [(&str, &[&str], &str); 13] = [
    ("packages/python", &["src"], ""),
    // Ignore missing imports, because the dependencies of the query engine and the examples are not installed in this
    // environment.
    ("packages/answers", &["--ignore-missing-imports", "src", "tests"], "packages/python/src"),
    ("packages/sql", &["--ignore-missing-imports", "src", "tests"], "packages/answers/src"),
    ("packages/jobs", &["--ignore-missing-imports", "src"], "packages/python/src"),
    ("examples/jobs", &["--ignore-missing-imports", "--exclude", "training/", "."], ""),
    // This example is checked separately, because `regression` also has a module called `train`.
    ("examples/jobs/training", &["--ignore-missing-imports", "."], ""),
    ("tests/workloads", &["--ignore-missing-imports", "."], ""),
    ("bench", &["--ignore-missing-imports", "."], "packages/answers/src"),
    ("packages", &["build_packages.py", "reference.py"], ""),
    ("tests/packages", &["."], "packages"),
    ("examples/joined-data", &["--ignore-missing-imports", "."], "packages/python/src"),
    ("examples/owner-keys", &["."], "packages/python/src"),
    ("examples/approved-analyses", &["--ignore-missing-imports", "."], "packages/python/src"),
];

/// Returns the packages' version in a release. They keep the libraries' version number, so that their dependants'
/// version ranges still match, and take the release's build metadata.
fn version_in(release: &str) -> Result<String> {
    let manifest = std::fs::read_to_string(repository().join("packages/python/pyproject.toml"))?;
    let number = manifest.lines().find_map(|line| line.strip_prefix("version = "));
    let number = number.ok_or("the Python SDK's manifest has no version")?;
    let (_, build) = release.split_once('+').ok_or("the release has no build metadata")?;
    Ok(format!("{}+{build}", number.trim_matches('"')))
}

/// Builds the packages for a release, and returns their paths. If a registry is unreachable, passes a notice to
/// `skip` and returns no paths.
pub(crate) fn build(directory: &Path, release: &str, skip: impl FnOnce(&str) -> Result<()>) -> Result<Vec<PathBuf>> {
    let built = run(directory, &version_in(release)?)?;
    if built.status.code() == Some(NOT_FETCHED) {
        skip(&format!(
            "skipped: the packages for Python and Node.js, whose tools could not be fetched: {}",
            String::from_utf8_lossy(&built.stderr).trim()
        ))?;
        return Ok(Vec::new());
    }
    if !built.status.success() {
        return Err(format!("{BUILD_SCRIPT}: {}", String::from_utf8_lossy(&built.stderr).trim()).into());
    }
    let paths = String::from_utf8(built.stdout)?;
    Ok(paths.lines().map(PathBuf::from).collect())
}

/// Checks the packages' API reference page, and the types of the Python packages, the examples and their tests.
pub(crate) fn check(report: &mut Report, python: &Path) -> Result<()> {
    report.check("the page of the packages' methods", "cargo xtask docs", reference().arg("--check"))?;
    for (folder, arguments, imported) in MYPY_TARGETS {
        let mut command = crate::python::tool(python, &repository().join(folder), &["mypy", "--strict"]);
        let imported = imported.split_whitespace().map(|directory| repository().join(directory));
        command.args(arguments).env("MYPYPATH", std::env::join_paths(imported)?);
        report.check(&format!("mypy {folder}"), RERUN_COMMAND, &mut command)?;
    }
    Ok(())
}

/// Returns the command that writes the packages' API reference page.
pub(crate) fn reference() -> Command {
    let mut command = Command::new("python3");
    command.current_dir(repository()).arg(REFERENCE_SCRIPT);
    command
}

fn run(directory: &Path, version: &str) -> Result<Output> {
    let mut command = Command::new("python3");
    command.current_dir(repository()).arg(BUILD_SCRIPT);
    command.arg("--to").arg(directory).args(["--version", version]);
    command.output().map_err(|why| format!("python3 {BUILD_SCRIPT}: {why}").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_do_not_take_the_version_number_of_the_binaries() {
        let version = version_in("7.0.0+202601020304.abcdef012").unwrap();
        assert!(version.starts_with("0.1.") && version.ends_with("+202601020304.abcdef012"));
    }
}
