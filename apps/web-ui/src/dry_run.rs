//! Interface to an external program that test-runs analyses on synthetic rows. The web UI includes no implementation.

use std::{
    fmt::{self, Debug},
    time::Duration,
};

use serde_json::Value;

/// Runs analyses on synthetic rows that are generated from the table descriptions alone, so that parties can see a
/// sample answer before they agree.
pub trait AnalysisDryRun: Debug + Send + Sync {
    /// Test-runs an analysis, blocking until it finishes. `request` has the fields `tables` (descriptions keyed by
    /// name), `analysis` and `parameters`. The response is an answer in the clean room's format, or
    /// `{"refused": {"line", "text", "wayOut"}}`.
    ///
    /// # Errors
    /// Fails if the program produces no response.
    fn answer(&self, request: &Value) -> Result<Value, AnalysisDryRunError>;

    /// Returns the margins of error that every answer to an analysis will have, as the clean room computes them. This
    /// call blocks. `request` is the same as for [`Self::answer`].
    ///
    /// The response contains `peopleWithin`, `sumWithin`, `sumBounds` and `smallestShown`, each of which is null if it
    /// depends on the parameter values. It contains `refused` instead if the clean room would refuse all values.
    ///
    /// # Errors
    /// Fails if the program produces no response.
    fn accuracy(&self, request: &Value) -> Result<Value, AnalysisDryRunError>;
}

/// The reason why an [`AnalysisDryRun`] produced no response. Displays as a complete sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnalysisDryRunError {
    /// The program cannot run on this machine. The message says what to install.
    Unavailable(String),
    /// The program was stopped after running for this long.
    TimedOut(Duration),
    /// The program exited without a response. Holds the last line of its error output.
    Failed(String),
}

impl fmt::Display for AnalysisDryRunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unavailable(why) => f.write_str(why),
            Self::TimedOut(time) => write!(f, "The calculation timed out after {} seconds.", time.as_secs()),
            Self::Failed(why) => write!(f, "The calculation failed: {}.", why.trim_end_matches('.')),
        }
    }
}

impl std::error::Error for AnalysisDryRunError {}
