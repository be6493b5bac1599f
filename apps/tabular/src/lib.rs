//! Table descriptions, and the conversion of data files to the formats that clean rooms read.
//!
//! [`Table`] is the description that the data owner signs. [`guess()`] proposes a description for a file, and
//! [`convert()`] validates each row of the file against it. Both accept CSV files as users and spreadsheets save them,
//! gzipped CSV, `.xlsx`, Parquet and folders of parts, and run in bounded memory.
//!
//! ```
//! use tabular::{convert, guess};
//!
//! let file = "email;day;amount\r\nann@ada.example;31.01.2025;12\r\nbob@ada.example;01.02.2025;7\r\n";
//! let table = guess(file.as_bytes(), u64::MAX, None)?.table("birch/claims", "privacy of people");
//! let mut text = Vec::new();
//! convert(&table.expect("a column with people"), file.as_bytes(), &mut text)?;
//! // Two people are too few for a proposed range, so only the person column is described.
//! assert_eq!(text, b"email\nann@ada.example\nbob@ada.example\n");
//! # Ok::<(), tabular::FileError>(())
//! ```
//!
//! The module [`typed`] imports the same files for jobs. It keeps exact values, and writes typed Parquet.
//!
//! `docs/formats/tables.md` specifies source files, encrypted rows and the import reports.
//!
//! # Invariants
//!
//! - Suggested descriptions count people, not rows.
//! - Ambiguous input is rejected, and errors never include a value from a row.
//! - An import for jobs infers its types from every row, and counts each change to a value in its report. Its schema,
//!   report and questions contain no values from the rows.
//! - A workbook's hidden rows, columns and sheets are read only if the caller chooses so.
//! - Sizes that a compressed file claims are checked before a library allocates them.
//! - Without the `formats` feature, every function either returns the same result or fails with [`Omitted`].

// The shared modules also contain code that only the readers of the `formats` feature use.
#![cfg_attr(not(feature = "formats"), allow(dead_code, unused_imports))]

mod assumption;
mod conversion;
mod description;
mod encoding;
mod file;
mod formats;
mod guess;
mod key;
mod misfits;
mod mixed_columns;
mod naming;
mod omitted;
mod repeats;
mod setting;
mod summary;
mod tally;
pub mod typed;
mod values;
mod warning;
mod widening;
mod wording;

pub use assumption::Assumption;
pub use conversion::{convert, convert_leaving_out};
pub use description::{
    Column, DEFAULT_ROW_LIMIT, InvalidTable, MAX_DECIMALS, MAX_ROW_LIMIT, Person, Rows, Table, decimal_scale,
    find_other_choice, is_name, parse_choices,
};
pub use encoding::UnknownEncoding;
pub use file::{
    CellChange, FileError, FileFormat, FileNote, FolderProblem, HiddenCells, HiddenChoice, Letters, PartFolder, Source,
    TypeReading,
};
pub use formats::{DateForm, NumberForm};
pub use guess::{Guess, InferredColumn, KeyHints, guess, guess_with_hints};
pub use key::{ContractKey, JoinKey, KeyNote, KeyShape, LetterCase, Matching, PersonKind, Removal};
pub use misfits::{Misfit, Misfits};
pub use mixed_columns::{ColumnSurvey, MixedColumn};
pub use naming::name_for_file;
pub use omitted::Omitted;
pub use setting::Setting;
pub use summary::{ColumnSummary, ConversionSummary, StatedAssumption};
pub use tally::MIN_PEOPLE;
pub use values::{FixedPoint, Reason};
pub use warning::{LeftOut, PUBLICATION_NOTICE, TableWarning};
pub use widening::FixedField;
