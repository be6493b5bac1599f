//! Types and rules shared by the service and its clients.
//!
//! Any constitution rule that Rust code needs is defined once, in this crate. The service, `client` and everything
//! built on `client` use these definitions.

pub mod absence;
mod acknowledgement;
pub mod action_names;
mod actions;
pub mod anchor;
mod answers;
pub mod api;
mod ballots;
pub mod codes;
pub mod consent;
pub mod continuity;
pub mod countersigning;
pub mod custody;
mod deciders;
pub mod delivery;
pub mod exit;
mod fields;
pub mod handover;
pub mod imported_tables;
pub mod jobs;
pub mod locks;
mod members;
pub mod nodes;
pub mod owner_access;
pub mod parameter;
mod principals;
mod record;
mod rehearsal;
pub mod results;
mod runs;
mod secret_id;
pub mod stale_keys;
pub mod table_documents;
pub mod tables;
pub mod terms;

pub use acknowledgement::AckStatement;
pub use actions::{Action, IssuerTrust, Phrases, ShippedAction, Validity, argument, shipped_action, shipped_actions};
pub use answers::{FailedCheck, Reason, TenantIssuer};
pub use ballots::DocumentBallot;
pub use deciders::{ActionView, Deciders, Matter, actions_in};
pub use fields::{JsonFields, add_some, without_nulls};
pub use members::{given_name, is_counted, is_truthy};
pub use principals::{Approver, Principal, PrincipalKind};
pub use record::RecordField;
pub use rehearsal::{REHEARSAL_DAYS, Rehearsal};
pub use runs::{RunCancellation, canonical_run};
pub use secret_id::SecretId;
pub use terms::results::{INLINE_LOCATION, MAX_INLINE_BYTES, MAX_READERS, ResultTerms};
pub use terms::{Parties, parties_in};

/// The format level of version 0.5, whose rules `replication::FORMAT_LEVEL` lists.
pub const LEVEL_9: u64 = 9;
