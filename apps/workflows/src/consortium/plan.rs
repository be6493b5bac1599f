//! Plans the proposals needed to bring a service into line with a consortium file.

mod contracts;

use std::collections::BTreeSet;

use client::{Action, Service};
use crypto::PeerPublicKey;
use protocol::add_some;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{
    Consortium, CurrentState, Decision, WantedIssuer, WantedMember,
    current_state::{KnownProposal, OPTIONS},
    same,
};
use crate::{CurrentText, check::ProposalFinding};

/// Number of hex digits in [`Plan::number`], enough to make it infeasible to construct two plans with the same number.
const NUMBER_DIGITS: usize = 32;

/// The differences between a consortium file and a service.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// Every entry in the consortium file, including entries that already match the service.
    pub entries: Vec<PlannedEntry>,
    /// Items that exist in the service but not in the consortium file. They are left in place.
    pub unnamed: Vec<(EntryKind, String)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum EntryKind {
    /// A service setting.
    Service,
    Member,
    /// A token issuer, with its CA bundle and audiences.
    Issuer,
    /// A contract with its terms and policy.
    Contract,
    /// A contract option, named `CONTRACT/OPTION`.
    Option,
    /// A document that belongs to a contract.
    Document,
}

/// One entry of the consortium file, compared with the service.
#[derive(Debug, Clone)]
pub struct PlannedEntry {
    pub kind: EntryKind,
    pub name: String,
    pub step: Step,
    /// The actions that would make the service match this entry, to be decided in one proposal. An action for a draft
    /// does not include the draft's version.
    pub actions: Vec<Action>,
    /// The existing draft that this entry would overwrite.
    pub below: Option<OverwrittenDraft>,
    /// The values that differ between the service and the consortium file.
    pub differences: Vec<Difference>,
    /// The last accepted decision that changed a value which these actions set.
    pub last_change: Option<Decision>,
    /// ID of an accepted contract with the same text, of which this entry would be a duplicate.
    pub same_text: Option<String>,
    /// Errors, warnings and notes for the entry's actions.
    pub findings: Vec<ProposalFinding>,
    /// If an open proposal blocks this entry, how that proposal differs from it.
    pub mismatch: Option<Mismatch>,
    /// The service's current values that this entry's actions would replace, in a canonical form so that every member
    /// computes the same plan digest.
    replaced: Vec<Value>,
    /// The action that would undo this entry.
    undone_by: Option<Action>,
    /// Actions that agree with the consortium file but would currently change nothing, and so are not part of
    /// `actions`.
    also: Vec<Action>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "name", content = "detail", rename_all = "camelCase")]
pub enum Step {
    /// The service already matches the consortium file.
    Nothing,
    /// The entry can be proposed now.
    Propose,
    /// These open proposals have exactly the same effect as the entry.
    InVote(Vec<String>),
    /// The entry must wait for other decisions.
    Later(Vec<Prerequisite>),
    /// Members have rejected or undone the entry.
    Ended(Decision),
    /// The entry cannot proceed until the consortium file changes or another proposal closes.
    Blocked(Obstacle),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Prerequisite {
    /// The member with this name or ID must be active.
    Member(String),
    /// The contract with this ID must be accepted.
    Contract(String),
}

/// The reason why a plan entry cannot be proposed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Obstacle {
    /// A different text has already been accepted, and accepted text cannot change.
    Text,
    /// The accepted terms cannot be extended to match the terms in the consortium file.
    Terms,
    /// The contract is sealed, so only its parties can read it.
    Sealed,
    /// The consortium file gives only the new member's ID, without its certificate.
    Certificate,
    /// The open proposal with this ID concerns the same item but has a different effect.
    Proposal(String),
    /// Checking the entry's actions found an error.
    Invalid,
}

/// The differences between an open proposal and a plan entry. Policy actions are merged into one action per contract.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Mismatch {
    /// Actions that are in the plan entry but not in the proposal.
    pub missing: Vec<Action>,
    /// Actions that are in the proposal but not in the plan entry.
    pub extra: Vec<Action>,
}

impl Mismatch {
    /// Returns the extra and the missing actions as two normalised JSON documents, so that a diff shows only meaningful
    /// differences.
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

/// An existing draft that differs from the consortium file and would be overwritten.
#[derive(Debug, Clone)]
pub struct OverwrittenDraft {
    /// The draft as currently stored by the service.
    pub text: CurrentText,
    /// ID of the draft's author, if the service recorded it.
    pub author: Option<String>,
    /// Time at which the draft was written, in seconds since the Unix epoch.
    pub time: Option<i64>,
}

/// A value that differs between the service and the consortium file.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Difference {
    /// The name of the value: `text`, `terms`, `policy`, `issuer` or `recovery threshold`.
    pub of: &'static str,
    /// The value in the service, or null if it is not set.
    pub before: Value,
    /// The value in the consortium file.
    pub after: Value,
}

impl Plan {
    /// Fetches the service state and compares it with a consortium file. Entries listed in `again` are proposed even if
    /// members have rejected or undone them.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub async fn read(wanted: &Consortium, again: &[String], service: &Service) -> client::Result<Self> {
        let mut present = CurrentState::read(Some(wanted), service).await?;
        let first = Self::new(wanted, again, &present);
        if !first.differs() {
            return Ok(first);
        }
        let is_about_difference = |actions: &[Action]| first.entries.iter().any(|entry| entry.is_about(actions));
        present.read_history(service, is_about_difference).await?;
        let mut plan = Self::new(wanted, again, &present);
        for below in plan.entries.iter_mut().filter_map(|entry| entry.below.as_mut()) {
            if let Some(written) = below.text.current_draft_record(service).await {
                below.author = written.by.map(|author| author.id);
                below.time = written.time;
            }
        }
        Ok(plan)
    }

    /// Like [`Self::read`], but uses service state that has already been fetched.
    #[must_use]
    pub fn new(wanted: &Consortium, again: &[String], present: &CurrentState) -> Self {
        let mut entries: Vec<PlannedEntry> = wanted
            .members
            .iter()
            .map(|member| plan_member(member, present))
            .collect();
        entries.extend(
            wanted
                .recovery_threshold
                .map(|number| plan_recovery_threshold(number, present)),
        );
        entries.extend(wanted.issuers.iter().map(|issuer| plan_issuer(issuer, present)));
        for contract in &wanted.contracts {
            entries.push(contracts::plan_contract(contract, wanted, present));
            let options = OPTIONS
                .iter()
                .filter(|option| contract.options.iter().any(|listed_option| listed_option == *option));
            entries.extend(options.map(|option| contracts::plan_option(option, &contract.id, present)));
        }
        entries.extend(
            wanted
                .documents
                .iter()
                .map(|document| contracts::plan_document(document, present)),
        );
        // Find the open proposals that exactly match a plan entry, so that they do not block other entries. Entries can
        // share an action, as when two issuers use one CA bundle.
        let is_planned = |known: &&KnownProposal| {
            let mut changing = entries.iter().filter(|entry| !entry.actions.is_empty());
            changing.any(|entry| entry.is_about(&known.actions) && entry.compare(&known.actions).is_none())
        };
        let planned: BTreeSet<&str> = present
            .open_proposals()
            .filter(is_planned)
            .map(|known| known.proposal.id.as_str())
            .collect();
        let state = present.for_check();
        for entry in &mut entries {
            entry.findings = state.check(&entry.actions);
            entry.determine_step(&planned, again.contains(&entry.name), present);
        }
        Self {
            entries,
            unnamed: unlisted_items(wanted, present),
        }
    }

    /// Returns whether the service differs from the consortium file.
    #[must_use]
    pub fn differs(&self) -> bool {
        self.entries.iter().any(|entry| entry.step != Step::Nothing)
    }

    /// Returns whether any entry is blocked until the consortium file changes or another proposal closes.
    #[must_use]
    pub fn is_blocked(&self) -> bool {
        self.entries.iter().any(|entry| matches!(entry.step, Step::Blocked(_)))
    }

    /// Returns a digest that identifies the plan. It covers all the actions to be signed, whether as proposals or
    /// votes, and the values and draft versions that they replace.
    ///
    /// The digest is the same for every member, and does not change while other members propose or vote for these
    /// actions.
    #[must_use]
    pub fn number(&self) -> String {
        let signed = self
            .entries
            .iter()
            .filter(|entry| matches!(entry.step, Step::Propose | Step::InVote(_)));
        let signed: BTreeSet<String> = signed
            .map(|entry| {
                let below = entry.below.as_ref().map(|below| &below.text.version);
                same::canonical_json(&json!([same::keys(&entry.actions), below, entry.replaced]))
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

    fn add_difference(&mut self, of: &'static str, before: Value, after: Value) {
        self.differences.push(Difference { of, before, after });
    }

    /// Returns whether any of a proposal's `actions` concerns the same item as this entry.
    pub(super) fn is_about(&self, actions: &[Action]) -> bool {
        let own = || self.actions.iter().chain(&self.undone_by);
        actions
            .iter()
            .any(|action| own().any(|own| same::has_same_target(own, action)))
    }

    /// Returns whether `action` is equivalent to one of this entry's actions.
    #[must_use]
    pub fn has(&self, action: &Action) -> bool {
        self.actions.iter().any(|own| same::key(own) == same::key(action))
    }

    /// Returns how a proposal differs from this entry, or `None` if it has exactly the same effect.
    ///
    /// A subset of the entry's actions does not count as a match, because it can grant more than the whole entry does.
    /// An example is an issuer without its audience list.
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

    /// Determines the entry's next step, unless the consortium file itself must change. `planned` holds the IDs of the
    /// open proposals that match any entry.
    fn determine_step(&mut self, planned: &BTreeSet<&str>, again: bool, present: &CurrentState) {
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
            actions.any(|action| self.actions.iter().any(|own| same::has_same_target(own, action)))
        };
        let mut matching = Vec::new();
        let mut other = None;
        for known in present.open_proposals().filter(|known| sets_same(known)) {
            let id = &known.proposal.id;
            match self.compare(&known.actions) {
                None => matching.push(id.clone()),
                Some(mismatch) if other.is_none() && !planned.contains(id.as_str()) => other = Some((id, mismatch)),
                Some(_) => {}
            }
        }
        let step = if self.findings.iter().any(ProposalFinding::is_error) {
            Some(Step::Blocked(Obstacle::Invalid))
        } else if let Some((id, mismatch)) = other {
            self.mismatch = Some(mismatch);
            Some(Step::Blocked(Obstacle::Proposal(id.clone())))
        } else if !matching.is_empty() {
            Some(Step::InVote(matching))
        } else if !again && let Some(ended) = self.ending_decision(present) {
            Some(Step::Ended(ended))
        } else {
            (self.step == Step::Nothing).then_some(Step::Propose)
        };
        self.last_change = present.last_decision(|known| known.proposal.state == "Accepted" && sets_same(known));
        if let Some(step) = step {
            self.step = step;
        }
    }

    /// Returns the decision by which members ruled this entry out: either the latest decision on exactly these actions,
    /// if it did not accept them, or an accepted proposal that undid them.
    fn ending_decision(&self, present: &CurrentState) -> Option<Decision> {
        let last = present.last_decision(|known| !self.actions.is_empty() && known.has_same_effect(&self.actions));
        let undone = || {
            let undone_by = self.undone_by.as_ref()?;
            present.last_decision(|known| {
                let mut actions = known.actions.iter();
                known.proposal.state == "Accepted" && actions.any(|action| same::has_same_target(action, undone_by))
            })
        };
        last.filter(|last| last.state != "Accepted").or_else(undone)
    }
}

fn plan_member(wanted: &WantedMember, present: &CurrentState) -> PlannedEntry {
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

fn plan_recovery_threshold(number: u64, present: &CurrentState) -> PlannedEntry {
    let mut entry = PlannedEntry::new(EntryKind::Service, "recovery-threshold");
    if number != present.recovery_threshold {
        entry.add_difference("recovery threshold", present.recovery_threshold.into(), number.into());
        entry.replaced.push(present.recovery_threshold.into());
        let threshold = json!({ "recovery_threshold": number });
        entry.actions.push(Action::new("set_recovery_threshold", threshold));
    }
    entry
}

fn plan_issuer(wanted: &WantedIssuer, present: &CurrentState) -> PlannedEntry {
    let url = &wanted.url;
    let mut entry = PlannedEntry::new(EntryKind::Issuer, url);
    let known = present.issuers.issuers.get(url);
    let bundles = &present.issuers.ca_cert_bundles;
    let used = known.and_then(|known| known.ca_cert_bundle_name.as_ref());
    let used_content = used.and_then(|name| bundles.get(name));

    // Keep the name of the issuer's existing CA bundle, unless another issuer also uses that bundle.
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
        // Include the issuer's current keys in the replaced values only if members vote on them. Automatically
        // refreshed keys change without a vote.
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
            entry.add_difference(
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

/// Returns the keys in a JSON Web Key Set, as pairs of key ID and public key.
fn public_keys(set: &Value) -> BTreeSet<(String, String)> {
    let keys = set.get("keys").and_then(Value::as_array).into_iter().flatten();
    let named = keys.map(|key| {
        let id = key.get("kid").and_then(Value::as_str).unwrap_or_default();
        (id.to_owned(), same::public_key(key).unwrap_or_default())
    });
    named.collect()
}

/// Returns the keys that the service currently holds for `issuer`, as pairs of key ID and public key.
fn known_keys(issuer: &str, present: &CurrentState) -> BTreeSet<(String, String)> {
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

fn unlisted_items(wanted: &Consortium, present: &CurrentState) -> Vec<(EntryKind, String)> {
    let mut unnamed = Vec::new();
    for member in &present.members {
        if !wanted.members.iter().any(|listed| listed.id == member.id) {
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
