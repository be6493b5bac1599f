//! Plans the proposals needed to bring a service into line with a consortium file.

mod contracts;
mod dry_run;
mod duplicates;
mod issuers;
mod number;
mod replacements;

use std::collections::BTreeSet;

use client::{Action, ProposalState, Service};
use protocol::JsonFields as _;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{
    Consortium, CurrentState, Decision, EntryKind, WantedMember,
    current_state::{KnownProposal, OPTIONS},
    same,
};
use crate::{CurrentText, voting::check::ProposalFinding};
pub use duplicates::EquivalentProposals;

/// Maximum number of times that a plan is computed while other members are changing the service.
const MAX_ATTEMPTS: usize = 8;

/// The differences between a consortium file and a service.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// Every entry in the consortium file, including entries that already match the service.
    pub entries: Vec<PlannedEntry>,
    /// Items that exist in the service but not in the consortium file. They are left in place.
    pub unnamed: Vec<(EntryKind, String)>,
    /// The part of the plan number that depends only on the consortium file.
    file_digest: String,
    /// IDs of the proposals that existed before the service state was read.
    earlier_proposals: BTreeSet<String>,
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
    /// Whether the entry would restore a value that the members accepted earlier and have changed since.
    pub restores_earlier_value: bool,
    /// Whether the service would refuse this entry from the caller, because only a party can propose it.
    pub needs_other_proposer: bool,
    /// ID of an accepted contract with the same text, of which this entry would be a duplicate.
    pub same_text: Option<String>,
    /// Errors, warnings and notes for the entry's actions.
    pub findings: Vec<ProposalFinding>,
    /// If an open proposal blocks this entry, how that proposal differs from it.
    pub mismatch: Option<Mismatch>,
    /// The service's current values that this entry's actions would replace, in a canonical form so that every member
    /// computes the same plan digest.
    replaced: Vec<Value>,
    /// Actions that can only be proposed after `actions` have been accepted.
    deferred: Vec<Action>,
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

impl Step {
    /// Returns whether the entry is being voted on, or will be proposed now or later.
    pub fn is_pending(&self) -> bool {
        matches!(self, Self::Propose | Self::InVote(_) | Self::Later(_))
    }

    /// Returns the ID of an open proposal for the entry.
    pub fn proposal(&self) -> Option<&str> {
        match self {
            Self::InVote(proposals) => proposals.first().map(String::as_str),
            _ => None,
        }
    }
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
    /// The new contract has no reviewers, and the consortium file does not allow that (D223).
    Unreviewed,
    /// The consortium file gives only the new member's ID, without its certificate.
    Certificate,
    /// The open proposal with this ID concerns the same item but has a different effect.
    Proposal(String),
    /// The entry's actions contain an error, or the service would refuse them.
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
    pub fn documents(&self) -> [Value; 2] {
        [&self.extra, &self.missing].map(|actions| {
            let named = actions.iter().map(|action| json!({ &action.name: same::arguments(action) }));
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
    /// The name of the value: `text`, `terms`, `policy`, `next policy`, `audiences` or `recovery threshold`.
    pub of: &'static str,
    /// The value in the service, or null if it is not set.
    pub before: Value,
    /// The value in the consortium file.
    pub after: Value,
}

impl Plan {
    /// Fetches the service state, compares it with a consortium file and has the service check the resulting proposals.
    /// Entries listed in `again` are proposed even if members have rejected or undone them. Also returns the state.
    pub async fn read(
        wanted: &Consortium,
        again: &[String],
        service: &Service,
    ) -> client::Result<(Self, CurrentState)> {
        let mut attempt = 1;
        loop {
            let before = service.proposals().await?;
            let mut present = CurrentState::read(Some(wanted), service).await?;
            let mut plan = Self::with_history(wanted, again, &mut present, service).await?;
            let is_refused = dry_run::check(&mut plan.entries, wanted, &present, service).await?;
            // The dry run can also fail because another member proposed the same entry after the state was read.
            if !is_refused || attempt == MAX_ATTEMPTS || service.proposals().await? == before {
                for entry in &mut plan.entries {
                    entry.findings.extend(crate::voting::check::check_replacements(&entry.actions, service).await?);
                }
                plan.earlier_proposals = before.into_iter().map(|proposal| proposal.id).collect();
                return Ok((plan, present));
            }
            attempt += 1;
        }
    }

    /// Like [`Self::new`], but also fetches the past decisions and the draft authors that are relevant to the plan.
    async fn with_history(
        wanted: &Consortium,
        again: &[String],
        present: &mut CurrentState,
        service: &Service,
    ) -> client::Result<Self> {
        let first = Self::new(wanted, again, present);
        if !first.differs() {
            return Ok(first);
        }
        let is_about_difference = |actions: &[Action]| first.entries.iter().any(|entry| entry.is_about(actions));
        present.read_history(service, is_about_difference).await?;
        let mut plan = Self::new(wanted, again, present);
        for below in plan.entries.iter_mut().filter_map(|entry| entry.below.as_mut()) {
            if let Some(written) = below.text.current_draft_record(service).await {
                below.author = written.by.map(|author| author.id);
                below.time = written.time;
            }
        }
        Ok(plan)
    }

    /// Compares a consortium file with service state that has already been fetched, without a dry run.
    pub fn new(wanted: &Consortium, again: &[String], present: &CurrentState) -> Self {
        let mut entries: Vec<PlannedEntry> = wanted.members.iter().map(|member| plan_member(member, present)).collect();
        entries.extend(wanted.recovery_threshold.map(|number| plan_recovery_threshold(number, present)));
        entries.extend(wanted.issuers.iter().map(|issuer| issuers::plan_issuer(issuer, present)));
        for contract in &wanted.contracts {
            let entry = contracts::plan_contract(contract, wanted, present);
            let next_policy = contracts::plan_next_policy(contract, &entry, present);
            entries.push(entry);
            entries.extend(next_policy);
            let options =
                OPTIONS.iter().filter(|option| contract.options.iter().any(|listed_option| listed_option == *option));
            entries.extend(options.map(|option| contracts::plan_option(option, &contract.id, present)));
        }
        entries.extend(wanted.documents.iter().map(|document| contracts::plan_document(document, present)));
        // Find the open proposals that exactly match a plan entry, so that they do not block other entries. Entries can
        // share an action, as when two issuers use one CA bundle.
        let is_planned = |known: &&KnownProposal| {
            let mut changing = entries.iter().filter(|entry| !entry.actions.is_empty());
            changing.any(|entry| entry.is_about(&known.actions) && entry.compare(&known.actions).is_none())
        };
        let planned: BTreeSet<&str> =
            present.open_proposals().filter(is_planned).map(|known| known.proposal.id.as_str()).collect();
        let state = present.for_check();
        for entry in &mut entries {
            entry.findings = state.check(&[entry.actions.as_slice(), &entry.deferred].concat());
            entry.determine_step(&planned, again.contains(&entry.name), present);
        }
        replacements::block_conflicts(&mut entries);
        Self {
            entries,
            unnamed: unlisted_items(wanted, present),
            file_digest: number::file_digest(wanted, again),
            earlier_proposals: BTreeSet::new(),
        }
    }

    /// Returns whether the service differs from the consortium file.
    pub fn differs(&self) -> bool {
        self.entries.iter().any(|entry| entry.step != Step::Nothing)
    }

    /// Returns whether any entry is blocked until the consortium file changes or another proposal closes.
    pub fn is_blocked(&self) -> bool {
        self.entries.iter().any(|entry| matches!(entry.step, Step::Blocked(_)))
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
            restores_earlier_value: false,
            needs_other_proposer: false,
            same_text: None,
            findings: Vec::new(),
            mismatch: None,
            replaced: Vec::new(),
            deferred: Vec::new(),
            undone_by: None,
            also: Vec::new(),
        }
    }

    fn add_difference(&mut self, of: &'static str, mut before: Value, mut after: Value) {
        // Otherwise, a diff would show fields that have only moved as removed and added.
        before.sort_all_objects();
        after.sort_all_objects();
        self.differences.push(Difference { of, before, after });
    }

    /// Records a difference unless the values are equal, and returns whether they differ.
    fn add_if_different(&mut self, of: &'static str, before: Value, after: Value) -> bool {
        let differs = before != after;
        if differs {
            self.add_difference(of, before, after);
        }
        differs
    }

    /// Returns whether any of a proposal's `actions` concerns the same item as this entry.
    pub(super) fn is_about(&self, actions: &[Action]) -> bool {
        let own = || self.actions.iter().chain(&self.undone_by);
        actions.iter().any(|action| own().any(|own| same::has_same_target(own, action)))
    }

    /// Returns whether `action` is equivalent to one of this entry's actions.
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
        (!missing.is_empty() || !extra.is_empty())
            .then(|| Mismatch { missing: missing.into_values().collect(), extra: extra.into_values().collect() })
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
        self.last_change =
            present.last_decision(|known| known.proposal.state == ProposalState::Accepted && sets_same(known));
        let mut accepted = present.proposals.iter().filter(|known| known.proposal.state == ProposalState::Accepted);
        self.restores_earlier_value = accepted.any(|known| self.restores(&known.actions));
        if let Some(step) = step {
            self.step = step;
        }
    }

    /// Returns whether this entry sets a value that the `earlier` actions also set. For a policy, this means the same
    /// policy, or any claim value that is no longer in force.
    fn restores(&self, earlier: &[Action]) -> bool {
        let Some(policy) = self.differences.iter().find(|difference| difference.of == "policy") else {
            return earlier.iter().any(|action| self.has(action));
        };
        let mut claims = Map::new();
        for args in crate::voting::check::arguments_of(earlier, same::SET_POLICY) {
            if args.text("contractId") == Some(&self.name)
                && args.get("from").is_none()
                && args.text("type") != Some("remove")
                && let Some(added) = args.get("claims").and_then(Value::as_object)
            {
                deployment::change_policy(&mut claims, "add", added);
            }
        }
        let earlier = same::claims(&claims.into());
        let [earlier, before, after] = [&earlier, &policy.before, &policy.after].map(claim_values);
        earlier == after || after.difference(&before).any(|value| earlier.contains(value))
    }

    /// Returns the decision by which members ruled this entry out: either the latest decision on exactly these actions,
    /// if it did not accept them, or an accepted proposal that undid them.
    fn ending_decision(&self, present: &CurrentState) -> Option<Decision> {
        let last = present.last_decision(|known| !self.actions.is_empty() && known.has_same_effect(&self.actions));
        // Cancelling a different replacement of the same contract's policy does not rule this replacement out.
        let can_be_undone = self.kind != EntryKind::Policy || last.is_some();
        let undone = || {
            let undone_by = self.undone_by.as_ref().filter(|_| can_be_undone)?;
            present.last_decision(|known| {
                let mut actions = known.actions.iter();
                known.proposal.state == ProposalState::Accepted
                    && actions.any(|action| same::has_same_target(action, undone_by))
            })
        };
        last.filter(|last| last.state != ProposalState::Accepted).or_else(undone)
    }
}

/// Returns the pairs of claim name and accepted value in a canonical policy.
fn claim_values(policy: &Value) -> BTreeSet<(&String, String)> {
    let claims = policy.as_object().into_iter().flatten();
    let pairs = claims.flat_map(|(name, values)| {
        let values = values.as_array().into_iter().flatten();
        values.map(move |value| (name, value.to_string()))
    });
    pairs.collect()
}

fn plan_member(wanted: &WantedMember, present: &CurrentState) -> PlannedEntry {
    let mut entry = PlannedEntry::new(EntryKind::Member, &wanted.name);
    if present.member(&wanted.id).is_some() {
        return entry;
    }
    entry.undone_by = Some(Action::remove_member(&wanted.id, None));
    match &wanted.admission {
        Some(admission) => entry.actions.push(admission.clone()),
        None => entry.step = Step::Blocked(Obstacle::Certificate),
    }
    entry
}

fn plan_recovery_threshold(number: u64, present: &CurrentState) -> PlannedEntry {
    let mut entry = PlannedEntry::new(EntryKind::Service, "recovery-threshold");
    if entry.add_if_different("recovery threshold", present.recovery_threshold.into(), number.into()) {
        entry.replaced.push(present.recovery_threshold.into());
        entry.actions.push(Action::set_recovery_threshold(number));
    }
    entry
}

fn unlisted_items(wanted: &Consortium, present: &CurrentState) -> Vec<(EntryKind, String)> {
    let members = present.members.iter().filter(|known| wanted.members.iter().all(|listed| listed.id != known.id));
    let issuers = present.issuers.issuers.keys().filter(|url| wanted.issuers.iter().all(|listed| listed.url != **url));
    let contracts = present.contracts.keys().filter(|id| wanted.contracts.iter().all(|listed| listed.id != **id));
    let documents = present.documents.keys().filter(|id| wanted.documents.iter().all(|listed| listed.id != **id));
    members
        .map(|member| (EntryKind::Member, member.name().unwrap_or(&member.id).to_owned()))
        .chain(issuers.map(|url| (EntryKind::Issuer, url.clone())))
        .chain(contracts.map(|id| (EntryKind::Contract, id.clone())))
        .chain(documents.map(|id| (EntryKind::Document, id.clone())))
        .collect()
}

#[cfg(test)]
mod tests;
