//! Installs or unpacks Debian packages for the programs that the tests need.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use crate::Result;
use crate::places::{succeed, target};
use crate::shell::command;

/// Root sets this variable to 1 to let tests and lints install the system packages that they lack.
pub(crate) const MAY_INSTALL: &str = "CGS_INSTALL_SYSTEM_PACKAGES";

pub(crate) fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

pub(crate) fn may_install() -> bool {
    is_root() && std::env::var_os(MAY_INSTALL).is_some_and(|value| value == "1")
}

/// Installs packages with `apt-get` if that is allowed, and otherwise fails with instructions.
pub(crate) fn install(packages: &[&str]) -> Result<()> {
    if !may_install() {
        return Err(format!("run `sudo apt install {}`, or set {MAY_INSTALL}=1 as root", packages.join(" ")).into());
    }
    // apt-get fails if another thread or task holds the package database.
    let turn = std::fs::File::create(target().join("apt.lock"))?;
    turn.lock()?;
    println!("installing {}", packages.join(", "));
    succeed(&mut command!("apt-get -qq update")?)?;
    let mut apt = command!("apt-get -qq install --yes --no-install-recommends {packages...}")?;
    succeed(apt.env("DEBIAN_FRONTEND", "noninteractive"))
}

/// Returns the path of `file` from a Debian package, where `file` is relative to the root directory. The environment
/// variable `variable` overrides the path. If the package is not installed, it is unpacked under `target/`, which does
/// not require root.
pub(crate) fn provide(variable: &str, package: &str, file: &str) -> Result<PathBuf> {
    if let Some(named) = std::env::var_os(variable) {
        return Ok(named.into());
    }
    let directory = target().join(package);
    let places = [Path::new("/").join(file), directory.join(file)];
    if !places.iter().any(|place| place.exists()) {
        unpack(package, &directory)?;
    }
    places.into_iter().find(|place| place.exists()).ok_or_else(|| format!("the package has no {file}").into())
}

/// Unpacks a package and any dependencies missing from the system into `directory`. Does not require root.
pub(crate) fn unpack(package: &str, directory: &Path) -> Result<()> {
    println!("unpacking {package} to {}", directory.display());
    // Several threads unpack packages at the start of a test run. They share the package lists, and so must take turns.
    static HAS_LISTS: Mutex<bool> = Mutex::new(false);
    let mut has_lists = HAS_LISTS.lock().unwrap_or_else(PoisonError::into_inner);
    let archives = directory.join("archives");
    std::fs::create_dir_all(archives.join("partial"))?;
    let cache = format!("Dir::Cache::archives={}", archives.display());
    let options = ["-qq", "-o", "Dir::State::status=/var/lib/dpkg/status", "-o", &cache];
    let apt =
        |arguments: &[&str]| succeed(private_apt("apt-get", &target().join("apt"))?.args(options).args(arguments));
    if !*has_lists {
        apt(&["update"])?;
        *has_lists = true;
    }
    apt(&["install", "--download-only", "--yes", "--no-install-recommends", package])?;
    drop(has_lists);
    for file in packages_in(&archives) {
        succeed(&mut command!("dpkg-deb --extract {file} {directory}")?)?;
    }
    Ok(std::fs::remove_dir_all(archives)?)
}

/// Returns a command for one of apt's programs that keeps its package lists in `state`. The system's lists are missing
/// on a fresh machine, and are owned by root.
pub(crate) fn private_apt(program: &str, state: &Path) -> Result<Command> {
    std::fs::create_dir_all(state.join("lists/partial"))?;
    // When run as root, apt would switch to a sandbox user that cannot write to this directory.
    Ok(command!("{program} -o Dir::State={state} -o Dir::Cache={state} -o APT::Sandbox::User= -o Debug::NoLocking=1")?)
}

/// Returns the `.deb` files in a directory.
pub(crate) fn packages_in(directory: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    files.filter(|path| path.extension().is_some_and(|end| end == "deb")).collect()
}
