//! A member's tasks, written once for the command line, the web UI, the portal and the member agent.
//!
//! | Module | Subject |
//! |---|---|
//! | [`members`] | Admission, keys, token issuers and restarts |
//! | [`agreement`] | Drafts, terms, annexes, amendments and consent |
//! | [`voting`] | What a voter sees, the checks before signing, and what follows a deciding vote |
//! | [`policies`] | Attestation policies, and the deployments that they admit |
//! | [`data`] | Providing, describing, delivering and removing an owner's data |
//! | [`jobs`], [`queries`] | Proposing, approving and running them, with their [`parameters`] |
//! | [`results`] | Reviewing and opening what a clean room has produced |
//! | [`status`], [`log`] | Who must act next, and what has happened |
//! | [`consortium`] | `consortium.yaml` |
//!
//! The other modules serve these. A task reports its progress to a [`reporter::Reporter`], and fails with an
//! [`error::TaskError`] or the client's error.
//!
//! ```
//! use client::{Action, Names};
//! use serde_json::json;
//!
//! let action = Action::remove_jwt_issuer("https://login.example");
//! let request = tasks::request(&[action], &Names::default());
//! assert_eq!(format!("Ada proposes to {request}."), "Ada proposes to stop accepting tokens from https://login.example.");
//! ```
//!
//! Results can contain member-supplied text, which the caller must escape for a terminal or HTML.
//!
//! # Invariants
//!
//! - Nothing prompts.
//! - Front ends sign no ballot themselves. They render a decision, and pass the answer back to [`voting::decisions`].
//! - An object is recorded before it is uploaded, and only recorded objects are deleted.
//! - Only a `CheckedPlan` can be applied.
//! - `cgs apply` votes for a proposal only if its effect exactly matches an entry in the file. A partial match is not
//!   enough, because a subset of the actions can grant more than the full set.
//! - `cgs plan` keeps no copy of the service's rules. The node evaluates each entry with the real handlers, in a
//!   transaction that it never commits (`execute::signed::dry_run`).
//! - `cgs export` writes one `Consortium` value, and `cgs plan --check` compares the file with that same value.

mod absent;
pub mod agreement;
mod batches;
pub mod consortium;
pub mod data;
pub mod error;
pub mod files;
mod format;
pub mod hint;
pub mod jobs;
pub mod log;
pub mod manual;
pub mod members;
pub mod new_file;
pub mod parameters;
mod phrase;
pub mod policies;
pub mod program;
pub mod progress;
pub mod python;
pub mod queries;
pub mod reporter;
pub mod results;
pub mod status;
#[cfg(test)]
mod testing;
pub mod voting;

pub use absent::if_found;
pub use agreement::text::{CurrentText, DraftDetails, Seal, TextKind, title};
use format::amount;
pub use format::{
    abridge, format_date, format_list, format_minute, format_moment, format_now, format_number, format_size,
    format_timestamp, pluralise, short,
};
pub use phrase::{Part, Phrase};
pub use voting::actions::{
    contract_of, ends_with_rejection, needs_one_party, replace_same_value, replaced_value, request, request_with,
};
pub use voting::consequences::{Consequences, consequences};
pub use voting::remarks::PODS_AFTER_RENEWAL;
use voting::remarks::{departing_voters, describe_departure, field_of, remarks, unverified_value_message};
