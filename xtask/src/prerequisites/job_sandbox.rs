//! Detects whether the job sandbox works on this machine, by running the job runner's self-test.
//!
//! User namespaces alone are not enough. For example, the kernel does not apply the process limit to a user that is
//! mapped to the host's root, so the job runner refuses to start.

use std::process::{Command, Output};

use crate::places::{repository, target};
use crate::report::REQUIRE_TOOLS;
use crate::{Result, bubblewrap, python};

/// Prints why the sandbox fails its self-test, or nothing if it passes.
const SELF_TEST: &str = "
from cgs_jobs.sandbox import SandboxError
from cgs_jobs.self_test import open_sandbox
try:
    open_sandbox()
except SandboxError as error:
    print(error)
";

/// Returns whether the tests that need the sandbox should run, and prints the reason if they should not.
///
/// A defect in the sandbox also fails the self-test, so the tests always run in CI. They also run if the self-test
/// cannot be started or crashes, because that says nothing about the machine.
pub(super) fn is_usable() -> bool {
    if std::env::var_os(REQUIRE_TOOLS).is_some() {
        return true;
    }
    match run_self_test() {
        Ok(output) if output.status.success() && !output.stdout.is_empty() => {
            let reason = String::from_utf8_lossy(&output.stdout);
            println!("The tests that run jobs cannot run here: {}", reason.trim_end());
            false
        }
        _ => true,
    }
}

/// Runs the self-test with the interpreter and the bubblewrap that the tests use.
fn run_self_test() -> Result<Output> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let bwrap = bubblewrap::program()?;
    let directories = std::env::split_paths(&path).chain(bwrap.parent().map(Into::into));
    let output = Command::new(target().join("packages/venv/bin/python"))
        .args(["-c", SELF_TEST])
        .env("PATH", std::env::join_paths(directories)?)
        .env("PYTHONPATH", repository().join("packages/jobs/src"))
        .envs(python::bytecode_cache())
        .output()?;
    Ok(output)
}
