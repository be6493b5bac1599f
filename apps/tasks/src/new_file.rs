//! Atomic creation of files and directories, which get their final names only once they are complete.

use std::{
    fs::{self, File, Permissions},
    io::{BufWriter, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use parking_lot::Mutex;
use process::signals::stop_requested;
use rustix::{
    fs::{CWD, FallocateFlags, RenameFlags, fallocate, renameat_with, syncfs},
    io::Errno,
};
use tempfile::{NamedTempFile, TempDir};
use tokio::sync::oneshot;

use crate::error::{Result, TaskError, bail};
pub use process::input::is_in_memory;

/// Time allowed for work to stop after a signal. The work may be blocked on a pipe.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
const PARTIAL_SUFFIX: &str = ".partial";
const WRITE_BUFFER_BYTES: usize = 256 << 10;

pub fn refuse_existing(file: &Path) -> Result {
    if file.symlink_metadata().is_ok() {
        bail!("{} already exists. Choose a different file name", file.display());
    }
    Ok(())
}

/// Atomically creates a file that only its owner can read.
pub fn write_new<T>(file: &Path, write: impl FnOnce(&mut BufWriter<&File>) -> Result<T>) -> Result<T> {
    InterruptibleWork::default().write_new(file, 0o600, write)
}

/// A temporary file with disk space reserved, which does not have its final name yet.
pub struct ReservedFile {
    file: PathBuf,
    whole: NamedTempFile,
}

impl ReservedFile {
    /// Reserves space for a file of `length` bytes that only its owner can read. Succeeds without a reservation if the
    /// file system does not support one.
    pub fn new(file: &Path, length: u64) -> Result<Self> {
        let whole = new_partial(file, 0o600)?;
        match fallocate(&whole, FallocateFlags::KEEP_SIZE, 0, length) {
            Err(why @ (Errno::NOSPC | Errno::DQUOT | Errno::FBIG)) => Err(TaskError::file(file)(why.into())),
            _ => Ok(Self { file: file.to_owned(), whole }),
        }
    }

    /// Writes the content, then gives the file its final name.
    pub fn write<T>(self, write: impl FnOnce(&mut BufWriter<&File>) -> Result<T>) -> Result<T> {
        InterruptibleWork::default().fill(self.whole, &self.file, write)
    }
}

/// Returns a file's parent directory, or `.` for a bare file name.
pub fn directory(file: &Path) -> &Path {
    file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub fn make_directory(directory: &Path) -> Result {
    fs::create_dir_all(directory).map_err(TaskError::file(directory))
}

/// Creates a temporary directory that only its owner can access.
pub fn temporary_directory(prefix: &str) -> Result<TempDir> {
    Ok(tempfile::Builder::new().prefix(prefix).permissions(Permissions::from_mode(0o700)).tempdir()?)
}

/// Creates the temporary file that will become `file`, with permissions no wider than `mode`.
fn new_partial(file: &Path, mode: u32) -> Result<NamedTempFile> {
    let directory = directory(file);
    tempfile::Builder::new()
        .prefix(&prefix(file))
        .suffix(PARTIAL_SUFFIX)
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(directory)
        .map_err(TaskError::file(directory))
}

/// A long-running write that a signal can interrupt without leaving partial files behind.
#[derive(Debug, Default)]
pub struct InterruptibleWork {
    is_stopping: AtomicBool,
    /// Path of the incomplete file or directory.
    partial: Mutex<Option<PathBuf>>,
}

impl InterruptibleWork {
    /// Runs `work` on a dedicated thread until it finishes or a signal arrives.
    pub async fn run<T: Send + 'static>(work: impl FnOnce(&Self) -> Result<T> + Send + 'static) -> Result<T> {
        let state = Arc::new(Self::default());
        let (done, mut outcome) = oneshot::channel();
        let its_own = state.clone();
        // Use a plain thread rather than a runtime task, because runtime shutdown would wait for the task.
        thread::Builder::new().name("files".into()).spawn(move || done.send(work(&its_own)))?;
        let stopped = || TaskError::usage("internal error: the file I/O thread panicked");
        tokio::select! {
            ended = &mut outcome => return ended.unwrap_or_else(|_| Err(stopped())),
            asked = stop_requested() => asked?,
        }
        state.is_stopping.store(true, Ordering::Relaxed);
        if tokio::time::timeout(STOP_TIMEOUT, outcome).await.is_err()
            && let Some(partial) = state.partial.lock().take()
        {
            // The work did not stop in time, so remove its incomplete output here. That is either a file or a
            // directory, so try both.
            let _ = fs::remove_file(&partial).or_else(|_| fs::remove_dir_all(&partial));
        }
        Err(TaskError::Interrupted)
    }

    /// Returns `TaskError::Interrupted` once a signal has asked the work to stop.
    pub fn check(&self) -> Result {
        if self.is_stopping.load(Ordering::Relaxed) { Err(TaskError::Interrupted) } else { Ok(()) }
    }

    /// Creates a file with permissions no wider than `mode`. The content is synced to disk before the file gets its
    /// final name.
    pub fn write_new<T>(
        &self,
        file: &Path,
        mode: u32,
        write: impl FnOnce(&mut BufWriter<&File>) -> Result<T>,
    ) -> Result<T> {
        let whole = new_partial(file, mode)?;
        *self.partial.lock() = Some(whole.path().to_owned());
        self.fill(whole, file, write)
    }

    /// Writes the temporary file `whole`, then renames it to `file`.
    fn fill<T>(
        &self,
        whole: NamedTempFile,
        file: &Path,
        write: impl FnOnce(&mut BufWriter<&File>) -> Result<T>,
    ) -> Result<T> {
        let mut output = BufWriter::with_capacity(WRITE_BUFFER_BYTES, whole.as_file());
        let written = write(&mut output)?;
        output.into_inner().map_err(|why| TaskError::file(file)(why.into_error()))?;
        whole.as_file().sync_all().map_err(TaskError::file(file))?;
        self.check()?;
        whole.persist_noclobber(file).map_err(|why| TaskError::file(file)(why.error))?;
        sync_directory(directory(file))?;
        Ok(written)
    }

    /// Atomically creates a directory that only its owner can access, populated by `fill`.
    pub fn make_folder<T>(&self, folder: &Path, fill: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
        let parent = directory(folder);
        let whole = tempfile::Builder::new()
            .prefix(&prefix(folder))
            .suffix(PARTIAL_SUFFIX)
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)
            .map_err(TaskError::file(parent))?;
        *self.partial.lock() = Some(whole.path().to_owned());
        let filled = fill(whole.path())?;
        File::open(whole.path()).and_then(|opened| Ok(syncfs(opened)?)).map_err(TaskError::file(folder))?;
        self.check()?;
        renameat_with(CWD, whole.path(), CWD, folder, RenameFlags::NOREPLACE)
            .map_err(|why| TaskError::file(folder)(why.into()))?;
        // The temporary directory now has its final name, so cancel its removal on drop.
        let _ = whole.keep();
        sync_directory(parent)?;
        Ok(filled)
    }
}

/// Atomically replaces or creates a file that only its owner can read. Readers see either the complete old content or
/// the complete new content.
pub fn replace(file: &Path, content: &[u8]) -> Result {
    let mut whole = new_partial(file, 0o600)?;
    whole.write_all(content).map_err(TaskError::file(file))?;
    whole.as_file().sync_all().map_err(TaskError::file(file))?;
    whole.persist(file).map_err(|why| TaskError::file(file)(why.error))?;
    sync_directory(directory(file))
}

/// Returns the prefix for a temporary file's name. It includes the final name, so that a file left behind by a crash
/// can be identified.
fn prefix(file: &Path) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    format!(".{name:.40}.")
}

/// Syncs a directory so that new entries are durable, if the file system supports it.
pub fn sync_directory(directory: &Path) -> Result {
    strict_input::text::sync_directory(directory).map_err(TaskError::file(directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_write_leaves_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let to = directory.path().join("out");
        let refused: Result<(), TaskError> = write_new(&to, |output| {
            output.write_all(b"half").unwrap();
            Err(TaskError::usage("no"))
        });
        assert!(refused.is_err());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
        write_new(&to, |output| Ok(output.write_all(b"whole")?)).unwrap();
        assert_eq!(fs::read(&to).unwrap(), b"whole");
        assert_eq!(to.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(refuse_existing(&to).is_err() && write_new(&to, |_| Ok(())).is_err());
    }

    #[test]
    fn temporary_directory_is_private() {
        let directory = temporary_directory("cgs-test-").unwrap();
        assert_eq!(directory.path().metadata().unwrap().permissions().mode() & 0o777, 0o700);
    }

    #[test]
    fn reservation_fails_early_without_disk_space() {
        let directory = tempfile::tempdir().unwrap();
        let to = directory.path().join("out");
        assert!(ReservedFile::new(&to, i64::MAX as u64).is_err());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
        let file = ReservedFile::new(&to, 1000).unwrap();
        file.write(|output| Ok(output.write_all(b"whole")?)).unwrap();
        assert_eq!(fs::read(&to).unwrap(), b"whole");
    }

    #[test]
    fn failed_fill_leaves_no_directory() {
        let directory = tempfile::tempdir().unwrap();
        let to = directory.path().join("out");
        let work = InterruptibleWork::default();
        let fill = |folder: &Path| fs::write(folder.join("a"), "a").map_err(TaskError::Io);
        let refused = work.make_folder(&to, |folder| fill(folder).and(Err::<(), _>(TaskError::usage("no"))));
        assert!(refused.is_err());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
        work.make_folder(&to, fill).unwrap();
        assert_eq!(fs::read(to.join("a")).unwrap(), b"a");
        assert_eq!(to.metadata().unwrap().permissions().mode() & 0o777, 0o700);
        assert!(work.make_folder(&to, fill).is_err());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        work.is_stopping.store(true, Ordering::Relaxed);
        assert!(work.write_new(&directory.path().join("late"), 0o600, |_| Ok(())).is_err());
    }
}
