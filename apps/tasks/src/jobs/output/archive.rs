//! Reads an output archive.
//!
//! The archive is a POSIX ustar file, but a general tar reader would skip much that can carry data: extended headers,
//! owner names, times and padding. This reader accepts only the entries that `run.json` lists, with blank metadata.

mod private;

use std::{
    io::{self, Read, Write},
    ops::Range,
};

use crypto::Hasher;
use protocol::jobs::{Job, MAX_SERVICE_OUTPUT_KIB};

use super::{
    OutputError, mismatch, parse_json,
    record::{FileRecord, Manifest, RunRecord},
};
pub(super) use private::ReaderKeys;
pub use private::{PrivateContent, PrivateFile};

const RECORD_PATH: &str = "run.json";
const OUTPUTS_PREFIX: &str = "outputs/";
const MAX_RECORD_BYTES: u64 = 256 << 10;

/// Maximum size of each preview in an archive that is too large to keep in memory.
const PREVIEW_BYTES: u64 = 64 << 10;
const BUFFER_BYTES: usize = 64 << 10;
const BLOCK_BYTES: usize = 512;

// The fields of a header (POSIX.1-2017, pax, "ustar Interchange Format").
const NAME: Range<usize> = 0..100;
const MODE: Range<usize> = 100..108;
const USER_ID: Range<usize> = 108..116;
const GROUP_ID: Range<usize> = 116..124;
const SIZE: Range<usize> = 124..136;
const TIME: Range<usize> = 136..148;
const CHECKSUM: Range<usize> = 148..156;
const KIND: Range<usize> = 156..157;
const LINK_NAME: Range<usize> = 157..257;
const MAGIC_AND_VERSION: Range<usize> = 257..265;
const OWNER_NAMES: Range<usize> = 265..329;
const DEVICE_MAJOR: Range<usize> = 329..337;
const DEVICE_MINOR: Range<usize> = 337..345;
const PREFIX: Range<usize> = 345..500;
const UNUSED: Range<usize> = 500..512;

/// Everything in a verified archive.
#[derive(Debug, Clone, PartialEq)]
pub struct RunOutput {
    pub record: RunRecord,
    pub stdout: Entry,
    pub stderr: Entry,
    /// The output files that every reviewer reads, in the order of [`RunRecord::files`].
    pub files: Vec<Entry>,
    /// The output files for one party.
    pub private: Vec<PrivateFile>,
}

impl RunOutput {
    /// Returns the reader's own private outputs.
    pub fn decrypted(&self) -> impl Iterator<Item = (&FileRecord, &Entry)> {
        self.private.iter().filter_map(|file| match &file.content {
            PrivateContent::Decrypted(record, entry) => Some((record, entry)),
            _ => None,
        })
    }

    /// Returns the files that every reviewer reads, followed by the reader's own private outputs.
    pub fn readable_files(&self) -> impl Iterator<Item = (&FileRecord, &Entry)> {
        self.record.files.iter().zip(&self.files).chain(self.decrypted())
    }
}

/// A log or an output file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The path in the archive, such as `stdout.txt` or `outputs/model.json`.
    pub path: String,
    pub size: u64,
    /// The start of the content. It is the whole content if the archive is small enough for the service to store.
    pub preview: Vec<u8>,
}

impl Entry {
    /// Returns the path without `outputs/`.
    pub fn name(&self) -> &str {
        self.path.strip_prefix(OUTPUTS_PREFIX).unwrap_or(&self.path)
    }

    /// Returns whether the preview omits some of the content.
    pub fn is_cut(&self) -> bool {
        (self.preview.len() as u64) < self.size
    }

    /// Returns the preview as text, or `None` if it is binary.
    pub fn text(&self) -> Option<&str> {
        let text = match std::str::from_utf8(&self.preview) {
            Ok(text) => text,
            // The preview can end in the middle of a character.
            Err(why) if self.is_cut() && why.error_len().is_none() => self.preview.utf8_chunks().next()?.valid(),
            Err(_) => return None,
        };
        (!text.contains('\0')).then_some(text)
    }

    /// Returns whether the preview has blanks at the end of a line, or both kinds of line ending. Either can encode
    /// data that nobody sees when the text is displayed.
    pub(super) fn has_invisible_spacing(&self) -> bool {
        let text = self.text().unwrap_or_default();
        let crlf_count = text.matches("\r\n").count();
        let has_mixed_endings = crlf_count > 0 && crlf_count < text.matches('\n').count();
        has_mixed_endings || text.lines().any(|line| line.ends_with([' ', '\t']))
    }
}

/// Receives the entries while the archive is read, which is before the whole archive has been verified.
pub(super) trait Destination {
    /// Returns the writer for an entry. `path` is a checked relative path, and is not repeated.
    fn create(&mut self, path: &str) -> io::Result<Box<dyn Write + '_>>;
}

pub(super) struct ArchiveReader<R> {
    source: R,
    /// The number of bytes that the archive must still have.
    remaining: u64,
    preview_bytes: u64,
}

impl<R: Read> ArchiveReader<R> {
    /// Creates a reader for an archive that must have exactly `size` bytes.
    pub(super) fn new(source: R, size: u64) -> Self {
        let is_small = size <= MAX_SERVICE_OUTPUT_KIB << 10;
        Self { source, remaining: size, preview_bytes: if is_small { size } else { PREVIEW_BYTES } }
    }

    pub(super) fn read(
        mut self,
        manifest: &Manifest,
        job: &Job,
        reader: &ReaderKeys,
        destination: &mut dyn Destination,
    ) -> Result<RunOutput, OutputError> {
        let (text, _) = self.read_entry(RECORD_PATH, MAX_RECORD_BYTES, destination)?;
        if text.is_cut() {
            return Err(mismatch(format!("run.json has more than {MAX_RECORD_BYTES} bytes")));
        }
        let record: RunRecord = parse_json(RECORD_PATH, &text.preview)?;
        record.check(manifest)?;
        record.check_private_files(job)?;
        let (stdout, _) = self.read_entry("stdout.txt", self.preview_bytes, destination)?;
        let (stderr, _) = self.read_entry("stderr.txt", self.preview_bytes, destination)?;
        let mut files = Vec::new();
        for listed in &record.files {
            let path = format!("{OUTPUTS_PREFIX}{}", listed.name);
            let (entry, digest) = self.read_entry(&path, self.preview_bytes, destination)?;
            if entry.size != listed.size || digest != listed.sha256 {
                return Err(mismatch(format!("{path:?} differs from the file that run.json lists")));
            }
            files.push(entry);
        }
        let mut private = Vec::new();
        for (listed, approved) in record.private_files.iter().zip(job.private_outputs.values()) {
            private.push(self.read_private(listed, approved, reader, destination)?);
        }
        self.read_end()?;
        Ok(RunOutput { record, stdout, stderr, files, private })
    }

    /// Reads the next entry, which must be the regular file `path`, and returns it with its digest.
    fn read_entry(
        &mut self,
        path: &str,
        preview_bytes: u64,
        destination: &mut dyn Destination,
    ) -> Result<(Entry, String), OutputError> {
        let size = self.read_header(path)?;
        let entry = self.read_content(path, size, preview_bytes, destination)?;
        self.read_block_padding(size)?;
        Ok(entry)
    }

    /// Reads the header of the regular file `path`, and returns the file's size.
    fn read_header(&mut self, path: &str) -> Result<u64, OutputError> {
        let mut header = Header([0; BLOCK_BYTES]);
        self.fill(&mut header.0)?;
        header.size_of(path).ok_or_else(|| {
            mismatch(format!("the archive does not continue with the regular file {path:?}, with blank metadata"))
        })
    }

    fn read_content(
        &mut self,
        path: &str,
        size: u64,
        preview_bytes: u64,
        destination: &mut dyn Destination,
    ) -> Result<(Entry, String), OutputError> {
        let mut writer = destination.create(path)?;
        let mut hasher = Hasher::default();
        let mut preview = Vec::new();
        self.read_pieces(size, |piece| {
            hasher.update(piece);
            let room = preview_bytes.saturating_sub(preview.len() as u64);
            piece.take(room).read_to_end(&mut preview)?;
            Ok(writer.write_all(piece)?)
        })?;
        writer.flush()?;
        let path = path.to_owned();
        Ok((Entry { path, size, preview }, hex::encode(hasher.finish())))
    }

    fn read_block_padding(&mut self, size: u64) -> Result<(), OutputError> {
        self.read_zeros(size.next_multiple_of(BLOCK_BYTES as u64) - size)
    }

    fn read_end(&mut self) -> Result<(), OutputError> {
        self.read_zeros(self.remaining)?;
        if self.source.read(&mut [0]).map_err(explain_read_error)? > 0 {
            return Err(mismatch("the archive is longer than the job specifies"));
        }
        Ok(())
    }

    fn read_zeros(&mut self, count: u64) -> Result<(), OutputError> {
        self.read_pieces(count, |piece| {
            if is_zero(piece) {
                return Ok(());
            }
            Err(mismatch("the archive contains data that run.json does not list"))
        })
    }

    fn read_pieces(
        &mut self,
        mut count: u64,
        mut accept: impl FnMut(&[u8]) -> Result<(), OutputError>,
    ) -> Result<(), OutputError> {
        let mut buffer = Vec::new();
        while count > 0 {
            buffer.resize(usize::try_from(count).unwrap_or(usize::MAX).min(BUFFER_BYTES), 0);
            self.fill(&mut buffer)?;
            accept(&buffer)?;
            count -= buffer.len() as u64;
        }
        Ok(())
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), OutputError> {
        self.consume(buffer.len() as u64)?;
        self.source.read_exact(buffer).map_err(explain_read_error)
    }

    /// Accounts for `count` bytes that are about to be read.
    fn consume(&mut self, count: u64) -> Result<(), OutputError> {
        let remaining = self.remaining.checked_sub(count);
        self.remaining = remaining.ok_or_else(|| mismatch("an entry extends beyond the end of the archive"))?;
        Ok(())
    }
}

struct Header([u8; BLOCK_BYTES]);

impl Header {
    /// Returns the entry's size, if the header describes the regular file `path` and says nothing else.
    fn size_of(&self, path: &str) -> Option<u64> {
        let name = self.text(NAME)?;
        let has_path = match self.text(PREFIX)? {
            "" => name == path,
            prefix => format!("{prefix}/{name}") == path,
        };
        let is_blank = [LINK_NAME, OWNER_NAMES, UNUSED].map(|field| is_zero(self.field(field)));
        let is_unset = [USER_ID, GROUP_ID, TIME, DEVICE_MAJOR, DEVICE_MINOR].map(|field| self.number(field) == Some(0));
        let is_valid = has_path
            && self.field(KIND) == b"0"
            && self.field(MAGIC_AND_VERSION) == b"ustar\x0000"
            && self.number(MODE) == Some(0o644)
            && self.number(CHECKSUM) == Some(self.checksum())
            && is_blank.into_iter().chain(is_unset).all(|holds| holds);
        self.number(SIZE).filter(|_| is_valid)
    }

    /// Returns the sum of the header's bytes, with spaces in place of the checksum.
    fn checksum(&self) -> u64 {
        let counted = |(index, byte): (usize, &u8)| u64::from(if CHECKSUM.contains(&index) { b' ' } else { *byte });
        self.0.iter().enumerate().map(counted).sum()
    }

    /// Reads a field that holds octal digits, followed only by terminators.
    fn number(&self, field: Range<usize>) -> Option<u64> {
        let text = std::str::from_utf8(self.field(field)).ok()?;
        let mut digits = text.trim_end_matches(['\0', ' ']).chars();
        digits.try_fold(0, |number, digit| Some(number * 8 + u64::from(digit.to_digit(8)?)))
    }

    /// Reads a field that holds text. A NUL within the text remains, so that the text equals no valid path.
    fn text(&self, field: Range<usize>) -> Option<&str> {
        Some(std::str::from_utf8(self.field(field)).ok()?.trim_end_matches('\0'))
    }

    fn field(&self, field: Range<usize>) -> &[u8] {
        self.0.get(field).unwrap_or_default()
    }
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().fold(0, |bits, byte| bits | byte) == 0
}

fn explain_read_error(error: io::Error) -> OutputError {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            mismatch("the encrypted file is damaged or incomplete, or belongs to a different run")
        }
        _ => OutputError::Io(error),
    }
}
