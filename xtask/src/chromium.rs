//! Provides Chromium for the web UI tests and screenshots.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::places::{on_path, target};
use crate::{Result, debian};

/// Environment variable that passes the path of Chromium to the tests.
pub(crate) const VARIABLE: &str = "CGS_CHROMIUM";
/// The complete browser. Its Debian package and its program both have this name.
const FULL: &str = "chromium";
/// The same engine without the browser's own interface, which takes much CPU time for each window even when headless.
const HEADLESS_SHELL: &str = "chromium-headless-shell";
/// The fontconfig name and Debian package of the font used in screenshots.
const FONT: (&str, &str) = ("Liberation Serif", "fonts-liberation");
/// A shell script that runs the unpacked program of the same name, with the libraries that were unpacked alongside it.
const LAUNCHER: &str = r#"#!/bin/sh
root=$(dirname "$0")
# libpulse finds its private library by an absolute path, which does not exist for an unpacked copy.
for libraries in "$root"/usr/lib/*-linux-gnu; do LD_LIBRARY_PATH=$libraries:$libraries/pulseaudio:$LD_LIBRARY_PATH; done
export LD_LIBRARY_PATH
[ -e /etc/fonts/fonts.conf ] || export FONTCONFIG_SYSROOT="$root"
exec "$root/usr/lib/chromium/$(basename "$0")" "$@"
"#;

/// Returns the path of the complete browser, which takes the screenshots.
pub(crate) fn program() -> Result<PathBuf> {
    provide(FULL)
}

/// Returns the path of the headless shell, or of the complete browser on a system that has no package of the shell.
pub(crate) fn for_tests() -> Result<PathBuf> {
    provide(HEADLESS_SHELL).or_else(|why| on_path(FULL).ok_or(why))
}

/// Returns the path of the program `name`. If it is missing, installs the Debian package if that is allowed, and
/// otherwise unpacks the package under `target/`.
fn provide(name: &str) -> Result<PathBuf> {
    if let Some(program) = std::env::var_os(VARIABLE) {
        return Ok(program.into());
    }
    let directory = target().join(name);
    let launcher = directory.join(name);
    if let Some(program) = on_path(name).or_else(|| launcher.exists().then(|| launcher.clone())) {
        return Ok(program);
    }
    if debian::may_install() {
        debian::install(&[name, FONT.1])?;
        return on_path(name).ok_or_else(|| format!("the package {name} has no program on the path").into());
    }
    debian::unpack(name, &directory)?;
    let program = format!("usr/lib/chromium/{name}");
    if !directory.join(&program).exists() {
        return Err(format!("the package has no {program}").into());
    }
    std::fs::write(&launcher, LAUNCHER)?;
    std::fs::set_permissions(&launcher, std::fs::Permissions::from_mode(0o755))?;
    check_starts(&launcher).inspect_err(|_| drop(std::fs::remove_file(&launcher)))?;
    Ok(launcher)
}

/// Installs the screenshot font if it is missing.
pub(crate) fn ensure_font() -> Result<()> {
    let found = Command::new("fc-list").arg(FONT.0).output().is_ok_and(|output| !output.stdout.is_empty());
    if found {
        return Ok(());
    }
    debian::install(&[FONT.1])
}

/// Checks that Chromium works by rendering an empty page, which needs all its libraries and the permissions for its
/// sandbox.
fn check_starts(program: &Path) -> Result<()> {
    let output = Command::new(program)
        .args(debian::is_root().then_some("--no-sandbox"))
        .args(["--headless", "--disable-gpu", "--dump-dom", "about:blank"])
        .output()?;
    if output.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    Err(format!("{} does not start: {}", program.display(), text.lines().last().unwrap_or_default()).into())
}
