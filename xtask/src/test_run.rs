//! Builds and runs a [`Selection`] of tests.

use std::process::Command;

use crate::Result;
use crate::lanes::{self, Step};
use crate::places::{cargo, low_disk_space_warning, package_directory};
use crate::prerequisites::Availability;
use crate::report::Report;
use crate::selection::{Filter, Selection};
use crate::suites::{COMMAND_LINE, EARLY, EXCLUSIVE, SHIPPED, Suite, WAITING};
use crate::test_build::{self, Settings, package_tests, workspace_tests};
use crate::test_plan::TestPlan;
use crate::test_tools::{Installation, PYTHON, PYTHON_PACKAGES};

/// The name of the step that runs the unit tests.
pub(crate) const UNIT: &str = "unit";

/// Runs the selected tests whose prerequisites are available, and reports the others as skipped. Returns `false` if
/// a build failed.
pub(crate) fn run(selection: &Selection, report: &mut Report) -> Result<bool> {
    match prepare(selection, report)? {
        Some((plans, (settings, availability))) => plans.run(selection, &settings, availability, report),
        None => Ok(false),
    }
}

/// Builds the selected tests and installs their tools. Returns `None` if a build failed.
pub(crate) fn prepare(selection: &Selection, report: &mut Report) -> Result<Option<(Plans, (Settings, Availability))>> {
    if let Some(lack) = low_disk_space_warning() {
        println!("{lack}");
    }
    let is_everything = *selection == Selection::everything();
    // A full run installs its tools while the compiler runs. Other runs first find out which tools they need.
    let installation = is_everything.then(|| Installation::start(|_| true));
    let plans = build(selection, is_everything, report)?;
    let installation = installation.or_else(|| Some(plans.as_ref()?.start_installation()));
    // Wait for the installers even after a failed build, because an interrupted installation would start over.
    let tools = installation.map(|pending| pending.finish(report)).transpose()?;
    Ok(plans.zip(tools))
}

/// The selected tests, and the binaries that they run.
pub(crate) struct Plans {
    unit_tests: Option<TestPlan>,
    suites: Vec<(&'static Suite, TestPlan)>,
    binaries: Settings,
}

/// Builds and lists the selected tests. Returns `None` if a build failed.
fn build(selection: &Selection, is_everything: bool, report: &mut Report) -> Result<Option<Plans>> {
    // Fetch all crates up front, because some tests query Cargo offline about features that this build does not enable.
    let title = "Fetch: the crates of all features and targets";
    report.check(title, "cargo fetch --locked", cargo().args(["fetch", "--locked"]))?;
    test_build::report_missing_clippy(report);
    if is_everything && let Some(cgs) = test_build::build_without_web(report)? {
        let title = "The demo without the web feature";
        report.check(title, "cargo demo", Command::new(cgs).args(["demo", "--fast"]))?;
    }
    let Some(binaries) = test_build::build_binaries(report)? else {
        return Ok(None);
    };
    let mut unit_tests = None;
    if selection.has_unit_tests() {
        let again = unit_rerun_command(selection);
        if is_everything {
            // Nothing runs the benchmarks here, but clippy must check them. This option includes the unit tests.
            let title = "Build: the unit tests and the benchmarks";
            report.build(title, &again, &mut workspace_tests(&["--no-run", "--benches"]))?;
        }
        if !report.build(
            "Build: the tests",
            &again,
            &mut unit_test_command(selection, &["--no-run"]),
        )? {
            return Ok(None);
        }
        let plan = TestPlan::from_command(unit_test_command(selection, &["--tests"]))?;
        unit_tests = Some(plan.select(|test| selection.unit_tests.matches(test))).filter(|plan| !plan.is_empty());
    }
    let suites = plan_suites(selection)?;
    if matches!(selection.suite_tests, Filter::Containing(_)) && unit_tests.is_none() && suites.is_empty() {
        return Err("no test has such a name. Give a part of a Rust test's name, such as `help::`".into());
    }
    Ok(Some(Plans {
        unit_tests,
        suites,
        binaries,
    }))
}

/// Returns the suites that have selected tests, with the waiting suites in their starting order.
fn plan_suites(selection: &Selection) -> Result<Vec<(&'static Suite, TestPlan)>> {
    if selection.suites.is_empty() {
        return Ok(Vec::new());
    }
    let shared = TestPlan::from_command(workspace_tests(&["--test", "suites"]))?;
    let command_line = TestPlan::from_command(workspace_tests(&["--test", COMMAND_LINE]))?;
    let mut plans = Vec::new();
    for &suite in &selection.suites {
        let prefix = format!("{}::", suite.name);
        let plan = match suite.name {
            COMMAND_LINE => command_line.select(|test| selection.suite_tests.matches(&format!("{prefix}{test}"))),
            _ => shared.select(|test| test.starts_with(&prefix) && selection.suite_tests.matches(test)),
        };
        if !plan.is_empty() {
            plans.push((suite, plan));
        } else if selection.suite_tests == Filter::All {
            return Err(format!("no tests were found in the suite {}", suite.name).into());
        }
    }
    plans.sort_by_key(|(suite, _)| WAITING.iter().position(|name| *name == suite.name));
    Ok(plans)
}

impl Plans {
    fn start_installation(&self) -> Installation {
        let has_suite = |name: &str| self.suites.iter().any(|(suite, _)| suite.name == name);
        Installation::start(|name| match name {
            // The suites use Python without declaring it.
            PYTHON if !self.suites.is_empty() => true,
            PYTHON_PACKAGES => has_suite("packages") || has_suite("browser"),
            _ => (self.suites.iter().map(|(_, plan)| plan))
                .chain(&self.unit_tests)
                .any(|plan| plan.needs(name)),
        })
    }

    fn run(
        self,
        selection: &Selection,
        tools: &Settings,
        mut available: Availability,
        report: &mut Report,
    ) -> Result<bool> {
        let mut steps = Vec::new();
        if let Some(plan) = &self.unit_tests {
            steps.extend(unit_step(selection, plan, &mut available, report).map(|step| (UNIT, step)));
        }
        for (suite, plan) in &self.suites {
            steps.extend(suite_step(suite, plan, &mut available, report)?.map(|step| (suite.name, step)));
        }
        for (_, step) in &mut steps {
            step.command.envs(tools.iter().chain(&self.binaries).cloned());
        }
        if steps.iter().any(|(name, _)| SHIPPED.contains(name)) {
            let early = steps.extract_if(.., |(name, _)| *name == UNIT || EARLY.contains(name));
            run_steps(early.collect(), report)?;
            let Some(shipped) = test_build::build_shipped_binaries(report)? else {
                return Ok(false);
            };
            for (_, step) in steps.iter_mut().filter(|(name, _)| SHIPPED.contains(name)) {
                step.command.envs(shipped.iter().cloned());
            }
        }
        run_steps(steps, report)?;
        Ok(true)
    }
}

/// Runs named steps in their lanes, followed by the steps that must run alone.
fn run_steps(steps: Vec<(&str, Step)>, report: &mut Report) -> Result<()> {
    let mut busy = Vec::new();
    let mut waiting = Vec::new();
    let mut last = Vec::new();
    for (name, step) in steps {
        match name {
            name if EXCLUSIVE.contains(&name) => last.push(step),
            name if WAITING.contains(&name) => waiting.push(step),
            _ => busy.push(step),
        }
    }
    lanes::run(busy, waiting, report)?;
    last.into_iter()
        .try_for_each(|step| lanes::run(vec![step], Vec::new(), report))
}

fn unit_test_command(selection: &Selection, arguments: &[&str]) -> Command {
    match &selection.packages {
        None => workspace_tests(arguments),
        Some(packages) => package_tests(packages, arguments),
    }
}

fn unit_rerun_command(selection: &Selection) -> String {
    match &selection.packages {
        None => "cargo xtask test --only unit".to_owned(),
        Some(packages) => format!("cargo xtask check {}", packages.join(" ")),
    }
}

/// Returns the step that runs the unit and integration tests, or `None` if all of them are skipped.
fn unit_step(
    selection: &Selection,
    plan: &TestPlan,
    available: &mut Availability,
    report: &mut Report,
) -> Option<Step> {
    let (runnable, skipped) = plan.partition(available);
    for (test, reason) in &skipped {
        report.skip(test, reason);
    }
    let mut command = unit_test_command(selection, &["--no-fail-fast"]);
    if selection.unit_tests == Filter::All {
        // The plan does not list the examples in the documentation, so this run names only the tests to leave out.
        // `--skip=NAME` is one argument, because a test program with its own `main` would read `NAME` as a filter.
        command.args(["--", "--include-ignored", "--exact"]);
        command.args(skipped.iter().map(|(test, _)| format!("--skip={test}")));
    } else {
        command
            .args(["--tests", "--", "--include-ignored", "--exact"])
            .args(&runnable);
    }
    // Use two threads for each processor, because many tests spend their time waiting for a process or the disk.
    command.env("RUST_TEST_THREADS", (2 * lanes::processors()).to_string());
    (!runnable.is_empty()).then(|| Step {
        title: "Unit and property tests".to_owned(),
        again: unit_rerun_command(selection),
        command,
    })
}

/// Returns the step that runs a suite's tests, or `None` if all of them are skipped.
fn suite_step(
    suite: &Suite,
    plan: &TestPlan,
    available: &mut Availability,
    report: &mut Report,
) -> Result<Option<Step>> {
    let Suite { name, about, threads } = suite;
    let (runnable, skipped) = plan.partition(available);
    for (test, reason) in &skipped {
        report.skip(test, reason);
    }
    // Start the program as Cargo would. Cargo itself would first check the whole workspace again, for each suite.
    let package = if *name == COMMAND_LINE { "cgs" } else { "suites" };
    let directory = package_directory(package).ok_or_else(|| format!("there is no package {package}"))?;
    let mut command = Command::new(plan.program()?);
    command.current_dir(&directory).env("CARGO_MANIFEST_DIR", &directory);
    command.args(["--nocapture", "--test-threads", threads]);
    command.args(["--include-ignored", "--exact"]).args(&runnable);
    Ok((!runnable.is_empty()).then(|| Step {
        title: format!("Suite {name}: {about}"),
        again: format!("cargo xtask test --only {name}"),
        command,
    }))
}
