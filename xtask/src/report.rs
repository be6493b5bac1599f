//! Collects and summarises the steps of a task, with their durations and test counts.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::outcome::Outcome;
use crate::{Result, cpu_time, places::low_disk_space_warning};

/// If this variable is set, as it is in `.ci/run`, a tool that cannot be installed is a failure.
pub(crate) const REQUIRE_TOOLS: &str = "CGS_REQUIRE_TOOLS";

/// The results of the steps that have run so far.
#[derive(Default)]
pub(crate) struct Report {
    passed: u64,
    failed: u64,
    lines: Vec<String>,
    /// The title of each failed step, and the command that reruns it.
    failures: Vec<(String, String)>,
    /// The name and reason of each test or check that did not run.
    skipped: Vec<(String, String)>,
    /// A line for each run that the merge gate left out.
    deferred: Vec<String>,
}

impl Report {
    /// Runs a command and records it as a single test.
    pub(crate) fn check(&mut self, title: &str, again: &str, command: &mut Command) -> Result<()> {
        headline(title);
        let started = Instant::now();
        let good = command.status()?.success();
        self.add(title, again, started.elapsed(), u64::from(good), u64::from(!good));
        Ok(())
    }

    /// Like [`check`](Self::check), but shows the command's output only if it fails.
    pub(crate) fn check_quietly(&mut self, title: &str, again: &str, command: &mut Command) -> Result<()> {
        let mut output = Vec::new();
        let mut outcome = Outcome::from_command(command, |line| output.push(line.to_owned()))?;
        if outcome.failed == 0 {
            outcome.passed = 1;
            output.clear();
        }
        headline(title);
        output.iter().for_each(|line| println!("{line}"));
        self.add(title, again, outcome.took, outcome.passed, outcome.failed);
        Ok(())
    }

    /// Runs a build and records it as a single test. Each target with warnings counts as a failure. Returns `false` if
    /// the build itself failed.
    pub(crate) fn build(&mut self, title: &str, again: &str, command: &mut Command) -> Result<bool> {
        headline(title);
        let started = Instant::now();
        let mut child = command.stderr(Stdio::piped()).spawn()?;
        let mut warned = 0;
        if let Some(output) = child.stderr.take() {
            for line in BufReader::new(output).lines() {
                let line = line?;
                eprintln!("{line}");
                warned += u64::from(has_warnings(&line));
            }
        }
        let (status, cpu_time) = cpu_time::wait(&mut child)?;
        let failed = warned + u64::from(!status.success());
        let title = with_cpu_time(title, cpu_time);
        self.add(&title, again, started.elapsed(), u64::from(failed == 0), failed);
        Ok(status.success())
    }

    /// Runs a `cargo test` command, shows its output live, and records its test counts.
    pub(crate) fn tests(&mut self, title: &str, again: &str, command: &mut Command) -> Result<()> {
        headline(title);
        let outcome = Outcome::from_command(command, |line| println!("{line}"))?;
        self.outcome(title, again, &outcome);
        Ok(())
    }

    /// Records tests that the merge gate leaves to the complete run.
    pub(crate) fn defer(&mut self, name: &str, topic: &str) {
        self.deferred.push(format!("DEFERRED  {name}: no changed file affects {topic}"));
    }

    /// Records a test or check that did not run. It counts as neither passed nor failed.
    pub(crate) fn skip(&mut self, name: &str, reason: &str) {
        self.skipped.push((name.to_owned(), reason.to_owned()));
    }

    /// Reports that a tool could not be installed, which is a failure in CI. The caller must also [skip](Self::skip)
    /// whatever needs the tool.
    pub(crate) fn missing_tool(&mut self, tool: &str, error: &str, again: &str) {
        println!("{tool} could not be installed: {error}");
        if std::env::var_os(REQUIRE_TOOLS).is_some() {
            self.add(&format!("Install {tool}"), again, Duration::ZERO, 0, 1);
        }
    }

    /// Records the results of tests that have already run.
    pub(crate) fn outcome(&mut self, title: &str, again: &str, outcome: &Outcome) {
        self.skipped.extend_from_slice(&outcome.ignored);
        let title = with_cpu_time(title, outcome.cpu_time);
        self.record(&title, again, outcome.took, outcome.passed, outcome.failed);
    }

    /// Runs a check that is built into xtask. Each problem that it returns counts as a failure.
    pub(crate) fn complaints(
        &mut self,
        title: &str,
        again: &str,
        check: impl FnOnce() -> Result<Vec<String>>,
    ) -> Result<()> {
        headline(title);
        let started = Instant::now();
        let complaints = check()?;
        for complaint in &complaints {
            println!("{complaint}");
        }
        let failed = complaints.len() as u64;
        self.add(title, again, started.elapsed(), u64::from(failed == 0), failed);
        Ok(())
    }

    fn add(&mut self, title: &str, again: &str, took: Duration, passed: u64, failed: u64) {
        println!("{} after {:.1} s", verdict(failed), took.as_secs_f64());
        self.record(title, again, took, passed, failed);
    }

    fn record(&mut self, title: &str, again: &str, took: Duration, passed: u64, failed: u64) {
        self.lines.push(format!("{:7}{:7.1} s  {title}", verdict(failed), took.as_secs_f64()));
        if failed > 0 {
            self.failures.push((title.to_owned(), again.to_owned()));
        }
        self.passed += passed;
        self.failed += failed;
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failed > 0
    }

    /// Returns the number of passed and failed tests so far.
    #[cfg(test)]
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.passed, self.failed)
    }

    /// Prints all steps, the commands that rerun failed steps, and the test counts as the last line. Returns `true` if
    /// nothing failed.
    pub(crate) fn finish(self) -> bool {
        headline("Summary");
        for line in &self.lines {
            println!("{line}");
        }
        for (title, again) in &self.failures {
            println!("{title} failed; to run it again: {again}");
        }
        if let Some(lack) = low_disk_space_warning().filter(|_| self.failed > 0) {
            println!("{lack}");
        }
        for line in &self.deferred {
            println!("{line}");
        }
        for (name, reason) in &self.skipped {
            println!("SKIPPED  {name}: {reason}");
        }
        println!("{} skipped", self.skipped.len());
        println!("{} passed, {} failed", self.passed, self.failed);
        !self.has_failed()
    }
}

fn with_cpu_time(title: &str, cpu_time: Duration) -> String {
    format!("{title} ({} s of CPU)", cpu_time.as_secs())
}

pub(crate) fn verdict(failed: u64) -> &'static str {
    if failed == 0 { "ok" } else { "FAILED" }
}

pub(crate) fn headline(title: &str) {
    println!("\n=== {title}");
}

/// Returns whether a line is Cargo's warning summary, such as "warning: `kv` (lib) generated 2 warnings".
fn has_warnings(line: &str) -> bool {
    line.starts_with("warning: `") && line.contains(" generated ")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::{Report, has_warnings};

    #[test]
    fn warning_summary_line_is_recognised() {
        assert!(has_warnings("warning: `kv` (lib test) generated 2 warnings (1 duplicate)"));
        assert!(!has_warnings("warning: unused variable: `generated `"));
    }

    /// Returns a command that imitates a test binary by printing `text` and exiting with `exit`.
    fn fake_test_binary(text: &str, exit: u8) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("printf '%s' \"$0\"; exit {exit}"), text]);
        command
    }

    #[test]
    fn failed_tests_fail_the_report() {
        let output = "test result: FAILED. 3 passed; 2 failed; 0 ignored\n";
        let mut report = Report::default();
        report.tests("unit", "again", &mut fake_test_binary(output, 101)).unwrap();
        assert_eq!(report.counts(), (3, 2));
        assert!(!report.finish());
    }

    #[test]
    fn ignored_tests_are_skipped_and_never_passed() {
        let output = "test a::b ... ignored, needs root\ntest result: ok. 0 passed; 0 failed; 1 ignored\n";
        let mut report = Report::default();
        report.tests("unit", "again", &mut fake_test_binary(output, 0)).unwrap();
        assert_eq!(report.counts(), (0, 0));
        assert_eq!(report.skipped, [("a::b".to_owned(), "needs root".to_owned())]);
    }
}
