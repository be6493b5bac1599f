//! Writing an analysis for the query engine. The command line and the web UI both use this implementation.
//!
//! 1. [`AvailableTables`] holds a contract's table descriptions.
//! 2. An [`SqlQuery`] becomes a [`Translation`] into the query language.
//! 3. [`AvailableTables::compose`] turns a [`Draft`] into an [`QueryDefinition`], with its pinned descriptions and charges.
//! 4. [`Accuracy`] and [`DryRun`] say what the analysis counts, or what is wrong with it.
//! 5. [`NewQuery`] stores the analysis and proposes it. Its approvers translate its [`SqlSource`] again.
//! 6. [`run::RunPlan`] requests an answer, unless a table's new description has made the query [`outdated`].
//!
//! The translator and the query engine are Python programs. This module builds their requests and reads their
//! responses.

mod accuracy;
pub mod answers;
pub mod cost;
mod draft;
mod dry_run;
pub mod engine;
pub mod outdated;
pub mod parameter_uses;
mod parameters;
pub mod privacy;
mod proposal;
mod query;
pub mod run;
mod sql;
mod sql_source;
mod tables;
pub mod test_run;
#[cfg(test)]
mod tests;
pub mod translator;
pub mod versions;

pub use accuracy::Accuracy;
pub use draft::{DEFAULT_AMOUNT, DEFAULT_SMALLEST_GROUP, Draft};
pub use dry_run::{DryRun, QueryMistake, engine_request};
pub use parameters::parse_parameters;
pub use proposal::NewQuery;
pub use query::{MAX_TITLE_CHARS, QueryDefinition, clean_title};
pub use sql::{Bound, BoundKind, SqlQuery, Translation, is_sql};
pub use sql_source::{CheckedSql, SQL_LABEL, SqlSource};
pub use tables::{AvailableTables, DescribedTable, as_pinned};

/// An approved analysis over synthetic tables, with which a simulation starts.
#[derive(Debug, Clone)]
pub struct SampleQuery {
    pub contract: String,
    /// The ID of the analysis document.
    pub document: String,
    /// Names of the party that asks the first question, and of the party that reviews its answer.
    pub asker: String,
    pub reviewer: String,
}
