//! Reads whole chunks and individual entries from the ledger directory, concurrently with writes.

use std::{collections::BTreeMap, io::Cursor, path::PathBuf, sync::Arc};

use bytes::Bytes;
use disk::{Disk, DiskFile};
use ledger::{
    LedgerError,
    chunk::{self, CHUNK_HEADER_LEN, ChunkName, ChunkReader},
    entry::{HEADER_LEN, Header},
};
use parking_lot::RwLock;

use crate::ReplicationError;

#[derive(Clone)]
pub(crate) struct EntryReader {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    /// Each chunk's current file name, keyed by first seqno.
    pub(super) names: Arc<RwLock<BTreeMap<u64, ChunkName>>>,
}

impl EntryReader {
    /// Creates a reader for the chunk files in `names`, which is keyed by first seqno.
    pub(crate) fn new(disk: Arc<dyn Disk>, directory: PathBuf, names: BTreeMap<u64, ChunkName>) -> Self {
        Self { disk, directory, names: Arc::new(RwLock::new(names)) }
    }

    pub(crate) fn read_chunk(&self, name: ChunkName) -> Result<ChunkReader<Cursor<Vec<u8>>>, ReplicationError> {
        let bytes = self.disk.read(&self.directory.join(name.to_string()))?;
        ChunkReader::open(name, Cursor::new(bytes)).map_err(|why| ReplicationError::ledger(name, name.start, why))
    }

    /// Returns the complete chunks that end at or before seqno `last`, in order.
    pub(crate) fn complete_chunks(&self, last: u64) -> Vec<ChunkName> {
        let names = self.names.read();
        names.values().copied().filter(|name| name.end.is_some_and(|end| end <= last)).collect()
    }

    /// Returns the current file name of the chunk that starts at seqno `start`.
    pub(crate) fn name(&self, start: u64) -> Option<ChunkName> {
        self.names.read().get(&start).copied()
    }

    /// Returns whether a chunk starts at seqno `start`.
    pub(crate) fn has(&self, start: u64) -> bool {
        self.names.read().contains_key(&start)
    }

    /// Opens the chunk that starts at seqno `start`. The name map stays locked during the call, so that the file cannot
    /// be renamed concurrently.
    pub(crate) fn open(&self, start: u64) -> Result<ChunkFile, LedgerError> {
        let names = self.names.read();
        let missing = LedgerError::NoLeaf { index: start, first: 1, size: start };
        let name = *names.get(&start).ok_or(missing)?;
        let io = |why: disk::DiskError| LedgerError::Io { file: name.to_string(), source: std::io::Error::other(why) };
        let file = self.disk.open_read(&self.directory.join(name.to_string())).map_err(io)?;
        Ok(ChunkFile { name, file, length: None, window: ReadWindow::default(), loaded: 0 })
    }

    pub(super) fn set_name(&self, name: ChunkName) {
        self.names.write().insert(name.start, name);
    }
}

/// A read handle to a chunk file. The handle remains valid if the file is renamed.
pub(crate) struct ChunkFile {
    name: ChunkName,
    file: Box<dyn DiskFile>,
    /// The file length, cached on first use. An incomplete chunk may have grown since then.
    length: Option<u64>,
    window: ReadWindow,
    loaded: usize,
}

impl ChunkFile {
    pub(crate) fn start(&self) -> u64 {
        self.name.start
    }

    /// Returns the chunk's last seqno, or `None` if the chunk is not complete.
    pub(crate) fn last(&self) -> Option<u64> {
        self.name.end.filter(|_| self.name.committed)
    }

    /// Reads up to `limit` bytes of entry data from a complete chunk, starting at `offset`. Also returns the offset at
    /// which the chunk's last entry ends. The data is unverified, and the host may have modified it.
    pub(crate) fn read_entries(&self, offset: u64, limit: u64) -> Result<(Vec<u8>, u64), LedgerError> {
        let mut header = [0; CHUNK_HEADER_LEN as usize];
        self.file.read_at(0, &mut header)?;
        let end = u64::from_le_bytes(header).min(self.file.len()?);
        let length = end.saturating_sub(offset).min(limit);
        let mut bytes = vec![0; usize::try_from(length).unwrap_or_default()];
        self.file.read_at(offset, &mut bytes)?;
        Ok((bytes, end))
    }

    /// Returns the total number of bytes read so far, which is an upper bound on the memory held by the returned
    /// entries.
    pub(crate) fn loaded(&self) -> usize {
        self.loaded
    }

    /// Reads the entry at `offset`. Neighbouring entries are served from the same file read and share its buffer.
    pub(crate) fn read(&mut self, offset: u64) -> Result<Bytes, LedgerError> {
        if let Some(entry) = self.window.entry(offset) {
            return Ok(entry);
        }
        // Try to load a larger window of the file around the entry. Ignore a failure, because the unreadable part of
        // the window may lie outside the entry.
        if let Ok(window) = self.window_at(offset) {
            self.loaded += window.bytes.len();
            self.window = window;
        }
        if let Some(entry) = self.window.entry(offset) {
            return Ok(entry);
        }
        // Fall back to a direct read. The entry is too large for the window, the window was unreadable, or the host has
        // modified the file.
        let mut cursor = FileCursor { file: &*self.file, at: 0 };
        let entry = chunk::read_entry_at(self.name, &mut cursor, offset)?;
        self.loaded += entry.len();
        Ok(entry.into())
    }

    fn window_at(&mut self, offset: u64) -> Result<ReadWindow, LedgerError> {
        let length = match self.length {
            Some(length) => length,
            None => *self.length.insert(self.file.len()?),
        };
        self.window.moved_to(offset, &*self.file, length)
    }
}

/// A read buffer that holds the most recently read part of a chunk file.
#[derive(Default)]
struct ReadWindow {
    start: u64,
    bytes: Bytes,
}

impl ReadWindow {
    /// Window size in bytes, enough for a few dozen entries.
    const SIZE: u64 = 16 << 10;

    /// Returns the entry at file offset `offset`, if it lies entirely within the window.
    fn entry(&self, offset: u64) -> Option<Bytes> {
        let at = usize::try_from(offset.checked_sub(self.start)?).ok()?;
        let rest = self.bytes.get(at..)?;
        let header = Header::from_bytes(*rest.first_chunk()?).ok()?;
        let end = usize::try_from(header.size).ok()?.checked_add(HEADER_LEN)?;
        rest.get(..end).map(|entry| self.bytes.slice_ref(entry))
    }

    /// Reads a new window for `offset`. The window starts at `offset`, unless the file is being read backwards, in
    /// which case most of the window precedes `offset`.
    fn moved_to(&self, offset: u64, file: &dyn DiskFile, file_length: u64) -> Result<Self, LedgerError> {
        let before = if offset < self.start { Self::SIZE / 4 * 3 } else { 0 };
        let start = offset.saturating_sub(before);
        let length = file_length.saturating_sub(start).min(Self::SIZE);
        let mut bytes = vec![0; usize::try_from(length).unwrap_or_default()];
        file.read_at(start, &mut bytes)?;
        let bytes = bytes.into();
        Ok(Self { start, bytes })
    }
}

/// Adapter that reads a [`DiskFile`] through `Read` and `Seek`.
pub(crate) struct FileCursor<'a> {
    pub(crate) file: &'a dyn DiskFile,
    pub(crate) at: u64,
}

impl std::io::Read for FileCursor<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let remaining = self.file.len().map_err(std::io::Error::other)?.saturating_sub(self.at);
        let length = usize::try_from(remaining).unwrap_or(usize::MAX).min(buffer.len());
        let part = buffer.get_mut(..length).unwrap_or_default();
        self.file.read_at(self.at, part).map_err(std::io::Error::other)?;
        self.at += length as u64;
        Ok(length)
    }
}

impl std::io::Seek for FileCursor<'_> {
    fn seek(&mut self, to: std::io::SeekFrom) -> std::io::Result<u64> {
        match to {
            std::io::SeekFrom::Start(at) => self.at = at,
            _ => return Err(std::io::ErrorKind::Unsupported.into()),
        }
        Ok(self.at)
    }
}
