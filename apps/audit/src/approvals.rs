//! Collects who approved each contract, policy, document and result, and who received each result.

use std::{collections::BTreeMap, slice};

use application::{QUESTIONS, RESULT_STEPS};
use kv::{State, TxId};
use ledger::entry::Entry;
use protocol::{JsonFields as _, Principal, api::ProposalState};
use serde::Serialize;
use serde_json::Value;

use crate::{
    decision::ReplayBase,
    formatting::quoted,
    jobs,
    narrative::{self, Members},
    records::{ANALYSES, AuditScope, contract_records, is_requester, json, result_terms, table_writes, text, utf8},
    report::Signature,
};

/// An accepted item of a contract, or a result in any state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Approval {
    pub contract: String,
    pub kind: ApprovalKind,
    /// The ID of the document or result, or what a proposal asked for.
    pub subject: String,
    /// The transaction that accepted the item, or in which a clean room submitted the result.
    #[serde(flatten)]
    pub occasion: Occasion,
    /// The approvers. If the constitution required no vote, this is the proposer.
    pub approved_by: Vec<Party>,
    pub rejected_by: Vec<Party>,
    /// Everyone to whom the service released the result's key, including reviewers.
    pub received_by: Vec<Party>,
    /// Whether any approval lacks a signature, so that only the service vouches for it.
    pub unsigned: bool,
    /// A result's state: `Pending`, `Approved` or `Rejected`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The ID of the query or job that produced the result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub analysis: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum ApprovalKind {
    Contract,
    Policy,
    /// Any other action on a contract, such as an extension.
    #[default]
    Decision,
    Table,
    Query,
    Job,
    /// Any other user document.
    Document,
    Result,
}

/// A member or user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Party {
    pub id: String,
    /// The display name.
    pub name: String,
}

/// A transaction, and the time at which the service signed it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Occasion {
    pub transaction: String,
    pub time: Option<String>,
}

impl Approval {
    /// Names the item for the report's table.
    pub(crate) fn describe(&self) -> String {
        let noun = match self.kind {
            ApprovalKind::Contract => return "Contract".into(),
            ApprovalKind::Policy => return "Clean room policy".into(),
            ApprovalKind::Decision => return format!("Decision to {}", self.subject),
            ApprovalKind::Table => "Table",
            ApprovalKind::Query => "Query",
            ApprovalKind::Job => "Job",
            ApprovalKind::Document => "Document",
            ApprovalKind::Result => "Result",
        };
        let source = self.analysis.as_deref().map(|analysis| format!(" of {}", quoted(analysis)));
        format!("{noun} {}{}", quoted(&self.subject), source.unwrap_or_default())
    }

    fn new(contract: &str, kind: ApprovalKind, subject: &str, at: TxId) -> Self {
        Self {
            contract: contract.into(),
            kind,
            subject: subject.into(),
            occasion: Occasion::new(at),
            ..Self::default()
        }
    }
}

impl Party {
    pub(crate) fn new(id: &str, members: &Members) -> Self {
        let name = if members.has(id) { members.display_name(id) } else { format!("the user {}", quoted(id)) };
        Self { id: id.to_owned(), name }
    }
}

impl Occasion {
    pub(crate) fn new(at: TxId) -> Self {
        Self { transaction: at.to_string(), time: None }
    }

    /// Gives the time of `signature` to the occasions since the previous signature. `all` must be in ledger order.
    pub(crate) fn date<'a>(all: impl DoubleEndedIterator<Item = &'a mut Self>, signature: &Signature) {
        for occasion in all.rev().take_while(|occasion| occasion.time.is_none() && signature.time.is_some()) {
            occasion.time.clone_from(&signature.time);
        }
    }
}

/// The approvals in the transactions so far, in ledger order.
#[derive(Debug, Default)]
pub(crate) struct ApprovalLog {
    pub(crate) rows: Vec<Approval>,
    /// The index of each result's row, by contract and result ID.
    results: BTreeMap<(String, String), usize>,
}

impl ApprovalLog {
    pub(crate) fn record_signature(&mut self, signature: &Signature) {
        Occasion::date(self.rows.iter_mut().map(|row| &mut row.occasion), signature);
    }

    /// Adds a row for each of the proposal's actions on a contract in `scope`, if the transaction accepts the proposal.
    pub(crate) fn record_decision(
        &mut self,
        base: ReplayBase<'_>,
        entry: &Entry<'_>,
        proposal: &str,
        scope: AuditScope<'_>,
        members: &Members,
    ) {
        let info = narrative::written_proposal_info(entry, proposal);
        let Some(info) = info.filter(|info| info.state == ProposalState::Accepted) else { return };
        let voters = |choice| narrative::voters(&info, choice).map(|id| Party::new(id, members)).collect::<Vec<_>>();
        let mut approved_by = voters(true);
        if approved_by.is_empty() {
            approved_by.push(Party::new(&info.proposer_id, members));
        }
        for action in narrative::parse_actions(&narrative::proposal_text(base, entry, proposal)) {
            let Some(contract) = narrative::contract_id_of(&action).filter(|id| scope.has(id)) else { continue };
            let kind = match action.name.as_str() {
                "set_contract" => ApprovalKind::Contract,
                "set_clean_room_policy" => ApprovalKind::Policy,
                _ => ApprovalKind::Decision,
            };
            let subject = narrative::describe_actions(slice::from_ref(&action), members);
            let row = Approval::new(contract, kind, &subject, entry.tx_id);
            self.rows.push(Approval { approved_by: approved_by.clone(), rejected_by: voters(false), ..row });
        }
    }

    /// Records the user documents that a transaction accepts, and its steps of results. `state` precedes it.
    pub(crate) fn record_transaction(
        &mut self,
        state: &State,
        entry: &Entry<'_>,
        scope: AuditScope<'_>,
        members: &Members,
    ) {
        for (id, record) in table_writes(entry, ANALYSES) {
            let record = record.as_deref().map(json);
            let record = record.filter(|record| scope.has(text(record, "contractId")));
            self.rows.extend(record.map(|record| document_row(&utf8(id), &record, entry.tx_id, members)));
        }
        for (contract, step) in contract_records(entry, &[RESULT_STEPS], scope) {
            self.record_result_step(state, entry.tx_id, &contract, &step, members);
        }
    }

    fn record_result_step(&mut self, state: &State, at: TxId, contract: &str, step: &Value, members: &Members) {
        let id = text(step, "resultId");
        let index = *self.results.entry((contract.to_owned(), id.to_owned())).or_insert(self.rows.len());
        if index == self.rows.len() {
            let question = state.get(&format!("{QUESTIONS}{contract}"), id.as_bytes());
            let analysis = question.map(|question| text(&json(&question.value), "analysis").to_owned());
            self.rows.push(Approval { analysis, ..Approval::new(contract, ApprovalKind::Result, id, at) });
        }
        let Some(row) = self.rows.get_mut(index) else { return };
        row.state = step.text("state").map(str::to_owned);
        let Some(by) = step.get("by").and_then(|by| Principal::from_record(by, "id", "idType")) else { return };
        let is_sole_approval = || result_terms(state, contract).is_some_and(|terms| terms.needs == 1);
        let parties = match text(step, "step") {
            "approved" => &mut row.approved_by,
            "rejected" => &mut row.rejected_by,
            "opened" => &mut row.received_by,
            // A reviewer with early access receives the key together with its share.
            "reviewed" if is_requester(state, contract, id, &by) && !is_sole_approval() => return,
            "reviewed" if result_terms(state, contract).is_some_and(|terms| terms.looks_early(&by)) => {
                &mut row.received_by
            }
            _ => return,
        };
        if parties.iter().all(|party| party.id != by.id) {
            parties.push(Party::new(&by.id, members));
        }
    }
}

fn document_row(id: &str, record: &Value, at: TxId, members: &Members) -> Approval {
    let kind = if jobs::job_in(record).is_some() {
        ApprovalKind::Job
    } else if record.pointer("/data/analysis").is_some() {
        ApprovalKind::Query
    } else if record.pointer("/data/table").is_some() {
        ApprovalKind::Table
    } else {
        ApprovalKind::Document
    };
    let votes = record.list("finalVotes").iter().filter(|vote| text(vote, "ballot") == "accepted");
    Approval {
        approved_by: votes.map(|vote| Party::new(text(vote, "approverId"), members)).collect(),
        unsigned: !is_signed(record),
        ..Approval::new(text(record, "contractId"), kind, id, at)
    }
}

/// Returns whether every ballot on an accepted user document was signed.
pub(crate) fn is_signed(document: &Value) -> bool {
    let signers = document.list("signedBy").len();
    signers > 0 && signers == document.list("finalVotes").len()
}

#[cfg(test)]
mod tests;
