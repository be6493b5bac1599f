//! Table descriptions, and the conversion of data files to the format that clean rooms read.
//!
//! [`Table`] is the description that the data owner signs. [`guess()`] proposes a description for a file, and
//! [`convert()`] validates each row of the file against it. Both accept files as users and spreadsheets save them, and
//! run in bounded memory.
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

mod conversion;
mod description;
mod file;
mod formats;
mod guess;
mod misfits;
mod repeats;
mod tally;
mod values;
mod warning;

pub use conversion::{ConversionSummary, convert, convert_leaving_out};
pub use description::{
    Column, DEFAULT_ROW_LIMIT, InvalidTable, MAX_DECIMALS, MAX_ROW_LIMIT, Person, Rows, Table, decimal_scale,
    find_other_choice, is_name,
};
pub use file::FileError;
pub use formats::{DateForm, NumberForm, PersonKind};
pub use guess::{Guess, InferredColumn, guess};
pub use misfits::{Misfit, Misfits};
pub use tally::MIN_PEOPLE;
pub use values::Reason;
pub use warning::{LeftOut, PUBLICATION_NOTICE, TableWarning};
