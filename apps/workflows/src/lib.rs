//! Member-side logic shared by the command line, the web UI, the portal and the member agent.
//!
//! | Module | Purpose |
//! |---|---|
//! | `text` | Reads a contract or document, unsealing it if needed, and writes drafts: [`TextKind`], [`CurrentText`] |
//! | `results` | Opening clean room results, and the reviewers' decisions on them |
//! | `analyses` | Writing, checking and proposing an analysis |
//! | `answers` | Clean room answers to queries |
//! | `jobs` | Proposing, approving and running scripts, and reading their outputs |
//! | `tables` | Signing and withdrawing table descriptions |
//! | `data_sets` | The data that a contract's parties have provided, with the columns that they share |
//! | `owner_store` | The storage that a profile uploads encrypted files to |
//! | `terms` | Contract terms in plain language |
//! | `versions` | The contracts that have replaced a contract, and which of them its name stands for |
//! | `annexes` | The annexes that a replacement keeps |
//! | `service_keys` | Generates the keys that a vote has approved |
//! | `purpose` | Whether a contract is for jobs or for queries |
//! | `privacy` | Budget amounts in plain language, and what a privacy budget permits |
//! | `actions`, `phrase` | Describes a proposal's actions as a [`Phrase`] |
//! | `description`, `delegations` | The values that a proposal signs, such as a newcomer's code, and their meaning |
//! | `changes`, `remarks` | The records that a proposal would change, and the consequences |
//! | `check` | Errors and warnings for a proposal's actions, before they are signed |
//! | `deployments` | Checks the template or guest image that a policy admits, on request and before a vote |
//! | `tasks` | The open tasks of each contract and of the caller, and who can do them |
//! | `decisions` | Loads, checks, describes and signs what a member approves or rejects |
//! | `risks` | The three questions about who else could get an owner's data, and the warnings that they imply |
//! | `log` | Service log entries in plain language, for lists and for the web UI |
//! | `consortium` | Compares a consortium file with a running service |
//! | `policy_change`, `policy_description`, `policy_lint` | Clean room policies: changes, plain language and mistakes |
//!
//! ```
//! use client::{Action, Names};
//! use serde_json::json;
//!
//! let action = Action::remove_jwt_issuer("https://login.example");
//! let request = workflows::request(&[action], &Names::default());
//! assert_eq!(format!("Ada proposes to {request}."), "Ada proposes to stop accepting tokens from https://login.example.");
//! ```
//!
//! Functions that take a service send requests to it, and all others are pure. Results can contain member-supplied
//! text, which the caller must escape for a terminal or HTML.
//!
//! # Invariants
//!
//! - Front ends sign no ballot themselves. They render a decision, and pass the answer back to [`decisions`].
//! - `cgs apply` votes for a proposal only if its effect exactly matches an entry in the file. A partial match is not
//!   enough, because a subset of the actions can grant more than the full set.
//! - `cgs plan` keeps no copy of the service's rules. The node evaluates each entry with the real handlers, in a
//!   transaction that it never commits (`execute::signed::dry_run`).
//! - `cgs export` writes one `Consortium` value, and `cgs plan --check` compares the file with that same value.

mod absent;
mod actions;
pub mod annexes;
pub mod answers;
mod batches;
mod changes;
pub mod check;
mod consequences;
pub mod consortium;
pub mod data_sets;
pub mod decisions;
pub mod delegations;
pub mod deliveries;
pub mod deployments;
pub mod description;
pub mod draft_history;
pub mod execution;
pub mod jobs;
pub mod join_request;
pub mod key_services;
pub mod log;
pub mod owner_store;
pub mod parameters;
pub mod parties;
mod phrase;
pub mod pods;
pub mod policy_change;
pub mod policy_description;
pub mod policy_lint;
pub mod privacy;
pub mod purpose;
pub mod queries;
mod recent_contracts;
mod remarks;
pub mod restart;
pub mod results;
pub mod risks;
pub mod service_keys;
pub mod tables;
pub mod tasks;
pub mod terms;
mod text;
pub mod versions;

pub use absent::if_found;
pub use actions::{
    contract_of, ends_with_rejection, needs_one_party, replace_same_value, replaced_value, request, request_with,
};
pub use consequences::{Consequences, consequences};
pub use phrase::{Part, Phrase};
pub use remarks::PODS_AFTER_RENEWAL;
use remarks::{departing_voters, describe_departure, field_of, remarks, unverified_value_message};
use strict_input::amount::Amount;
pub use text::{CurrentText, DraftDetails, Seal, TextKind, title};

/// Formats a Unix time as `YYYY-MM-DD`.
pub fn format_date(seconds: i64) -> String {
    let date = time::OffsetDateTime::from_unix_timestamp(seconds).map(time::OffsetDateTime::date);
    date.map_or_else(|_| seconds.to_string(), |date| date.to_string())
}

/// Formats a Unix time as `YYYY-MM-DD HH:MM` in UTC.
pub fn format_minute(seconds: i64) -> String {
    let form = time::macros::format_description!("[year]-[month]-[day] [hour]:[minute]");
    let time = time::OffsetDateTime::from_unix_timestamp(seconds).ok();
    time.and_then(|time| time.format(&form).ok()).unwrap_or_else(|| "-".into())
}

/// Formats a number with thousands separators, such as `-10,412.5`.
pub fn format_number(number: impl ToString) -> String {
    let mut text = number.to_string();
    let start = usize::from(text.starts_with('-'));
    let mut end = text.find('.').unwrap_or(text.len());
    while end > start + 3 {
        end -= 3;
        text.insert(end, ',');
    }
    text
}

/// Joins items into an English list: `a`, `a and b`, or `a, b and c`.
pub fn format_list(parts: &[String]) -> String {
    match parts {
        [] => String::new(),
        [one] => one.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// Formats a number with a noun that has a regular plural.
pub fn pluralise(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Returns the 12-character prefix of an ID, which commands accept in place of the full ID.
pub fn short(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}

/// Returns the first `max` items, followed by "and N more" if there are others.
pub fn abridge(items: impl IntoIterator<Item = String>, max: usize) -> Vec<String> {
    let mut items = items.into_iter();
    let mut listed: Vec<String> = items.by_ref().take(max).collect();
    let more = items.count();
    listed.extend((more > 0).then(|| format!("and {more} more")));
    listed
}

/// Formats a byte count in kB, MB or GB.
#[expect(clippy::cast_precision_loss, reason = "one decimal is shown")]
pub fn format_size(bytes: u64) -> String {
    match bytes {
        0..100_000 => format!("{:.1} kB", bytes as f64 / 1e3),
        100_000..1_000_000_000 => format!("{:.1} MB", bytes as f64 / 1e6),
        _ => format!("{:.1} GB", bytes as f64 / 1e9),
    }
}

/// Formats a budget amount from its two fields in a record.
fn amount(thousandths: u64, exact: Option<&str>) -> String {
    privacy::format_amount(Amount::from_record(thousandths, exact))
}

/// Formats an RFC 3339 time from a contract's terms as `YYYY-MM-DD HH:MM UTC`.
pub fn format_moment(text: &str) -> String {
    let short = text.strip_suffix(":00Z").or_else(|| text.strip_suffix('Z')).unwrap_or(text);
    short.replace('T', " ") + " UTC"
}
