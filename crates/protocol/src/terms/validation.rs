//! Strict parsing and validation of contract terms.
//!
//! These rules must never become stricter, because the service also applies them to terms that are already stored, and
//! ledger audits replay them.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::{
    ALL, Budget, InvalidTerms, Limit, LimitedKind, MAX_AMOUNT, MAX_BUDGETS, MAX_LIMITS, MAX_NAME_CHARS, MAX_NUMBER,
    MAX_PARTIES, Terms, key,
};
use crate::{MAX_READERS, ResultTerms};

impl Terms {
    /// Parses and validates terms. A term that is `null` counts as absent.
    ///
    /// # Errors
    /// 400 `InvalidTerms`, identifying the term.
    pub fn parse(terms: &Value) -> Result<Self, InvalidTerms> {
        let Some(fields) = terms.as_object() else {
            return Err(invalid("terms must be an object."));
        };
        if let Some(unknown) = fields.keys().find(|name| !ALL.contains(&name.as_str())) {
            return Err(invalid(format!("terms.{unknown}: unknown term. Supported terms: {}.", ALL.join(", "))));
        }
        let parsed = Self {
            parties: field(fields, key::PARTIES)?,
            sealed: field(fields, key::SEALED)?.unwrap_or_default(),
            valid_until: field(fields, key::VALID_UNTIL)?,
            limits: list(fields, key::LIMITS)?,
            budgets: list(fields, key::BUDGETS)?,
            results: field(fields, key::RESULTS)?,
            replaces: field(fields, key::REPLACES)?,
            private_outputs: field(fields, key::PRIVATE_OUTPUTS)?.unwrap_or_default(),
            spark: field(fields, key::SPARK)?.unwrap_or_default(),
        };
        parsed.check().map_err(invalid)?;
        Ok(parsed)
    }

    /// Rejects terms under which no result could ever be approved. Contracts accepted by older versions of cgs may
    /// still have such terms.
    ///
    /// # Errors
    /// 400 `InvalidTerms`, suggesting how to fix the terms.
    pub fn check_reviewable(&self) -> Result<(), InvalidTerms> {
        if self.results.as_ref().is_none_or(ResultTerms::is_reviewable) {
            return Ok(());
        }
        let message = "terms.results: no result could ever be approved, because every reviewer is also a recipient \
             and can only see a result after all other reviewers have approved it. Specify who can see results first \
             (terms.results.firstReviewers), or add a reviewer who is not a recipient.";
        Err(invalid(message))
    }

    fn check(&self) -> Result<(), String> {
        if let Some(parties) = &self.parties {
            check_list("terms.parties", parties, MAX_PARTIES)?;
        }
        if self.parties.is_none() && (self.sealed || self.results.is_some()) {
            return Err("terms.parties is missing. It is required when terms.sealed or terms.results is set.".into());
        }
        if self.private_outputs && self.results.is_none() {
            return Err("terms.results is missing. It is required when terms.privateOutputs is set.".into());
        }
        if self.spark && self.results.is_none() {
            return Err("terms.results is missing. It is required when terms.spark is set.".into());
        }
        if self.limits.len() > MAX_LIMITS {
            return Err(format!("terms.limits must have at most {MAX_LIMITS} entries."));
        }
        let mut counted = BTreeSet::new();
        for (at, limit) in self.limits.iter().enumerate() {
            let fault = self.limit_error(limit);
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
        self.results.as_ref().map_or(Ok(()), |results| self.check_results(results))
    }

    fn check_budget(&self, budget: &Budget, place: &str) -> Result<(), String> {
        let is_visible = !budget.name.contains(is_invisible) && budget.name.trim() == budget.name;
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
            return Err(format!("{place}.most must be a number of thousandths between 1 and {MAX_AMOUNT}."));
        }
        if budget.exact_most.as_ref().is_some_and(|exact| exact.amount.thousandths_up() != budget.most) {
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

    fn limit_error(&self, limit: &Limit) -> Option<&'static str> {
        let is_number = |number: u64| (1..=MAX_NUMBER).contains(&number);
        if !is_number(limit.most) {
            Some("must set most to a number from 1 to 1000000000")
        } else if limit.item.as_ref().is_some_and(|item| item.is_empty() || limit.kind != LimitedKind::Secret) {
            Some("can only set item, which is a secret ID, when kind is secret")
        } else if !limit.per_seconds.is_none_or(is_number) {
            Some("must set perSeconds to a number from 1 to 1000000000")
        } else if limit.requires_expiry() && self.valid_until.is_none() {
            Some("sets perSeconds, which requires terms.validUntil")
        } else {
            None
        }
    }

    fn check_results(&self, results: &ResultTerms) -> Result<(), String> {
        let ResultTerms { reviewers, needs, recipients, first_reviewers } = results;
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
                return Err(format!("terms.results.firstReviewers: {other} is not in terms.results.reviewers."));
            }
        }
        Ok(())
    }
}

fn invalid(message: impl Into<String>) -> InvalidTerms {
    InvalidTerms(message.into())
}

fn field<T: DeserializeOwned>(fields: &Map<String, Value>, name: &str) -> Result<Option<T>, InvalidTerms> {
    let Some(value) = fields.get(name).filter(|value| !value.is_null()) else {
        return Ok(None);
    };
    T::deserialize(value).map(Some).map_err(|why| invalid(format!("terms.{name}: {why}.")))
}

/// Parses each entry of a list separately, so that errors can identify the entry.
fn list<T: DeserializeOwned>(fields: &Map<String, Value>, name: &str) -> Result<Vec<T>, InvalidTerms> {
    let entries: Vec<Value> = field(fields, name)?.unwrap_or_default();
    let parse = |(at, entry)| {
        T::deserialize(entry).map_err(|why: serde_json::Error| invalid(format!("terms.{name}[{at}]: {why}.")))
    };
    entries.iter().enumerate().map(parse).collect()
}

/// Returns whether a character is invisible. Such characters are banned from budget names, because two names that look
/// identical would be separate budgets. The constitution uses the same list.
fn is_invisible(c: char) -> bool {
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
