//! Lets Python environments share their files, so that a package is downloaded and stored only once.

use std::{
    collections::BTreeSet,
    fs::{self, File, TryLockError},
    path::Path,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use workflows::jobs::Lock;

use crate::error::Result;

/// The start of the name of every environment's folder.
pub(super) const FOLDER_NAME: &str = "python";
/// The copy of its lock file that an environment keeps.
pub(super) const REQUIREMENTS: &str = "requirements.txt";
const LOCK_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until no other command installs an environment in `parent`, and calls `wait` meanwhile. Returns `None` if the
/// file system has no locks, which can only cause a second download.
pub(super) fn lock_installations(parent: &Path, mut wait: impl FnMut() -> Result) -> Result<Option<File>> {
    let Ok(file) = File::create(parent.join("install.lock")) else {
        return Ok(None);
    };
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(Some(file)),
            Err(TryLockError::Error(_)) => return Ok(None),
            Err(TryLockError::WouldBlock) => wait()?,
        }
        thread::sleep(LOCK_INTERVAL);
    }
}

/// Hard-links into the environment of `python` each package that an environment in `parent` has installed from the same
/// entry as in `lock`. Returns the names of these packages.
pub(super) fn link_packages(python: &Path, parent: &Path, lock: &Lock) -> BTreeSet<String> {
    let mut linked = BTreeSet::new();
    for folder in fs::read_dir(parent).into_iter().flatten().flatten() {
        let is_environment = folder.file_name().to_string_lossy().starts_with(FOLDER_NAME);
        let text = fs::read(folder.path().join(REQUIREMENTS)).ok();
        let Some(other) = text.filter(|_| is_environment).and_then(|text| Lock::parse(text).ok()) else {
            continue;
        };
        let mut names = lock.common_packages(&other);
        names.retain(|name| !linked.contains(name));
        if names.is_empty() {
            continue;
        }
        let mut link = Command::new(python);
        link.args(["-I", "-c", include_str!("link_packages.py")]);
        // pip installs whatever cannot be linked.
        if let Ok(output) = link.arg(folder.path()).args(names).stdin(Stdio::null()).output() {
            linked.extend(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned));
        }
    }
    linked
}
