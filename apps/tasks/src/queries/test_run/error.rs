//! The reasons why the query engine or the SQL translator gives no response.

use std::time::Duration;

/// The reason why a program produced no response. Displays as a complete sentence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueryDryRunError {
    /// The program cannot run on this machine. The message says what to install.
    #[error("{0}")]
    Unavailable(String),
    /// DuckDB or the SQL parser has not been installed yet.
    #[error("The Python libraries for queries are not installed.")]
    LibrariesMissing,
    /// The program was stopped after running for this long.
    #[error("The calculation timed out after {} seconds.", .0.as_secs())]
    TimedOut(Duration),
    /// The program exited without a response. Holds the last line of its error output.
    #[error("The calculation failed: {}.", .0.trim_end_matches('.'))]
    Failed(String),
}
