//! The form of terms.

use std::{collections::BTreeSet, fmt};

use handler::{ApiError, Result};
use protocol::{MAX_READERS, ResultTerms};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer, de::DeserializeOwned};
use serde_json::{Map, Value};
use strict_input::amount::Amount;
use time::{PrimitiveDateTime, format_description::BorrowedFormatItem, macros::format_description};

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

const MAX_PARTIES: usize = 64;

const MAX_LIMITS: usize = 32;

const MAX_BUDGETS: usize = 32;

/// Longest name of a budget, in characters.
const MAX_NAME_CHARS: usize = 100;

/// Largest amount of a budget, in thousandths.
pub(crate) const MAX_AMOUNT: u64 = 1_000_000_000_000;

/// Largest number of releases in a limit, and of seconds in a window.
const MAX_NUMBER: u64 = 1_000_000_000;

const FORM: &[BorrowedFormatItem<'_>] = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]Z");

/// The contract terms that the service enforces.
#[derive(Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[schemars(rename_all = "camelCase", deny_unknown_fields)]
pub struct Terms {
    /// The IDs of the members who decide on the contract. If omitted, all voting members decide.
    #[schemars(length(min = 1, max = MAX_PARTIES))]
    pub parties: Option<Vec<String>>,
    /// Whether only the parties and their clean rooms can read the contract text.
    #[schemars(default)]
    pub sealed: bool,
    /// The expiry time, after which nothing is released.
    pub valid_until: Option<Moment>,
    /// Limits on the number of key releases.
    #[schemars(default, length(max = MAX_LIMITS))]
    pub limits: Vec<Limit>,
    /// Budgets that workloads can spend.
    #[schemars(default, length(max = MAX_BUDGETS))]
    pub budgets: Vec<Budget>,
    /// The rules for approving results.
    pub results: Option<ResultTerms>,
    /// The ID of an accepted contract that this contract replaces once it is accepted.
    pub replaces: Option<String>,
}

/// A limit on key releases. A key release must be within every limit that applies to it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(rename = "ReleaseLimit")]
pub struct Limit {
    /// The kind of key release to count.
    pub kind: LimitedKind,
    /// The ID of a single secret. If omitted, the limit applies to all items of this kind combined.
    pub item: Option<String>,
    /// The maximum number of key releases, in total or per window.
    #[schemars(range(min = 1, max = MAX_NUMBER))]
    pub most: u64,
    /// The window length in seconds. If omitted, the limit applies to the lifetime of the contract.
    #[schemars(range(min = 1, max = MAX_NUMBER))]
    pub per_seconds: Option<u64>,
}

/// The kind of item that a limit counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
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
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Budget {
    /// A name chosen by the parties, such as `privacy of vitals-2025`.
    #[schemars(length(min = 1, max = MAX_NAME_CHARS))]
    pub name: String,
    /// The total amount, in thousandths.
    #[schemars(range(min = 1, max = MAX_AMOUNT))]
    pub most: u64,
    /// The exact total, such as `0.000010`, if it cannot be expressed in thousandths. In that case, `most` is rounded
    /// up.
    #[schemars(with = "Option<String>")]
    pub exact_most: Option<Amount>,
    /// The percentage spent at which the budget's owners are warned.
    #[schemars(range(min = 1, max = 100))]
    pub warn_at: Option<u64>,
    /// The IDs of the parties whose data the budget protects. Defaults to all parties.
    #[schemars(length(min = 1, max = MAX_PARTIES))]
    pub owners: Option<Vec<String>>,
    /// Whether only approved analyses can charge the budget.
    #[serde(default)]
    pub only_approved: bool,
}

impl Budget {
    /// Returns the whole amount.
    pub(crate) fn total(&self) -> Amount {
        self.exact_most.unwrap_or(Amount::of_thousandths(self.most))
    }
}

/// A UTC time in whole seconds, in exactly this format: `2027-06-30T00:00:00Z`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize, JsonSchema)]
#[serde(try_from = "String")]
#[schemars(extend("format" = "date-time"))]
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
    pub fn name(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Token => "token",
            Self::Certificate => "certificate",
            Self::Signature => "signature",
        }
    }
}

impl Terms {
    /// Parses terms. `null` counts as absent, also for single terms.
    ///
    /// # Errors
    /// 400 `InvalidTerms` that names the term.
    pub fn parse(terms: &Value) -> Result<Self> {
        let Some(fields) = terms.as_object() else {
            return Err(invalid("terms must be an object."));
        };
        if let Some(unknown) = fields.keys().find(|name| !ALL.contains(&name.as_str())) {
            return Err(invalid(format!(
                "terms.{unknown}: unknown term. Supported terms: {}.",
                ALL.join(", ")
            )));
        }
        let parsed = Self {
            parties: field(fields, "parties")?,
            sealed: field(fields, "sealed")?.unwrap_or_default(),
            valid_until: field(fields, "validUntil")?,
            limits: list(fields, "limits")?,
            budgets: list(fields, "budgets")?,
            results: field(fields, "results")?,
            replaces: field(fields, "replaces")?,
        };
        parsed.check().map_err(invalid)?;
        Ok(parsed)
    }

    /// Refuses terms under which no result could ever be approved. Contracts accepted by earlier versions may have them.
    ///
    /// # Errors
    /// 400 `InvalidTerms` with the ways out.
    pub fn check_reviewable(&self) -> Result {
        if self.results.as_ref().is_none_or(ResultTerms::is_reviewable) {
            return Ok(());
        }
        let message = "terms.results: no result could ever be approved, because every reviewer is also a recipient \
             and can only see a result after all other reviewers have approved it. Specify who can see results first \
             (terms.results.firstReviewers), or add a reviewer who is not a recipient.";
        Err(invalid(message))
    }

    /// Returns whether there is a term of this name.
    pub fn is_known(name: &str) -> bool {
        ALL.contains(&name)
    }

    /// Returns whether a member decides on the contract; `None` if all counted members do.
    pub fn has_party(&self, member: &str) -> Option<bool> {
        self.parties
            .as_ref()
            .map(|parties| parties.iter().any(|party| party == member))
    }

    /// Returns the budget of a name.
    pub fn budget(&self, name: &str) -> Option<&Budget> {
        self.budgets.iter().find(|budget| budget.name == name)
    }

    fn check(&self) -> Result<(), String> {
        if let Some(parties) = &self.parties {
            check_list("terms.parties", parties, MAX_PARTIES)?;
        }
        if self.parties.is_none() && (self.sealed || self.results.is_some()) {
            return Err("terms.parties is missing. It is required when terms.sealed or terms.results is set.".into());
        }
        if self.limits.len() > MAX_LIMITS {
            return Err(format!("terms.limits must have at most {MAX_LIMITS} entries."));
        }
        let mut counted = BTreeSet::new();
        for (at, limit) in self.limits.iter().enumerate() {
            let fault = self.fault_of_limit(limit);
            let fault = fault.or_else(|| (!counted.insert(limit.identity())).then_some("repeats another limit"));
            if let Some(fault) = fault {
                return Err(format!("terms.limits[{at}] {fault}."));
            }
        }
        if self.budgets.len() > MAX_BUDGETS {
            return Err(format!("terms.budgets must have at most {MAX_BUDGETS} entries."));
        }
        let mut names = BTreeSet::new();
        for (at, budget) in self.budgets.iter().enumerate() {
            let place = format!("terms.budgets[{at}]");
            self.check_budget(budget, &place)?;
            if !names.insert(&budget.name) {
                return Err(format!("{place} has the same name as another budget."));
            }
        }
        self.results
            .as_ref()
            .map_or(Ok(()), |results| self.check_results(results))
    }

    fn check_budget(&self, budget: &Budget, place: &str) -> Result<(), String> {
        let is_visible = !budget.name.contains(is_hidden) && budget.name.trim() == budget.name;
        if !is_visible || !(1..=MAX_NAME_CHARS).contains(&budget.name.chars().count()) {
            return Err(format!(
                "{place}.name must be 1 to {MAX_NAME_CHARS} printable characters, without leading or trailing spaces."
            ));
        }
        if !unicode_normalization::is_nfc(&budget.name) {
            return Err(format!(
                "{place}.name must be in Unicode Normalization Form C, which combines a letter and its accent into \
                 one character."
            ));
        }
        if !(1..=MAX_AMOUNT).contains(&budget.most) {
            return Err(format!(
                "{place}.most must be a number of thousandths between 1 and {MAX_AMOUNT}."
            ));
        }
        if budget
            .exact_most
            .is_some_and(|exact| exact.thousandths_up() != budget.most)
        {
            return Err(format!("{place}.most must equal exactMost in thousandths, rounded up."));
        }
        if !budget.warn_at.is_none_or(|share| (1..=100).contains(&share)) {
            return Err(format!("{place}.warnAt must be a percentage from 1 to 100."));
        }
        let Some(owners) = &budget.owners else { return Ok(()) };
        check_list(&format!("{place}.owners"), owners, MAX_PARTIES)?;
        match owners.iter().find(|owner| self.has_party(owner) != Some(true)) {
            Some(other) => Err(format!("{place}.owners: {other} is not in terms.parties.")),
            None => Ok(()),
        }
    }

    fn fault_of_limit(&self, limit: &Limit) -> Option<&'static str> {
        let is_number = |number: u64| (1..=MAX_NUMBER).contains(&number);
        if !is_number(limit.most) {
            Some("must set most to a number from 1 to 1000000000")
        } else if limit
            .item
            .as_ref()
            .is_some_and(|item| item.is_empty() || limit.kind != LimitedKind::Secret)
        {
            Some("can only set item, which is a secret ID, when kind is secret")
        } else if !limit.per_seconds.is_none_or(is_number) {
            Some("must set perSeconds to a number from 1 to 1000000000")
        } else if limit.per_seconds.is_some() && self.valid_until.is_none() {
            Some("sets perSeconds, which requires terms.validUntil")
        } else {
            None
        }
    }

    fn check_results(&self, results: &ResultTerms) -> Result<(), String> {
        let ResultTerms {
            reviewers,
            needs,
            recipients,
            first_reviewers,
        } = results;
        check_list("terms.results.reviewers", reviewers, MAX_PARTIES)?;
        check_list("terms.results.recipients", recipients, MAX_READERS)?;
        if let Some(other) = reviewers.iter().find(|reviewer| self.has_party(reviewer) != Some(true)) {
            return Err(format!("terms.results.reviewers: {other} is not in terms.parties."));
        }
        if *needs == 0 || *needs > reviewers.len() as u64 {
            return Err(format!(
                "terms.results.needs must be between 1 and the number of reviewers, which is {}.",
                reviewers.len()
            ));
        }
        if let Some(first) = first_reviewers {
            check_list("terms.results.firstReviewers", first, MAX_PARTIES)?;
            if let Some(other) = first.iter().find(|first| !reviewers.contains(first)) {
                return Err(format!(
                    "terms.results.firstReviewers: {other} is not in terms.results.reviewers."
                ));
            }
        }
        Ok(())
    }
}

impl Limit {
    /// Returns what distinguishes a limit from the others of its contract. `most` can be raised, and does not.
    pub fn identity(&self) -> (LimitedKind, Option<&str>, Option<u64>) {
        (self.kind, self.item.as_deref(), self.per_seconds)
    }
}

/// 400 `InvalidTerms`
pub(super) fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::bad_request("InvalidTerms", message)
}

fn field<T: DeserializeOwned>(fields: &Map<String, Value>, name: &str) -> Result<Option<T>> {
    let Some(value) = fields.get(name).filter(|value| !value.is_null()) else {
        return Ok(None);
    };
    T::deserialize(value)
        .map(Some)
        .map_err(|why| invalid(format!("terms.{name}: {why}.")))
}

/// Parses each entry of a list by itself, so that errors name it.
fn list<T: DeserializeOwned>(fields: &Map<String, Value>, name: &str) -> Result<Vec<T>> {
    let entries: Vec<Value> = field(fields, name)?.unwrap_or_default();
    let parse = |(at, entry)| {
        T::deserialize(entry).map_err(|why: serde_json::Error| invalid(format!("terms.{name}[{at}]: {why}.")))
    };
    entries.iter().enumerate().map(parse).collect()
}

/// Returns whether a character cannot be seen. Two names that look the same would be two budgets. The constitution has the same
/// list.
fn is_hidden(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{feff}' | '\u{0}'..='\u{1f}' | '\u{7f}'..='\u{a0}' | '\u{200b}'..='\u{200f}'
        | '\u{2028}'..='\u{202f}' | '\u{2060}'..='\u{206f}')
}

fn check_list<T: Ord>(name: &str, list: &[T], most: usize) -> Result<(), String> {
    if list.is_empty() || list.len() > most {
        return Err(format!("{name} must have 1 to {most} entries."));
    }
    if list.iter().collect::<BTreeSet<_>>().len() < list.len() {
        return Err(format!("{name} contains a duplicate entry."));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
