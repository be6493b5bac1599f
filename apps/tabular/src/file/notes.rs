//! What the data owner must know about how a file was read.

use std::mem;

use indexmap::IndexMap;

use super::hidden::{HiddenCells, HiddenChoice};
use crate::wording::{format_names, pluralise};

/// An assumption or change that was made while reading a file.
#[derive(Debug, Clone, PartialEq, Eq, Hash, derive_more::Display)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the comment of each variant explains its fields")]
pub enum FileNote {
    /// Only the sheet `read` is imported. The `others` contain data too, and `hidden` of those are hidden. With
    /// `has_rivals`, one of the visible ones could be the table.
    #[display(
        "Only the sheet {read:?} is read. The workbook also has data in {}{hidden}. To read a different sheet, choose \
         it when you describe the file.",
        format_names(others),
        hidden = if *hidden > 0 { format!(" ({hidden} hidden)") } else { String::new() }
    )]
    Sheets { read: String, others: Vec<String>, hidden: usize, has_rivals: bool },
    /// The workbook lacks the `described` sheet, so its only visible sheet with data was `read`.
    #[display("The workbook has no sheet {described:?}, so its only visible sheet with data, {read:?}, is read.")]
    RenamedSheet { described: String, read: String },
    /// The sheet has hidden `cells`, to which the data owner's `choice` is applied.
    #[display(
        "The sheet has {cells}, whose values are {}.",
        if *choice == HiddenChoice::Omit { "left out" } else { "read like the others" }
    )]
    Hidden { cells: HiddenCells, choice: HiddenChoice },
    /// The file was decoded with an `encoding` that the description does not state.
    #[display("The file is read as {encoding}. If that is wrong, provide it again and specify its encoding.")]
    UndescribedEncoding { encoding: &'static str },
    /// Some `rows` repeat the header row, and are skipped.
    #[display("{rows} the header row and will be omitted.", rows = pluralise(*rows, "row repeats", "rows repeat"))]
    RepeatedHeaders { rows: u64 },
    /// Some `rows` above the header row, which is on `line`, are skipped.
    #[display(
        "The header row is on line {line}, so {} above it will be omitted. If there is data above the header row, \
         move the header row to the top.",
        pluralise(*rows, "row", "rows")
    )]
    AboveHeader { rows: u64, line: u64 },
    /// Some `rows`, but not all, end in empty fields beyond the header row. The first is on `line`.
    #[display(
        "{} more separators than the header row, first on line {line}. If a value contains the separator, enclose it \
         in quotation marks. Otherwise the values after it are read into the wrong columns.",
        pluralise(*rows, "row has", "rows have")
    )]
    ExtraSeparators { rows: u64, line: u64 },
    /// Quoted values contain lines that look like `rows` of the table. The first such value is in the row on `line`.
    #[display(
        "{} between quotation marks and will be read as part of a value, starting in the row on line {line}. To \
         import such rows, remove the quotation marks.",
        pluralise(*rows, "line looks like a row, but is", "lines look like rows, but are")
    )]
    QuotedRows { rows: u64, line: u64 },
    /// Some `cells` under the header `column` were subject to a `change`.
    #[display("Column {column:?}: {} {change}", pluralise(*cells, "cell contains", "cells contain"))]
    Cells { column: String, change: CellChange, cells: u64 },
    /// A folder's `files` are read as one table, and the `columns` are taken from its directory names.
    #[display("{}", explain_parts(*files, columns))]
    Parts { files: u64, columns: Vec<String> },
    /// The parts contain these partition `columns` too, so the values in the directory names are ignored.
    #[display("These columns are read from the files, and not from the directory names: {}.", format_names(columns))]
    StoredPartitions { columns: Vec<String> },
    /// The entries of a folder with these `names` are not read.
    #[display("These entries of the folder are not read: {}.", format_names(names))]
    SkippedFiles { names: Vec<String> },
    /// The `line` that another warning mentions is line `part_line` of a folder's `part`.
    #[display("Line {line} of the table is line {part_line} of {part:?}.")]
    LineInPart { line: u64, part: String, part_line: u64 },
    /// Backslashes in quoted values are read as escapes.
    #[display("The file uses backslash escapes, as Spark does. In quoted values, \\\" is read as \" and \\\\ as \\.")]
    BackslashEscapes,
    /// Backslashes that could be escapes are kept, first on `line`.
    #[display(
        "Line {line} has the first value whose backslashes could be escapes. They are kept as written. If they are \
         escapes, export the table as Parquet instead."
    )]
    LiteralBackslashes { line: u64 },
    /// Some `values` continue after their closing quotation mark, first on `line`.
    #[display(
        "{} after a closing quotation mark, first on line {line}. The first two quotation marks are removed. To keep \
         a quotation mark, write it twice (\"\") and enclose the whole field in quotation marks.",
        pluralise(*values, "value continues", "values continue")
    )]
    TextAfterQuote { values: u64, line: u64 },
    /// The type that a Parquet file records for a `column` requires a particular `reading`.
    #[display("Column {column:?}: {reading}")]
    Type { column: String, reading: TypeReading },
    /// The types that a Parquet file records in its metadata cannot be decoded.
    #[display(
        "The time zones and units that the Parquet file records cannot be read. Check the columns that contain times, \
         periods or durations."
    )]
    UnreadableTypes,
}

/// How a type without an equivalent in table descriptions is read.
#[derive(Debug, Clone, PartialEq, Eq, Hash, derive_more::Display)]
#[non_exhaustive]
pub enum TypeReading {
    /// Durations are numbers of this unit.
    #[display("the values are durations, and are read as numbers of {_0}.")]
    Duration(&'static str),
    /// A period, such as a month, is read as its start.
    #[display("the values are periods, such as months. Each is read as its start.")]
    PeriodStart,
    /// This recorded time zone has no known IANA name, or the description has no time zone.
    #[display(
        "the file records the time zone {_0:?}, which is not applied. Check that the column's time zone \
         (\"timeZone\") is the matching IANA name, because dates can otherwise be off by a day."
    )]
    UnusedZone(String),
    /// The description reads the internal representation of the values.
    #[display(
        "the file records a type that differs from the description, so the values are read in their internal \
         representation. Export the column as text, numbers or dates."
    )]
    Stored,
}

/// The notes about the parts of a folder, in which notes that differ only in their counts and lines are added up.
#[derive(Clone, Default)]
pub(super) struct NoteTotals(IndexMap<FileNote, FileNote>);

impl NoteTotals {
    pub(super) fn add(&mut self, notes: Vec<FileNote>) {
        for note in notes {
            let mut kind = note.clone();
            let [count, _] = kind.count_and_line().map(|number| number.map_or(0, mem::take));
            let add_count = |first: &mut FileNote| {
                if let [Some(total), _] = first.count_and_line() {
                    *total += count;
                }
            };
            self.0.entry(kind).and_modify(add_count).or_insert(note);
        }
    }

    pub(super) fn into_notes(self) -> impl Iterator<Item = FileNote> {
        self.0.into_values()
    }
}

/// The reason why a cell may not have been read as the data owner expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[non_exhaustive]
pub enum CellChange {
    /// The text contains a replacement character.
    #[display("characters that could not be decoded. Check the encoding, or export the file again as UTF-8.")]
    Undecodable,
    /// A line break was replaced by a space.
    #[display("a line break, which is read as a space.")]
    LineBreak,
    /// The cell holds an error such as `#DIV/0!`, and counts as missing.
    #[display("a formula error such as #DIV/0! or #N/A, which counts as a missing value.")]
    FormulaError,
    /// The cell holds a formula without a stored result, and counts as missing.
    #[display(
        "a formula without a stored result, which counts as a missing value. To compute the results, open the \
         workbook in a spreadsheet program and save it."
    )]
    NoFormulaResult,
    /// The cell holds a date that the format or the calendar cannot represent, and counts as missing.
    #[display("a date outside the supported calendar, which counts as a missing value.")]
    InvalidDate,
    /// The cell is covered by a merged cell above it.
    #[display(
        "only the continuation of a merged cell, whose value applies to its first row alone. Unmerge the cells and \
         repeat the value in each row (merge_cells=False in pandas)."
    )]
    Merged,
    /// The cell has a value, but a merged cell hides it.
    #[display("a value that a merged cell hides, which counts as a missing value.")]
    Hidden,
}

impl FileNote {
    pub(super) fn line(&self) -> Option<u64> {
        let [_, line] = self.clone().count_and_line().map(|number| number.copied());
        line
    }

    fn count_and_line(&mut self) -> [Option<&mut u64>; 2] {
        match self {
            Self::AboveHeader { rows: count, line }
            | Self::ExtraSeparators { rows: count, line }
            | Self::QuotedRows { rows: count, line }
            | Self::TextAfterQuote { values: count, line } => [Some(count), Some(line)],
            Self::RepeatedHeaders { rows: count } | Self::Cells { cells: count, .. } => [Some(count), None],
            Self::LiteralBackslashes { line } => [None, Some(line)],
            _ => [None, None],
        }
    }

    /// Returns the sheet that was read, if another visible sheet could have been read instead.
    pub(super) fn chosen_sheet(&self) -> Option<String> {
        match self {
            Self::Sheets { read, others, hidden, .. } if others.len() > *hidden => Some(read.clone()),
            _ => None,
        }
    }
}

fn explain_parts(files: u64, columns: &[String]) -> String {
    let mut text = format!("{} read as one table.", pluralise(files, "file is", "files are"));
    if !columns.is_empty() {
        text += &format!(" The directory names supply the values of {}.", format_names(columns));
    }
    text
}
