//! Helpers for locating directories and running programs.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;

/// The directories that contain the product's crates.
pub(crate) const LAYERS: [&str; 3] = ["service", "crates", "apps"];

/// Returns the directory of the workspace package with this name.
pub(crate) fn package_directory(name: &str) -> Option<PathBuf> {
    let parents = LAYERS.into_iter().chain(["tests", ""]);
    let mut candidates = parents.map(|parent| repository().join(parent).join(name));
    candidates.find(|directory| directory.join("Cargo.toml").exists())
}

pub(crate) fn repository() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here).to_path_buf()
}

pub(crate) fn target() -> PathBuf {
    repository().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Returns a command for the same Cargo and toolchain that run this program.
pub(crate) fn cargo() -> Command {
    let program = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(program);
    command.current_dir(repository());
    command
}

/// Runs a command, and returns an error if it fails.
pub(crate) fn succeed(command: &mut Command) -> Result<()> {
    let status = command.status().map_err(|why| format!("{command:?}: {why}"))?;
    if status.success() { Ok(()) } else { Err(format!("{command:?} ended with {status}").into()) }
}

/// Returns a command's standard output, or an error with its standard error if it fails.
pub(crate) fn command_output(command: &mut Command) -> Result<String> {
    let output = command.output().map_err(|why| format!("{}: {why}", command.get_program().display()))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{command:?} ended with {}: {}", output.status, why.trim()).into());
    }
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}

/// Returns the path of a program on `PATH`.
pub(crate) fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|place| place.join(name)).find(|program| program.is_file())
}

/// Removes a directory and its contents, if it exists.
pub(crate) fn remove_directory(directory: &Path) -> Result<()> {
    if directory.exists() {
        std::fs::remove_dir_all(directory)?;
    }
    Ok(())
}

/// Returns a warning with the remaining disk space if it is too little for a build and its tests.
pub(crate) fn low_disk_space_warning() -> Option<String> {
    const MIN_FREE_MIB: u64 = 2048;
    let disk = rustix::fs::statvfs(repository()).ok()?;
    let free = (disk.f_bavail * disk.f_frsize) >> 20;
    (free < MIN_FREE_MIB)
        .then(|| format!("only {free} MiB are free on this disk, so tests can fail. Run `cargo clean`"))
}

/// Calls `install` unless `folder` already contains exactly these packages. A successful installation is recorded in
/// the folder's `packages.txt`. Waits while another task installs into the same folder.
pub(crate) fn install_once(folder: &Path, packages: &str, install: impl FnOnce() -> Result<()>) -> Result<()> {
    // The lock file is beside the folder, because installers clear the folder or require it to be absent.
    std::fs::create_dir_all(folder.parent().unwrap_or(folder))?;
    let lock = File::create(folder.with_added_extension("lock"))?;
    lock.lock()?;
    let list = folder.join("packages.txt");
    if std::fs::read_to_string(&list).is_ok_and(|have| have == packages) {
        return Ok(());
    }
    println!("installing packages in {}", folder.display());
    install()?;
    Ok(std::fs::write(list, packages)?)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::install_once;

    #[test]
    fn concurrent_tasks_install_only_once() {
        let parent = std::env::temp_dir().join(format!("xtask-install-once-{}", std::process::id()));
        let folder = parent.join("tool");
        let installations = AtomicU32::new(0);
        let install = || {
            installations.fetch_add(1, Ordering::Relaxed);
            // Give the other threads the chance to start an installation too.
            std::thread::sleep(std::time::Duration::from_millis(50));
            Ok(std::fs::create_dir_all(&folder)?)
        };
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| install_once(&folder, "tool=1", install).unwrap());
            }
        });
        std::fs::remove_dir_all(parent).unwrap();
        assert_eq!(installations.into_inner(), 1);
    }
}
