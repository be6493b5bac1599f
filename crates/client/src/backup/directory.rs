//! The on-disk layout of a ledger backup.

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError},
    io::{ErrorKind, Read, Seek as _, SeekFrom, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use base64::prelude::*;
use crypto::{Certificate, sha256_of};
use kv::TxId;
use ledger::{
    LedgerError,
    chunk::{CHUNK_HEADER_LEN, ChunkName},
    files,
    snapshot::{Snapshot, SnapshotName},
    verify::{Continuation, VerifyError, verify_snapshot},
};

use super::{BackupError, Damage};

pub(super) const LOCK_FILE: &str = "backup.lock";
pub(super) const LEDGER_DIR: &str = "ledger";
/// Files and directories that operating systems create in the root of a disk or network share. See also
/// [`SYSTEM_PREFIXES`].
const SYSTEM_FILES: [&str; 4] = ["lost+found", "System Volume Information", "Thumbs.db", "desktop.ini"];
/// Name prefixes of hidden files (`.DS_Store`, `.Trash-1000`) and of network storage directories (`@eaDir`, `#recycle`,
/// `$RECYCLE.BIN`).
const SYSTEM_PREFIXES: [char; 4] = ['.', '@', '#', '$'];

/// A backup directory, locked for exclusive use by this process.
#[derive(Debug)]
pub(super) struct BackupDirectory {
    path: PathBuf,
    _lock: File,
}

/// The part of a backup that passed verification.
#[derive(Debug)]
pub(super) struct VerifiedPart {
    /// The ledger verifier's state after the last intact complete chunk, from which it continues with the next chunk.
    pub(super) complete: Continuation,
    /// The last verified transaction, if no chunk is damaged.
    pub(super) last: Option<TxId>,
    /// The first chunk that is missing or damaged, if any.
    pub(super) damaged: Option<Damage>,
}

/// Runs blocking file I/O on Tokio's blocking thread pool.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(why) => std::panic::resume_unwind(why.into_panic()),
    }
}

impl BackupDirectory {
    pub(super) fn open(path: &Path) -> Result<Self, BackupError> {
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(BackupError::file(path))?;
        let lock = path.join(LOCK_FILE);
        if !lock.exists() && has_files(path)? {
            return Err(BackupError::NoBackup { directory: path.to_owned() });
        }
        let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&lock);
        let file = file.map_err(BackupError::file(&lock))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(BackupError::InUse { directory: path.to_owned() });
            }
            // Network file systems often do not support locking.
            Err(TryLockError::Error(why)) if is_locking_unsupported(&why) => {
                tracing::warn!(
                    directory = %path.display(),
                    "this file system does not support locking, so do not run two backups to this directory at the \
                     same time"
                );
            }
            Err(TryLockError::Error(why)) => return Err(BackupError::file(&lock)(why)),
        }
        let directory = Self { path: path.to_owned(), _lock: file };
        for part in [directory.ledger(), directory.snapshot_dir(), directory.path.join("incoming")] {
            fs::create_dir_all(&part).map_err(BackupError::file(&part))?;
            // This also closes an existing backup. Removable disks and network shares can lack permissions.
            let _ = fs::set_permissions(&part, Permissions::from_mode(0o700));
        }
        Ok(directory)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn ledger(&self) -> PathBuf {
        self.path.join(LEDGER_DIR)
    }

    fn snapshot_dir(&self) -> PathBuf {
        self.path.join("snapshots")
    }

    /// Returns the staging path for a file that has not been verified yet.
    pub(super) fn incoming(&self, file: &str) -> PathBuf {
        self.path.join("incoming").join(file)
    }

    /// Returns the final path of a complete chunk or snapshot.
    pub(super) fn final_path(&self, name: &str) -> PathBuf {
        let folder = if SnapshotName::is_snapshot(name) { self.snapshot_dir() } else { self.ledger() };
        folder.join(name)
    }

    /// Returns the complete chunks in order. The sequence may have gaps.
    pub(super) fn chunks(&self) -> Result<Vec<ChunkName>, BackupError> {
        let names = files::names(&self.ledger()).map_err(BackupError::damaged("ledger"))?;
        let chunks = names.iter().filter_map(|name| name.parse::<ChunkName>().ok());
        let mut complete: Vec<ChunkName> =
            chunks.filter(|name| name.committed && !name.recovery && !name.ignored).collect();
        complete.sort_unstable();
        Ok(complete)
    }

    /// Returns the snapshots, oldest first.
    pub(super) fn snapshots(&self) -> Result<Vec<SnapshotName>, BackupError> {
        files::snapshots(&self.snapshot_dir()).map_err(BackupError::damaged("snapshots"))
    }

    /// Returns the point from which to verify chunks. This is the latest snapshot that falls on a chunk boundary and
    /// for which `is_recorded` confirms the snapshot and all preceding chunks. Without such a snapshot, verification
    /// starts at the first transaction.
    pub(super) fn verification_start(
        &self,
        is_recorded: impl Fn(&SnapshotName) -> bool,
    ) -> Result<Continuation, BackupError> {
        let chunks = self.chunks()?;
        let ends_chunk = |name: &SnapshotName| chunks.iter().any(|chunk| chunk.end == Some(name.seqno));
        let usable = |name: &SnapshotName| ends_chunk(name) && is_recorded(name);
        for name in self.snapshots()?.into_iter().rev().filter(usable) {
            // Snapshots only speed up verification, so an unreadable snapshot can be skipped.
            let snapshot = files::read_snapshot(&self.snapshot_dir(), name);
            if let Ok(verified) = snapshot.and_then(|snapshot| Continuation::after(&snapshot)) {
                return Ok(verified);
            }
        }
        Ok(Continuation::default())
    }

    /// Verifies the chunks that follow `complete`, stopping at the first missing or damaged chunk.
    pub(super) fn verify_chunks(&self, mut complete: Continuation) -> Result<VerifiedPart, BackupError> {
        let chunks: BTreeMap<u64, ChunkName> = self.chunks()?.into_iter().map(|name| (name.start, name)).collect();
        let last_start = chunks.keys().last().copied().unwrap_or_default();
        let damage = |name: ChunkName, why: String| Some(Damage { file: name.to_string(), fault: why });
        let damaged = loop {
            let next = complete.next_seqno();
            let Some(name) = chunks.get(&next).copied() else {
                let is_missing = last_start > next;
                break damage(ChunkName::open(next), "the file is missing".into()).filter(|_| is_missing);
            };
            let chunk = files::open(&self.ledger(), name).map_err(|why| VerifyError::new(name, None, why));
            if let Err(why) = chunk.and_then(|chunk| complete.add(chunk)) {
                break damage(name, why.source.to_string());
            }
        };
        let mut verified = VerifiedPart { last: None, complete, damaged };
        if verified.damaged.is_none() {
            self.verify_open(&mut verified)?;
        }
        Ok(verified)
    }

    /// Verifies the incomplete final chunk, if there is one.
    fn verify_open(&self, verified: &mut VerifiedPart) -> Result<(), BackupError> {
        let name = ChunkName::open(verified.complete.next_seqno());
        let mut all = verified.complete.clone();
        let added = match files::open(&self.ledger(), name) {
            Err(LedgerError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(()),
            Err(why) => Err(why),
            Ok(chunk) => all.add(chunk).map_err(|why| why.source),
        };
        if let Err(why) = added {
            verified.damaged = Some(Damage { file: name.to_string(), fault: why.to_string() });
        }
        verified.last = all.report().map_err(BackupError::damaged(name))?.verified;
        Ok(())
    }

    /// Returns the last transaction found in the chunk files, without verifying them. Returns `None` if no transaction
    /// is readable.
    pub(super) fn last_unverified_tx(&self) -> Result<Option<TxId>, BackupError> {
        let complete = self.chunks()?;
        let open = complete.last().and_then(|last| last.end).map_or(1, |end| end + 1);
        for name in complete.into_iter().chain([ChunkName::open(open)]).rev() {
            let Ok(mut chunk) = files::open(&self.ledger(), name) else {
                continue;
            };
            let mut last = None;
            while let Ok(Some(entry)) = chunk.next_entry() {
                last = ledger::entry::decode(&entry.bytes).ok().map(|entry| entry.tx_id).or(last);
            }
            if last.is_some() {
                return Ok(last);
            }
        }
        Ok(None)
    }

    /// Moves a damaged file, if it exists, to `incoming/` so that it can be replaced.
    pub(super) fn set_aside(&self, name: &str) -> Result<(), BackupError> {
        let kept = self.incoming(&format!("{name}.damaged"));
        match fs::rename(self.final_path(name), &kept) {
            Err(why) if why.kind() != ErrorKind::NotFound => Err(BackupError::file(kept)(why)),
            _ => Ok(()),
        }
    }

    /// Moves a downloaded replacement into place. The replacement must have the digest that was recorded for the
    /// damaged file.
    pub(super) fn replace(&self, name: &str) -> Result<(), BackupError> {
        let folder = if SnapshotName::is_snapshot(name) { self.snapshot_dir() } else { self.ledger() };
        rename(&self.incoming(name), &folder, name)
    }

    /// Computes a chunk's digest in RFC 9530 format.
    pub(super) async fn digest(&self, name: ChunkName) -> Result<String, BackupError> {
        let path = self.ledger().join(name.to_string());
        blocking(move || {
            let digest = File::open(&path).and_then(sha256_of).map_err(BackupError::file(&path))?;
            Ok(format!("sha-256=:{}:", BASE64_STANDARD.encode(digest)))
        })
        .await
    }

    /// Deletes an unverified file from `incoming/`.
    pub(super) fn discard(&self, file: &str) -> Result<(), BackupError> {
        let path = self.incoming(file);
        match fs::remove_file(&path) {
            Err(why) if why.kind() != ErrorKind::NotFound => Err(BackupError::file(&path)(why)),
            _ => Ok(()),
        }
    }

    /// Sets aside a downloaded file that is not a valid continuation of the backup, and returns the error to report.
    pub(super) fn refuse(&self, file: &str, why: impl ToString) -> BackupError {
        let kept = self.incoming(&format!("{file}.refused"));
        match fs::rename(self.incoming(file), &kept) {
            Ok(()) => BackupError::Refused { kept, why: why.to_string() },
            Err(failed) => BackupError::file(kept)(failed),
        }
    }

    /// Marks a downloaded chunk as incomplete by zeroing its header, which then refers to no position table. The node
    /// may have completed the chunk, and so changed its header, during the download.
    pub(super) fn mark_open(&self, file: &str) -> Result<(), BackupError> {
        let path = self.incoming(file);
        let header = [0; CHUNK_HEADER_LEN as usize];
        let written = OpenOptions::new().write(true).open(&path).and_then(|mut file| {
            file.write_all(&header)?;
            file.sync_all()
        });
        written.map_err(BackupError::file(path))
    }

    /// Verifies a downloaded chunk as a continuation of the state `before`.
    pub(super) async fn verify_incoming(
        &self,
        file: &str,
        name: ChunkName,
        before: &Continuation,
    ) -> Result<Continuation, VerifyError> {
        let path = self.incoming(file);
        let mut verified = before.clone();
        blocking(move || {
            let fault = |why| VerifyError::new(name, None, why);
            let file = File::open(&path).map_err(|why| fault(read_error(name, why)))?;
            verified.add(ledger::chunk::ChunkReader::open(name, file).map_err(fault)?)?;
            Ok(verified)
        })
        .await
    }

    /// Verifies the snapshot file at `path` against the given service certificates.
    pub(super) async fn verify_snapshot(
        &self,
        name: SnapshotName,
        path: PathBuf,
        services: Vec<Certificate>,
    ) -> Result<(), LedgerError> {
        blocking(move || {
            let file = File::open(&path).map_err(|why| read_error(name, why))?;
            verify_snapshot(&Snapshot::read(name, file)?, &services)
        })
        .await
    }

    /// Moves a verified chunk to its final name. If the backup has an incomplete copy of the same chunk, the new chunk
    /// must extend that copy, and replaces it.
    pub(super) fn install_chunk(&self, file: &str, name: ChunkName) -> Result<(), BackupError> {
        let incoming = self.incoming(file);
        let ledger = self.ledger();
        let open = ledger.join(ChunkName::open(name.start).to_string());
        if open.exists() && !extends_chunk(&open, &incoming)? {
            return Err(BackupError::Changed { file: name.to_string() });
        }
        rename(&incoming, &ledger, &name.to_string())?;
        if name.committed && open.exists() {
            fs::remove_file(&open).map_err(BackupError::file(&open))?;
        }
        Ok(())
    }

    /// Moves a verified snapshot to its final name.
    pub(super) fn install_snapshot(&self, name: SnapshotName) -> Result<(), BackupError> {
        rename(&self.incoming(&name.to_string()), &self.snapshot_dir(), &name.to_string())
    }
}

fn read_error(file: impl ToString, source: std::io::Error) -> LedgerError {
    LedgerError::Io { file: file.to_string(), source }
}

fn has_files(path: &Path) -> Result<bool, BackupError> {
    let entries = fs::read_dir(path).map_err(BackupError::file(path))?;
    Ok(entries.flatten().any(|entry| !is_system_file(&entry.file_name().to_string_lossy())))
}

/// Returns whether a file with this name was created by an operating system or storage device rather than by a user.
fn is_system_file(name: &str) -> bool {
    SYSTEM_FILES.contains(&name) || name.starts_with(SYSTEM_PREFIXES)
}

/// Returns whether an error means that file locking is unavailable, because either the file system or its server does
/// not support it.
fn is_locking_unsupported(why: &std::io::Error) -> bool {
    /// Linux's `ENOLCK`.
    const NO_LOCKS: i32 = 37;
    why.kind() == ErrorKind::Unsupported || why.raw_os_error() == Some(NO_LOCKS)
}

/// Durably renames a file that has already been synced.
fn rename(from: &Path, directory: &Path, name: &str) -> Result<(), BackupError> {
    let to = directory.join(name);
    let renamed = fs::rename(from, &to).and_then(|()| strict_input::text::sync_directory(directory));
    renamed.map_err(BackupError::file(to))
}

/// Returns whether the chunk at `later` starts with all the transactions in the previous copy at `earlier`.
fn extends_chunk(earlier: &Path, later: &Path) -> Result<bool, BackupError> {
    let open = |path: &Path| {
        let opened = File::open(path).and_then(|mut file| {
            file.seek(SeekFrom::Start(CHUNK_HEADER_LEN))?;
            Ok(std::io::BufReader::with_capacity(1 << 16, file))
        });
        opened.map_err(BackupError::file(path))
    };
    let mut earlier_bytes = open(earlier)?;
    let mut later_bytes = open(later)?;
    let mut ours = vec![0; 1 << 16];
    let mut theirs = vec![0; 1 << 16];
    loop {
        let read = earlier_bytes.read(&mut ours).map_err(BackupError::file(earlier))?;
        let (Some(ours), Some(theirs)) = (ours.get(..read), theirs.get_mut(..read)) else {
            return Ok(false);
        };
        match later_bytes.read_exact(theirs) {
            Err(why) if why.kind() == ErrorKind::UnexpectedEof => return Ok(false),
            outcome => outcome.map_err(BackupError::file(later))?,
        }
        if ours != theirs {
            return Ok(false);
        }
        if read == 0 {
            return Ok(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_directory_must_be_empty_and_unlocked() {
        let base = tempfile::tempdir().unwrap();
        let node = base.path().join("node");
        fs::create_dir_all(node.join("ledger")).unwrap();
        assert!(matches!(BackupDirectory::open(&node), Err(BackupError::NoBackup { .. })));
        let copy = base.path().join("deep/copy");
        let first = BackupDirectory::open(&copy).unwrap();
        assert!(matches!(BackupDirectory::open(&copy), Err(BackupError::InUse { .. })));
        drop(first);
        let again = BackupDirectory::open(&copy).unwrap();
        let verified = again.verify_chunks(Continuation::default()).unwrap();
        assert_eq!((verified.last, verified.damaged), (None, None));
    }

    #[test]
    fn d205_new_and_existing_backups_are_private() {
        let base = tempfile::tempdir().unwrap();
        let path = base.path().join("backup");
        let mode = |name: &str| path.join(name).metadata().unwrap().permissions().mode() & 0o777;
        drop(BackupDirectory::open(&path).unwrap());
        assert_eq!(mode(""), 0o700);
        fs::set_permissions(path.join(LEDGER_DIR), Permissions::from_mode(0o755)).unwrap();
        BackupDirectory::open(&path).unwrap();
        assert_eq!([LEDGER_DIR, "snapshots", "incoming"].map(mode), [0o700; 3]);
    }

    #[test]
    fn backup_can_start_in_directory_with_only_system_files() {
        for name in ["lost+found", ".DS_Store", "@eaDir", "#recycle", "$RECYCLE.BIN", "Thumbs.db"] {
            let base = tempfile::tempdir().unwrap();
            fs::write(base.path().join(name), "").unwrap();
            BackupDirectory::open(base.path()).unwrap_or_else(|why| panic!("{name}: {why}"));
        }
        let base = tempfile::tempdir().unwrap();
        fs::write(base.path().join("node.json"), "").unwrap();
        assert!(matches!(BackupDirectory::open(base.path()), Err(BackupError::NoBackup { .. })));
    }

    #[test]
    fn gap_between_chunks_is_reported_as_missing_chunk() {
        let base = tempfile::tempdir().unwrap();
        let directory = BackupDirectory::open(base.path()).unwrap();
        fs::write(directory.final_path("ledger_5-9.committed"), "").unwrap();
        let verified = directory.verify_chunks(Continuation::default()).unwrap();
        assert_eq!(verified.damaged, Some(Damage { file: "ledger_1".into(), fault: "the file is missing".into() }));
    }

    #[test]
    fn replacement_chunk_must_extend_previous_copy() {
        let base = tempfile::tempdir().unwrap();
        let directory = BackupDirectory::open(base.path()).unwrap();
        let write = |content: &str| fs::write(directory.incoming("x"), content).unwrap();
        let name = ChunkName::open(1);
        write("00000000one");
        directory.install_chunk("x", name).unwrap();
        write("11111111one, two");
        directory.install_chunk("x", name).unwrap();
        for other in ["11111111one", "11111111two, two, two"] {
            write(other);
            assert!(matches!(directory.install_chunk("x", name), Err(BackupError::Changed { .. })), "{other}");
        }
        write("22222222one, two, three");
        directory.install_chunk("x", ChunkName::committed(1, 3)).unwrap();
        let left: Vec<_> = fs::read_dir(directory.ledger()).unwrap().map(|file| file.unwrap().file_name()).collect();
        assert_eq!(left, ["ledger_1-3.committed"]);
    }
}
