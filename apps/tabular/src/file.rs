//! Reads the rows of a data file through one interface, whether it is delimited text, a workbook or Parquet.

mod delimited;
mod error;
mod gzip;
mod layout;
mod notes;
mod parquet;
mod record;
mod source;
mod workbook;
mod worker;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use csv::ByteRecord;

use self::{
    delimited::{DelimitedText, Records},
    layout::{MAX_HEADER_ROWS, Reading, header_candidate},
    record::{CellKind, Record},
    source::Content,
    worker::Worker,
};
pub use self::{
    error::{FileError, FileFormat},
    notes::{CellChange, FileNote},
    source::Source,
};
pub(crate) use self::{
    layout::{Layout, find_header, positions},
    record::decode,
};

/// The separator that stands in for formats without one. It implies a decimal point, with which typed numbers are
/// written.
const TYPED_SEPARATOR: u8 = b',';

/// A reader for a file's data rows, created once the header row has been detected.
pub(crate) struct TableFile<'a> {
    rows: RowSource<'a>,
    pub(crate) headers: Vec<String>,
    pub(crate) separator: u8,
    /// The sheet that is read, if a workbook offers a choice.
    pub(crate) sheet: Option<String>,
    record: Record,
    bytes_read: u64,
    /// The columns in which typed numbers are written with a decimal comma.
    comma_columns: BTreeSet<usize>,
    /// Notes about the file as a whole.
    notes: Vec<FileNote>,
    /// The number of changed cells, by column index.
    changes: BTreeMap<(usize, CellChange), u64>,
    repeated_headers: u64,
    /// Whether any row of a text file has no more fields than the header row.
    has_regular_rows: bool,
    /// The number of rows with empty fields beyond the header row, and the line of the first.
    padded_rows: Option<(u64, u64)>,
    /// The number of apparent rows within quoted values, and the line of the first row with such a value.
    quoted_rows: Option<(u64, u64)>,
}

enum RowSource<'a> {
    Text(Box<Records<'a>>),
    /// A workbook or Parquet file, and the rows that have already been read in search of the header row.
    Typed(Worker<'a>, VecDeque<Record>),
}

impl<'a> TableFile<'a> {
    /// Opens a file. `choose` receives the first records as parsed with each candidate separator, and selects the
    /// separator and header row.
    pub(crate) fn open(
        source: Source<'a>,
        choose: impl FnOnce(&[Reading]) -> Result<Layout, FileError>,
    ) -> Result<Self, FileError> {
        let encoding = source.encoding()?;
        let sheet = source.sheet.clone();
        let (mut worker, searched_rows) = match source.into_content()? {
            Content::Text(text) => {
                let mut text = DelimitedText::open(text, encoding)?;
                let layout = choose(&text.readings()?)?;
                let notes = Vec::from_iter(text.note.take());
                let records = Box::new(text.into_records(layout.separator));
                return Self::new(RowSource::Text(records), layout, notes);
            }
            Content::Workbook(bytes) => {
                let read = move |rows: &mut _| workbook::read(&bytes, sheet.as_deref(), rows);
                (Worker::start(FileFormat::Workbook, None, read)?, MAX_HEADER_ROWS)
            }
            Content::Parquet(data, progress) => {
                let read = move |rows: &mut _| parquet::read(data, rows);
                (Worker::start(FileFormat::Parquet, progress, read)?, 1)
            }
        };
        let mut first = VecDeque::new();
        while first.len() < searched_rows
            && let Some(record) = worker.next_record()?
        {
            first.push_back(record);
        }
        let mut rows: Vec<Vec<String>> = first.iter().map(header_candidate).collect::<Result<_, _>>()?;
        // A workbook omits the empty cells at the end of a row.
        let width = rows.iter().map(Vec::len).max().unwrap_or_default();
        for row in &mut rows {
            row.resize(width, String::new());
        }
        let layout = choose(&[(TYPED_SEPARATOR, rows)])?;
        let notes = Vec::from_iter(worker.note.take());
        Self::new(RowSource::Typed(worker, first), layout, notes)
    }

    fn new(rows: RowSource<'a>, layout: Layout, notes: Vec<FileNote>) -> Result<Self, FileError> {
        let mut file = Self {
            rows,
            headers: layout.headers,
            separator: layout.separator,
            sheet: notes.iter().find_map(FileNote::chosen_sheet),
            record: Record::default(),
            bytes_read: 0,
            comma_columns: BTreeSet::new(),
            notes,
            changes: BTreeMap::new(),
            repeated_headers: 0,
            has_regular_rows: false,
            padded_rows: None,
            quoted_rows: None,
        };
        for _ in 0..=layout.at {
            file.read_record()?;
        }
        if layout.at > 0 {
            let rows = layout.at as u64;
            let line = file.record.line;
            file.notes.push(FileNote::AboveHeader { rows, line });
        }
        file.count_encoding_problems();
        Ok(file)
    }

    /// Writes the typed numbers of column `at` with a decimal comma, so that a description that was made for a text
    /// file reads them correctly.
    pub(crate) fn use_decimal_comma(&mut self, at: usize) {
        self.comma_columns.insert(at);
    }

    /// Returns the approximate size of the rows read so far, as text.
    pub(crate) fn bytes_read(&self) -> u64 {
        self.bytes_read
    }

    /// Returns the next non-empty row, or `None` at the end of the file.
    pub(crate) fn next_row(&mut self) -> Result<Option<Row<'_>>, FileError> {
        loop {
            if !self.read_record()? {
                return Ok(None);
            }
            if !self.is_header_copy() {
                break;
            }
            self.repeated_headers += 1;
        }
        self.count_encoding_problems();
        if matches!(self.rows, RowSource::Text(_)) {
            self.count_doubtful_rows();
        }
        self.rewrite_cells();
        Ok(Some(Row {
            record: &self.record,
            is_typed: matches!(self.rows, RowSource::Typed(..)),
        }))
    }

    /// Returns what the data owner must know about how the rows so far were read. `is_used` selects the relevant
    /// columns by index.
    pub(crate) fn notes(&self, is_used: impl Fn(usize) -> bool) -> Vec<FileNote> {
        let mut notes = self.notes.clone();
        if self.repeated_headers > 0 {
            let rows = self.repeated_headers;
            notes.push(FileNote::RepeatedHeaders { rows });
        }
        // Some programs end every row with a separator, which is harmless.
        let padded = self.padded_rows.filter(|_| self.has_regular_rows);
        notes.extend(padded.map(|(rows, line)| FileNote::ExtraSeparators { rows, line }));
        notes.extend(self.quoted_rows.map(|(rows, line)| FileNote::QuotedRows { rows, line }));
        let changes = self.changes.iter().filter(|((at, _), _)| is_used(*at));
        notes.extend(changes.filter_map(|(&(at, change), &cells)| {
            let column = self.headers.get(at)?.clone();
            Some(FileNote::Cells { column, change, cells })
        }));
        notes
    }

    /// Reads the next non-empty record, and returns `false` at the end of the file.
    fn read_record(&mut self) -> Result<bool, FileError> {
        match &mut self.rows {
            RowSource::Text(records) => loop {
                if !records.read(&mut self.record)? {
                    return Ok(false);
                }
                if self.record.has_value() {
                    break;
                }
            },
            RowSource::Typed(worker, first) => {
                let next = first
                    .pop_front()
                    .map_or_else(|| worker.next_record(), |record| Ok(Some(record)));
                let Some(record) = next? else { return Ok(false) };
                self.record = record;
            }
        }
        self.bytes_read += self.record.size().max(self.headers.len() as u64);
        Ok(true)
    }

    /// Returns whether the current record repeats the header row, as happens when files are concatenated.
    fn is_header_copy(&self) -> bool {
        let fields = &self.record.fields;
        let is_same = |(field, header): (&[u8], &String)| {
            let field = field.strip_prefix("\u{feff}".as_bytes()).unwrap_or(field);
            if field.is_ascii() {
                field.trim_ascii() == header.as_bytes()
            } else {
                decode(field).trim() == header
            }
        };
        fields.len() == self.headers.len() && fields.iter().zip(&self.headers).all(is_same)
    }

    /// Counts the signs that a separator or quotation mark in a text file was meant as part of a value.
    fn count_doubtful_rows(&mut self) {
        let record = &self.record;
        let columns = self.headers.len();
        let row = Row {
            record,
            is_typed: false,
        };
        if record.fields.len() <= columns {
            self.has_regular_rows = true;
        } else if !row.has_extra_fields(columns) {
            self.padded_rows.get_or_insert((0, record.line)).0 += 1;
        }
        if columns < 2 || !record.fields.as_slice().contains(&b'\n') {
            return;
        }
        // Two stray quotation marks in one column enclose a whole row's separators for each line break.
        for field in &record.fields {
            let count = |wanted: u8| field.split(|byte| *byte == wanted).count() - 1;
            let lines = count(b'\n');
            if lines > 0 && count(self.separator) == lines * (columns - 1) {
                self.quoted_rows.get_or_insert((0, record.line)).0 += lines as u64;
            }
        }
    }

    fn count_encoding_problems(&mut self) {
        if self.record.fields.as_slice().is_ascii() {
            return;
        }
        for (at, field) in self.record.fields.iter().enumerate().take(self.headers.len()) {
            let change = match std::str::from_utf8(field) {
                Err(_) => CellChange::AssumedEncoding,
                Ok(text) if text.contains(char::REPLACEMENT_CHARACTER) => CellChange::Undecodable,
                Ok(_) => continue,
            };
            *self.changes.entry((at, change)).or_default() += 1;
        }
    }

    /// Replaces line breaks, empties cells without a usable value and applies the decimal comma.
    fn rewrite_cells(&mut self) {
        let Record { fields, kinds, .. } = &mut self.record;
        let is_kept = |kind: &CellKind| match kind {
            CellKind::Text => true,
            CellKind::Number => self.comma_columns.is_empty(),
            CellKind::Unusable(_) => false,
        };
        if kinds.iter().all(is_kept) && !fields.as_slice().contains(&b'\n') {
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
                    count(*change);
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

#[derive(Debug, Clone, Copy)]
pub(crate) struct Row<'a> {
    record: &'a Record,
    /// Whether the format fixes each cell's column. Such a row cannot be too short or too long.
    is_typed: bool,
}

impl<'a> Row<'a> {
    /// Returns the field at index `at`, or `None` if the row is too short.
    pub(crate) fn field(&self, at: usize) -> Option<&'a [u8]> {
        self.record.fields.get(at).or(self.is_typed.then_some(&[]))
    }

    /// Returns whether the row has a non-empty field beyond the first `columns` fields.
    pub(crate) fn has_extra_fields(&self, columns: usize) -> bool {
        let fields = &self.record.fields;
        let mut extra = fields.iter().skip(columns);
        !self.is_typed && fields.len() > columns && extra.any(|field| !field.trim_ascii().is_empty())
    }

    /// Returns the line on which the row starts, or the row number in a workbook or Parquet file.
    pub(crate) fn line(&self) -> u64 {
        self.record.line
    }
}
