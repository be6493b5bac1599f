//! Compares a consortium file (`consortium.yaml`) with a running service.
//!
//! | Module | Purpose |
//! |---|---|
//! | `plan` | Computes the differences and the proposals that would resolve them, as a pure function of the file and the service state |
//! | `present` | Reads the service's current state and its members' past decisions |
//! | `same` | Decides whether two actions are equivalent |
//!
//! The file only expresses what its user wants, and the service is the only source of state. Nothing is removed because
//! the file omits it, and nothing that members have rejected or undone is proposed again automatically.

mod current_state;
mod plan;
mod same;

use client::Action;
use serde_json::Value;

use crate::policy_change::PolicyChange;
pub use current_state::{CurrentContract, CurrentState, Decision};
pub use plan::{Difference, EntryKind, Mismatch, Obstacle, OverwrittenDraft, Plan, PlannedEntry, Prerequisite, Step};

/// The desired state from a consortium file, with names resolved to IDs and file references replaced by their contents.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Consortium {
    pub members: Vec<WantedMember>,
    pub issuers: Vec<WantedIssuer>,
    pub contracts: Vec<WantedContract>,
    /// Documents on which the members vote.
    pub documents: Vec<WantedDocument>,
    /// Number of recovery shares needed to recover the service.
    pub recovery_threshold: Option<u64>,
}

/// A member listed in the consortium file.
#[derive(Debug, Clone, PartialEq)]
pub struct WantedMember {
    pub name: String,
    pub id: String,
    /// The action that admits the member, or `None` if the consortium file gives only its ID.
    pub admission: Option<Action>,
}

/// A token issuer listed in the consortium file.
#[derive(Debug, Clone, PartialEq)]
pub struct WantedIssuer {
    /// The issuer's URL or name.
    pub url: String,
    /// The name and PEM content of the CA bundle for the issuer's server.
    pub bundle: Option<(String, String)>,
    /// Whether the service fetches the issuer's keys automatically.
    pub auto_refresh: bool,
    /// The issuer's keys, as a JSON Web Key Set.
    pub keys: Option<Value>,
    /// The accepted audiences, where an empty list accepts any audience. `None` if the consortium file does not specify
    /// them.
    pub audiences: Option<Vec<String>>,
}

/// A contract listed in the consortium file.
#[derive(Debug, Clone, PartialEq)]
pub struct WantedContract {
    pub id: String,
    /// The contract text.
    pub data: Value,
    /// The terms that the service enforces.
    pub terms: Option<Value>,
    /// The clean room attestation policy, with one part for each kind of evidence. Empty if the consortium file does
    /// not specify a policy.
    pub policy: Vec<PolicyChange>,
    /// Options to enable: `logging`, `telemetry`.
    pub options: Vec<String>,
}

/// A contract document listed in the consortium file.
#[derive(Debug, Clone, PartialEq)]
pub struct WantedDocument {
    pub id: String,
    pub contract: String,
    pub data: Value,
}
