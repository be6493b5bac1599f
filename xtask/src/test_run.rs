//! Builds and runs a [`Selection`] of tests.

use std::collections::BTreeMap;

use crate::gate::Topic;
use crate::outcome::Outcome;
use crate::places::{cargo, low_disk_space_warning};
use crate::pytest::{RUNS, Run};
use crate::queue::{Job, Queue};
use crate::report::{Report, headline};
use crate::selection::Selection;
use crate::suites::{EXCLUSIVE, SHIPPED, SUITES};
use crate::test_build::{self, DEMO_BINARY, Settings};
use crate::test_jobs::{Selected, UNIT};
use crate::test_tools::Installation;
use crate::{Result, test_times};

/// More failed jobs than this are not run again, because they are unlikely to be flaky.
const MAX_RERUNS: usize = 3;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) queue: Queue,
    /// Only build the tests and install their tools.
    pub(crate) only_builds: bool,
    /// Leave out the tests that plain `cargo test` runs.
    pub(crate) only_rest: bool,
    pub(crate) deferred: Vec<Topic>,
    /// Further variables for the tests.
    pub(crate) settings: Settings,
}

impl Options {
    fn deferred_topic(&self, run: &Run) -> Option<Topic> {
        run.topic.filter(|topic| self.deferred.contains(topic))
    }
}

/// Runs the selected tests whose prerequisites are available, and reports the others as skipped. Returns `false` if
/// a build failed.
pub(crate) fn run(selection: &Selection, options: &Options, report: &mut Report) -> Result<bool> {
    let Some(binaries) = build(selection, options, report)? else {
        return Ok(false);
    };
    if options.only_builds && report.has_failed() {
        return Ok(false);
    }
    let mut selected = Selected::list(selection)?;
    if options.only_rest {
        selected.retain_rest();
    }
    selected.pytest_runs.retain(|(_, run)| {
        let topic = options.deferred_topic(run);
        topic.inspect(|topic| report.defer(run.name, topic.name())).is_none()
    });
    let (tools, mut available) = Installation::start(|name| selected.needs(name)).finish(report)?;
    if options.only_builds {
        return build_variants(&selected, &mut [], report);
    }
    let mut jobs = selected.jobs(&mut available, report);
    for job in &mut jobs {
        job.command.envs(tools.iter().chain(&binaries).chain(&options.settings).cloned());
    }

    // The unit tests find most faults, so they do not wait for the remaining builds.
    let (unit_jobs, mut jobs): (Vec<Job>, Vec<Job>) = jobs.into_iter().partition(|job| job.step == UNIT);
    let mut finished = run_jobs("Unit and property tests", options.queue, unit_jobs);
    let is_built = build_variants(&selected, &mut jobs, report)?;
    if is_built {
        let (exclusive, shared) = jobs.into_iter().partition(|job| EXCLUSIVE.contains(&job.step));
        finished.extend(run_jobs("End-to-end tests", options.queue, shared));
        finished.extend(run_jobs("Tests that run alone", Queue { width: 1, ..options.queue }, exclusive));
    }
    label_failures(&mut finished);
    summarise(finished, report)?;
    Ok(is_built)
}

/// Builds the selected tests. Returns the paths of the workspace's binaries, or `None` if a build failed.
fn build(selection: &Selection, options: &Options, report: &mut Report) -> Result<Option<Settings>> {
    if let Some(lack) = low_disk_space_warning() {
        println!("{lack}");
    }
    // Fetch all crates up front, because some tests query Cargo offline about features that this build does not enable.
    let title = "Fetch: the crates of all features and targets";
    report.check(title, "cargo fetch --locked", cargo().args(["fetch", "--locked"]))?;
    test_build::report_missing_clippy(report);
    if let Some(packages) = &selection.packages {
        let binaries = test_build::build_binaries(report)?;
        if binaries.is_none() || !selection.has_unit_tests() {
            return Ok(binaries);
        }
        let again = format!("cargo xtask check {}", packages.join(" "));
        let is_built =
            report.build("Build: the tests", &again, &mut test_build::package_tests(packages, &["--no-run"]))?;
        return Ok(binaries.filter(|_| is_built));
    }
    // A full run installs its tools while the compiler runs. Other runs first find out which tools they need.
    let is_deferred =
        |tool: &str| RUNS.iter().any(|run| run.needs.contains(&tool) && options.deferred_topic(run).is_some());
    let installation = (*selection == Selection::everything()).then(|| Installation::start(|tool| !is_deferred(tool)));
    let binaries = test_build::build_everything(report);
    // Wait for the installers even after a failed build, because an interrupted installation would start over.
    if let Some(installation) = installation {
        installation.wait();
    }
    binaries
}

/// Builds the binaries with other features that the tests need, and gives the jobs their paths. Returns `false` if a
/// build failed.
fn build_variants(selected: &Selected, jobs: &mut [Job], report: &mut Report) -> Result<bool> {
    if selected.needs(DEMO_BINARY) {
        let Some(demo) = test_build::build_without_web(report)? else {
            return Ok(false);
        };
        for job in jobs.iter_mut() {
            job.command.envs(demo.iter().cloned());
        }
    }
    if selected.has_step(|step| SHIPPED.contains(&step)) {
        let Some(shipped) = test_build::build_shipped_binaries(report)? else {
            return Ok(false);
        };
        for job in jobs.iter_mut().filter(|job| SHIPPED.contains(&job.step)) {
            job.command.envs(shipped.iter().cloned());
        }
    }
    Ok(true)
}

fn run_jobs(title: &str, queue: Queue, jobs: Vec<Job>) -> Vec<(Job, Outcome)> {
    if !jobs.is_empty() {
        headline(title);
    }
    queue.run(jobs)
}

/// Runs each failed job once more on its own, to tell a flaky test from a repeatable failure. Both fail the run.
fn label_failures(finished: &mut [(Job, Outcome)]) {
    let total = finished.len();
    let failed: Vec<_> = finished.iter_mut().filter(|(_, outcome)| outcome.failed > 0).collect();
    if total == 1 || !(1..=MAX_RERUNS).contains(&failed.len()) {
        return;
    }
    headline("The failed tests again, one at a time");
    for (job, _) in failed {
        match Queue::default().run_one(job).0.failed {
            0 => println!("FLAKY  {} passes on its own", job.name),
            _ => println!("REPEATABLE  {} also fails on its own", job.name),
        }
    }
}

/// Records one line for each step, and reports the times of the tests.
fn summarise(finished: Vec<(Job, Outcome)>, report: &mut Report) -> Result<()> {
    let mut steps: BTreeMap<&str, (Outcome, String)> = BTreeMap::new();
    for (job, outcome) in finished {
        let (total, failed_names) = steps.entry(job.step).or_default();
        if outcome.failed > 0 && job.step != UNIT {
            *failed_names += &format!(" {}", job.name);
        }
        total.add(outcome);
    }
    let mut tests = Vec::new();
    for (step, (outcome, failed_names)) in steps {
        let title = match SUITES.iter().find(|suite| suite.name == step) {
            Some(suite) => format!("Suite {step}: {}", suite.about),
            None => "Unit and property tests".to_owned(),
        };
        report.outcome(&title, &format!("cargo xtask test --only {step}{failed_names}"), &outcome);
        tests.extend(outcome.tests);
    }
    if tests.is_empty() { Ok(()) } else { test_times::report(tests) }
}
