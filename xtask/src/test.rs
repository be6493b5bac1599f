//! `cargo xtask test`: runs all tests.

use std::path::PathBuf;
use std::process::Command;

use crate::lanes::{self, Step};
use crate::lint::clippy_builds;
use crate::places::{cargo, low_disk_space_warning, package_directory, target};
use crate::prerequisites::Availability;
use crate::report::Report;
use crate::suites::{EXCLUSIVE, SUITES, Suite, WAITING};
use crate::test_plan::TestPlan;
use crate::tools::{SYSTEM_PROGRAMS, TOOLS};
use crate::{Result, chromium, long_trials, python};

const UNIT: &str = "unit";
/// Name of the command-line suite, which is the only suite that has its own test binary.
const COMMAND_LINE: &str = "command_line";
/// The binaries under test, each with the variable that gives its path to the tests.
const BINARIES: [(&str, &str); 4] = [
    ("CGS_BIN", "cgs"),
    ("CGS_NODE_BIN", "cgs-node"),
    ("CGS_SIDECAR_BIN", "cgs-sidecar"),
    ("CGS_SIMULATED_GUEST_BIN", "simulated-guest"),
];
const INSTALLER_PANICKED: &str = "a thread that installs a program for the tests panicked";

struct Options {
    only: Vec<String>,
    /// Whether to run the long trials of the selected suites instead of their other tests.
    is_long: bool,
}

impl Options {
    fn parse(words: &[&str]) -> Result<Self> {
        let mut options = Self {
            only: Vec::new(),
            is_long: false,
        };
        let mut rest = words.iter();
        while let Some(word) = rest.next() {
            match (*word, word.strip_prefix("--only=")) {
                ("--only", _) => options.only.push(step(rest.next().copied().unwrap_or_default())?),
                (_, Some(name)) => options.only.push(step(name)?),
                (other, _) => return Err(format!("unknown option {other}\n{}", crate::USAGE).into()),
            }
        }
        Ok(options)
    }

    fn includes(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|wanted| wanted == name)
    }
}

fn step(name: &str) -> Result<String> {
    let mut names = std::iter::once(UNIT).chain(SUITES.iter().map(|suite| suite.name));
    if names.any(|known| known == name) {
        return Ok(name.to_owned());
    }
    let known: Vec<&str> = std::iter::once(UNIT)
        .chain(SUITES.iter().map(|suite| suite.name))
        .collect();
    Err(format!("there is no step `{name}`; there are {}", known.join(", ")).into())
}

/// Runs the selected test steps. Returns `true` if all pass.
pub(crate) fn run(words: &[&str]) -> Result<bool> {
    let mut report = Report::default();
    run_selected(&Options::parse(words)?, &mut report)?;
    Ok(report.finish())
}

/// Runs the tests that [`run`] leaves out because of their length.
pub(crate) fn run_long_trials(report: &mut Report) -> Result<()> {
    let suites = SUITES.iter().map(|suite| suite.name);
    let suites = suites.filter(|suite| long_trials::in_suite(suite).next().is_some());
    let options = Options {
        only: suites.map(str::to_owned).collect(),
        is_long: true,
    };
    run_selected(&options, report)
}

/// Every Cargo command selects the whole workspace, even for a single test. The package selection determines the
/// features of dependencies, so a different selection would recompile many of them.
fn run_selected(options: &Options, report: &mut Report) -> Result<()> {
    if let Some(lack) = low_disk_space_warning() {
        println!("{lack}");
    }
    // Install the external tools while the compiler runs.
    let needs_packages = options.includes("packages") || options.includes("browser");
    let python = std::thread::spawn(move || install_python(needs_packages).map_err(|why| why.to_string()));
    let tools: Vec<_> = TOOLS
        .iter()
        .filter(|tool| tool.variable != chromium::VARIABLE || options.includes("browser"))
        .map(|tool| {
            let install = || (tool.find)(tool.variable).map_err(|why| why.to_string());
            (tool, std::thread::spawn(install))
        })
        .collect();
    let system_programs = std::thread::spawn(|| {
        let programs = SYSTEM_PROGRAMS.each_ref();
        programs.map(|program| (program.name, program.ensure_installed().map_err(|err| err.to_string())))
    });
    // Fetch all crates up front, because some tests query Cargo offline about features that this build does not enable.
    let fetch = ["fetch", "--locked"];
    report.check(
        "Fetch: the crates of all features and targets",
        "cargo fetch --locked",
        cargo().args(fetch),
    )?;
    let build = "cargo xtask test --only unit";
    if options.only.is_empty() {
        demo_without_web(report)?;
    }
    let is_built = build_tests(options, build, report)?;
    let python = python
        .join()
        .map_err(|_| "the thread that installs Python's packages panicked")??;
    let mut settings = vec![("CGS_PYTHON", python), ("RUST_BACKTRACE", "0".into())];
    settings.extend(python::bytecode_cache());
    let mut installations = Vec::from(system_programs.join().map_err(|_| INSTALLER_PANICKED)?);
    for (tool, thread) in tools {
        let path = thread.join().map_err(|_| INSTALLER_PANICKED)?;
        installations.push((tool.name, path.map(|path| settings.push((tool.variable, path)))));
    }
    let mut availability = Availability::default();
    for (name, result) in installations {
        if let Err(err) = result {
            report.missing_tool(name, &err, build);
            availability.mark_missing(name);
        }
    }
    if is_built {
        for (variable, binary) in BINARIES {
            settings.push((variable, copy_tested_binary(binary)?));
        }
        run_steps(options, &settings, &mut availability, report)?;
    }
    Ok(())
}

/// Installs the Python environments of the tests, and returns the interpreter of the main environment.
fn install_python(needs_packages: bool) -> Result<PathBuf> {
    let python = python::environment()?;
    if needs_packages && let Err(why) = python::prepare_package_tests(&python) {
        // The tests that need the environment try again, and fail if it still cannot be installed.
        println!("the environment of tests/packages could not be installed: {why}");
    }
    Ok(python)
}

/// Builds the tests and the binaries under test. Returns `false` if a build failed.
fn build_tests(options: &Options, again: &str, report: &mut Report) -> Result<bool> {
    let mut is_built = true;
    // The suites come first, so that the long compilation of `cgs` overlaps with the other targets.
    if SUITES.iter().any(|suite| options.includes(suite.name)) {
        let mut suites = tests(&["--no-run", "--test", "*"]);
        if clippy_builds() {
            // Also build the benchmarks, so that clippy checks them. This option includes the unit tests.
            suites.arg("--benches");
        }
        is_built = report.build("Build: the binaries and the suites", again, &mut suites)?;
    }
    Ok(report.build("Build: the unit tests", again, &mut tests(&["--no-run"]))? && is_built)
}

/// Runs the selected tests whose prerequisites are available, and reports the others as skipped.
fn run_steps(
    options: &Options,
    settings: &[(&str, PathBuf)],
    availability: &mut Availability,
    report: &mut Report,
) -> Result<()> {
    let mut busy = Vec::new();
    let mut waiting = Vec::new();
    let mut last = Vec::new();
    if options.includes(UNIT) {
        let plan = TestPlan::from_command(tests(&["--tests"]), availability)?;
        busy.push(unit_tests(&plan, report));
    }
    if SUITES.iter().any(|suite| options.includes(suite.name)) {
        let plan = TestPlan::from_command(tests(&["--test", "suites"]), availability)?;
        let mut suites: Vec<&Suite> = SUITES.iter().filter(|suite| options.includes(suite.name)).collect();
        suites.sort_by_key(|suite| WAITING.iter().position(|name| *name == suite.name));
        for suite in suites {
            let steps = match suite.name {
                name if EXCLUSIVE.contains(&name) => &mut last,
                name if WAITING.contains(&name) => &mut waiting,
                _ => &mut busy,
            };
            steps.extend(if suite.name == COMMAND_LINE {
                let plan = TestPlan::from_command(tests(&["--test", COMMAND_LINE]), availability)?;
                suite_tests(suite, &plan, options, report)?
            } else {
                suite_tests(suite, &plan, options, report)?
            });
        }
    }
    for step in busy.iter_mut().chain(&mut waiting).chain(&mut last) {
        step.command.envs(settings.iter().cloned());
    }
    lanes::run(busy, waiting, report)?;
    last.into_iter()
        .try_for_each(|step| lanes::run(vec![step], Vec::new(), report))
}

/// Runs the demo from a binary with the features of `cargo demo`. It is built with the test profile, so the tests reuse
/// all other crates. Call this before building the tests, which replaces the binary with the full one.
fn demo_without_web(report: &mut Report) -> Result<()> {
    const RERUN_COMMAND: &str = "cargo demo";
    let mut build = cargo();
    build.args(["build", "--profile=test", "--workspace", "--no-default-features"]);
    // Selecting a test target enables the dev-dependencies' features, as in the builds of the tests. The other
    // libraries and binaries keep the remaining processors busy while `cgs` compiles.
    build.args(["--test=suites", "--lib", "--bins"]);
    let title = "Build: the libraries, and cgs without the web feature";
    if report.build(title, RERUN_COMMAND, &mut build)? {
        let mut demo = Command::new(target().join("debug/cgs"));
        report.check(
            "The demo without the web feature",
            RERUN_COMMAND,
            demo.args(["demo", "--fast"]),
        )?;
    }
    Ok(())
}

fn unit_tests(plan: &TestPlan, report: &mut Report) -> Step {
    let mut command = tests(&["--no-fail-fast", "--", "--include-ignored", "--exact"]);
    for (name, reason) in plan.skipped("") {
        report.skip(name, reason);
        // Pass `--skip=NAME` as one argument, because test binaries with their own `main` would read a separate `NAME`
        // as a filter.
        command.arg(format!("--skip={name}"));
    }
    // Use four threads, because many tests spend their time waiting for a process or the disk.
    command.env("RUST_TEST_THREADS", "4");
    let again = "cargo xtask test --only unit".to_owned();
    Step {
        title: "Unit and property tests".to_owned(),
        again,
        command,
    }
}

/// Returns the step that runs a suite's tests, and reports the tests whose prerequisites are missing as skipped.
/// Returns `None` if all of the suite's tests are skipped.
fn suite_tests(suite: &Suite, plan: &TestPlan, options: &Options, report: &mut Report) -> Result<Option<Step>> {
    let Suite { name, about, threads } = suite;
    let (package, prefix) = match *name {
        COMMAND_LINE => ("cgs", String::new()),
        _ => ("suites", format!("{name}::")),
    };
    let (runnable, skipped) = (plan.runnable(&prefix), plan.skipped(&prefix));
    if runnable.is_empty() && skipped.is_empty() {
        return Err(format!("no tests were found in the suite {name}").into());
    }
    let exists = |trial: &&str| runnable.contains(trial) || skipped.iter().any(|(test, _)| test == trial);
    if let Some(trial) = long_trials::in_suite(name).find(|trial| !exists(trial)) {
        return Err(format!("the long trial {trial} does not exist. Update xtask/src/long_trials.rs").into());
    }
    for (test, reason) in skipped {
        report.skip(test, reason);
    }
    let (long, short): (Vec<&str>, Vec<&str>) = runnable.iter().partition(|test| long_trials::contains(test));
    let (runnable, again) = if options.is_long {
        (long, format!("cargo xtask seeds --only {}", long_trials::NAME))
    } else {
        for test in long {
            report.skip(test, long_trials::SKIP_REASON);
        }
        (short, format!("cargo xtask test --only {name}"))
    };
    // Start the program as Cargo would. Cargo itself would first check the whole workspace again, for each suite.
    let directory = package_directory(package).ok_or_else(|| format!("there is no package {package}"))?;
    let mut command = Command::new(plan.program()?);
    command.current_dir(&directory).env("CARGO_MANIFEST_DIR", &directory);
    command.args(["--nocapture", "--test-threads", threads]);
    command.args(["--include-ignored", "--exact"]).args(&runnable);
    Ok((!runnable.is_empty()).then(|| Step {
        title: format!("Suite {name}: {about}"),
        again,
        command,
    }))
}

fn tests(words: &[&str]) -> Command {
    let mut command = cargo();
    command.args(["test", "--workspace"]).args(words);
    command
}

/// Copies the binary, so that a concurrent build cannot change the binary under test.
fn copy_tested_binary(name: &str) -> Result<PathBuf> {
    let kept = target().join("tested").join(name);
    std::fs::create_dir_all(target().join("tested"))?;
    // Remove the old copy first, because the executable of a running process cannot be overwritten.
    let _ = std::fs::remove_file(&kept);
    std::fs::copy(target().join("debug").join(name), &kept)?;
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use super::Options;

    #[test]
    fn options_accept_only_known_steps() {
        let options = Options::parse(&["--only", "crash", "--only=unit"]).unwrap();
        assert!(options.includes("crash") && options.includes("unit") && !options.includes("fork"));
        assert!(Options::parse(&[]).unwrap().includes("fork"));
        assert!(Options::parse(&["--only", "nothing"]).is_err());
        assert!(Options::parse(&["--quick"]).is_err());
    }
}
