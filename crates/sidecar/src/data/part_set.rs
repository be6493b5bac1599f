//! A data set of many files, which a workload reads one by one or as a tar archive (D94). All parts share the key release
//! and the storage session with which the index was opened.

use std::{
    io::{self, Cursor, Read},
    sync::{Arc, OnceLock},
};

use crypto::dataset::{FOLDER_MARKER, Part};
use serde_json::{Value, json};
use tar::{Builder, EntryType, Header};

use super::checked_file::{CheckedFile, SeekableFile};

const BLOCK: u64 = 512;

/// The archive's top-level directory. Readers remove it, as they do for an encrypted directory.
const ROOT: &str = "data";

#[derive(Debug)]
pub(crate) struct PartSet {
    pub(super) index: SeekableFile,
    entries: Vec<Entry>,
    /// The archive's length.
    pub(super) length: u64,
}

#[derive(Debug)]
struct Entry {
    part: Part,
    /// The offset in the archive at which the part's padding ends.
    end: u64,
    opened: OnceLock<Box<SeekableFile>>,
}

impl PartSet {
    /// Fails if a part is known to be missing, which needs no request.
    pub(super) fn new(index: SeekableFile, parts: Vec<Part>) -> io::Result<Self> {
        let mut end = 0;
        let mut entries = Vec::with_capacity(parts.len());
        for part in parts {
            let file = index.checked.file.sibling(&part.object, part.version.length());
            file.length()
                .map_err(|why| io::Error::other(format!("its part {} must be beside it: {why}", part.object)))?;
            end += header(entries.len(), &part)?.len() as u64 + part.size.next_multiple_of(BLOCK);
            entries.push(Entry { part, end, opened: OnceLock::new() });
        }
        Ok(Self { index, entries, length: end + 2 * BLOCK })
    }

    pub(crate) fn count(&self) -> usize {
        self.entries.len()
    }

    /// Lists the parts in the order of their numbers.
    pub(crate) fn list(&self) -> Value {
        let parts = self.entries.iter().map(|Entry { part, .. }| json!({ "path": part.path, "size": part.size }));
        json!({ "parts": parts.collect::<Value>() })
    }

    /// Opens the part `number`, if there is one.
    pub(super) fn open(&self, number: usize) -> Option<io::Result<&SeekableFile>> {
        self.entries.get(number).map(|entry| self.open_entry(entry))
    }

    fn open_entry<'a>(&self, Entry { part, opened, .. }: &'a Entry) -> io::Result<&'a SeekableFile> {
        if let Some(opened) = opened.get() {
            return Ok(opened);
        }
        let length = part.version.length();
        let checked =
            CheckedFile::new(self.index.checked.file.sibling(&part.object, length), Some(part.version.clone()));
        let start = checked.decrypt(std::slice::from_ref(&part.key), Some(1))?;
        let file = checked.into_seekable(&start, length)?;
        if file.header.content_length() != part.size {
            return Err(io::Error::other(format!("the index has the wrong size for {}", part.object)));
        }
        Ok(opened.get_or_init(|| Box::new(file)))
    }

    /// Returns the rest of the header, content or padding that contains the archive's byte `position`.
    fn segment(&self, position: u64, end: Option<u64>) -> io::Result<Segment> {
        let zeros = |until: u64| Box::new(io::repeat(0).take(until.saturating_sub(position)));
        let number = self.entries.partition_point(|entry| entry.end <= position);
        let Some(entry) = self.entries.get(number) else {
            return Ok(zeros(self.length));
        };
        let start = entry.end - entry.part.size.next_multiple_of(BLOCK);
        match position.checked_sub(start) {
            None => {
                let mut header = Cursor::new(header(number, &entry.part)?);
                header.set_position(header.get_ref().len() as u64 - (start - position));
                Ok(Box::new(header))
            }
            Some(offset) if offset < entry.part.size => {
                Ok(Box::new(self.open_entry(entry)?.read_from(offset, end.map(|end| end.saturating_sub(start)))?))
            }
            Some(_) => Ok(zeros(entry.end)),
        }
    }
}

/// Returns the blocks that precede a part's content.
fn header(number: usize, part: &Part) -> io::Result<Vec<u8>> {
    let new = |mut header: Header, kind, size| {
        header.set_entry_type(kind);
        header.set_mode(0o644);
        header.set_size(size);
        header
    };
    let mut blocks = Builder::new(Vec::new());
    if number == 0 {
        let mut marker = new(Header::new_ustar(), EntryType::XGlobalHeader, FOLDER_MARKER.len() as u64);
        blocks.append_data(&mut marker, "pax_global_header", FOLDER_MARKER)?;
    }
    let mut file = new(Header::new_gnu(), EntryType::Regular, part.size);
    blocks.append_data(&mut file, format!("{ROOT}/{}", part.path), io::empty())?;
    Ok(std::mem::take(blocks.get_mut()))
}

pub(super) trait Plaintext: Read + Send + std::fmt::Debug {}

impl<T: Read + Send + std::fmt::Debug> Plaintext for T {}

type Segment = Box<dyn Plaintext>;

/// Reads the parts as a tar archive, and opens each part only when it is reached.
#[derive(Debug)]
pub(super) struct Archive {
    parts: Arc<PartSet>,
    position: u64,
    end: Option<u64>,
    segment: Segment,
}

impl Archive {
    pub(super) fn new(parts: Arc<PartSet>, position: u64, end: Option<u64>) -> Self {
        Self { parts, position, end, segment: Box::new(io::empty()) }
    }
}

impl Read for Archive {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let mut count = self.segment.read(to)?;
        if count == 0 && !to.is_empty() {
            // Release the previous part's chunk before the next one is fetched.
            self.segment = Box::new(io::empty());
            self.segment = self.parts.segment(self.position, self.end)?;
            count = self.segment.read(to)?;
        }
        self.position += count as u64;
        Ok(count)
    }
}
