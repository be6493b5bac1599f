//! What the data owner must know about how a file was read.

use std::fmt;

use crate::wording::{format_names, pluralise};

/// An assumption or change that was made while reading a file.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the comment of each variant explains its fields")]
pub enum FileNote {
    /// Only the sheet `read` is imported. The `others` contain data too, and `hidden` of those are hidden.
    Sheets {
        read: String,
        others: Vec<String>,
        hidden: usize,
    },
    /// The workbook lacks the `described` sheet, so its only visible sheet with data was `read`.
    RenamedSheet { described: String, read: String },
    /// The file was decoded with the described `encoding`, although it seems to be UTF-8.
    ProbablyUtf8 { encoding: &'static str },
    /// Some `rows` repeat the header row, and are skipped.
    RepeatedHeaders { rows: u64 },
    /// Some `rows` above the header row, which is on `line`, are skipped.
    AboveHeader { rows: u64, line: u64 },
    /// Some `rows`, but not all, end in empty fields beyond the header row. The first is on `line`.
    ExtraSeparators { rows: u64, line: u64 },
    /// Quoted values contain lines that look like `rows` of the table. The first such value is in the row on `line`.
    QuotedRows { rows: u64, line: u64 },
    /// Some `cells` under the header `column` were subject to a `change`.
    Cells {
        column: String,
        change: CellChange,
        cells: u64,
    },
}

/// The reason why a cell may not have been read as the data owner expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum CellChange {
    /// The text is not UTF-8 and no encoding is specified, so it was read as Windows-1252.
    AssumedEncoding,
    /// The text contains a replacement character.
    Undecodable,
    /// A line break was replaced by a space.
    LineBreak,
    /// The cell holds an error such as `#DIV/0!`, and counts as missing.
    FormulaError,
    /// The cell holds a formula without a stored result, and counts as missing.
    NoFormulaResult,
    /// The cell holds a date that the format or the calendar cannot represent, and counts as missing.
    InvalidDate,
}

impl FileNote {
    /// Returns the sheet that was read, if another visible sheet could have been read instead.
    pub(super) fn chosen_sheet(&self) -> Option<String> {
        match self {
            Self::Sheets { read, others, hidden } if others.len() > *hidden => Some(read.clone()),
            _ => None,
        }
    }
}

impl fmt::Display for FileNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sheets { read, others, hidden } => {
                let hidden = if *hidden > 0 {
                    format!(" ({hidden} hidden)")
                } else {
                    String::new()
                };
                write!(
                    f,
                    "Only the sheet {read:?} is read. The workbook also has data in {}{hidden}. To read a different \
                     sheet, choose it when you describe the file (--sheet).",
                    format_names(others)
                )
            }
            Self::RenamedSheet { described, read } => write!(
                f,
                "The workbook has no sheet {described:?}, so its only visible sheet with data, {read:?}, is read."
            ),
            Self::ProbablyUtf8 { encoding } => write!(
                f,
                "The file is read as {encoding}, as its description specifies, but it seems to be UTF-8. If so, its \
                 accented letters are misread. Save it as {encoding}, or as UTF-8 with a byte order mark."
            ),
            Self::RepeatedHeaders { rows } => {
                let rows = pluralise(*rows, "row repeats", "rows repeat");
                write!(f, "{rows} the header row and will be omitted.")
            }
            Self::AboveHeader { rows, line } => write!(
                f,
                "The header row is on line {line}, so {} above it will be omitted. If there is data above the header \
                 row, move the header row to the top.",
                pluralise(*rows, "row", "rows")
            ),
            Self::ExtraSeparators { rows, line } => write!(
                f,
                "{} more separators than the header row, first on line {line}. If a value contains the separator, \
                 enclose it in quotation marks. Otherwise the values after it are read into the wrong columns.",
                pluralise(*rows, "row has", "rows have")
            ),
            Self::QuotedRows { rows, line } => write!(
                f,
                "{} between quotation marks and will be read as part of a value, starting in the row on line {line}. \
                 To import such rows, remove the quotation marks.",
                pluralise(*rows, "line looks like a row, but is", "lines look like rows, but are")
            ),
            Self::Cells { column, change, cells } => {
                let cells = pluralise(*cells, "cell contains", "cells contain");
                write!(f, "Column {column:?}: {cells} {}", change.explanation())
            }
        }
    }
}

impl CellChange {
    fn explanation(self) -> &'static str {
        match self {
            Self::AssumedEncoding => {
                "text that is not UTF-8. It is read in the Western European encoding Windows-1252, which garbles \
                 Polish, Cyrillic and other letters. Check the listed values. To confirm or change the encoding, \
                 choose it when you describe the file (such as --encoding windows-1250), or save the file as UTF-8."
            }
            Self::Undecodable => {
                "characters that could not be decoded. Check the encoding, or export the file again as UTF-8."
            }
            Self::LineBreak => "a line break, which is read as a space.",
            Self::FormulaError => "a formula error such as #DIV/0! or #N/A, which counts as a missing value.",
            Self::NoFormulaResult => {
                "a formula without a stored result, which counts as a missing value. To compute the results, open the \
                 workbook in a spreadsheet program and save it."
            }
            Self::InvalidDate => "a date outside the supported calendar, which counts as a missing value.",
        }
    }
}
