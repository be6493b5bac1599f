//! A file system abstraction for durable data, with a real and a simulated implementation.
//!
//! All data that must survive a power loss goes through [`Disk`]. The same code runs on [`RealDisk`] in production and
//! on [`SimDisk`] in tests. The simulator can reproduce any permitted crash outcome from a seed.
//!
//! Only the POSIX guarantees apply:
//!
//! - File content is durable after [`DiskFile::sync_data`] or [`DiskFile::sync_all`]. Until then, any part of any write
//!   may or may not survive, in any order.
//! - Creating, renaming or removing a file is durable after [`Disk::sync_dir`] on its directory. Syncing the file does
//!   not make its directory entry durable.
//! - **After a failed sync, the durable content is unknown.** The kernel may have dropped the dirty pages, and may
//!   report success for the next sync. The file handle is therefore poisoned and rejects all further writes and syncs,
//!   and the process must stop. After a restart, reads may return data that never reached the disk, so the new process
//!   must rewrite any data that it relies on.
//!
//! Every sync takes a `what` argument that describes its purpose. The description appears in error messages, and tests
//! use it to skip that sync.

#![warn(missing_docs)]

mod real;
#[cfg(any(test, feature = "simulation"))]
mod sim;

use std::{
    io,
    path::{Path, PathBuf},
    thread::JoinHandle,
};

pub use real::{RealDisk, give_way};
#[cfg(any(test, feature = "simulation"))]
pub use sim::{DiskFault, SimDisk};

/// The result of a file system operation.
pub type Result<T> = std::result::Result<T, DiskError>;

/// A file system. Files are created with mode 0600, directories with 0700.
pub trait Disk: Send + Sync + 'static {
    /// Creates a new, empty file. Its directory entry is durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// Returns [`DiskError::Exists`] if the path already exists, or [`DiskError::Io`].
    fn create_new(&self, path: &Path) -> Result<Box<dyn DiskFile>>;

    /// Starts creating a file of `len` zero bytes in the background, replacing any existing file. Returns `None` if
    /// this disk does not support background work.
    fn create_ahead(&self, _path: &Path, _len: u64) -> Option<FileAhead> {
        None
    }

    /// Starts writing a file's content to disk in the background, so that the next sync has less to do. This gives no
    /// durability guarantee, and any error is left for that sync to report.
    fn flush_soon(&self, _path: &Path) {}

    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// [`DiskError::NotFound`]; [`DiskError::Io`].
    fn open(&self, path: &Path) -> Result<Box<dyn DiskFile>>;

    /// Opens an existing file for reading only.
    ///
    /// # Errors
    /// [`DiskError::NotFound`]; [`DiskError::Io`].
    fn open_read(&self, path: &Path) -> Result<Box<dyn DiskFile>>;

    /// Reads a whole file.
    ///
    /// # Errors
    /// [`DiskError::NotFound`]; [`DiskError::Io`].
    fn read(&self, path: &Path) -> Result<Vec<u8>>;

    /// Returns whether a file or directory exists.
    ///
    /// # Errors
    /// Returns [`DiskError::Io`] if the check itself fails.
    fn exists(&self, path: &Path) -> Result<bool>;

    /// Returns the names of a directory's entries in sorted order.
    ///
    /// # Errors
    /// Returns [`DiskError::NotFound`] or [`DiskError::Io`].
    fn list(&self, dir: &Path) -> Result<Vec<String>>;

    /// Renames a file within its directory, atomically replacing any existing file. The rename is durable after
    /// [`Disk::sync_dir`].
    ///
    /// # Errors
    /// Returns [`DiskError::AcrossDirectories`] if the paths are in different directories, because no single sync could
    /// make such a rename durable. Can also return [`DiskError::NotFound`] or [`DiskError::Io`].
    fn rename(&self, from: &Path, to: &Path) -> Result<()>;

    /// Removes a file. Durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// [`DiskError::NotFound`]; [`DiskError::Io`].
    fn remove(&self, path: &Path) -> Result<()>;

    /// Creates a directory with mode 0700. It is durable after [`Disk::sync_dir`] on its parent.
    ///
    /// # Errors
    /// Returns [`DiskError::Exists`] if the path already exists, or [`DiskError::Io`].
    fn create_dir(&self, path: &Path) -> Result<()>;

    /// Creates a directory with the process's default mode. Use this for directories that may also hold other users' or
    /// programs' files.
    ///
    /// # Errors
    /// Fails in the same cases as [`Disk::create_dir`].
    fn create_shared_dir(&self, path: &Path) -> Result<()> {
        self.create_dir(path)
    }

    /// Checks that this process may read, write and search a directory, without changing it.
    ///
    /// # Errors
    /// [`DiskError::NotFound`]; [`DiskError::Io`].
    fn check_access(&self, _dir: &Path) -> Result<()> {
        Ok(())
    }

    /// Returns the free space in bytes on the file system that contains a directory, or `None` if it is unknown.
    ///
    /// # Errors
    /// Returns [`DiskError::NotFound`] or [`DiskError::Io`].
    fn free_bytes(&self, _dir: &Path) -> Result<Option<u64>> {
        Ok(None)
    }

    /// Returns a counter that advances whenever a sync completes, which distinguishes a slow disk from a hung disk.
    /// Never waits for I/O.
    fn progress(&self) -> u64 {
        0
    }

    /// Makes a directory's entries durable. `what` describes the purpose of the sync.
    ///
    /// # Errors
    /// Returns [`DiskError::SyncFailed`], after which the process must stop.
    fn sync_dir(&self, dir: &Path, what: &'static str) -> Result<()>;

    /// Locks a file, creating it if needed, so that only one process uses its directory. The lock is held until the
    /// returned guard is dropped or the process exits.
    ///
    /// # Errors
    /// Returns [`DiskError::Locked`] if the lock is already held, or [`DiskError::Io`].
    fn lock(&self, path: &Path) -> Result<Lock>;
}

/// An open file.
pub trait DiskFile: Send + Sync {
    /// Writes all of `bytes` at `offset`, extending the file with zeros if needed.
    ///
    /// # Errors
    /// Returns [`DiskError::Poisoned`] if a previous sync failed. After [`DiskError::Io`], some of the bytes may have
    /// been written.
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> Result<()>;

    /// Appends all of `bytes` and returns the offset at which they start.
    ///
    /// # Errors
    /// Fails in the same cases as [`DiskFile::write_at`].
    fn append(&mut self, bytes: &[u8]) -> Result<u64> {
        let end = self.len()?;
        self.write_at(end, bytes)?;
        Ok(end)
    }

    /// Reads from `offset` until `buffer` is full.
    ///
    /// # Errors
    /// Returns [`DiskError::Io`] if reading fails or the file ends before the buffer is full.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<()>;

    /// Returns the size of the file in bytes.
    fn len(&self) -> Result<u64>;

    /// Returns whether the file is empty.
    fn is_empty(&self) -> Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates the file, or extends it with a hole that reads as zeros.
    ///
    /// # Errors
    /// Fails in the same cases as [`DiskFile::write_at`].
    fn set_len(&mut self, len: u64) -> Result<()>;

    /// Extends the file to `len` bytes by writing zeros. Later writes within that range then change no metadata, so
    /// `sync_data` only has to wait for data. A file that is already longer is left unchanged.
    ///
    /// # Errors
    /// Fails in the same cases as [`DiskFile::write_at`], typically because the disk is full.
    fn preallocate(&mut self, len: u64) -> Result<()> {
        static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];
        let mut at = self.len()?;
        while at < len {
            let step = usize::try_from(len - at).unwrap_or(usize::MAX).min(ZEROS.len());
            self.write_at(at, ZEROS.get(..step).unwrap_or(&ZEROS))?;
            at += step as u64;
        }
        Ok(())
    }

    /// Makes the file's content and length durable. `what` describes the purpose of the sync.
    ///
    /// # Errors
    /// Returns [`DiskError::SyncFailed`], after which the process must stop, or [`DiskError::Poisoned`] if a previous
    /// sync failed.
    fn sync_data(&mut self, what: &'static str) -> Result<()>;

    /// Like [`DiskFile::sync_data`], but also syncs all metadata. Use this for a file that was just created or
    /// extended.
    ///
    /// # Errors
    /// Fails in the same cases as [`DiskFile::sync_data`].
    fn sync_all(&mut self, what: &'static str) -> Result<()>;
}

/// A handle to a file that [`Disk::create_ahead`] is creating in the background. Dropping the handle removes the file.
pub struct FileAhead {
    path: PathBuf,
    creation: Option<JoinHandle<Result<Box<dyn DiskFile>>>>,
}

impl FileAhead {
    /// Waits for creation to finish and returns the file. Returns `None` if creation failed, in which case a partial
    /// file may exist.
    #[must_use]
    pub fn finish(mut self) -> Option<Box<dyn DiskFile>> {
        self.creation.take()?.join().ok()?.ok()
    }
}

impl Drop for FileAhead {
    fn drop(&mut self) {
        if let Some(creation) = self.creation.take() {
            drop(creation.join());
            // Ignore a failure to remove the unused file, because `create_ahead` replaces any leftover file.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// A lock acquired with [`Disk::lock`].
#[derive(derive_more::Debug)]
#[debug("Lock")]
pub struct Lock {
    _held: Box<dyn Send + Sync>,
}

/// Creates or replaces a file atomically, using a temporary file with the suffix `.tmp`. After a crash, the file has
/// either the old or the new content. The new content is durable once this function returns.
///
/// # Errors
/// Fails if writing, syncing or renaming the file fails, or if syncing the directory fails.
pub fn write_atomically(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = Path::new(&temporary);
    remove_if_present(disk, temporary)?; // left by a crash
    let mut file = disk.create_new(temporary)?;
    file.append(bytes)?;
    file.sync_all("content of a replaced file")?;
    disk.rename(temporary, path)?;
    disk.sync_dir(parent(path), "name of a replaced file")
}

/// Removes a file if it exists. The removal is durable only after the directory is synced.
pub fn remove_if_present(disk: &dyn Disk, path: &Path) -> Result<()> {
    if disk.exists(path)? {
        disk.remove(path)?;
    }
    Ok(())
}

/// Returns a path's parent directory, or the current directory for a bare file name.
pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// An error from a file system operation.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DiskError {
    /// The file or directory does not exist.
    #[error("{} does not exist", path.display())]
    NotFound {
        /// The requested path.
        path: PathBuf,
    },
    /// The path already exists.
    #[error("{} already exists", path.display())]
    Exists {
        /// The requested path.
        path: PathBuf,
    },
    /// The lock is held by another process, or elsewhere in this one.
    #[error("{} is locked by another process. Stop that process or configure a different directory", path.display())]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// The source and destination of a rename are in different directories.
    #[error("cannot rename {} to {}: both paths must be in the same directory", from.display(), to.display())]
    AcrossDirectories {
        /// The current path.
        from: PathBuf,
        /// The destination path.
        to: PathBuf,
    },
    /// A sync failed, so the durable content is unknown.
    #[error(
        "failed to sync {} ({what}): {source}. The process must stop because it cannot tell which writes reached the \
         disk. Check the disk, then restart the process",
        path.display()
    )]
    SyncFailed {
        /// The file or directory that was being synced.
        path: PathBuf,
        /// The purpose of the sync.
        what: &'static str,
        /// The operating system error.
        source: io::Error,
    },
    /// A previous sync of this file failed, so it rejects further writes.
    #[error("cannot write to {} after a failed sync. The process must stop", path.display())]
    Poisoned {
        /// The poisoned file.
        path: PathBuf,
    },
    /// Any other operating system error.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The attempted action, such as "write to".
        action: &'static str,
        /// The file or directory that was being accessed.
        path: PathBuf,
        /// The operating system error.
        source: io::Error,
    },
}

impl DiskError {
    fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            io::ErrorKind::NotFound => Self::NotFound { path },
            io::ErrorKind::AlreadyExists => Self::Exists { path },
            _ => Self::Io { action, path, source },
        }
    }

    /// Returns whether the operation failed because the path does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::NotFound { .. })
    }
}

#[cfg(test)]
mod tests {
    use crate::*;

    const OLD: &[u8] = b"old content";

    const NEW: &[u8] = b"the new content, which is longer";

    /// Interrupts an atomic overwrite after a seed-dependent number of operations and simulates a crash. Returns
    /// whether the write succeeded and the content that survived.
    fn after_crash(seed: u64, ignored: Option<&'static str>) -> (bool, Option<Vec<u8>>) {
        let path = Path::new("/key");
        let disk = SimDisk::new();
        if let Some(what) = ignored {
            disk.ignore_syncs(what);
        }
        write_atomically(&disk, path, OLD).unwrap();
        disk.fail_after(seed % 9);
        let written = write_atomically(&disk, path, NEW).is_ok();
        (written, disk.crash(seed).read(path).ok())
    }

    fn atomicity_holds(seed: u64, ignored: Option<&'static str>) -> bool {
        match after_crash(seed, ignored) {
            (true, left) => left.as_deref() == Some(NEW),
            (false, left) => left.as_deref() == Some(OLD) || left.as_deref() == Some(NEW),
        }
    }

    #[test]
    fn atomic_write_leaves_old_or_new_content_after_crash() {
        for seed in 0..500 {
            assert!(atomicity_holds(seed, None), "seed {seed}");
        }
    }

    #[test]
    fn atomic_write_needs_every_sync() {
        let disk = SimDisk::new();
        write_atomically(&disk, Path::new("/key"), OLD).unwrap();
        let syncs = disk.syncs_seen();
        assert_eq!(syncs.len(), 2);
        for what in syncs {
            assert!((0..500).any(|seed| !atomicity_holds(seed, Some(what))), "not detected when omitted: {what}");
        }
    }

    #[test]
    fn atomic_write_replaces_leftover_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        std::fs::write(dir.path().join("key.tmp"), b"half").unwrap();
        write_atomically(&RealDisk, &path, NEW).unwrap();
        assert_eq!(RealDisk.list(dir.path()).unwrap(), ["key"]);
        assert_eq!(RealDisk.read(&path).unwrap(), NEW);
    }
}
