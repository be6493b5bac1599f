//! The interface to a program that tries analyses on made-up rows. The pages do not contain one.

use std::{
    fmt::{self, Debug},
    time::Duration,
};

use serde_json::Value;

/// Answers analyses from rows that follow from the descriptions of their tables alone, so that parties see an answer before they agree.
pub trait AnalysisTrial: Debug + Send + Sync {
    /// Tries an analysis. Blocks. `request` has the members `tables` (descriptions by name), `analysis` and `parameters`; the answer is
    /// that of a clean room, or `{"refused": {"line", "text", "wayOut"}}`.
    ///
    /// # Errors
    /// The reason why the program has not answered.
    fn answer(&self, request: &Value) -> Result<Value, TrialError>;

    /// Returns the margins of error that every answer to an analysis will have, as the clean room computes them. Blocks. `request` is
    /// as for [`Self::answer`]. The response has `peopleWithin`, `sumWithin`, `sumBounds` and `smallestShown`, each null if it
    /// depends on the asker's values, or else `refused` if the clean room refuses all values.
    ///
    /// # Errors
    /// The reason why the program has not answered.
    fn accuracy(&self, request: &Value) -> Result<Value, TrialError>;
}

/// The reason why an [`AnalysisTrial`] has no response. It is displayed as a sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TrialError {
    /// The program cannot run on this machine. The sentence says what to install.
    Unavailable(String),
    /// The program was stopped after this time.
    TimedOut(Duration),
    /// The program exited without a response. This is the last line of its error output.
    Failed(String),
}

impl fmt::Display for TrialError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unavailable(why) => f.write_str(why),
            Self::TimedOut(time) => write!(f, "The calculation timed out after {} seconds.", time.as_secs()),
            Self::Failed(why) => write!(f, "The calculation failed: {}.", why.trim_end_matches('.')),
        }
    }
}

impl std::error::Error for TrialError {}
