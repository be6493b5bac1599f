use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;

use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use crate::{Disk, DiskError, DiskFile, FileAhead, Lock, Result, parent};

/// Number of bytes written per sync when creating a file in the background. Small steps keep other syncs from waiting
/// behind a large write.
const BACKGROUND_WRITE_STEP: u64 = 1 << 20;

/// Number of syncs that this process has completed.
static SYNCS: AtomicU64 = AtomicU64::new(0);

/// Lowers the calling thread's CPU priority, and with it its I/O priority, to the level of the processes that run
/// JavaScript for the node (script hosts). Intended for background work that no request is waiting for.
///
/// Does nothing outside Linux, where the nice value applies to the whole process rather than to one thread.
pub fn give_way() {
    #[cfg(target_os = "linux")]
    let _ = rustix::process::nice(10);
}

/// A [`Disk`] backed by the operating system's file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn create_new(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        open_with(path, "create", options.read(true).write(true).create_new(true).mode(0o600))
    }

    fn create_ahead(&self, path: &Path, len: u64) -> Option<FileAhead> {
        let path = path.to_owned();
        let created = path.clone();
        let create = move || -> Result<Box<dyn DiskFile>> {
            if RealDisk.exists(&created)? {
                RealDisk.remove(&created)?;
            }
            let mut file = RealDisk.create_new(&created)?;
            let mut end = 0;
            while end < len {
                end = len.min(end + BACKGROUND_WRITE_STEP);
                file.preallocate(end)?;
                file.sync_data("zeros of a file that is created ahead")?;
            }
            Ok(file)
        };
        let creation = thread::Builder::new().name("file-ahead".into()).spawn(create).ok();
        creation.is_some().then_some(FileAhead { path, creation })
    }

    fn flush_soon(&self, path: &Path) {
        let path = path.to_owned();
        // Open the file again instead of sharing the writer's handle. The kernel reports a write error once per open
        // file, so the writer's next sync still sees any error that this background sync encounters.
        let flush = move || File::open(path).and_then(|file| file.sync_data());
        // Failing to spawn the thread is harmless: the next sync just has more to do.
        drop(thread::Builder::new().name("flush".into()).spawn(flush));
    }

    fn open(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        open_with(path, "open", OpenOptions::new().read(true).write(true))
    }

    fn open_read(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        open_with(path, "open", OpenOptions::new().read(true))
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>> {
        std::fs::read(path).map_err(|e| DiskError::io("read", path, e))
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        path.try_exists().map_err(|e| DiskError::io("look for", path, e))
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        let failed = |e| DiskError::io("list", dir, e);
        let mut names = Vec::new();
        for entry in std::fs::read_dir(dir).map_err(failed)? {
            names.push(entry.map_err(failed)?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        if parent(from) != parent(to) {
            return Err(DiskError::AcrossDirectories { from: from.to_owned(), to: to.to_owned() });
        }
        std::fs::rename(from, to).map_err(|e| DiskError::io("rename", from, e))
    }

    fn remove(&self, path: &Path) -> Result<()> {
        std::fs::remove_file(path).map_err(|e| DiskError::io("remove", path, e))
    }

    fn check_access(&self, dir: &Path) -> Result<()> {
        std::fs::read_dir(dir).map_err(|e| DiskError::io("list", dir, e))?;
        let all = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
        match accessat(CWD, dir, all, AtFlags::EACCESS) {
            // Old kernels cannot check access this way and return `ENOSYS`. Treat that as success: if the directory is
            // not writable, the first write will fail instead.
            Ok(()) | Err(Errno::NOSYS) => Ok(()),
            Err(e) => Err(DiskError::io("write to", dir, e.into())),
        }
    }

    fn free_bytes(&self, dir: &Path) -> Result<Option<u64>> {
        let system = rustix::fs::statvfs(dir).map_err(|e| DiskError::io("measure", dir, e.into()))?;
        Ok(Some(system.f_bavail.saturating_mul(system.f_frsize)))
    }

    fn create_dir(&self, path: &Path) -> Result<()> {
        DirBuilder::new().mode(0o700).create(path).map_err(|e| DiskError::io("create directory", path, e))
    }

    fn create_shared_dir(&self, path: &Path) -> Result<()> {
        DirBuilder::new().create(path).map_err(|e| DiskError::io("create directory", path, e))
    }

    fn sync_dir(&self, dir: &Path, what: &'static str) -> Result<()> {
        File::open(dir).and_then(|opened| opened.sync_all()).map_err(|e| sync_failed(dir, what, e))?;
        SYNCS.fetch_add(1, Relaxed);
        Ok(())
    }

    fn progress(&self) -> u64 {
        SYNCS.load(Relaxed)
    }

    fn lock(&self, path: &Path) -> Result<Lock> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(path).map_err(|e| DiskError::io("open", path, e))?;
        match file.try_lock() {
            Ok(()) => Ok(Lock { _held: Box::new(file) }),
            Err(TryLockError::WouldBlock) => Err(DiskError::Locked { path: path.to_owned() }),
            Err(TryLockError::Error(e)) => Err(DiskError::io("lock", path, e)),
        }
    }
}

struct RealFile {
    file: File,
    path: PathBuf,
    poisoned: bool,
}

impl RealFile {
    fn writable(&self) -> Result<()> {
        if self.poisoned { Err(DiskError::Poisoned { path: self.path.clone() }) } else { Ok(()) }
    }

    fn io<T>(&self, action: &'static str, result: io::Result<T>) -> Result<T> {
        result.map_err(|e| DiskError::io(action, &self.path, e))
    }

    fn record_sync_result(&mut self, what: &'static str, result: io::Result<()>) -> Result<()> {
        SYNCS.fetch_add(1, Relaxed);
        self.poisoned = result.is_err();
        result.map_err(|e| sync_failed(&self.path, what, e))
    }
}

impl DiskFile for RealFile {
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.writable()?;
        self.io("write to", self.file.write_all_at(bytes, offset))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        self.io("read", self.file.read_exact_at(buffer, offset))
    }

    fn len(&self) -> Result<u64> {
        self.io("measure", self.file.metadata().map(|metadata| metadata.len()))
    }

    fn set_len(&mut self, len: u64) -> Result<()> {
        self.writable()?;
        self.io("resize", self.file.set_len(len))
    }

    fn sync_data(&mut self, what: &'static str) -> Result<()> {
        self.writable()?;
        let result = self.file.sync_data();
        self.record_sync_result(what, result)
    }

    fn sync_all(&mut self, what: &'static str) -> Result<()> {
        self.writable()?;
        let result = self.file.sync_all();
        self.record_sync_result(what, result)
    }
}

fn open_with(path: &Path, action: &'static str, options: &OpenOptions) -> Result<Box<dyn DiskFile>> {
    Ok(Box::new(RealFile {
        file: options.open(path).map_err(|e| DiskError::io(action, path, e))?,
        path: path.to_owned(),
        poisoned: false,
    }))
}

fn sync_failed(path: &Path, what: &'static str, source: io::Error) -> DiskError {
    DiskError::SyncFailed { path: path.to_owned(), what, source }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn mode(path: &Path) -> u32 {
        std::fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn syncs_count_as_progress() {
        let dir = tempfile::tempdir().unwrap();
        let before = RealDisk.progress();
        crate::write_atomically(&RealDisk, &dir.path().join("file"), b"content").unwrap();
        assert!(RealDisk.progress() >= before + 2);
    }

    #[test]
    fn files_and_directories_are_owner_only() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("state");
        RealDisk.create_dir(&dir).unwrap();
        RealDisk.create_new(&dir.join("key")).unwrap();
        let _lock = RealDisk.lock(&dir.join("lock")).unwrap();
        assert_eq!([mode(&dir), mode(&dir.join("key")), mode(&dir.join("lock"))], [0o700, 0o600, 0o600]);
    }

    #[test]
    fn check_access_does_not_modify_directory() {
        let dir = tempfile::tempdir().unwrap();
        RealDisk.check_access(dir.path()).unwrap();
        assert_eq!(RealDisk.list(dir.path()).unwrap(), [""; 0]);
        assert!(RealDisk.check_access(&dir.path().join("none")).is_err_and(|e| e.is_not_found()));
        let file = dir.path().join("file");
        std::fs::write(&file, "").unwrap();
        assert!(RealDisk.check_access(&file).unwrap_err().to_string().contains("Not a directory"));
        let closed = dir.path().join("closed");
        DirBuilder::new().mode(0o500).create(&closed).unwrap();
        // The directory is read-only, so the access check passes only for root, which bypasses permissions.
        assert_eq!(RealDisk.check_access(&closed).is_ok(), rustix::process::geteuid().is_root());
    }

    #[test]
    fn create_ahead_preallocates_and_replaces_leftover_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("next");
        std::fs::write(&path, "left by a crash").unwrap();
        let len = BACKGROUND_WRITE_STEP + 10;
        let file = RealDisk.create_ahead(&path, len).unwrap().finish().unwrap();
        assert_eq!(file.len().unwrap(), len);
        assert!(RealDisk.read(&path).unwrap().iter().all(|byte| *byte == 0));
        drop(RealDisk.create_ahead(&path, len));
        assert!(!path.exists(), "nobody needed it");
        let nowhere = dir.path().join("none/next");
        assert!(RealDisk.create_ahead(&nowhere, len).unwrap().finish().is_none());
    }

    #[test]
    fn lock_is_exclusive() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let held = RealDisk.lock(&path).unwrap();
        assert!(matches!(RealDisk.lock(&path), Err(DiskError::Locked { .. })));
        drop(held);
        RealDisk.lock(&path).unwrap();
    }

    #[test]
    fn file_reads_back_written_data() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let mut file = RealDisk.create_new(&path).unwrap();
        file.preallocate(100_000).unwrap();
        file.write_at(99_998, b"end").unwrap();
        assert_eq!(file.append(b"!").unwrap(), 100_001);
        file.sync_data("test").unwrap();
        file.sync_all("test").unwrap();
        RealDisk.sync_dir(dir.path(), "test").unwrap();

        let mut buffer = [0xff; 5];
        RealDisk.open(&path).unwrap().read_at(99_997, &mut buffer).unwrap();
        assert_eq!(&buffer, b"\0end!");
        assert!(file.read_at(100_000, &mut buffer).is_err());
        file.set_len(1).unwrap();
        assert_eq!(RealDisk.read(&path).unwrap(), [0]);
        assert!(matches!(RealDisk.create_new(&path), Err(DiskError::Exists { .. })));
    }

    #[test]
    fn rename_is_limited_to_one_directory() {
        let dir = tempfile::tempdir().unwrap();
        let a = dir.path().join("a");
        let b = dir.path().join("b");
        RealDisk.create_new(&a).unwrap();
        RealDisk.rename(&a, &b).unwrap();
        assert_eq!(RealDisk.list(dir.path()).unwrap(), ["b"]);
        let elsewhere = Path::new("/elsewhere");
        assert!(matches!(RealDisk.rename(&b, elsewhere), Err(DiskError::AcrossDirectories { .. })));
        RealDisk.remove(&b).unwrap();
        assert!(!RealDisk.exists(&b).unwrap());
        assert!(RealDisk.open_read(&b).is_err_and(|e| e.is_not_found()));
        assert!(RealDisk.remove(&b).is_err_and(|e| e.is_not_found()));
    }

    #[test]
    fn failed_sync_poisons_file() {
        // Use a pipe as the file, because syncing a pipe always fails.
        let (reader, _writer) = io::pipe().unwrap();
        let file = File::from(std::os::fd::OwnedFd::from(reader));
        let mut file = RealFile { file, path: "/pipe".into(), poisoned: false };
        assert!(matches!(file.sync_data("test"), Err(DiskError::SyncFailed { what: "test", .. })));
        assert!(matches!(file.sync_data("test"), Err(DiskError::Poisoned { .. })));
        assert!(matches!(file.write_at(0, b"x"), Err(DiskError::Poisoned { .. })));
    }
}
