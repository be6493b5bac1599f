//! `cargo xtask check`: the short check after an edit. It compiles every crate with clippy, and runs the demo and the
//! tests that cover the changed files.

mod coverage;

use std::process::Command;

use crate::places::{cargo, command_output, package_directory, repository};
use crate::report::Report;
use crate::shell::output;
use crate::{Result, test_build, test_run, tidy};

const RERUN_COMMAND: &str = "cargo xtask check";

/// Checks the given packages and paths, or else the files that have unpushed changes. Returns `true` if all checks pass.
pub(crate) fn run(names: &[String]) -> Result<bool> {
    let files = match names {
        [] => unpushed_files()?,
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
    if test_run::run(&coverage::Coverage::of(&files).selection(), &mut report)?.is_some() {
        let demo = || command_output(Command::new(test_build::program("cgs")).args(["demo", "--fast"]));
        report.complaints("The demo", RERUN_COMMAND, || Ok(demo().err().iter().map(ToString::to_string).collect()))?;
    }
    Ok(report.finish())
}

/// Returns the files that differ from the upstream branch, or from HEAD if there is none, and the untracked files.
fn unpushed_files() -> Result<Vec<String>> {
    let root = repository();
    let base = output!("git -C {root} merge-base HEAD '@{upstream}'").unwrap_or_else(|_| "HEAD".into());
    let mut files = output!("git -C {root} diff -z --name-only --no-renames {base} --")?;
    files += &output!("git -C {root} ls-files -z --others --exclude-standard")?;
    Ok(files.split_terminator('\0').map(str::to_owned).collect())
}

/// Returns the repository path that an argument stands for. A package stands for its sources, and a directory's path
/// ends with a slash.
fn resolve(name: &str) -> Result<String> {
    let sources = package_directory(name).map(|package| package.join("src"));
    let path = sources.unwrap_or_else(|| repository().join(name));
    match path.strip_prefix(repository()) {
        Ok(relative) if path.is_dir() => Ok(format!("{}/", relative.display())),
        Ok(relative) if path.is_file() => Ok(relative.display().to_string()),
        _ => Err(format!("`{name}` is neither a package nor a path in the repository").into()),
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
