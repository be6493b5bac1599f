//! The ballot that a member submits for a proposal.

use ledger::ballots;

/// Ballot of a member. `Accept` and `Reject` have the same text as those of CCF's tools, so each side recognizes the
/// ballots of the other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ballot {
    /// Accept.
    Accept,
    /// Reject.
    Reject,
    /// A script that exports `vote(proposal, proposerId)`.
    Script(String),
}

impl Ballot {
    /// Returns the script that the service runs.
    #[must_use]
    pub fn script(&self) -> &str {
        match self {
            Self::Accept => ballots::ACCEPT,
            Self::Reject => ballots::REJECT,
            Self::Script(text) => text,
        }
    }

    /// Returns whether a script is that of this ballot, with any white space between the words.
    pub(crate) fn is_script(&self, text: &str) -> bool {
        self.script().split_whitespace().eq(text.split_whitespace())
    }

    /// Returns the ballot with this script text.
    #[must_use]
    pub fn from_script(text: String) -> Self {
        [Self::Accept, Self::Reject]
            .into_iter()
            .find(|ballot| ballot.script() == text)
            .unwrap_or(Self::Script(text))
    }
}
