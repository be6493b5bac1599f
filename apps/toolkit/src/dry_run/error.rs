//! The reasons why the query engine or the SQL translator gives no response.

use std::{fmt, time::Duration};

/// The reason why a program produced no response. Displays as a complete sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnalysisDryRunError {
    /// The program cannot run on this machine. The message says what to install.
    Unavailable(String),
    /// The SQL translator's libraries have not been installed yet.
    TranslatorMissing,
    /// The program was stopped after running for this long.
    TimedOut(Duration),
    /// The program exited without a response. Holds the last line of its error output.
    Failed(String),
}

impl fmt::Display for AnalysisDryRunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unavailable(why) => f.write_str(why),
            Self::TranslatorMissing => f.write_str("The SQL translator is not installed."),
            Self::TimedOut(time) => write!(f, "The calculation timed out after {} seconds.", time.as_secs()),
            Self::Failed(why) => write!(f, "The calculation failed: {}.", why.trim_end_matches('.')),
        }
    }
}

impl std::error::Error for AnalysisDryRunError {}
