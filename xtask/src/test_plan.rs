//! Decides which tests can run on this machine, from the prerequisites that they declare.

use std::path::PathBuf;
use std::process::Command;

use crate::Result;
use crate::places::repository;
use crate::prerequisites::{self, Availability};
use crate::report::parse_ignored;

/// The tests of one or more test programs.
#[derive(Debug)]
pub(crate) struct TestPlan {
    /// A name appears once for each program that contains it.
    tests: Vec<Test>,
    /// The test programs that Cargo ran to list the tests.
    programs: Vec<PathBuf>,
}

#[derive(Debug, Clone)]
struct Test {
    name: String,
    prerequisites: Vec<String>,
}

impl TestPlan {
    /// Lists the tests that a `cargo test` command selects, without running them.
    pub(crate) fn from_command(mut command: Command) -> Result<Self> {
        // List the tests with `--bench`, under which libtest reports every test as ignored and prints the reason from
        // its `#[ignore]` attribute. `--list` would omit these reasons.
        let output = command.args(["--", "--bench"]).output()?;
        if !output.status.success() {
            return Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)).into());
        }
        Ok(Self {
            programs: parse_programs(&String::from_utf8_lossy(&output.stderr)),
            ..Self::from_listing(&String::from_utf8_lossy(&output.stdout))?
        })
    }

    fn from_listing(listing: &str) -> Result<Self> {
        let mut tests = Vec::new();
        for (name, reason) in listing.lines().filter_map(parse_ignored) {
            let prerequisites = match reason {
                None => Vec::new(),
                Some(reason) => prerequisites::parse(reason)
                    .ok_or_else(|| format!("{name} is ignored for an unknown reason: {reason}"))?,
            };
            tests.push(Test {
                name: name.to_owned(),
                prerequisites: prerequisites.into_iter().map(str::to_owned).collect(),
            });
        }
        let programs = Vec::new();
        Ok(Self { tests, programs })
    }

    /// Returns a plan with only the tests whose names `is_selected` accepts.
    pub(crate) fn select(&self, is_selected: impl Fn(&str) -> bool) -> Self {
        let tests = self.tests.iter().filter(|test| is_selected(&test.name));
        Self {
            tests: tests.cloned().collect(),
            programs: self.programs.clone(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tests.is_empty()
    }

    /// Returns whether any test declares this prerequisite.
    pub(crate) fn needs(&self, prerequisite: &str) -> bool {
        let mut declared = self.tests.iter().flat_map(|test| &test.prerequisites);
        declared.any(|name| name == prerequisite)
    }

    /// Returns the path of the plan's only test program.
    pub(crate) fn program(&self) -> Result<&PathBuf> {
        match self.programs.as_slice() {
            [only] => Ok(only),
            other => Err(format!("expected Cargo to run one test program, but it ran {other:?}").into()),
        }
    }

    /// Returns the tests that have all their prerequisites, and the other tests with the reason why they cannot run.
    pub(crate) fn partition(&self, availability: &mut Availability) -> (Vec<&str>, Vec<(&str, String)>) {
        let mut runnable = Vec::new();
        let mut skipped = Vec::new();
        for Test { name, prerequisites } in &self.tests {
            let prerequisites = prerequisites.iter().map(String::as_str);
            let missing: Vec<&str> = prerequisites.filter(|name| !availability.has(name)).collect();
            if missing.is_empty() {
                runnable.push(name.as_str());
            } else {
                skipped.push((name.as_str(), format!("needs {}", missing.join(", "))));
            }
        }
        (runnable, skipped)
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
        let plan = TestPlan::from_listing(listing).unwrap();
        let data = plan.select(|test| test.starts_with("data::"));
        let (runnable, skipped) = data.partition(&mut availability);
        assert_eq!(runnable, ["data::plain", "data::image"]);
        assert_eq!(skipped, [("data::encrypted", "needs age".to_owned())]);
        assert!(data.needs("umoci") && !plan.select(|test| test.starts_with("other::")).needs("umoci"));
    }

    #[test]
    fn unknown_ignore_reason_is_an_error() {
        TestPlan::from_listing("test slow ... ignored, takes too long").unwrap_err();
    }
}
