//! Collects and summarises the steps of a task, with their durations and test counts.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::{Result, cpu_time, places::low_disk_space_warning};

/// A test binary that runs for at least this long gets its own line in the summary.
const SLOW_THRESHOLD: Duration = Duration::from_secs(10);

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
        self.record_finished(title, again, outcome, &output);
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

    /// Runs a `cargo test` command, shows its output live, and records its test counts. If the command runs several
    /// test binaries, each slow binary gets its own line in the summary.
    pub(crate) fn tests(&mut self, title: &str, again: &str, command: &mut Command) -> Result<()> {
        headline(title);
        let outcome = Outcome::from_command(command, |line| println!("{line}"))?;
        self.outcome(title, again, outcome);
        Ok(())
    }

    /// Records the outcome of a `cargo test` command that ran in the background, and prints its buffered output.
    pub(crate) fn record_finished(&mut self, title: &str, again: &str, outcome: Outcome, output: &[String]) {
        headline(title);
        output.iter().for_each(|line| println!("{line}"));
        self.outcome(title, again, outcome);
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

    fn outcome(&mut self, title: &str, again: &str, outcome: Outcome) {
        self.skipped.extend(outcome.ignored);
        for program in &outcome.slow {
            self.line(&format!("{title}: {}", program.name), program.took, program.failed);
        }
        let mut title = with_cpu_time(title, outcome.cpu_time);
        if !outcome.slow.is_empty() {
            title += ": all others";
        }
        let others = outcome
            .took
            .saturating_sub(outcome.slow.iter().map(|program| program.took).sum());
        self.add(&title, again, others, outcome.passed, outcome.failed);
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
        self.line(title, took, failed);
        if failed > 0 {
            self.failures.push((title.to_owned(), again.to_owned()));
        }
        self.passed += passed;
        self.failed += failed;
    }

    fn line(&mut self, title: &str, took: Duration, failed: u64) {
        self.lines
            .push(format!("{:7}{:7.1} s  {title}", verdict(failed), took.as_secs_f64()));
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
        for (name, reason) in &self.skipped {
            println!("SKIPPED  {name}: {reason}");
        }
        println!("{} skipped", self.skipped.len());
        println!("{} passed, {} failed", self.passed, self.failed);
        self.failed == 0
    }
}

pub(crate) struct Outcome {
    took: Duration,
    cpu_time: Option<Duration>,
    passed: u64,
    failed: u64,
    /// The name and reason of each ignored test.
    ignored: Vec<(String, String)>,
    /// The slow test binaries, if the run included more than one binary.
    slow: Vec<Program>,
}

impl Outcome {
    /// Runs `cargo test`, and passes each output line to `show` except for the lines that report passed tests.
    pub(crate) fn from_command(command: &mut Command, mut show: impl FnMut(&str)) -> Result<Self> {
        let started = Instant::now();
        // Merge stdout and stderr, because Cargo prints the test binary's name on one stream and the binary reports
        // results on the other.
        let (output, input) = std::io::pipe()?;
        let mut child = command.stdout(input.try_clone()?).stderr(input).spawn()?;
        // Replace the command's handles to close its write ends of the pipe. The reader only sees EOF once all write
        // ends are closed.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut passed = 0;
        let mut failed = 0;
        let mut programs = Programs::default();
        let mut ignored = Vec::new();
        for line in BufReader::new(output).lines() {
            let line = line?;
            if !line.ends_with(" ... ok") {
                show(&line);
            }
            if let Some(name) = parse_test_binary(&line) {
                programs.begin(name);
            }
            if let Some((name, reason)) = parse_ignored(&line) {
                ignored.push((name.to_owned(), reason.unwrap_or("no reason given").to_owned()));
            }
            if let Some((good, bad)) = parse_counts(&line) {
                passed += good;
                failed += bad;
                programs.failed(bad);
            }
            // A test binary that panics in its own `main`, or crashes, prints no counts.
            if line.starts_with("error: test failed") && programs.0.last().is_some_and(|program| program.failed == 0) {
                failed += 1;
                programs.failed(1);
            }
        }
        let (status, cpu_time) = cpu_time::wait(&mut child)?;
        if !status.success() && failed == 0 {
            failed = 1;
        }
        Ok(Self {
            took: started.elapsed(),
            cpu_time,
            passed,
            failed,
            ignored,
            slow: programs.slow(),
        })
    }
}

/// A test binary that is running or has finished.
struct Program {
    name: String,
    began: Instant,
    took: Duration,
    failed: u64,
}

/// The test binaries that one command runs, in order.
#[derive(Default)]
struct Programs(Vec<Program>);

impl Programs {
    fn begin(&mut self, name: &str) {
        self.end();
        let name = name.to_owned();
        let took = Duration::ZERO;
        self.0.push(Program {
            name,
            began: Instant::now(),
            took,
            failed: 0,
        });
    }

    fn end(&mut self) {
        if let Some(last) = self.0.last_mut() {
            last.took = last.began.elapsed();
        }
    }

    fn failed(&mut self, tests: u64) {
        if let Some(last) = self.0.last_mut() {
            last.failed += tests;
        }
    }

    /// Returns the slow test binaries, or none if only one binary ran.
    fn slow(mut self) -> Vec<Program> {
        self.end();
        if self.0.len() == 1 {
            self.0.clear();
        }
        self.0.retain(|program| program.took >= SLOW_THRESHOLD);
        self.0
    }
}

fn with_cpu_time(title: &str, cpu_time: Option<Duration>) -> String {
    cpu_time.map_or_else(
        || title.to_owned(),
        |time| format!("{title} ({} s of CPU)", time.as_secs()),
    )
}

fn verdict(failed: u64) -> &'static str {
    if failed == 0 { "ok" } else { "FAILED" }
}

fn headline(title: &str) {
    println!("\n=== {title}");
}

/// Returns whether a line is Cargo's warning summary, such as "warning: `kv` (lib) generated 2 warnings".
fn has_warnings(line: &str) -> bool {
    line.starts_with("warning: `") && line.contains(" generated ")
}

/// Extracts the test binary's name from a line such as `     Running tests/cluster/main.rs
/// (target/debug/deps/cluster-0a1b2c)`.
fn parse_test_binary(line: &str) -> Option<&str> {
    if line.starts_with("   Doc-tests ") {
        return Some("examples in the documentation");
    }
    let (_, path) = line.trim_start().strip_prefix("Running ")?.split_once(" (")?;
    let (name, hash) = path.trim_end_matches(')').rsplit_once('-')?;
    let is_hash = hash.len() == 16 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    name.rsplit('/').next().filter(|_| is_hash)
}

/// Returns the test name and the optional reason in a line like `test a::b ... ignored, needs root`.
pub(crate) fn parse_ignored(line: &str) -> Option<(&str, Option<&str>)> {
    let (name, rest) = line.strip_prefix("test ")?.split_once(" ... ignored")?;
    Some((name.trim_end_matches(" - should panic"), rest.strip_prefix(", ")))
}

/// Extracts the passed and failed counts from a line such as `test result: ok. 12 passed; 0 failed; 0 ignored; …`.
fn parse_counts(line: &str) -> Option<(u64, u64)> {
    let (_, counts) = line.strip_prefix("test result: ")?.split_once(". ")?;
    let number = |unit: &str| {
        let part = counts.split("; ").find_map(|part| part.strip_suffix(unit))?;
        part.trim().parse::<u64>().ok()
    };
    Some((number(" passed")?, number(" failed")?))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::{Report, has_warnings, parse_counts, parse_test_binary};

    #[test]
    fn warning_summary_line_is_recognised() {
        assert!(has_warnings(
            "warning: `kv` (lib test) generated 2 warnings (1 duplicate)"
        ));
        assert!(!has_warnings("warning: unused variable: `generated `"));
    }

    #[test]
    fn counts_are_parsed_from_test_result_line() {
        let line = "test result: FAILED. 3 passed; 2 failed; 0 ignored; 0 measured; 7 filtered out; finished in 0.04s";
        assert_eq!(parse_counts(line), Some((3, 2)));
        assert_eq!(parse_counts("running 3 tests"), None);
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
        report
            .tests("unit", "again", &mut fake_test_binary(output, 101))
            .unwrap();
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

    #[test]
    fn test_binary_name_is_parsed_from_running_line() {
        let path = "target/debug/deps/power_loss-0123456789abcdef";
        assert_eq!(
            parse_test_binary(&format!("     Running tests/power_loss/main.rs ({path})")),
            Some("power_loss")
        );
        assert_eq!(
            parse_test_binary(&format!("     Running unittests src/lib.rs ({path})")),
            Some("power_loss")
        );
        assert_eq!(
            parse_test_binary("   Doc-tests api"),
            Some("examples in the documentation")
        );
        assert_eq!(parse_test_binary("Running away (from it)"), None);
        assert_eq!(parse_test_binary("running 3 tests"), None);
    }

    #[test]
    fn each_binary_that_fails_without_counts_is_one_failure() {
        let output = ["", "test result: FAILED. 0 passed; 1 failed\n", ""]
            .map(|counts| format!("Running a.rs (a-0123456789abcdef)\n{counts}error: test failed\n"));
        let mut report = Report::default();
        report
            .tests("unit", "again", &mut fake_test_binary(&output.concat(), 101))
            .unwrap();
        assert_eq!(report.counts(), (0, 3));
    }
}
