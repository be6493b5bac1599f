//! The form of terms.

#[cfg(any(test, feature = "validation"))]
mod validation;

use std::fmt;

use serde::{Deserialize, Serialize, Serializer};
use strict_input::amount::Amount;
use time::{PrimitiveDateTime, format_description::BorrowedFormatItem, macros::format_description};

use crate::ResultTerms;

/// Names of the terms that this program enforces.
pub const ENFORCED: &[&str] = &ALL;

/// Names of all terms, in the order of the fields.
const ALL: [&str; 7] = [
    "parties",
    "sealed",
    "validUntil",
    "limits",
    "budgets",
    "results",
    "replaces",
];

/// Maximum length of a list of parties, owners or reviewers.
pub const MAX_PARTIES: usize = 64;

/// Maximum number of limits in a contract.
pub const MAX_LIMITS: usize = 32;

/// Maximum number of budgets in a contract.
pub const MAX_BUDGETS: usize = 32;

/// Longest name of a budget, in characters.
pub const MAX_NAME_CHARS: usize = 100;

/// Largest amount of a budget, in thousandths.
pub const MAX_AMOUNT: u64 = 1_000_000_000_000;

/// Largest number of releases in a limit, and of seconds in a window.
pub const MAX_NUMBER: u64 = 1_000_000_000;

const FORM: &[BorrowedFormatItem<'_>] = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]Z");

/// The contract terms that the service enforces.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename_all = "camelCase", deny_unknown_fields))]
pub struct Terms {
    /// The IDs of the members who decide on the contract. If omitted, all voting members decide.
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = MAX_PARTIES)))]
    pub parties: Option<Vec<String>>,
    /// Whether only the parties and their clean rooms can read the contract text.
    #[cfg_attr(feature = "schema", schemars(default))]
    pub sealed: bool,
    /// The expiry time, after which nothing is released.
    pub valid_until: Option<Moment>,
    /// Limits on the number of key releases.
    #[cfg_attr(feature = "schema", schemars(default, length(max = MAX_LIMITS)))]
    pub limits: Vec<Limit>,
    /// Budgets that workloads can spend.
    #[cfg_attr(feature = "schema", schemars(default, length(max = MAX_BUDGETS)))]
    pub budgets: Vec<Budget>,
    /// The rules for approving results.
    pub results: Option<ResultTerms>,
    /// The ID of an accepted contract that this contract replaces once it is accepted.
    pub replaces: Option<String>,
}

/// A limit on key releases. A key release must be within every limit that applies to it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "ReleaseLimit"))]
pub struct Limit {
    /// The kind of key release to count.
    pub kind: LimitedKind,
    /// The ID of a single secret. If omitted, the limit applies to all items of this kind combined.
    pub item: Option<String>,
    /// The maximum number of key releases, in total or per window.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = MAX_NUMBER)))]
    pub most: u64,
    /// The window length in seconds. If omitted, the limit applies to the lifetime of the contract.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = MAX_NUMBER)))]
    pub per_seconds: Option<u64>,
}

/// The kind of item that a limit counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline))]
pub enum LimitedKind {
    /// Secrets.
    Secret,
    /// ID tokens.
    Token,
    /// Certificates issued by the contract's certificate authority.
    Certificate,
    /// Signatures created with the service's signing key.
    Signature,
}

/// An amount that workloads must charge before they compute. The budget's name indicates its unit.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Budget {
    /// A name chosen by the parties, such as `privacy of vitals-2025`.
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = MAX_NAME_CHARS)))]
    pub name: String,
    /// The total amount, in thousandths.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = MAX_AMOUNT)))]
    pub most: u64,
    /// The exact total, such as `0.000010`, if it cannot be expressed in thousandths. In that case, `most` is rounded
    /// up.
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>"))]
    pub exact_most: Option<Amount>,
    /// The percentage spent at which the budget's owners are warned.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 100)))]
    pub warn_at: Option<u64>,
    /// The IDs of the parties whose data the budget protects. Defaults to all parties.
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = MAX_PARTIES)))]
    pub owners: Option<Vec<String>>,
    /// Whether only approved analyses can charge the budget.
    #[serde(default)]
    pub only_approved: bool,
}

impl Budget {
    /// Returns the whole amount.
    #[must_use]
    pub fn total(&self) -> Amount {
        self.exact_most.unwrap_or(Amount::of_thousandths(self.most))
    }
}

/// A UTC time in whole seconds, in exactly this format: `2027-06-30T00:00:00Z`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "String")]
#[cfg_attr(feature = "schema", schemars(extend("format" = "date-time")))]
pub struct Moment(
    /// The time in Unix seconds.
    pub i64,
);

impl TryFrom<String> for Moment {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let parsed = PrimitiveDateTime::parse(&text, FORM).map(|time| Self(time.assume_utc().unix_timestamp()));
        let parsed = parsed.ok().filter(|moment| moment.to_string() == text);
        parsed.ok_or_else(|| format!("{text:?} is not a valid UTC time. Use the format 2027-06-30T00:00:00Z"))
    }
}

impl Serialize for Moment {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = time::OffsetDateTime::from_unix_timestamp(self.0).ok();
        match time.and_then(|time| time.format(FORM).ok()) {
            Some(text) => f.pad(&text),
            None => write!(f, "{} seconds after 1970", self.0),
        }
    }
}

impl LimitedKind {
    /// Returns the name, which is that of the kind in release records.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Token => "token",
            Self::Certificate => "certificate",
            Self::Signature => "signature",
        }
    }
}

/// The reason why the service rejects terms. The message identifies the offending term.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidTerms(pub String);

impl Terms {
    /// Returns whether there is a term of this name.
    #[must_use]
    pub fn is_known(name: &str) -> bool {
        ALL.contains(&name)
    }

    /// Returns whether a member decides on the contract; `None` if all counted members do.
    #[must_use]
    pub fn has_party(&self, member: &str) -> Option<bool> {
        self.parties
            .as_ref()
            .map(|parties| parties.iter().any(|party| party == member))
    }

    /// Returns the budget of a name.
    #[must_use]
    pub fn budget(&self, name: &str) -> Option<&Budget> {
        self.budgets.iter().find(|budget| budget.name == name)
    }
}

impl Limit {
    /// Returns what distinguishes a limit from the others of its contract. `most` can be raised, and does not.
    #[must_use]
    pub fn identity(&self) -> (LimitedKind, Option<&str>, Option<u64>) {
        (self.kind, self.item.as_deref(), self.per_seconds)
    }
}
