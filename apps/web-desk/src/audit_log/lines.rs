//! The lines of a record: `{"entry": …, "signature": …}`, each of limited length.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom},
    os::unix::fs::FileExt as _,
    path::Path,
};

use serde::Deserialize;
use serde_json::value::RawValue;

use super::Entry;

/// Longest line, in bytes.
const MAX_LINE_BYTES: usize = 64 << 10;
/// Bytes that are read at a time from the end.
const BLOCK_BYTES: usize = 64 << 10;

/// A line.
#[derive(Deserialize)]
pub(super) struct Line<'a> {
    #[serde(borrow)]
    pub(super) entry: &'a RawValue,
    /// Signature of the entry as it is written, r ‖ s, in base64.
    pub(super) signature: String,
}

fn too_long() -> io::Error {
    io::Error::other("the audit log contains a line that cgs did not write")
}

/// Returns the entry of a line without checking it.
pub(crate) fn entry(line: &[u8]) -> serde_json::Result<Entry> {
    let line: Line<'_> = serde_json::from_slice(line)?;
    serde_json::from_str(line.entry.get())
}

/// Parses a line, and checks that it follows the one before.
pub(super) fn follow(line: &[u8], number: u64, previous: &str) -> Result<Entry, String> {
    let entry = entry(line).map_err(|why| format!("is not a valid entry: {why}"))?;
    if entry.previous != previous {
        return Err("does not match the hash of the previous line".into());
    }
    if entry.number != number + 1 {
        return Err(format!("has the unexpected entry number {}", entry.number));
    }
    Ok(entry)
}

/// The lines from the first one on, with their line breaks.
pub(crate) struct Lines {
    file: BufReader<File>,
    line: Vec<u8>,
}

impl Lines {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Self::open_at(path, 0)
    }

    /// Begins at a byte of the file.
    pub(crate) fn open_at(path: &Path, start: u64) -> io::Result<Self> {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(start))?;
        Ok(Self {
            file: BufReader::new(file),
            line: Vec::new(),
        })
    }

    pub(crate) fn next(&mut self) -> io::Result<Option<&[u8]>> {
        self.line.clear();
        let mut file = self.file.by_ref().take(MAX_LINE_BYTES as u64);
        let read = file.read_until(b'\n', &mut self.line)?;
        if read == MAX_LINE_BYTES {
            return Err(too_long());
        }
        Ok((read > 0).then_some(self.line.as_slice()))
    }
}

/// The lines from the last one on. One that is being written is left out.
pub(super) struct Latest {
    file: File,
    /// Number of bytes before `text`.
    start: u64,
    /// What was read and not returned yet.
    text: Vec<u8>,
}

impl Latest {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        Ok(Self {
            start: file.metadata()?.len(),
            file,
            text: Vec::new(),
        })
    }

    pub(super) fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            let is_whole = self.text.last() == Some(&b'\n');
            let end = self.text.len() - usize::from(is_whole);
            let before = self.text.iter().take(end).rposition(|byte| *byte == b'\n');
            if before.is_none() && self.start > 0 {
                self.read()?;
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

    /// Reads the block before the text.
    fn read(&mut self) -> io::Result<()> {
        if self.text.len() > MAX_LINE_BYTES {
            return Err(too_long());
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
