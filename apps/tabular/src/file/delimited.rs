//! Reads delimited text as users save it, detecting the separator.

mod escapes;
mod validator;

use std::{
    io::{self, BufRead, BufReader, Cursor, Read, Write as _},
    mem,
};

use csv::{ReaderBuilder, Terminator};
use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;
use strict_input::text::NotText;

use self::validator::RowValidator;
use super::{
    error::FileError,
    layout::{MAX_HEADER_ROWS, Reading, header_candidate},
    notes::FileNote,
    record::{MAX_ROW_BYTES, Record},
    source::peek,
};

/// Number of bytes at the start of a file that are searched for the header row.
const HEADER_SEARCH_BYTES: u64 = 256 << 10;
/// Number of lines that the search covers even if they are longer than [`HEADER_SEARCH_BYTES`].
const MIN_SEARCHED_LINES: usize = 4;
const BUFFER: usize = 64 << 10;
/// A file is UTF-8 if it has more than this many of its characters beyond ASCII for each invalid sequence.
const LETTERS_PER_FAULT: usize = 10;

/// Field separators in order of preference. The comma comes last, because it also occurs within text and numbers.
const SEPARATORS: [u8; 4] = [b'\t', b';', b'|', b','];

/// How a file's bytes have been turned into UTF-8.
#[derive(Clone, Copy)]
struct Decoding {
    encoding: &'static Encoding,
    /// Whether the encoding is neither UTF-8 nor from a byte order mark. A replacement character then shows it wrong.
    is_chosen: bool,
}

impl Decoding {
    /// Checks decoded text that starts on `first_line`, and returns the line on which it ends. The decoder passes UTF-8
    /// through unchecked, and replaces what is malformed in any other encoding.
    fn check(self, text: &[u8], first_line: u64) -> Result<u64, FileError> {
        let mut last_line = first_line;
        for (text, line) in text.split(|byte| *byte == b'\n').zip(first_line..) {
            let is_decoded = std::str::from_utf8(text)
                .is_ok_and(|text| !self.is_chosen || !text.contains(char::REPLACEMENT_CHARACTER));
            // A longer line may have been cut within a character, and is refused for its length.
            if !is_decoded && (text.len() as u64) < MAX_ROW_BYTES {
                return Err(FileError::Undecodable { line, encoding: self.encoding.name() });
            }
            last_line = line;
        }
        Ok(last_line)
    }
}

/// A text file whose separator has not been chosen yet.
pub(super) struct DelimitedText<'a> {
    /// The start of the file as UTF-8, with `\n` line endings. `rest` continues it.
    beginning: Vec<u8>,
    rest: Box<dyn Read + 'a>,
    separators: Vec<u8>,
    has_quotes: bool,
    decoding: Decoding,
}

impl<'a> DelimitedText<'a> {
    /// Reads the start of a file, as UTF-8 unless a byte order mark or else `chosen` says otherwise (D229).
    pub(super) fn open(
        source: Box<dyn Read + 'a>,
        chosen: Option<&'static Encoding>,
        has_quotes: bool,
    ) -> Result<Self, FileError> {
        let (first, source) = peek(source, HEADER_SEARCH_BYTES)?;
        if let Err(why @ NotText::Document(_)) = strict_input::text::decode(first.iter().take(8).copied().collect()) {
            return Err(FileError::NotText(why));
        }
        let marked = Encoding::for_bom(&first).map(|(marked, _)| marked);
        let encoding = marked.or(chosen).unwrap_or(UTF_8);
        let is_chosen = marked.is_none() && encoding != UTF_8;
        let decoding = Decoding { encoding, is_chosen };
        let source: Box<dyn Read + 'a> = if is_chosen && encoding.is_ascii_compatible() {
            Box::new(Utf8Guard { source, encoding, pending: Vec::new(), letters: 0, faults: 0 })
        } else {
            source
        };
        let text = DecodeReaderBytesBuilder::new()
            .encoding((encoding != UTF_8).then_some(encoding))
            .utf8_passthru(true)
            .strip_bom(true)
            .build_with_buffer(source, vec![0; BUFFER])
            .map_err(FileError::Read)?;
        let text = LineEndingNormaliser { source: BufReader::with_capacity(BUFFER, text), is_after_return: false };
        let mut rest = BufReader::with_capacity(BUFFER, text);
        let mut beginning = read_beginning(&mut rest).map_err(FileError::from_read)?;
        // Databases let a stray NUL into a value.
        let nuls = memchr::memchr_iter(0, &beginning).count();
        if nuls > 0 && (nuls * 20 > beginning.len() || std::str::from_utf8(&beginning).is_err()) {
            return Err(match beginning.as_slice() {
                // This is how UTF-16 without a byte order mark starts, so the owner needs to hear of `--encoding`.
                [1..=0x7f, 0, ..] if encoding.is_ascii_compatible() => FileError::UnmarkedUtf16("utf-16le"),
                [0, 1..=0x7f, ..] if encoding.is_ascii_compatible() => FileError::UnmarkedUtf16("utf-16be"),
                [1..=0x7f, 0, ..] | [0, 1..=0x7f, ..] => FileError::Undecodable { line: 1, encoding: encoding.name() },
                _ => FileError::NotText(NotText::Binary),
            });
        }
        decoding.check(&beginning, 1)?;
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
        Ok(Self {
            beginning,
            rest: Box::new(rest),
            separators: named.map_or(SEPARATORS.to_vec(), |separator| vec![separator]),
            has_quotes,
            decoding,
        })
    }

    /// Returns the first records as parsed with each candidate separator.
    pub(super) fn readings(&self) -> Result<Vec<Reading>, FileError> {
        let read = |separator: &u8| {
            let mut reader =
                Records::new(Box::new(self.beginning.as_slice()), *separator, self.has_quotes, self.decoding);
            let mut record = Record::default();
            let mut rows = Vec::new();
            while rows.len() < MAX_HEADER_ROWS {
                match reader.read(&mut record) {
                    Ok(true) if record.has_value() => rows.push(header_candidate(&record)?),
                    Ok(true) => {}
                    Err(why @ FileError::LongRow(_)) if rows.is_empty() => return Err(why),
                    // Other errors can be due to the wrong separator. Reading the rows reports the real ones.
                    Ok(false) | Err(_) => break,
                }
            }
            Ok((*separator, rows))
        };
        self.separators.iter().map(read).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.beginning.trim_ascii().is_empty() && (self.beginning.len() as u64) < HEADER_SEARCH_BYTES
    }

    pub(super) fn into_records(self, separator: u8, keeps_padding: bool) -> Records<'a> {
        // Line numbers are only correct if the last line is terminated too.
        let text = Cursor::new(self.beginning).chain(self.rest).chain(&b"\n"[..]);
        let mut records = Records::new(Box::new(text), separator, self.has_quotes, self.decoding);
        records.0.get_mut().keeps_padding = keeps_padding;
        records
    }
}

/// Reads the text that is searched for the header row. The text ends with a whole line, unless that line is too long.
fn read_beginning(text: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut beginning = Vec::new();
    text.by_ref().take(HEADER_SEARCH_BYTES).read_to_end(&mut beginning)?;
    let lines = beginning.split(|byte| *byte == b'\n').count() - 1;
    for _ in 0..MIN_SEARCHED_LINES.saturating_sub(lines).max(1) {
        text.by_ref().take(MAX_ROW_BYTES).read_until(b'\n', &mut beginning)?;
    }
    Ok(beginning)
}

/// A reader that fails at the end of a file that is UTF-8, which another encoding would garble without an error.
struct Utf8Guard<R> {
    source: R,
    encoding: &'static Encoding,
    /// The start of a character that the next read may complete.
    pending: Vec<u8>,
    /// The number of valid characters beyond ASCII.
    letters: usize,
    /// The number of invalid sequences.
    faults: usize,
}

impl<R: Read> Read for Utf8Guard<R> {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(target)?;
        self.pending.extend_from_slice(target.get(..read).unwrap_or_default());
        let mut invalid = 0;
        for chunk in self.pending.utf8_chunks() {
            // A sequence is only a fault once more bytes follow it.
            self.faults += usize::from(invalid > 0);
            self.letters += chunk.valid().chars().filter(|c| !c.is_ascii()).count();
            invalid = chunk.invalid().len();
        }
        self.pending.drain(..self.pending.len() - invalid);
        let faults = self.faults + usize::from(invalid > 0);
        if read == 0 && !target.is_empty() && self.letters > faults.saturating_mul(LETTERS_PER_FAULT) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, FileError::UnexpectedUtf8(self.encoding.name())));
        }
        Ok(read)
    }
}

/// The records of a text file.
pub(super) struct Records<'a>(csv::Reader<RowValidator<Box<dyn Read + 'a>>>, Decoding);

impl<'a> Records<'a> {
    fn new(text: Box<dyn Read + 'a>, separator: u8, has_quotes: bool, decoding: Decoding) -> Self {
        Self(
            builder(separator).quoting(has_quotes).from_reader(RowValidator::new(text, separator, has_quotes)),
            decoding,
        )
    }

    /// Returns whether the next part of a folder should expect backslash escapes.
    pub(super) fn uses_escapes(&self) -> bool {
        self.0.get_ref().has_escapes || self.0.get_ref().expects_escapes
    }

    /// Reads backslashes as escapes where the text fits both conventions.
    pub(super) fn expect_escapes(&mut self) {
        self.0.get_mut().expects_escapes = true;
    }

    /// Returns the name of the encoding, unless it is UTF-8 or from a byte order mark.
    pub(super) fn chosen_encoding(&self) -> Option<&'static str> {
        self.1.is_chosen.then_some(self.1.encoding.name())
    }

    /// Returns the line after the latest record.
    pub(super) fn next_line(&self) -> u64 {
        self.0.position().line()
    }

    /// Returns the notes about quoting, with `offset` added to their line numbers.
    pub(super) fn notes(&self, offset: u64) -> Vec<FileNote> {
        self.0.get_ref().notes(offset).collect()
    }

    /// Reads the next record, and returns `false` at the end of the file.
    pub(super) fn read(&mut self, record: &mut Record) -> Result<bool, FileError> {
        let has_more = self.0.read_byte_record(&mut record.fields).map_err(|why| match why.into_kind() {
            csv::ErrorKind::Io(why) => FileError::from_read(why),
            why => FileError::Read(io::Error::other(format!("{why:?}"))),
        })?;
        let next_line = self.next_line();
        let line_breaks = memchr::memchr_iter(b'\n', record.fields.as_slice()).count();
        record.line = next_line.saturating_sub(1 + line_breaks as u64);
        let is_valid = |field: &[u8]| field.is_ascii() || (!self.1.is_chosen && std::str::from_utf8(field).is_ok());
        if !record.fields.as_slice().is_ascii() && !record.fields.iter().all(is_valid) {
            record.fields.iter().try_fold(record.line, |line, field| self.1.check(field, line))?;
        }
        let quoted = &mut self.0.get_mut().quoted_fields;
        let own = quoted.iter().take_while(|(line, _)| *line < next_line).count();
        record.quoted.clear();
        record.quoted.extend(quoted.drain(..own).map(|(_, at)| at));
        Ok(has_more)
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
            let mut free = &mut *target;
            let mut rest = available.get(..read).unwrap_or_default();
            while !rest.is_empty() {
                if mem::take(&mut self.is_after_return) {
                    rest = rest.strip_prefix(b"\n").unwrap_or(rest);
                }
                let (line, after) = rest.split_at(memchr::memchr(b'\r', rest).unwrap_or(rest.len()));
                free.write_all(line)?;
                rest = after.get(1..).unwrap_or_default();
                if !after.is_empty() {
                    free.write_all(b"\n")?;
                    self.is_after_return = true;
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
