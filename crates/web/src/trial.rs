//! The interface to a program that tries analyses on made-up rows. The pages do not contain one.

use std::fmt::Debug;

use serde_json::Value;

/// Answers analyses from rows that follow from the descriptions of their tables alone, so that parties see an answer before they agree.
pub trait AnalysisTrial: Debug + Send + Sync {
    /// Tries an analysis. Blocks. `request` has the members `tables` (descriptions by name), `analysis` and `parameters`; the answer is
    /// that of a clean room, or `{"refused": {"line", "text", "wayOut"}}`.
    ///
    /// # Errors
    /// A sentence that says how to install the program, or why it has not answered.
    fn answer(&self, request: &Value) -> Result<Value, String>;

    /// Returns the margins of error that every answer to an analysis will have, as the clean room computes them. Blocks. `request` is
    /// as for [`Self::answer`]. The response has `peopleWithin`, `sumWithin`, `sumBounds` and `smallestShown`, each null if it
    /// depends on the asker's values, or else `refused`.
    ///
    /// # Errors
    /// A sentence that says why the program has not answered.
    fn accuracy(&self, request: &Value) -> Result<Value, String>;
}
