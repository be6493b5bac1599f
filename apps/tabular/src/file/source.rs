//! The origin of a data file, and the detection of its format from its first bytes.

use std::{
    fs::File,
    io::{self, Cursor, Read},
    os::unix::fs::FileExt as _,
    sync::Arc,
};

use bytes::Bytes;
use encoding_rs::Encoding;
use flate2::Crc;

use super::{
    error::{FileError, FileFormat},
    folder::PartFolder,
    gzip::GzipReader,
    hidden::HiddenChoice,
};
use crate::{Table, encoding::find_encoding};

/// Maximum size of a file that is held in memory. Workbooks and Parquet files keep their index at the end, and copying
/// a stream to a temporary file would leave personal data on the disk.
const MAX_BUFFERED_BYTES: u64 = 256 << 20;
/// Number of bytes that identify a format.
const MAGIC_BYTES: u64 = 8;

/// A function that receives the number of bytes read since its last call. It stops the reading by returning an error.
pub(super) type Progress<'a> = Box<dyn FnMut(usize) -> io::Result<()> + 'a>;

/// A data file to read. Any reader converts into a source.
#[derive(derive_more::Debug)]
#[debug("Source {{ .. }}")]
pub struct Source<'a> {
    input: Input<'a>,
    pub(super) progress: Option<Progress<'a>>,
    pub(crate) sheet: Option<String>,
    pub(crate) encoding: Option<String>,
    pub(crate) is_encoding_guessed: bool,
    pub(super) has_quotes: bool,
    pub(super) hidden: Option<HiddenChoice>,
    /// Receives the bytes of a stream as they are read. Only an [exact](Self::exact) source has one.
    pub(super) checksum: Option<&'a mut Crc>,
}

enum Input<'a> {
    Stream(Box<dyn Read + 'a>),
    File(File),
    Folder(Arc<PartFolder>),
}

/// A file's content, by format.
pub(super) enum Content<'a> {
    Text(Box<dyn Read + 'a>),
    Workbook(Bytes),
    Parquet(RandomAccess, Option<Progress<'a>>),
}

impl<'a, R: Read + 'a> From<R> for Source<'a> {
    fn from(reader: R) -> Self {
        Self::new(Input::Stream(Box::new(reader)))
    }
}

impl<'a> Source<'a> {
    fn new(input: Input<'a>) -> Self {
        Self {
            input,
            progress: None,
            sheet: None,
            encoding: None,
            is_encoding_guessed: false,
            has_quotes: true,
            hidden: None,
            checksum: None,
        }
    }

    /// Creates a source that reads a Parquet file in place, so that the file can have any size.
    pub fn file(file: File) -> Self {
        Self::new(Input::File(file))
    }

    /// Creates a source that reads the parts of a folder as one table.
    pub fn folder(folder: PartFolder) -> Self {
        Self::new(Input::Folder(Arc::new(folder)))
    }

    /// Returns the size of a regular file or of a folder's parts, in bytes.
    pub fn size(&self) -> Option<u64> {
        match &self.input {
            Input::Stream(_) => None,
            Input::File(file) => file.metadata().ok().filter(|found| found.is_file()).map(|found| found.len()),
            Input::Folder(folder) => Some(folder.size()),
        }
    }

    /// Calls `progress` with the size of each piece that is read. An error from `progress` stops the reading.
    #[must_use]
    pub fn on_progress(mut self, progress: impl FnMut(usize) -> io::Result<()> + 'a) -> Self {
        self.progress = Some(Box::new(progress));
        self
    }

    /// Chooses the sheet of a workbook. Other formats ignore the choice.
    #[must_use]
    pub fn with_sheet(mut self, sheet: Option<String>) -> Self {
        self.sheet = sheet;
        self
    }

    /// Chooses the character encoding of a text file, by its name in the WHATWG Encoding Standard. Other formats ignore
    /// the choice, and `None` keeps any earlier one.
    #[must_use]
    pub fn with_encoding(mut self, encoding: Option<String>) -> Self {
        self.encoding = encoding.or(self.encoding.take());
        self
    }

    /// Says whether the encoding is only a guess, on which a conversion does not let a person's ID depend.
    #[must_use]
    pub fn with_guessed_encoding(mut self, is_guessed: bool) -> Self {
        self.is_encoding_guessed = is_guessed;
        self
    }

    /// Chooses whether quotation marks can enclose the fields of a text file. Otherwise they are ordinary characters.
    #[must_use]
    pub fn with_quotes(mut self, has_quotes: bool) -> Self {
        self.has_quotes = has_quotes;
        self
    }

    /// Decides about a workbook's hidden rows and columns, which are otherwise an error. Other formats ignore the choice.
    #[must_use]
    pub fn with_hidden(mut self, hidden: Option<HiddenChoice>) -> Self {
        self.hidden = hidden;
        self
    }

    /// Makes cells keep all their digits, padding and line breaks, and adds the bytes of a stream to `checksum`.
    pub(crate) fn exact(mut self, checksum: &'a mut Crc) -> Self {
        self.checksum = Some(checksum);
        self
    }

    /// Applies the sheet and encoding of a description.
    pub(crate) fn described_by(self, table: &Table) -> Self {
        self.with_sheet(table.sheet.clone()).with_encoding(table.encoding.clone())
    }

    pub(crate) fn as_folder(&self) -> Option<Arc<PartFolder>> {
        match &self.input {
            Input::Folder(folder) => Some(Arc::clone(folder)),
            Input::Stream(_) | Input::File(_) => None,
        }
    }

    pub(super) fn encoding(&self) -> Result<Option<&'static Encoding>, FileError> {
        Ok(self.encoding.as_deref().map(find_encoding).transpose()?)
    }

    /// Returns the bytes as they are stored, or `None` for a folder.
    pub(super) fn into_stream(self) -> Option<Box<dyn Read + 'a>> {
        match self.input {
            Input::Stream(stream) => Some(stream),
            Input::File(file) => Some(Box::new(file)),
            Input::Folder(_) => None,
        }
    }

    /// Returns whether the source starts like a Parquet file, possibly within a gzip file.
    pub(crate) fn starts_like_parquet(self) -> Result<bool, FileError> {
        let Some(stream) = self.into_stream() else { return Ok(false) };
        Ok(expand(stream)?.0 == Some(FileFormat::Parquet))
    }

    pub(super) fn into_content(self) -> Result<Content<'a>, FileError> {
        let stream: Box<dyn Read + 'a> = match self.input {
            Input::Stream(stream) => stream,
            Input::Folder(_) => return Err(FileError::Read(io::ErrorKind::IsADirectory.into())),
            Input::File(file) => {
                let mut magic = [0; 8];
                // A pipe cannot be read at an offset, and is then treated like any other stream.
                let format = file.read_exact_at(&mut magic, 0).ok().and_then(|()| detect(&magic));
                let length = file.metadata().map_err(FileError::Read)?.len();
                match format {
                    Some(FileFormat::Parquet) => {
                        return Ok(Content::Parquet(RandomAccess::File(Arc::new(file), length), self.progress));
                    }
                    Some(format @ FileFormat::Workbook) if length > MAX_BUFFERED_BYTES => {
                        return Err(FileError::TooLarge(format, MAX_BUFFERED_BYTES >> 20));
                    }
                    _ => Box::new(file),
                }
            }
        };
        let observed = ObservedReader { stream, progress: self.progress, checksum: self.checksum };
        let (format, stream) = expand(Box::new(observed))?;
        Ok(match format {
            Some(format @ FileFormat::Workbook) => Content::Workbook(buffer(stream, format)?),
            Some(format @ FileFormat::Parquet) => Content::Parquet(RandomAccess::Memory(buffer(stream, format)?), None),
            Some(FileFormat::Gzip) | None => Content::Text(stream),
        })
    }
}

/// Removes any gzip compression, and returns the format of the content.
fn expand<'a>(stream: Box<dyn Read + 'a>) -> Result<(Option<FileFormat>, Box<dyn Read + 'a>), FileError> {
    let (mut magic, mut stream) = peek(stream, MAGIC_BYTES)?;
    if detect(&magic) == Some(FileFormat::Gzip) {
        (magic, stream) = peek(Box::new(GzipReader::new(stream)), MAGIC_BYTES)?;
    }
    Ok((detect(&magic), stream))
}

fn detect(magic: &[u8]) -> Option<FileFormat> {
    match magic {
        [0x1f, 0x8b, ..] => Some(FileFormat::Gzip),
        [b'P', b'K', 3, 4, ..] => Some(FileFormat::Workbook),
        // A text file can start with a column called PAR1, but does not continue with a control character.
        [b'P', b'A', b'R', b'1', next, ..] if next.is_ascii_control() && !next.is_ascii_whitespace() => {
            Some(FileFormat::Parquet)
        }
        _ => None,
    }
}

/// Returns up to `length` bytes from the start of a stream, and a reader for the whole stream.
pub(super) fn peek<'a>(
    mut stream: Box<dyn Read + 'a>,
    length: u64,
) -> Result<(Vec<u8>, Box<dyn Read + 'a>), FileError> {
    let mut start = Vec::new();
    let read = stream.by_ref().take(length).read_to_end(&mut start);
    read.map_err(FileError::from_read)?;
    Ok((start.clone(), Box::new(Cursor::new(start).chain(stream))))
}

fn buffer(stream: impl Read, format: FileFormat) -> Result<Bytes, FileError> {
    let mut bytes = Vec::new();
    let read = stream.take(MAX_BUFFERED_BYTES + 1).read_to_end(&mut bytes);
    if read.map_err(FileError::from_read)? as u64 > MAX_BUFFERED_BYTES {
        return Err(FileError::TooLarge(format, MAX_BUFFERED_BYTES >> 20));
    }
    Ok(bytes.into())
}

struct ObservedReader<'a> {
    stream: Box<dyn Read + 'a>,
    progress: Option<Progress<'a>>,
    checksum: Option<&'a mut Crc>,
}

impl Read for ObservedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.stream.read(buffer)?;
        if let Some(progress) = &mut self.progress {
            progress(read)?;
        }
        if let Some(checksum) = &mut self.checksum {
            checksum.update(buffer.get(..read).unwrap_or_default());
        }
        Ok(read)
    }
}

/// A file that can be read at any offset.
#[derive(Clone)]
pub(super) enum RandomAccess {
    Memory(Bytes),
    /// A file on disk, and its length.
    File(Arc<File>, u64),
}

impl RandomAccess {
    pub(super) fn length(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::File(_, length) => *length,
        }
    }

    /// Returns `length` bytes from offset `start`, or fewer if the file ends before them.
    pub(super) fn read(&self, start: u64, length: usize) -> io::Result<Bytes> {
        let available = self.length().saturating_sub(start);
        let length = usize::try_from(available).map_or(length, |available| available.min(length));
        match self {
            Self::Memory(bytes) => {
                let start = usize::try_from(start).map_or(bytes.len(), |start| start.min(bytes.len()));
                Ok(bytes.slice(start..start + length))
            }
            Self::File(file, _) => {
                let mut bytes = vec![0; length];
                file.read_exact_at(&mut bytes, start)?;
                Ok(bytes.into())
            }
        }
    }
}
