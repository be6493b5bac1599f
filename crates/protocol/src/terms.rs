//! The data types and JSON format of contract terms.
//!
//! The service reads [`Terms`] strictly, with `Terms::parse`. Programs that only display or edit terms must cope with
//! newer services, so they use [`TermsDocument`] or [`Terms::from_json_lossy`].
//!
//! Code that must handle every term destructures [`Terms`] without `..`, so that a new field is a compile error there.
//! The types have `to_json` methods instead of `Serialize`, which would add default values to the OpenAPI document.

mod amounts;
mod countersigners;
mod document;
pub(crate) mod results;
#[cfg(any(test, feature = "validation"))]
mod validation;

use std::fmt;

pub use amounts::format_amount;
pub use document::TermsDocument;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned, de::Error as _};
use serde_json::{Map, Value, json};
use strict_input::amount::Amount;
use time::{PrimitiveDateTime, format_description::BorrowedFormatItem, macros::format_description};

use crate::{JsonFields as _, ResultTerms, add_some};

/// JSON keys of the terms, for code that must preserve or inspect the JSON as it was written.
pub mod key {
    /// See [`Terms::parties`](super::Terms::parties).
    pub const PARTIES: &str = "parties";
    /// See [`Terms::sealed`](super::Terms::sealed).
    pub const SEALED: &str = "sealed";
    /// See [`Terms::valid_until`](super::Terms::valid_until).
    pub const VALID_UNTIL: &str = "validUntil";
    /// See [`Terms::limits`](super::Terms::limits).
    pub const LIMITS: &str = "limits";
    /// See [`Terms::budgets`](super::Terms::budgets).
    pub const BUDGETS: &str = "budgets";
    /// See [`Terms::results`](super::Terms::results).
    pub const RESULTS: &str = "results";
    /// See [`Terms::replaces`](super::Terms::replaces).
    pub const REPLACES: &str = "replaces";
    /// See [`Terms::private_outputs`](super::Terms::private_outputs).
    pub const PRIVATE_OUTPUTS: &str = "privateOutputs";
    /// See [`Terms::spark`](super::Terms::spark).
    pub const SPARK: &str = "spark";
    /// The key inside [`RESULTS`] that lists who can open approved results.
    pub const RECIPIENTS: &str = "recipients";
    /// The key inside [`RESULTS`] that lists the reviewers that can view a result before others have approved it. It is
    /// also an argument of the `extend_contract` action.
    pub const FIRST_REVIEWERS: &str = "firstReviewers";
    /// The key inside each entry of [`BUDGETS`] that holds the budget's exact total, if it cannot be expressed in
    /// thousandths.
    pub const EXACT_MOST: &str = "exactMost";
    /// See [`Budget::unit`](super::Budget::unit).
    pub const UNIT: &str = "unit";
}

/// The constitution feature that contracts need in order to specify `firstReviewers` in their results term. A
/// constitution that supports it lists this name in `features()`. Older constitutions do not.
pub const FIRST_REVIEWERS: &str = "results.firstReviewers";

/// The feature name for exact budget amounts, which older constitutions do not support. Newer constitutions list it in
/// `features()`.
pub const EXACT_BUDGETS: &str = "budgets.exactMost";

/// The feature name for budgets with a unit, which older constitutions do not support.
pub const BUDGET_UNITS: &str = "budgets.unit";

/// JSON pointer from the terms to the list of first reviewers.
pub const FIRST_REVIEWERS_POINTER: &str = "/results/firstReviewers";

/// The names of the terms that this version of cgs enforces.
pub const ENFORCED: &[&str] = &ALL;

/// The names of all terms, in field order.
const ALL: [&str; 9] = [
    key::PARTIES,
    key::SEALED,
    key::VALID_UNTIL,
    key::LIMITS,
    key::BUDGETS,
    key::RESULTS,
    key::REPLACES,
    key::PRIVATE_OUTPUTS,
    key::SPARK,
];

/// Maximum length of a list of parties, owners or reviewers.
pub const MAX_PARTIES: usize = 64;

pub const MAX_LIMITS: usize = 32;

pub const MAX_BUDGETS: usize = 32;

/// Maximum length of a budget's name, in characters.
pub const MAX_NAME_CHARS: usize = 100;

/// Maximum total of a budget, in thousandths of the budget's unit.
pub const MAX_AMOUNT: u64 = 1_000_000_000_000;

/// Maximum number of key releases in a limit, and maximum length of a limit's window in seconds.
pub const MAX_NUMBER: u64 = 1_000_000_000;

const TIMESTAMP_FORMAT: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]Z");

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
    /// Whether a job can have output files that only one party can read, and that the other reviewers approve unread.
    #[cfg_attr(feature = "schema", schemars(default))]
    pub private_outputs: bool,
    /// Whether jobs can run on Spark, which shows hosts and storage providers how a script reads and exchanges data.
    #[cfg_attr(feature = "schema", schemars(default))]
    pub spark: bool,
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
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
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
    /// A kind that a newer service supports. Strict parsing never produces this variant.
    #[serde(skip)]
    Unknown(String),
}

/// An amount that workloads must charge before they compute.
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
    pub exact_most: Option<ExactAmount>,
    /// The unit of the amounts. A privacy budget without a unit is measured in epsilon. A later version of a contract
    /// can move it to rho, and no other change of unit is allowed.
    pub unit: Option<BudgetUnit>,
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

/// Returns the rho that covers any charges that add up to `epsilon`.
///
/// An epsilon-differentially private answer satisfies zCDP with rho = epsilon² / 2 (Bun and Steinke, 2016), and also
/// with rho = epsilon, which bounds the Rényi divergence of every order. Each bound is at least as large for a sum as
/// for its parts together, so the individual charges are not needed.
pub fn as_rho(epsilon: Amount) -> Amount {
    epsilon.min(epsilon.half_square())
}

/// The unit of a budget's amounts.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline))]
pub enum BudgetUnit {
    /// The privacy loss of zero-concentrated differential privacy (zCDP).
    Rho,
    /// A unit that a newer service supports. Strict parsing never produces this variant.
    #[serde(skip)]
    Unknown(String),
}

impl BudgetUnit {
    pub fn from_name(name: &str) -> Self {
        Self::deserialize(json!(name)).unwrap_or_else(|_| Self::Unknown(name.to_owned()))
    }

    /// Returns the unit's name as it appears in the terms.
    pub fn name(&self) -> &str {
        match self {
            Self::Rho => "rho",
            Self::Unknown(name) => name,
        }
    }
}

impl Budget {
    /// Creates a budget without a unit that all parties own.
    pub fn new(name: impl Into<String>, total: Amount) -> Self {
        Self {
            name: name.into(),
            most: total.thousandths_up(),
            exact_most: total.finer().map(ExactAmount::from),
            unit: None,
            warn_at: None,
            owners: None,
            only_approved: false,
        }
    }

    /// Returns the budget's total size, using the exact value if there is one.
    pub fn total(&self) -> Amount {
        let exact = self.exact_most.as_ref().map(|exact| exact.amount);
        exact.unwrap_or(Amount::from_thousandths(self.most))
    }

    /// Reads a budget and ignores unknown fields. Returns `None` if a known field is missing or has the wrong type.
    fn from_json_lossy(json: &Value) -> Option<Self> {
        let most = json.number("most")?;
        let exact = |text: String| ExactAmount { amount: Amount::from_record(most, Some(&text)), text };
        let unit: Option<String> = optional(json, key::UNIT).ok()?;
        Some(Self {
            name: json.text("name")?.to_owned(),
            most,
            exact_most: optional(json, key::EXACT_MOST).ok()?.map(exact),
            unit: unit.as_deref().map(BudgetUnit::from_name),
            warn_at: optional(json, "warnAt").ok()?,
            owners: optional(json, "owners").ok()?,
            only_approved: json.get("onlyApproved").map_or(Some(false), Value::as_bool)?,
        })
    }

    /// Returns the budget as JSON, without the fields that are not set.
    pub fn to_json(&self) -> Value {
        let Self { name, most, exact_most, unit, warn_at, owners, only_approved } = self;
        let mut json = Map::new();
        json.insert("name".into(), json!(name));
        json.insert("most".into(), json!(most));
        add_some(&mut json, key::EXACT_MOST, exact_most.as_ref().map(ExactAmount::as_str));
        add_some(&mut json, key::UNIT, unit.as_ref().map(BudgetUnit::name));
        add_some(&mut json, "warnAt", *warn_at);
        add_some(&mut json, "owners", owners.clone());
        add_some(&mut json, "onlyApproved", only_approved.then_some(true));
        json.into()
    }
}

/// An amount with its original spelling. `0.00001` and `0.000010` are different terms when drafts are compared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExactAmount {
    amount: Amount,
    text: String,
}

impl ExactAmount {
    /// Returns the amount as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl From<Amount> for ExactAmount {
    fn from(amount: Amount) -> Self {
        let text = amount.to_string();
        Self { amount, text }
    }
}

impl<'de> Deserialize<'de> for ExactAmount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(deserializer)?;
        let amount = Amount::deserialize(&json).map_err(D::Error::custom)?;
        Ok(match json {
            Value::String(text) => Self { amount, text },
            _ => amount.into(),
        })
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
        let parsed =
            PrimitiveDateTime::parse(&text, TIMESTAMP_FORMAT).map(|time| Self(time.assume_utc().unix_timestamp()));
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
        match time.and_then(|time| time.format(TIMESTAMP_FORMAT).ok()) {
            Some(text) => f.pad(&text),
            None => write!(f, "{} seconds after 1970", self.0),
        }
    }
}

impl LimitedKind {
    /// Looks up a kind by its name. Returns `None` for a kind that this version does not support.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::deserialize(json!(name)).ok()
    }

    /// Returns the name of this kind as it appears in key release records.
    pub fn name(&self) -> &str {
        match self {
            Self::Secret => "secret",
            Self::Token => "token",
            Self::Certificate => "certificate",
            Self::Signature => "signature",
            Self::Unknown(name) => name,
        }
    }
}

/// The reason why the service rejects terms. The message identifies the offending term.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidTerms(pub String);

impl Terms {
    /// Reads the terms without validating them, and skips anything that is unknown or malformed. Never enforce the
    /// result. To display terms, use [`TermsDocument`], which keeps the skipped terms.
    pub fn from_json_lossy(json: &Value) -> Self {
        let limits = json.list(key::LIMITS).iter();
        let budgets = json.list(key::BUDGETS).iter();
        Self {
            parties: parties_in(json),
            sealed: json.get(key::SEALED) == Some(&Value::Bool(true)),
            valid_until: optional(json, key::VALID_UNTIL).ok().flatten(),
            limits: limits.filter_map(Limit::from_json_lossy).collect(),
            budgets: budgets.filter_map(Budget::from_json_lossy).collect(),
            results: json.get(key::RESULTS).and_then(ResultTerms::from_json_lossy),
            replaces: json.text(key::REPLACES).map(str::to_owned),
            private_outputs: json.get(key::PRIVATE_OUTPUTS) == Some(&Value::Bool(true)),
            spark: json.get(key::SPARK) == Some(&Value::Bool(true)),
        }
    }

    /// Returns the terms that are set, as a JSON object. Drafts store the keys in this order.
    pub fn to_json(&self) -> Map<String, Value> {
        let Self { parties, sealed, valid_until, limits, budgets, results, replaces, private_outputs, spark } = self;
        let non_empty = |entries: Vec<Value>| Some(entries).filter(|entries| !entries.is_empty());
        let limits = limits.iter().map(Limit::to_json).collect();
        let budgets = budgets.iter().map(Budget::to_json).collect();
        let mut json = Map::new();
        add_some(&mut json, key::PARTIES, parties.clone());
        add_some(&mut json, key::VALID_UNTIL, valid_until.map(|end| end.to_string()));
        add_some(&mut json, key::LIMITS, non_empty(limits));
        add_some(&mut json, key::BUDGETS, non_empty(budgets));
        add_some(&mut json, key::REPLACES, replaces.clone());
        add_some(&mut json, key::SEALED, sealed.then_some(true));
        add_some(&mut json, key::RESULTS, results.as_ref().map(ResultTerms::to_json));
        add_some(&mut json, key::PRIVATE_OUTPUTS, private_outputs.then_some(true));
        add_some(&mut json, key::SPARK, spark.then_some(true));
        json
    }

    /// Returns the optional features that these terms use, such as exact budget amounts. The constitution must list
    /// these features as supported, in addition to the name of each term.
    pub fn required_features(&self) -> impl Iterator<Item = &'static str> {
        let has_exact_budget = self.budgets.iter().any(|budget| budget.exact_most.is_some());
        let has_unit = self.budgets.iter().any(|budget| budget.unit.is_some());
        let has_first_reviewers = self.results.iter().any(|results| results.first_reviewers.is_some());
        let features = [
            has_exact_budget.then_some(EXACT_BUDGETS),
            has_unit.then_some(BUDGET_UNITS),
            has_first_reviewers.then_some(FIRST_REVIEWERS),
        ];
        features.into_iter().flatten()
    }

    /// Returns whether `name` is the name of a supported term.
    pub fn is_known(name: &str) -> bool {
        ALL.contains(&name)
    }

    /// Returns whether `member` is a listed party, or `None` if the terms list no parties, so that every voting member
    /// is one.
    pub fn has_party(&self, member: &str) -> Option<bool> {
        self.parties.as_ref().map(|parties| parties.iter().any(|party| party == member))
    }

    /// Returns whether every party of the `replaced` terms is a party of these terms. Only then do the approved results
    /// of the replaced contract stay available.
    #[must_use]
    pub fn keeps_parties_of(&self, replaced: &Self) -> bool {
        match (&self.parties, &replaced.parties) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(parties), Some(earlier)) => earlier.iter().all(|party| parties.contains(party)),
        }
    }

    pub fn budget(&self, name: &str) -> Option<&Budget> {
        self.budgets.iter().find(|budget| budget.name == name)
    }
}

impl Limit {
    /// Returns the fields that distinguish this limit from the contract's other limits. `most` is excluded, because it
    /// can be raised.
    pub fn identity(&self) -> (&LimitedKind, Option<&str>, Option<u64>) {
        (&self.kind, self.item.as_deref(), self.per_seconds)
    }

    /// Returns whether this limit is only allowed in a contract with an expiry time, which is the case for a limit per
    /// time window.
    pub fn requires_expiry(&self) -> bool {
        self.per_seconds.is_some()
    }

    /// Reads a limit of any kind and ignores unknown fields. Returns `None` if a known field is missing or has the
    /// wrong type.
    pub fn from_json_lossy(json: &Value) -> Option<Self> {
        let kind = json.text("kind")?;
        Some(Self {
            kind: LimitedKind::from_name(kind).unwrap_or_else(|| LimitedKind::Unknown(kind.to_owned())),
            item: optional(json, "item").ok()?,
            most: json.number("most")?,
            per_seconds: optional(json, "perSeconds").ok()?,
        })
    }

    /// Returns the limit as JSON, without the fields that are not set.
    pub fn to_json(&self) -> Value {
        let Self { kind, item, most, per_seconds } = self;
        let mut json = Map::new();
        json.insert("kind".into(), kind.name().into());
        add_some(&mut json, "item", item.clone());
        json.insert("most".into(), json!(most));
        add_some(&mut json, "perSeconds", *per_seconds);
        json.into()
    }
}

/// Returns JSON pointers to every list in the terms that can refer to members. An entry of such a list is a member ID
/// or a [`Principal`](crate::Principal).
pub fn member_list_pointers(terms: &Value) -> impl Iterator<Item = String> + use<> {
    let fixed = ["/parties", "/results/reviewers", FIRST_REVIEWERS_POINTER, "/results/recipients"];
    let owners = (0..terms.list(key::BUDGETS).len()).map(|index| format!("/budgets/{index}/owners"));
    fixed.into_iter().map(str::to_owned).chain(owners)
}

/// Reads a field that can be missing or `null`.
fn optional<T: DeserializeOwned>(json: &Value, name: &str) -> serde_json::Result<Option<T>> {
    json.get(name).map_or(Ok(None), Option::deserialize)
}

/// The parties of a contract. `None` if the contract lists no parties, in which case the consortium decides.
pub type Parties = Option<Vec<String>>;

/// Returns the parties listed in a contract's terms.
pub fn parties_in(terms: &Value) -> Parties {
    let parties = terms.get(key::PARTIES)?.as_array()?;
    Some(parties.iter().filter_map(Value::as_str).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests;
