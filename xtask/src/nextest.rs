//! Lists tests with cargo-nextest, and writes the filtersets that select them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use serde::Deserialize;

use crate::places::command_output;
use crate::{Result, prerequisites};

/// The test binary that contains the end-to-end suites, one in each module.
pub(crate) const SUITES: &str = "binary_id(suites::suites)";
pub(crate) const COMMAND_LINE: &str = "binary_id(cgs::command_line)";
/// The unit and integration tests.
pub(crate) const UNIT: &str = "not (binary_id(suites::suites) | binary_id(cgs::command_line))";

/// Returns the filterset for the tests that any of `filters` selects.
pub(crate) fn union(filters: impl IntoIterator<Item = String>) -> String {
    let filters: Vec<String> = filters.into_iter().collect();
    if filters.is_empty() { "none()".to_owned() } else { format!("({})", filters.join(" | ")) }
}

/// Returns the filterset for the end-to-end tests with a prefix such as `crash::` or `command_line::help::`.
pub(crate) fn prefix_filter(prefix: &str) -> String {
    let (binary, prefix) = prefix.strip_prefix("command_line::").map_or((SUITES, prefix), |rest| (COMMAND_LINE, rest));
    format!("{binary} & test(/^{}/)", regex::escape(prefix))
}

#[derive(Debug)]
pub(crate) struct Test {
    pub(crate) package_id: String,
    pub(crate) binary_id: String,
    pub(crate) name: String,
    pub(crate) is_ignored: bool,
    pub(crate) prerequisites: Vec<String>,
}

impl Test {
    /// Returns the filterset for this test alone.
    pub(crate) fn filter(&self) -> String {
        format!("binary_id(={}) & test(={})", self.binary_id, self.name)
    }

    pub(crate) fn is_in_suites(&self) -> bool {
        self.binary_id == "suites::suites"
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Listing {
    rust_suites: BTreeMap<String, Binary>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Binary {
    package_id: String,
    binary_path: PathBuf,
    testcases: BTreeMap<String, Case>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Case {
    ignored: bool,
    filter_match: FilterMatch,
}

#[derive(Deserialize)]
struct FilterMatch {
    status: String,
}

/// Returns the tests that a `cargo nextest list` command selects.
pub(crate) fn list(command: &mut Command) -> Result<Vec<Test>> {
    let listing: Listing = serde_json::from_str(&command_output(command.arg("--message-format=json"))?)?;
    let mut tests = Vec::new();
    for (binary_id, mut binary) in listing.rust_suites {
        binary.testcases.retain(|_, case| case.filter_match.status == "matches");
        let mut reasons = String::new();
        if binary.testcases.values().any(|case| case.ignored) {
            // No listing contains the reasons of `#[ignore]`. With `--bench`, libtest runs no test and prints them all.
            reasons = command_output(Command::new(&binary.binary_path).arg("--bench"))?;
        }
        for (name, case) in binary.testcases {
            let prerequisites = if case.ignored { declared_prerequisites(&reasons, &name)? } else { Vec::new() };
            let (package_id, binary_id) = (binary.package_id.clone(), binary_id.clone());
            tests.push(Test { package_id, binary_id, name, is_ignored: case.ignored, prerequisites });
        }
    }
    Ok(tests)
}

/// Reads an ignored test's prerequisites from a line such as `test a::b ... ignored, needs root`.
fn declared_prerequisites(output: &str, test: &str) -> Result<Vec<String>> {
    let mut reasons = output.lines().filter_map(|line| line.strip_prefix("test ")?.split_once(" ... ignored, "));
    let reason = reasons.find(|(name, _)| name.trim_end_matches(" - should panic") == test);
    let names = reason.and_then(|(_, reason)| prerequisites::parse(reason));
    Ok(names.ok_or_else(|| format!("{test} is ignored for an unknown reason"))?.into_iter().map(Into::into).collect())
}

#[cfg(test)]
mod tests {
    use super::{declared_prerequisites, prefix_filter};

    #[test]
    fn prerequisites_are_read_from_the_ignore_reason() {
        let output =
            "test other::image ... ignored, needs root\ntest image - should panic ... ignored, needs umoci, age";
        assert_eq!(declared_prerequisites(output, "image").unwrap(), ["umoci", "age"]);
    }

    #[test]
    fn unknown_ignore_reason_is_an_error() {
        declared_prerequisites("test long ... ignored, takes too long", "long").unwrap_err();
        declared_prerequisites("test long ... ignored", "long").unwrap_err();
    }

    #[test]
    fn prefix_does_not_select_module_of_another_suite() {
        assert_eq!(prefix_filter("nodes::"), "binary_id(suites::suites) & test(/^nodes::/)");
        assert_eq!(prefix_filter("command_line::nodes::"), "binary_id(cgs::command_line) & test(/^nodes::/)");
    }
}
