//! Reads the rows of a table through one interface, whether it is delimited text, a workbook, Parquet or a folder of
//! parts.

mod delimited;
mod earlier_reading;
mod error;
mod folder;
mod gzip;
mod hidden;
mod layout;
mod notes;
#[cfg(feature = "formats")]
mod parquet;
mod parts;
mod reader;
mod record;
mod schema;
mod source;
mod storage;
#[cfg(feature = "formats")]
mod workbook;
mod worker;

use std::{
    borrow::Cow,
    collections::{BTreeSet, HashSet},
    sync::Arc,
};

#[cfg(feature = "formats")]
pub(crate) use self::parquet::stored::{Decoded, StoredColumn, StoredFile, StoredKind};
pub use self::{
    earlier_reading::Letters,
    error::{FileError, FileFormat, FolderProblem},
    folder::PartFolder,
    hidden::{HiddenCells, HiddenChoice},
    notes::{CellChange, FileNote, TypeReading},
    source::Source,
};
pub(crate) use self::{
    folder::Part,
    layout::{Layout, Reading, positions, rows_of},
    reader::{FileReader, FileStart},
    record::{CellKind, Record, decode, is_composed, trim},
};
use self::{
    layout::find_header,
    notes::NoteTotals,
    parts::{Parts, Slot},
    schema::{ColumnType, DescribedColumns},
};
use crate::{KeyNote, Misfits, Table, TableWarning};

impl Source<'_> {
    /// Returns the hidden cells about which the data owner must decide before the source can be read.
    pub fn undecided_cells(self) -> Option<HiddenCells> {
        match FileStart::read(self, None) {
            Err(FileError::HiddenCells(cells)) => Some(cells),
            _ => None,
        }
    }

    /// Returns whether the source is a workbook with a value in any hidden sheet, row or column.
    ///
    /// # Errors
    /// Fails if the source cannot be read.
    pub fn has_hidden_values(self) -> Result<bool, FileError> {
        match self.into_content()? {
            #[cfg(feature = "formats")]
            source::Content::Workbook(bytes) => workbook::has_hidden_values(bytes.into()),
            #[cfg(not(feature = "formats"))]
            source::Content::Workbook(_) => Err(crate::Omitted("Excel workbooks").into()),
            _ => Ok(false),
        }
    }
}

/// A reader for a table's data rows, created once the header row has been detected.
pub(crate) struct TableFile<'a> {
    /// The file, or the current part of a folder.
    pub(crate) reader: FileReader<'a>,
    parts: Option<Parts<'a>>,
    /// The headers of the file or the first part, followed by a folder's partition columns.
    pub(crate) headers: Vec<String>,
    /// The column types of a Parquet file or the first part, each with the first time zone that a part records.
    pub(crate) types: Vec<ColumnType>,
    /// The sheet that is read, if a workbook offers a choice.
    pub(crate) sheet: Option<String>,
    slots: Vec<Slot>,
    comma_columns: Vec<usize>,
    /// The notes about a folder and its finished parts.
    notes: NoteTotals,
    /// The swallowed rows of the finished parts.
    swallowed_rows: Option<(String, u64)>,
}

impl<'a> TableFile<'a> {
    /// Opens a table. `choose` receives the first records as parsed with each candidate separator, and selects the
    /// separator and header row.
    pub(crate) fn open(
        source: Source<'a>,
        choose: impl FnOnce(&[Reading]) -> Result<Layout, FileError>,
    ) -> Result<Self, FileError> {
        Self::new(source, None, |readings, _| choose(readings))
    }

    /// Opens a table that must contain the columns of a description. Other columns may be read as empty.
    pub(crate) fn open_described(source: Source<'a>, table: &Table) -> Result<Self, FileError> {
        let described = Arc::new(DescribedColumns::new(table));
        let headers: Vec<&str> = described.headers.iter().map(String::as_str).collect();
        let choose = |readings: &[Reading], partition_columns: &[String]| {
            let found = headers.iter().zip(positions(partition_columns, &headers));
            let stored: Vec<&str> = found.filter_map(|(header, at)| at.is_none().then_some(*header)).collect();
            find_header(readings, if stored.is_empty() { &headers } else { &stored })
        };
        let file = Self::new(source.described_by(table), Some(Arc::clone(&described)), choose)?;
        // A partition column can make a name ambiguous.
        find_header(&[(file.reader.separator, vec![file.headers.clone()])], &headers)?;
        Ok(file)
    }

    fn new(
        source: Source<'a>,
        described: Option<Arc<DescribedColumns>>,
        choose: impl FnOnce(&[Reading], &[String]) -> Result<Layout, FileError>,
    ) -> Result<Self, FileError> {
        let open = |start: FileStart<'a>, partition_columns: &[String]| {
            let layout = choose(&start.readings, partition_columns)?;
            FileReader::new(start, layout, None)
        };
        let (reader, parts) = match source.as_folder() {
            Some(folder) => {
                let mut parts = Parts::new(folder, source, described);
                let start = parts.start_next(0)?.ok_or(FileError::NoRows)?;
                (open(start, parts.partition_columns()).map_err(|why| parts.blame(why))?, Some(parts))
            }
            None => (open(FileStart::read(source, described)?, &[])?, None),
        };
        let mut file = Self {
            headers: reader.headers.clone(),
            types: reader.types.clone(),
            sheet: reader.notes().iter().find_map(FileNote::chosen_sheet),
            slots: (0..reader.headers.len()).map(Slot::Field).collect(),
            comma_columns: Vec::new(),
            notes: NoteTotals::default(),
            swallowed_rows: None,
            reader,
            parts,
        };
        if let Some(parts) = &file.parts {
            file.notes.add(parts.notes(&file.reader.headers));
            file.headers.extend(parts.added_columns(&file.reader.headers));
            file.slots = parts.slots(&file.headers, &file.reader.headers);
        }
        Ok(file)
    }

    /// Writes the typed numbers of column `at` with a decimal comma, so that a description that was made for a text
    /// file reads them correctly.
    pub(crate) fn use_decimal_comma(&mut self, at: usize) {
        self.comma_columns.push(at);
        if let Some(Slot::Field(at)) = self.slots.get(at) {
            self.reader.comma_columns.insert(*at);
        }
    }

    /// Returns the header and line of the first stray quotation mark that seems to have joined several rows.
    pub(crate) fn swallowed_rows(&self) -> Option<(String, u64)> {
        self.swallowed_rows.clone().or_else(|| {
            let (at, line) = self.reader.swallowed_rows().filter(|_| self.reader.has_swallowed_whole_row)?;
            Some((self.reader.headers.get(at).cloned().unwrap_or_default(), line))
        })
    }

    /// Returns the next row, or `None` at the end of the table.
    pub(crate) fn next_row(&mut self) -> Result<Option<Row<'_>>, FileError> {
        let has_row = if self.parts.is_some() { self.advance_in_folder()? } else { self.reader.advance()? };
        let bytes = self.reader.record.fields.as_slice();
        Ok(has_row.then_some(Row {
            record: &self.reader.record,
            utf8: std::str::from_utf8(bytes).ok().filter(|_| is_composed(bytes)).unwrap_or_default(),
            slots: &self.slots,
            width: self.reader.format.is_none().then_some(self.reader.headers.len()),
            chosen_encoding: self.reader.chosen_encoding(),
        }))
    }

    fn advance_in_folder(&mut self) -> Result<bool, FileError> {
        while let Some(parts) = &mut self.parts {
            if self.reader.advance().map_err(|why| parts.blame(why))? {
                for slot in self.slots.iter().skip(self.reader.headers.len()) {
                    if let Slot::Partition(value) = slot {
                        self.reader.bytes_read += value.len() as u64 + 1;
                    }
                }
                return Ok(true);
            }
            let Some(next) = parts.open_next(&self.reader)? else {
                break;
            };
            self.notes.add(self.reader.notes());
            self.slots = parts.slots(&self.headers, &next.headers);
            for (kind, slot) in self.types.iter_mut().zip(&self.slots) {
                if let (None, Slot::Field(at)) = (&kind.time_zone, slot) {
                    kind.time_zone = next.types.get(*at).and_then(|later| later.time_zone.clone());
                }
            }
            self.swallowed_rows = self.swallowed_rows();
            self.reader = next;
            for at in std::mem::take(&mut self.comma_columns) {
                self.use_decimal_comma(at);
            }
        }
        Ok(false)
    }

    /// Returns what the data owner must know about how the rows so far were read. `is_used` selects the relevant
    /// columns by index.
    pub(crate) fn notes(&self, is_used: impl Fn(usize) -> bool) -> Vec<FileNote> {
        let headers = self.headers.iter().enumerate();
        let used: HashSet<&String> = headers.filter_map(|(at, header)| is_used(at).then_some(header)).collect();
        let mut notes = self.notes.clone();
        notes.add(self.reader.notes());
        let is_relevant = |note: &FileNote| match note {
            FileNote::Cells { column, .. } | FileNote::Type { column, .. } => used.contains(column),
            _ => true,
        };
        notes.into_notes().filter(is_relevant).collect()
    }

    /// Traces the line numbers in a folder's report, which run through all parts, back to the parts.
    pub(crate) fn locate(&self, misfits: &mut Misfits, warnings: &mut Vec<TableWarning>) {
        let Some(parts) = &self.parts else { return };
        for misfit in &mut misfits.first {
            if let Some((part, line)) = parts.locate(misfit.line) {
                misfit.part = Some(part);
                misfit.line = line;
            }
        }
        let lines = warnings.iter().filter_map(|warning| match warning {
            TableWarning::InvalidValues { line, .. }
            | TableWarning::InvalidRows { line, .. }
            | TableWarning::Key(
                KeyNote::Totals { line, .. } | KeyNote::Collisions { line, .. } | KeyNote::FrequentKeys { line, .. },
            ) => Some(*line),
            TableWarning::File(note) => note.line(),
            _ => None,
        });
        let lines: BTreeSet<u64> = lines.collect();
        warnings.extend(lines.into_iter().filter_map(|line| {
            let (part, part_line) = parts.locate(line)?;
            Some(TableWarning::File(FileNote::LineInPart { line, part, part_line }))
        }));
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Row<'a> {
    record: &'a Record,
    /// All fields, or nothing unless they are UTF-8 in NFC. One check of the row is much faster than one for each field.
    utf8: &'a str,
    slots: &'a [Slot],
    /// The number of fields in the header row of a text file. Other formats fix each cell's column, so their rows
    /// cannot be too short or too long.
    width: Option<usize>,
    /// The name of a text file's encoding, unless it is UTF-8 or from a byte order mark.
    pub(crate) chosen_encoding: Option<&'static str>,
}

impl<'a> Row<'a> {
    /// Returns the field at index `at`, or `None` if the row is too short.
    pub(crate) fn field(&self, at: usize) -> Option<&'a [u8]> {
        match self.slots.get(at)? {
            Slot::Field(at) => self.record.fields.get(*at).or(self.width.is_none().then_some(&[])),
            Slot::Partition(value) => Some(value.as_bytes()),
        }
    }

    /// Returns the decoded and trimmed text of [`Self::field`].
    #[inline]
    pub(crate) fn text(&self, at: usize) -> Option<Cow<'a, str>> {
        if let Slot::Field(at) = self.slots.get(at)?
            && let Some(text) = self.record.fields.range(*at).and_then(|range| self.utf8.get(range))
        {
            return Some(trim(text).into());
        }
        Some(match decode(self.field(at)?) {
            Cow::Borrowed(text) => text.trim().into(),
            Cow::Owned(text) => text.trim().to_owned().into(),
        })
    }

    /// Returns whether the row has a non-empty field beyond the header row.
    pub(crate) fn is_too_long(&self) -> bool {
        self.width.is_some_and(|width| self.record.has_extra_fields(width))
    }

    /// Returns the milliseconds of a workbook's date cell, which its text omits.
    pub(crate) fn milliseconds(&self, at: usize) -> Option<u16> {
        match self.kind(at)? {
            CellKind::Date { milliseconds } => Some(milliseconds),
            _ => None,
        }
    }

    /// Returns whether a field is empty only because its value cannot be read, as with a formula error.
    pub(crate) fn is_unusable(&self, at: usize) -> bool {
        matches!(self.kind(at), Some(CellKind::Unusable(_)))
    }

    /// Returns whether a workbook or Parquet file stores the field as a number.
    pub(crate) fn is_typed_number(&self, at: usize) -> bool {
        self.kind(at) == Some(CellKind::Number)
    }

    fn kind(&self, at: usize) -> Option<CellKind> {
        match self.slots.get(at)? {
            Slot::Field(at) => self.record.kinds.get(*at).copied(),
            Slot::Partition(_) => None,
        }
    }

    /// Returns the line on which the row starts, or the row number in a workbook or Parquet file.
    pub(crate) fn line(&self) -> u64 {
        self.record.line
    }
}
