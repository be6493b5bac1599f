//! Maps a draft's terms to and from form fields. Terms that have no form field are left unchanged.

use std::collections::BTreeSet;

use itertools::Itertools;
use jiff::civil::Date;
use protocol::{
    JsonFields as _, Principal, PrincipalKind, ResultTerms,
    terms::{Limit, LimitedKind, MAX_NUMBER, Terms, key},
};
use serde_json::{Map, Value, json};
use tasks::{
    CurrentText,
    agreement::{
        purpose::{Purpose, TermsMismatch},
        terms::presets::add_owner,
    },
};

use super::queries::BudgetFields;

/// The kinds of key release whose limits are editable, as `(kind, field name suffix, label)`.
const LIMIT_KINDS: [(LimitedKind, &str, &str); 4] = [
    (LimitedKind::Secret, "", "Keys"),
    (LimitedKind::Token, "-token", "Cloud access tokens"),
    (LimitedKind::Certificate, "-certificate", "Certificates"),
    (LimitedKind::Signature, "-signature", "Signatures"),
];

/// Time windows offered for a release limit, as `(seconds, label)`. A limit without a window applies to all runs
/// combined.
const WINDOWS: [(&str, &str); 5] =
    [("", "in total"), ("3600", "per hour"), ("86400", "per day"), ("604800", "per week"), ("2592000", "per 30 days")];

/// The contract terms that can be edited in the form.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TermFields {
    /// The draft version whose terms are being edited.
    pub(super) version: String,
    pub(super) purpose: Option<Purpose>,
    parties: BTreeSet<String>,
    reviewers: BTreeSet<String>,
    recipients: BTreeSet<String>,
    /// Reviewers who can see a result before the other reviewers have approved it, even though they are also its
    /// recipients.
    first: BTreeSet<String>,
    /// Number of reviewers who must approve a result. Empty means all of them.
    pub(super) needs: String,
    /// The contract's last day in UTC, such as `2027-06-30`.
    pub(super) until: String,
    /// One key release limit for each entry in [`LIMIT_KINDS`].
    pub(super) limits: [LimitFields; LIMIT_KINDS.len()],
    pub(super) replaces: String,
    pub(super) sealed: bool,
    pub(super) private_outputs: bool,
    pub(super) spark: bool,
    pub(super) budget: BudgetFields,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LimitFields {
    /// Maximum number of releases. Empty means no limit.
    pub(super) most: String,
    /// Length of the time window in seconds. Empty means that the limit applies to all runs combined.
    pub(super) per: String,
}

impl LimitFields {
    /// Returns the standard time window options, plus the current window if it is non-standard.
    pub(super) fn windows(&self) -> Vec<(String, String)> {
        let usual = WINDOWS.map(|(seconds, words)| (seconds.to_owned(), words.to_owned()));
        let other = (!usual.iter().any(|(seconds, _)| *seconds == self.per))
            .then(|| (self.per.clone(), format!("per {} seconds", self.per)));
        usual.into_iter().chain(other).collect()
    }
}

impl TermFields {
    /// Returns each limit with its field name suffix and label.
    pub(super) fn limits(&self) -> impl Iterator<Item = (&LimitFields, &'static str, &'static str)> {
        let limits = self.limits.iter().zip(LIMIT_KINDS);
        limits.map(|(limit, (_, end, words))| (limit, end, words))
    }

    /// Returns whether any terms other than the parties, last day and sealing are set.
    pub(super) fn has_advanced_terms(&self) -> bool {
        let has_limits = self.limits.iter().any(|limit| !limit.most.is_empty());
        let has_results = !(self.reviewers.is_empty() && self.recipients.is_empty() && self.first.is_empty());
        let has_job_terms = self.private_outputs || self.spark;
        has_limits || has_results || has_job_terms || !self.needs.is_empty() || !self.replaces.is_empty()
    }

    /// Returns whether a member is a party, a reviewer, a recipient and a first reviewer, in that order.
    pub(super) fn roles(&self, member: &str) -> [bool; 4] {
        [&self.parties, &self.reviewers, &self.recipients, &self.first].map(|members| members.contains(member))
    }

    pub(super) fn from_form(form: &[(String, String)]) -> Self {
        let mut fields = Self { budget: BudgetFields::from_form(form), ..Self::default() };
        for (name, value) in form {
            let value = value.trim().to_owned();
            match name.as_str() {
                "version" => fields.version = value,
                "purpose" => fields.purpose = Purpose::from_name(&value),
                "party" => drop(fields.parties.insert(value)),
                "reviewer" => drop(fields.reviewers.insert(value)),
                "recipient" => drop(fields.recipients.insert(value)),
                "first" => drop(fields.first.insert(value)),
                "needs" => fields.needs = value,
                "until" => fields.until = value,
                // Convert spaces to hyphens, as for contract names.
                "replaces" => fields.replaces = value.split_whitespace().join("-"),
                "sealed" => fields.sealed = value == "yes",
                "private-outputs" => fields.private_outputs = value == "yes",
                "spark" => fields.spark = value == "yes",
                name => {
                    for (limit, (_, end, _)) in fields.limits.iter_mut().zip(LIMIT_KINDS) {
                        if name.strip_prefix("most") == Some(end) {
                            limit.most.clone_from(&value);
                        } else if name.strip_prefix("per") == Some(end) {
                            limit.per.clone_from(&value);
                        }
                    }
                }
            }
        }
        fields
    }

    fn from_terms(version: &str, terms: Option<&Value>) -> Self {
        Self::from_draft(version, terms, None)
    }

    /// Fills the form fields from a draft. If the draft has no purpose but the terms for queries, the form selects
    /// queries.
    pub(super) fn from_draft(version: &str, terms: Option<&Value>, purpose: Option<Purpose>) -> Self {
        let terms = terms.map(Terms::from_json_lossy).unwrap_or_default();
        let budget = BudgetFields::from_terms(&terms, purpose);
        let Terms { parties, sealed, valid_until, limits, budgets: _, results, replaces, private_outputs, spark } =
            terms;
        let ResultTerms { reviewers, needs, recipients, first_reviewers } = results.unwrap_or_default();
        let reviewers: BTreeSet<String> = reviewers.into_iter().collect();
        let needs = Some(needs).filter(|needs| *needs != reviewers.len() as u64);
        let members = recipients.into_iter().filter(|recipient| recipient.kind == PrincipalKind::Member);
        let text = |number: Option<u64>| number.map(|number| number.to_string()).unwrap_or_default();
        let limits = LIMIT_KINDS.map(|(kind, _, _)| {
            let found = limits.iter().find(|limit| has_field(limit, &kind));
            LimitFields {
                most: text(found.map(|limit| limit.most)),
                per: text(found.and_then(|limit| limit.per_seconds)),
            }
        });
        Self {
            version: version.to_owned(),
            purpose: purpose.or(budget.is_chosen.then_some(Purpose::Queries)),
            parties: parties.into_iter().flatten().collect(),
            recipients: members.map(|member| member.id).collect(),
            first: first_reviewers.into_iter().flatten().collect(),
            reviewers,
            needs: text(needs),
            until: valid_until.map(|end| last_day(&end.to_string())).unwrap_or_default(),
            limits,
            replaces: replaces.unwrap_or_default(),
            sealed,
            private_outputs,
            spark,
            budget,
        }
    }

    /// Returns the terms for a new sealed contract with the same parties as `other`.
    pub(super) fn sealed_for_parties_of(other: &CurrentText) -> Self {
        Self { parties: Self::from_terms("", other.terms.as_ref()).parties, sealed: true, ..Self::default() }
    }

    /// Returns `terms` updated with the values in these fields.
    ///
    /// # Errors
    /// Returns a user-facing message about a value that the service would reject.
    pub(super) fn apply(&self, terms: Option<&Value>) -> Result<Value, String> {
        let old = terms.and_then(Value::as_object).cloned().unwrap_or_default();
        if self.parties.is_empty() && self.sealed {
            return Err("Select the parties. Only the parties and their clean rooms can read a sealed text.".into());
        }
        if self.parties.is_empty() && self.budget.is_chosen {
            return Err("Select the parties. Only parties can publish tables and run queries.".into());
        }
        if self.parties.is_empty() && self.purpose == Some(Purpose::Jobs) {
            return Err("Select the parties. Only parties can provide data and approve jobs.".into());
        }
        if self.parties.is_empty() && !self.reviewers.is_empty() {
            return Err("Select the parties. Only parties can approve results.".into());
        }
        if !self.reviewers.is_subset(&self.parties) {
            return Err("Only parties can approve results. Select each approver as a party too.".into());
        }
        let mut new = old.clone();
        let mut set = |name: &str, value: Option<Value>| match value {
            Some(value) => drop(new.insert(name.to_owned(), value)),
            None => drop(new.shift_remove(name)),
        };
        set(key::PARTIES, (!self.parties.is_empty()).then(|| json!(self.parties)));
        let end = self.valid_until(&old)?;
        let is_past = |end: &Value| end.as_str().and_then(crate::text::parse).is_some_and(|end| end <= client::now());
        if end.as_ref().is_some_and(|end| old.get(key::VALID_UNTIL) != Some(end) && is_past(end)) {
            return Err(format!("The last day, {}, has already passed. Choose a later date.", self.until));
        }
        set(key::VALID_UNTIL, end);
        set(key::LIMITS, self.all_limits(&old)?);
        set(key::REPLACES, (!self.replaces.is_empty()).then(|| json!(self.replaces)));
        set(key::SEALED, self.sealed.then_some(Value::Bool(true)));
        set(key::BUDGETS, self.budget.apply(&old)?);
        let has_no_roles = self.reviewers.is_empty() && self.recipients.is_empty();
        let has_results = self.purpose.is_some() || self.budget.is_chosen;
        let needs_roles = has_results && (has_no_roles || !old.contains_key(key::RESULTS));
        let with_roles = needs_roles.then(|| self.with_default_roles());
        set(key::RESULTS, with_roles.as_ref().unwrap_or(self).results(&old)?);
        set(key::PRIVATE_OUTPUTS, self.private_outputs.then_some(Value::Bool(true)));
        set(key::SPARK, self.spark.then_some(Value::Bool(true)));
        if self.private_outputs && !new.contains_key(key::RESULTS) {
            return Err("To allow private outputs, select who approves results and who receives them.".into());
        }
        if self.spark && !new.contains_key(key::RESULTS) {
            return Err("To allow Spark jobs, select who approves results and who receives them.".into());
        }
        if self.private_outputs && with_roles.is_some_and(|roles| roles.first != self.first) {
            return Err("To allow private outputs, select “Reviews first” for everyone except their recipient.".into());
        }
        if has_results {
            self.give_roles_to_new_parties(&old, &mut new);
        }
        self.budget.update_owners(&old, &mut new);
        let new = Value::from(new);
        match self.purpose.map(|purpose| purpose.check_terms(Some(&new))) {
            Some(Err(TermsMismatch::NoResults)) => Err("Select who approves results and who receives them.".into()),
            Some(Err(TermsMismatch::Unit)) => {
                Err("The privacy budget of a contract for queries must be in rho.".into())
            }
            Some(Err(TermsMismatch::NoBudget)) => Err("A contract for queries needs a privacy budget.".into()),
            Some(Err(TermsMismatch::BypassedBudget)) => {
                Err("A contract for jobs cannot have a budget, which its jobs would bypass. Choose another purpose."
                    .into())
            }
            Some(Ok(())) | None => Ok(new),
        }
    }

    /// Makes each added party an owner, unless the form also changes the roles and so has chosen that party's.
    fn give_roles_to_new_parties(&self, old: &Map<String, Value>, new: &mut Map<String, Value>) {
        let before = Self::from_terms("", Some(&old.clone().into()));
        let has_same_roles =
            (&self.reviewers, &self.recipients, &self.first) == (&before.reviewers, &before.recipients, &before.first);
        if !has_same_roles || before.reviewers.is_empty() || self.parties.is_subset(&before.parties) {
            return;
        }
        let mut terms = Terms::from_json_lossy(&new.clone().into());
        if self.parties.difference(&before.parties).try_for_each(|party| add_owner(&mut terms, party)).is_ok() {
            let changed = terms.to_json().into_iter();
            new.extend(changed.filter(|(name, _)| [key::RESULTS, key::BUDGETS].contains(&name.as_str())));
        }
    }

    /// Gives all parties the roles for which nobody is selected, because jobs and queries need reviewers and recipients.
    fn with_default_roles(&self) -> Self {
        let mut fields = self.clone();
        if fields.recipients.is_empty() {
            fields.recipients.clone_from(&self.parties);
        }
        if fields.reviewers.is_empty() {
            fields.reviewers.clone_from(&self.parties);
        }
        // The last place stays free for whoever requests a run.
        let both: Vec<&String> = fields.reviewers.intersection(&fields.recipients).collect();
        if fields != *self && fields.first.is_empty() && both.len() > 1 {
            fields.first = both.into_iter().cloned().collect();
        }
        fields
    }

    /// Returns the `validUntil` timestamp: the end of the last day in UTC. If the day is unchanged, the existing time
    /// is kept.
    fn valid_until(&self, old: &Map<String, Value>) -> Result<Option<Value>, String> {
        if self.until.is_empty() {
            return Ok(None);
        }
        let before = old.text(key::VALID_UNTIL);
        if let Some(before) = before.filter(|before| last_day(before) == self.until) {
            return Ok(Some(before.into()));
        }
        let day = self.until.parse::<Date>().and_then(Date::tomorrow);
        let day = day.map_err(|_| {
            format!("{:?} is not a valid date. Enter the last day in the format 2027-06-30.", self.until)
        })?;
        Ok(Some(format!("{day}T00:00:00Z").into()))
    }

    fn all_limits(&self, old: &Map<String, Value>) -> Result<Option<Value>, String> {
        let mut limits: Vec<Value> = old.list(key::LIMITS).to_vec();
        for (limit, (kind, _, words)) in self.limits.iter().zip(LIMIT_KINDS) {
            // Limits on a single key, and additional limits of the same kind, have no form fields and are left
            // unchanged.
            let before = limits
                .iter()
                .position(|entry| Limit::from_json_lossy(entry).is_some_and(|limit| has_field(&limit, &kind)));
            if limit.most.is_empty() {
                before.map(|before| limits.remove(before));
                continue;
            }
            let most = parse_positive_number(&format!("limit for {}", words.to_lowercase()), &limit.most)?;
            let period = (!limit.per.is_empty()).then(|| parse_positive_number("limit period", &limit.per));
            let new = Limit { kind, item: None, most, per_seconds: period.transpose()? };
            if new.requires_expiry() && self.until.is_empty() {
                return Err("A recurring limit requires an end date. Choose a last day for the contract.".into());
            }
            match before.and_then(|before| limits.get_mut(before)) {
                Some(before) => *before = new.to_json(),
                None => limits.push(new.to_json()),
            }
        }
        Ok((!limits.is_empty()).then(|| limits.into()))
    }

    fn results(&self, old: &Map<String, Value>) -> Result<Option<Value>, String> {
        if self.reviewers.is_empty() && self.recipients.is_empty() {
            return Ok(None);
        }
        if self.reviewers.is_empty() || self.recipients.is_empty() {
            return Err("Select who approves results and who receives them.".into());
        }
        let needs = match self.needs.as_str() {
            "" => self.reviewers.len() as u64,
            needs => parse_positive_number("number of approvals", needs)?,
        };
        let approve = self.reviewers.len() as u64;
        if needs > approve {
            return Err(format!("You cannot require {needs} approvals, because the number of approvers is {approve}."));
        }
        let results = ResultTerms {
            reviewers: self.reviewers.iter().cloned().collect(),
            needs,
            recipients: self.recipients.iter().map(Principal::member).collect(),
            first_reviewers: (!self.first.is_empty()).then(|| self.first.iter().cloned().collect()),
        };
        if !self.first.is_subset(&self.reviewers) {
            return Err(
                "A member that reviews results first must also be an approver. Select both boxes for that member."
                    .into(),
            );
        }
        if !results.is_reviewable() {
            let why = "No approver would be allowed to see a result first, so no result could ever be approved. \
                 Select who reviews first, or add an approver that does not receive results.";
            return Err(why.into());
        }
        // The form only lists members, so any other recipient is copied from the previous terms.
        let previous = old.get(key::RESULTS).into_iter().flat_map(|results| results.list(key::RECIPIENTS));
        let mut json = results.to_json();
        if let Some(Value::Array(recipients)) = json.get_mut(key::RECIPIENTS) {
            recipients.extend(previous.filter(|recipient| recipient_member_id(recipient).is_none()).cloned());
        }
        Ok(Some(json))
    }
}

/// Returns a recipient's ID if the recipient is a member.
fn recipient_member_id(recipient: &Value) -> Option<String> {
    let is_member = recipient.get("idType").is_some_and(|kind| kind == "member");
    recipient.text("id").filter(|_| is_member).map(str::to_owned)
}

/// Returns whether a limit covers all releases of `kind`, and so is editable in the form.
fn has_field(limit: &Limit, kind: &LimitedKind) -> bool {
    limit.kind == *kind && limit.item.is_none()
}

/// Converts an expiry timestamp to the last valid day, such as `2027-06-30` for `2027-07-01T00:00:00Z`. Returns an
/// empty string if there is no expiry.
fn last_day(end: &str) -> String {
    let whole = crate::text::parse(end).and_then(crate::text::whole_day_before);
    whole.map_or_else(|| end.get(..10).unwrap_or_default().to_owned(), |day| day.to_string())
}

fn parse_positive_number(what: &str, typed: &str) -> Result<u64, String> {
    let number = typed.parse().ok().filter(|number| (1..=MAX_NUMBER).contains(number));
    number.ok_or_else(|| {
        format!("{typed:?} is not a valid {what}. Enter a whole number of at least 1, or leave the field blank.")
    })
}

#[cfg(test)]
mod tests;
