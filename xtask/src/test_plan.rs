//! Decides which tests can run on this machine, from the prerequisites that they declare.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use crate::Result;
use crate::places::repository;
use crate::prerequisites::{self, Availability};
use crate::report::parse_ignored;

/// The tests of one or more test programs.
#[derive(Debug)]
pub(crate) struct TestPlan {
    /// Every test name. A name appears once for each program that contains it.
    names: Vec<String>,
    /// The tests that cannot run on this machine, keyed by name, each with the reason.
    skipped: BTreeMap<String, String>,
    /// The test programs that Cargo ran to list the tests.
    programs: Vec<PathBuf>,
}

impl TestPlan {
    /// Lists the tests that a `cargo test` command selects, without running them.
    pub(crate) fn from_command(mut command: Command, availability: &mut Availability) -> Result<Self> {
        // List the tests with `--bench`, under which libtest reports every test as ignored and prints the reason from
        // its `#[ignore]` attribute. `--list` would omit these reasons.
        let output = command.args(["--", "--bench"]).output()?;
        if !output.status.success() {
            return Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)).into());
        }
        Ok(Self {
            programs: parse_programs(&String::from_utf8_lossy(&output.stderr)),
            ..Self::from_listing(&String::from_utf8_lossy(&output.stdout), availability)?
        })
    }

    fn from_listing(listing: &str, availability: &mut Availability) -> Result<Self> {
        let mut names = Vec::new();
        let mut skipped = BTreeMap::new();
        for (name, reason) in listing.lines().filter_map(parse_ignored) {
            names.push(name.to_owned());
            let Some(reason) = reason else { continue };
            let mut missing = prerequisites::parse(reason)
                .ok_or_else(|| format!("{name} is ignored for an unknown reason: {reason}"))?;
            missing.retain(|prerequisite| !availability.has(prerequisite));
            if !missing.is_empty() {
                skipped.insert(name.to_owned(), format!("needs {}", missing.join(", ")));
            }
        }
        let programs = Vec::new();
        Ok(Self {
            names,
            skipped,
            programs,
        })
    }

    /// Returns the path of the plan's only test program.
    pub(crate) fn program(&self) -> Result<&PathBuf> {
        match self.programs.as_slice() {
            [only] => Ok(only),
            other => Err(format!("expected Cargo to run one test program, but it ran {other:?}").into()),
        }
    }

    /// Returns the tests that start with `prefix` and have all their prerequisites.
    pub(crate) fn runnable(&self, prefix: &str) -> Vec<&str> {
        let names = self.names.iter().map(String::as_str);
        names
            .filter(|name| name.starts_with(prefix) && !self.skipped.contains_key(*name))
            .collect()
    }

    /// Returns the name and reason of each test that starts with `prefix` and cannot run.
    pub(crate) fn skipped(&self, prefix: &str) -> Vec<(&str, &str)> {
        let names = self.names.iter().filter(|name| name.starts_with(prefix));
        names
            .filter_map(|name| Some((name.as_str(), self.skipped.get(name)?.as_str())))
            .collect()
    }
}

/// Returns the programs in Cargo's lines of the form `Running tests/main.rs (PATH)`.
fn parse_programs(log: &str) -> Vec<PathBuf> {
    let path = |line: &str| Some(repository().join(line.split_once(".rs (")?.1.strip_suffix(')')?));
    log.lines()
        .filter(|line| line.contains("Running"))
        .filter_map(path)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{Availability, TestPlan, parse_programs, repository};

    #[test]
    fn programs_are_found_inside_and_outside_the_repository() {
        let log = "    Finished `test` profile [unoptimized] target(s) in 1.36s
     Running tests/main.rs (target/debug/deps/suites-8ae9)
     Running tests/command_line/main.rs (/builds (2)/debug/deps/command_line-41c0)
";
        let expected = [
            repository().join("target/debug/deps/suites-8ae9"),
            "/builds (2)/debug/deps/command_line-41c0".into(),
        ];
        assert_eq!(parse_programs(log), expected);
    }

    #[test]
    fn only_tests_with_a_missing_prerequisite_are_skipped() {
        let listing = "running 4 tests
test data::plain ... ignored
test data::image - should panic ... ignored, needs umoci
test data::encrypted ... ignored, needs umoci, age
test other::data::plain ... ignored
";
        let mut availability = Availability::default();
        availability.mark_missing("age");
        let plan = TestPlan::from_listing(listing, &mut availability).unwrap();
        assert_eq!(plan.runnable("data::"), ["data::plain", "data::image"]);
        assert_eq!(plan.skipped(""), [("data::encrypted", "needs age")]);
        assert_eq!(plan.skipped("other::"), []);
    }

    #[test]
    fn unknown_ignore_reason_is_an_error() {
        TestPlan::from_listing("test slow ... ignored, takes too long", &mut Availability::default()).unwrap_err();
    }
}
