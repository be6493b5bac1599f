//! Reads chunk files on all processors, for work that is mostly independent between entries.

use std::{
    ops::ControlFlow,
    sync::mpsc::{SyncSender, sync_channel},
    thread,
};

use ledger::{
    LedgerError,
    chunk::{ChunkName, Positioned},
    parallel::in_parallel,
};

use crate::{ReplicationError, Result, store::EntryReader};

/// Size in bytes of each batch of entries that is prepared in parallel.
const BATCH_BYTES: usize = 4 << 20;

/// Maximum number of entries in each batch that is prepared in parallel.
const BATCH_ENTRIES: usize = 4096;

/// Number of prepared batches that may be queued while previous batches are processed.
const QUEUED_BATCHES: usize = 1;

/// Minimum number of entries per thread.
const MIN_ENTRIES_PER_THREAD: usize = 16;

/// A chunk file entry together with the result of preparing it.
pub(crate) struct PreparedEntry<T> {
    pub(crate) chunk: ChunkName,
    pub(crate) seqno: u64,
    /// The entry's byte offset in the chunk file.
    pub(crate) offset: u64,
    /// The entry's size in bytes.
    pub(crate) len: u64,
    pub(crate) content: T,
}

type PreparedBatch<T> = Vec<PreparedEntry<Result<T, LedgerError>>>;

/// Applies `prepare` to every entry in `chunks`, in parallel on all CPUs, and passes the results to `each` in ledger
/// order. `prepare` and `each` run concurrently. At most one chunk file and a few batches are held in memory.
///
/// # Errors
/// Returns the first error in ledger order.
pub(crate) fn scan<T: Send>(
    reader: &EntryReader,
    chunks: &[ChunkName],
    prepare: impl Fn(&Positioned) -> Result<T, LedgerError> + Sync,
    mut each: impl FnMut(PreparedEntry<T>) -> Result,
) -> Result {
    let (sender, batches) = sync_channel::<Result<PreparedBatch<T>>>(QUEUED_BATCHES);
    let prepare = &prepare;
    thread::scope(|scope| {
        scope.spawn(move || {
            for chunk in chunks {
                if prepare_chunk(reader, *chunk, prepare, &sender).is_break() {
                    return;
                }
            }
        });
        for batch in batches {
            for PreparedEntry { chunk, seqno, offset, len, content } in batch? {
                let content = content.map_err(|why| ReplicationError::ledger(chunk, seqno, why))?;
                each(PreparedEntry { chunk, seqno, offset, len, content })?;
            }
        }
        Ok(())
    })
}

/// Prepares a chunk's entries and sends them in batches. Returns `Break` after an error or if the receiver has been
/// dropped.
fn prepare_chunk<T: Send>(
    reader: &EntryReader,
    chunk: ChunkName,
    prepare: &(impl Fn(&Positioned) -> Result<T, LedgerError> + Sync),
    sender: &SyncSender<Result<PreparedBatch<T>>>,
) -> ControlFlow<()> {
    let send = |batch| {
        if sender.send(batch).is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    let mut entries = match reader.read_chunk(chunk) {
        Ok(entries) => entries,
        Err(why) => {
            let _ = send(Err(why));
            return ControlFlow::Break(());
        }
    };
    let mut next = chunk.start;
    loop {
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut end = None;
        while bytes < BATCH_BYTES && found.len() < BATCH_ENTRIES && end.is_none() {
            match entries.next_entry() {
                Ok(Some(entry)) => {
                    next = entry.seqno + 1;
                    bytes += entry.bytes.len();
                    found.push(entry);
                }
                Ok(None) => end = Some(Ok(())),
                Err(why) => end = Some(Err(ReplicationError::ledger(chunk, next, why))),
            }
        }
        let prepared = in_parallel(&found, MIN_ENTRIES_PER_THREAD, |entry: &Positioned| PreparedEntry {
            chunk,
            seqno: entry.seqno,
            offset: entry.offset,
            len: entry.bytes.len() as u64,
            content: prepare(entry),
        });
        send(Ok(prepared))?;
        match end {
            None => {}
            Some(Ok(())) => return ControlFlow::Continue(()),
            Some(Err(why)) => {
                let _ = send(Err(why));
                return ControlFlow::Break(());
            }
        }
    }
}
