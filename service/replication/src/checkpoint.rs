//! The checkpoint, which records how far the chunk files are complete, and the check of the open chunk file against the
//! Raft log.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use crypto::Digest;
use disk::Disk;
use ledger::{
    chunk::{CHUNK_HEADER_LEN, ChunkName},
    entry,
};
use openraft::{BasicNode, LogId, StoredMembership};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{
    ReplicationError, Result,
    failpoints::{self, Failpoint},
};

/// The ledger and Raft log position up to which all chunk files are complete and synced.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Checkpoint {
    /// Last seqno of the last complete chunk.
    pub(crate) seqno: u64,
    /// ID of the Raft log entry that contained `seqno`.
    pub(crate) log_id: Option<LogId<u64>>,
    /// Cluster membership as of `log_id`.
    pub(crate) membership: StoredMembership<u64, BasicNode>,
    /// Merkle root at `seqno`. The root is not persisted, but recomputed at startup.
    #[serde(skip)]
    pub(crate) root: Option<Digest>,
}

impl Checkpoint {
    pub(crate) fn new(end: ChunkEnd, log_id: Option<LogId<u64>>, membership: StoredMembership<u64, BasicNode>) -> Self {
        Self { seqno: end.seqno, log_id, membership, root: end.root }
    }

    /// Returns the checkpoint's ledger position.
    pub(crate) fn end(&self) -> ChunkEnd {
        ChunkEnd { seqno: self.seqno, root: self.root }
    }
}

/// The ledger position at which a complete chunk ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChunkEnd {
    /// Last seqno of the chunk.
    pub(crate) seqno: u64,
    /// Merkle root over all transactions up to `seqno`.
    pub(crate) root: Option<Digest>,
}

/// The file that persists the [`Checkpoint`]. The first line is the hex-encoded HMAC-SHA256 of the JSON that follows.
///
/// The Raft log is only purged up to the checkpoint, so the checkpoint is written and synced before each purge. If the
/// host rolls this file back, the node detects the rollback because the Raft log no longer reaches back to the older
/// checkpoint.
pub(crate) struct CheckpointFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    mac_key: [u8; 32],
    current: Mutex<Option<Checkpoint>>,
}

impl CheckpointFile {
    /// Loads the checkpoint from `path`, if the file exists.
    pub(crate) fn open(disk: Arc<dyn Disk>, path: PathBuf, mac_key: [u8; 32]) -> Result<Self> {
        let current = if disk.exists(&path)? { Some(read(&path, &disk.read(&path)?, &mac_key)?) } else { None };
        Ok(Self { disk, path, mac_key, current: Mutex::new(current) })
    }

    pub(crate) fn get(&self) -> Option<Checkpoint> {
        self.current.lock().clone()
    }

    pub(crate) fn log_id(&self) -> Option<LogId<u64>> {
        self.current.lock().as_ref().and_then(|current| current.log_id)
    }

    /// Sets the current checkpoint's Merkle root in memory. The root is not stored in the checkpoint file.
    pub(crate) fn set_root(&self, root: Option<Digest>) {
        self.current.lock().iter_mut().for_each(|current| current.root = root);
    }

    pub(crate) fn write(&self, checkpoint: Checkpoint) -> Result {
        let json = serde_json::to_vec(&checkpoint).map_err(|why| self.invalid(why))?;
        let mut bytes = hex::encode(crypto::hmac_sha256(&self.mac_key, &json)).into_bytes();
        bytes.push(b'\n');
        bytes.extend_from_slice(&json);
        if !failpoints::active(Failpoint::CheckpointNotWritten) {
            disk::write_atomically(&*self.disk, &self.path, &bytes)?;
        }
        *self.current.lock() = Some(checkpoint);
        Ok(())
    }

    /// Checks that the checkpoint lies within the Raft log, which is purged up to `purged` and ends at `last`.
    pub(crate) fn check(&self, purged: Option<LogId<u64>>, last: Option<LogId<u64>>) -> Result {
        let reaches = self.get().and_then(|checkpoint| checkpoint.log_id).map(|reaches| reaches.index);
        if purged.is_some_and(|purged| reaches.is_none_or(|reaches| reaches < purged.index)) {
            return Err(self.invalid("the checkpoint is older than the Raft log"));
        }
        if reaches.is_some_and(|reaches| last.is_none_or(|last| last.index < reaches)) {
            return Err(self.invalid("the Raft log is older than the checkpoint"));
        }
        Ok(())
    }

    fn invalid(&self, why: impl ToString) -> ReplicationError {
        ReplicationError::Checkpoint { file: self.path.clone(), why: why.to_string() }
    }
}

/// Reads a checkpoint's seqno without verifying the MAC, for use when the MAC key is lost. Returns `None` if the file
/// is missing or malformed.
pub(crate) fn read_unauthenticated(disk: &dyn Disk, path: &Path) -> Result<Option<u64>> {
    let bytes = if disk.exists(path)? {
        disk.read(path)?
    } else {
        return Ok(None);
    };
    let json = bytes.iter().position(|byte| *byte == b'\n').and_then(|end| bytes.get(end..)).unwrap_or_default();
    Ok(serde_json::from_slice::<Checkpoint>(json).ok().map(|checkpoint| checkpoint.seqno))
}

fn read(path: &Path, bytes: &[u8], mac_key: &[u8; 32]) -> Result<Checkpoint> {
    let invalid = |why: String| ReplicationError::Checkpoint { file: path.to_owned(), why };
    let (mac, json) = bytes.split_at_checked(65).ok_or_else(|| invalid("the file is truncated".into()))?;
    let expected = hex::encode(crypto::hmac_sha256(mac_key, json));
    if mac.strip_suffix(b"\n") != Some(expected.as_bytes()) {
        return Err(invalid("MAC verification failed, so the file was modified or belongs to another node".into()));
    }
    serde_json::from_slice(json).map_err(|why| invalid(why.to_string()))
}

// Validation of the open chunk file left behind by a previous process.

/// Checks that `left`, the contents of a leftover open chunk file that starts at seqno `start`, is consistent with
/// `entries`.
///
/// The file was never synced, so any part of it may be missing or zeroed after a power loss. All other bytes must
/// match, and the file must not extend beyond `entries` (plus the offset table if the chunk is `complete`).
pub(crate) fn check_open_chunk(start: u64, left: &[u8], entries: &[u8], complete: bool) -> Result {
    let table = CHUNK_HEADER_LEN + entries.len() as u64;
    let header = if complete { table.to_le_bytes() } else { [0; 8] };
    let positions = entry_offsets(entries);
    let table: Vec<u8> = if complete { positions.iter().flat_map(|at| at.to_le_bytes()).collect() } else { Vec::new() };
    let expected = header.iter().chain(entries).chain(&table).copied().chain(std::iter::repeat(0));
    let wrong = left.iter().zip(expected).position(|(found, expected)| *found != expected && *found != 0);
    match wrong {
        None => Ok(()),
        Some(at) => {
            let before = positions.iter().filter(|position| **position as usize <= at).count() as u64;
            let beyond = u64::from(at as u64 >= CHUNK_HEADER_LEN + entries.len() as u64);
            Err(ReplicationError::Diverged {
                file: ChunkName::open(start).to_string(),
                seqno: start + before.saturating_sub(1) + beyond,
            })
        }
    }
}

/// Returns the offset of each entry in its chunk file.
pub(crate) fn entry_offsets(entries: &[u8]) -> Vec<u32> {
    let mut rest = entries;
    let mut found = Vec::new();
    while let Ok((_, remaining)) = entry::split_first(rest) {
        let at = CHUNK_HEADER_LEN as usize + entries.len() - rest.len();
        found.push(u32::try_from(at).unwrap_or(u32::MAX));
        rest = remaining;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns two ledger entries, each with a 4-byte body.
    fn entries() -> Vec<u8> {
        [[1u8, 0, 4, 0, 0, 0, 0, 0, 9, 9, 9, 9], [1, 1, 4, 0, 0, 0, 0, 0, 8, 8, 8, 8]].concat()
    }

    fn file(header: u64) -> Vec<u8> {
        [&header.to_le_bytes()[..], &entries()].concat()
    }

    fn diverged_seqno(left: &[u8], complete: bool) -> Option<u64> {
        match check_open_chunk(5, left, &entries(), complete) {
            Ok(()) => None,
            Err(ReplicationError::Diverged { seqno, .. }) => Some(seqno),
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn open_chunk_may_be_truncated_or_zeroed() {
        let whole = file(0);
        for length in 0..=whole.len() {
            assert_eq!(diverged_seqno(&whole[..length], false), None);
        }
        let mut zeroed = whole.clone();
        zeroed[10..20].fill(0);
        assert_eq!(diverged_seqno(&zeroed, false), None);
        assert_eq!(diverged_seqno(&[whole, vec![0; 100]].concat(), false), None);
    }

    #[test]
    fn differences_are_reported_by_seqno() {
        let mut changed = file(0);
        changed[17] ^= 1;
        assert_eq!(diverged_seqno(&changed, false), Some(5));
        let mut changed = file(0);
        changed[30] ^= 1;
        assert_eq!(diverged_seqno(&changed, false), Some(6));
        assert_eq!(diverged_seqno(&[file(0), vec![1]].concat(), false), Some(7), "more than the log has");
    }

    #[test]
    fn only_complete_chunks_have_an_offset_table() {
        let complete = [file(32), 8u32.to_le_bytes().to_vec(), 20u32.to_le_bytes().to_vec()].concat();
        assert_eq!(diverged_seqno(&complete, true), None);
        assert!(diverged_seqno(&complete, false).is_some());
    }
}
