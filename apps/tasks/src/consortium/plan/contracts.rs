//! Plans contracts, together with their options and documents.

use attestation::EvidenceKind;
use client::{Action, ContractState};
use protocol::terms::{Limit, Terms, TermsDocument};
use serde_json::{Map, Value, json};

use super::{EntryKind, Obstacle, OverwrittenDraft, PlannedEntry, Prerequisite, Step, same};
use crate::{
    CurrentText, Seal,
    agreement::{
        purpose,
        terms::{document_in_force, extension::ContractExtension, has_reviewers},
    },
    consortium::{Consortium, CurrentContract, CurrentState, WantedContract, WantedDocument},
    policies::change::{Operation, PolicyChange},
};

pub(super) fn plan_contract(wanted: &WantedContract, all: &Consortium, present: &CurrentState) -> PlannedEntry {
    let mut entry = PlannedEntry::new(EntryKind::Contract, &wanted.id);
    match present.contracts.get(&wanted.id) {
        Some(known) if known.text.seal != Seal::None => entry.step = Step::Blocked(Obstacle::Sealed),
        Some(known) if known.is_accepted() => plan_accepted_contract(&mut entry, wanted, known),
        _ if !wanted.allows_unreviewed && !has_reviewers(wanted.terms.as_ref()) => {
            entry.step = Step::Blocked(Obstacle::Unreviewed);
        }
        known => plan_draft_contract(&mut entry, wanted, known.map(|known| &known.text), all, present),
    }
    entry
}

/// Plans a contract's scheduled policy replacement, if the consortium file has one. `contract` is the contract's entry.
pub(super) fn plan_next_policy(
    wanted: &WantedContract,
    contract: &PlannedEntry,
    present: &CurrentState,
) -> Option<PlannedEntry> {
    let next = wanted.next_policy.as_ref()?;
    let mut entry = PlannedEntry::new(EntryKind::Policy, &format!("{}/next-policy", wanted.id));
    let describe = |from: &str, claims: &Map<String, Value>| {
        let claims = same::claims(&claims.clone().into());
        json!({ "from": from, "claims": claims })
    };
    let known = present.contracts.get(&wanted.id).and_then(|known| known.next_policy.as_ref());
    let before = known.map_or(Value::Null, |known| describe(&known.from, &known.claims));
    let after = describe(&next.from, &next.claims);
    if !entry.add_if_different("next policy", before, after) {
        return Some(entry);
    }
    let kind = EvidenceKind::of_policies().find(|kind| next.claims.keys().any(|claim| kind.has(claim)));
    let change = PolicyChange {
        operation: Operation::Replace,
        kind: kind.map_or(EvidenceKind::of_unnamed().name, |kind| kind.name).to_owned(),
        claims: next.claims.clone(),
    };
    let mut action = change.action(&wanted.id);
    if let Some(arguments) = action.args.as_mut().and_then(Value::as_object_mut) {
        arguments.insert("from".into(), next.from.clone().into());
    }
    entry.actions.push(action);
    entry.undone_by = Some(Action::keep_clean_room_policy(&wanted.id));
    // Replacing the current policy cancels a scheduled replacement, so changes to the contract must come first.
    if contract.step != Step::Nothing || !contract.actions.is_empty() {
        entry.step = Step::Later(vec![Prerequisite::Contract(wanted.id.clone())]);
    }
    Some(entry)
}

pub(super) fn plan_option(option: &str, contract: &str, present: &CurrentState) -> PlannedEntry {
    let mut entry = PlannedEntry::new(EntryKind::Option, &format!("{contract}/{option}"));
    let known = present.contracts.get(contract).filter(|known| known.is_accepted());
    if known.is_some_and(|known| known.options.contains(option)) {
        return entry;
    }
    let switch = |is_enabled| Action::set_contract_runtime_options(contract, option, is_enabled);
    entry.actions.push(switch(true));
    entry.undone_by = Some(switch(false));
    if known.is_none() {
        entry.step = Step::Later(vec![Prerequisite::Contract(contract.to_owned())]);
    }
    entry
}

pub(super) fn plan_document(wanted: &WantedDocument, present: &CurrentState) -> PlannedEntry {
    let mut entry = PlannedEntry::new(EntryKind::Document, &wanted.id);
    let known = present.documents.get(&wanted.id);
    let is_same = |known: &CurrentText| {
        let contract = known.contract.as_deref() == Some(&wanted.contract);
        contract && same::data(&known.data) == same::data(&wanted.data)
    };
    if known.is_some_and(|known| known.state == ContractState::Accepted && is_same(known)) {
        return entry;
    }
    let document = json!({ "contractId": wanted.contract, "data": wanted.data });
    entry.actions.push(Action::set_member_document(&wanted.id, &document));
    if let Some(known) = known.filter(|known| !is_same(known)) {
        entry.add_difference("text", same::data(&known.data), same::data(&wanted.data));
        if known.state == ContractState::Accepted {
            entry.actions.clear();
            entry.step = Step::Blocked(Obstacle::Text);
            return entry;
        }
        entry.below = Some(OverwrittenDraft::new(known));
    }
    if !present.contracts.get(&wanted.contract).is_some_and(CurrentContract::is_accepted) {
        entry.step = Step::Later(vec![Prerequisite::Contract(wanted.contract.clone())]);
    }
    entry
}

impl OverwrittenDraft {
    fn new(text: &CurrentText) -> Self {
        Self { text: text.clone(), author: None, time: None }
    }
}

/// Plans a contract that has not been accepted yet. Its draft is written and then proposed together with its policy.
fn plan_draft_contract(
    entry: &mut PlannedEntry,
    wanted: &WantedContract,
    known: Option<&CurrentText>,
    all: &Consortium,
    present: &CurrentState,
) {
    let terms = wanted.terms.clone().unwrap_or_else(|| json!({}));
    let contract = json!({ "data": purpose::join(&wanted.data, wanted.purpose), "terms": terms });
    entry.actions.push(Action::set_contract(&wanted.id, &contract));
    // For a contract without terms, the constitution allows a policy only after the contract has been accepted.
    if terms == json!({}) {
        entry.deferred.extend(policy_actions(wanted, Operation::Add));
    } else {
        entry.actions.extend(policy_actions(wanted, Operation::Add));
    }
    if !wanted.policy.is_empty() {
        entry.add_difference("policy", Value::Null, same::claims(&wanted.claims().into()));
    }
    if let Some(known) = known {
        let known_terms = known.terms.clone().unwrap_or_else(|| json!({}));
        let differences = [
            entry.add_if_different("text", same::data(&known.data), same::data(&wanted.data)),
            entry.add_if_different("terms", same::terms(&known_terms), same::terms(&terms)),
            add_purpose_difference(entry, known, wanted),
        ];
        if differences.contains(&true) {
            entry.below = Some(OverwrittenDraft::new(known));
        }
    }
    let others = present.contracts.iter().filter(|(_, other)| other.is_accepted());
    let mut same_text = others.filter(|(_, other)| same::data(&other.text.data) == same::data(&wanted.data));
    let terms = TermsDocument::read(&terms).unwrap_or_default().known;
    let replaced = terms.replaces.as_ref();
    entry.same_text = same_text.find(|(id, _)| Some(*id) != replaced).map(|(id, _)| id.clone());

    let is_active = |id: &String| present.member(id).is_some_and(client::Member::is_active);
    let parties = terms.parties.iter().flatten().filter(|id| !is_active(id));
    let named = parties.map(|id| {
        let in_text = all.members.iter().find(|member| member.id == *id);
        let name = in_text.map(|member| member.name.as_str());
        let known = present.member(id).and_then(client::Member::name);
        Prerequisite::Member(name.or(known).unwrap_or(id).to_owned())
    });
    let mut missing: Vec<Prerequisite> = named.collect();
    let is_accepted = |id: &&String| present.contracts.get(*id).is_some_and(CurrentContract::is_accepted);
    missing.extend(replaced.filter(|id| !is_accepted(id)).cloned().map(Prerequisite::Contract));
    if !missing.is_empty() {
        entry.step = Step::Later(missing);
    }
}

/// Plans changes to an accepted contract. Its terms can be extended and its policy replaced.
fn plan_accepted_contract(entry: &mut PlannedEntry, wanted: &WantedContract, known: &CurrentContract) {
    let has_other_text = entry.add_if_different("text", same::data(&known.text.data), same::data(&wanted.data));
    let has_other_purpose = add_purpose_difference(entry, &known.text, wanted);
    if has_other_text || has_other_purpose {
        entry.step = Step::Blocked(Obstacle::Text);
    }
    let in_force = known.status.as_ref().map(document_in_force).unwrap_or_default();
    let terms = wanted.terms.clone().unwrap_or_else(|| json!({}));
    let [before, after] = [&in_force.normalize().into(), &terms].map(same::terms);
    if before != after {
        entry.replaced.push(before.clone());
        entry.add_difference("terms", before, after);
        let wanted_terms = TermsDocument::read(&terms).unwrap_or_default();
        match extension(&wanted.id, &in_force, &wanted_terms) {
            Some(extension) => entry.actions.push(extension),
            None if entry.step == Step::Nothing => entry.step = Step::Blocked(Obstacle::Terms),
            None => {}
        }
    }
    if wanted.policy.is_empty() {
        return;
    }
    let [before, after] = [known.policy.clone(), wanted.claims()].map(|claims| same::claims(&claims.into()));
    if before != after {
        let is_first = known.policy.is_empty();
        let operation = if is_first { Operation::Add } else { Operation::Replace };
        entry.actions.extend(policy_actions(wanted, operation));
        let scheduled = known.next_policy.as_ref().map(|next| (&next.from, &next.proposal_id));
        if !is_first || scheduled.is_some() {
            entry.replaced.push(json!([before, scheduled]));
        }
        entry.add_difference("policy", if is_first { Value::Null } else { before }, after);
    }
}

/// Records a difference between the purposes, and returns whether there is one.
fn add_purpose_difference(entry: &mut PlannedEntry, known: &CurrentText, wanted: &WantedContract) -> bool {
    let [before, after] = [known.purpose, wanted.purpose].map(|purpose| purpose::as_line(purpose).into());
    entry.add_if_different("purpose", before, after)
}

/// Returns the actions that set the desired policy. Only the first action uses the operation `first`, and the rest are
/// additions, because a replacement discards all previous parts.
fn policy_actions(wanted: &WantedContract, first: Operation) -> impl Iterator<Item = Action> {
    wanted.policy.iter().enumerate().map(move |(at, part)| {
        let operation = if at == 0 { first } else { Operation::Add };
        PolicyChange { operation, ..part.clone() }.action(&wanted.id)
    })
}

/// Returns the action that extends the current terms to the desired terms, through a later expiry, higher release
/// limits or larger budgets. Returns `None` if no extension can do so.
fn extension(contract: &str, in_force: &TermsDocument, wanted: &TermsDocument) -> Option<Action> {
    let Terms {
        valid_until,
        limits: wanted_limits,
        budgets: wanted_budgets,
        // A plan never extends the following terms. If they differ from the terms in force, the comparison at the end
        // of this function fails and it returns `None`.
        parties: _,
        sealed: _,
        results: _,
        replaces: _,
        private_outputs: _,
        spark: _,
    } = &wanted.known;
    let mut extended = in_force.known.clone();
    let mut extension = ContractExtension { contract_id: contract, ..ContractExtension::default() };
    if extended.valid_until.is_some() && *valid_until > extended.valid_until {
        extended.valid_until = *valid_until;
        extension.valid_until = *valid_until;
    }
    for limit in &mut extended.limits {
        let counts_same = |other: &&Limit| other.identity() == limit.identity();
        if let Some(more) = wanted_limits.iter().find(counts_same).filter(|more| more.most > limit.most) {
            *limit = more.clone();
            extension.limits.push(more.clone());
        }
    }
    for budget in &mut extended.budgets {
        let same_name = wanted_budgets.iter().find(|other| other.name == budget.name);
        if let Some(larger) = same_name.filter(|other| other.total() > budget.total()) {
            budget.most = larger.most;
            budget.exact_most.clone_from(&larger.exact_most);
            extension.budgets.push(larger.into());
        }
    }
    // Check that the extension yields exactly the wanted terms. Start from the complete JSON of the terms in force, so
    // that terms unknown to this version of cgs are compared too.
    let mut outcome = in_force.normalize();
    let before = in_force.known.to_json();
    let after = extended.to_json().into_iter();
    outcome.extend(after.filter(|(name, value)| before.get(name) != Some(value)));
    let [outcome, wanted] = [outcome, wanted.normalize()].map(|terms| same::terms(&terms.into()));
    (outcome == wanted).then(|| extension.to_action())
}
