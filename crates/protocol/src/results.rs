//! The format levels at which the handling of results changes, and what a removal of data closes.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The format level from which the content of results stays in the ledger only, and a job's answer is padded only by
/// its runner.
pub const LEDGER_LEVEL: u64 = 7;

/// The format level from which removing a data key closes the results that were computed with it for good.
pub const REMOVAL_LEVEL: u64 = 8;

/// Something that the removal of a data key would close or end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Dependent {
    /// What the ID refers to.
    pub kind: DependentKind,
    /// The version of the contract that the item belongs to.
    pub contract_id: String,
    /// The ID of the result, query or run, or of the job's document.
    pub id: String,
}

/// The kinds of [`Dependent`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "camelCase")]
pub enum DependentKind {
    /// A result that its recipients can open.
    ApprovedResult,
    /// A result that awaits review.
    PendingResult,
    /// A query that has no answer yet.
    Query,
    /// A job's run that has no output yet.
    Run,
    /// An approved job with runs left.
    Job,
}

impl fmt::Display for Dependent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, contract_id, id } = self;
        match kind {
            DependentKind::ApprovedResult => write!(f, "the approved result {id} in {contract_id}"),
            DependentKind::PendingResult => write!(f, "the result {id} in {contract_id}, which awaits review"),
            DependentKind::Query => write!(f, "the unanswered query {id}"),
            DependentKind::Run => write!(f, "the unfinished run {id}"),
            DependentKind::Job => write!(f, "the approval of {id}, which must then be proposed and approved again"),
        }
    }
}
