//! Governance proposals.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The state of a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum ProposalState {
    /// Open for votes. The proposer can still withdraw it.
    Open,
    /// Accepted and applied.
    Accepted,
    /// Withdrawn by its proposer.
    Withdrawn,
    /// Rejected by the votes.
    Rejected,
    /// Accepted, but the constitution's `apply` function failed.
    Failed,
    /// Dropped because another proposal was accepted, such as one that replaced the constitution.
    Dropped,
}

impl ProposalState {
    /// Returns the name as it appears within a sentence.
    pub fn lowercase_name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// A script failure recorded in the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Failure"))]
pub struct ScriptFailure {
    /// The exception that was thrown or the limit that was exceeded.
    pub reason: String,
    /// The stack trace, if available.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
}

/// A governance proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Proposal {
    /// Number of ballots cast.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub ballot_count: usize,
    /// The IDs of the members who have voted.
    // Clients do not read this field, because the agent passes proposals on and Azure's agent lacks it.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(!skip_deserializing, required))]
    pub ballot_submitters: Option<Vec<String>>,
    /// The error that prevented the proposal from being applied, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<ScriptFailure>,
    /// The votes, keyed by member ID. Present once the proposal is decided.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub final_votes: Option<BTreeMap<String, bool>>,
    /// Hex-encoded proposal ID.
    #[serde(rename = "proposalId")]
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-f]*$")))]
    pub id: String,
    /// The proposal's state.
    #[serde(rename = "proposalState")]
    pub state: ProposalState,
    /// Member ID of the proposer.
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-f]*$")))]
    pub proposer_id: String,
    /// The ballots that failed to produce a vote, keyed by member ID. Present once the proposal is decided.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vote_failures: Option<BTreeMap<String, ScriptFailure>>,
}

impl Proposal {
    /// Returns whether members can vote on the proposal.
    pub fn is_open(&self) -> bool {
        self.state == ProposalState::Open
    }
}

/// A member's vote on an accepted proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", schemars(rename = "FinalVote"))]
pub struct Vote {
    pub member_id: String,
    pub vote: bool,
}

/// An approver's ballot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", schemars(rename = "ApproverBallot"))]
pub struct UserVote {
    /// The member or user ID.
    pub approver_id: String,
    pub ballot: UserBallot,
}

/// An approver's decision on a user document proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub enum UserBallot {
    /// Accept the proposal.
    Accepted,
    /// Reject the proposal. A single rejection is final.
    Rejected,
}
