//! The plan: what differs between a text and a service, and what would have to be proposed.

mod contracts;

use std::collections::BTreeSet;

use client::{Action, Service};
use crypto::PeerPublicKey;
use protocol::add_some;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{
    Consortium, Decision, Present, WantedIssuer, WantedMember,
    current_state::{KnownProposal, OPTIONS},
    same,
};
use crate::{CurrentText, check::Finding};

/// Digits of [`Plan::number`]. Two texts with the same number cannot be made.
const NUMBER_DIGITS: usize = 32;

/// What differs between a text and a service.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// The entries of the text, also those without a difference.
    pub entries: Vec<PlannedEntry>,
    /// What the service has and the text does not name. It stays.
    pub unnamed: Vec<(EntryKind, String)>,
}

/// Kinds of entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum EntryKind {
    /// A setting of the service.
    Service,
    /// A member.
    Member,
    /// An issuer of tokens, with its CA bundle and audiences.
    Issuer,
    /// A contract with its terms and policy.
    Contract,
    /// An option of a contract, named `CONTRACT/OPTION`.
    Option,
    /// A document that belongs to a contract.
    Document,
}

/// An entry of the text, compared with the service.
#[derive(Debug, Clone)]
pub struct PlannedEntry {
    /// Its kind.
    pub kind: EntryKind,
    /// Its name.
    pub name: String,
    /// What is to be done about it.
    pub step: Step,
    /// The actions that bring the service to the text, decided together. That of a draft has no version.
    pub actions: Vec<Action>,
    /// The draft that the text would replace.
    pub below: Option<DraftBelow>,
    /// Values that differ.
    pub differences: Vec<Difference>,
    /// The last accepted decision about a value that the actions set.
    pub last_change: Option<Decision>,
    /// An accepted contract with the same text: this would be a second one.
    pub same_text: Option<String>,
    /// Errors, warnings and notes for its actions.
    pub findings: Vec<Finding>,
    /// How the open proposal that blocks it differs from it.
    pub mismatch: Option<Mismatch>,
    /// The values at the service that the actions replace, in a form that is the same for every reader.
    replaced: Vec<Value>,
    /// The action that would undo it.
    undone_by: Option<Action>,
    /// Further actions that agree with the text, and have no effect now.
    also: Vec<Action>,
}

/// What is to be done about an entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "name", content = "detail", rename_all = "camelCase")]
pub enum Step {
    /// Nothing: text and service say the same.
    Nothing,
    /// It can be proposed.
    Propose,
    /// These open proposals have exactly the effect of the entry.
    InVote(Vec<String>),
    /// It has to wait for other decisions.
    Later(Vec<Missing>),
    /// Members have rejected or ended it.
    Ended(Decision),
    /// The text has to change, or another proposal has to end.
    Blocked(Obstacle),
}

/// What an entry waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Missing {
    /// A member with this name or id has to be active.
    Member(String),
    /// This contract has to be accepted.
    Contract(String),
}

/// Why an entry cannot be proposed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Obstacle {
    /// Its text was accepted, and never changes.
    Text,
    /// Its terms were accepted, and cannot be extended to those of the text.
    Terms,
    /// Only its parties read it.
    Sealed,
    /// The text has only the id of the new member.
    Certificate,
    /// An open proposal is about the same thing, but has a different effect.
    Proposal(String),
    /// The check of its actions found an error.
    Invalid,
}

/// How an open proposal differs from an entry. Policy actions are merged into one for each contract.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Mismatch {
    /// Actions of the entry that the proposal lacks.
    pub missing: Vec<Action>,
    /// Actions of the proposal that the entry lacks.
    pub extra: Vec<Action>,
}

impl Mismatch {
    /// Returns the extra actions and the missing actions in a form whose difference shows only what matters.
    #[must_use]
    pub fn documents(&self) -> [Value; 2] {
        [&self.extra, &self.missing].map(|actions| {
            let named = actions
                .iter()
                .map(|action| json!({ &action.name: same::arguments(action) }));
            let mut document: Value = named.collect();
            document.sort_all_objects();
            document
        })
    }
}

/// A draft that differs from the text.
#[derive(Debug, Clone)]
pub struct DraftBelow {
    /// The draft.
    pub text: CurrentText,
    /// Id of its author, if the service knows it.
    pub author: Option<String>,
    /// Its time in seconds since 1970.
    pub time: Option<i64>,
}

/// A value that differs.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Difference {
    /// Its name: `text`, `terms`, `policy`, `issuer` or `recovery threshold`.
    pub of: &'static str,
    /// The value of the service; null if it has none.
    pub before: Value,
    /// The value of the text.
    pub after: Value,
}

impl Plan {
    /// Compares a text with a service. Entries that are named in `again` are proposed although members have ended them.
    ///
    /// # Errors
    /// Those of the service.
    pub async fn read(wanted: &Consortium, again: &[String], service: &Service) -> client::Result<Self> {
        let mut present = Present::read(Some(wanted), service).await?;
        let first = Self::new(wanted, again, &present);
        if !first.differs() {
            return Ok(first);
        }
        let is_about_difference = |actions: &[Action]| first.entries.iter().any(|entry| entry.is_about(actions));
        present.read_history(service, is_about_difference).await?;
        let mut plan = Self::new(wanted, again, &present);
        for below in plan.entries.iter_mut().filter_map(|entry| entry.below.as_mut()) {
            if let Some(written) = below.text.written(service).await {
                below.author = written.by.map(|author| author.id);
                below.time = written.time;
            }
        }
        Ok(plan)
    }

    /// As [`Self::read`], for a known state.
    #[must_use]
    pub fn new(wanted: &Consortium, again: &[String], present: &Present) -> Self {
        let mut entries: Vec<PlannedEntry> = wanted.members.iter().map(|member| of_member(member, present)).collect();
        entries.extend(wanted.recovery_threshold.map(|number| of_threshold(number, present)));
        entries.extend(wanted.issuers.iter().map(|issuer| of_issuer(issuer, present)));
        for contract in &wanted.contracts {
            entries.push(contracts::of_contract(contract, wanted, present));
            let options = OPTIONS
                .iter()
                .filter(|option| contract.options.iter().any(|one| one == *option));
            entries.extend(options.map(|option| contracts::of_option(option, &contract.id, present)));
        }
        entries.extend(
            wanted
                .documents
                .iter()
                .map(|document| contracts::of_document(document, present)),
        );
        // Entries can share an action, such as the CA bundle of two issuers. The proposal of one does not block the other.
        let is_planned = |known: &&KnownProposal| {
            let mut changing = entries.iter().filter(|entry| !entry.actions.is_empty());
            changing.any(|entry| entry.is_about(&known.actions) && entry.compare(&known.actions).is_none())
        };
        let planned: BTreeSet<&str> = present
            .open()
            .filter(is_planned)
            .map(|known| known.proposal.id.as_str())
            .collect();
        let state = present.for_check();
        for entry in &mut entries {
            entry.findings = state.check(&entry.actions);
            entry.decide(&planned, again.contains(&entry.name), present);
        }
        Self {
            entries,
            unnamed: unnamed(wanted, present),
        }
    }

    /// Returns whether text and service differ.
    #[must_use]
    pub fn differs(&self) -> bool {
        self.entries.iter().any(|entry| entry.step != Step::Nothing)
    }

    /// Returns whether an entry cannot be proposed before the text changes or another proposal ends.
    #[must_use]
    pub fn is_blocked(&self) -> bool {
        self.entries.iter().any(|entry| matches!(entry.step, Step::Blocked(_)))
    }

    /// Returns a digest of all actions to sign, as proposals or votes, and of the values and draft versions that they replace. It is
    /// the same for every reader, and stays the same while others propose or vote for these actions.
    #[must_use]
    pub fn number(&self) -> String {
        let signed = self
            .entries
            .iter()
            .filter(|entry| matches!(entry.step, Step::Propose | Step::InVote(_)));
        let signed: BTreeSet<String> = signed
            .map(|entry| {
                let below = entry.below.as_ref().map(|below| &below.text.version);
                same::text(&json!([same::keys(&entry.actions), below, entry.replaced]))
            })
            .collect();
        let mut number = hex::encode(crypto::sha256(json!(signed).to_string().as_bytes()));
        number.truncate(NUMBER_DIGITS);
        number
    }
}

impl PlannedEntry {
    fn new(kind: EntryKind, name: &str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            step: Step::Nothing,
            actions: Vec::new(),
            below: None,
            differences: Vec::new(),
            last_change: None,
            same_text: None,
            findings: Vec::new(),
            mismatch: None,
            replaced: Vec::new(),
            undone_by: None,
            also: Vec::new(),
        }
    }

    fn differ(&mut self, of: &'static str, before: Value, after: Value) {
        self.differences.push(Difference { of, before, after });
    }

    /// Returns whether actions of a proposal are about the same thing.
    pub(super) fn is_about(&self, actions: &[Action]) -> bool {
        let own = || self.actions.iter().chain(&self.undone_by);
        actions
            .iter()
            .any(|action| own().any(|own| same::is_about_same(own, action)))
    }

    /// Returns whether an action asks for the same as one of this entry.
    #[must_use]
    pub fn has(&self, action: &Action) -> bool {
        self.actions.iter().any(|own| same::key(own) == same::key(action))
    }

    /// Returns how a proposal differs from this entry; `None` if it has exactly the same effect. A part of the entry is not
    /// enough, because it can grant more than the whole: an issuer without its audiences, for example.
    fn compare(&self, proposal: &[Action]) -> Option<Mismatch> {
        let mut extra = same::effect(proposal);
        let mut missing = same::effect(&self.actions);
        missing.retain(|key, _| extra.remove(key).is_none());
        for without_effect in &self.also {
            extra.remove(&same::key(without_effect));
        }
        (!missing.is_empty() || !extra.is_empty()).then(|| Mismatch {
            missing: missing.into_values().collect(),
            extra: extra.into_values().collect(),
        })
    }

    /// Decides on the step, unless the text itself has to change. `planned` are the ids of the open proposals that match any entry.
    fn decide(&mut self, planned: &BTreeSet<&str>, again: bool, present: &Present) {
        let is_settled = match &self.step {
            Step::Nothing => self.actions.is_empty(),
            Step::Blocked(obstacle) => *obstacle != Obstacle::Certificate,
            _ => false,
        };
        if is_settled {
            return;
        }
        let sets_same = |known: &KnownProposal| {
            let mut actions = known.actions.iter();
            actions.any(|action| self.actions.iter().any(|own| same::is_about_same(own, action)))
        };
        let mut matching = Vec::new();
        let mut other = None;
        for known in present.open().filter(|known| sets_same(known)) {
            let id = &known.proposal.id;
            match self.compare(&known.actions) {
                None => matching.push(id.clone()),
                Some(mismatch) if other.is_none() && !planned.contains(id.as_str()) => other = Some((id, mismatch)),
                Some(_) => {}
            }
        }
        let step = if self.findings.iter().any(Finding::is_error) {
            Some(Step::Blocked(Obstacle::Invalid))
        } else if let Some((id, mismatch)) = other {
            self.mismatch = Some(mismatch);
            Some(Step::Blocked(Obstacle::Proposal(id.clone())))
        } else if !matching.is_empty() {
            Some(Step::InVote(matching))
        } else if !again && let Some(ended) = self.ended(present) {
            Some(Step::Ended(ended))
        } else {
            (self.step == Step::Nothing).then_some(Step::Propose)
        };
        self.last_change = present.last_decision(|known| known.proposal.state == "Accepted" && sets_same(known));
        if let Some(step) = step {
            self.step = step;
        }
    }

    /// Returns the decision by which members have ended it: the last one about exactly these actions, or one that undid it.
    fn ended(&self, present: &Present) -> Option<Decision> {
        let last = present.last_decision(|known| !self.actions.is_empty() && known.has_same(&self.actions));
        let undone = || {
            let undone_by = self.undone_by.as_ref()?;
            present.last_decision(|known| {
                let mut actions = known.actions.iter();
                known.proposal.state == "Accepted" && actions.any(|action| same::is_about_same(action, undone_by))
            })
        };
        last.filter(|last| last.state != "Accepted").or_else(undone)
    }
}

fn of_member(wanted: &WantedMember, present: &Present) -> PlannedEntry {
    let mut entry = PlannedEntry::new(EntryKind::Member, &wanted.name);
    if present.member(&wanted.id).is_some() {
        return entry;
    }
    entry.undone_by = Some(Action::new("remove_member", json!({ "member_id": wanted.id })));
    match &wanted.admission {
        Some(admission) => entry.actions.push(admission.clone()),
        None => entry.step = Step::Blocked(Obstacle::Certificate),
    }
    entry
}

fn of_threshold(number: u64, present: &Present) -> PlannedEntry {
    let mut entry = PlannedEntry::new(EntryKind::Service, "recovery-threshold");
    if number != present.recovery_threshold {
        entry.differ("recovery threshold", present.recovery_threshold.into(), number.into());
        entry.replaced.push(present.recovery_threshold.into());
        let threshold = json!({ "recovery_threshold": number });
        entry.actions.push(Action::new("set_recovery_threshold", threshold));
    }
    entry
}

fn of_issuer(wanted: &WantedIssuer, present: &Present) -> PlannedEntry {
    let url = &wanted.url;
    let mut entry = PlannedEntry::new(EntryKind::Issuer, url);
    let known = present.issuers.issuers.get(url);
    let bundles = &present.issuers.ca_cert_bundles;
    let used = known.and_then(|known| known.ca_cert_bundle_name.as_ref());
    let used_content = used.and_then(|name| bundles.get(name));

    // Its bundle keeps the name that it has, unless another issuer uses it, too.
    let mut bundle_name = used.cloned();
    if let Some((name, content)) = &wanted.bundle {
        let certificates = |content: &str| same::certificates(&content.into());
        let is_same = |known: &String| certificates(known) == certificates(content);
        let users = |name: &String| {
            let all = present.issuers.issuers.values();
            all.filter(|issuer| issuer.ca_cert_bundle_name.as_ref() == Some(name))
                .count()
        };
        let name = used
            .filter(|used| used_content.is_some_and(is_same) || users(used) == 1)
            .unwrap_or(name);
        bundle_name = Some(name.clone());
        let action = Action::new("set_ca_cert_bundle", json!({ "name": name, "cert_bundle": content }));
        if bundles.get(name).is_some_and(is_same) {
            entry.also.push(action);
        } else {
            entry
                .replaced
                .push(json!(bundles.get(name).map(|known| certificates(known))));
            entry.actions.push(action);
        }
    }

    let keys = wanted.keys.as_ref().filter(|_| !wanted.auto_refresh);
    let has_keys = keys.is_none_or(|keys| public_keys(keys) == known_keys(url, present));
    let is_same = known.is_some_and(|known| known.auto_refresh == wanted.auto_refresh) && used == bundle_name.as_ref();
    let mut arguments = Map::from_iter([("issuer".to_owned(), json!(url))]);
    add_some(&mut arguments, "auto_refresh", wanted.auto_refresh.then_some(true));
    add_some(&mut arguments, "ca_cert_bundle_name", bundle_name);
    add_some(&mut arguments, "jwks", wanted.keys.clone());
    let action = Action::new("set_jwt_issuer", arguments.into());
    if is_same && has_keys {
        entry.also.push(action);
    } else {
        // Keys that the service fetches change without a vote.
        let voted_keys = known
            .filter(|known| !known.auto_refresh)
            .map(|_| known_keys(url, present));
        entry.replaced.push(json!([known, voted_keys]));
        entry.actions.push(action);
    }

    if let Some(audiences) = &wanted.audiences {
        let voted = present
            .audiences
            .get(url)
            .into_iter()
            .flatten()
            .collect::<BTreeSet<_>>();
        let arguments = json!({ "issuer": url, "audiences": audiences });
        let action = Action::new("set_jwt_issuer_audiences", arguments);
        if voted == audiences.iter().collect() {
            entry.also.push(action);
        } else {
            entry.differ(
                "audiences",
                json!(voted),
                json!(audiences.iter().collect::<BTreeSet<_>>()),
            );
            entry.replaced.push(json!(voted));
            entry.actions.push(action);
        }
    }
    if known.is_none() {
        entry.undone_by = Some(Action::new("remove_jwt_issuer", json!({ "issuer": url })));
    }
    entry
}

/// Returns the keys of a JSON Web Key Set by their ids.
fn public_keys(set: &Value) -> BTreeSet<(String, String)> {
    let keys = set.get("keys").and_then(Value::as_array).into_iter().flatten();
    let named = keys.map(|key| {
        let id = key.get("kid").and_then(Value::as_str).unwrap_or_default();
        (id.to_owned(), same::public_key(key).unwrap_or_default())
    });
    named.collect()
}

/// Returns the keys that the service has of an issuer.
fn known_keys(issuer: &str, present: &Present) -> BTreeSet<(String, String)> {
    let all = present
        .issuers
        .keys
        .iter()
        .flat_map(|(id, keys)| keys.iter().map(move |key| (id, key)));
    let own = all.filter(|(_, key)| key.issuer.as_deref() == Some(issuer));
    let named = own.map(|(id, key)| {
        let public = key
            .public_key
            .as_deref()
            .and_then(|pem| PeerPublicKey::from_pem(pem).ok());
        (
            id.clone(),
            public.map(|key| hex::encode(key.spki_der())).unwrap_or_default(),
        )
    });
    named.collect()
}

fn unnamed(wanted: &Consortium, present: &Present) -> Vec<(EntryKind, String)> {
    let mut unnamed = Vec::new();
    for member in &present.members {
        if !wanted.members.iter().any(|one| one.id == member.id) {
            let name = member.name().unwrap_or(&member.id);
            unnamed.push((EntryKind::Member, name.to_owned()));
        }
    }
    let mut add = |kind, names: Vec<&String>, is_named: &dyn Fn(&str) -> bool| {
        let missing = names.into_iter().filter(|name| !is_named(name));
        unnamed.extend(missing.map(|name| (kind, name.clone())));
    };
    add(EntryKind::Issuer, present.issuers.issuers.keys().collect(), &|url| {
        wanted.issuers.iter().any(|issuer| issuer.url == url)
    });
    add(EntryKind::Contract, present.contracts.keys().collect(), &|id| {
        wanted.contracts.iter().any(|contract| contract.id == id)
    });
    add(EntryKind::Document, present.documents.keys().collect(), &|id| {
        wanted.documents.iter().any(|document| document.id == id)
    });
    unnamed
}

#[cfg(test)]
mod tests;
