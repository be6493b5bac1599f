//! Decides which tests can run on this machine, from the prerequisites that they declare.

use std::process::Command;

use crate::Result;
use crate::outcome::parse_ignored;
use crate::places::command_output;
use crate::prerequisites::{self, Availability};

/// The tests of a test program.
#[derive(Debug)]
pub(crate) struct TestPlan {
    tests: Vec<Test>,
}

#[derive(Debug, Clone)]
struct Test {
    name: String,
    prerequisites: Vec<String>,
}

impl TestPlan {
    /// Lists the tests that a command selects, without running them. It must pass further arguments to libtest.
    pub(crate) fn from_command(command: &mut Command) -> Result<Self> {
        // List the tests with `--bench`, under which libtest reports every test as ignored and prints the reason from
        // its `#[ignore]` attribute. `--list` would omit these reasons.
        Self::from_listing(&command_output(command.arg("--bench"))?)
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
        Ok(Self { tests })
    }

    /// Returns a plan with only the tests whose names `is_selected` accepts.
    pub(crate) fn select(&self, is_selected: impl Fn(&str) -> bool) -> Self {
        let tests = self.tests.iter().filter(|test| is_selected(&test.name));
        Self { tests: tests.cloned().collect() }
    }

    /// Removes the tests that need nothing, which are those that plain `cargo test` runs.
    pub(crate) fn retain_ignored(&mut self) {
        self.tests.retain(|test| !test.prerequisites.is_empty());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tests.is_empty()
    }

    /// Returns whether any test declares this prerequisite.
    pub(crate) fn needs(&self, prerequisite: &str) -> bool {
        let mut declared = self.tests.iter().flat_map(|test| &test.prerequisites);
        declared.any(|name| name == prerequisite)
    }

    /// Returns the tests that have all their prerequisites, and the other tests with the reason why they cannot run.
    pub(crate) fn partition(&self, availability: &mut Availability) -> (Vec<&str>, Vec<(&str, String)>) {
        let mut runnable = Vec::new();
        let mut skipped = Vec::new();
        for Test { name, prerequisites } in &self.tests {
            match availability.reason_to_skip(prerequisites) {
                None => runnable.push(name.as_str()),
                Some(reason) => skipped.push((name.as_str(), reason)),
            }
        }
        (runnable, skipped)
    }
}

#[cfg(test)]
mod tests {
    use super::{Availability, TestPlan};

    #[test]
    fn rest_is_what_cargo_test_ignores() {
        let mut plan = TestPlan::from_listing("test a ... ignored\ntest b ... ignored, needs age").unwrap();
        plan.retain_ignored();
        assert_eq!(plan.partition(&mut Availability::default()).0, ["b"]);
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
