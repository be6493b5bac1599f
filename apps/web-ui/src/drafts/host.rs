//! Who hosts the service's nodes. A host can run a hidden copy of the service, in which budgets and withdrawals do not
//! hold, so it must be unable to read a result until the other reviewers have approved it.

use protocol::{Principal, ResultTerms};

/// The answer in the terms form. The terms do not store it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum NodeHost {
    /// The form was posted without this field.
    #[default]
    NotAsked,
    Unanswered,
    /// An organisation that has no role in the contract.
    Outsider,
    /// Several members, of which only one could read last.
    Several,
    Member(String),
}

impl NodeHost {
    pub(super) fn from_field(value: String) -> Self {
        match value.as_str() {
            "" => Self::Unanswered,
            "outsider" => Self::Outsider,
            "several" => Self::Several,
            _ => Self::Member(value),
        }
    }

    /// Returns whether the form's option with this value is selected.
    pub(super) fn is(&self, value: &str) -> bool {
        *self == Self::from_field(value.to_owned())
    }

    /// Checks that the host needs the approval of every other reviewer to read a result.
    ///
    /// # Errors
    /// Returns a user-facing message that says which field to change.
    pub(super) fn check_reads_last(&self, results: &ResultTerms) -> Result<(), &'static str> {
        let Self::Member(host) = self else { return Ok(()) };
        if results.reviewers.iter().all(|reviewer| reviewer == host) {
            Err("The host of the nodes cannot be the only reviewer. Select another party that approves results.")
        } else if results.needed() < results.reviewers.len() {
            Err("Every reviewer must approve before the host reads a result. Leave the number of approvals blank.")
        } else if results.looks_early(&Principal::member(host)) {
            Err("The host of the nodes would read results before the other reviewers approve them. For the host, \
                 clear “Reviews first”, and select “Approves results” only together with “Receives results”.")
        } else {
            Ok(())
        }
    }
}
