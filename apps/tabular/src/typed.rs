//! Imports a table for jobs as typed Parquet, without losing anything.
//!
//! [`inspect`] reads every row and returns a [`Plan`], or the questions that the data owner must answer first.
//! [`Plan::write_part`] then reads each part again and streams it as Parquet. Neither pass writes to the disk.
//!
//! ```no_run
//! use std::path::Path;
//!
//! use tabular::typed::{Input, Options, inspect};
//!
//! let input = Input::path(Path::new("claims.csv"), false);
//! let plan = inspect(&input, &Options::default(), &mut |_| Ok(()))?;
//! println!("{}", plan.report());
//! let mut parquet = Vec::new();
//! plan.write_part(0, &mut parquet, &mut |_| Ok(()))?;
//! # Ok::<(), tabular::typed::ImportError>(())
//! ```

mod cell;
mod choice;
mod columns;
mod described;
mod error;
mod exclusions;
mod input;
mod known_shapes;
#[cfg(feature = "formats")]
mod output;
mod passes;
mod plan;
mod renames;
mod report;
#[cfg(feature = "formats")]
mod rows;
mod schema;
#[cfg(feature = "formats")]
mod stored;
mod survey;
mod value_type;

use std::collections::BTreeMap;

pub(crate) use self::{
    cell::Number,
    described::Doubts,
    error::list as list_questions,
    survey::{Content, Numbers, Parsed, Survey, is_placeholder_word, max_odd_values, missing_code},
};
pub use self::{
    choice::{ColumnChoice, InvalidChoice},
    error::{ImportError, Question, QuestionKind},
    exclusions::Exclusions,
    input::{Input, is_table},
    known_shapes::KnownShapes,
    passes::inspect,
    plan::{Part, Plan},
    report::{ColumnReport, Normalisation, NormalisationKind, Report},
    schema::Schema,
    value_type::{UnknownType, ValueType},
};

/// The data owner's choices for an import. They take precedence over those in the `agreed` schema.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The choices for single columns, by column name.
    pub columns: BTreeMap<String, ColumnChoice>,
    /// The column names. They confirm a row that repeats them as the header row, and otherwise every row is data.
    pub header: Option<Vec<String>>,
    pub sheet: Option<String>,
    pub encoding: Option<String>,
    /// Whether quotation marks are ordinary characters.
    pub is_unquoted: bool,
    pub hidden: Option<crate::HiddenChoice>,
    /// What the owner has left out before, even if there is no agreed schema.
    pub excluded: Exclusions,
    /// The headers in the table's earlier description for queries. Any other column is removed until its type is chosen.
    pub described: Option<Vec<String>>,
    /// The schema of the previous import, which a refresh keeps.
    pub agreed: Option<Schema>,
    /// The shapes that the contract already has for each column, by its lower-case name.
    pub shapes: BTreeMap<String, KnownShapes>,
    /// Whether a refresh can empty the table.
    pub allows_empty: bool,
    /// Whether the file is an author's sample, whose doubtful values are kept with a note instead of a question.
    pub is_sample: bool,
}
