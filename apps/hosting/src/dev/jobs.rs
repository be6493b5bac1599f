//! The contract that jobs need in a simulation.

use serde_json::{Value, json};

const CONTRACT_TEXT: &str = "\
A clean room runs scripts on the parties' raw data. Each owner of an input must approve a script before it can run.

Every party reviews each output before it is released to all parties.

This contract is for testing on a single machine.
";

/// Returns the contract's text and its terms for results: all parties must approve a result.
pub(super) fn contract(recipients: &[Value], parties: &[&str], first_reviewers: &[&str]) -> (Value, Value) {
    let results = json!({
        "reviewers": parties, "needs": parties.len(), "recipients": recipients, "firstReviewers": first_reviewers,
    });
    (CONTRACT_TEXT.into(), results)
}
