//! Results of clean rooms, which leave only after the reviewers named in the terms of the contract have approved them.
//!
//! 1. A clean room announces a result ([`announce`]): name, digest, size and a summary. The service draws the key to encrypt the
//!    file with, gives it to the clean room, and keeps it only in a form that the shares of the reviewers open (`split_key`).
//!    Each share is encrypted to the certificate of its reviewer.
//! 2. A reviewer fetches its share ([`review()`]), and with it the key of the file.
//! 3. Reviewers sign their decisions ([`approve`], [`reject`]). An approval hands over the share. One rejection is final.
//! 4. After enough approvals, the shares open the key, and recipients get it ([`open`]).
//!
//! The answer to a question is such a result, too: the clean room gives its content to the service, which encrypts and keeps it
//! (`content`).
//!
//! Each step is a transaction: it checks the consent to the execution of the contract, and writes a record whose digest is in
//! the receipt.
//!
//! **Invariant:** before enough reviewers have approved, nothing that the service stores opens the key. So neither its operator
//! nor the holders of recovery shares can release a result early.

mod access;
mod announcement;
pub mod audit;
mod content;
mod review;

use std::collections::BTreeMap;

use handler::{Caller, Described, Input, Output, Request, Result};
use kv::Tx;
use protocol::ResultTerms;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    attested::{AttestedContext, AttestedResult, authorise_or_verify, bodies::WithEvidence},
    authorisation::{Principal, authorise},
    history::{HistoryEndpoint, HistoryError, HistoryPage, WriteHistory, encode, recorded, respond_page},
    question_consent, question_record,
    records::{self, RESULT_STEPS, add_some},
    result_record::{Decision, ResultRecord, ResultState, Verdict, table},
    terms::{self, CONTRACT_TERMS},
};
use access::agreed;
pub use announcement::announce;
use announcement::{Description, PrivateRecord};
pub(crate) use announcement::{check_id, check_pending};
pub use content::{ResultContent, get_content};
pub(crate) use content::{announce_answer, check_answerable, is_announced, is_answer};
pub use review::{ResultApproval, ResultKeyRequest, ResultRejection, SealedShare, approve, open, reject, review};

impl ResultRecord {
    /// Adds a decision. One rejection is final.
    fn decide(&mut self, decision: Decision, terms: &ResultTerms) {
        self.decisions.push(decision);
        self.state = if self.decisions.iter().any(|one| one.decision == Verdict::Reject) {
            ResultState::Rejected
        } else if terms
            .reviewers
            .iter()
            .filter(|id| self.approvals().any(|by| by == *id))
            .count()
            >= terms.needed()
        {
            ResultState::Approved
        } else {
            ResultState::Pending
        };
    }

    /// Returns what every member and user may know about a result.
    fn status(&self, tx: &mut Tx, (contract, id): (&str, &str), terms: &ResultTerms) -> ResultStatus {
        let rejected = self.decisions.iter().find(|one| one.decision == Verdict::Reject);
        ResultStatus {
            id: id.to_owned(),
            state: self.state,
            commitment: self.commitment.clone(),
            needs: terms.needed(),
            approvals: self.approvals().map(str::to_owned).collect(),
            rejected_by: rejected.map(|one| one.member_id.clone()),
            name: None,
            description: None,
            salt: None,
            reasons: None,
            has_content: self.state != ResultState::Rejected && question_record::is_asked(tx, contract, id),
        }
    }

    /// Returns whether a principal may read description and file. A reviewer who may not look early reads them once no approval but
    /// its own is missing.
    fn admits(&self, terms: &ResultTerms, reader: &Principal) -> bool {
        match self.state {
            ResultState::Approved => terms.is_reviewer(reader) || terms.recipients.contains(reader),
            ResultState::Rejected => terms.looks_early(reader),
            ResultState::Pending => terms.looks_early(reader) || self.needs_only(terms, reader),
        }
    }

    /// Returns whether no approval but that of this reviewer is missing.
    fn needs_only(&self, terms: &ResultTerms, reviewer: &Principal) -> bool {
        let others = self.approvals().filter(|id| *id != reviewer.id).count();
        terms.is_reviewer(reviewer) && others + 1 >= terms.needed()
    }
}

// Endpoints for readers.

/// `GET /app/contracts/{contractId}/resultsteps?from_seqno=&to_seqno=&max_seqno_per_page=`: the steps of all results of a
/// contract, oldest first, each with its transaction.
pub const HISTORY: HistoryEndpoint = HistoryEndpoint {
    location,
    respond,
    entry: |_, _, _, write| recorded(RESULT_STEPS, write),
    body: HistoryPage::<ResultStep>::schema,
};

/// A step in a result's history.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase")]
pub struct ResultStep {
    /// The sequence number of the transaction.
    pub seqno: u64,
    /// The transaction ID.
    #[schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$"))]
    pub transaction_id: String,
    /// The result ID.
    pub result_id: String,
    /// The kind of step.
    #[schemars(extend("enum" = ["announced", "reviewed", "approved", "rejected", "opened"]))]
    pub step: String,
    /// The reviewer or recipient who took the step. Absent if a clean room took it.
    pub by: Option<Principal>,
    /// The result's state after this step.
    #[schemars(extend("enum" = ["Pending", "Approved", "Rejected"]))]
    pub state: String,
    /// The HMAC-SHA-256 of the result's description.
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    pub commitment: String,
    /// The time at which the contract terms were evaluated.
    #[schemars(extend("format" = "date-time"))]
    pub time: Option<String>,
}

/// A result submitted by a clean room.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Result")]
pub struct ResultStatus {
    id: String,
    state: ResultState,
    /// The hex-encoded HMAC-SHA-256 of `description`, keyed with `salt`.
    commitment: String,
    /// The number of approvals required.
    needs: usize,
    /// The IDs of the members who have approved the result.
    approvals: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rejected_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// A JSON string of the form `{contractId, resultId, name, summary, location?, digest, size}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    salt: Option<String>,
    /// The reasons that reviewers gave, keyed by member ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    reasons: Option<BTreeMap<String, String>>,
    /// Whether the service stores the encrypted file, which it does for answers to questions.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_content: bool,
}

/// A contract's results.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct Results {
    value: Vec<ResultStatus>,
}

/// `GET /app/contracts/{contractId}/results`: the results of a contract and their states. Those that the caller may read have
/// their name.
///
/// # Errors
/// As [`authorise`].
pub fn list_results(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<Results>> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    let Some(terms) = terms::of_contract(tx, contract)?.results else {
        return Output::of(&Results::default());
    };
    let table = table(contract);
    let reader = caller.principal();
    let mut value = Vec::new();
    for (id, record) in tx.entries(&table) {
        let id = records::lossy(&id);
        let record = ResultRecord::parse(&table, &record)?;
        let mut result = record.status(tx, (contract, &id), &terms);
        if record.admits(&terms, &reader) {
            result.name = Description::name(&PrivateRecord::read(tx, contract, &id)?.description);
        }
        value.push(result);
    }
    Output::of(&Results { value })
}

/// Returns the results that a member or user has to review or can open, as items of its inbox. Those of contracts that were
/// replaced are left out, since nothing is released under them.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn awaiting(tx: &mut Tx, reader: &Principal) -> Result<Vec<Value>> {
    let mut items = Vec::new();
    for (contract, record) in tx.entries(CONTRACT_TERMS) {
        // A contract that cannot be read has no results, and must not hide those of others.
        let Ok(record) = records::parse(CONTRACT_TERMS, &record) else {
            continue;
        };
        if record.pointer("/terms/results").is_none() || record.get("replacedBy").is_some() {
            continue;
        }
        let contract = records::lossy(&contract);
        let Ok(Some(terms)) = terms::of_contract(tx, &contract).map(|terms| terms.results) else {
            continue;
        };
        let is_reviewer = terms.is_reviewer(reader);
        let is_recipient = terms.recipients.contains(reader);
        let table = table(&contract);
        let results = if is_reviewer || is_recipient {
            tx.entries(&table)
        } else {
            Vec::new()
        };
        for (id, record) in results {
            let id = records::lossy(&id);
            let record = ResultRecord::parse(&table, &record)?;
            let kind = match record.state {
                ResultState::Pending if is_reviewer && !record.approvals().any(|by| by == reader.id) => "review",
                ResultState::Approved if is_recipient => "result",
                _ => continue,
            };
            let mut item = json!({ "kind": kind, "id": id, "contractId": contract });
            if let Some(item) = item.as_object_mut().filter(|_| record.admits(&terms, reader)) {
                let name = Description::name(&PrivateRecord::read(tx, &contract, &id)?.description);
                add_some(item, "name", name);
            }
            items.push(item);
        }
    }
    Ok(items)
}

/// `POST /app/contracts/{contractId}/results/{resultId}`: the state of a result, for members, users and clean rooms of the
/// contract. Reviewers, and recipients once it is approved, also get the description, the key of its commitment, and the
/// reasons of the reviewers. The description of an answer is withheld while consent to its analysis or tables is withdrawn.
///
/// # Errors
/// As [`authorise`]; without credentials those of evidence; 403 `ResultTermsMissing`, 404 `ResultNotFound`.
pub fn get_result(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithEvidence>,
    context: &mut AttestedContext,
) -> AttestedResult<ResultStatus> {
    let contract = input.param("contractId");
    let id = input.param("resultId");
    let is_clean_room = authorise_or_verify(tx, caller, &input, contract, context)?.is_some();
    let terms = agreed(tx, contract)?;
    let record = ResultRecord::require(tx, contract, id)?;
    let mut result = record.status(tx, (contract, id), &terms);
    if !is_clean_room && record.admits(&terms, &caller.principal()) {
        let private = PrivateRecord::read(tx, contract, id)?;
        // The description contains the digest of an answer, from which a reader could find a short answer by trying values.
        if question_consent::require_data_consent(tx, contract, id).is_ok() {
            result.description = Some(private.description);
            result.salt = Some(private.salt);
        }
        result.reasons = Some(private.reasons);
    }
    Ok(Output::of(&result)?.into())
}

fn location(input: &Input) -> (String, Vec<u8>) {
    (RESULT_STEPS.to_owned(), input.param("contractId").into())
}

/// Returns a page of steps.
///
/// # Errors
/// As [`authorise`]; 400 `InvalidQueryParameterValue` that names the parameter; an error of the ledger.
fn respond(tx: &mut Tx, caller: &Caller, input: &Input, writes: &dyn WriteHistory) -> Result<Output, HistoryError> {
    authorise(tx, caller)?;
    let path = format!("/app/contracts/{}/resultsteps", encode(input.param("contractId")));
    respond_page(input, writes, |write| recorded(RESULT_STEPS, write), &path, "")
}

#[cfg(test)]
mod tests;
