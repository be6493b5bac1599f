//! The ballot that a member submits for a proposal.

use ledger::ballots;

/// A member's ballot. `Accept` and `Reject` use the same scripts as CCF's tools, so that cgs and those tools recognise
/// each other's ballots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ballot {
    /// A vote in favour.
    Accept,
    /// A vote against.
    Reject,
    /// A script that exports `vote(proposal, proposerId)`.
    Script(String),
}

impl Ballot {
    /// Returns the ballot script that the service evaluates.
    pub fn script(&self) -> &str {
        match self {
            Self::Accept => ballots::ACCEPT,
            Self::Reject => ballots::REJECT,
            Self::Script(text) => text,
        }
    }

    /// Creates a ballot from a script, recognising the standard accept and reject scripts.
    pub fn from_script(text: String) -> Self {
        [Self::Accept, Self::Reject].into_iter().find(|ballot| ballot.script() == text).unwrap_or(Self::Script(text))
    }
}
