//! Turns a [`Selection`] of tests into the jobs of the queue.

use crate::Result;
use crate::prerequisites::Availability;
use crate::pytest::{RUNS, Run};
use crate::queue::Job;
use crate::report::Report;
use crate::selection::{Filter, Selection};
use crate::suites::{COMMAND_LINE, IN_ONE_PROCESS};
use crate::test_build::{SUITE_TARGETS, package_tests, workspace_tests};
use crate::test_plan::TestPlan;
use crate::test_programs::Program;
use crate::test_tools::{PYTHON, PYTHON_PACKAGES};

/// The name of the step that runs the unit tests.
pub(crate) const UNIT: &str = "unit";

/// The selected tests, each with the name of its step.
#[derive(Default)]
pub(crate) struct Selected {
    programs: Vec<(&'static str, Program, TestPlan)>,
    pub(crate) pytest_runs: Vec<(&'static str, &'static Run)>,
    has_doc_tests: bool,
}

impl Selected {
    /// Lists the tests, which must have been built.
    pub(crate) fn list(selection: &Selection) -> Result<Self> {
        let mut selected = Self {
            has_doc_tests: selection.packages.is_none() && selection.unit_tests == Filter::All,
            ..Self::default()
        };
        let suite_programs = Program::list(workspace_tests(&SUITE_TARGETS))?;
        let unit_programs = match selection.packages.as_deref() {
            None => Program::list(workspace_tests(&["--tests"]))?,
            Some([]) => Vec::new(),
            Some(packages) => Program::list(package_tests(packages, &["--tests"]))?,
        };
        for program in unit_programs.into_iter().filter(|program| !is_command_line(program)) {
            let plan = TestPlan::from_command(&mut program.command())?;
            selected.programs.push((UNIT, program, plan.select(|test| selection.unit_tests.matches(test))));
        }
        let is_selected =
            |suite: &str, test: &str| test.split("::").next() == Some(suite) && selection.suite_tests.matches(test);
        for program in suite_programs {
            let all = TestPlan::from_command(&mut program.command())?;
            for suite in &selection.suites {
                let plan = all.select(|test| is_selected(suite.name, &full_name(&program, test)));
                selected.programs.push((suite.name, program.clone(), plan));
            }
        }
        selected.programs.retain(|(_, _, plan)| !plan.is_empty());
        for suite in &selection.suites {
            let runs = RUNS.iter().filter(|run| is_selected(suite.name, run.name));
            selected.pytest_runs.extend(runs.map(|run| (suite.name, run)));
            if selection.suite_tests == Filter::All && !selected.has_step(|step| step == suite.name) {
                return Err(format!("no tests were found in the suite {}", suite.name).into());
            }
        }
        if matches!(selection.suite_tests, Filter::Containing(_)) && !selected.has_step(|_| true) {
            return Err(
                "no test has such a name. Give a part of a Rust test's name, such as `help::`, or of a pytest \
                        run's name in xtask/src/pytest.rs"
                    .into(),
            );
        }
        Ok(selected)
    }

    /// Removes the tests that plain `cargo test` runs. Only default members have examples in their documentation.
    pub(crate) fn retain_rest(&mut self) {
        self.has_doc_tests = false;
        for (_, _, plan) in self.programs.iter_mut().filter(|(_, program, _)| program.is_default) {
            plan.retain_ignored();
        }
    }

    pub(crate) fn has_step(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.programs.iter().any(|(step, ..)| is_wanted(step))
            || self.pytest_runs.iter().any(|(step, _)| is_wanted(step))
    }

    pub(crate) fn needs(&self, prerequisite: &str) -> bool {
        match prerequisite {
            // The suites use Python without declaring it.
            PYTHON if self.has_step(|step| ![UNIT, COMMAND_LINE].contains(&step)) => true,
            PYTHON_PACKAGES => self.has_step(|step| ["packages", "browser"].contains(&step)),
            _ => {
                self.programs.iter().any(|(_, _, plan)| plan.needs(prerequisite))
                    || self.pytest_runs.iter().any(|(_, run)| run.needs.contains(&prerequisite))
            }
        }
    }

    /// Returns the jobs in their starting order, and reports the tests that lack a prerequisite as skipped.
    pub(crate) fn jobs(&self, available: &mut Availability, report: &mut Report) -> Vec<Job> {
        let mut jobs = Vec::new();
        if self.has_doc_tests {
            let command = workspace_tests(&["--doc", "--no-fail-fast"]);
            jobs.push(Job { step: UNIT, name: "documentation".to_owned(), command, minimum: 1 });
        }
        for &(step, run) in &self.pytest_runs {
            match available.reason_to_skip(run.needs) {
                Some(reason) => report.skip(run.name, &reason),
                None => jobs.push(Job { step, name: run.name.to_owned(), command: run.command(), minimum: 1 }),
            }
        }
        for (step, program, plan) in &self.programs {
            let (runnable, skipped) = plan.partition(available);
            for (test, reason) in &skipped {
                report.skip(&full_name(program, test), reason);
            }
            let is_one_job = *step == UNIT || IN_ONE_PROCESS.contains(step);
            for tests in runnable.chunks(if is_one_job { usize::MAX } else { 1 }) {
                let mut command = program.command();
                command.args(["--include-ignored", "--exact"]).args(tests);
                let name = match tests {
                    [test] => {
                        command.arg("--nocapture");
                        full_name(program, test)
                    }
                    _ if *step == UNIT => program.name(),
                    _ => (*step).to_owned(),
                };
                jobs.push(Job { step, name, command, minimum: tests.len() });
            }
        }
        interleave(jobs)
    }
}

fn is_command_line(program: &Program) -> bool {
    program.test_target.as_deref() == Some(COMMAND_LINE)
}

/// Returns a test's name, starting with its suite if it has one.
fn full_name(program: &Program, test: &str) -> String {
    if is_command_line(program) { format!("{COMMAND_LINE}::{test}") } else { test.to_owned() }
}

/// Spreads each step's jobs over the run, so that tests that wait run beside busy ones. Steps with few jobs tend to have
/// long ones, so they end sooner, and leave the end of the run to short jobs.
fn interleave(jobs: Vec<Job>) -> Vec<Job> {
    const HEAD_START: usize = 5;
    let steps: Vec<&str> = jobs.iter().map(|job| job.step).collect();
    let mut jobs: Vec<_> = jobs.into_iter().enumerate().collect();
    jobs.sort_by_cached_key(|(index, job)| {
        let count = |end| steps.iter().take(end).filter(|step| **step == job.step).count();
        count(*index) * steps.len() / (count(steps.len()) + HEAD_START)
    });
    jobs.into_iter().map(|(_, job)| job).collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::{Job, interleave};

    #[test]
    fn steps_alternate_and_keep_their_own_order() {
        let job = |name: &'static str| Job {
            step: &name[..1],
            name: name.to_owned(),
            command: Command::new("true"),
            minimum: 1,
        };
        let jobs = interleave(["a1", "a2", "a3", "a4", "a5", "a6", "b1", "b2"].map(job).into());
        let names: Vec<&str> = jobs.iter().map(|job| job.name.as_str()).collect();
        assert_eq!(names, ["a1", "a2", "b1", "a3", "b2", "a4", "a5", "a6"]);
    }
}
