//! Collects and summarises the steps of a task.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::Result;
use crate::places::low_disk_space_warning;

/// If this variable is set, as it is in `.ci/run`, a tool that cannot be installed is a failure.
pub(crate) const REQUIRE_TOOLS: &str = "CGS_REQUIRE_TOOLS";

/// The results of the steps that have run so far.
#[derive(Default)]
pub(crate) struct Report {
    steps: Vec<String>,
    /// A line for each failed step, with the command that reruns it.
    failures: Vec<String>,
    /// A line for each test or check that did not run.
    skipped: Vec<String>,
}

impl Report {
    /// Runs a command as a step.
    pub(crate) fn check(&mut self, title: &str, again: &str, command: &mut Command) -> Result<()> {
        self.step(title, again, || Ok(command.status()?.success()))
    }

    /// Runs a build as a step, which also fails if the compiler warns. Returns `false` if the build itself failed.
    pub(crate) fn build(&mut self, title: &str, again: &str, command: &mut Command) -> Result<bool> {
        let mut is_built = false;
        self.step(title, again, || {
            let mut child = command.stderr(Stdio::piped()).spawn()?;
            let mut has_warned = false;
            for line in BufReader::new(child.stderr.take().ok_or("the build has no output")?).lines() {
                let line = line?;
                eprintln!("{line}");
                has_warned |= has_warnings(&line);
            }
            is_built = child.wait()?.success();
            Ok(is_built && !has_warned)
        })?;
        Ok(is_built)
    }

    /// Runs a check that is built into xtask, and fails if it returns any problem.
    pub(crate) fn complaints(
        &mut self,
        title: &str,
        again: &str,
        check: impl FnOnce() -> Result<Vec<String>>,
    ) -> Result<()> {
        self.step(title, again, || {
            let complaints = check()?;
            complaints.iter().for_each(|complaint| println!("{complaint}"));
            Ok(complaints.is_empty())
        })
    }

    fn step(&mut self, title: &str, again: &str, run: impl FnOnce() -> Result<bool>) -> Result<()> {
        println!("\n=== {title}");
        let started = Instant::now();
        let has_passed = run()?;
        let verdict = if has_passed { "ok" } else { "FAILED" };
        self.steps.push(format!("{verdict:7}{:7.1} s  {title}", started.elapsed().as_secs_f64()));
        if !has_passed {
            self.failures.push(format!("{title} failed; to run it again: {again}"));
        }
        Ok(())
    }

    /// Records a test or check that did not run.
    pub(crate) fn skip(&mut self, name: &str, reason: &str) {
        self.skipped.push(format!("SKIPPED  {name}: {reason}"));
    }

    /// Reports that a tool could not be installed, which is a failure in CI. The caller must also [skip](Self::skip)
    /// whatever needs the tool.
    pub(crate) fn missing_tool(&mut self, tool: &str, error: &str, again: &str) {
        println!("{tool} could not be installed: {error}");
        if std::env::var_os(REQUIRE_TOOLS).is_some() {
            self.failures.push(format!("Installing {tool} failed; to run it again: {again}"));
        }
    }

    /// Returns an installed linter, or else reports it as missing and its check as skipped.
    pub(crate) fn tool<T>(&mut self, name: &str, installed: Result<T>) -> Option<T> {
        if let Err(why) = &installed {
            self.missing_tool(name, &why.to_string(), "cargo xtask lint");
            self.skip(name, "it could not be installed");
        }
        installed.ok()
    }

    pub(crate) fn has_failed(&self) -> bool {
        !self.failures.is_empty()
    }

    /// Prints all steps, whatever was skipped, and the commands that rerun failed steps. Returns `true` if nothing failed.
    pub(crate) fn finish(self) -> bool {
        println!("\n=== Summary");
        let lack = low_disk_space_warning().filter(|_| self.has_failed());
        for line in self.steps.iter().chain(&self.skipped).chain(&self.failures).chain(&lack) {
            println!("{line}");
        }
        !self.has_failed()
    }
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

    #[test]
    fn failed_tests_fail_the_report() {
        let mut report = Report::default();
        report.check("first", "again", &mut Command::new("true")).unwrap();
        report.skip("second", "needs root");
        assert!(!report.has_failed());
        report.check("third", "again", &mut Command::new("false")).unwrap();
        assert!(!report.finish());
    }
}
