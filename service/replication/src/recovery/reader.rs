//! Reads and verifies a ledger without its secrets. The complete chunk files are read first, then the open chunk files,
//! then the Raft log.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use disk::Disk;
use kv::TxId;
use ledger::{
    LedgerError,
    chunk::{CHUNK_HEADER_LEN, ChunkName},
    entry::{self, FLAG_CHUNK_AFTER, FLAG_CHUNK_BEFORE},
    merkle::Tree,
};
use openraft::EntryPayload;

use super::DiscardedTail;
use crate::{
    ReplicationError, Result, checkpoint,
    loader::{PreparedEntry, scan},
    log::{LogError, SegmentLog, UnauthenticatedLog},
    replay::{DecodedEntry, Replay},
    sealer::BatchContent,
    service::{self, ServiceInfo},
    store::{EntryReader, RebuiltChunks, sequence},
};

/// How errors and reports refer to the Raft log.
const RAFT_LOG: &str = "Raft log";

/// Reads a ledger's public tables during disaster recovery.
pub(super) struct PublicReader {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    replay: Replay,
    /// Transactions after the last complete chunk file.
    chunks: RebuiltChunks,
    /// Total size of the entries read so far, in bytes.
    bytes: u64,
    /// The replay state from before an unfinished recovery, which is one whose service has not been opened. If the
    /// ledger ends before that service opens, reading falls back to this state.
    unopened: Option<Box<BeforeUnopened>>,
    /// The last transaction covered by a verified signature.
    verified: TxId,
    rests: Vec<UnusableTail>,
}

/// The replay state just before the first transaction of a recovered service that has not been opened yet.
struct BeforeUnopened {
    replay: Replay,
    bytes: u64,
}

/// Trailing data in a file that recovery cannot use.
struct UnusableTail {
    /// Seqno of the last usable transaction at the time this data was found.
    after: u64,
    file: String,
    bytes: u64,
    last: Option<TxId>,
}

/// Consecutive entries that end with a signature transaction.
struct SignedGroup {
    /// The decoded entries, each with its encoded length.
    entries: Vec<(u64, DecodedEntry)>,
    len: usize,
}

impl SignedGroup {
    /// Decodes entries up to and including the first signature transaction. Returns `None` if there is no signature.
    fn first_in(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        let mut entries = Vec::new();
        loop {
            let (found, remaining) = entry::split_first(rest).ok()?;
            let decoded = DecodedEntry::public(found).ok()?;
            let is_signature = decoded.signature.is_some();
            entries.push((found.len() as u64, decoded));
            rest = remaining;
            if is_signature {
                return Some(Self { entries, len: bytes.len() - rest.len() });
            }
        }
    }

    /// Checks that the entries continue the ledger, and that both the service and one of its nodes signed them.
    fn check(&self, replay: &Replay) -> Result<(), LedgerError> {
        let mut state = replay.state.clone();
        let mut tree: Tree = replay.history.tree().clone();
        for (_, entry) in &self.entries {
            entry.check(state.tx_id(), &tree)?;
            state.apply(entry.tx_id, &entry.writes);
            tree.append(entry.leaf);
        }
        service::check_signatures(&state, state.tx_id())
    }
}

impl PublicReader {
    /// Reads the whole ledger.
    pub(super) fn read(disk: &Arc<dyn Disk>, directory: &Path, state_directory: &Path) -> Result<Self> {
        let names = if disk.exists(directory)? { disk.list(directory)? } else { Vec::new() };
        let names = sequence(directory, &names, true)?;
        if let Some(first) = names.first().filter(|first| first.start != 1) {
            return Err(ReplicationError::Missing {
                place: directory.to_owned(),
                missing: format!("the ledger begins with {first}, and no chunk file begins at seqno 1"),
            });
        }
        let mut reader = Self {
            disk: disk.clone(),
            directory: directory.to_owned(),
            replay: Replay::default(),
            chunks: RebuiltChunks::default(),
            bytes: 0,
            unopened: None,
            verified: TxId::default(),
            rests: Vec::new(),
        };
        let (complete, open): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| name.committed);
        let read = reader.read_complete(&complete).and_then(|()| reader.read_rest(&open, state_directory));
        read.map_err(|why| reader.with_last_valid(why))?;
        Ok(reader)
    }

    fn read_complete(&mut self, names: &[ChunkName]) -> Result {
        let known = names.iter().map(|name| (name.start, *name)).collect();
        let reader = EntryReader::new(self.disk.clone(), self.directory.clone(), known);
        scan(&reader, names, |found| DecodedEntry::public(&found.bytes), |entry| self.complete_entry(entry))
    }

    /// Replays an entry from a complete chunk. The signature at the end of the chunk covers all of the chunk's entries.
    fn complete_entry(&mut self, entry: PreparedEntry<DecodedEntry>) -> Result {
        let PreparedEntry { chunk, seqno, offset, len, content } = entry;
        let failed = |why| ReplicationError::ledger(chunk, seqno, why);
        if seqno == chunk.start {
            self.replay.history.start_chunk();
        }
        self.append(offset, len, content).map_err(failed)?;
        if chunk.end == Some(seqno) && self.replay.history.last_signature() == seqno {
            service::check_signatures(&self.replay.state, self.replay.last()).map_err(failed)?;
            self.verified = self.replay.last();
        }
        Ok(())
    }

    fn append(&mut self, offset: u64, len: u64, entry: DecodedEntry) -> Result<(), LedgerError> {
        if let Some(service) = ServiceInfo::in_writes(&entry.writes)? {
            self.note_service(&service, entry.flags)?;
        }
        self.bytes += len;
        self.replay.public_entry(offset, entry)?;
        Ok(())
    }

    /// Tracks changes of service identity. Saves the replay state from before a new service's first transaction, and
    /// drops it once that service is open.
    fn note_service(&mut self, service: &ServiceInfo, flags: u8) -> Result<(), LedgerError> {
        if service.is_open() {
            self.unopened = None;
            return Ok(());
        }
        let Some(before) = ServiceInfo::from_state(&self.replay.state)? else {
            return Ok(());
        };
        if self.unopened.is_some() || before.certificate()?.spki_der() == service.certificate()?.spki_der() {
            return Ok(());
        }
        if flags & FLAG_CHUNK_BEFORE == 0 {
            return Err(LedgerError::Differs {
                field: "flags of the first transaction of a recovery",
                expected: "2 or 3".into(),
                got: flags.to_string(),
            });
        }
        self.unopened = Some(Box::new(BeforeUnopened { replay: self.replay.clone(), bytes: self.bytes }));
        Ok(())
    }

    /// Reads the transactions that follow the complete chunks. The open chunk files come first, although any part of
    /// them may be missing after a crash, and then the Raft log.
    fn read_rest(&mut self, open: &[ChunkName], state_directory: &Path) -> Result {
        for name in open {
            let bytes = self.disk.read(&self.directory.join(name.to_string()))?;
            let entries = entries_of(&bytes);
            let mut used = 0;
            if name.start == self.replay.last().seqno + 1 {
                self.chunks.complete(name.start - 1);
                used = self.take_groups(entries)?;
            }
            self.record_unusable_tail(name, entries.get(used..).unwrap_or_default());
        }
        self.read_log(&state_directory.join("log"))?;
        let checkpoint = state_directory.join("covered");
        let needed = checkpoint::read_unauthenticated(&*self.disk, &checkpoint)?;
        let last = self.replay.last().seqno;
        match needed.filter(|needed| *needed > last) {
            None => Ok(()),
            Some(needed) => Err(ReplicationError::Missing {
                place: self.directory.clone(),
                missing: format!(
                    "the chunk files end at seqno {last}, but previously reached seqno {needed} (only remove {} if \
                     you intend to discard the transactions in between)",
                    checkpoint.display()
                ),
            }),
        }
    }

    /// Replays the lost node's Raft log. Its frames cannot be authenticated, but each batch's signatures can be
    /// verified.
    fn read_log(&mut self, directory: &Path) -> Result {
        let UnauthenticatedLog { entries, damage } = SegmentLog::read_unauthenticated(&*self.disk, directory)?;
        for entry in entries {
            let EntryPayload::Normal(batch) = &entry.payload else {
                continue;
            };
            let Some(content) = BatchContent::read(batch) else {
                continue;
            };
            if content.first.seqno <= self.replay.last().seqno {
                continue;
            }
            let follows = content.follows(self.replay.last(), entry.log_id.leader_id.term);
            let used = if follows { self.take_groups(&content.entries)? } else { 0 };
            self.record_unusable_tail(RAFT_LOG, content.entries.get(used..).unwrap_or_default());
        }
        if let Some(LogError::Damaged { file, offset, .. }) = &damage {
            let bytes = self.disk.read(file)?;
            let from = usize::try_from(*offset).unwrap_or(usize::MAX);
            self.record_unusable_tail(file.display(), bytes.get(from..).unwrap_or_default());
        } else if let Some(damage) = damage {
            tracing::warn!(%damage, "the previous Raft log is incomplete");
        }
        Ok(())
    }

    /// Replays signed groups of entries, stopping at the first invalid group. Returns the number of bytes consumed.
    fn take_groups(&mut self, entries: &[u8]) -> Result<usize> {
        let mut used = 0;
        while let Some(group) = SignedGroup::first_in(entries.get(used..).unwrap_or_default()) {
            if let Err(why) = group.check(&self.replay) {
                tracing::warn!(
                    after = %self.replay.last(),
                    error = %why,
                    "discarding transactions that have no valid signature"
                );
                break;
            }
            let end = used + group.len;
            self.take_group(group, entries.get(used..end).unwrap_or_default())?;
            used = end;
        }
        Ok(used)
    }

    fn take_group(&mut self, group: SignedGroup, bytes: &[u8]) -> Result {
        let first = self.replay.last().seqno + 1;
        if group.entries.first().is_some_and(|(_, entry)| entry.flags & FLAG_CHUNK_BEFORE != 0) {
            self.chunks.complete(first - 1);
        }
        let mut offset = self.chunks.append(first, bytes);
        if offset == CHUNK_HEADER_LEN {
            self.replay.history.start_chunk();
        }
        let mut flags = 0;
        for (len, entry) in group.entries {
            let seqno = entry.tx_id.seqno;
            flags = entry.flags;
            self.append(offset, len, entry).map_err(|why| ReplicationError::ledger(RAFT_LOG, seqno, why))?;
            offset += len;
        }
        self.verified = self.replay.last();
        if flags & FLAG_CHUNK_AFTER != 0 {
            self.chunks.complete(self.verified.seqno);
        }
        Ok(())
    }

    /// Records unusable trailing bytes for the report, unless they are all zeros, as a crash would leave them.
    fn record_unusable_tail(&mut self, file: impl ToString, bytes: &[u8]) {
        let Some(end) = bytes.iter().rposition(|byte| *byte != 0) else {
            return;
        };
        let mut rest = bytes;
        let mut last = None;
        while let Ok((found, remaining)) = entry::split_first(rest) {
            last = entry::decode(found).map(|entry| entry.tx_id).ok().or(last);
            rest = remaining;
        }
        self.rests.push(UnusableTail {
            after: self.replay.last().seqno,
            file: file.to_string(),
            bytes: end as u64 + 1,
            last,
        });
    }

    /// Adds the last verified transaction to an entry error, so that the operator knows how much of the ledger is valid
    /// without the damaged file.
    fn with_last_valid(&self, why: ReplicationError) -> ReplicationError {
        match why {
            ReplicationError::Ledger { file, seqno, source } => {
                ReplicationError::Unrecoverable { file, seqno, last: self.verified, source: Box::new(source) }
            }
            why => why,
        }
    }

    /// Discards the transactions of any service that was never opened. Returns the replayed ledger, the incomplete
    /// chunks, the last view and the discarded tail.
    pub(super) fn finish(mut self) -> Result<(Replay, RebuiltChunks, u64, Option<DiscardedTail>)> {
        let end = self.replay.last();
        let mut dropped = Vec::new();
        if let Some(before) = self.unopened.take() {
            let last = before.replay.last().seqno;
            dropped.push(UnusableTail {
                after: last,
                file: format!("chunk files starting at seqno {}", last + 1),
                bytes: self.bytes - before.bytes,
                last: Some(end),
            });
            self.chunks.0.retain(|chunk| chunk.start <= last);
            self.replay = before.replay;
        }
        let last = self.replay.last().seqno;
        if last == 0 {
            return Err(ReplicationError::Missing {
                place: self.directory,
                missing: "no ledger with a valid signature was found".to_owned(),
            });
        }
        self.replay.check_last_signature("the last complete chunk file").map_err(|why| self.with_last_valid(why))?;
        self.chunks.complete(last);
        dropped.extend(self.rests.into_iter().filter(|rest| rest.after >= last));
        let views = dropped.iter().filter_map(|rest| rest.last).map(|last| last.view);
        let last_view = views.fold(end.view, u64::max);
        let discarded = (!dropped.is_empty()).then(|| DiscardedTail {
            bytes: dropped.iter().map(|rest| rest.bytes).sum(),
            last: dropped.iter().filter_map(|rest| rest.last).max(),
            files: dropped.into_iter().map(|rest| rest.file).collect(),
        });
        Ok((self.replay, self.chunks, last_view, discarded))
    }
}

/// Returns the entry bytes of a possibly incomplete chunk file, without the header and the offset table.
fn entries_of(bytes: &[u8]) -> &[u8] {
    let Some((header, entries)) = bytes.split_first_chunk::<{ CHUNK_HEADER_LEN as usize }>() else {
        return &[];
    };
    let table = u64::from_le_bytes(*header).checked_sub(CHUNK_HEADER_LEN).and_then(|table| usize::try_from(table).ok());
    table.and_then(|table| entries.get(..table)).unwrap_or(entries)
}
