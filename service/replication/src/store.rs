//! The ledger directory, which contains only chunk files.

mod reader;

use std::{
    collections::BTreeMap,
    io::Cursor,
    path::{Path, PathBuf},
    sync::Arc,
};

use disk::{Disk, DiskError};
use ledger::{
    LedgerError,
    chunk::{self, CHUNK_HEADER_LEN, ChunkName, ChunkReader, ChunkWriter, Selection},
    secrets::LedgerSecrets,
};
use serde::{Deserialize, Serialize};

use crate::{
    ReplicationError, Result, checkpoint,
    failpoints::{self, Failpoint},
    log,
};
pub(crate) use reader::{ChunkFile, EntryReader, FileCursor};

/// Number of bytes appended to the open chunk after which they are flushed to disk. This saves clients from waiting for
/// the whole chunk to be written when it is completed.
const FLUSH_BYTES: usize = 1 << 20;

/// Writes the chunk files in the ledger directory.
///
/// Entries are not synced individually, because they are also in the Raft log until their chunk is complete. A restart
/// therefore rewrites the open chunk from the Raft log, after checking that the existing file does not contradict the
/// log. No file is written before [`LedgerStore::write_rebuilt`] is called.
///
/// During disaster recovery, new files have the suffix `.recovery` until [`LedgerStore::end_recovery`] is called.
pub(crate) struct LedgerStore {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    reader: EntryReader,
    complete: Vec<ChunkName>,
    /// Contents of the open chunk files left by the previous process, keyed by first seqno.
    leftovers: BTreeMap<u64, Vec<u8>>,
    /// Chunk files from a recovery that a previous process abandoned.
    abandoned: Vec<ChunkName>,
    /// Chunks rebuilt from the raft log.
    rebuilt: RebuiltChunks,
    /// Whether the ledger is still being loaded, during which no file may be written.
    is_loading: bool,
    /// Whether a recovery is in progress.
    is_recovering: bool,
    writer: Option<ChunkWriter>,
    /// Bytes appended since the open chunk was last flushed.
    unflushed: usize,
}

impl LedgerStore {
    /// Opens the ledger directory, which need not exist yet. Files that are not part of a ledger are ignored.
    /// `.recovery` files are included only if `secrets` contains the ledger secret with which that recovery started.
    pub(crate) fn open(disk: Arc<dyn Disk>, directory: PathBuf, secrets: &LedgerSecrets) -> Result<Self> {
        let names = if disk.exists(&directory)? { disk.list(&directory)? } else { Vec::new() };
        let in_recovery: Vec<_> = recovery_chunks(&names);
        let is_ours = in_recovery.first().is_some_and(|first| secrets.of_version(first.start).is_some());
        let sequence = sequence(&directory, &names, is_ours)?;
        let abandoned = if is_ours { Vec::new() } else { in_recovery };
        let known = sequence.iter().map(|name| (name.start, *name)).collect();
        let (complete, open): (Vec<_>, Vec<_>) = sequence.into_iter().partition(|name| name.committed);
        let mut leftovers = BTreeMap::new();
        for name in open {
            if name.end.is_some() {
                return Err(ReplicationError::Files { directory, source: unexpected_end(name) });
            }
            leftovers.insert(name.start, disk.read(&directory.join(name.to_string()))?);
        }
        let reader = EntryReader::new(disk.clone(), directory.clone(), known);
        Ok(Self {
            disk,
            directory,
            reader,
            complete,
            leftovers,
            abandoned,
            rebuilt: RebuiltChunks::default(),
            is_loading: true,
            is_recovering: false,
            writer: None,
            unflushed: 0,
        })
    }

    /// Enters recovery mode, in which new files have the suffix `.recovery`.
    pub(crate) fn start_recovery(&mut self) {
        (self.is_loading, self.is_recovering) = (false, true);
    }

    pub(crate) fn is_recovering(&self) -> bool {
        self.is_recovering
    }

    /// Removes the `.recovery` suffix from all files. Called once the recovered service is open.
    pub(crate) fn end_recovery(&mut self) -> Result {
        self.is_recovering = false;
        let mut names = self.reader.names.write();
        let mut is_changed = false;
        for name in names.values_mut().filter(|name| name.recovery) {
            let plain = ChunkName { recovery: false, ..*name };
            match self.writer.as_mut().filter(|writer| writer.start() == name.start) {
                Some(writer) => {
                    let renamed = writer.end_recovery(&*self.disk);
                    renamed.map_err(|why| ReplicationError::ledger(*name, name.start, why))?;
                }
                None => rename(&*self.disk, &self.directory, *name, plain)?,
            }
            *name = plain;
            is_changed = true;
        }
        if is_changed {
            self.disk.sync_dir(&self.directory, "names of the chunks of a complete recovery")?;
        }
        self.complete.iter_mut().for_each(|name| name.recovery = false);
        Ok(())
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Iterates over the complete chunks, in order.
    pub(crate) fn complete_chunks(&self) -> impl Iterator<Item = ChunkName> + '_ {
        self.complete.iter().copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.complete.is_empty() && self.leftovers.is_empty()
    }

    pub(crate) fn read_chunk(&self, name: ChunkName) -> Result<ChunkReader<Cursor<Vec<u8>>>> {
        self.reader.read_chunk(name)
    }

    /// Returns a reader for individual entries, which can be used concurrently with writes to the store.
    pub(crate) fn reader(&self) -> &EntryReader {
        &self.reader
    }

    /// Returns the size of the entries in the open chunk, in bytes.
    pub(crate) fn chunk_bytes(&self) -> u64 {
        self.writer.as_ref().map_or(0, |writer| writer.len() - CHUNK_HEADER_LEN)
    }

    /// Returns the chunk file position at which the next transaction, `seqno`, will start.
    pub(crate) fn next_position(&self, seqno: u64) -> ChunkPosition {
        let open = self.writer.as_ref().map(|writer| ChunkPosition { start: writer.start(), offset: writer.len() });
        open.unwrap_or(ChunkPosition::start_of(seqno))
    }

    /// Appends entries starting at `seqno`, and returns the file offset at which they start.
    pub(crate) fn append(&mut self, seqno: u64, entries: &[u8]) -> Result<u64> {
        if self.is_loading {
            return Ok(self.rebuilt.append(seqno, entries));
        }
        let failed = |why| ReplicationError::ledger(ChunkName::open(seqno), seqno, why);
        let mut writer = match self.writer.take() {
            Some(writer) => writer,
            None => self.create(seqno).map_err(failed)?,
        };
        let offset = writer.len();
        writer.append(entries).map_err(failed)?;
        self.unflushed += entries.len();
        if self.unflushed >= FLUSH_BYTES {
            self.unflushed = 0;
            self.disk.flush_soon(&self.directory.join(writer.name().to_string()));
        }
        self.writer = Some(writer);
        Ok(offset)
    }

    /// Completes the open chunk, which ends at seqno `last`. The chunk is durable when this returns.
    pub(crate) fn complete(&mut self, last: u64) -> Result {
        if self.is_loading {
            self.rebuilt.complete(last);
            return Ok(());
        }
        let Some(writer) = self.writer.take() else {
            return Ok(());
        };
        let start = writer.start();
        let mut names = self.reader.names.write();
        let done = writer.complete(&*self.disk);
        names.insert(start, done.map_err(|why| ReplicationError::ledger(ChunkName::open(start), last, why))?);
        Ok(())
    }

    /// Checks that the leftover open chunk files agree with the Raft log. The log must already have been replayed up to
    /// seqno `last`.
    pub(crate) fn check_rebuilt(&self, last: u64) -> Result {
        for (start, leftovers) in &self.leftovers {
            match self.rebuilt.0.iter().find(|chunk| chunk.start == *start) {
                Some(chunk) => checkpoint::check_open_chunk(*start, leftovers, &chunk.entries, chunk.end.is_some())?,
                None if log::is_blank(leftovers) => {}
                None => {
                    let file = ChunkName::open(*start).to_string();
                    return Err(ReplicationError::Diverged { file, seqno: last + 1 });
                }
            }
        }
        Ok(())
    }

    /// Writes the chunks rebuilt from the raft log, and enables further writes.
    pub(crate) fn write_rebuilt(&mut self) -> Result {
        self.is_loading = false;
        self.end_recovery()?;
        mark_ignored(&*self.disk, &self.directory, &std::mem::take(&mut self.abandoned))?;
        for RebuiltChunk { start, mut entries, end } in std::mem::take(&mut self.rebuilt).0 {
            let failed = |why| ReplicationError::ledger(ChunkName::open(start), start, why);
            let mut writer = match self.leftovers.remove(&start) {
                Some(leftovers)
                    if failpoints::active(Failpoint::OpenChunkTrusted) && entries.len() + 8 == leftovers.len() =>
                {
                    let positions = checkpoint::entry_offsets(&entries);
                    entries = Vec::new();
                    ChunkWriter::resume(&*self.disk, &self.directory, start, positions, leftovers.len() as u64)
                        .map_err(failed)?
                }
                Some(_) => ChunkWriter::resume(&*self.disk, &self.directory, start, Vec::new(), CHUNK_HEADER_LEN)
                    .map_err(failed)?,
                None => self.create(start).map_err(failed)?,
            };
            self.reader.set_name(ChunkName::open(start));
            writer.append(&entries).map_err(failed)?;
            self.writer = Some(writer);
            if let Some(last) = end {
                self.complete(last)?;
            }
        }
        for start in std::mem::take(&mut self.leftovers).into_keys() {
            self.disk.remove(&self.directory.join(ChunkName::open(start).to_string()))?;
        }
        Ok(())
    }

    fn create(&mut self, start: u64) -> Result<ChunkWriter, LedgerError> {
        let create = if self.is_recovering { ChunkWriter::create_in_recovery } else { ChunkWriter::create };
        let writer = create(&*self.disk, &self.directory, start)?;
        self.reader.set_name(writer.name());
        Ok(writer)
    }
}

/// A position in the chunk files. Positions are identical on all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChunkPosition {
    /// First seqno of the chunk.
    pub(crate) start: u64,
    /// Byte offset in the chunk file.
    pub(crate) offset: u64,
}

impl ChunkPosition {
    /// Returns the position of the first entry in the chunk that starts at seqno `start`.
    pub(crate) fn start_of(start: u64) -> Self {
        Self { start, offset: CHUNK_HEADER_LEN }
    }
}

/// Chunks that have been rebuilt in memory from the Raft log or an open chunk file, but not yet written.
#[derive(Default)]
pub(crate) struct RebuiltChunks(pub(crate) Vec<RebuiltChunk>);

pub(crate) struct RebuiltChunk {
    pub(crate) start: u64,
    pub(crate) entries: Vec<u8>,
    /// Last seqno, if the chunk is complete.
    pub(crate) end: Option<u64>,
}

impl RebuiltChunks {
    /// Appends entries starting at `seqno`, and returns the offset at which they will start in their chunk file.
    pub(crate) fn append(&mut self, seqno: u64, entries: &[u8]) -> u64 {
        match self.0.last_mut().filter(|chunk| chunk.end.is_none()) {
            Some(chunk) => {
                let offset = CHUNK_HEADER_LEN + chunk.entries.len() as u64;
                chunk.entries.extend_from_slice(entries);
                offset
            }
            None => {
                self.0.push(RebuiltChunk { start: seqno, entries: entries.to_vec(), end: None });
                CHUNK_HEADER_LEN
            }
        }
    }

    /// Marks the open chunk, if any, as complete with last seqno `last`.
    pub(crate) fn complete(&mut self, last: u64) {
        self.0.last_mut().filter(|chunk| chunk.end.is_none()).into_iter().for_each(|chunk| chunk.end = Some(last));
    }
}

/// Returns the chunks among a ledger directory's file `names`, in order. Files that are not part of a ledger are
/// ignored.
pub(crate) fn sequence(directory: &Path, names: &[String], recovery: bool) -> Result<Vec<ChunkName>> {
    let sequence = chunk::sequence(chunk::without_strays(names), Selection { recovery, ..Selection::default() });
    sequence.map_err(|source| ReplicationError::Files { directory: directory.to_owned(), source })
}

/// Returns the chunk files with the suffix `.recovery`, in order.
fn recovery_chunks(names: &[String]) -> Vec<ChunkName> {
    let names = names.iter().filter_map(|name| name.parse::<ChunkName>().ok());
    let mut names: Vec<_> = names.filter(|name| name.recovery && !name.ignored).collect();
    names.sort();
    names
}

/// Renames chunk files so that all readers ignore them. Files are renamed last to first, with a directory sync after
/// each, because a gap between the remaining files would look like a lost file.
pub(crate) fn mark_ignored(disk: &dyn Disk, directory: &Path, names: &[ChunkName]) -> Result {
    for name in names.iter().rev() {
        rename(disk, directory, *name, ChunkName { ignored: true, ..*name })?;
        disk.sync_dir(directory, "name of an abandoned chunk")?;
    }
    Ok(())
}

/// Renames a chunk file. The caller must sync the directory.
pub(crate) fn rename(disk: &dyn Disk, directory: &Path, from: ChunkName, to: ChunkName) -> Result<(), DiskError> {
    disk.rename(&directory.join(from.to_string()), &directory.join(to.to_string()))
}

/// Creates a directory if it does not exist. The parent directory is always synced, because a previous process may have
/// been killed between creating and syncing the directory.
pub(crate) fn ensure_directory(disk: &dyn Disk, path: &Path) -> Result {
    if !disk.exists(path)? {
        disk.create_dir(path)?;
    }
    Ok(disk.sync_dir(disk::parent(path), "name of a directory")?)
}

/// Creates the error for a chunk file whose name has an end seqno but no `.committed` suffix. Only complete, committed
/// chunks have an end seqno in their name.
fn unexpected_end(name: ChunkName) -> LedgerError {
    LedgerError::Differs {
        field: "name of a chunk file",
        expected: format!("{name}.committed, or without an end"),
        got: name.to_string(),
    }
}
