//! The raft log: segment files in a directory of their own.
//!
//! # Crash safety
//!
//! Each call of openraft writes one *frame*, with one write and one `fdatasync`. The next frame is written only after
//! that sync has succeeded. So a crash can tear only the last frame of the last segment. When the log is opened, a torn
//! last frame is removed and reported. Any other damage affects data that had been durable, and opening fails.
//!
//! # Integrity
//!
//! Each frame has a MAC over its content and the MAC of the previous frame, under a key unknown to the host. So the
//! host cannot modify, drop, reorder or insert frames, or mix logs. It can roll back the whole directory, or remove
//! frames from the end, which looks like a crash. Such a rollback cannot be detected here; clients detect it because
//! they pin the last transaction they have seen.
//!
//! # Format, version 1
//!
//! All numbers are little-endian. A segment `segment-<number, 16 digits>.log` starts with 12 bytes `cgs raft log` and a
//! `u32` version. Frames follow, then zeros up to the preallocated size.
//!
//! | bytes | frame |
//! |---|---|
//! | 4 | `cgsF` |
//! | 4 | length of the body |
//! | 8 | frame number, consecutive across segments |
//! | 8 | tag: first bytes of the HMAC-SHA256 of the previous 16 bytes, under the header key |
//! | 32 | MAC of the previous frame |
//! | n | body: records, padded with zeros to a total size divisible by 8 |
//! | 32 | MAC: HMAC-SHA256 of all previous fields, under the frame key |
//! | 4 | CRC-32 of all previous fields |
//!
//! A frame with a valid checksum was written completely, so an invalid MAC cannot result from a crash. The tag lets a
//! search for frames after a damaged one skip false matches cheaply, whatever the content of a batch.
//!
//! | kind | record |
//! |---|---|
//! | 1 | segment header: number `u64`, then vote, purged log ID and last index at that time, each after a presence flag |
//! | 2 | blank entry: term `u64`, index `u64` |
//! | 3 | batch: term, index, length `u32`, bytes |
//! | 4 | membership: term, index, length `u32`, JSON |
//! | 5 | vote: term `u64`, presence flag and node `u64`, committed `u8` |
//! | 6 | truncation: removes entries from this index `u64` on |
//! | 7 | purge: term and index of the last entry that is not needed any more |
//!
//! Each segment header summarises the log before it, so the oldest segments can be removed once their entries are
//! purged. The purge record is synced first; then files are removed one by one, oldest first, each followed by a sync
//! of the directory.

mod error;
mod frame;
mod memory;
mod open;
mod record;
mod segment;
mod storage;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use crypto::Zeroizing;
use disk::Disk;

pub use error::LogError;
use error::Result;
pub(crate) use frame::is_blank;
use memory::Memory;
pub use open::ScannedLog;
pub(crate) use open::UnauthenticatedLog;
use record::Record;
pub(crate) use record::{decode_entries, encode_entries};
use segment::Writer;
pub use storage::LogReader;

use crate::{
    failpoints::{self, Failpoint},
    types::TypeConfig,
};

/// An entry of the raft log.
pub type LogEntry = openraft::Entry<TypeConfig>;
/// Term and index of an entry.
pub type LogId = openraft::LogId<u64>;
/// Vote of a node in a term.
pub type Vote = openraft::Vote<u64>;

/// Default size of a segment file: 16 MiB.
pub const DEFAULT_SEGMENT_BYTES: u64 = 16 * 1024 * 1024;

/// Maximum size of the records in a frame, and so of a batch: 64 MiB.
pub const MAX_FRAME_BYTES: usize = 64 * 1024 * 1024;

/// Entries appended together share frames of up to this size; a larger entry has its own frame.
const FRAME_BYTES: usize = 8 * 1024 * 1024;

/// Options for opening a log.
pub struct LogOptions {
    /// Preallocated size of a segment file, in bytes. A larger frame gets a larger file.
    pub segment_bytes: u64,
    /// Secret that authenticates this log; it must not be used for another one.
    pub mac_key: Zeroizing<[u8; 32]>,
}

impl LogOptions {
    /// Creates options with segments of [`DEFAULT_SEGMENT_BYTES`].
    #[must_use]
    pub fn new(mac_key: [u8; 32]) -> Self {
        Self {
            segment_bytes: DEFAULT_SEGMENT_BYTES,
            mac_key: Zeroizing::new(mac_key),
        }
    }
}

impl std::fmt::Debug for LogOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogOptions")
            .field("segment_bytes", &self.segment_bytes)
            .finish_non_exhaustive()
    }
}

/// State of a log after it was opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The torn frame that a crash had left at the end.
    pub torn_frame: Option<TornFrame>,
    /// Number of segment files.
    pub segments: usize,
    /// Number of entries that are not purged.
    pub entries: usize,
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The last entry, purged or not.
    pub last: Option<LogId>,
    /// The last vote.
    pub vote: Option<Vote>,
}

/// A torn frame that was removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornFrame {
    /// The segment file.
    pub file: PathBuf,
    /// Offset at which the frame started, in bytes.
    pub offset: u64,
    /// Bytes from there to the last non-zero byte; they are zero now.
    pub bytes: u64,
}

/// The raft log of one node. It keeps all entries that are not purged in memory, and reads the files only when it is
/// opened.
///
/// Writes block the calling thread, so the log needs a runtime of its own.
///
/// After a failed write or sync the log is poisoned: all later writes fail with [`LogError::Poisoned`], and the process
/// must stop.
pub struct SegmentLog {
    memory: Shared,
    writer: Writer,
}

type Shared = Arc<RwLock<Memory>>;

impl SegmentLog {
    /// Opens the log in `dir`, or creates it if there is no segment. All returned entries are durable. The caller must
    /// hold a lock, because only one process may use the log.
    ///
    /// # Errors
    /// [`LogError::Disk`]. Any other variant means damage that no crash explains. The files are then unchanged, and the
    /// text names the remedy.
    pub fn open(disk: Arc<dyn Disk>, dir: PathBuf, options: LogOptions) -> Result<(Self, RecoveryReport)> {
        match Self::read(disk.clone(), dir.clone(), &options)? {
            Some(found) => found.resume(),
            None => Self::create(disk, dir, &options),
        }
    }

    /// Reads the log in `dir` without changing it; `None` if there is no segment.
    ///
    /// # Errors
    /// As [`SegmentLog::open`].
    pub fn read(disk: Arc<dyn Disk>, dir: PathBuf, options: &LogOptions) -> Result<Option<ScannedLog>> {
        open::read(disk, dir, options)
    }

    /// Reads the entries in `dir` without the key of the log.
    ///
    /// # Errors
    /// [`LogError::Disk`].
    pub(crate) fn read_unauthenticated(disk: &dyn Disk, dir: &Path) -> Result<UnauthenticatedLog> {
        open::read_unauthenticated(disk, dir)
    }

    /// Removes the log in `dir`. This is durable when it returns.
    ///
    /// # Errors
    /// [`LogError::Disk`].
    pub(crate) fn remove(disk: &dyn Disk, dir: &Path) -> Result {
        if !disk.exists(dir)? {
            return Ok(());
        }
        for name in disk.list(dir)?.iter().filter(|name| name.starts_with("segment-")) {
            disk.remove(&dir.join(name))?;
        }
        Ok(disk.sync_dir(dir, "removal of an earlier raft log")?)
    }

    /// Marks the entries up to `purged` as purged, in a new log. `vote` is the last one before the next election.
    ///
    /// # Errors
    /// [`LogError::Disk`].
    pub(crate) fn continue_after(&mut self, vote: Vote, purged: LogId) -> Result {
        self.write(vec![Record::Vote(vote), Record::Purge { upto: purged }])
    }

    /// Creates a log in `dir`, which must have no segments. It is durable when this returns.
    ///
    /// # Errors
    /// [`LogError::Disk`].
    pub fn create(disk: Arc<dyn Disk>, dir: PathBuf, options: &LogOptions) -> Result<(Self, RecoveryReport)> {
        let (memory, writer) = open::create(disk, dir, options)?;
        Ok(Self::new(memory, writer, None))
    }

    fn new(memory: Memory, writer: Writer, torn_frame: Option<TornFrame>) -> (Self, RecoveryReport) {
        let opened = RecoveryReport {
            torn_frame,
            segments: writer.closed.len() + 1,
            entries: memory.len(),
            purged: memory.purged(),
            last: memory.last(),
            vote: memory.vote(),
        };
        (
            Self {
                memory: Arc::new(RwLock::new(memory)),
                writer,
            },
            opened,
        )
    }

    /// Iterates over the current entries that are not purged. Batches are shared, not copied.
    pub fn entries(&self) -> impl Iterator<Item = LogEntry> + use<> {
        self.memory().range(&(..)).into_iter()
    }

    /// Returns the ID of the last entry, purged or not.
    #[must_use]
    pub fn last_log_id(&self) -> Option<LogId> {
        self.memory().last()
    }

    /// Returns the ID of the last purged entry.
    #[must_use]
    pub fn purged(&self) -> Option<LogId> {
        self.memory().purged()
    }

    /// Returns the last vote.
    #[must_use]
    pub fn vote(&self) -> Option<Vote> {
        self.memory().vote()
    }

    fn append_entries(&mut self, mut entries: Vec<LogEntry>) -> Result {
        // Purged entries are committed, so repeated ones can be ignored.
        entries.retain(|entry| self.purged().is_none_or(|purged| entry.log_id.index > purged.index));
        self.memory().check_entries(&entries)?;
        let mut frame = Vec::new();
        let mut bytes = 0;
        for entry in entries {
            let size = record::size_hint(&entry);
            if bytes + size > FRAME_BYTES && !frame.is_empty() {
                self.write(std::mem::take(&mut frame))?;
                bytes = 0;
            }
            bytes += size;
            frame.push(Record::Entry(entry));
        }
        if frame.is_empty() { Ok(()) } else { self.write(frame) }
    }

    fn set_vote(&mut self, vote: Vote) -> Result {
        if failpoints::active(Failpoint::VoteNotPersisted) {
            self.memory_mut().apply(Record::Vote(vote));
            return Ok(());
        }
        self.write(vec![Record::Vote(vote)])
    }

    fn truncate_since(&mut self, index: u64) -> Result {
        if !self.memory().truncates(index)? {
            return Ok(());
        }
        self.write(vec![Record::Truncate { since: index }])
    }

    fn purge_upto(&mut self, upto: LogId) -> Result {
        if self.purged().is_some_and(|purged| purged.index >= upto.index) {
            return Ok(());
        }
        self.write(vec![Record::Purge { upto }])?;
        self.writer.remove_purged(Some(upto.index))
    }

    /// Writes the records as one durable frame, then applies them in memory.
    fn write(&mut self, records: Vec<Record>) -> Result {
        let summary = self.memory().summary();
        self.writer.write(&records, summary)?;
        let mut memory = self.memory_mut();
        records.into_iter().for_each(|record| memory.apply(record));
        Ok(())
    }

    fn memory(&self) -> RwLockReadGuard<'_, Memory> {
        self.memory.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn memory_mut(&self) -> RwLockWriteGuard<'_, Memory> {
        self.memory.write().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
