//! The Raft log, stored as segment files in a dedicated directory.
//!
//! # Crash safety
//!
//! Each openraft call writes one *frame*, using one write and one `fdatasync`. The next frame is written only after
//! that sync has succeeded, so a crash can tear only the last frame of the last segment. When the log is opened, a torn
//! last frame is removed and reported. Any other damage affects data that was already durable, and makes opening fail.
//!
//! # Integrity
//!
//! Each frame carries a MAC over its contents and the previous frame's MAC, under a key that the host does not know.
//! The host therefore cannot modify, drop, reorder or insert frames, or mix frames from different logs. It can roll
//! back the whole directory, or remove frames from the end, which looks like a crash. This module cannot detect such a
//! rollback. Clients detect it because they pin the last transaction that they have seen.
//!
//! # Format, version 1
//!
//! All numbers are little-endian. A segment file `segment-<number, 16 digits>.log` starts with the 12 bytes
//! `cgs raft log` and a `u32` version. The frames follow, and then zeros up to the preallocated size.
//!
//! | Bytes | Frame field |
//! |---|---|
//! | 4 | `cgsF` |
//! | 4 | body length |
//! | 8 | frame number, consecutive across segments |
//! | 8 | tag: truncated HMAC-SHA256 of the preceding 16 bytes, under the header key |
//! | 32 | the previous frame's MAC |
//! | n | body: records, zero-padded so that the frame size is a multiple of 8 |
//! | 32 | MAC: HMAC-SHA256 of all preceding fields, under the frame key |
//! | 4 | CRC-32 of all preceding fields |
//!
//! A frame with a valid checksum was written completely, so a crash cannot explain an invalid MAC. When searching for
//! frames after a damaged frame, the tag rules out false matches cheaply, whatever a batch contains.
//!
//! | Kind | Record |
//! |---|---|
//! | 1 | segment header: number `u64`, then the vote, purged log ID and last index at that time, each preceded by a presence flag |
//! | 2 | blank entry: term `u64`, index `u64` |
//! | 3 | batch: term, index, length `u32`, bytes |
//! | 4 | membership: term, index, length `u32`, JSON |
//! | 5 | vote: term `u64`, presence flag and node `u64`, committed `u8` |
//! | 6 | truncation: index `u64` of the first entry to remove |
//! | 7 | purge: term and index of the last entry that is no longer needed |
//!
//! Each segment header summarises the preceding log, so the oldest segments can be deleted once their entries are
//! purged. The purge record is synced first. The files are then deleted one at a time, oldest first, with a directory
//! sync after each.

mod append_thread;
mod error;
mod frame;
mod memory;
mod open;
mod record;
mod segment;
mod segment_reader;
mod storage;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

use crypto::Zeroizing;
use disk::Disk;
use parking_lot::RwLock;

use append_thread::AppendThread;
pub use error::LogError;
use error::Result;
pub(crate) use frame::is_blank;
use memory::LogMemory;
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

pub type LogEntry = openraft::Entry<TypeConfig>;
/// A log entry's term and index.
pub type LogId = openraft::LogId<u64>;
/// A node's Raft vote in one term.
pub type Vote = openraft::Vote<u64>;

/// Default segment file size (16 MiB).
pub const DEFAULT_SEGMENT_BYTES: u64 = 16 * 1024 * 1024;

/// Maximum total size of the records in one frame (64 MiB), which also limits the size of a batch.
pub const MAX_FRAME_BYTES: usize = 64 * 1024 * 1024;

/// Target size of a frame, in bytes. Entries that are appended together share frames of up to this size, and a larger
/// entry is written in its own frame.
const TARGET_FRAME_BYTES: usize = 8 * 1024 * 1024;

/// Size from which a leader's append runs on a separate thread. A smaller batch means that few clients are writing, so
/// there is little work to overlap with its sync.
const MIN_THREADED_BYTES: usize = 8 * 1024;

/// Options for opening a Raft log.
pub struct LogOptions {
    /// Preallocated size of each segment file, in bytes. A segment is made larger if a single frame requires it.
    pub segment_bytes: u64,
    /// Secret key that authenticates this log. It must not be reused for another log.
    pub mac_key: Zeroizing<[u8; 32]>,
}

impl LogOptions {
    /// Creates options with segments of [`DEFAULT_SEGMENT_BYTES`].
    pub fn new(mac_key: [u8; 32]) -> Self {
        Self { segment_bytes: DEFAULT_SEGMENT_BYTES, mac_key: Zeroizing::new(mac_key) }
    }
}

impl std::fmt::Debug for LogOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogOptions").field("segment_bytes", &self.segment_bytes).finish_non_exhaustive()
    }
}

/// Summary of the Raft log's state after opening.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The torn frame that a crash left at the end of the log, if any.
    pub torn_frame: Option<TornFrame>,
    /// Number of segment files.
    pub segments: usize,
    /// Number of unpurged entries.
    pub entries: usize,
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The last entry, purged or not.
    pub last: Option<LogId>,
    /// The most recent vote.
    pub vote: Option<Vote>,
}

/// A partially written frame that was removed from the end of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornFrame {
    /// The segment file.
    pub file: PathBuf,
    /// Offset at which the frame started, in bytes.
    pub offset: u64,
    /// Number of bytes from `offset` through the last non-zero byte. Removing the frame zeroes these bytes.
    pub bytes: u64,
}

/// A node's Raft log. All unpurged entries are held in memory, and the files are read only when the log is opened.
///
/// Apart from a leader's large appends, writes block the calling thread, so the log needs a dedicated runtime.
///
/// A failed write or sync poisons the log. All later writes fail with [`LogError::Poisoned`], and the process must
/// stop.
pub struct SegmentLog {
    memory: SharedLogMemory,
    /// This mutex keeps its poisoning, because a panic can leave a frame partly written.
    writer: Arc<Mutex<Writer>>,
    /// This node's Raft ID, or 0 until the node starts.
    own_id: u64,
    /// The thread that appends this node's entries while it is the leader.
    leader_thread: Option<AppendThread>,
}

type SharedLogMemory = Arc<RwLock<LogMemory>>;

impl SegmentLog {
    /// Opens the log in `dir`, or creates a log if there are no segments. All entries in the returned log are durable.
    /// Only one process may use the log, so the caller must hold a lock.
    ///
    /// # Errors
    /// Returns [`LogError::Disk`] on I/O failure. Any other variant indicates damage that a crash cannot explain. In
    /// that case the files are left unchanged, and the error message gives the remedy.
    pub fn open(disk: Arc<dyn Disk>, dir: PathBuf, options: LogOptions) -> Result<(Self, RecoveryReport)> {
        match Self::read(disk.clone(), dir.clone(), &options)? {
            Some(found) => found.resume(),
            None => Self::create(disk, dir, &options),
        }
    }

    /// Reads the log in `dir` without modifying it. Returns `None` if there are no segments.
    ///
    /// # Errors
    /// Fails in the same cases as [`SegmentLog::open`].
    pub fn read(disk: Arc<dyn Disk>, dir: PathBuf, options: &LogOptions) -> Result<Option<ScannedLog>> {
        open::read(disk, dir, options)
    }

    /// Reads the entries in `dir` without authenticating them, for use when the log's key is lost.
    pub(crate) fn read_unauthenticated(disk: &dyn Disk, dir: &Path) -> Result<UnauthenticatedLog> {
        open::read_unauthenticated(disk, dir)
    }

    /// Durably deletes the log in `dir`.
    pub(crate) fn remove(disk: &dyn Disk, dir: &Path) -> Result {
        if !disk.exists(dir)? {
            return Ok(());
        }
        for name in disk.list(dir)?.iter().filter(|name| name.starts_with("segment-")) {
            disk.remove(&dir.join(name))?;
        }
        Ok(disk.sync_dir(dir, "removal of an earlier raft log")?)
    }

    /// Initialises a new log so that it continues after `purged`. `vote` is the last vote before the next election.
    pub(crate) fn continue_after(&mut self, vote: Vote, purged: LogId) -> Result {
        self.write(vec![Record::Vote(vote), Record::Purge { upto: purged }])
    }

    /// Durably creates a log in `dir`, which must not contain any segments.
    pub fn create(disk: Arc<dyn Disk>, dir: PathBuf, options: &LogOptions) -> Result<(Self, RecoveryReport)> {
        let (memory, writer) = open::create(disk, dir, options)?;
        Ok(Self::new(memory, writer, None))
    }

    fn new(memory: LogMemory, writer: Writer, torn_frame: Option<TornFrame>) -> (Self, RecoveryReport) {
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
                writer: Arc::new(Mutex::new(writer)),
                own_id: 0,
                leader_thread: None,
            },
            opened,
        )
    }

    /// Iterates over the current unpurged entries. Batch payloads are shared, not copied.
    pub fn entries(&self) -> impl Iterator<Item = LogEntry> + use<> {
        self.memory.read().range(&(..)).into_iter()
    }

    /// Returns the ID of the last entry, purged or not.
    pub fn last_log_id(&self) -> Option<LogId> {
        self.memory.read().last()
    }

    /// Returns the ID of the last purged entry.
    pub fn purged(&self) -> Option<LogId> {
        self.memory.read().purged()
    }

    pub fn vote(&self) -> Option<Vote> {
        self.memory.read().vote()
    }

    pub(crate) fn set_own_id(&mut self, own_id: u64) {
        self.own_id = own_id;
    }

    /// Makes large appends run on a separate thread whenever this node is the leader.
    ///
    /// A follower's appends always block. This keeps a deposed leader's sequencer from running between the steps in
    /// which openraft applies the new leader's entries and announces the change.
    pub(crate) fn start_leader_thread(&mut self) -> std::io::Result<()> {
        let mut log =
            Self { memory: self.memory.clone(), writer: self.writer.clone(), own_id: self.own_id, leader_thread: None };
        let thread = AppendThread::start(move |entries| log.append_entries(entries))?;
        self.leader_thread = Some(thread);
        Ok(())
    }

    async fn append_durably(&mut self, entries: Vec<LogEntry>) -> Result {
        while failpoints::active(Failpoint::DiskHangs(self.own_id)) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        let leader = self.vote().and_then(|vote| vote.leader_id.voted_for);
        let is_large = entries.iter().map(record::size_hint).sum::<usize>() >= MIN_THREADED_BYTES;
        match &self.leader_thread {
            Some(thread) if leader == Some(self.own_id) && is_large => thread.append(entries).await,
            _ => self.append_entries(entries),
        }
    }

    fn append_entries(&mut self, mut entries: Vec<LogEntry>) -> Result {
        // Purged entries are already committed, so resent copies can be ignored.
        entries.retain(|entry| self.purged().is_none_or(|purged| entry.log_id.index > purged.index));
        self.memory.read().check_entries(&entries)?;
        let mut frame = Vec::new();
        let mut bytes = 0;
        for entry in entries {
            let size = record::size_hint(&entry);
            if bytes + size > TARGET_FRAME_BYTES && !frame.is_empty() {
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
            self.memory.write().apply(Record::Vote(vote));
            return Ok(());
        }
        self.write(vec![Record::Vote(vote)])
    }

    fn truncate_since(&mut self, index: u64) -> Result {
        if !self.memory.read().truncates(index)? {
            return Ok(());
        }
        self.write(vec![Record::Truncate { since: index }])
    }

    fn purge_upto(&mut self, upto: LogId) -> Result {
        if self.purged().is_some_and(|purged| purged.index >= upto.index) {
            return Ok(());
        }
        self.write(vec![Record::Purge { upto }])?;
        self.writer()?.remove_purged(Some(upto.index))
    }

    /// Writes the records as one durable frame, then applies them in memory.
    fn write(&mut self, records: Vec<Record>) -> Result {
        let summary = self.memory.read().summary();
        self.writer()?.write(&records, summary)?;
        let mut memory = self.memory.write();
        records.into_iter().for_each(|record| memory.apply(record));
        Ok(())
    }

    fn writer(&self) -> Result<MutexGuard<'_, Writer>> {
        self.writer.lock().map_err(|_| LogError::panicked())
    }
}

#[cfg(test)]
mod tests;
