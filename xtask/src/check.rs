//! `cargo xtask check`: the short check after an edit. It compiles every crate with clippy, and runs the demo and the
//! tests that cover the changed files.

mod coverage;

use std::process::Command;

use crate::places::{cargo, package_directory, repository};
use crate::report::Report;
use crate::{Result, changes, test_build, test_run, tidy};

const RERUN_COMMAND: &str = "cargo xtask check";

/// Checks the given packages and paths, or else the files that have unpushed changes. Returns `true` if all checks pass.
pub(crate) fn run(words: &[&str]) -> Result<bool> {
    let files = match words {
        [] => changes::unpushed()?,
        names => names.iter().map(|name| resolve(name)).collect::<Result<_>>()?,
    };
    if files.is_empty() {
        println!(
            "No file has changed, so only the build and the demo are checked. To test more, name a package or path."
        );
    }
    let mut report = Report::default();
    report.check("rustfmt", "cargo fmt --all", cargo().args(["fmt", "--all", "--check"]))?;
    report.complaints("tidy: the project's own rules", RERUN_COMMAND, tidy::complaints)?;
    test_build::enable_incremental_builds()?;
    if test_run::run(&coverage::select(&files), &test_run::Options::default(), &mut report)? {
        let mut demo = Command::new(test_build::program("cgs"));
        report.check_quietly("The demo", RERUN_COMMAND, demo.args(["demo", "--fast"]))?;
    }
    Ok(report.finish())
}

/// Returns the repository path that an argument stands for. A package stands for its sources, and a directory's path
/// ends with a slash.
fn resolve(name: &str) -> Result<String> {
    let sources = package_directory(name).map(|package| package.join("src"));
    let path = sources.unwrap_or_else(|| repository().join(name));
    match path.strip_prefix(repository()) {
        Ok(relative) if path.is_dir() => Ok(format!("{}/", relative.display())),
        Ok(relative) if path.is_file() => Ok(relative.display().to_string()),
        _ => Err(format!("`{name}` is neither a package nor a path in the repository\n{}", crate::USAGE).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::resolve;

    #[test]
    fn arguments_are_packages_or_paths() {
        assert_eq!(resolve("node").unwrap(), "service/node/src/");
        assert_eq!(resolve("constitution").unwrap(), "constitution/");
        assert_eq!(resolve("packages/answers/").unwrap(), "packages/answers/");
        assert_eq!(resolve("constitution/actions.js").unwrap(), "constitution/actions.js");
        assert!(resolve("nothing").is_err() && resolve("/etc").is_err());
    }
}
