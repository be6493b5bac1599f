//! Reads audit log lines, which have the form `{"entry": …, "signature": …}` and a bounded length.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom},
    os::unix::fs::FileExt as _,
    path::Path,
};

use serde::Deserialize;
use serde_json::value::RawValue;

use super::AuditEntry;

const MAX_LINE_BYTES: usize = 64 << 10;
/// Block size for reading the log backwards.
const BLOCK_BYTES: usize = 64 << 10;

/// One audit log line: an entry and its signature.
#[derive(Deserialize)]
pub(super) struct SignedLine<'a> {
    #[serde(borrow)]
    pub(super) entry: &'a RawValue,
    /// Base64-encoded signature (r ‖ s) over the entry's exact bytes.
    pub(super) signature: String,
}

fn line_too_long_error() -> io::Error {
    io::Error::other("the audit log contains a line that cgs did not write")
}

/// Parses the entry from a line without verifying it.
pub(crate) fn parse_entry(line: &[u8]) -> serde_json::Result<AuditEntry> {
    let line: SignedLine<'_> = serde_json::from_slice(line)?;
    serde_json::from_str(line.entry.get())
}

/// Parses a line and checks that its number and hash link it to the previous line.
pub(super) fn parse_chained_entry(line: &[u8], number: u64, previous: &str) -> Result<AuditEntry, String> {
    let entry = parse_entry(line).map_err(|why| format!("is not a valid entry: {why}"))?;
    if entry.previous != previous {
        return Err("does not match the hash of the previous line".into());
    }
    if entry.number != number + 1 {
        return Err(format!("has the unexpected entry number {}", entry.number));
    }
    Ok(entry)
}

/// Reads audit log lines from first to last, including their newlines.
pub(crate) struct LineReader {
    file: BufReader<File>,
    line: Vec<u8>,
}

impl LineReader {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Self::open_at(path, 0)
    }

    /// Opens the log for reading from the byte offset `start`.
    pub(crate) fn open_at(path: &Path, start: u64) -> io::Result<Self> {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(start))?;
        Ok(Self { file: BufReader::new(file), line: Vec::new() })
    }

    pub(crate) fn next(&mut self) -> io::Result<Option<&[u8]>> {
        self.line.clear();
        let mut file = self.file.by_ref().take(MAX_LINE_BYTES as u64);
        let read = file.read_until(b'\n', &mut self.line)?;
        if read == MAX_LINE_BYTES {
            return Err(line_too_long_error());
        }
        Ok((read > 0).then_some(self.line.as_slice()))
    }
}

/// Reads audit log lines from last to first, skipping a final line that is still being written.
pub(super) struct ReverseLineReader {
    file: File,
    /// File offset at which `text` starts.
    start: u64,
    /// Bytes that have been read but not yet returned.
    text: Vec<u8>,
}

impl ReverseLineReader {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        Ok(Self { start: file.metadata()?.len(), file, text: Vec::new() })
    }

    pub(super) fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            let is_whole = self.text.last() == Some(&b'\n');
            let end = self.text.len() - usize::from(is_whole);
            let before = self.text.iter().take(end).rposition(|byte| *byte == b'\n');
            if before.is_none() && self.start > 0 {
                self.read_previous_block()?;
                continue;
            }
            let mut line = self.text.split_off(before.map_or(0, |at| at + 1));
            if line.is_empty() {
                return Ok(None);
            }
            if is_whole {
                line.pop();
                return Ok(Some(line));
            }
        }
    }

    /// Prepends the preceding block of the file to the buffer.
    fn read_previous_block(&mut self) -> io::Result<()> {
        if self.text.len() > MAX_LINE_BYTES {
            return Err(line_too_long_error());
        }
        let length = self.start.min(BLOCK_BYTES as u64);
        self.start -= length;
        let mut text = vec![0; usize::try_from(length).unwrap_or(BLOCK_BYTES)];
        self.file.read_exact_at(&mut text, self.start)?;
        text.append(&mut self.text);
        self.text = text;
        Ok(())
    }
}
