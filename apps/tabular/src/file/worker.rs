//! Decodes a workbook or Parquet file on a thread of its own.
//!
//! The thread lets a decoder keep its borrowed state on the stack, and it contains the panics with which the libraries
//! react to some damaged files.

use std::{
    cell::Cell,
    io, mem, panic,
    sync::{
        Once,
        mpsc::{Receiver, Sender, SyncSender, channel, sync_channel},
    },
    thread, vec,
};

use super::{
    error::{FileError, FileFormat},
    notes::FileNote,
    record::{MAX_ROW_BYTES, Record},
    schema::ColumnType,
    source::Progress,
};

/// Cost of the rows that are sent together.
const BATCH_COST: u64 = 64 << 10;
/// Number of batches that can wait for the reader.
const QUEUE: usize = 4;
/// Larger records are not reused, because all of them could otherwise grow to the size of the largest.
const MAX_RECYCLED_BYTES: u64 = 4 << 10;
/// The cost of a cell in addition to its bytes. Empty cells take time too.
pub(super) const CELL_COST: u64 = 4;

thread_local! {
    static IS_DECODER: Cell<bool> = const { Cell::new(false) };
}

/// What a decoder knows about a file before its first row.
#[derive(Default)]
pub(super) struct Preamble {
    pub(super) notes: Vec<FileNote>,
    pub(super) types: Vec<ColumnType>,
    /// The merged ranges of a sheet.
    pub(super) merged: Vec<CellRange>,
}

/// The first and last cell of a range, each as a zero-based row and column.
#[derive(Clone, Copy)]
pub(super) struct CellRange {
    pub(super) start: (u32, u32),
    pub(super) end: (u32, u32),
}

enum Message {
    Preamble(Box<Preamble>),
    /// Rows, and the number of bytes of the file that have been read since the previous message.
    Rows(Vec<Record>, usize),
    End(Result<(), FileError>),
}

/// The reader's end of a decoding thread. Dropping it stops the thread at its next batch.
pub(super) struct Worker<'a> {
    pub(super) format: FileFormat,
    /// `None` after the last row.
    messages: Option<Receiver<Message>>,
    batch: vec::IntoIter<Record>,
    /// The records that have been read, which go back to the decoder so that it need not allocate any.
    used: Vec<Record>,
    returns: Sender<Vec<Record>>,
    progress: Option<Progress<'a>>,
    pub(super) preamble: Box<Preamble>,
}

impl<'a> Worker<'a> {
    pub(super) fn start(
        format: FileFormat,
        progress: Option<Progress<'a>>,
        decode: impl FnOnce(&mut RowSender) -> Result<(), FileError> + Send + 'static,
    ) -> Result<Self, FileError> {
        silence_decoder_panics();
        let (sender, messages) = sync_channel(QUEUE);
        let (returns, returned) = channel();
        let run = move || {
            IS_DECODER.set(true);
            let mut rows = RowSender {
                format,
                sender,
                returned,
                spare: Vec::new(),
                batch: Vec::new(),
                batch_cost: 0,
                allowance: 0,
                width: 0,
                bytes_read: 0,
            };
            let result = decode(&mut rows).and_then(|()| rows.flush());
            // The reader may have gone, in which case nobody needs the result.
            let _ = rows.send(Message::End(result));
        };
        let thread = thread::Builder::new().name("table decoder".into());
        thread.spawn(run).map_err(FileError::Read)?;
        Ok(Self {
            format,
            messages: Some(messages),
            batch: Vec::new().into_iter(),
            used: Vec::new(),
            returns,
            progress,
            preamble: Box::default(),
        })
    }

    pub(super) fn recycle(&mut self, record: Record) {
        if self.format == FileFormat::Parquet && record.size() < MAX_RECYCLED_BYTES {
            self.used.push(record);
        }
    }

    pub(super) fn next_record(&mut self) -> Result<Option<Record>, FileError> {
        loop {
            if let Some(record) = self.batch.next() {
                return Ok(Some(record));
            }
            let Some(messages) = &self.messages else {
                return Ok(None);
            };
            // The channel closes without an end message only if the decoder has panicked.
            match messages.recv().map_err(|_| FileError::Damaged(self.format))? {
                Message::Preamble(preamble) => self.preamble = preamble,
                Message::Rows(rows, bytes_read) => {
                    self.batch = rows.into_iter();
                    // The decoder may have finished.
                    let _ = self.returns.send(mem::take(&mut self.used));
                    if let Some(progress) = &mut self.progress {
                        progress(bytes_read).map_err(FileError::Read)?;
                    }
                }
                Message::End(result) => {
                    self.messages = None;
                    result?;
                }
            }
        }
    }
}

/// Runs a decoder on the current thread, and reports its panic as a damaged file.
pub(super) fn contain<T>(format: FileFormat, decode: impl FnOnce() -> Result<T, FileError>) -> Result<T, FileError> {
    silence_decoder_panics();
    let was_decoder = IS_DECODER.replace(true);
    let result = panic::catch_unwind(panic::AssertUnwindSafe(decode));
    IS_DECODER.set(was_decoder);
    result.unwrap_or(Err(FileError::Damaged(format)))
}

/// Keeps the panic messages of decoding threads out of the output, because they can quote a cell. The reader reports
/// the file as damaged instead.
fn silence_decoder_panics() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if !IS_DECODER.get() {
                previous(panic);
            }
        }));
    });
}

/// The decoder's end of a decoding thread.
pub(super) struct RowSender {
    format: FileFormat,
    sender: SyncSender<Message>,
    returned: Receiver<Vec<Record>>,
    spare: Vec<Record>,
    batch: Vec<Record>,
    batch_cost: u64,
    /// The total cost that the remaining rows may have. The decoder derives it from the size of the file.
    pub(super) allowance: u64,
    /// The number of cells in the widest row so far. Readers treat every row as being this wide.
    width: usize,
    /// Number of bytes of the file that have been read but not reported as progress.
    pub(super) bytes_read: usize,
}

impl RowSender {
    pub(super) fn begin(&self, preamble: Preamble) -> Result<(), FileError> {
        self.send(Message::Preamble(Box::new(preamble)))
    }

    pub(super) fn new_record(&mut self, line: u64) -> Record {
        if self.spare.is_empty() {
            self.spare = self.returned.try_recv().unwrap_or_default();
        }
        let mut record = self.spare.pop().unwrap_or_default();
        record.clear();
        Record { line, ..record }
    }

    /// Passes a row to the reader, unless it is an empty row of a sheet. A Parquet row can have values in columns that
    /// are not decoded.
    pub(super) fn add(&mut self, record: Record) -> Result<(), FileError> {
        check_size(&record)?;
        self.width = self.width.max(record.fields.len());
        let cost = record.size() + self.width as u64 * CELL_COST;
        let remaining = self.allowance.checked_sub(cost);
        self.allowance = remaining.ok_or(FileError::Expansion(self.format))?;
        self.batch_cost += cost;
        if self.format == FileFormat::Parquet || record.has_value() {
            self.batch.push(record);
        }
        if self.batch_cost >= BATCH_COST {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), FileError> {
        self.batch_cost = 0;
        let rows = Message::Rows(mem::take(&mut self.batch), mem::take(&mut self.bytes_read));
        self.send(rows)
    }

    fn send(&self, message: Message) -> Result<(), FileError> {
        let sent = self.sender.send(message);
        sent.map_err(|_| FileError::Read(io::ErrorKind::BrokenPipe.into()))
    }
}

/// Fails if a row, which may be incomplete, is too large.
pub(super) fn check_size(record: &Record) -> Result<(), FileError> {
    if record.size() > MAX_ROW_BYTES {
        return Err(FileError::LongRow(record.line));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoder_panic_is_reported_as_damaged_file() {
        let mut worker = Worker::start(FileFormat::Parquet, None, |_| panic!("a cell")).unwrap();
        let read = worker.next_record();
        assert!(matches!(read, Err(FileError::Damaged(FileFormat::Parquet))));
    }
}
