//! Builds the guest images from test builds of cgs, and runs `tests/guest`, which boots them under QEMU.

use std::path::Path;
use std::process::Command;

use crate::places::{remove_directory, repository, target};
use crate::prerequisites::Availability;
use crate::report::Report;
use crate::tools::GUEST_TEST_PROGRAMS;
use crate::{Result, debian, python, test_build};

/// The name by which `--only` selects these tests.
pub(super) const NAME: &str = "guest";

const TITLE: &str = "Guest images under QEMU";

const RERUN_COMMAND: &str = "cargo xtask seeds --only guest";

/// Runs the tests, or reports them as skipped if this machine cannot run them. The binaries must have been built.
pub(super) fn run(report: &mut Report) -> Result<()> {
    if let Some(reason) = missing_prerequisite(report) {
        report.skip(TITLE, &reason);
        return Ok(());
    }
    // Only the test build has the feature that trusts the simulated processor.
    let binary = test_build::program("cgs");
    let images = target().join("guest-test-images");
    remove_directory(&images)?;
    let mut pack = Command::new(std::env::current_exe()?);
    pack.args(["dist", "--only", "guests", "--binary"]).arg(&binary);
    pack.arg("--to").arg(&images);
    if report.build("Guest images", RERUN_COMMAND, &mut pack)? {
        report.check(TITLE, RERUN_COMMAND, &mut tests(&binary, &images)?)?;
    }
    Ok(())
}

fn missing_prerequisite(report: &mut Report) -> Option<String> {
    if std::env::consts::ARCH != "x86_64" {
        return Some("needs an x86-64 machine".into());
    }
    if !Availability::default().has("user namespaces") {
        return Some("needs user namespaces".into());
    }
    GUEST_TEST_PROGRAMS.iter().find_map(|program| {
        let why = program.ensure_installed().err()?;
        report.missing_tool(program.name, &why.to_string(), RERUN_COMMAND);
        Some(format!("needs {}", program.name))
    })
}

/// Returns the command that runs the tests in a network namespace without a route, so that no guest can reach a real
/// server.
fn tests(binary: &Path, images: &Path) -> Result<Command> {
    // The emulator needs a static build, so a BusyBox that is installed on this machine may not be suitable.
    let busybox = target().join("busybox-static");
    if !busybox.join("bin/busybox").exists() {
        debian::unpack("busybox-static", &busybox)?;
    }
    let mut command = Command::new("unshare");
    command
        .args(["--user", "--map-root-user", "--net"])
        .arg(python::environment()?)
        .args(["-m", "pytest", "--verbose", "-p", "no:cacheprovider"])
        .current_dir(repository().join("tests/guest"))
        .env("CGS_BIN", binary)
        .env("CGS_GUEST_IMAGES", images)
        .env("CGS_XTASK", std::env::current_exe()?)
        .env("EMULATOR_BUSYBOX", busybox.join("bin/busybox"))
        .env("PYTHONDONTWRITEBYTECODE", "1");
    Ok(command)
}
