//! Builds the code under test. Every task that runs tests gets its Cargo commands here, so they all share one set of
//! artefacts: a different profile, variable or set of features would recompile most of the dependencies. Only
//! the longest simulations have a build of their own.

use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use crate::binaries::{ATTESTED_SELECTION, Binary};
use crate::places::{self, target};
use crate::report::Report;
use crate::{Result, compiler};

const PROFILE: &str = "testing";
const RERUN_COMMAND: &str = "cargo xtask check";

/// Cargo unifies the features of the selected packages. These two enable the same features as `--workspace`, and have
/// few tests of their own. `bench` depends on the crates that `cgs` does not (see its manifest).
const FEATURE_PACKAGES: [&str; 2] = ["--package=cgs", "--package=bench"];

/// The binaries under test, each with the variable that gives its path to the tests.
const BINARIES: [(&str, &str); 4] = [
    ("CGS_BIN", "cgs"),
    ("CGS_NODE_BIN", "cgs-node"),
    ("CGS_SIDECAR_BIN", "cgs-sidecar"),
    ("CGS_SIMULATED_GUEST_BIN", "simulated-guest"),
];

/// Environment variables for the tests, with the paths of binaries and tools.
pub(crate) type Settings = Vec<(&'static str, PathBuf)>;

static RUNS_CLIPPY: LazyLock<bool> = LazyLock::new(compiler::has_release_clippy);

/// Returns the command `cargo TASK` with the settings of the test build. The caller selects the packages.
fn cargo(task: &str) -> Command {
    cargo_with_profile(task, PROFILE)
}

fn cargo_with_profile(task: &str, profile: &str) -> Command {
    let mut command = places::cargo();
    command.args([task, "--profile", profile]);
    // Each of the thousands of test processes would first measure the processor's jitter for 0.1 s, as one more source
    // of randomness.
    command.env("AWS_LC_SYS_NO_JITTER_ENTROPY", "1");
    // With these settings, the compiler's allocator uses huge pages and keeps freed memory, which avoids most page faults.
    command.env("MALLOC_CONF", "thp:always,metadata_thp:always,dirty_decay_ms:-1");
    if *RUNS_CLIPPY {
        // `clippy-driver` generates the same code as rustc, so one build serves both the lints and the tests.
        command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
    }
    command
}

/// Returns `cargo test` for the whole workspace, with further arguments.
pub(crate) fn workspace_tests(arguments: &[&str]) -> Command {
    let mut command = cargo("test");
    command.arg("--workspace").args(arguments);
    command
}

/// Returns `cargo test` for some packages, with further arguments.
pub(crate) fn package_tests(packages: &[impl AsRef<str>], arguments: &[&str]) -> Command {
    let mut command = cargo("test");
    command.args(FEATURE_PACKAGES);
    command.args(packages.iter().map(|package| format!("--package={}", package.as_ref())));
    command.args(arguments);
    command
}

/// Returns `cargo test` for one package, in a separate, optimised build.
pub(crate) fn optimised_tests(package: &str) -> Command {
    let mut command = cargo_with_profile("test", "simulation");
    command.args(["--package", package]);
    command
}

/// Returns the path at which Cargo puts a binary.
pub(crate) fn program(name: &str) -> PathBuf {
    target().join(PROFILE).join(name)
}

/// Reports clippy as skipped if the builds cannot run it.
pub(crate) fn report_missing_clippy(report: &mut Report) {
    if !*RUNS_CLIPPY {
        let reason = "needs the clippy of the release compiler (xtask/src/compiler.rs)";
        report.missing_tool("clippy", reason, RERUN_COMMAND);
        report.skip("clippy", reason);
    }
}

/// Returns a command that builds all libraries and binaries. Selecting a test target enables the dev-dependencies'
/// features, as in the builds of the tests.
fn workspace_build() -> Command {
    let mut command = cargo("build");
    command.args(["--workspace", "--lib", "--bins", "--test=suites"]);
    command
}

/// Builds all libraries, binaries and end-to-end suites. Returns the binaries' paths, or `None` if the build failed.
pub(crate) fn build_binaries(report: &mut Report) -> Result<Option<Settings>> {
    let title = "Build: the libraries, the binaries and the suites";
    if !report.build(title, RERUN_COMMAND, workspace_build().arg("--test=command_line"))? {
        return Ok(None);
    }
    let copies = BINARIES.map(|(variable, name)| Ok((variable, copy_binary(name, "tested")?)));
    copies.into_iter().collect::<Result<_>>().map(Some)
}

/// Builds `cgs` with the features of `cargo demo`, and returns its path. Call this before [`build_binaries`], which
/// replaces the binary with the full one.
pub(crate) fn build_without_web(report: &mut Report) -> Result<Option<PathBuf>> {
    let title = "Build: the libraries, and cgs without the web feature";
    let is_built = report.build(title, "cargo demo", workspace_build().arg("--no-default-features"))?;
    Ok(is_built.then(|| program("cgs")))
}

/// Builds the attested binaries with the features that `cargo xtask dist` ships, which exclude the test
/// features of a workspace build. Returns the paths of the node and the sidecar, or `None` if the build failed.
pub(crate) fn build_shipped_binaries(report: &mut Report) -> Result<Option<Settings>> {
    let title = "Build: the attested binaries with the features that ship";
    let again = "cargo xtask test --only conformance";
    if !report.build(title, again, cargo("build").arg("--bins").args(ATTESTED_SELECTION))? {
        return Ok(None);
    }
    let mut settings = Settings::new();
    for binary in Binary::ATTESTED {
        if let Some((variable, name)) = BINARIES.into_iter().find(|(_, name)| *name == binary.name()) {
            settings.push((variable, copy_binary(name, "tested/shipped")?));
        }
    }
    Ok(Some(settings))
}

/// Copies a binary to a directory below `target/`, so that another build cannot change the binary under test.
fn copy_binary(name: &str, directory: &str) -> Result<PathBuf> {
    let directory = target().join(directory);
    std::fs::create_dir_all(&directory)?;
    let copy = directory.join(name);
    // Remove the old copy first, because the executable of a running process cannot be overwritten.
    let _ = std::fs::remove_file(&copy);
    std::fs::copy(program(name), &copy)?;
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::FEATURE_PACKAGES;
    use crate::places::cargo;

    /// Returns every package in the dependency tree of `selection`, with its version and enabled features.
    fn features(selection: &[&str]) -> BTreeSet<String> {
        let tree = [
            "tree",
            "--offline",
            "-e",
            "normal,build,dev",
            "--prefix",
            "none",
            "-f",
            "{p} {f}",
        ];
        let output = cargo().args(tree).args(selection).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        // Strip the `(*)` marker that `cargo tree` appends to repeated packages.
        String::from_utf8(output.stdout)
            .unwrap()
            .lines()
            .map(|line| line.trim_end_matches(" (*)").to_owned())
            .collect()
    }

    /// Dependencies must have the same features with `FEATURE_PACKAGES` as with `--workspace`, or testing one package
    /// recompiles them. If this test fails, find the dependency that enables the feature
    /// (`cargo tree --workspace -e features -i CRATE`) and add it to the dev-dependencies of `bench`.
    #[test]
    fn dependency_features_match_workspace_build() {
        let all = features(&["--workspace"]);
        let selected = features(&FEATURE_PACKAGES);
        let other: Vec<&String> = selected.difference(&all).collect();
        assert!(other.is_empty(), "other features than with --workspace: {other:#?}");
    }
}
