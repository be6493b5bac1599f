//! `cargo xtask check`: checks formatting, and runs clippy and unit tests on the changed packages. Intended for use
//! after every edit.

use std::collections::BTreeSet;
use std::process::Command;

use crate::lint::CLIPPY;
use crate::places::{cargo, package_directory, repository};
use crate::report::Report;
use crate::{Result, seeds, tidy};

const RERUN_COMMAND: &str = "cargo xtask check";
/// Cargo arguments that additionally select the packages without a library. With `--lib`, these packages add no build
/// target but still enable their dependencies' features. Dependencies are therefore compiled as they are for
/// `--workspace`, and both builds share `target/`. `bench` depends on the remaining crates (see its manifest).
const FEATURE_PACKAGES: [&str; 4] = ["-p", "cgs", "-p", "bench"];
const BINARIES: [&str; 3] = ["bench", "cgs", "xtask"];

/// Checks the packages that have unpushed changes. Returns `true` if all checks pass.
pub(crate) fn run(words: &[&str]) -> Result<bool> {
    let changed: BTreeSet<String> = match words {
        // Skip deleted packages, whose files also show up as changed.
        [] => changed_files()?
            .iter()
            .filter_map(|file| package(file))
            .filter_map(|name| validate_package(name).ok())
            .collect(),
        names => names.iter().map(|name| validate_package(name)).collect::<Result<_>>()?,
    };
    let mut report = Report::default();
    report.check("rustfmt", "cargo fmt --all", cargo().args(["fmt", "--all", "--check"]))?;
    report.complaints("tidy: the project's own rules", RERUN_COMMAND, tidy::complaints)?;
    let (binaries, libraries): (Vec<&str>, Vec<&str>) = changed
        .iter()
        .map(String::as_str)
        .partition(|name| BINARIES.contains(name));
    if !libraries.is_empty() {
        let names = libraries.join(", ");
        let mut clippy = select_libraries("clippy", &libraries);
        // The `test` profile makes clippy check the unit tests as well.
        report.check(
            &format!("clippy: {names}"),
            RERUN_COMMAND,
            clippy.args(["--profile", "test"]).args(CLIPPY),
        )?;
        let mut tests = select_libraries("test", &libraries);
        // Skip the simulations, which take longer than all other unit tests combined. `cargo xtask test` runs them.
        tests
            .arg("--")
            .args(seeds::among_unit_tests().flat_map(|simulation| ["--skip", simulation]));
        report.tests(
            &format!("Unit tests without simulations: {names}"),
            RERUN_COMMAND,
            &mut tests,
        )?;
    }
    if !binaries.is_empty() {
        let names = binaries.join(", ");
        let mut clippy = select_binaries("clippy", &binaries);
        report.check(
            &format!("clippy: {names}"),
            RERUN_COMMAND,
            clippy.args(["--profile", "test"]).args(CLIPPY),
        )?;
        report.tests(
            &format!("Unit tests: {names}"),
            RERUN_COMMAND,
            &mut select_binaries("test", &binaries),
        )?;
    }
    Ok(report.finish())
}

fn select_libraries(task: &str, packages: &[&str]) -> Command {
    let mut command = cargo();
    command.args([task, "--offline", "--lib"]).args(FEATURE_PACKAGES);
    command.args(packages.iter().flat_map(|package| ["-p", package]));
    command
}

fn select_binaries(task: &str, packages: &[&str]) -> Command {
    let mut command = cargo();
    command
        .args([task, "--offline", "--workspace"])
        .args(packages.iter().flat_map(|package| ["--bin", package]));
    command
}

/// Returns the files that differ from the upstream branch, or from HEAD if there is no upstream. Includes untracked
/// files.
fn changed_files() -> Result<Vec<String>> {
    let base = git(&["merge-base", "HEAD", "@{upstream}"]).unwrap_or_else(|_| "HEAD".into());
    let mut files = git(&["diff", "--name-only", base.trim()])?;
    files += &git(&["ls-files", "--others", "--exclude-standard"])?;
    Ok(files.lines().map(str::to_owned).collect())
}

fn git(words: &[&str]) -> Result<String> {
    let output = Command::new("git").current_dir(repository()).args(words).output()?;
    if !output.status.success() {
        return Err(format!(
            "git {}: {}",
            words.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        )
        .into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the package that a repository file belongs to. The constitution belongs to `sandbox`, which embeds it.
fn package(file: &str) -> Option<&str> {
    let (folder, rest) = file.split_once('/')?;
    match folder {
        "service" | "crates" | "apps" => Some(rest.split_once('/')?.0),
        "constitution" => Some("sandbox"),
        "tests" => rest
            .split_once('/')
            .map(|(package, _)| package)
            .filter(|name| ["compat", "suites"].contains(name)),
        "bench" => (!rest.starts_with("loadgen/")).then_some(folder),
        "fuzz" | "xtask" => Some(folder),
        _ => None,
    }
}

fn validate_package(name: &str) -> Result<String> {
    if package_directory(name).is_some() {
        return Ok(name.to_owned());
    }
    Err(format!("no package is called `{name}`\n{}", crate::USAGE).into())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{FEATURE_PACKAGES, package, validate_package};
    use crate::places::cargo;

    #[test]
    fn files_map_to_their_packages() {
        assert_eq!(package("service/node/src/lib.rs"), Some("node"));
        assert_eq!(package("constitution/rules.js"), Some("sandbox"));
        assert_eq!(package("tests/suites/tests/cli.rs"), Some("suites"));
        assert_eq!(package("tests/compat/src/lib.rs"), Some("compat"));
        assert_eq!(package("tests/data/access.tsv"), None);
        assert_eq!(package("bench/loadgen/src/main.rs"), None);
        assert_eq!(package("docs/tutorials/three-organisations.md"), None);
        assert_eq!(package("README.md"), None);
        assert!(
            validate_package("node").is_ok()
                && validate_package("suites").is_ok()
                && validate_package("fuzz").is_ok()
                && validate_package("nothing").is_err()
        );
    }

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

    /// Dependencies must have the same features with `FEATURE_PACKAGES` as with `--workspace`, or `cargo xtask check`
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
