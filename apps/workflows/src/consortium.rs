//! A consortium as its text describes it, compared with a living service.
//!
//! | Module | For |
//! |---|---|
//! | `plan` | what differs, and what would have to be proposed: a pure function of text and service |
//! | `present` | what a service has, and what its members have decided |
//! | `same` | whether two actions ask for the same |
//!
//! The text is the wish of its reader, and the service is the only state: nothing is removed because it is missing in the text, and
//! nothing comes back that somebody has rejected or ended.

mod current_state;
mod plan;
mod same;

use client::Action;
use serde_json::Value;

use crate::policy_change::PolicyChange;
pub use current_state::{Decision, Present, PresentContract};
pub use plan::{Difference, DraftBelow, EntryKind, Mismatch, Missing, Obstacle, Plan, PlannedEntry, Step};

/// The entries of a text, with ids in place of names, and contents in place of files.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Consortium {
    /// Members.
    pub members: Vec<WantedMember>,
    /// Issuers of tokens.
    pub issuers: Vec<WantedIssuer>,
    /// Contracts.
    pub contracts: Vec<WantedContract>,
    /// Documents that the members agree on.
    pub documents: Vec<WantedDocument>,
    /// Number of recovery shares that recover the service.
    pub recovery_threshold: Option<u64>,
}

/// A member.
#[derive(Debug, Clone, PartialEq)]
pub struct WantedMember {
    /// Its name in the text.
    pub name: String,
    /// Its id.
    pub id: String,
    /// The action that admits it; `None` if the text has its id alone.
    pub admission: Option<Action>,
}

/// An issuer of tokens.
#[derive(Debug, Clone, PartialEq)]
pub struct WantedIssuer {
    /// Its URL or name.
    pub url: String,
    /// Name and content of the bundle with the CA certificates of its server, PEM.
    pub bundle: Option<(String, String)>,
    /// Whether the service fetches its keys.
    pub auto_refresh: bool,
    /// Its keys, a JSON Web Key Set.
    pub keys: Option<Value>,
    /// Accepted audiences, none for any; `None` if the text does not say.
    pub audiences: Option<Vec<String>>,
}

/// A contract.
#[derive(Debug, Clone, PartialEq)]
pub struct WantedContract {
    /// Its id.
    pub id: String,
    /// Its text.
    pub data: Value,
    /// Its terms.
    pub terms: Option<Value>,
    /// The policy of its clean rooms, a part for each kind of evidence; empty if the text does not say.
    pub policy: Vec<PolicyChange>,
    /// Options to enable: `logging`, `telemetry`.
    pub options: Vec<String>,
}

/// A document that belongs to a contract.
#[derive(Debug, Clone, PartialEq)]
pub struct WantedDocument {
    /// Its id.
    pub id: String,
    /// Its contract.
    pub contract: String,
    /// Its text.
    pub data: Value,
}
