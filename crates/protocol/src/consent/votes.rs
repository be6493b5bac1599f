//! Records who voted for each change of a contract's release policy.
//!
//! The service compares the tables before and after a proposal is applied, so the record does not depend on the
//! constitution's own bookkeeping.

use std::collections::{BTreeMap, BTreeSet};

use kv::{Tx, WriteSet};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{
    POLICY_VOTES, ReleasePolicy, claims_digest,
    stored::{InvalidRecord, SOFTWARE_RULES, VOTED_OPTIONS, parse, terms_record},
};
use crate::{ActionView, action_names, actions_in, custody, terms::Moment};

/// A proposal that has just been applied.
#[derive(Debug, Clone, Copy)]
pub struct AppliedProposal<'a> {
    pub id: &'a str,
    /// The proposal as JSON text.
    pub text: &'a str,
    /// The result of each member's ballot, as the service counted it.
    pub votes: &'a BTreeMap<String, bool>,
    /// The time that the constitution saw, in Unix seconds.
    pub time: i64,
}

/// The effect of one accepted proposal on one contract's release policy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PolicyVote {
    /// The members that voted for the proposal. Empty if the proposal did not mention the contract.
    pub voters: BTreeSet<String>,
    /// The resulting terms, if the proposal accepted or extended the contract.
    pub terms: Option<VotedChange>,
    /// The resulting current and scheduled attestation policies, if the proposal set one.
    pub claims: Vec<VotedChange>,
    /// Whether the proposal restored withdrawn software, ended a hold on new versions, or enabled logging or telemetry.
    pub lifts_restriction: bool,
    /// Maps each party that the proposal moved to a new member ID to that ID.
    pub successors: BTreeMap<String, String>,
}

/// A [`PolicyVote`] with its place in the ledger.
#[derive(Debug, Clone)]
pub struct RecordedVote {
    /// The proposal's ID, as a table key.
    pub proposal: Vec<u8>,
    /// The transaction that applied the proposal.
    pub seqno: u64,
    pub vote: PolicyVote,
}

/// The digests of the terms, or of an attestation policy, before and after a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VotedChange {
    /// What the proposal amended, or `None` if it stated the whole result. A vote for an amendment does not approve the
    /// rest.
    pub from: Option<String>,
    pub to: String,
}

/// Records a [`PolicyVote`] for each contract whose release policy the proposal concerns. `before` holds the
/// transaction's writes from before the proposal was applied. Does nothing below format level 3.
pub fn record_policy_votes(tx: &mut Tx, before: &WriteSet, applied: AppliedProposal<'_>) {
    if !custody::has_level(tx) {
        return;
    }
    let proposal: Value = serde_json::from_str(applied.text).unwrap_or_default();
    let mut contracts: BTreeMap<String, Vec<ActionView<'_>>> = BTreeMap::new();
    for action in actions_in(&proposal) {
        if let Some(contract) = action.text("contractId") {
            contracts.entry(contract.to_owned()).or_default().push(action);
        }
    }
    for table in VOTED_OPTIONS.into_iter().map(|(_, table)| table).chain([SOFTWARE_RULES]) {
        for (contract, _) in tx.writes().map(table).into_iter().flatten() {
            let contract = String::from_utf8_lossy(contract).into_owned();
            contracts.entry(contract).or_default();
        }
    }
    // Both states are read through `tx`, so that all reads are in its read set.
    let after = tx.writes().clone();
    tx.restore_writes(before.clone());
    let previous: Vec<_> = contracts.keys().map(|id| ContractState::load(tx, id)).collect();
    tx.restore_writes(after);
    for ((contract, actions), previous) in contracts.iter().zip(previous) {
        let vote = match (previous, ContractState::load(tx, contract)) {
            (Ok(previous), Ok(current)) => PolicyVote::between(&previous, &current, actions, applied),
            // Nobody can have approved a change to or from a record that cannot be read.
            _ => PolicyVote { lifts_restriction: true, ..PolicyVote::default() },
        };
        if vote.terms.is_some() || !vote.claims.is_empty() || vote.lifts_restriction {
            let table = format!("{POLICY_VOTES}{contract}");
            tx.put(&table, applied.id.to_owned(), json!(vote).to_string());
        }
    }
}

/// Returns a contract's votes from after the sequence number `since`, oldest first.
///
/// # Errors
/// [`InvalidRecord`]
pub fn policy_votes_since(tx: &mut Tx, contract: &str, since: u64) -> Result<Vec<RecordedVote>, InvalidRecord> {
    let table = format!("{POLICY_VOTES}{contract}");
    let mut votes = Vec::new();
    for (proposal, record) in tx.entries(&table) {
        if let Some(written) = tx.written(&table, &proposal).filter(|at| at.seqno > since) {
            votes.push(RecordedVote {
                proposal: proposal.to_vec(),
                seqno: written.seqno,
                vote: parse(&table, &record)?,
            });
        }
    }
    votes.sort_by_key(|recorded| recorded.seqno);
    Ok(votes)
}

struct ContractState {
    policy: ReleasePolicy,
    former_parties: BTreeMap<String, String>,
}

impl ContractState {
    fn load(tx: &mut Tx, contract: &str) -> Result<Self, InvalidRecord> {
        Ok(Self {
            policy: ReleasePolicy::load_voted(tx, contract)?,
            former_parties: terms_record(tx, contract)?.former_parties.unwrap_or_default(),
        })
    }
}

impl PolicyVote {
    /// Compares two states of a contract. `actions` are the proposal's actions that mention the contract.
    fn between(
        previous: &ContractState,
        current: &ContractState,
        actions: &[ActionView<'_>],
        applied: AppliedProposal<'_>,
    ) -> Self {
        let before = &previous.policy;
        let after = &current.policy;
        let has_action = |name: &str| actions.iter().any(|action| action.name == name);
        let is_new = has_action(action_names::SET_CONTRACT) && !before.accepted;
        let in_favour = applied.votes.iter().filter(|(_, vote)| **vote && !actions.is_empty());
        let mut successors = current.former_parties.clone();
        successors.retain(|id, successor| previous.former_parties.get(id) != Some(successor));
        let is_restored = |version: &Value| !after.withdrawn_software.contains(version);
        Self {
            voters: in_favour.map(|(member, _)| member.clone()).collect(),
            terms: (is_new || has_action(action_names::EXTEND_CONTRACT))
                .then(|| VotedChange { from: (!is_new).then(|| before.terms_digest()), to: after.terms_digest() }),
            claims: voted_claims(before, after, actions, Moment(applied.time)),
            lifts_restriction: before.withdrawn_software.iter().any(is_restored)
                || (before.software_held && !after.software_held)
                || !after.enabled_options.is_subset(&before.enabled_options),
            successors,
        }
    }
}

fn voted_claims(
    before: &ReleasePolicy,
    after: &ReleasePolicy,
    actions: &[ActionView<'_>],
    time: Moment,
) -> Vec<VotedChange> {
    let actions = actions.iter().filter(|action| action.name == action_names::SET_CLEAN_ROOM_POLICY);
    if actions.clone().next().is_none() {
        return Vec::new();
    }
    let additions = actions.filter(|action| action.text("type") != Some("remove"));
    let additions: Vec<_> = additions.filter_map(|action| action.arguments.get("claims")?.as_object()).collect();
    // Each action covers one kind of evidence, so a proposal can need several actions to state a whole policy.
    let combined: Map<String, Value> = additions.iter().flat_map(|claims| (*claims).clone()).collect();
    let stated: BTreeSet<String> = additions.into_iter().chain([&combined]).map(claims_digest).collect();
    let due = before.scheduled.as_ref().filter(|scheduled| scheduled.from <= time);
    let amended = due.map_or(&before.claims, |scheduled| &scheduled.claims);
    let current = claims_digest(&after.claims);
    let current = VotedChange {
        from: (!amended.is_empty() && !stated.contains(&current)).then(|| claims_digest(amended)),
        to: current,
    };
    let scheduled = after.scheduled.iter().map(|next| claims_digest(&next.claims));
    let scheduled = scheduled.filter(|to| stated.contains(to));
    let scheduled = scheduled.map(|to| VotedChange { from: None, to });
    std::iter::once(current).chain(scheduled).collect()
}
