//! Runs a test program, and reads the results that libtest or pytest prints.

use std::io::{self, BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::cpu_time;

/// The results of one command.
#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) took: Duration,
    pub(crate) cpu_time: Duration,
    pub(crate) passed: u64,
    pub(crate) failed: u64,
    /// The name and reason of each ignored test.
    pub(crate) ignored: Vec<(String, String)>,
    /// Their times are meaningful only if the program ran one test at a time.
    pub(crate) tests: Vec<TimedTest>,
}

/// A finished test, with the time since the previous one. It therefore includes the fixtures that it was first to use.
pub(crate) struct TimedTest {
    pub(crate) name: String,
    pub(crate) took: Duration,
    pub(crate) cpu_time: Duration,
    pub(crate) has_failed: bool,
}

impl Outcome {
    /// Runs a command, and passes each output line to `show` except for the lines that report passed tests.
    pub(crate) fn from_command(command: &mut Command, mut show: impl FnMut(&str)) -> io::Result<Self> {
        let started = Instant::now();
        let (output, input) = io::pipe()?;
        let child = command.stdin(Stdio::null()).stdout(input.try_clone()?).stderr(input).spawn();
        // Replace the command's handles to close its write ends of the pipe. The reader only sees EOF once all write
        // ends are closed.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = child?;
        let mut outcome = Self::default();
        for line in BufReader::new(output).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            if !line.ends_with(" ... ok") && !line.contains(" PASSED") {
                show(&line);
            }
            if let Some((name, reason)) = parse_ignored(&line) {
                outcome.ignored.push((name.to_owned(), reason.unwrap_or("no reason given").to_owned()));
            } else if let Some((passed, failed)) = parse_counts(&line) {
                outcome.passed += passed;
                outcome.failed += failed;
            } else if let Some((name, has_failed)) = parse_result(&line) {
                let took = started.elapsed().saturating_sub(outcome.took);
                let cpu_time = cpu_time::so_far(&child).saturating_sub(outcome.cpu_time);
                outcome.took += took;
                outcome.cpu_time += cpu_time;
                outcome.tests.push(TimedTest { name: name.to_owned(), took, cpu_time, has_failed });
            }
        }
        let (status, cpu_time) = cpu_time::wait(&mut child)?;
        outcome.took = started.elapsed();
        outcome.cpu_time = cpu_time;
        // A test program that panics in its own `main`, or crashes, prints no counts.
        outcome.failed = outcome.failed.max(u64::from(!status.success()));
        Ok(outcome)
    }

    /// Adds the results of another command.
    pub(crate) fn add(&mut self, other: Self) {
        self.took += other.took;
        self.cpu_time += other.cpu_time;
        self.passed += other.passed;
        self.failed += other.failed;
        self.ignored.extend(other.ignored);
        self.tests.extend(other.tests);
    }
}

/// Returns the test name and the optional reason in a line like `test a::b ... ignored, needs root`.
pub(crate) fn parse_ignored(line: &str) -> Option<(&str, Option<&str>)> {
    let (name, rest) = line.strip_prefix("test ")?.split_once(" ... ignored")?;
    Some((name.trim_end_matches(" - should panic"), rest.strip_prefix(", ")))
}

/// Returns a test's name, and whether it failed, from libtest's `test a::b ... ok` or pytest's `a.py::b PASSED`.
fn parse_result(line: &str) -> Option<(&str, bool)> {
    if let Some((name, verdict)) = line.strip_prefix("test ").and_then(|rest| rest.split_once(" ... ")) {
        return Some((name, verdict.ends_with("FAILED")));
    }
    line.split(' ').next().filter(|first| first.contains(".py::"))?;
    [" PASSED", " FAILED", " ERROR"]
        .into_iter()
        .find_map(|verdict| Some((line.rsplit_once(verdict)?.0, verdict != " PASSED")))
}

/// Returns the numbers of passed and failed tests in the last line of libtest or pytest. A test that pytest skips counts
/// as failed, because only declared prerequisites may keep a test from running.
fn parse_counts(line: &str) -> Option<(u64, u64)> {
    let counts = line.strip_prefix("test result: ").or_else(|| line.strip_prefix('=')?.strip_suffix('='))?;
    let words: Vec<&str> = counts.split([' ', ';', ',']).collect();
    let total = |units: &[&str]| {
        let pairs = words.iter().zip(words.iter().skip(1));
        pairs.filter(|(_, unit)| units.contains(unit)).filter_map(|(number, _)| number.parse::<u64>().ok()).sum()
    };
    Some((total(&["passed"]), total(&["failed", "error", "errors", "skipped", "xfailed"])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_parsed_from_test_result_line() {
        let line = "test result: FAILED. 3 passed; 2 failed; 0 ignored; 0 measured; 7 filtered out; finished in 0.04s";
        assert_eq!(parse_counts(line), Some((3, 2)));
        assert_eq!(
            parse_counts("= 1 failed, 5 passed, 2 skipped, 9 deselected, 1 error in 61.20s (0:01:01) ="),
            Some((5, 4))
        );
        assert_eq!(parse_counts("running 3 tests"), None);
    }

    #[test]
    fn results_of_libtest_and_pytest_are_recognised() {
        assert_eq!(parse_result("test a::b ... FAILED"), Some(("a::b", true)));
        assert_eq!(parse_result("a.py::test_b[later node] PASSED  [ 50%]"), Some(("a.py::test_b[later node]", false)));
        assert_eq!(parse_result("a.py::test_b ERROR"), Some(("a.py::test_b", true)));
        assert_eq!(parse_result("FAILED a.py::test_b - an ERROR"), None);
    }

    #[test]
    fn each_test_is_timed_and_a_crash_is_a_failure() {
        let script = r"sleep 0.2; echo 'test a ... ok'; printf '\377\n'; echo 'test b ... ok'; kill -9 $$";
        let outcome = Outcome::from_command(Command::new("sh").args(["-c", script]), |_| ()).unwrap();
        assert_eq!((outcome.tests.len(), outcome.failed), (2, 1));
        assert!(outcome.tests[0].took >= Duration::from_millis(200));
        assert!(outcome.tests[0].took + outcome.tests[1].took <= outcome.took);
    }
}
