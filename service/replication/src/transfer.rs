//! Transfer of ledger files between a service's nodes.
//!
//! Complete chunk files are byte-identical on all nodes, so an interrupted transfer can resume at the same position
//! from any other node. Files are sent in parts of at most [`MAX_PART_BYTES`] bytes, and a node serves one request at a time per
//! connection, so memory use is bounded on both sides.
//!
//! The files are read from the sender's disk, which its host can modify. The receiver does not rely on them being
//! intact. It authenticates each entry with its ledger secret, and checks each signature against the Merkle root.

mod source;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use disk::Disk;
use kv::UNIT_KEY;
use ledger::{LedgerError, entry, tables};

use crate::{
    Background, ReplicationError, Result,
    message::{FileRequest, FileResponse, Overview},
    snapshots::{SnapshotOptions, SnapshotSetup, find, newest_before},
    store::{ChunkPosition, EntryReader},
};
pub(crate) use source::FileSource;
pub use source::{FetchProgress, fetch_ledger};

/// Maximum number of file bytes sent in one response.
const MAX_PART_BYTES: u64 = 1 << 20;

/// Maximum number of bytes buffered while waiting for the next signature. This exceeds the largest batch that a leader
/// seals.
const MAX_BATCH: usize = crate::log::MAX_FRAME_BYTES;

/// Reassembles ledger entries from file parts that may split an entry.
#[derive(Debug, Default)]
pub(crate) struct EntryBuffer {
    bytes: BytesMut,
    /// Total length, in bytes, of the complete entries at the start of the buffer that [`Self::examine`] has already
    /// returned.
    complete: usize,
}

impl EntryBuffer {
    /// Appends the next part of the file.
    ///
    /// # Errors
    /// Fails if the data already buffered exceeds the size limit.
    pub(crate) fn push(&mut self, piece: &[u8]) -> Result<(), LedgerError> {
        let value = self.bytes.len() as u64;
        let max = MAX_BATCH as u64;
        if value > max {
            return Err(LedgerError::TooLarge { field: "entries without a signature", value, max });
        }
        self.bytes.extend_from_slice(piece);
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns the next complete entry, if any, and advances past it. The entry stays in the buffer until
    /// [`Self::take`] removes it.
    fn examine(&mut self) -> Result<Option<&[u8]>, LedgerError> {
        match entry::split_first(self.bytes.get(self.complete..).unwrap_or_default()) {
            Ok((entry, _)) => {
                self.complete += entry.len();
                Ok(Some(entry))
            }
            Err(LedgerError::Truncated { .. }) => Ok(None),
            Err(why) => Err(why),
        }
    }

    /// Removes and returns the entries that [`Self::examine`] has returned so far.
    fn take(&mut self) -> Bytes {
        self.bytes.split_to(std::mem::take(&mut self.complete)).freeze()
    }

    /// Removes and returns all complete entries.
    fn take_entries(&mut self) -> Result<Bytes, LedgerError> {
        while self.examine()?.is_some() {}
        Ok(self.take())
    }
}

/// Splits an incoming stream of entries into batches that each end with a signature.
#[derive(Debug, Default)]
pub(crate) struct SignedBatches(pub(crate) EntryBuffer);

impl SignedBatches {
    /// Removes and returns the next complete batch, if there is one.
    pub(crate) fn next(&mut self) -> Result<Option<Bytes>, LedgerError> {
        while let Some(entry) = self.0.examine()? {
            if is_signature(entry)? {
                return Ok(Some(self.0.take()));
            }
        }
        Ok(None)
    }
}

fn is_signature(bytes: &[u8]) -> Result<bool, LedgerError> {
    Ok(entry::decode(bytes)?.public.get(tables::SIGNATURES, &UNIT_KEY).flatten().is_some())
}

/// A response header and the file data for its body.
type FileReply = (FileResponse, Bytes);

const UNAVAILABLE: FileReply = (FileResponse::Unavailable, Bytes::new());

/// Serves ledger files to other nodes.
#[derive(Clone)]
pub(crate) struct FileServer {
    chunks: EntryReader,
    /// The disk and directories that hold snapshots, or `None` if snapshots are disabled.
    snapshots: Option<(Arc<dyn Disk>, SnapshotOptions)>,
    background: Background,
}

impl FileServer {
    pub(crate) fn new(chunks: EntryReader, snapshots: Option<&SnapshotSetup>, background: Background) -> Self {
        Self { chunks, snapshots: snapshots.map(|setup| (setup.disk.clone(), setup.options.clone())), background }
    }

    pub(crate) async fn handle_request(&self, request: FileRequest) -> FileReply {
        if self.background == Background::Inline {
            return self.read(&request);
        }
        let server = self.clone();
        let read = tokio::task::spawn_blocking(move || server.read(&request)).await;
        read.unwrap_or(UNAVAILABLE)
    }

    fn read(&self, request: &FileRequest) -> FileReply {
        let read = match request {
            FileRequest::Overview => self.overview().map(|found| (FileResponse::Overview(found), Bytes::new())),
            FileRequest::Chunk(position) => self.chunk(*position),
            FileRequest::Snapshot { name, offset } => self.snapshot(name, *offset),
        };
        read.unwrap_or_else(|why| {
            tracing::warn!(error = %why, "cannot read a ledger file for another node");
            UNAVAILABLE
        })
    }

    fn overview(&self) -> Result<Overview> {
        let last = self.chunks.complete_chunks(u64::MAX).last().and_then(|name| name.end).unwrap_or_default();
        let newest = |(disk, options): &(Arc<dyn Disk>, _)| newest_before(&**disk, options, last);
        let snapshot = self.snapshots.as_ref().map(newest).transpose()?.flatten();
        Ok(Overview { last, snapshot: snapshot.map(|name| name.to_string()) })
    }

    fn chunk(&self, ChunkPosition { start, offset }: ChunkPosition) -> Result<FileReply> {
        if !self.chunks.has(start) {
            return Ok(UNAVAILABLE);
        }
        let failed = |why| ReplicationError::ledger("chunk file", start, why);
        let file = self.chunks.open(start).map_err(failed)?;
        let Some(last) = file.last() else {
            return Ok(UNAVAILABLE);
        };
        let (entries, end) = file.read_entries(offset, MAX_PART_BYTES).map_err(failed)?;
        Ok((FileResponse::Chunk { last, end }, entries.into()))
    }

    fn snapshot(&self, name: &str, offset: u64) -> Result<FileReply> {
        let (Ok(name), Some((disk, options))) = (name.parse(), &self.snapshots) else {
            return Ok(UNAVAILABLE);
        };
        let Some(path) = find(&**disk, options, name)? else {
            return Ok(UNAVAILABLE);
        };
        let file = disk.open_read(&path)?;
        let size = file.len()?;
        let mut piece = vec![0; usize::try_from(size.saturating_sub(offset).min(MAX_PART_BYTES)).unwrap_or_default()];
        file.read_at(offset, &mut piece)?;
        Ok((FileResponse::Snapshot { size }, piece.into()))
    }
}

#[cfg(test)]
mod tests {
    use crypto::AesKey;
    use kv::{TxId, WriteSet};
    use ledger::{entry::Domains, secrets::Secret};

    use super::*;

    fn entry(seqno: u64, map: &str) -> Vec<u8> {
        let mut writes = WriteSet::default();
        writes.put(map, UNIT_KEY.as_slice(), vec![7; 50]);
        let secret = Secret::new(1, AesKey::from_bytes([1; 32]).unwrap());
        Domains::from_writes(&writes).seal(TxId::new(2, seqno), 0, &[0; 32], &secret).unwrap().bytes
    }

    #[test]
    fn batches_end_at_signature_for_any_part_size() {
        let entries = [entry(1, "public:a"), entry(2, tables::SIGNATURES), entry(3, tables::SIGNATURES)];
        let expected = [entries[..2].concat(), entries[2].clone()];
        let all = [entries.concat(), entry(4, "public:a")].concat();
        for size in [1, 7, 100, all.len()] {
            let mut batches = SignedBatches::default();
            let mut found = Vec::new();
            for piece in all.chunks(size) {
                batches.0.push(piece).unwrap();
                while let Some(batch) = batches.next().unwrap() {
                    found.push(batch);
                }
            }
            assert_eq!(found, expected, "{size}");
            assert!(!batches.0.is_empty(), "the last entry has no signature");
        }
    }

    #[test]
    fn unsigned_entries_are_bounded() {
        let mut batches = SignedBatches::default();
        let header = [[1, 0].as_slice(), &(u64::from(u32::MAX)).to_le_bytes()[..6]].concat();
        batches.0.push(&header).unwrap();
        let piece = vec![0; 16 << 20];
        let pushed = (0..10).take_while(|_| batches.0.push(&piece).is_ok()).count();
        assert!(pushed <= 5, "{pushed}");
        assert!(batches.next().unwrap().is_none());
    }
}
