//! Searches the consortium's Open proposals for actions on contracts and documents, and serves a proposal's state
//! history.

use std::collections::BTreeMap;

use bytes::Bytes;
use handler::{Caller, Input, Output, ResponseSchema, Result};
use kv::{Tx, lossy};
use protocol::action_names;
use schemars::JsonSchema;
use serde_json::{Value, json};

use crate::{
    authorisation::authorise,
    history::{HistoryEndpoint, HistoryError, HistoryPage, Write, WriteHistory, encode_url_component, respond_page},
    records::{
        JsonFields, OPEN_PROPOSALS, PROPOSAL_BODIES, PROPOSAL_STATES, PROPOSALS, PROPOSALS_INFO, ProposalRecord,
    },
};

/// Describes a proposal action that accepts a contract or document: the action's name, and the names of its ID and
/// content arguments.
#[derive(Clone, Copy)]
pub(crate) struct AcceptAction {
    action: &'static str,
    id: &'static str,
    content: &'static str,
}

pub(crate) const CONTRACT: AcceptAction =
    AcceptAction { action: action_names::SET_CONTRACT, id: "contractId", content: "contract" };

pub(crate) const MEMBER_DOCUMENT: AcceptAction =
    AcceptAction { action: action_names::SET_MEMBER_DOCUMENT, id: "documentId", content: "document" };

pub(crate) struct ProposedContent {
    pub(crate) proposal_id: String,
    pub(crate) content: Value,
}

/// Returns the contracts or documents in Open proposals, keyed by ID. If several proposals contain the same ID, the
/// last proposal wins.
pub(crate) fn proposed(tx: &mut Tx, accept: AcceptAction) -> Result<BTreeMap<String, ProposedContent>> {
    let mut found = BTreeMap::new();
    for (proposal_id, mut args) in open_actions(tx, accept.action)? {
        let Some(id) = text(&args, accept.id) else { continue };
        let content = args.get_mut(accept.content).map(Value::take).unwrap_or_default();
        found.insert(id, ProposedContent { proposal_id, content });
    }
    Ok(found)
}

/// Returns the IDs of the Open proposals that contain the given action for a contract.
pub(crate) fn proposals_for(tx: &mut Tx, action: &str, contract: &str) -> Result<Vec<String>> {
    let actions = open_actions(tx, action)?.into_iter();
    let mut ids: Vec<String> =
        actions.filter(|(_, args)| text(args, CONTRACT.id).as_deref() == Some(contract)).map(|(id, _)| id).collect();
    ids.dedup();
    Ok(ids)
}

pub(crate) struct OpenProposal {
    pub(crate) id: String,
    /// The proposer's member ID.
    pub(crate) proposer: String,
    pub(crate) actions: Vec<Value>,
    pub(crate) has_voted: bool,
    /// Whether another member has voted against the proposal, with the standard ballot.
    pub(crate) is_opposed: bool,
}

/// Returns the Open proposals on which `member` has not voted, and its own proposals that another member opposes.
pub(crate) fn open_for(tx: &mut Tx, member: &str) -> Result<Vec<OpenProposal>> {
    let mut found = Vec::new();
    for (id, _) in tx.entries(OPEN_PROPOSALS) {
        let Some(info) = PROPOSAL_STATES.get(tx, &id)? else {
            continue;
        };
        let info = ProposalRecord::new(&info);
        let has_voted = info.ballots.is_some_and(|ballots| ballots.contains_key(member));
        let mut others = info.ballots.into_iter().flatten().filter(|(voter, _)| *voter != member);
        let is_opposed = others.any(|(_, ballot)| ballot.as_str() == Some(ledger::ballots::REJECT));
        if !info.is_open() || (has_voted && !(is_opposed && info.proposer_id == Some(member))) {
            continue;
        }
        let actions = all_actions(PROPOSAL_BODIES.get_or_default(tx, &id)?);
        let proposer = info.proposer_id.unwrap_or_default().to_owned();
        found.push(OpenProposal { id: lossy(&id), proposer, actions, has_voted, is_opposed });
    }
    Ok(found)
}

/// Returns the raw JSON of every Open proposal.
pub(crate) fn open_texts(tx: &mut Tx) -> Result<Vec<Bytes>> {
    let mut texts = Vec::new();
    for (id, _) in tx.entries(OPEN_PROPOSALS) {
        if is_open(tx, &id)? {
            texts.extend(tx.get(PROPOSALS, &id));
        }
    }
    Ok(texts)
}

/// Returns the proposal ID and arguments of every action called `name` in the Open proposals.
pub(crate) fn open_actions(tx: &mut Tx, name: &str) -> Result<Vec<(String, Value)>> {
    let mut found = Vec::new();
    for (id, _) in tx.entries(OPEN_PROPOSALS) {
        let Some(text) = tx.get(PROPOSALS, &id).filter(|text| may_contain_action(text, name)) else {
            continue;
        };
        if is_open(tx, &id)? {
            let proposal = PROPOSAL_BODIES.parse(&text)?;
            found.extend(actions(proposal, name).map(|args| (lossy(&id), args)));
        }
    }
    Ok(found)
}

/// Returns whether a proposal might contain the given action, without parsing it. Unauthenticated callers can trigger
/// reads of open proposals, each member may have megabytes of them, and a substring search is much faster than parsing.
/// JSON can also encode a letter as a `\u` escape, so any proposal with such an escape might match.
fn may_contain_action(proposal: &[u8], action: &str) -> bool {
    std::str::from_utf8(proposal).map_or(true, |text| text.contains(action) || text.contains("\\u"))
}

fn text(args: &Value, name: &str) -> Option<String> {
    args.text(name).map(str::to_owned)
}

/// Returns whether a proposal is Open according to its own record, rather than the index of open proposals, which can
/// be stale.
pub(crate) fn is_open(tx: &mut Tx, proposal_id: &[u8]) -> Result<bool> {
    let record = PROPOSAL_STATES.get(tx, proposal_id)?;
    Ok(record.is_some_and(|record| ProposalRecord::new(&record).is_open()))
}

/// Returns the arguments of the proposal's actions called `name`. Actions whose name is not a string were never
/// validated, and are ignored.
fn actions(proposal: Value, name: &str) -> impl Iterator<Item = Value> {
    all_actions(proposal).into_iter().filter_map(move |mut action| {
        let wanted = action.text("name") == Some(name);
        action.get_mut("args").filter(|_| wanted).map(Value::take)
    })
}

fn all_actions(mut proposal: Value) -> Vec<Value> {
    match proposal.get_mut("actions").map(Value::take) {
        Some(Value::Array(actions)) => actions,
        _ => Vec::new(),
    }
}

// A proposal's state history.

/// `GET /app/proposals/{proposalId}/historical?from_seqno=&to_seqno=&max_seqno_per_page=`
pub const HISTORY: HistoryEndpoint = HistoryEndpoint {
    location,
    respond,
    entry: |_, _, input, write| entry(input, write),
    body: HistoryPage::<ProposalChange>::schema,
};

/// A change in a proposal's state.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase")]
pub struct ProposalChange {
    /// The sequence number of the transaction that changed the state.
    pub seqno: u64,
    /// The proposal ID.
    pub proposal_id: String,
    /// The new state.
    #[schemars(extend("enum" = ["Open", "Accepted", "Withdrawn", "Rejected", "Failed", "Dropped"]))]
    pub proposal_state: String,
}

fn location(input: &Input) -> (String, Vec<u8>) {
    (PROPOSALS_INFO.to_owned(), input.param("proposalId").into())
}

/// Returns a page of a proposal's state history.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`, identifying the parameter (D4); a ledger error.
fn respond(tx: &mut Tx, caller: &Caller, input: &Input, writes: &dyn WriteHistory) -> Result<Output, HistoryError> {
    authorise(tx, caller)?;
    let path = format!("/app/proposals/{}/historical", encode_url_component(input.param("proposalId")));
    respond_page(input, writes, |write| entry(input, write), &path, "")
}

fn entry(input: &Input, write: &Write) -> Result<Value> {
    let record = PROPOSAL_STATES.parse(&write.value)?;
    let id = input.param("proposalId");
    Ok(json!({ "seqno": write.seqno, "proposalId": id, "proposalState": ProposalRecord::new(&record).state }))
}

#[cfg(test)]
mod tests;
