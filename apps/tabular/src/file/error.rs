//! The reasons why a file cannot be read as a table.

use std::io;

use strict_input::text::NotText;

use super::hidden::HiddenCells;
use crate::{InvalidTable, Misfits, Omitted, UnknownEncoding, wording::format_names};

/// A binary file format from which tables can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum FileFormat {
    #[display("gzip file")]
    Gzip,
    /// An `.xlsx` workbook.
    #[display("Excel workbook or ZIP archive")]
    Workbook,
    #[display("Parquet file")]
    Parquet,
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
    /// A described Parquet column holds lists, maps or structures. Holds the column name.
    #[error("column {0:?} is nested (a list, map or structure). Flatten or drop the column, and export the file again")]
    NestedColumn(String),
    /// A described Parquet column has a type without a text form. Holds the column name.
    #[error("column {0:?} has an unsupported Parquet type. Convert it to text, a number or a date, or drop it")]
    UnsupportedType(String),
    /// A Parquet file uses a compression codec that is not built in. Holds the codec's name.
    #[error(
        "the Parquet file is compressed with {0}, which is not supported. Export it with Snappy, gzip or Zstandard"
    )]
    UnsupportedCodec(&'static str),
    #[error(transparent)]
    Omitted(#[from] Omitted),
    #[error(transparent)]
    Folder(#[from] FolderProblem),
    /// The problem concerns one entry of a folder. Holds its path within the folder.
    #[error("{0:?}: {1}")]
    Part(String, Box<FileError>),
    /// The workbook lacks the chosen sheet.
    #[error("the workbook has no sheet {chosen:?}. Its sheets are {}", format_names(.found))]
    UnknownSheet {
        /// The name of the chosen sheet.
        chosen: String,
        /// The sheets that the workbook contains.
        found: Vec<String>,
    },
    /// The data owner has not decided about the sheet's hidden rows and columns.
    #[error("the sheet has {0}. Decide whether to omit or include hidden cells")]
    HiddenCells(HiddenCells),
    /// Only hidden sheets have data. Holds their names.
    #[error("the workbook has data only in the hidden sheets {}. Unhide one, or choose it", format_names(.0))]
    HiddenSheets(Vec<String>),
    #[error(transparent)]
    Encoding(#[from] UnknownEncoding),
    /// A text file is not in the encoding in which it is read.
    #[error(
        "line {line} is not valid {encoding}. Save the file as UTF-8 (in Excel, choose \"CSV UTF-8\"), or specify its \
         encoding, such as windows-1252"
    )]
    Undecodable {
        /// The first line that shows it.
        line: u64,
        /// The name of that encoding.
        encoding: &'static str,
    },
    /// A text file is UTF-16 without a byte order mark, but is read in another encoding. Holds the name to specify.
    #[error(
        "the file seems to be UTF-16 without a byte order mark. Save the file as UTF-8 (in Excel, choose \"CSV \
         UTF-8\"), or specify the encoding {0}"
    )]
    UnmarkedUtf16(&'static str),
    /// A text file is UTF-8, but is read in another encoding. Holds the name of that encoding.
    #[error(
        "the file seems to be UTF-8, but the table's encoding is {0}. Save the file with a byte order mark (in Excel, \
         choose \"CSV UTF-8\"), or specify the encoding utf-8"
    )]
    UnexpectedUtf8(&'static str),
    /// A person's ID depends on an encoding that nobody has stated.
    #[error(
        "a person's ID has characters beyond ASCII, and would no longer match if the file is not in {0}. Save the file \
         with a byte order mark (in Excel, choose \"CSV UTF-8\"), or specify its encoding"
    )]
    GuessedEncoding(&'static str),
    /// The columns are aligned with spaces, which cannot be distinguished from spaces within a value.
    #[error(
        "the file seems to separate its columns with spaces. Export it with commas, semicolons or tabs between the \
         columns"
    )]
    SpaceAligned,
    /// The header row has too many columns. Holds the limit.
    #[error("the file has more than {0} columns. Export only the columns that queries need")]
    TooManyColumns(usize),
    #[error("the file has no header row. Put the column names on the first line, for example email,day,amount")]
    NoHeader,
    /// The file lacks a column that the description lists.
    #[error(
        "the file has no column {missing:?}. {}. If the column has another name in the file, set \"from\" in the table \
         description to that name. Otherwise, remove it from the description",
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
    #[error("no row identifies a person, so this table cannot be used to answer queries. Export the table again")]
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

/// The reason why a folder cannot be read as one table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FolderProblem {
    #[error("the folder contains no Parquet or CSV files with data")]
    NoParts,
    /// Holds the limit.
    #[error("the folder contains more than {0} files and directories. Export the table in fewer parts")]
    TooManyFiles(usize),
    /// A log determines which files are current. Holds the name of the table format.
    #[error(
        "the folder belongs to a table in the {0} format, whose files can include deleted or outdated rows. Export \
         the current rows as plain Parquet or CSV"
    )]
    Managed(&'static str),
    /// A temporary, empty or growing file shows that rows may be missing.
    #[error("the export or its download is unfinished. Wait for it to finish, or repeat it with a new folder")]
    Unfinished,
    /// The file has been overwritten by a later commit, or exists both compressed and uncompressed.
    #[error("another file in the folder replaces this file, so rows would be read twice. Move it out of the folder")]
    Superseded,
    #[error(
        "a directory must add a partition column, with a name such as year=2025. Rename it, or move it out of the \
         folder"
    )]
    NoPartition,
    #[error("links and special files are not read as parts. Copy the data into the folder instead")]
    NoFile,
    #[error("the name is not valid UTF-8. Rename the file or directory")]
    InvalidName,
    /// Holds the path of the first part.
    #[error("its directories specify different partition columns than {0:?}. Export the table to a new folder")]
    OtherPartitions(String),
    #[error("the parts must be either all Parquet or all CSV. Move other files out of the folder")]
    OtherFormat,
    #[error(
        "the header row is missing, or differs from the previous part. Export every part with the same header row \
         (header=True in Spark), and move other files out of the folder"
    )]
    OtherHeader,
    /// Holds the columns that only one of two Parquet parts has.
    #[error(
        "its columns differ from the previous part in {}. Export all parts with the same columns",
        format_names(.0)
    )]
    OtherColumns(Vec<String>),
    /// Holds the name of a column whose durations are described as plain numbers.
    #[error("column {0:?} has a different unit than in the previous part. Export all parts with the same types")]
    OtherUnit(String),
}

impl FolderProblem {
    pub(super) fn at(self, path: &str) -> FileError {
        FileError::from(self).in_part(path)
    }
}

impl FileError {
    pub(crate) fn in_part(self, path: &str) -> Self {
        match self {
            // Callers treat I/O errors differently from invalid data.
            Self::Read(why) => Self::Read(io::Error::new(why.kind(), format!("{path:?}: {why}"))),
            why => Self::Part(path.to_owned(), Box::new(why)),
        }
    }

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
