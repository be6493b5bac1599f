//! The files of a copy.

use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions, TryLockError},
    io::{ErrorKind, Read, Seek as _, SeekFrom, Write as _},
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

pub(super) const LOCK: &str = "backup.lock";
pub(super) const LEDGER: &str = "ledger";
/// Files and folders that systems keep in the root of a disk or share, besides those whose names begin with one of
/// [`SYSTEM_PREFIXES`].
const SYSTEM_FILES: [&str; 4] = ["lost+found", "System Volume Information", "Thumbs.db", "desktop.ini"];
/// Of hidden files (`.DS_Store`, `.Trash-1000`), and of folders of network storage (`@eaDir`, `#recycle`, `$RECYCLE.BIN`).
const SYSTEM_PREFIXES: [char; 4] = ['.', '@', '#', '$'];

/// The directory of a copy, locked for this process.
#[derive(Debug)]
pub(super) struct Directory {
    path: PathBuf,
    _lock: File,
}

/// The verified part of a copy.
#[derive(Debug)]
pub(super) struct VerifiedPart {
    /// The state after the complete chunks.
    pub(super) complete: Continuation,
    /// The last transaction, if nothing is damaged.
    pub(super) last: Option<TxId>,
    /// The next chunk, if it is missing or damaged.
    pub(super) damaged: Option<Damage>,
}

/// Runs work that reads files on a thread that may block.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(why) => std::panic::resume_unwind(why.into_panic()),
    }
}

impl Directory {
    pub(super) fn open(path: &Path) -> Result<Self, BackupError> {
        fs::create_dir_all(path).map_err(BackupError::file(path))?;
        let lock = path.join(LOCK);
        if !lock.exists() && has_files(path)? {
            return Err(BackupError::NoBackup {
                directory: path.to_owned(),
            });
        }
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(&lock);
        let file = file.map_err(BackupError::file(&lock))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(BackupError::InUse {
                    directory: path.to_owned(),
                });
            }
            // Shares of other machines often have no locks.
            Err(TryLockError::Error(why)) if has_no_locks(&why) => {
                tracing::warn!(
                    directory = %path.display(),
                    "this file system does not support locking, so do not run two backups to this directory at the \
                     same time"
                );
            }
            Err(TryLockError::Error(why)) => return Err(BackupError::file(&lock)(why)),
        }
        let directory = Self {
            path: path.to_owned(),
            _lock: file,
        };
        for part in [
            directory.ledger(),
            directory.snapshot_files(),
            directory.path.join("incoming"),
        ] {
            fs::create_dir_all(&part).map_err(BackupError::file(&part))?;
        }
        Ok(directory)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn ledger(&self) -> PathBuf {
        self.path.join(LEDGER)
    }

    fn snapshot_files(&self) -> PathBuf {
        self.path.join("snapshots")
    }

    /// Returns the path of a file that is not verified yet.
    pub(super) fn incoming(&self, file: &str) -> PathBuf {
        self.path.join("incoming").join(file)
    }

    /// Returns the path of a complete chunk or a snapshot.
    pub(super) fn path_of(&self, name: &str) -> PathBuf {
        let folder = if SnapshotName::is_snapshot(name) {
            self.snapshot_files()
        } else {
            self.ledger()
        };
        folder.join(name)
    }

    /// Returns the complete chunks, in order. Some may be missing between them.
    pub(super) fn chunks(&self) -> Result<Vec<ChunkName>, BackupError> {
        let names = files::names(&self.ledger()).map_err(BackupError::damaged("ledger"))?;
        let chunks = names.iter().filter_map(|name| name.parse::<ChunkName>().ok());
        let mut complete: Vec<ChunkName> = chunks
            .filter(|name| name.committed && !name.recovery && !name.ignored)
            .collect();
        complete.sort_unstable();
        Ok(complete)
    }

    /// Returns the snapshots, oldest first.
    pub(super) fn snapshots(&self) -> Result<Vec<SnapshotName>, BackupError> {
        files::snapshots(&self.snapshot_files()).map_err(BackupError::damaged("snapshots"))
    }

    /// Returns where the verification of the chunks begins: after the last snapshot at the end of a chunk which `is_recorded`
    /// together with all chunks up to it, or at the first transaction.
    pub(super) fn verified_start(
        &self,
        is_recorded: impl Fn(&SnapshotName) -> bool,
    ) -> Result<Continuation, BackupError> {
        let chunks = self.chunks()?;
        let ends_chunk = |name: &SnapshotName| chunks.iter().any(|chunk| chunk.end == Some(name.seqno));
        let usable = |name: &SnapshotName| ends_chunk(name) && is_recorded(name);
        for name in self.snapshots()?.into_iter().rev().filter(usable) {
            // A snapshot only saves time.
            let snapshot = files::read_snapshot(&self.snapshot_files(), name);
            if let Ok(verified) = snapshot.and_then(|snapshot| Continuation::after(&snapshot)) {
                return Ok(verified);
            }
        }
        Ok(Continuation::default())
    }

    /// Verifies the chunks from `complete` on, up to the first one that is missing or damaged.
    pub(super) fn verify_chunks(&self, mut complete: Continuation) -> Result<VerifiedPart, BackupError> {
        let chunks: BTreeMap<u64, ChunkName> = self.chunks()?.into_iter().map(|name| (name.start, name)).collect();
        let last_start = chunks.keys().last().copied().unwrap_or_default();
        let damage = |name: ChunkName, why: String| {
            Some(Damage {
                file: name.to_string(),
                fault: why,
            })
        };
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
        let mut verified = VerifiedPart {
            last: None,
            complete,
            damaged,
        };
        if verified.damaged.is_none() {
            self.verify_open(&mut verified)?;
        }
        Ok(verified)
    }

    /// Verifies the chunk that still grows, if there is one.
    fn verify_open(&self, verified: &mut VerifiedPart) -> Result<(), BackupError> {
        let name = ChunkName::open(verified.complete.next_seqno());
        let mut all = verified.complete.clone();
        let added = match files::open(&self.ledger(), name) {
            Err(LedgerError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(()),
            Err(why) => Err(why),
            Ok(chunk) => all.add(chunk).map_err(|why| why.source),
        };
        if let Err(why) = added {
            verified.damaged = Some(Damage {
                file: name.to_string(),
                fault: why.to_string(),
            });
        }
        verified.last = all.report().map_err(BackupError::damaged(name))?.verified;
        Ok(())
    }

    /// Returns the last transaction in the files, which are not verified; `None` if there is none that can be read.
    pub(super) fn claimed_last(&self) -> Result<Option<TxId>, BackupError> {
        let complete = self.chunks()?;
        let open = complete.last().and_then(|last| last.end).map_or(1, |end| end + 1);
        for name in complete.into_iter().chain([ChunkName::open(open)]).rev() {
            let Ok(mut chunk) = files::open(&self.ledger(), name) else {
                continue;
            };
            let mut last = None;
            while let Ok(Some(entry)) = chunk.next_entry() {
                last = ledger::entry::decode(&entry.bytes)
                    .ok()
                    .map(|entry| entry.tx_id)
                    .or(last);
            }
            if last.is_some() {
                return Ok(last);
            }
        }
        Ok(None)
    }

    /// Keeps a damaged file apart, if it exists, so that another one can take its place.
    pub(super) fn set_aside(&self, name: &str) -> Result<(), BackupError> {
        let kept = self.incoming(&format!("{name}.damaged"));
        match fs::rename(self.path_of(name), &kept) {
            Err(why) if why.kind() != ErrorKind::NotFound => Err(BackupError::file(kept)(why)),
            _ => Ok(()),
        }
    }

    /// Gives a file its name that has the digest of the damaged one.
    pub(super) fn replace(&self, name: &str) -> Result<(), BackupError> {
        let folder = if SnapshotName::is_snapshot(name) {
            self.snapshot_files()
        } else {
            self.ledger()
        };
        rename(&self.incoming(name), &folder, name)
    }

    /// Computes the digest of a chunk, as in RFC 9530.
    pub(super) async fn digest(&self, name: ChunkName) -> Result<String, BackupError> {
        let path = self.ledger().join(name.to_string());
        blocking(move || {
            let digest = File::open(&path)
                .and_then(sha256_of)
                .map_err(BackupError::file(&path))?;
            Ok(format!("sha-256=:{}:", BASE64_STANDARD.encode(digest)))
        })
        .await
    }

    /// Removes a file that was not verified.
    pub(super) fn discard(&self, file: &str) -> Result<(), BackupError> {
        let path = self.incoming(file);
        match fs::remove_file(&path) {
            Err(why) if why.kind() != ErrorKind::NotFound => Err(BackupError::file(&path)(why)),
            _ => Ok(()),
        }
    }

    /// Sets a file aside that does not continue the copy.
    pub(super) fn refuse(&self, file: &str, why: impl ToString) -> BackupError {
        let kept = self.incoming(&format!("{file}.refused"));
        match fs::rename(self.incoming(file), &kept) {
            Ok(()) => BackupError::Refused {
                kept,
                why: why.to_string(),
            },
            Err(failed) => BackupError::file(kept)(failed),
        }
    }

    /// Marks a file as a chunk without position table. Its node may have completed it during the download.
    pub(super) fn mark_open(&self, file: &str) -> Result<(), BackupError> {
        let path = self.incoming(file);
        let header = [0; CHUNK_HEADER_LEN as usize];
        let written = OpenOptions::new().write(true).open(&path).and_then(|mut file| {
            file.write_all(&header)?;
            file.sync_all()
        });
        written.map_err(BackupError::file(path))
    }

    /// Verifies a fetched chunk, which must continue `before`.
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
            let file = File::open(&path).map_err(|why| fault(unreadable(name, why)))?;
            verified.add(ledger::chunk::ChunkReader::open(name, file).map_err(fault)?)?;
            Ok(verified)
        })
        .await
    }

    /// Verifies the snapshot in a file.
    pub(super) async fn verify_snapshot(
        &self,
        name: SnapshotName,
        path: PathBuf,
        services: Vec<Certificate>,
    ) -> Result<(), LedgerError> {
        blocking(move || {
            let file = File::open(&path).map_err(|why| unreadable(name, why))?;
            verify_snapshot(&Snapshot::read(name, file)?, &services)
        })
        .await
    }

    /// Gives a verified chunk its name. It replaces the copy of the same chunk while that was being written, which it
    /// must contain.
    pub(super) fn keep_chunk(&self, file: &str, name: ChunkName) -> Result<(), BackupError> {
        let incoming = self.incoming(file);
        let ledger = self.ledger();
        let open = ledger.join(ChunkName::open(name.start).to_string());
        if open.exists() && !continues(&open, &incoming)? {
            return Err(BackupError::Changed { file: name.to_string() });
        }
        rename(&incoming, &ledger, &name.to_string())?;
        if name.committed && open.exists() {
            fs::remove_file(&open).map_err(BackupError::file(&open))?;
        }
        Ok(())
    }

    /// Gives a verified snapshot its name.
    pub(super) fn keep_snapshot(&self, name: SnapshotName) -> Result<(), BackupError> {
        rename(
            &self.incoming(&name.to_string()),
            &self.snapshot_files(),
            &name.to_string(),
        )
    }
}

fn unreadable(file: impl ToString, source: std::io::Error) -> LedgerError {
    LedgerError::Io {
        file: file.to_string(),
        source,
    }
}

fn has_files(path: &Path) -> Result<bool, BackupError> {
    let entries = fs::read_dir(path).map_err(BackupError::file(path))?;
    Ok(entries
        .flatten()
        .any(|entry| !is_of_system(&entry.file_name().to_string_lossy())))
}

/// Returns whether a system, and no user, has made a file of this name.
fn is_of_system(name: &str) -> bool {
    SYSTEM_FILES.contains(&name) || name.starts_with(SYSTEM_PREFIXES)
}

/// Returns whether a file system cannot lock files: it does not support that, or its server answers no such request.
fn has_no_locks(why: &std::io::Error) -> bool {
    /// Linux's `ENOLCK`.
    const NO_LOCKS: i32 = 37;
    why.kind() == ErrorKind::Unsupported || why.raw_os_error() == Some(NO_LOCKS)
}

/// Renames a synced file durably.
fn rename(from: &Path, directory: &Path, name: &str) -> Result<(), BackupError> {
    let to = directory.join(name);
    let renamed = fs::rename(from, &to).and_then(|()| strict_input::text::sync_directory(directory));
    renamed.map_err(BackupError::file(to))
}

/// Returns whether a chunk begins with the transactions of an earlier copy of it.
fn continues(earlier: &Path, later: &Path) -> Result<bool, BackupError> {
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
    fn a_copy_begins_in_an_empty_directory() {
        let base = tempfile::tempdir().unwrap();
        let node = base.path().join("node");
        fs::create_dir_all(node.join("ledger")).unwrap();
        assert!(matches!(Directory::open(&node), Err(BackupError::NoBackup { .. })));
        let copy = base.path().join("deep/copy");
        let first = Directory::open(&copy).unwrap();
        assert!(matches!(Directory::open(&copy), Err(BackupError::InUse { .. })));
        drop(first);
        let again = Directory::open(&copy).unwrap();
        let verified = again.verify_chunks(Continuation::default()).unwrap();
        assert_eq!((verified.last, verified.damaged), (None, None));
    }

    #[test]
    fn a_copy_begins_on_a_disk_with_files_of_the_system_only() {
        for name in [
            "lost+found",
            ".DS_Store",
            "@eaDir",
            "#recycle",
            "$RECYCLE.BIN",
            "Thumbs.db",
        ] {
            let base = tempfile::tempdir().unwrap();
            fs::write(base.path().join(name), "").unwrap();
            Directory::open(base.path()).unwrap_or_else(|why| panic!("{name}: {why}"));
        }
        let base = tempfile::tempdir().unwrap();
        fs::write(base.path().join("node.json"), "").unwrap();
        assert!(matches!(
            Directory::open(base.path()),
            Err(BackupError::NoBackup { .. })
        ));
    }

    #[test]
    fn a_gap_between_chunks_is_a_missing_chunk() {
        let base = tempfile::tempdir().unwrap();
        let directory = Directory::open(base.path()).unwrap();
        fs::write(directory.path_of("ledger_5-9.committed"), "").unwrap();
        let verified = directory.verify_chunks(Continuation::default()).unwrap();
        assert_eq!(
            verified.damaged,
            Some(Damage {
                file: "ledger_1".into(),
                fault: "the file is missing".into()
            })
        );
    }

    #[test]
    fn a_chunk_keeps_its_first_transactions() {
        let base = tempfile::tempdir().unwrap();
        let directory = Directory::open(base.path()).unwrap();
        let write = |content: &str| fs::write(directory.incoming("x"), content).unwrap();
        let name = ChunkName::open(1);
        write("00000000one");
        directory.keep_chunk("x", name).unwrap();
        write("11111111one, two");
        directory.keep_chunk("x", name).unwrap();
        for other in ["11111111one", "11111111two, two, two"] {
            write(other);
            assert!(
                matches!(directory.keep_chunk("x", name), Err(BackupError::Changed { .. })),
                "{other}"
            );
        }
        write("22222222one, two, three");
        directory.keep_chunk("x", ChunkName::committed(1, 3)).unwrap();
        let left: Vec<_> = fs::read_dir(directory.ledger())
            .unwrap()
            .map(|file| file.unwrap().file_name())
            .collect();
        assert_eq!(left, ["ledger_1-3.committed"]);
    }
}
