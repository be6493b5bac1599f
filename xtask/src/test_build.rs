//! Builds the code under test. Every task that runs tests gets its Cargo commands here, so they all share one set of
//! artefacts: a different profile, variable or set of features would recompile most of the dependencies. Only
//! the longest simulations have a build of their own.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use crate::binaries::{ATTESTED_SELECTION, Binary};
use crate::places::{self, target};
use crate::report::Report;
use crate::{Result, compiler, tools};

/// The variable that gives the tests the path of `cgs` with the features of `cargo demo`.
pub(crate) const DEMO_BINARY: &str = "CGS_DEMO_BIN";

const COMPILER_ALLOCATOR: &str = "MALLOC_CONF";

const RERUN_COMMAND: &str = "cargo xtask check";

/// Cargo unifies the features of the selected packages. These two enable the same features as `--workspace`.
const FEATURE_PACKAGES: [&str; 2] = ["--package=cgs", "--package=features"];

/// Selects the two test binaries that contain the end-to-end suites.
const SUITE_TARGETS: [&str; 2] = ["--test=suites", "--test=command_line"];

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
    cargo_with(task, "test", &directory())
}

fn cargo_with(task: &str, profile: &str, output: &Path) -> Command {
    let mut command = places::cargo();
    command.args([task, "--profile", profile, "--target-dir"]).arg(output);
    command.envs(environment());
    command
}

/// Returns the variables of the test build, which `.ci/run` also sets for `cargo test`. They must stay out of
/// `.cargo/config.toml`, where they would affect installed binaries.
pub(crate) fn environment() -> Settings {
    let mut settings = vec![
        ("CARGO_BUILD_BUILD_DIR", directory()),
        // Each of the thousands of test processes would first measure the processor's jitter for 0.1 s, as one more
        // source of randomness.
        ("AWS_LC_SYS_NO_JITTER_ENTROPY", "1".into()),
        // The compiler's allocator then uses huge pages and keeps freed memory, which avoids most page faults.
        (COMPILER_ALLOCATOR, "thp:always,metadata_thp:always,dirty_decay_ms:-1".into()),
    ];
    if *RUNS_CLIPPY {
        // `clippy-driver` generates the same code as rustc, so one build serves both the lints and the tests.
        settings.push(("RUSTC_WORKSPACE_WRAPPER", "clippy-driver".into()));
    }
    if incremental_marker().exists() {
        settings.push(("CARGO_PROFILE_TEST_INCREMENTAL", "true".into()));
        // With many units, an edit recompiles only a small part of its crate.
        settings.push(("CARGO_PROFILE_TEST_CODEGEN_UNITS", "256".into()));
    }
    settings
}

/// Returns the test build's own directory. Builds with and without its variables would keep invalidating each other.
pub(crate) fn directory() -> PathBuf {
    target().join("testing")
}

fn incremental_marker() -> PathBuf {
    directory().join("is-incremental")
}

/// Makes all later test builds incremental. The choice is stored, because each change recompiles the workspace's crates.
pub(crate) fn enable_incremental_builds() -> Result<()> {
    std::fs::create_dir_all(directory())?;
    Ok(std::fs::write(incremental_marker(), "")?)
}

/// Returns `cargo test` for the whole workspace, with further arguments.
pub(crate) fn workspace_tests(arguments: &[&str]) -> Command {
    let mut command = cargo("test");
    command.arg("--workspace").args(arguments);
    command
}

/// The test binaries to build.
#[derive(Debug, Default)]
pub(crate) enum Build {
    #[default]
    Workspace,
    /// The tests of these packages, and the end-to-end suites.
    Packages(Vec<String>),
    /// The tests of one package, in a separate, optimised build.
    Optimised(&'static str),
}

impl Build {
    fn profile(&self) -> &'static str {
        if matches!(self, Self::Optimised(_)) { "simulation" } else { "test" }
    }

    fn selection(&self) -> Vec<String> {
        let package = |name: &str| format!("--package={name}");
        let packages = match self {
            Self::Workspace => vec!["--workspace".into()],
            Self::Packages(names) => {
                let names = names.iter().map(String::as_str).chain(["suites"]);
                names.map(package).chain(FEATURE_PACKAGES.map(Into::into)).collect()
            }
            Self::Optimised(name) => return vec![package(name)],
        };
        // `--tests` would leave out the suites, which set `test = false`.
        packages.into_iter().chain(["--lib", "--bins", "--test=*"].map(Into::into)).collect()
    }

    /// Builds these tests and the workspace's binaries. Returns the binaries' paths, or `None` if a build failed.
    pub(crate) fn run(&self, report: &mut Report) -> Result<Option<Settings>> {
        // Nothing runs the examples, but clippy must check them.
        let all = ["--test=*", "--examples"];
        let targets = if matches!(self, Self::Workspace) { all.as_slice() } else { &SUITE_TARGETS };
        let Some(binaries) = build_workspace(targets, report)? else { return Ok(None) };
        let mut tests = cargo_with("test", self.profile(), &directory());
        let is_built = report.build("Build: the tests", RERUN_COMMAND, tests.arg("--no-run").args(self.selection()))?;
        Ok(is_built.then_some(binaries))
    }

    /// Returns the command `cargo nextest TASK` for these tests.
    pub(crate) fn nextest(&self, task: &str) -> Result<Command> {
        let mut command = Command::new(tools::nextest()?);
        command.current_dir(places::repository()).envs(environment()).env_remove(COMPILER_ALLOCATOR);
        command.args(["nextest", task, "--cargo-quiet", "--cargo-profile", self.profile()]).args(self.selection());
        command.arg("--target-dir").arg(directory());
        Ok(command)
    }
}

/// Returns the path at which Cargo puts a binary.
pub(crate) fn program(name: &str) -> PathBuf {
    directory().join("debug").join(name)
}

/// Reports clippy as skipped if the builds cannot run it.
pub(crate) fn report_missing_clippy(report: &mut Report) {
    if !*RUNS_CLIPPY {
        let reason = "needs the clippy of the release compiler (xtask/src/compiler.rs)";
        report.missing_tool("clippy", reason, RERUN_COMMAND);
        report.skip("clippy", reason);
    }
}

/// Builds all libraries, binaries and end-to-end suites. Returns the binaries' paths, or `None` if the build failed.
pub(crate) fn build_binaries(report: &mut Report) -> Result<Option<Settings>> {
    build_workspace(&SUITE_TARGETS, report)
}

fn build_workspace(targets: &[&str], report: &mut Report) -> Result<Option<Settings>> {
    let mut command = cargo("build");
    command.args(["--workspace", "--lib", "--bins"]).args(targets);
    if !report.build("Build: the libraries, the binaries and the suites", RERUN_COMMAND, &mut command)? {
        return Ok(None);
    }
    let copies = BINARIES.map(|(variable, name)| Ok((variable, copy_binary(&program(name), "tested")?)));
    copies.into_iter().collect::<Result<_>>().map(Some)
}

/// Builds `cgs` with the features of `cargo demo`. Returns its path, or `None` if the build failed.
pub(crate) fn build_without_web(report: &mut Report) -> Result<Option<Settings>> {
    // These packages have no examples, but `--examples` enables the features of their dev-dependencies.
    let selection = ["--no-default-features", "--bin=cgs", "--examples"];
    let arguments = [FEATURE_PACKAGES.as_slice(), &selection].concat();
    build_variant("demo", &arguments, &[(DEMO_BINARY, "cgs")], report)
}

/// Builds the attested binaries with the features that `cargo xtask dist` ships, which exclude the test
/// features of a workspace build. Returns the paths of the node and the sidecar, or `None` if the build failed.
pub(crate) fn build_shipped_binaries(report: &mut Report) -> Result<Option<Settings>> {
    let is_attested = |name: &str| Binary::ATTESTED.iter().any(|binary| binary.name() == name);
    let binaries: Vec<_> = BINARIES.into_iter().filter(|(_, name)| is_attested(name)).collect();
    build_variant("shipped", &[ATTESTED_SELECTION, &["--bins"]].concat(), &binaries, report)
}

/// Returns the directory in which [`build_shipped_binaries`] leaves the binaries.
pub(crate) fn shipped_directory() -> PathBuf {
    target().join("tested/shipped")
}

/// Builds binaries with other features. They share the workspace's compiled crates, but do not replace its binaries,
/// which tests may be running.
fn build_variant(
    variant: &str,
    arguments: &[&str],
    binaries: &[(&'static str, &str)],
    report: &mut Report,
) -> Result<Option<Settings>> {
    let output = directory().join(variant);
    let mut command = cargo_with("build", "test", &output);
    command.args(arguments);
    if !report.build(&format!("Build: the {variant} features"), "cargo xtask test --no-run", &mut command)? {
        return Ok(None);
    }
    let copy = |name| copy_binary(&output.join("debug").join(name), &format!("tested/{variant}"));
    let copies = binaries.iter().map(|&(variable, name)| Ok((variable, copy(name)?)));
    copies.collect::<Result<_>>().map(Some)
}

/// Copies a binary to a directory below `target/`, so that another build cannot change the binary under test.
fn copy_binary(binary: &Path, directory: &str) -> Result<PathBuf> {
    let directory = target().join(directory);
    std::fs::create_dir_all(&directory)?;
    let copy = directory.join(binary.file_name().unwrap_or_default());
    install(binary, &copy)?;
    Ok(copy)
}

/// Makes `copy` equal to `binary`, without disturbing the tests of another xtask that is running it.
fn install(binary: &Path, copy: &Path) -> Result<()> {
    // A running program whose file has been replaced can no longer start itself again.
    if copy.is_file() && std::fs::read(copy)? == std::fs::read(binary)? {
        return Ok(());
    }
    // A file cannot be executed while it is being written, so it gets its name last.
    let partial = copy.with_added_extension(std::process::id().to_string());
    std::fs::copy(binary, &partial)?;
    Ok(std::fs::rename(partial, copy)?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    use super::{FEATURE_PACKAGES, install};
    use crate::places::cargo;

    #[test]
    fn tested_binary_is_replaced_only_if_it_has_changed() {
        let directory = tempfile::tempdir().unwrap();
        let [binary, copy] = ["binary", "copy"].map(|name| directory.path().join(name));
        let inodes = ["one", "one", "two"].map(|content| {
            fs::write(&binary, content).unwrap();
            install(&binary, &copy).unwrap();
            assert_eq!(fs::read_to_string(&copy).unwrap(), content);
            fs::metadata(&copy).unwrap().ino()
        });
        assert!(inodes[0] == inodes[1] && inodes[1] != inodes[2], "{inodes:?}");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }

    /// Returns every package in the dependency tree of `selection`, with its version and enabled features.
    fn features(selection: &[&str]) -> BTreeSet<String> {
        let tree = ["tree", "--offline", "-e", "normal,build,dev", "--prefix", "none", "-f", "{p} {f}"];
        let output = cargo().args(tree).args(selection).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        // Strip the `(*)` marker that `cargo tree` appends to repeated packages.
        String::from_utf8(output.stdout).unwrap().lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    }

    /// Dependencies must have the same features with `FEATURE_PACKAGES` and the default members as with `--workspace`, or
    /// they are compiled again. If this test fails, find the dependency that enables the feature
    /// (`cargo tree --workspace -e features -i CRATE`) and add it to the dev-dependencies of `features`.
    #[test]
    fn dependency_features_match_workspace_build() {
        let all = features(&["--workspace"]);
        for selection in [FEATURE_PACKAGES.as_slice(), &[]] {
            let selected = features(selection);
            let other: Vec<&String> = selected.difference(&all).collect();
            assert!(other.is_empty(), "{selection:?} has other features than --workspace: {other:#?}");
        }
    }
}
