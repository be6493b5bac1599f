//! Loads and verifies the on-disk ledger, starting with the complete chunk files and continuing with the Raft log.

mod parallel;

use std::{path::Path, sync::Arc};

use crypto::{AesKey, Digest};
use kv::State;
use ledger::{
    LedgerError,
    chunk::{self, ChunkName},
    entry,
    secrets::LedgerSecrets,
};
use openraft::{BasicNode, EntryPayload, LogId, Membership, StoredMembership};

use crate::{
    ReplicationError, Result, SecretOpener,
    checkpoint::CheckpointFile,
    log::ScannedLog,
    replay::Replay,
    sealer::BatchContent,
    snapshots::{BaseSnapshot, LoadedSnapshot},
    store::LedgerStore,
};
pub(crate) use parallel::{PreparedEntry, scan};

/// The last applied Raft log entry, and the membership as of that entry.
pub(crate) type LogPosition = (Option<LogId<u64>>, StoredMembership<u64, BasicNode>);

pub(crate) struct LedgerLoader {
    pub(crate) store: LedgerStore,
    pub(crate) replay: Replay,
    /// Snapshot from which loading started.
    pub(crate) base: Option<BaseSnapshot>,
    /// Total size of the entries read so far, in bytes.
    pub(crate) bytes: u64,
    /// Last seqno of the checkpoint, up to which complete chunk files replace the Raft log, and the Merkle root at that
    /// seqno once replay has reached it.
    checkpoint: (u64, Option<Digest>),
    /// The complete chunk that was most recently compared with the Raft log.
    compared: Option<WholeChunk>,
    /// File name and last seqno of a chunk whose last entry lacks the end-of-chunk flag. Only disaster recovery leaves
    /// such a chunk, so the next entry must be the first entry of a recovery.
    unmarked_end: Option<(String, u64)>,
}

impl LedgerLoader {
    /// Creates a loader that starts at the first transaction, or after the snapshot `found`. `secrets` are the ledger
    /// secrets in use. `candidates` are secrets prepared for a rekey that may not have been committed.
    pub(crate) fn new(
        store: LedgerStore,
        found: Option<LoadedSnapshot>,
        secrets: &LedgerSecrets,
        candidates: &[AesKey],
    ) -> Result<Self> {
        let (replay, base) = match found {
            None => (Replay::new(secrets, candidates), None),
            Some(found) => {
                let (base, restored) = found.into_parts();
                check_chunks(&store, &base)?;
                let views = restored.view_history;
                let replay = Replay::from_snapshot(restored.state, &restored.secrets, candidates, views, restored.tree);
                (replay.map_err(|why| base.invalid(why))?, Some(base))
            }
        };
        Ok(Self { store, replay, base, bytes: 0, checkpoint: (0, None), compared: None, unmarked_end: None })
    }

    /// Makes the loader capture the Merkle root when replay reaches the checkpoint.
    pub(crate) fn with_checkpoint(mut self, checkpoint: &CheckpointFile) -> Self {
        self.checkpoint.0 = checkpoint.get().map_or(0, |checkpoint| checkpoint.seqno);
        self.note_checkpoint();
        self
    }

    /// Makes the loader use `opener` to obtain the secrets of later rekeys.
    pub(crate) fn with_opener(self, opener: Option<Arc<dyn SecretOpener>>) -> Self {
        Self { replay: self.replay.with_opener(opener), ..self }
    }

    fn note_checkpoint(&mut self) {
        if self.replay.last().seqno == self.checkpoint.0 {
            self.checkpoint.1 = Some(self.replay.history.tree().root());
        }
    }

    /// Returns the Merkle root at the checkpoint, if replay started at or passed through the checkpoint.
    pub(crate) fn checkpoint_root(&self) -> Option<Digest> {
        self.checkpoint.1
    }

    /// Replays the complete chunk files after the snapshot.
    pub(crate) fn load_complete_chunks(&mut self) -> Result {
        let last = self.replay.last().seqno;
        let names: Vec<_> = self.store.complete_chunks().filter(|name| name.start > last).collect();
        for name in names {
            let mut reader = self.store.read_chunk(name)?;
            self.replay.history.start_chunk();
            let file = name.to_string();
            let failed = |seqno, why: LedgerError| ReplicationError::ledger(&file, seqno, why);
            while let Some(found) = reader.next_entry().map_err(|why| failed(self.replay.last().seqno + 1, why))? {
                let flags = self.load_entry(&file, found.offset, &found.bytes)?;
                let ends_chunk = name.end == Some(found.seqno);
                check_flags(flags, found.seqno == name.start, ends_chunk).map_err(|why| failed(found.seqno, why))?;
                if ends_chunk && flags & entry::FLAG_CHUNK_AFTER == 0 {
                    self.unmarked_end = Some((file.clone(), found.seqno));
                }
            }
        }
        Ok(())
    }

    /// Checks that the complete chunk files reach the checkpoint.
    pub(crate) fn check_checkpoint(&self, checkpoint: &CheckpointFile, directory: &Path) -> Result {
        let needed = checkpoint.get().map_or(0, |checkpoint| checkpoint.seqno);
        if self.replay.last().seqno >= needed {
            return Ok(());
        }
        let have = self.replay.last().seqno;
        Err(ReplicationError::Missing {
            place: directory.to_owned(),
            missing: format!("the complete chunk files end at seqno {have}, but previously reached seqno {needed}"),
        })
    }

    /// Replays the Raft log entries that follow the complete chunk files.
    pub(crate) fn load_log(&mut self, log: &ScannedLog, checkpoint: &CheckpointFile) -> Result<LogPosition> {
        let (mut last, mut membership) = Self::committed_position(checkpoint);
        let complete = self.replay.last().seqno;
        for found in log.entries() {
            match &found.payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(found_membership) => {
                    membership = StoredMembership::new(Some(found.log_id), found_membership.clone());
                }
                EntryPayload::Normal(batch) => {
                    let content = BatchContent::read(batch).ok_or_else(|| {
                        ReplicationError::Raft(format!("log entry {} is not a valid batch", found.log_id))
                    })?;
                    self.load_batch(&content, found.log_id, complete)?;
                }
            }
            last = last.max(Some(found.log_id));
        }
        self.compared = None;
        Ok((last, membership))
    }

    /// Returns the checkpoint's log position. A node whose Raft log may end with uncommitted entries starts here, and
    /// applies the later entries only once a leader confirms that they are committed.
    pub(crate) fn committed_position(checkpoint: &CheckpointFile) -> LogPosition {
        let empty = || StoredMembership::new(None, Membership::default());
        let checkpoint = checkpoint.get();
        let last = checkpoint.as_ref().and_then(|checkpoint| checkpoint.log_id);
        (last, checkpoint.map_or_else(empty, |checkpoint| checkpoint.membership))
    }

    /// Returns the state that results from replaying as much of the Raft log as the current secrets can decrypt.
    pub(crate) fn expected_state(&self, log: &ScannedLog) -> State {
        let mut replay = self.replay.clone().with_opener(None);
        for found in log.entries() {
            let EntryPayload::Normal(batch) = &found.payload else {
                continue;
            };
            let Some(content) = BatchContent::read(batch) else {
                break;
            };
            if !content.follows(replay.last(), found.log_id.leader_id.term) {
                continue;
            }
            let is_read =
                |entry: Result<(u64, &[u8]), _>| entry.is_ok_and(|(_, bytes)| replay.entry("", 0, bytes).is_ok());
            if !content.split().all(is_read) {
                break;
            }
        }
        replay.state
    }

    /// Runs the checks that require the whole ledger to have been loaded. The last complete chunk must end properly,
    /// the open chunk must agree with the Raft log, the ledger must contain the snapshot's evidence, and the last
    /// signature must verify.
    pub(crate) fn check_end(&mut self) -> Result {
        self.check_unmarked_end(0)?;
        let last = self.replay.last().seqno;
        self.store.check_rebuilt(last)?;
        self.base.as_ref().map_or(Ok(()), |base| base.check_reached(last))?;
        self.replay.check_last_signature("Raft log")
    }

    fn load_batch(&mut self, content: &BatchContent, at: LogId<u64>, complete: u64) -> Result {
        if content.first.seqno <= complete {
            return self.compare(content);
        }
        if !content.follows(self.replay.last(), at.leader_id.term) {
            return Ok(());
        }
        let mut offset = self.store.append(content.first.seqno, &content.entries)?;
        if offset == chunk::CHUNK_HEADER_LEN {
            self.replay.history.start_chunk();
        }
        let mut flags = 0;
        for found in content.split() {
            let (_, bytes) = found?;
            flags = self.load_entry("Raft log", offset, bytes)?;
            offset += bytes.len() as u64;
        }
        if flags & entry::FLAG_CHUNK_AFTER != 0 {
            self.store.complete(self.replay.last().seqno)?;
        }
        Ok(())
    }

    fn load_entry(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<u8> {
        let replayed = self.replay.entry(file, offset, bytes);
        self.bytes += bytes.len() as u64;
        self.note_checkpoint();
        let flags = match &mut self.base {
            None => replayed,
            Some(base) => base.check((self.replay.last(), self.replay.history.last_signature()), bytes, replayed),
        }?;
        self.check_unmarked_end(flags)?;
        Ok(flags)
    }

    /// If the previous chunk ended without an end-of-chunk flag, checks that the next entry starts a recovery. `flags`
    /// are the next entry's flags.
    fn check_unmarked_end(&mut self, flags: u8) -> Result {
        match self.unmarked_end.take() {
            Some((file, seqno)) if flags & entry::FLAG_CHUNK_BEFORE == 0 => {
                Err(ReplicationError::ledger(file, seqno, unexpected_flags(entry::FLAG_CHUNK_AFTER, 0)))
            }
            _ => Ok(()),
        }
    }

    /// Compares a Raft log batch with the complete chunk that contains the same transactions.
    fn compare(&mut self, content: &BatchContent) -> Result {
        let first = content.first.seqno;
        if !self.compared.as_ref().is_some_and(|chunk| chunk.holds(first)) {
            let name = self.store.complete_chunks().find(|name| holds(*name, first));
            let missing = || ReplicationError::Diverged { file: "the last complete chunk file".into(), seqno: first };
            self.compared = Some(WholeChunk::read(&self.store, name.ok_or_else(missing)?)?);
        }
        self.compared.as_ref().map_or(Ok(()), |chunk| chunk.compare(content))
    }
}

/// Checks that an entry in a complete chunk has the flags that the [sealer](crate::sealer) would write. Flags are
/// covered by the next signature but not by the GCM tag, so this is the only check on the last entry's flags. A chunk
/// that ends just before a recovery has no end flag (see [`LedgerLoader::unmarked_end`]).
fn check_flags(flags: u8, starts_chunk: bool, ends_chunk: bool) -> Result<(), LedgerError> {
    let starts_recovery = starts_chunk && flags == entry::FLAG_CHUNK_BEFORE;
    if flags == 0 || starts_recovery || (ends_chunk && flags == entry::FLAG_CHUNK_AFTER) {
        return Ok(());
    }
    Err(unexpected_flags(if ends_chunk { entry::FLAG_CHUNK_AFTER } else { 0 }, flags))
}

fn unexpected_flags(expected: u8, got: u8) -> LedgerError {
    LedgerError::Differs { field: "entry flags", expected: expected.to_string(), got: got.to_string() }
}

/// Checks that the chunk files start at the first transaction, and that a chunk ends exactly at the snapshot, because
/// loading continues from there.
fn check_chunks(store: &LedgerStore, base: &BaseSnapshot) -> Result {
    let missing = |missing| ReplicationError::Missing { place: store.directory().to_owned(), missing };
    if store.complete_chunks().next().is_none_or(|first| first.start != 1) {
        return Err(missing("no chunk file begins at seqno 1".to_owned()));
    }
    let seqno = base.name.seqno;
    if store.complete_chunks().any(|name| name.end == Some(seqno)) {
        return Ok(());
    }
    Err(missing(format!("no complete chunk file ends at seqno {seqno}, where {} was taken", base.name)))
}

fn holds(name: ChunkName, seqno: u64) -> bool {
    name.start <= seqno && name.end.is_some_and(|end| seqno <= end)
}

/// A complete chunk with all of its entries loaded into memory.
struct WholeChunk {
    name: ChunkName,
    entries: Vec<Vec<u8>>,
}

impl WholeChunk {
    fn read(store: &LedgerStore, name: ChunkName) -> Result<Self> {
        let mut reader = store.read_chunk(name)?;
        let mut entries = Vec::new();
        let failed = |count: usize, why| ReplicationError::ledger(name, name.start + count as u64, why);
        while let Some(found) = reader.next_entry().map_err(|why| failed(entries.len(), why))? {
            entries.push(found.bytes);
        }
        Ok(Self { name, entries })
    }

    fn holds(&self, seqno: u64) -> bool {
        holds(self.name, seqno)
    }

    /// Checks that a batch's entries match this chunk's entries. A batch never extends beyond the end of a chunk.
    fn compare(&self, content: &BatchContent) -> Result {
        for found in content.split() {
            let (seqno, bytes) = found?;
            let index = usize::try_from(seqno - self.name.start).unwrap_or(usize::MAX);
            if self.entries.get(index).is_none_or(|stored| stored != bytes) {
                return Err(ReplicationError::Diverged { file: self.name.to_string(), seqno });
            }
        }
        Ok(())
    }
}
