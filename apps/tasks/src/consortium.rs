//! Compares a consortium file (`consortium.yaml`) with a running service.
//!
//! | Module | Purpose |
//! |---|---|
//! | `plan` | Computes the differences and the proposals that would resolve them, and checks them in a dry run |
//! | `current_state` | Reads the service's current state and its members' past decisions |
//! | `drift` | Lists the values that differ between two descriptions of a consortium |
//! | `same` | Decides whether two actions are equivalent |
//!
//! The file only expresses what its user wants, and the service is the only source of state. Nothing is removed because
//! the file omits it, and nothing that members have rejected or undone is proposed again automatically.
//!
//! [`text`] parses the file, [`comparison`] compares it with the service, and [`apply`] proposes the differences.
//! [`agreed`] describes the service in the file's terms, for [`export`] to write and for `cgs plan --check` to compare.
//! The service holds all state, and nothing is stored between runs.

pub mod agreed;
pub mod apply;
pub mod comparison;
mod current_state;
mod drift;
pub mod export;
mod plan;
mod same;
pub mod text;

use client::Action;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::{agreement::purpose::Purpose, policies::change::PolicyChange};
pub use current_state::{CurrentContract, CurrentState, Decision};
pub use drift::{Drift, DriftKind, drift};
pub use plan::{
    Difference, EquivalentProposals, Mismatch, Obstacle, OverwrittenDraft, Plan, PlannedEntry, Prerequisite, Step,
};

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

/// The kinds of item that a consortium file describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum EntryKind {
    /// A service setting.
    Service,
    Member,
    /// A token issuer, with its CA bundle and audiences.
    Issuer,
    /// A contract with its terms and policy.
    Contract,
    /// A scheduled policy replacement, named `CONTRACT/next-policy`.
    Policy,
    /// A contract option, named `CONTRACT/OPTION`.
    Option,
    /// A document that belongs to a contract.
    Document,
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
    pub purpose: Option<Purpose>,
    /// The terms that the service enforces.
    pub terms: Option<Value>,
    /// Whether the contract can be proposed without reviewers.
    pub allows_unreviewed: bool,
    /// The clean room attestation policy, with one part for each kind of evidence. Empty if the consortium file does
    /// not specify a policy.
    pub policy: Vec<PolicyChange>,
    /// The policy that replaces `policy` on a later date.
    pub next_policy: Option<ScheduledPolicy>,
    /// Options to enable: `logging`, `telemetry`.
    pub options: Vec<String>,
}

impl WantedContract {
    /// Merges the claims from all parts of the attestation policy.
    pub fn claims(&self) -> Map<String, Value> {
        let mut claims = Map::new();
        for part in &self.policy {
            deployment::change_policy(&mut claims, "add", &part.claims);
        }
        claims
    }
}

/// A scheduled replacement of a contract's attestation policy.
#[derive(Debug, Clone, PartialEq)]
pub struct ScheduledPolicy {
    /// Time at which the policy takes effect, such as `2027-06-30T00:00:00Z`.
    pub from: String,
    /// The accepted values of each claim.
    pub claims: Map<String, Value>,
}

/// A contract document listed in the consortium file.
#[derive(Debug, Clone, PartialEq)]
pub struct WantedDocument {
    pub id: String,
    pub contract: String,
    pub data: Value,
}
