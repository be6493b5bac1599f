//! What a member does, once, for the command line, the page, the desk and the agent.
//!
//! | Module | For |
//! |---|---|
//! | `text` | reads a contract or document with its seal, and writes its draft: [`TextKind`], [`CurrentText`] |
//! | `results` | decisions on results of clean rooms |
//! | `answers` | answers of clean rooms to questions |
//! | `tables` | signs for tables, and takes them back |
//! | `terms` | terms of contracts in words |
//! | `actions`, `phrase` | what a proposal asks for, as a [`Phrase`] |
//! | `changes`, `remarks` | the records that a proposal would change, and what follows from that |
//! | `check` | errors and warnings for the actions of a proposal, before they are signed |
//! | `log` | entries of the log in words, for a list and for a page |
//! | `consortium` | a consortium as one text, compared with a living service |
//! | `policy_change`, `policy_lint` | policies of clean rooms: what changes, and mistakes in them |
//!
//! ```
//! use client::{Action, Names};
//! use serde_json::json;
//!
//! let action = Action::new("remove_jwt_issuer", json!({"issuer": "https://login.example"}));
//! let request = member::request(&[action], &Names::default());
//! assert_eq!(format!("Ada proposes to {request}."), "Ada proposes to stop accepting tokens from https://login.example.");
//! ```
//!
//! Functions that take a service speak to it; all others are pure. Their results contain texts of members, which a caller escapes for a terminal or a page.

mod actions;
pub mod answers;
mod changes;
pub mod check;
mod consequences;
pub mod consortium;
pub mod log;
mod phrase;
pub mod pods;
pub mod policy_change;
pub mod policy_lint;
mod remarks;
pub mod results;
pub mod tables;
pub mod terms;
mod text;

pub use actions::{
    contract_of, ends_with_rejection, needs_one_party, replace_same_value, replaced_value, request, request_with,
};
pub use changes::{Record, Records, effect};
pub use consequences::{Consequences, consequences};
pub use phrase::{Part, Phrase};
pub use remarks::{Departure, PODS_AFTER_RENEWAL, field_of, leaving, remarks, unknown_value};
use strict_input::amount::Amount;
pub use text::{CurrentText, DraftDetails, Seal, TextKind, title};

/// Formats a time as `YYYY-MM-DD`.
fn date(seconds: i64) -> String {
    let date = time::OffsetDateTime::from_unix_timestamp(seconds).map(time::OffsetDateTime::date);
    date.map_or_else(|_| seconds.to_string(), |date| date.to_string())
}

/// Formats an amount as budgets count: `8.000`, or `0.000001` where thousandths are too coarse.
fn amount(thousandths: u64, exact: Option<&str>) -> String {
    Amount::of_record(thousandths, exact).to_string()
}

/// Formats a time in terms of contracts as `YYYY-MM-DD HH:MM UTC`.
#[must_use]
pub fn moment(text: &str) -> String {
    let short = text
        .strip_suffix(":00Z")
        .or_else(|| text.strip_suffix('Z'))
        .unwrap_or(text);
    short.replace('T', " ") + " UTC"
}
