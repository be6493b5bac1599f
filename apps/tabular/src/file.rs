//! Reads delimited text files as users save them, detecting the encoding, separator and header row.

use std::{
    borrow::Cow,
    io::{self, BufRead, BufReader, Chain, Cursor, Read},
    mem,
};

use csv::{ByteRecord, ReaderBuilder, Terminator};
use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use strict_input::text::NotText;
use unicode_normalization::{IsNormalized, UnicodeNormalization as _, is_nfc_quick};

use crate::{InvalidTable, Misfits};

/// Number of bytes at the start of a file that are searched for the header row.
const HEADER_SEARCH_BYTES: u64 = 256 << 10;
/// Maximum number of lines before the data, including any title, blank lines and the header row.
const MAX_HEADER_ROWS: usize = 50;
const BUFFER: usize = 64 << 10;
/// Maximum size of a row, in bytes. Must match the message of [`FileError::LongRow`]. Clean rooms reject longer rows.
const MAX_ROW_BYTES: u64 = 4 << 20;

/// Field separators in order of preference. The comma comes last, because it also occurs within text and numbers.
const SEPARATORS: [u8; 4] = [b'\t', b';', b'|', b','];

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    #[error(transparent)]
    Description(#[from] InvalidTable),
    #[error("{0}. If the data is in a spreadsheet or database, export it as CSV")]
    NotText(NotText),
    #[error("the file has no header row. Put the column names on the first line, for example email,day,amount")]
    NoHeader,
    /// The file lacks a column that the description lists.
    #[error(
        "the file has no column {missing:?}. Its columns are {}. Set \"from\" in the table description to the column \
         name used in the file",
        format_column_list(.found)
    )]
    MissingColumn {
        /// The first missing column.
        missing: String,
        /// The columns that the file contains.
        found: Vec<String>,
    },
    /// The file lacks the column that the data owner chose as the person column.
    #[error("the file has no column {chosen:?} to use as the person column. Its columns are {}", format_column_list(.found))]
    UnknownPerson {
        /// The column name that the data owner specified.
        chosen: String,
        /// The columns that the file contains.
        found: Vec<String>,
    },
    /// The header of a described column appears more than once in the file.
    #[error("the file has more than one column named {0:?}. Give each column a unique name")]
    RepeatedColumn(String),
    /// No row in the file identifies a person.
    #[error("no row identifies a person, so this table cannot be used to answer questions. Export the table again")]
    NoRows,
    /// A quotation mark is never closed, so its field would swallow the following rows. Holds the line number of the
    /// quotation mark.
    #[error(
        "line {0} has an unclosed quotation mark. Remove it, or write it twice (\"\") and enclose the whole field in \
         quotation marks"
    )]
    OpenQuote(u64),
    /// A row exceeds the size limit. Holds the row's first line number.
    #[error("the row on line {0} is larger than 4 MB. Export the table with one row per line")]
    LongRow(u64),
    /// Some values do not match the table description.
    #[error("{0}")]
    Misfits(Misfits),
    #[error("{0}")]
    Read(#[source] io::Error),
    /// The converted output cannot be written.
    #[error("{0}")]
    Write(#[source] io::Error),
}

/// Formats a list of column names for an error message, truncating it if it is long.
fn format_column_list(found: &[String]) -> String {
    const MAX_LISTED: usize = 20;
    let mut names: Vec<String> = found.iter().take(MAX_LISTED).map(|name| format!("{name:?}")).collect();
    if found.len() > MAX_LISTED {
        names.push(format!("{} more", found.len() - MAX_LISTED));
    }
    names.join(", ")
}

/// A reader for a file's data rows, created once the separator and header row have been detected.
pub(crate) struct TableFile<R: Read> {
    rows: csv::Reader<RowValidator<Text<R>>>,
    pub(crate) headers: Vec<String>,
    pub(crate) separator: u8,
    record: ByteRecord,
}

/// A file's contents as UTF-8, with every line, including the last, terminated by `\n`.
type Text<R> = Chain<Cursor<Vec<u8>>, Chain<LineEndingNormaliser<BufReader<Utf8Reader<R>>>, &'static [u8]>>;
type Utf8Reader<R> = DecodeReaderBytes<Chain<Cursor<Vec<u8>>, R>, Vec<u8>>;

/// A candidate interpretation of a file: its separator and header row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Layout {
    pub(crate) separator: u8,
    /// Index of the header row among the file's records.
    pub(crate) at: usize,
    pub(crate) headers: Vec<String>,
}

impl<R: Read> TableFile<R> {
    /// Opens a file. `choose` receives the first records as parsed with each candidate separator, and selects the
    /// separator and header row.
    pub(crate) fn open(
        source: R,
        choose: impl FnOnce(&[(u8, Vec<Vec<String>>)]) -> Result<Layout, FileError>,
    ) -> Result<Self, FileError> {
        let mut text = decoding_reader(source)?;
        let mut beginning = Vec::new();
        text.by_ref()
            .take(HEADER_SEARCH_BYTES)
            .read_to_end(&mut beginning)
            .map_err(FileError::Read)?;
        if beginning.contains(&0) {
            return Err(FileError::NotText(NotText::Binary));
        }
        // Excel takes the separator from a first line such as `sep=;`, and other programs write that line for Excel's
        // benefit.
        let named = match beginning.as_slice() {
            [b's', b'e', b'p', b'=', separator, b'\n', ..] => Some(*separator),
            _ => None,
        };
        if named.is_some() {
            // Keep the line break, so that later line numbers stay correct.
            beginning.drain(..5);
        }
        let separators = named.map_or(SEPARATORS.to_vec(), |separator| vec![separator]);
        let first_rows = |separator: u8| {
            let text = RowValidator::new(beginning.as_slice(), separator);
            let rows = builder(separator).from_reader(text).into_byte_records();
            let rows = rows.map_while(Result::ok).filter(has_value).take(MAX_HEADER_ROWS);
            let rows = rows.map(|row| row.iter().map(|field| decode(field).trim().to_owned()).collect());
            (separator, rows.collect::<Vec<Vec<String>>>())
        };
        let readings: Vec<(u8, Vec<Vec<String>>)> = separators.into_iter().map(first_rows).collect();
        let layout = choose(&readings)?;
        let text = Cursor::new(beginning).chain(text.chain(&b"\n"[..]));
        let rows = builder(layout.separator).from_reader(RowValidator::new(text, layout.separator));
        let mut file = Self {
            rows,
            headers: layout.headers,
            separator: layout.separator,
            record: ByteRecord::new(),
        };
        for _ in 0..=layout.at {
            file.next_row()?;
        }
        Ok(file)
    }

    /// Returns the number of decoded bytes read so far.
    pub(crate) fn bytes_read(&self) -> u64 {
        self.rows.position().byte()
    }

    /// Returns the next non-empty row, or `None` at the end of the file.
    pub(crate) fn next_row(&mut self) -> Result<Option<Row<'_>>, FileError> {
        loop {
            let has_more = self.rows.read_byte_record(&mut self.record).map_err(unreadable)?;
            if !has_more {
                return Ok(None);
            }
            if has_value(&self.record) {
                break;
            }
        }
        Ok(Some(Row {
            record: &self.record,
            next_line: self.rows.position().line(),
        }))
    }
}

/// Converts a CSV reader error into a [`FileError`].
fn unreadable(why: csv::Error) -> FileError {
    match why.into_kind() {
        csv::ErrorKind::Io(why) => why.downcast().unwrap_or_else(FileError::Read),
        why => FileError::Read(io::Error::other(format!("{why:?}"))),
    }
}

fn has_value(record: &ByteRecord) -> bool {
    !record.as_slice().trim_ascii().is_empty()
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Row<'a> {
    record: &'a ByteRecord,
    next_line: u64,
}

impl<'a> Row<'a> {
    /// Returns the field at index `at`, or `None` if the row is too short.
    pub(crate) fn field(&self, at: usize) -> Option<&'a [u8]> {
        self.record.get(at)
    }

    /// Returns whether the row has a non-empty field beyond the first `columns` fields.
    pub(crate) fn has_extra_fields(&self, columns: usize) -> bool {
        self.record.len() > columns
            && self
                .record
                .iter()
                .skip(columns)
                .any(|field| !field.trim_ascii().is_empty())
    }

    /// Returns the line number on which the row starts.
    pub(crate) fn line(&self) -> u64 {
        let within = self.record.as_slice().iter().filter(|byte| **byte == b'\n').count();
        self.next_line.saturating_sub(1 + within as u64)
    }
}

/// Decodes a field as UTF-8, falling back to Windows-1252. The fallback is a guess, so callers should check the result
/// against the expected values. The text is normalised to NFC, because some systems write an accented letter as two
/// characters.
pub(crate) fn decode(field: &[u8]) -> Cow<'_, str> {
    let text = match std::str::from_utf8(field) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => WINDOWS_1252.decode_without_bom_handling(field).0,
    };
    if is_nfc_quick(text.chars()) == IsNormalized::Yes {
        text
    } else {
        text.nfc().collect::<String>().into()
    }
}

fn builder(separator: u8) -> ReaderBuilder {
    let mut builder = ReaderBuilder::new();
    builder
        .has_headers(false)
        .flexible(true)
        .terminator(Terminator::Any(b'\n'))
        .delimiter(separator)
        .buffer_capacity(BUFFER);
    builder
}

/// A reader that strips whitespace at the start of each field, where it would hide an opening quotation mark. Fails if
/// a row contains an unclosed quotation mark or exceeds the size limit.
struct RowValidator<R> {
    text: R,
    separator: u8,
    at: FieldState,
    /// Current line number, starting at 1.
    line: u64,
    /// The line on which the current row, or the currently open quotation mark, starts.
    first_line: u64,
    /// Number of bytes in the current row so far.
    length: u64,
    /// The error that stopped reading, if any.
    fault: Option<FileError>,
}

/// The parser's state within a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FieldState {
    FieldStart,
    Field,
    Quoted,
    /// After a quotation mark that either closes the field or is the first half of an escaped quote (`""`).
    AfterMark,
}

impl<R> RowValidator<R> {
    fn new(text: R, separator: u8) -> Self {
        Self {
            text,
            separator,
            at: FieldState::FieldStart,
            line: 1,
            first_line: 1,
            length: 0,
            fault: None,
        }
    }

    fn follow(&mut self, byte: u8) -> Result<(), FileError> {
        let ends_line = byte == b'\n';
        self.at = match (self.at, byte) {
            (FieldState::FieldStart, b'"') => {
                self.first_line = self.line;
                FieldState::Quoted
            }
            (FieldState::Quoted, b'"') => FieldState::AfterMark,
            (FieldState::Quoted, _) | (FieldState::AfterMark, b'"') => FieldState::Quoted,
            _ if ends_line || byte == self.separator => FieldState::FieldStart,
            // Text after a closing quote is an error only if the quote spanned several lines. Within one line, as in
            // `"Ann" Birch`, it is harmless.
            (FieldState::AfterMark, _) if self.line > self.first_line => {
                return Err(FileError::OpenQuote(self.first_line));
            }
            _ => FieldState::Field,
        };
        self.line += u64::from(ends_line);
        if ends_line && self.at == FieldState::FieldStart {
            self.length = 0;
            self.first_line = self.line;
        }
        self.length += 1;
        match self.at {
            _ if self.length <= MAX_ROW_BYTES => Ok(()),
            FieldState::Quoted => Err(FileError::OpenQuote(self.first_line)),
            _ => Err(FileError::LongRow(self.first_line)),
        }
    }
}

impl<R: Read> Read for RowValidator<R> {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let mut kept = 0;
        while kept == 0 {
            if let Some(fault) = self.fault.take() {
                return Err(io::Error::other(fault));
            }
            let read = self.text.read(target)?;
            if read == 0 {
                let is_whole = target.is_empty() || self.at != FieldState::Quoted;
                self.fault = (!is_whole).then_some(FileError::OpenQuote(self.first_line));
                if is_whole {
                    break;
                }
            }
            for next in 0..read {
                let byte = target.get(next).copied().unwrap_or_default();
                if byte == b' ' && self.at == FieldState::FieldStart {
                    continue;
                }
                if let Err(fault) = self.follow(byte) {
                    self.fault = Some(fault);
                    break;
                }
                if let Some(place) = target.get_mut(kept) {
                    *place = byte;
                }
                kept += 1;
            }
        }
        Ok(kept)
    }
}

/// Wraps `source` in a reader that decodes UTF-16, strips the byte order mark and normalises line endings.
fn decoding_reader<R: Read>(mut source: R) -> Result<LineEndingNormaliser<BufReader<Utf8Reader<R>>>, FileError> {
    let mut first = Vec::new();
    source
        .by_ref()
        .take(8)
        .read_to_end(&mut first)
        .map_err(FileError::Read)?;
    if let Err(why @ NotText::Document(_)) = strict_input::text::decode(first.clone()) {
        return Err(FileError::NotText(why));
    }
    let encoding: Option<&'static Encoding> = match first.as_slice() {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => Some(UTF_16LE),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => Some(UTF_16BE),
        _ => None,
    };
    let text = DecodeReaderBytesBuilder::new()
        .encoding(encoding)
        .utf8_passthru(true)
        .strip_bom(true)
        .build_with_buffer(Cursor::new(first).chain(source), vec![0; BUFFER])
        .map_err(FileError::Read)?;
    Ok(LineEndingNormaliser {
        source: BufReader::with_capacity(BUFFER, text),
        is_after_return: false,
    })
}

/// A reader that converts Windows (CR LF) and classic Mac OS (CR) line endings to `\n`. Spreadsheet programs still
/// offer both.
struct LineEndingNormaliser<R> {
    source: R,
    is_after_return: bool,
}

impl<R: BufRead> Read for LineEndingNormaliser<R> {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let room = target.len();
        loop {
            let available = self.source.fill_buf()?;
            let read = available.len().min(room);
            if read == 0 {
                return Ok(0);
            }
            let mut free = target.iter_mut();
            for &byte in available.iter().take(read) {
                let ends_return = mem::replace(&mut self.is_after_return, byte == b'\r') && byte == b'\n';
                if ends_return {
                    continue;
                }
                if let Some(place) = free.next() {
                    *place = if byte == b'\r' { b'\n' } else { byte };
                }
            }
            let written = room - free.len();
            self.source.consume(read);
            if written > 0 {
                return Ok(written);
            }
        }
    }
}
