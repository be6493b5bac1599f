//! Reads the rows of a single file, and counts what is changed or doubtful in them.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    sync::Arc,
};

use csv::ByteRecord;

use super::{
    delimited::{DelimitedText, Records},
    error::{FileError, FileFormat},
    hidden::{HiddenCells, HiddenChoice},
    layout::{Layout, MAX_HEADER_ROWS, Reading, header_candidate},
    notes::{CellChange, FileNote},
    record::{CellKind, Record, decode, is_composed},
    schema::{ColumnType, DescribedColumns},
    source::{Content, Source},
    worker::{Preamble, Worker},
};

/// The separator that stands in for formats without one. It implies a decimal point, with which typed numbers are
/// written.
const TYPED_SEPARATOR: u8 = b',';

/// A reader for a file's data rows, created once the header row has been detected.
pub(crate) struct FileReader<'a> {
    rows: RowSource<'a>,
    pub(crate) headers: Vec<String>,
    pub(crate) separator: u8,
    /// `None` for delimited text.
    pub(crate) format: Option<FileFormat>,
    /// The type of each column of a Parquet file.
    pub(super) types: Vec<ColumnType>,
    pub(crate) record: Record,
    /// The approximate size of the rows read so far as text, including the earlier parts of a folder.
    pub(crate) bytes_read: u64,
    /// The number of lines in the earlier parts of a folder, which is added to every line number.
    line_offset: u64,
    /// The line of the latest non-empty record.
    pub(super) last_line: u64,
    /// The columns in which typed numbers are written with a decimal comma.
    pub(super) comma_columns: BTreeSet<usize>,
    /// Notes about the file as a whole.
    notes: Vec<FileNote>,
    /// The number of changed cells, by column index.
    changes: BTreeMap<(usize, CellChange), u64>,
    pub(crate) repeated_headers: u64,
    /// Whether any row of a text file has no more fields than the header row.
    has_regular_rows: bool,
    /// The number of rows with empty fields beyond the header row, and the line of the first.
    padded_rows: Option<(u64, u64)>,
    /// The number of apparent rows within quoted values, and the line of the first row with such a value.
    quoted_rows: Option<(u64, u64)>,
    /// The column and line of the first quoted value that consists of rows.
    swallowed_rows: Option<(usize, u64)>,
    /// Whether other values have line breaks, which shows that the file's writer quotes on purpose.
    has_multiline_values: bool,
    /// Whether a quoted value has a whole row between its first and last line, which an address hardly does.
    pub(super) has_swallowed_whole_row: bool,
    is_exact: bool,
    /// Whether a record without a value is a row, as `""` is in a file with one column.
    keeps_empty_rows: bool,
    /// The number of blank lines and rows without values that have been skipped below the header row.
    pub(crate) empty_rows: u64,
}

enum RowSource<'a, Text = Box<Records<'a>>> {
    Text(Text),
    /// A workbook or Parquet file, and the rows that have already been read in search of the header row.
    Typed(Worker<'a>, VecDeque<Record>),
}

/// A file whose header row has not been chosen yet.
pub(crate) struct FileStart<'a> {
    rows: RowSource<'a, DelimitedText<'a>>,
    /// `None` for delimited text.
    pub(crate) format: Option<FileFormat>,
    /// The first records as parsed with each candidate separator.
    pub(crate) readings: Vec<Reading>,
    is_exact: bool,
    /// Whether the layout's row is the header row. Otherwise it is the first data row.
    pub(crate) has_header: bool,
    /// Whether backslashes are escapes where the text fits both conventions.
    pub(crate) expects_escapes: bool,
}

impl<'a> FileStart<'a> {
    #[cfg_attr(not(feature = "formats"), expect(unused_variables))]
    pub(crate) fn read(source: Source<'a>, described: Option<Arc<DescribedColumns>>) -> Result<Self, FileError> {
        let encoding = source.encoding()?;
        let sheet = source.sheet.clone();
        let hidden = source.hidden;
        let (is_exact, has_quotes) = (source.checksum.is_some(), source.has_quotes);
        let (mut worker, searched_rows): (Worker<'a>, usize) = match source.into_content()? {
            Content::Text(text) => {
                let text = DelimitedText::open(text, encoding, has_quotes)?;
                return Ok(Self {
                    readings: text.readings()?,
                    rows: RowSource::Text(text),
                    format: None,
                    is_exact,
                    has_header: true,
                    expects_escapes: false,
                });
            }
            #[cfg(not(feature = "formats"))]
            Content::Workbook(_) => Err(crate::Omitted("Excel workbooks"))?,
            #[cfg(not(feature = "formats"))]
            Content::Parquet(..) => Err(crate::Omitted("Parquet files"))?,
            #[cfg(feature = "formats")]
            Content::Workbook(bytes) => {
                let read =
                    move |rows: &mut _| super::workbook::read(bytes.into(), sheet.as_deref(), hidden, is_exact, rows);
                (Worker::start(FileFormat::Workbook, None, read)?, MAX_HEADER_ROWS)
            }
            #[cfg(feature = "formats")]
            Content::Parquet(data, progress) => {
                let read = move |rows: &mut _| super::parquet::read(data, described.as_deref(), rows);
                (Worker::start(FileFormat::Parquet, progress, read)?, 1)
            }
        };
        let mut first = VecDeque::new();
        while first.len() <= searched_rows
            && let Some(record) = worker.next_record()?
        {
            first.push_back(record);
        }
        let rows = first.iter().take(searched_rows).map(header_candidate);
        let mut rows: Vec<Vec<String>> = rows.collect::<Result<_, _>>()?;
        // A workbook omits the empty cells at the end of a row.
        let width = rows.iter().map(Vec::len).max().unwrap_or_default();
        for row in &mut rows {
            row.resize(width, String::new());
        }
        Ok(Self {
            format: Some(worker.format),
            rows: RowSource::Typed(worker, first),
            readings: vec![(TYPED_SEPARATOR, rows)],
            is_exact,
            has_header: true,
            expects_escapes: false,
        })
    }

    /// Returns whether the file certainly has no data rows.
    pub(super) fn is_empty(&self) -> bool {
        match &self.rows {
            RowSource::Text(text) => text.is_empty(),
            RowSource::Typed(_, first) => first.len() < 2,
        }
    }
}

impl<'a> FileReader<'a> {
    /// Skips to the first data row. In a folder, `previous` is the part before this file.
    pub(crate) fn new(
        start: FileStart<'a>,
        layout: Layout,
        previous: Option<&FileReader<'_>>,
    ) -> Result<Self, FileError> {
        let (preamble, rows) = match start.rows {
            RowSource::Text(text) => {
                let mut records = Box::new(text.into_records(layout.separator, start.is_exact));
                let previous = previous.map(|previous| &previous.rows);
                let follows_escapes = matches!(previous, Some(RowSource::Text(previous)) if previous.uses_escapes());
                if start.expects_escapes || follows_escapes {
                    records.expect_escapes();
                }
                (Preamble::default(), RowSource::Text(records))
            }
            RowSource::Typed(mut worker, first) => (mem::take(&mut *worker.preamble), RowSource::Typed(worker, first)),
        };
        let line_offset = previous.map_or(0, |previous| previous.last_line);
        let mut file = Self {
            rows,
            headers: layout.headers,
            separator: layout.separator,
            format: start.format,
            types: preamble.types,
            record: Record::default(),
            bytes_read: previous.map_or(0, |previous| previous.bytes_read),
            line_offset,
            last_line: line_offset,
            comma_columns: BTreeSet::new(),
            notes: preamble.notes,
            changes: BTreeMap::new(),
            repeated_headers: 0,
            has_regular_rows: false,
            padded_rows: None,
            quoted_rows: None,
            swallowed_rows: None,
            has_multiline_values: false,
            has_swallowed_whole_row: false,
            is_exact: start.is_exact,
            keeps_empty_rows: false,
            empty_rows: 0,
        };
        for _ in 0..layout.at + usize::from(start.has_header) {
            file.read_record()?;
        }
        file.empty_rows = 0;
        file.keeps_empty_rows = file.is_exact && file.headers.len() == 1;
        if layout.at > 0 {
            let rows = layout.at as u64;
            let line = file.record.line;
            file.notes.push(FileNote::AboveHeader { rows, line });
        }
        for range in preamble.merged {
            let covered = u64::from(range.end.0.saturating_sub(range.start.0));
            if covered > 0 && u64::from(range.start.0) >= file.record.line {
                *file.changes.entry((range.start.1 as usize, CellChange::Merged)).or_default() += covered;
            }
        }
        file.count_encoding_problems();
        Ok(file)
    }

    /// Reads the next data row into `record`, and returns `false` at the end of the file.
    pub(crate) fn advance(&mut self) -> Result<bool, FileError> {
        loop {
            if !self.read_record()? {
                return Ok(false);
            }
            // In a single column, a value can well equal the column's name.
            let is_value = self.keeps_empty_rows && self.has_regular_rows;
            if is_value || !self.is_header_copy() {
                break;
            }
            self.repeated_headers += 1;
        }
        self.count_encoding_problems();
        if matches!(self.rows, RowSource::Text(_)) {
            self.count_doubtful_rows();
        }
        if !self.is_exact {
            self.rewrite_cells();
        }
        Ok(true)
    }

    /// Returns the column and line of a stray quotation mark that seems to have joined several rows.
    pub(crate) fn swallowed_rows(&self) -> Option<(usize, u64)> {
        self.swallowed_rows.filter(|_| !self.has_multiline_values)
    }

    /// Returns the name of a text file's encoding, unless it is UTF-8 or from a byte order mark.
    pub(crate) fn chosen_encoding(&self) -> Option<&'static str> {
        match &self.rows {
            RowSource::Text(records) => records.chosen_encoding(),
            RowSource::Typed(..) => None,
        }
    }

    /// Returns the number of cells in column `at` that are covered by a merged cell above them.
    pub(crate) fn merged_cells(&self, at: usize) -> u64 {
        self.changes.get(&(at, CellChange::Merged)).copied().unwrap_or_default()
    }

    /// Returns the indices of the hidden columns that the data owner leaves out.
    pub(crate) fn omitted_columns(&self) -> impl Iterator<Item = usize> {
        omitted_cells(&self.notes).into_iter().flat_map(|cells| &cells.columns).map(|at| *at as usize)
    }

    /// Returns what the data owner must know about how the rows so far were read.
    pub(crate) fn notes(&self) -> Vec<FileNote> {
        let mut notes = self.notes.clone();
        if let RowSource::Text(records) = &self.rows {
            notes.extend(records.notes(self.line_offset));
        }
        notes.extend(self.headers.iter().zip(&self.types).filter_map(|(column, kind)| {
            Some(FileNote::Type { reading: kind.reading.clone()?, column: column.clone() })
        }));
        if self.repeated_headers > 0 {
            let rows = self.repeated_headers;
            notes.push(FileNote::RepeatedHeaders { rows });
        }
        // Some programs end every row with a separator, which is harmless.
        let padded = self.padded_rows.filter(|_| self.has_regular_rows);
        notes.extend(padded.map(|(rows, line)| FileNote::ExtraSeparators { rows, line }));
        notes.extend(self.quoted_rows.map(|(rows, line)| FileNote::QuotedRows { rows, line }));
        notes.extend(self.changes.iter().filter_map(|(&(at, change), &cells)| {
            let column = self.headers.get(at)?.clone();
            Some(FileNote::Cells { column, change, cells })
        }));
        notes
    }

    /// Reads the next non-empty record, and returns `false` at the end of the file.
    fn read_record(&mut self) -> Result<bool, FileError> {
        match &mut self.rows {
            RowSource::Text(records) => loop {
                let next_line = records.next_line();
                if !records.read(&mut self.record)? {
                    return Ok(false);
                }
                self.empty_rows += self.record.line.saturating_sub(next_line);
                if self.keeps_empty_rows || self.record.has_value() {
                    break;
                }
                self.empty_rows += 1;
            },
            RowSource::Typed(worker, first) => {
                let next = first.pop_front().map_or_else(|| worker.next_record(), |record| Ok(Some(record)));
                let Some(record) = next? else { return Ok(false) };
                let omitted = omitted_cells(&self.notes).map(|cells| cells.rows.range(self.record.line as u32..));
                let omitted = omitted.into_iter().flatten().take_while(|row| u64::from(**row) < record.line).count();
                self.empty_rows += record.line.saturating_sub(self.record.line + 1 + omitted as u64);
                worker.recycle(mem::replace(&mut self.record, record));
            }
        }
        self.record.line += self.line_offset;
        self.last_line = self.record.line;
        self.bytes_read += self.record.size().max(self.headers.len() as u64);
        Ok(true)
    }

    /// Returns whether the current record repeats the header row, as happens when files are concatenated.
    fn is_header_copy(&self) -> bool {
        let fields = &self.record.fields;
        let is_same = |(field, header): (&[u8], &String)| {
            let field = field.strip_prefix("\u{feff}".as_bytes()).unwrap_or(field);
            if field.is_ascii() { field.trim_ascii() == header.as_bytes() } else { decode(field).trim() == header }
        };
        let cells = fields.iter().zip(&self.headers).enumerate();
        let mut decoded = cells.filter(|(at, _)| self.record.kinds.get(*at) != Some(&CellKind::Skipped)).peekable();
        fields.len() == self.headers.len() && decoded.peek().is_some() && decoded.all(|(_, cell)| is_same(cell))
    }

    /// Counts the signs that a separator or quotation mark in a text file was meant as part of a value.
    fn count_doubtful_rows(&mut self) {
        let record = &self.record;
        let columns = self.headers.len();
        if record.fields.len() <= columns {
            self.has_regular_rows = true;
        } else if !record.has_extra_fields(columns) {
            self.padded_rows.get_or_insert((0, record.line)).0 += 1;
        }
        if columns < 2 || !has_line_break(&record.fields) {
            return;
        }
        for (at, field) in record.fields.iter().enumerate().filter(|(_, field)| field.contains(&b'\n')) {
            match enclosed_rows(field, self.separator, at, record.fields.len()) {
                Some(rows) => {
                    self.quoted_rows.get_or_insert((0, record.line)).0 += rows;
                    self.has_swallowed_whole_row |= rows > 1;
                    self.swallowed_rows.get_or_insert((at, record.line));
                }
                None => self.has_multiline_values = true,
            }
        }
    }

    fn count_encoding_problems(&mut self) {
        let bytes = self.record.fields.as_slice();
        // Delimited text has been checked to be UTF-8.
        if bytes.is_ascii() || (self.format.is_none() && is_composed(bytes)) {
            return;
        }
        for (at, field) in self.record.fields.iter().enumerate().take(self.headers.len()) {
            if String::from_utf8_lossy(field).contains(char::REPLACEMENT_CHARACTER) {
                *self.changes.entry((at, CellChange::Undecodable)).or_default() += 1;
            }
        }
    }

    /// Replaces line breaks, empties cells without a usable value and applies the decimal comma.
    fn rewrite_cells(&mut self) {
        let Record { fields, kinds, .. } = &mut self.record;
        let is_kept = |kind: &CellKind| match kind {
            CellKind::Text | CellKind::Date { .. } | CellKind::Skipped | CellKind::Null => true,
            CellKind::Number => self.comma_columns.is_empty(),
            CellKind::Unusable(_) => false,
        };
        if kinds.iter().all(is_kept) && !has_line_break(fields) {
            return;
        }
        let mut rewritten = ByteRecord::with_capacity(fields.as_slice().len(), fields.len());
        for (at, field) in fields.iter().enumerate() {
            let mut count = |change| {
                if at < self.headers.len() {
                    *self.changes.entry((at, change)).or_default() += 1;
                }
            };
            match kinds.get(at) {
                Some(CellKind::Unusable(change)) => {
                    // The cells below a merged cell are counted from its range, whether or not they hide a value.
                    count(if *change == CellChange::Merged { CellChange::Hidden } else { *change });
                    rewritten.push_field(b"");
                }
                Some(CellKind::Number) if self.comma_columns.contains(&at) => {
                    let parts: Vec<&[u8]> = field.split(|byte| *byte == b'.').collect();
                    rewritten.push_field(&parts.join(&b','));
                }
                _ if field.trim_ascii().contains(&b'\n') => {
                    count(CellChange::LineBreak);
                    let lines = field.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
                    let lines: Vec<&[u8]> = lines.filter(|line| !line.is_empty()).collect();
                    rewritten.push_field(&lines.join(&b' '));
                }
                _ => rewritten.push_field(field),
            }
        }
        *fields = rewritten;
    }
}

fn has_line_break(fields: &ByteRecord) -> bool {
    memchr::memchr(b'\n', fields.as_slice()).is_some()
}

fn omitted_cells(notes: &[FileNote]) -> Option<&HiddenCells> {
    notes.iter().find_map(|note| match note {
        FileNote::Hidden { cells, choice: HiddenChoice::Omit } => Some(cells),
        _ => None,
    })
}

/// Returns the number of rows that field `at` of a row has swallowed, if its lines look like the text between two stray
/// quotation marks in that column: the end of a row, mostly whole rows, and the start of a row.
fn enclosed_rows(field: &[u8], separator: u8, at: usize, width: usize) -> Option<u64> {
    let count_fields = |line: &[u8]| line.split(|byte| *byte == separator).count();
    let mut lines = field.split(|byte| *byte == b'\n');
    let has_ends = count_fields(lines.next()?) == width - at && count_fields(lines.next_back()?) == at + 1;
    let between = lines.filter(|line| !line.is_empty());
    let rows = between.clone().filter(|line| count_fields(line) == width).count();
    (has_ends && rows * 2 >= between.count()).then_some(rows as u64 + 1)
}
