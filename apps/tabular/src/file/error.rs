//! The reasons why a file cannot be read as a table.

use std::{fmt, io};

use strict_input::text::NotText;

use crate::{InvalidTable, Misfits, UnknownEncoding, wording::format_names};

/// A binary file format from which tables can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileFormat {
    Gzip,
    /// An `.xlsx` workbook.
    Workbook,
    Parquet,
}

impl fmt::Display for FileFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Gzip => "gzip file",
            Self::Workbook => "Excel workbook or ZIP archive",
            Self::Parquet => "Parquet file",
        })
    }
}

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    #[error(transparent)]
    Description(#[from] InvalidTable),
    #[error("{0}. If the data is in a spreadsheet or database, export it as CSV, .xlsx or Parquet")]
    NotText(NotText),
    /// The file starts like one of the supported formats, but cannot be decoded. The decoder's message is omitted,
    /// because it can quote a cell.
    #[error("the {0} is damaged or incomplete. Copy or export the file again, or export it as CSV")]
    Damaged(FileFormat),
    /// The file expands to far more data than its size can explain, or needs too much memory to decode.
    #[error("the {0} expands to more data than can be read safely. If you trust the file, save it as uncompressed CSV")]
    Expansion(FileFormat),
    /// A workbook or Parquet file is too large to hold in memory. Holds the limit in MB.
    #[error("the {0} is larger than {1} MB. Export it as CSV, or pass the name of a Parquet file instead of piping it")]
    TooLarge(FileFormat, u64),
    /// A Parquet column holds lists, maps or structures. Holds the column name.
    #[error("column {0:?} is nested (a list, map or structure). Flatten or drop the column, and export the file again")]
    NestedColumn(String),
    /// A Parquet column has a type without a text form. Holds the column name.
    #[error("column {0:?} has an unsupported Parquet type. Convert it to text, a number or a date, or drop it")]
    UnsupportedType(String),
    /// A Parquet file uses a compression codec that is not built in. Holds the codec's name.
    #[error(
        "the Parquet file is compressed with {0}, which is not supported. Export it with Snappy, gzip or Zstandard"
    )]
    UnsupportedCodec(&'static str),
    /// The workbook lacks the chosen sheet.
    #[error("the workbook has no sheet {chosen:?}. Its sheets are {}", format_names(.found))]
    UnknownSheet {
        /// The name of the chosen sheet.
        chosen: String,
        /// The sheets that the workbook contains.
        found: Vec<String>,
    },
    #[error(transparent)]
    Encoding(#[from] UnknownEncoding),
    /// The columns are aligned with spaces, which cannot be distinguished from spaces within a value.
    #[error(
        "the file seems to separate its columns with spaces. Export it with commas, semicolons or tabs between the \
         columns"
    )]
    SpaceAligned,
    /// The header row has too many columns. Holds the limit.
    #[error("the file has more than {0} columns. Export only the columns that questions need")]
    TooManyColumns(usize),
    #[error("the file has no header row. Put the column names on the first line, for example email,day,amount")]
    NoHeader,
    /// The file lacks a column that the description lists.
    #[error(
        "the file has no column {missing:?}. {}. If the column has another name in the file, set \"from\" in the table \
         description to that name",
        describe_header(.found)
    )]
    MissingColumn {
        /// The first missing column.
        missing: String,
        /// The columns that the file contains. Empty if no row is clearly the header row.
        found: Vec<String>,
    },
    /// The file lacks the column that the data owner chose as the person column.
    #[error("the file has no column {chosen:?} to use as the person column. Its columns are {}", format_names(.found))]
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

impl FileError {
    /// Converts a read error, recovering the [`FileError`] that a reader in the chain has wrapped in it.
    pub(super) fn from_read(why: io::Error) -> Self {
        why.downcast().unwrap_or_else(Self::Read)
    }
}

fn describe_header(found: &[String]) -> String {
    if found.is_empty() {
        return "Check that it is the right file, and that it starts with a header row".into();
    }
    format!("Its columns are {}", format_names(found))
}
