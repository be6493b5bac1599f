//! Installs the tools that tests need, in the background.

use std::path::PathBuf;
use std::thread::{self, JoinHandle};

use crate::prerequisites::Availability;
use crate::report::Report;
use crate::test_build::Settings;
use crate::tools::{SYSTEM_PROGRAMS, TOOLS, Tool};
use crate::{Result, python};

/// The name by which tests declare the Python environment, which is also the variable that gives its interpreter.
pub(crate) const PYTHON: &str = "CGS_PYTHON";
/// The name by which tests declare the environment of `tests/packages`, in which the SDKs are installed.
pub(crate) const SDKS: &str = "the SDKs";

const INSTALLER_PANICKED: &str = "a thread that installs a program for the tests panicked";

/// A running installation. Its error is text, so that it can cross threads.
type Pending<T> = JoinHandle<std::result::Result<T, String>>;

/// Installations that have been started.
pub(crate) struct Installation {
    python: Option<Pending<PathBuf>>,
    tools: Vec<(&'static Tool, Pending<PathBuf>)>,
    system_programs: JoinHandle<Vec<(&'static str, std::result::Result<(), String>)>>,
}

impl Installation {
    /// Starts to install each prerequisite for whose name `is_needed` returns `true`.
    pub(crate) fn start(is_needed: impl Fn(&str) -> bool) -> Self {
        let needs_packages = is_needed(SDKS);
        let install_python = move || install_python(needs_packages).map_err(|why| why.to_string());
        let tools = TOOLS.iter().filter(|tool| is_needed(tool.name)).map(|tool| {
            let install = || (tool.find)(tool.variable).map_err(|why| why.to_string());
            (tool, thread::spawn(install))
        });
        let programs: Vec<_> = (SYSTEM_PROGRAMS.iter()).filter(|program| is_needed(program.name)).collect();
        Self {
            python: is_needed(PYTHON).then(|| thread::spawn(install_python)),
            tools: tools.collect(),
            system_programs: thread::spawn(|| {
                let programs = programs.into_iter();
                programs
                    .map(|program| (program.name, program.ensure_installed().map_err(|why| why.to_string())))
                    .collect()
            }),
        }
    }

    /// Waits for the installations and ignores their errors, which a second attempt will report.
    pub(crate) fn wait(self) {
        let threads = self.tools.into_iter().map(|(_, thread)| thread).chain(self.python);
        threads.for_each(|thread| drop(thread.join()));
        drop(self.system_programs.join());
    }

    /// Waits for the installations, and reports the tools that could not be installed. Returns the variables for the
    /// tests and the prerequisites that are available.
    pub(crate) fn finish(self, report: &mut Report) -> Result<(Settings, Availability)> {
        let mut settings = vec![("RUST_BACKTRACE", "0".into()), python::mypy_cache()];
        if let Some(python) = self.python {
            settings.push((PYTHON, python.join().map_err(|_| INSTALLER_PANICKED)??));
        }
        settings.extend(python::bytecode_cache());
        settings.push(python::data_directory());
        let mut results = self.system_programs.join().map_err(|_| INSTALLER_PANICKED)?;
        for (tool, thread) in self.tools {
            let path = thread.join().map_err(|_| INSTALLER_PANICKED)?;
            results.push((tool.name, path.map(|path| settings.push((tool.variable, path)))));
        }
        let mut availability = Availability::default();
        for (name, result) in results {
            if let Err(why) = result {
                report.missing_tool(name, &why, "cargo xtask test");
                availability.mark_missing(name);
            }
        }
        Ok((settings, availability))
    }
}

/// Installs the Python environments and some prerequisites, and returns the variables for the tests. If a prerequisite is
/// missing, reports the tests as skipped instead.
pub(crate) fn provide(tests: &str, prerequisites: &[&str], report: &mut Report) -> Result<Option<Settings>> {
    let installation = Installation::start(|name| matches!(name, PYTHON | SDKS) || prerequisites.contains(&name));
    let (settings, mut availability) = installation.finish(report)?;
    let reason = availability.reason_to_skip(prerequisites).inspect(|reason| report.skip(tests, reason));
    Ok(reason.is_none().then_some(settings))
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
