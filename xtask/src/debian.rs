//! Debian's packages, for programs that the tests need.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use crate::Result;
use crate::places::{succeed, target};

/// Whether this process may install packages.
pub(crate) fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

/// Installs packages as root.
pub(crate) fn install(packages: &[&str]) -> Result<()> {
    // apt-get fails if another thread's apt-get holds the package database.
    static APT: Mutex<()> = Mutex::new(());
    let _guard = APT.lock().unwrap_or_else(PoisonError::into_inner);
    println!("installing {}", packages.join(", "));
    succeed(apt().args(["update"]))?;
    let options = ["install", "--yes", "--no-install-recommends"];
    succeed(
        apt()
            .env("DEBIAN_FRONTEND", "noninteractive")
            .args(options)
            .args(packages),
    )
}

/// Returns a file of a package, whose path starts at the root directory. The environment variable can name another one. If the
/// package is not installed, it is unpacked below `target/`, which needs no root.
pub(crate) fn provide(variable: &str, package: &str, file: &str) -> Result<PathBuf> {
    if let Some(named) = std::env::var_os(variable) {
        return Ok(named.into());
    }
    let directory = target().join(package);
    let places = [Path::new("/").join(file), directory.join(file)];
    if !places.iter().any(|place| place.exists()) {
        unpack(package, &directory)?;
    }
    places
        .into_iter()
        .find(|place| place.exists())
        .ok_or_else(|| format!("the package has no {file}").into())
}

/// Unpacks a package and the dependencies that the system lacks into a directory, which needs no root.
pub(crate) fn unpack(package: &str, directory: &Path) -> Result<()> {
    println!("unpacking {package} to {}", directory.display());
    let state = directory.join("apt");
    let archives = state.join("cache/archives");
    for needed in [state.join("lists/partial"), archives.join("partial")] {
        std::fs::create_dir_all(needed)?;
    }
    let place = |name: &str, path: &Path| format!("{name}={}", path.display());
    // Lists of its own, since those of the system are missing on a fresh machine, and belong to root.
    let options = [
        place("Dir::State", &state),
        place("Dir::Cache", &state.join("cache")),
        "Dir::State::status=/var/lib/dpkg/status".into(),
        // The user that apt-get changes to as root may not write here.
        "APT::Sandbox::User=".into(),
        "Debug::NoLocking=1".into(),
    ];
    let options: Vec<&str> = options.iter().flat_map(|option| ["-o", option]).collect();
    succeed(apt().args(&options).arg("update"))?;
    let download = [
        "install",
        "--download-only",
        "--yes",
        "--no-install-recommends",
        package,
    ];
    succeed(apt().args(&options).args(download))?;
    let files = std::fs::read_dir(&archives)?.filter_map(|entry| Some(entry.ok()?.path()));
    for file in files.filter(|path| path.extension().is_some_and(|end| end == "deb")) {
        succeed(Command::new("dpkg-deb").arg("--extract").arg(file).arg(directory))?;
    }
    std::fs::remove_dir_all(state)?;
    Ok(())
}

fn apt() -> Command {
    let mut command = Command::new("apt-get");
    command.arg("-qq");
    command
}
