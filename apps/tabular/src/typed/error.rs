//! The reasons why a table cannot be imported. None of them includes a value from a row, apart from placeholders.

use std::{fmt, io};

use super::choice::ColumnChoice;
use crate::{FileError, HiddenCells, Omitted, wording::format_names};

/// Maximum number of questions that a message lists.
const MAX_LISTED: usize = 20;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// Columns can be read in several ways. Holds one question for each of them. An answer can raise a further question
    /// about the same column.
    #[error("{}", list(.0))]
    Ambiguous(Vec<Question>),
    /// Values do not fit the agreed or chosen types. The choices change those types.
    #[error("{}", list(.0))]
    Misfits(Vec<Question>),
    /// The table lacks an agreed column. Holds its name.
    #[error(
        "the agreed column {0:?} is missing. Restore it, or remove it on purpose with {choice}",
        choice = column_choice(.0, "removed")
    )]
    MissingColumn(String),
    /// A removed column is missing, so one of the new columns can be the same column under another name.
    #[error(
        "the column {missing:?}, which you left out, may now be one of {}. Leave that one out with the column \
         choice NAME=removed. To confirm that no column that you keep is the same, use {choice}",
        format_names(.new),
        choice = column_choice(.missing, "gone")
    )]
    RenamedColumn { missing: String, new: Vec<String> },
    /// The options mention a column that the table lacks.
    #[error("the table has no column {chosen:?}. Its columns are {}", format_names(.found))]
    UnknownColumn {
        /// The name in the option.
        chosen: String,
        /// The table's columns.
        found: Vec<String>,
    },
    /// A choice applies only to a table for queries. Holds the column's name.
    #[error("the choice for the column {0:?} applies only to a table for queries, because jobs read exact values")]
    QueryChoice(String),
    /// A refresh would empty the table.
    #[error("the file has no rows, so jobs would read none. Export it again, unless you mean to empty the table")]
    NoRows,
    /// The owner has left out every column.
    #[error("all columns are removed. Keep at least one")]
    AllRemoved,
    /// A choice leaves out rows, but the source is Parquet. Holds the column's name.
    #[error(
        "rows cannot be left out of a Parquet file. Export it without them, and use {choice}",
        choice = column_choice(.0, "keep-totals")
    )]
    ParquetRows(String),
    /// The first row is, or resembles, a data row.
    #[error(
        "the file seems to have no header row. Add one, or list the column names. If the first row does hold the \
         names, repeat them in that list"
    )]
    NoHeader,
    /// A row above the apparent header row could be a header or data. Holds its line.
    #[error(
        "line {0} could be a header or data, but the table seems to start below it. Give the file one table, with a \
         name for every column in its first row. If only titles precede the header row, list its names"
    )]
    DoubtfulTitle(u64),
    /// A row has most of the chosen names, so it is not data, but it does not repeat them.
    #[error("the file's header row differs from the listed names. Repeat all of its names in order")]
    OtherNames,
    /// The rows have another number of fields than there are chosen names. Holds the number of names.
    #[error("the rows do not have {0} fields. List one name for each column")]
    HeaderLength(usize),
    /// Names were chosen for a Parquet file.
    #[error("a Parquet file contains its column names, so do not list any")]
    NeedlessHeader,
    /// A workbook has several visible sheets with data. Holds their names.
    #[error("the workbook has data in the sheets {}. Choose one", format_names(.0))]
    SeveralSheets(Vec<String>),
    #[error("{}", FileError::HiddenCells(.0.clone()))]
    HiddenCells(HiddenCells),
    /// A row has a value beyond the last column. Holds its line.
    #[error(
        "line {0} has more fields than the header row. Name every column, and enclose a value that contains the \
         separator in quotation marks"
    )]
    LongRow(u64),
    /// A row ends before the last column. Holds its line.
    #[error(
        "line {0} has fewer fields than the header row. Complete the row, remove it if it is a footer, or enclose a \
         value that contains a line break in quotation marks"
    )]
    ShortRow(u64),
    /// A quotation mark in a text file is never closed.
    #[error("{0}")]
    OpenQuote(FileError),
    /// The engines do not read a Parquet column alike, and it cannot be converted. Holds its name.
    #[error(
        "column {0:?} has a Parquet type or encoding that DuckDB and Spark do not read alike. Export it as text, \
         numbers or times in microseconds, with Snappy compression"
    )]
    UnsupportedColumn(String),
    /// A nested column would have to be converted. Holds its name.
    #[error(
        "column {0:?} must be the same list, map or structure everywhere, because nested values cannot be converted. \
         Export all of the table with the agreed types"
    )]
    NestedColumn(String),
    /// The source is a pipe or device.
    #[error("a table is read twice, so it must be a file or folder and not a pipe")]
    NotRepeatable,
    /// The source differs from what the first pass read.
    #[error("the file changed while it was imported. Wait until it is complete, and try again")]
    Changed,
    /// The source has neither a header row nor data.
    #[error("the table is empty, and lacks even a header row. Export it again")]
    Empty,
    /// The workbook lacks the chosen sheet, or the chosen encoding is unknown.
    #[error("{0}")]
    InvalidOption(FileError),
    /// The source cannot be read as a table.
    #[error("{0}")]
    File(FileError),
    /// The problem concerns one part of a folder. Holds its path within the folder.
    #[error("{0:?}: {1}")]
    Part(String, Box<ImportError>),
    #[error(transparent)]
    Omitted(#[from] Omitted),
    /// The source cannot be read, or the progress function has stopped the import.
    #[error("{0}")]
    Read(#[source] io::Error),
    #[error("{0}")]
    Write(#[source] io::Error),
}

impl From<FileError> for ImportError {
    fn from(why: FileError) -> Self {
        match why {
            FileError::Read(why) => Self::Read(why),
            FileError::Write(why) => Self::Write(why),
            FileError::Omitted(why) => Self::Omitted(why),
            FileError::NoHeader => Self::NoHeader,
            FileError::HiddenCells(cells) => Self::HiddenCells(cells),
            why @ (FileError::UnknownSheet { .. } | FileError::Encoding(_)) => Self::InvalidOption(why),
            why @ FileError::OpenQuote(_) => Self::OpenQuote(why),
            why => Self::File(why),
        }
    }
}

impl ImportError {
    pub(super) fn in_part(self, part: Option<&str>) -> Self {
        match (self, part) {
            (why @ Self::Write(_), _) | (why, None) => why,
            // An error of the progress function must stay as it is, and only the system's errors have a code.
            (Self::Read(why), _) if why.raw_os_error().is_none() => Self::Read(why),
            (Self::Read(why), Some(part)) => FileError::Read(why).in_part(part).into(),
            (why, Some(part)) => Self::Part(part.to_owned(), Box::new(why)),
        }
    }
}

/// A decision about a column that only the data owner can make.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Question {
    pub kind: QuestionKind,
    pub column: String,
    /// The path within a folder.
    pub part: Option<String>,
    /// The first line that raises the question, or the row number in a workbook or Parquet file. It is 0 for a question
    /// about the whole column.
    pub line: u64,
    /// Whole sentences, without any value.
    pub explanation: String,
    /// The possible answers and their meanings. Each includes the column's choice in the options, and replaces it.
    pub choices: Vec<(ColumnChoice, String)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum QuestionKind {
    /// Numbers or dates are mixed with other text.
    MixedValues,
    /// A point or comma can separate decimals or thousands.
    NumberForm,
    /// Numbers have different currency symbols, or only some are percentages.
    Units,
    /// Numbers with decimals, or the IDs of people, have leading zeros.
    LeadingZeros,
    /// A spreadsheet has shortened numbers.
    ShortenedNumbers,
    /// No number type holds all digits.
    TooManyDigits,
    DateOrder,
    TwoDigitYears,
    /// Numbers can be the serial numbers of dates.
    SpreadsheetDates,
    /// Only some times have an offset.
    Offsets,
    /// Times are more precise than a microsecond.
    Nanoseconds,
    /// A row seems to hold totals.
    Totals,
    /// Two stray quotation marks seem to enclose rows.
    SwallowedRows,
    /// Cells of a workbook or Parquet file have no readable value.
    UnreadableCells,
    /// The parts of a folder have types without a common one.
    PartTypes,
    /// A value does not fit the column's type.
    Misfit,
    /// A number or date often stands for a missing value.
    Placeholder,
    /// Text resembles numbers or dates.
    Lookalikes,
    /// A column that was empty now has values other than text.
    NoLongerEmpty,
    /// A description's range changes the column's sum.
    Range,
    /// People have more rows than a description allows.
    RowLimit,
    /// A description's time zone seems to put dates on the wrong day.
    TimeZone,
    /// IDs are written differently from those in another table, or in the previous file.
    KeyShape,
}

impl Question {
    /// Returns the column's name, and where the question arises.
    pub fn place(&self) -> String {
        let line = if self.line > 0 { format!(", line {}", self.line) } else { String::new() };
        let part = self.part.as_ref().map(|part| format!(" of {part:?}")).unwrap_or_default();
        format!("{:?}{line}{part}", self.column)
    }
}

impl fmt::Display for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "column {}: {} Correct the file, or choose:", self.place(), self.explanation)?;
        for (choice, meaning) in &self.choices {
            write!(f, "\n  {}  {meaning}", option(&self.column, &choice.to_string()))?;
        }
        Ok(())
    }
}

/// Refers to a choice in a message that every front end shows.
pub(super) fn column_choice(column: &str, choice: &str) -> String {
    format!("the column choice \"{column}={choice}\"")
}

/// Formats an option so that it can be pasted into a shell. Only a script gets a question as text.
fn option(column: &str, choice: &str) -> String {
    let value = format!("{column}={choice}");
    if value.chars().all(|c| c.is_alphanumeric() || "_-+=:.".contains(c)) {
        return format!("--column {value}");
    }
    format!("--column '{}'", value.replace('\'', r"'\''"))
}

pub(crate) fn list(questions: &[Question]) -> String {
    let mut lines: Vec<String> = questions.iter().take(MAX_LISTED).map(Question::to_string).collect();
    if questions.len() > MAX_LISTED {
        lines.push(format!("Further columns that need a choice: {}.", questions.len() - MAX_LISTED));
    }
    lines.join("\n")
}
