//! Describes proposal actions in plain language, using the phrases of the default constitution
//! (`constitution/actions.js`).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use attestation::TrustedOperator;
use client::{Action, Names};
use itertools::Itertools;
use protocol::{
    JsonFields as _, ShippedAction, shipped_action,
    terms::{BudgetUnit, key},
};
use serde_json::Value;
use strict_input::amount::Amount;

use crate::{Phrase, queries::privacy};

/// Maximum number of actions that a summary phrase spells out.
const MAX_NAMED: usize = 2;

/// Display wording for some of the constitution's phrases. Editing a phrase in the constitution itself would change
/// its digest, and running services would then appear to have custom rules.
static WORDING: LazyLock<BTreeMap<String, String>> =
    LazyLock::new(|| serde_json::from_str(include_str!("actions/wording.json")).unwrap_or_default());

/// Returns a phrase that describes a proposal's actions, worded to follow "asks to".
pub fn request(actions: &[Action], names: &Names) -> Phrase {
    request_with(actions, &|member| names.of(member).to_owned())
}

/// Like [`request`], but uses `name_of` to turn member IDs into names.
pub fn request_with(actions: &[Action], name_of: &dyn Fn(&str) -> String) -> Phrase {
    // Omit `assert_service_identity`, which is only a precondition for the other actions.
    let guard = |action: &&Action| actions.len() > 1 && action.name == "assert_service_identity";
    let mut actions: Vec<&Action> = actions.iter().filter(|action| !guard(action)).collect();
    actions.dedup_by(|next, previous| continues_replacement(previous, next));
    if let Some(phrase) = describe_contract_with_parts(&actions, name_of) {
        return phrase;
    }
    let describe = |action: &&Action| {
        describe_contract_parts(action, &actions).unwrap_or_else(|| describe_action(action, name_of))
    };
    let phrases = actions.iter().map(describe).unique().collect_vec();
    let count = phrases.len();
    let mut named = phrases.into_iter().take(MAX_NAMED);
    let Some(first) = named.next() else {
        return Phrase::new("make no changes");
    };
    match (named.next(), count.saturating_sub(MAX_NAMED)) {
        (None, _) => first,
        (Some(second), 0) => first.text(" and ").then(second),
        (Some(second), more) => {
            let changes = if more == 1 { "change" } else { "changes" };
            first.text(", ").then(second).text(&format!(", and make {more} more {changes}"))
        }
    }
}

/// Returns whether a single vote against the proposal rejects it under the default constitution. Other proposals stay
/// open while a required vote is missing.
pub fn ends_with_rejection(actions: &[Action]) -> bool {
    actions.iter().filter_map(shipped).any(|action| action.veto)
}

/// Returns whether a single party can decide on the action under the default constitution.
pub fn needs_one_party(action: &Action) -> bool {
    shipped(action).is_some_and(|action| action.one_party)
}

/// Describes the value that an action overwrites entirely under the default constitution, if any.
pub fn replaced_value(action: &Action, names: &Names) -> Option<Phrase> {
    let template = shipped(action)?.replaces.as_deref()?;
    Some(fill_template(template, action, &|member| names.of(member).to_owned()))
}

/// Returns whether two actions overwrite the same value, so that only the later action has a lasting effect.
pub fn replace_same_value(one: &Action, other: &Action) -> bool {
    let template = |action| shipped(action)?.replaces.as_deref();
    let Some(value) = template(one).filter(|value| template(other) == Some(*value)) else {
        return false;
    };
    arguments_in(value).all(|name| argument(one, name).is_some_and(|id| argument(other, name) == Some(id)))
}

/// Returns the contract to which an action belongs under the default constitution. That contract's parties decide on
/// the action.
pub fn contract_of(action: &Action) -> Option<&str> {
    shipped(action)?.contract_in(action.args.as_ref()?)
}

fn shipped(action: &Action) -> Option<&'static ShippedAction> {
    shipped_action(&action.name)
}

/// Returns whether `next` adds another kind of evidence to the policy that `previous` puts in force.
fn continues_replacement(previous: &Action, next: &Action) -> bool {
    let is = |action: &Action, change: &str| {
        let has_type = argument(action, "type").as_deref() == Some(change);
        action.name == "set_clean_room_policy" && has_type && argument(action, "from").is_none()
    };
    is(previous, "replace") && is(next, "add") && contract_of(previous) == contract_of(next)
}

/// Describes a proposal that sets a contract together with its parts, such as its policy and deployment.
fn describe_contract_with_parts(actions: &[&Action], name_of: &dyn Fn(&str) -> String) -> Option<Phrase> {
    let (contracts, others): (Vec<&Action>, Vec<&Action>) =
        actions.iter().partition(|action| action.name == "set_contract");
    let [contract] = contracts.as_slice() else { return None };
    let id = argument(contract, "contractId")?;
    let mut parts = BTreeSet::new();
    for action in others {
        let part = shipped(action)?.part.as_deref()?;
        argument(action, "contractId").filter(|other| *other == id)?;
        parts.insert(part);
    }
    let phrase = describe_action(contract, name_of);
    Some(if parts.is_empty() { phrase } else { phrase.text(&format!(", with its {}", parts.iter().join(" and "))) })
}

/// Describes changes to several parts of one contract in a single phrase. Returns `None` if only one part changes.
fn describe_contract_parts(action: &Action, actions: &[&Action]) -> Option<Phrase> {
    let part = |action: &Action| shipped(action)?.part.as_deref();
    let id = argument(action, "contractId").filter(|_| part(action).is_some())?;
    let same = actions.iter().filter(|other| argument(other, "contractId").as_ref() == Some(&id));
    let parts: Vec<&str> = same.filter_map(|other| part(other)).sorted().dedup().collect();
    let (last, others) = parts.split_last().filter(|(_, others)| !others.is_empty())?;
    Some(Phrase::new(&format!("change the {} and {last} of ", others.join(", "))).name(&id))
}

fn describe_action(action: &Action, name_of: &dyn Fn(&str) -> String) -> Phrase {
    let unknown = || Phrase::new("run the action ").name(&action.name);
    if let Some(phrase) = describe_by_arguments(action) {
        return phrase;
    }
    let phrases = shipped(action).map(|known| known.phrase.all()).unwrap_or_default();
    let is_complete = |template: &&String| arguments_in(template).all(|name| argument(action, name).is_some());
    let template = phrases.iter().find(is_complete).or(phrases.last());
    template.map_or_else(unknown, |template| fill_template(template, action, name_of))
}

/// Describes a contract extension that only raises budgets, such as `increase privacy to 9 in the contract trial`.
fn describe_budget_increase(action: &Action, contract: &str) -> Option<Phrase> {
    let args = action.args.as_ref()?.as_object().filter(|args| args.len() == 2)?;
    let budgets = args.get(key::BUDGETS)?.as_array().filter(|budgets| !budgets.is_empty())?;
    let mut phrase = Phrase::default();
    for (at, budget) in budgets.iter().enumerate() {
        let most = Amount::from_record(budget.number("most")?, budget.text(key::EXACT_MOST));
        let unit = budget.text(key::UNIT).map(BudgetUnit::from_name);
        let epsilon = privacy::describe(most, unit.as_ref()).epsilon;
        phrase = phrase
            .text(if at == 0 { "increase " } else { ", " })
            .name(budget.text("name")?)
            .text(" to ")
            .amount(most, unit.as_ref())
            .text(&epsilon.map(|epsilon| format!(" ({epsilon})")).unwrap_or_default());
    }
    Some(phrase.text(" in the contract ").name(contract))
}

/// Returns whether a policy change names one trusted host and has no other claims.
fn names_one_trusted_host(action: &Action) -> bool {
    let claims = raw_argument(action, "claims").and_then(Value::as_object);
    let hosts = claims.filter(|claims| claims.len() == 1).and_then(|claims| claims.get(TrustedOperator::CLAIM));
    hosts.is_some_and(|hosts| hosts.as_array().is_none_or(|hosts| hosts.len() == 1))
}

/// Describes the actions whose meaning depends on their argument values.
fn describe_by_arguments(action: &Action) -> Option<Phrase> {
    let text = |name: &str| argument(action, name);
    Some(match action.name.as_str() {
        "extend_contract" => {
            let contract = text("contractId")?;
            let looks_first = raw_argument(action, key::FIRST_REVIEWERS).is_some_and(|first| !first.is_null());
            match text(key::VALID_UNTIL) {
                Some(until) => Phrase::new("extend the contract ").name(&contract).text(" until ").last_day(&until),
                None if looks_first => Phrase::new("choose who first reviews the results of ").name(&contract),
                None => return describe_budget_increase(action, &contract),
            }
        }
        "set_clean_room_policy" => {
            let change = match text("type")?.as_str() {
                "add" if names_one_trusted_host(action) => "admit a trusted host to the contract ",
                "add" => "add claims to the attestation policy for ",
                "remove" => "remove claims from the attestation policy for ",
                "replace" => "replace the attestation policy for ",
                _ => return None,
            };
            let phrase = Phrase::new(change).name(&text("contractId")?);
            match text("from") {
                Some(from) => phrase.text(" starting on ").day(&from),
                None => phrase,
            }
        }
        "set_cgs_runtime_options" => {
            let what = match text("option")?.as_str() {
                "autoapprove-constitution-proposal" => "rules",
                "autoapprove-deploymentspec-proposal" => "deployment templates",
                "autoapprove-deploymentinfo-proposal" => "deployment records",
                "autoapprove-cleanroompolicy-proposal" => "attestation policies",
                _ => return None,
            };
            let without = if text("status")? == "enabled" { "without a vote" } else { "only with a vote" };
            Phrase::new(&format!("let operators change {what} {without}"))
        }
        "set_user_invitation_by_jwt_claims" if text("type")? == "remove" => {
            Phrase::new("remove claims from the invitation ").name(&text("invitationId")?)
        }
        _ => return None,
    })
}

/// Substitutes an action's arguments into a phrase template. In a placeholder, `@` marks a member ID, and `#` marks an
/// ID or digest to abbreviate.
fn fill_template(template: &str, action: &Action, name_of: &dyn Fn(&str) -> String) -> Phrase {
    let template = WORDING.get(template).map_or(template, String::as_str);
    let mut phrase = Phrase::default();
    for (at, part) in template.split(['{', '}']).enumerate() {
        if at % 2 == 0 {
            phrase = phrase.text(part);
            continue;
        }
        let name = part.trim_start_matches(MARKS);
        let value = argument(action, name).unwrap_or_else(|| "?".into());
        phrase = match part.chars().next() {
            // Add a numeric argument as ordinary text. Only values that can contain party-supplied wording need to be
            // marked as names.
            _ if raw_argument(action, name).is_some_and(Value::is_number) => phrase.text(&value),
            Some('@') => phrase.name(&name_of(&value)),
            Some('#') => phrase.name(crate::short(&value)),
            _ => phrase.name(&value),
        };
    }
    phrase
}

const MARKS: [char; 2] = ['@', '#'];

/// Returns the argument names that a template refers to.
fn arguments_in(template: &str) -> impl Iterator<Item = &str> {
    let words = template.split(['{', '}']).skip(1).step_by(2);
    words.map(|word| word.trim_start_matches(MARKS))
}

/// Returns an argument of any type, by its dotted path.
pub(crate) fn raw_argument<'a>(action: &'a Action, name: &str) -> Option<&'a Value> {
    protocol::argument(action.args.as_ref()?, name)
}

/// Returns a string or numeric argument as a string.
fn argument(action: &Action, name: &str) -> Option<String> {
    match raw_argument(action, name)? {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
