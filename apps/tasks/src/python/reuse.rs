//! Lets Python environments share their files, so that a package is downloaded and stored only once.

use std::{
    collections::BTreeSet,
    fs::{File, TryLockError},
    path::{Path, PathBuf},
    process::Stdio,
    thread,
    time::Duration,
};

use crate::{error::Result, jobs::Lock, program};

/// The start of the name of every environment's folder.
pub(super) const FOLDER_NAME: &str = "python";
/// The copy of its lock file that an environment keeps.
pub(super) const REQUIREMENTS: &str = "requirements.txt";
/// The query engine's and the analyst's environments, each as its requirements and those that are installed beside them.
const QUERY_ENVIRONMENTS: [(&str, &str); 2] = [
    (include_str!("../../../../packages/answers/requirements.txt"), ""),
    (
        include_str!("../../../../packages/jobs/requirements-sql.txt"),
        include_str!("../../../../packages/sql/requirements.txt"),
    ),
];
const LOCK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns whether cgs ships an environment with exactly these requirements, including those beside them.
pub(super) fn is_shipped(content: &str) -> bool {
    let mut of_jobs = Lock::SHIPPED_NAMES.into_iter().filter_map(Lock::named);
    let mut of_queries = QUERY_ENVIRONMENTS.into_iter();
    of_jobs.any(|lock| lock.text() == content) || of_queries.any(|(text, beside)| content == [text, beside].concat())
}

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

/// Hard-links into the environment of `python` each package that a shipped environment has installed from the same entry
/// as in `lock`. Returns the names of these packages. `folder_of` locates an environment by all its requirements.
///
/// No other environment is a source, because a package in a party's lock can overwrite any file of its environment,
/// including the copy of the lock.
pub(super) fn link_packages(
    python: &Path,
    lock: &Lock,
    folder_of: impl Fn(&str) -> Option<PathBuf>,
) -> BTreeSet<String> {
    let of_jobs = Lock::SHIPPED_NAMES.into_iter().filter_map(Lock::named);
    let of_queries = QUERY_ENVIRONMENTS
        .into_iter()
        .filter_map(|(text, beside)| Some((Lock::parse(text.as_bytes().to_vec()).ok()?, beside)));
    let mut linked = BTreeSet::new();
    for (other, beside) in of_jobs.map(|other| (other, "")).chain(of_queries) {
        let Some(folder) = folder_of(&format!("{}{beside}", other.text())).filter(|folder| folder.is_dir()) else {
            continue;
        };
        let mut names = lock.common_packages(&other);
        names.retain(|name| !linked.contains(name));
        if names.is_empty() {
            continue;
        }
        let mut link = program::tool(python);
        link.args(["-I", "-c", include_str!("link_packages.py")]);
        // pip installs whatever cannot be linked.
        if let Ok(output) = link.arg(folder).args(names).stdin(Stdio::null()).output() {
            linked.extend(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned));
        }
    }
    linked
}
