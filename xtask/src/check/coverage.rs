//! Decides which tests cover a set of changed files.

use std::collections::BTreeSet;

use crate::places::package_directory;
use crate::seeds;
use crate::selection::{Filter, Selection};
use crate::suites::SUITES;

/// The quick tests that take most commands through a real node.
const COMMANDS: &[&str] = &[
    "command_line::application::",
    "command_line::consent::",
    "command_line::flow::",
    "command_line::governance::",
    "command_line::help::",
    "command_line::terms::",
];

/// The end-to-end tests that cover a directory, as prefixes of their names.
const END_TO_END: [(&str, &[&str]); 20] = [
    ("apps/agent/", &["agent::"]),
    ("apps/audit/", &["audit::"]),
    ("apps/cli/", COMMANDS),
    ("apps/operations/", COMMANDS),
    ("apps/operations/src/consortium/", &["command_line::consortium::"]),
    ("apps/operations/src/nodes/", &["command_line::nodes::"]),
    ("apps/operations/src/recovery/", &["command_line::recovery::"]),
    ("apps/toolkit/", COMMANDS),
    ("apps/web-desk/", &["desk::"]),
    ("apps/web-ui/", &["command_line::ui::"]),
    ("apps/workflows/", COMMANDS),
    ("crates/cgs/src/", COMMANDS),
    ("crates/cgs/tests/command_line/support/", COMMANDS),
    ("crates/client/", COMMANDS),
    ("packages/answers/", &["packages::query_engine_"]),
    ("packages/jobs/", &["packages::job_runner_"]),
    ("packages/python/", &["packages::in_memory_", "packages::workloads_"]),
    (
        "packages/typescript/",
        &["packages::in_memory_", "packages::workloads_"],
    ),
    ("tests/cluster/", &["nodes::"]),
    ("tools/audit/", &["recompute::"]),
];

/// The directories whose files or subdirectories are named after suites or modules, each with the prefix of those
/// tests' names. For example, `command_line::consent` tests the commands in `consent.rs`.
const NAMED_AFTER_TESTS: [(&str, &str); 4] = [
    ("apps/cli/src/commands/", "command_line::"),
    ("crates/cgs/tests/command_line/", "command_line::"),
    ("tests/suites/tests/", ""),
    ("tests/", ""),
];

/// Returns the tests of the files' packages, without the simulations, and the end-to-end tests that cover the files.
pub(super) fn select(files: &[String]) -> Selection {
    // A deleted package's files also show up as changed.
    let packages: BTreeSet<&str> = (files.iter().filter_map(|file| package(file)))
        .filter(|name| package_directory(name).is_some())
        .collect();
    let prefixes: BTreeSet<String> = files.iter().flat_map(|file| end_to_end_tests(file)).collect();
    let is_covering = |suite: &str| prefixes.iter().any(|prefix| prefix.split("::").next() == Some(suite));
    Selection {
        packages: Some(packages.into_iter().map(str::to_owned).collect()),
        unit_tests: Filter::NotContaining(seeds::among_package_tests().map(str::to_owned).collect()),
        suites: SUITES.iter().filter(|suite| is_covering(suite.name)).collect(),
        suite_tests: Filter::StartingWith(prefixes.into_iter().collect()),
    }
}

/// Returns the package that a repository file belongs to. The constitution belongs to `sandbox`, which embeds it.
fn package(file: &str) -> Option<&str> {
    let (folder, rest) = file.split_once('/')?;
    match folder {
        "service" | "crates" | "apps" | "tests" => Some(rest.split_once('/')?.0),
        "constitution" => Some("sandbox"),
        "bench" => (!rest.starts_with("loadgen/")).then_some(folder),
        "fuzz" | "xtask" => Some(folder),
        _ => None,
    }
}

fn end_to_end_tests(file: &str) -> impl Iterator<Item = String> {
    let listed = END_TO_END.iter().filter(|(directory, _)| file.starts_with(directory));
    let named = NAMED_AFTER_TESTS.iter().find_map(|(directory, prefix)| {
        let module = file.strip_prefix(directory)?.split(['/', '.']).next()?;
        Some(format!("{prefix}{module}::"))
    });
    listed
        .flat_map(|(_, tests)| tests.iter().map(|&test| test.to_owned()))
        .chain(named)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::places::repository;
    use crate::suites::COMMAND_LINE;

    fn select_one(file: &str) -> Selection {
        select(&[file.to_owned()])
    }

    #[test]
    fn files_map_to_their_packages() {
        for (file, packages) in [
            ("service/node/src/lib.rs", &["node"][..]),
            ("constitution/rules.js", &["sandbox"]),
            ("tests/suites/tests/cli.rs", &["suites"]),
            ("tests/compat/src/lib.rs", &["compat"]),
            ("apps/deleted/src/lib.rs", &[]),
            ("tests/data/access.tsv", &[]),
            ("bench/loadgen/src/main.rs", &[]),
            ("README.md", &[]),
        ] {
            assert_eq!(select_one(file).packages.unwrap(), packages, "{file}");
        }
    }

    #[test]
    fn files_select_the_end_to_end_tests_that_cover_them() {
        for (file, test) in [
            ("apps/cli/src/commands/room/run.rs", "command_line::room::runs"),
            ("apps/workflows/src/terms.rs", "command_line::terms::are_shown"),
            ("crates/cgs/tests/command_line/pin.rs", "command_line::pin::moves"),
            ("packages/answers/src/answers/noise.py", "packages::query_engine_passes"),
            ("tests/browser/harness.py", "browser::pages"),
            ("tests/suites/tests/rekey/strict.rs", "rekey::strict::rekeys"),
            ("tools/audit/custody.mjs", "recompute::decisions"),
        ] {
            let selection = select_one(file);
            let suites: Vec<&str> = selection.suites.iter().map(|suite| suite.name).collect();
            assert_eq!(suites, [test.split("::").next().unwrap()], "{file}");
            assert!(selection.suite_tests.matches(test), "{file}");
        }
        assert!(select_one("docs/SUMMARY.md").suites.is_empty());
    }

    /// A renamed directory or test would otherwise silently leave the check.
    #[test]
    fn listed_directories_and_tests_exist() {
        let read = |file: &str| std::fs::read_to_string(repository().join(file)).unwrap();
        for (directory, tests) in END_TO_END {
            assert!(repository().join(directory).is_dir(), "{directory}");
            for test in tests {
                let (suite, rest) = test.split_once("::").unwrap();
                let exists = match (suite, rest.trim_end_matches(':')) {
                    (_, "") => SUITES.iter().any(|known| known.name == suite),
                    (COMMAND_LINE, module) => {
                        read("crates/cgs/tests/command_line/main.rs").contains(&format!("mod {module};"))
                    }
                    (_, name) => read(&format!("tests/suites/tests/{suite}.rs")).contains(&format!("fn {name}")),
                };
                assert!(exists, "{test}");
            }
        }
    }
}
