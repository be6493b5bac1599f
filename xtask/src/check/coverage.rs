//! Decides which tests cover a set of changed files.

use std::collections::BTreeSet;

use crate::nextest::{UNIT, prefix_filter, union};
use crate::places::package_directory;
use crate::seeds;
use crate::test_build::Build;
use crate::test_run::Selection;

/// The quick tests that take most commands through a real node.
const COMMANDS: &[&str] = &[
    "command_line::application::",
    "command_line::consent::",
    "command_line::flow::",
    "command_line::governance::",
    "command_line::help::",
    "command_line::terms::",
];

/// The end-to-end tests that cover a directory or file, as prefixes of their names.
const END_TO_END: &[(&str, &[&str])] = &[
    ("apps/agent/", &["agent::", "agent_server::"]),
    ("apps/audit/", &["audit::"]),
    ("apps/cli/", COMMANDS),
    ("apps/cli/src/commands/query_proposal", &["packages::query_engine_with_service"]),
    ("apps/hosting/", COMMANDS),
    ("apps/hosting/src/nodes/", &["command_line::nodes::", "command_line::offline::"]),
    ("apps/hosting/src/recovery/", &["command_line::recovery::", "command_line::recovery_drill::"]),
    ("apps/tasks/", COMMANDS),
    ("apps/tasks/src/queries/test_run", &["packages::query_engine_with_service"]),
    ("apps/tasks/src/queries/translator.rs", &["packages::query_engine_with_service"]),
    ("apps/portal/", &["portal::"]),
    (
        "apps/web-ui/",
        &["command_line::ui::", "command_line::strict::interfaces::", "browser::web_ui", "browser::accessibility"],
    ),
    ("apps/tasks/src/queries", &["packages::query_engine_with_service"]),
    ("apps/tasks/src/queries/answers", &["packages::query_engine_with_service"]),
    ("apps/tasks/src/consortium", &["command_line::consortium::"]),
    ("apps/tasks/src/jobs", &["packages::job_commands"]),
    ("apps/tasks/src/log.rs", &["log::"]),
    ("apps/tasks/src/data/owner_store.rs", &["owners::"]),
    ("apps/tasks/src/policies/pods.rs", &["pods::"]),
    ("apps/tasks/src/results.rs", &["results::"]),
    ("apps/tasks/src/data/tables", &["command_line::tables::"]),
    ("apps/tasks/src/agreement/text.rs", &["command_line::editing::", "command_line::texts::"]),
    ("crates/cgs/src/", COMMANDS),
    ("crates/cgs/tests/command_line/support/", COMMANDS),
    ("crates/client/", COMMANDS),
    ("crates/client/src/backup", &["command_line::backup::"]),
    ("crates/client/src/custody", &["command_line::strict::"]),
    ("crates/client/src/recovery", &["command_line::recovery::"]),
    ("crates/connection/", COMMANDS),
    ("crates/connection/src/recovery", &["command_line::recovery::"]),
    ("crates/sidecar/", &["command_line::room::"]),
    ("packages/answers/", &["packages::query_engine", "packages::sql_translator"]),
    ("packages/jobs/", &["packages::job_runner", "packages::runner_groups"]),
    ("packages/python/", &["packages::sdk"]),
    ("packages/sql/", &["packages::sql_translator"]),
    ("packages/typescript/", &["packages::sdk"]),
    ("service/application/", COMMANDS),
    ("service/application/", &["access::", "releases::"]),
    ("service/governance/", COMMANDS),
    ("service/node/", COMMANDS),
    ("tests/alarms/", &["admin::alerts"]),
    ("tests/cluster/", &["nodes::"]),
    ("tests/data/access.tsv", &["access::"]),
    ("tests/data/agent-api.txt", &["agent::"]),
    ("tests/data/member-removed.tar.xz", &["recompute::"]),
    ("tests/data/query-templates.json", &["packages::sql_translator"]),
    (
        "tests/data/released/",
        &["command_line::released::", "drill::", "recompute::", "packages::stored_collaborations"],
    ),
    ("tests/hardware-check/", &["packages::hardware_check"]),
    ("tests/support/servers.py", &["admin::alerts", "packages::pilot"]),
    ("tests/support/src/", COMMANDS),
    ("tests/workloads/", &["packages::job_examples", "packages::machine_learning"]),
    ("tools/audit/", &["recompute::"]),
    ("tools/hardware-check/", &["packages::hardware_check"]),
];

const COMMAND_DIRECTORY: &str = "apps/cli/src/commands/";

/// The tests of each command module, apart from a test module with the same name.
const COMMAND_TESTS: &[(&str, &[&str])] = &[
    ("agent", &["agent_server::"]),
    ("audit", &["audit::"]),
    ("ca", &["command_line::application::"]),
    ("ca_bundle", &["command_line::service::"]),
    ("completions", &["command_line::offline::"]),
    ("constitution", &["command_line::service::"]),
    ("contract", &["command_line::editing::", "command_line::texts::"]),
    ("data", &["command_line::dataset::", "command_line::provide::", "command_line::tables::"]),
    ("dev", &["packages::sdk"]),
    ("document", &["command_line::editing::", "command_line::texts::"]),
    ("event", &["command_line::application::"]),
    ("invitation", &["command_line::governance::"]),
    ("job", &["packages::job_commands"]),
    ("join", &["command_line::pilot::"]),
    ("jwt_issuer", &["command_line::service::"]),
    ("key_release", &["command_line::room::"]),
    ("ledger", &["command_line::backup::", "command_line::offline::"]),
    ("log", &["log::"]),
    ("login", &["command_line::orientation::", "command_line::sign_in::"]),
    ("member", &["command_line::key_files::", "command_line::recovery::", "command_line::resume::"]),
    ("node", &["command_line::nodes::", "command_line::offline::"]),
    ("oidc", &["command_line::stale_keys::"]),
    ("option", &["command_line::application::"]),
    ("policy", &["command_line::trusted_host::"]),
    ("profile", &["command_line::orientation::"]),
    ("proposal", &["command_line::reading::"]),
    ("query", &["packages::pilot"]),
    ("query_proposal", &["packages::query_engine_with_service"]),
    ("query_run", &["packages::sdk"]),
    ("receipt", &["command_line::flow::"]),
    ("reference", &["command_line::offline::"]),
    ("result", &["results::"]),
    ("review", &["packages::pilot", "packages::collaborations"]),
    ("secret", &["command_line::application::"]),
    ("service", &["command_line::recovery::", "command_line::recovery_drill::"]),
    ("signing", &["command_line::application::"]),
    ("software", &["command_line::manual::releases"]),
    ("statement", &["statements::"]),
    ("status", &["command_line::orientation::"]),
    ("user", &["command_line::governance::"]),
    ("user_document", &["command_line::editing::", "command_line::texts::"]),
];

/// The packages whose tests read a directory or file outside the package.
const READERS: &[(&str, &[&str])] = &[
    ("constitution/", &["sandbox", "governance"]),
    ("tests/data/access.tsv", &["portal"]),
    ("tests/data/agent-api.txt", &["agent"]),
    ("tests/data/attestation/", &["attestation", "evidence"]),
    ("tests/data/deployment/", &["deployment", "measurement"]),
    ("tests/data/key-files/", &["crypto"]),
    ("tests/data/powers.tsv", &["governance"]),
    ("tests/data/query-templates.json", &["web-ui"]),
    ("tests/data/terms.tsv", &["application", "governance"]),
];

/// The directories whose files or subdirectories are named after suites or modules, each with the prefix of those
/// tests' names. For example, `command_line::consent` tests the commands in `consent.rs`.
const NAMED_AFTER_TESTS: [(&str, &str); 4] = [
    (COMMAND_DIRECTORY, "command_line::"),
    ("crates/cgs/tests/command_line/", "command_line::"),
    ("tests/suites/tests/", ""),
    ("tests/", ""),
];

/// The tests that cover some files.
pub(super) struct Coverage<'a> {
    /// The packages that contain or read the files.
    packages: BTreeSet<&'a str>,
    /// The prefixes of end-to-end tests' names.
    prefixes: BTreeSet<String>,
}

impl<'a> Coverage<'a> {
    pub(super) fn of(files: &'a [String]) -> Self {
        // A deleted package's files also show up as changed.
        let packages = (files.iter().filter_map(|file| package(file)))
            .chain(files.iter().flat_map(|file| look_up(READERS, file)))
            // A test of `cli` checks the commands that any page mentions.
            .chain(files.iter().filter(|file| file.ends_with(".md")).map(|_| "cli"))
            .filter(|name| package_directory(name).is_some());
        Self { packages: packages.collect(), prefixes: files.iter().flat_map(|file| end_to_end_tests(file)).collect() }
    }

    /// Selects the tests of the packages without their simulations, and the end-to-end tests.
    pub(super) fn selection(&self) -> Selection {
        let packages = union(self.packages.iter().map(|name| format!("package(={name})")));
        let simulations = union(seeds::among_package_tests().map(|name| format!("test({name})")));
        let end_to_end = union(self.prefixes.iter().map(|prefix| prefix_filter(prefix)));
        Selection {
            build: Build::Packages(self.packages.iter().map(ToString::to_string).collect()),
            ..Selection::new(format!("({packages} & {UNIT} - {simulations}) | {end_to_end}"))
        }
    }
}

/// Returns the package that a repository file belongs to.
fn package(file: &str) -> Option<&str> {
    let (folder, rest) = file.split_once('/')?;
    match folder {
        // The package has no tests of its own.
        "tests" if rest.starts_with("support/") => None,
        "service" | "crates" | "apps" | "tests" => Some(rest.split_once('/')?.0),
        "bench" => (!rest.starts_with("loadgen/")).then_some(folder),
        "fuzz" | "xtask" => Some(folder),
        _ => None,
    }
}

fn end_to_end_tests(file: &str) -> impl Iterator<Item = String> {
    let command = module_below(COMMAND_DIRECTORY, file);
    let command_tests = COMMAND_TESTS.iter().filter(move |(name, _)| Some(*name) == command);
    let named = NAMED_AFTER_TESTS
        .iter()
        .find_map(|(directory, prefix)| Some(format!("{prefix}{}::", module_below(directory, file)?)));
    look_up(END_TO_END, file)
        .chain(command_tests.flat_map(|(_, tests)| tests.iter().copied()))
        .map(str::to_owned)
        // `tests/data` is named after no suite.
        .chain(named.filter(|prefix| prefix != "data::"))
}

/// Returns the names that a table lists for `file` and for the directories that contain it.
fn look_up<'a>(table: &'a [(&str, &[&str])], file: &'a str) -> impl Iterator<Item = &'a str> {
    let rows = table.iter().filter(move |(path, _)| file.starts_with(path));
    rows.flat_map(|(_, names)| names.iter().copied())
}

/// Returns the module directly below `directory` that `file` belongs to.
fn module_below<'a>(directory: &str, file: &'a str) -> Option<&'a str> {
    file.strip_prefix(directory)?.split(['/', '.']).next()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::part::EXTENSIONS;
    use crate::places::repository;
    use crate::test::suite_names;

    #[test]
    fn files_map_to_their_packages() {
        for (file, packages) in [
            ("service/node/src/lib.rs", &["node"][..]),
            ("constitution/rules.js", &["governance", "sandbox"]),
            ("tests/suites/tests/cli.rs", &["suites"]),
            ("apps/deleted/src/lib.rs", &[]),
            ("tests/data/terms.tsv", &["application", "governance"]),
            ("bench/loadgen/src/main.rs", &[]),
            ("LICENSE", &[]),
            ("README.md", &["cli"]),
        ] {
            assert_eq!(Vec::from_iter(Coverage::of(&[file.into()]).packages), packages, "{file}");
        }
    }

    #[test]
    fn files_select_the_end_to_end_tests_that_cover_them() {
        for (file, test) in [
            ("apps/cli/src/commands/room/run.rs", "command_line::room::runs"),
            ("apps/cli/src/commands/data/grant.rs", "command_line::dataset::grants"),
            ("tests/data/access.tsv", "access::routes"),
            ("apps/tasks/src/agreement/terms.rs", "command_line::terms::are_shown"),
            ("crates/cgs/tests/command_line/pin.rs", "command_line::pin::moves"),
            ("packages/answers/src/answers/room.py", "packages::query_engine"),
            ("tests/browser/harness.py", "browser::pages"),
            ("tests/suites/tests/rekey/strict.rs", "rekey::strict::rekeys"),
            ("tools/audit/custody.mjs", "recompute::decisions"),
        ] {
            let prefixes = Coverage::of(&[file.into()]).prefixes;
            let suite = test.split("::").next();
            assert!(prefixes.iter().all(|prefix| prefix.split("::").next() == suite), "{file}");
            assert!(prefixes.iter().any(|prefix| test.starts_with(prefix)), "{file}");
        }
        assert!(Coverage::of(&["docs/SUMMARY.md".into()]).prefixes.is_empty());
    }

    fn file_names(directory: &str) -> impl Iterator<Item = String> {
        let entries = std::fs::read_dir(repository().join(directory)).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap())
    }

    fn tests_exist(prefix: &str) -> bool {
        let read = |file: &str| std::fs::read_to_string(repository().join(file)).unwrap();
        let (suite, rest) = prefix.split_once("::").unwrap();
        match (suite, rest.split_once("::")) {
            _ if rest.is_empty() => suite_names().any(|known| known == suite),
            ("command_line", Some(("manual", page))) => {
                read("crates/cgs/tests/command_line/manual/mod.rs").contains(&format!(" {page}: "))
            }
            ("command_line", Some((module, _))) => {
                read("crates/cgs/tests/command_line/main.rs").contains(&format!("mod {module};"))
            }
            _ => read(&format!("tests/suites/tests/{suite}.rs")).contains(&format!("    {rest}: Run")),
        }
    }

    /// A renamed directory or test would otherwise silently leave the check.
    #[test]
    fn listed_paths_packages_and_tests_exist() {
        for (path, _) in END_TO_END.iter().chain(READERS) {
            assert!(repository().join(path).exists(), "{path}");
        }
        for package in READERS.iter().flat_map(|(_, packages)| *packages) {
            assert!(package_directory(package).is_some(), "{package}");
        }
        for test in END_TO_END.iter().chain(COMMAND_TESTS).flat_map(|(_, tests)| *tests) {
            assert!(tests_exist(test), "{test}");
        }
        for test in EXTENSIONS.iter().flat_map(|extension| extension.end_to_end) {
            assert!(tests_exist(test), "{test}");
        }
    }

    #[test]
    fn every_command_has_its_own_tests() {
        for file in file_names(COMMAND_DIRECTORY) {
            let command = file.trim_end_matches(".rs");
            let is_listed = COMMAND_TESTS.iter().any(|(name, _)| *name == command);
            assert!(is_listed || tests_exist(&format!("command_line::{command}::")), "add {command} to COMMAND_TESTS");
        }
    }

    #[test]
    fn all_test_data_selects_tests() {
        for name in file_names("tests/data") {
            let files = [format!("tests/data/{name}/")];
            let Coverage { packages, prefixes } = Coverage::of(&files);
            assert!(!packages.is_empty() || !prefixes.is_empty(), "add {name} to READERS or END_TO_END");
        }
    }
}
