//! The directories in which workloads keep unencrypted rows, and the removal of those rows (D205).

use std::{
    fs::{self, DirBuilder, File, TryLockError},
    io::ErrorKind,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{self, Path, PathBuf},
};

use rustix::process::geteuid;
use tasks::{
    error::{Result, TaskError, bail},
    new_file::is_in_memory,
    python::data_folder,
};

/// The tmpfs for the default directories. `$XDG_RUNTIME_DIR` is often missing, and holds only a tenth of the memory.
const MEMORY: &str = "/dev/shm";

/// The start of the name of a user's directory in [`MEMORY`].
const USER_PREFIX: &str = "cgs-user-";

/// Maximum number of workloads of one kind and contract that can use the default work directories.
const MAX_DEFAULT_DIRECTORIES: usize = 256;

/// The names that one kind of workload uses in a work directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Layout {
    lock: &'static str,
    rows: &'static str,
    sources: &'static str,
}

pub const JOBS: Layout = Layout { lock: "jobs-room.lock", rows: "jobs-room/run", sources: "jobs-runner" };
pub const QUERIES: Layout = Layout { lock: "answers-room.lock", rows: "answers-room/rows", sources: "answers-engine" };
pub const PROGRAM: Layout = Layout { lock: "program-room.lock", rows: "program-room", sources: "program-room" };

/// A locked work directory, whose rows are deleted on drop. The directory itself remains, because a built-in workload
/// keeps its identity and counts its attempts there.
pub struct WorkDirectory {
    pub path: PathBuf,
    layout: Layout,
    lock: File,
}

impl WorkDirectory {
    /// Takes the directory that the host has `named`, or else the first free default directory of the clean room `id`.
    pub fn open(named: Option<&Path>, id: &str, layout: Layout) -> Result<Self> {
        let first = match named {
            Some(directory) => path::absolute(directory)?,
            None => user_directory(Path::new(MEMORY))?.join(format!("room-{:.12}", crypto::sha256_hex(id))),
        };
        let numbers = (2..=MAX_DEFAULT_DIRECTORIES).filter(|_| layout != QUERIES && named.is_none());
        let further = numbers.map(|number| first.with_extension(number.to_string()));
        for path in [first.clone()].into_iter().chain(further) {
            create(&path)?;
            let _turn = wait_for_turn(&path);
            if let Some(directory) = Self::take(&path, layout)? {
                return Ok(directory);
            }
        }
        bail!("cannot lock {}. Stop the clean room that uses it, or choose a different --work-dir", first.display())
    }

    /// Locks a directory and deletes the rows that a crash has left there. Returns `None` if a workload is using it.
    fn take(path: &Path, layout: Layout) -> Result<Option<Self>> {
        let file = path.join(layout.lock);
        let lock = File::create(&file).map_err(TaskError::file(&file))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => return Ok(None),
            locked => locked.map_err(|why| TaskError::file(&file)(why.into()))?,
        }
        // A job runner finishes its script even if the `cgs room run` that started it was killed.
        if layout == JOBS && File::open(path.join("jobs-room/lock")).is_ok_and(|lock| lock.try_lock().is_err()) {
            return Ok(None);
        }
        let directory = Self { path: path.to_owned(), layout, lock };
        directory.clear();
        Ok(Some(directory))
    }

    pub fn rows(&self) -> PathBuf {
        self.path.join(self.layout.rows)
    }

    /// Returns the place for a built-in workload's Python modules.
    pub fn sources(&self) -> PathBuf {
        self.path.join(self.layout.sources)
    }

    pub fn is_deleted(&self) -> bool {
        self.lock.metadata().is_ok_and(|file| file.nlink() == 0)
    }

    fn clear(&self) {
        for directory in [self.rows(), self.sources()] {
            if let Err(why) = fs::remove_dir_all(&directory)
                && why.kind() != ErrorKind::NotFound
            {
                tracing::warn!(%why, "cannot delete {}", directory.display());
            }
        }
    }
}

impl Drop for WorkDirectory {
    fn drop(&mut self) {
        // Another clean room may have created a deleted directory again.
        if !self.is_deleted() {
            self.clear();
        }
    }
}

/// Deletes the rows in every idle work directory: the default ones, those that cgs 0.4 kept in the data directory, and
/// those in `named`.
pub fn sweep(named: Option<&Path>) {
    let is_user_directory =
        |path: &PathBuf| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(USER_PREFIX));
    let in_memory = own_directories(Path::new(MEMORY)).filter(is_user_directory);
    let on_disk = data_folder("room", "").ok().and_then(|folder| folder.parent().map(Path::to_owned));
    for parent in in_memory.chain(on_disk).chain(named.map(Path::to_owned)) {
        sweep_in(&parent);
    }
}

fn sweep_in(parent: &Path) {
    for path in own_directories(parent) {
        for layout in [JOBS, QUERIES, PROGRAM] {
            if path.join(layout.lock).exists() && path.join(layout.rows).exists() {
                let _turn = wait_for_turn(&path);
                drop(WorkDirectory::take(&path, layout));
            }
        }
    }
}

/// Keeps a clean room that starts from mistaking a sweep for another clean room. Not every file system can lock a
/// directory.
fn wait_for_turn(directory: &Path) -> Option<File> {
    File::open(directory).ok().filter(|opened| opened.lock().is_ok())
}

/// Creates a private directory. An existing one must not belong to another user, who could replace the workload.
pub fn create(directory: &Path) -> Result {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    let owner = created.and_then(|()| directory.metadata()).map_err(TaskError::file(directory))?.uid();
    if ![0, geteuid().as_raw()].contains(&owner) {
        bail!("{} belongs to another user. Choose a different --work-dir", directory.display());
    }
    Ok(())
}

/// Returns this user's directory in `memory`, where any other user can have taken a name first.
fn user_directory(memory: &Path) -> Result<PathBuf> {
    if !is_in_memory(memory) {
        bail!("{} is not a tmpfs. Choose a directory for unencrypted rows with --work-dir", memory.display());
    }
    let mut path = memory.join(format!("{USER_PREFIX}{}", geteuid().as_raw()));
    let mut number = 1_u64;
    loop {
        match DirBuilder::new().mode(0o700).create(&path) {
            Err(why) if why.kind() != ErrorKind::AlreadyExists => return Err(TaskError::file(&path)(why)),
            _ if is_own(&path) => return Ok(path),
            _ => number += 1,
        }
        path.set_extension(number.to_string());
    }
}

fn own_directories(parent: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(parent).into_iter().flatten().flatten().map(|entry| entry.path()).filter(|path| is_own(path))
}

fn is_own(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.is_dir() && found.uid() == geteuid().as_raw())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Leaves the files of a clean room that was killed, and returns its table.
    fn crashed(directory: &Path, layout: Layout) -> PathBuf {
        fs::create_dir_all(directory.join(layout.rows)).unwrap();
        fs::write(directory.join(layout.lock), "").unwrap();
        let table = directory.join(layout.rows).join("patients.parquet");
        fs::write(&table, "rows").unwrap();
        table
    }

    #[test]
    fn d205_default_directory_is_private_and_in_memory() {
        let id = format!("test {}", std::process::id());
        let [first, second] = [(); 2].map(|()| WorkDirectory::open(None, &id, JOBS).unwrap());
        assert_ne!(first.path, second.path);
        for directory in [first, second] {
            assert!(is_in_memory(&directory.path));
            assert_eq!(directory.path.metadata().unwrap().mode() & 0o777, 0o700);
            fs::remove_dir_all(&directory.path).unwrap();
        }
    }

    #[test]
    fn d205_user_directory_is_never_a_planted_link_or_on_a_disk() {
        let memory = tempfile::tempdir_in(MEMORY).unwrap();
        let usual = user_directory(memory.path()).unwrap();
        fs::remove_dir(&usual).unwrap();
        std::os::unix::fs::symlink(memory.path(), &usual).unwrap();
        assert_eq!(user_directory(memory.path()).unwrap(), usual.with_extension("2"));
        assert!(user_directory(Path::new("/proc")).unwrap_err().to_string().contains("--work-dir"));
    }

    #[test]
    fn d205_sweep_deletes_only_the_rows_of_idle_directories() {
        let parent = tempfile::tempdir().unwrap();
        let idle = parent.path().join("idle");
        let tables = [JOBS, QUERIES, PROGRAM].map(|layout| crashed(&idle, layout));
        fs::write(idle.join("jobs-room/id"), "1").unwrap();
        let busy = WorkDirectory::open(Some(&parent.path().join("busy")), "", QUERIES).unwrap();
        let in_use = crashed(&busy.path, QUERIES);
        let of_orphan = crashed(&parent.path().join("orphan"), JOBS);
        let runner = File::create(parent.path().join("orphan/jobs-room/lock")).unwrap();
        runner.lock().unwrap();

        sweep_in(parent.path());
        assert!(tables.iter().all(|table| !table.exists()));
        assert!(idle.join("jobs-room/id").exists() && in_use.exists() && of_orphan.exists());
        assert!(WorkDirectory::open(Some(&busy.path), "", QUERIES).is_err());
        drop(busy);
        assert!(!in_use.exists());
    }
}
