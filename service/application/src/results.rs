//! Clean room results, which are released only after the reviewers listed in the contract's terms approve them.
//!
//! 1. A clean room announces a result ([`announce`]) with its name, digest, size and summary. The service generates the
//!    file's encryption key and gives it to the clean room. The service stores the key only in a form that needs the
//!    reviewers' shares to decrypt (`split_key`). Each share is encrypted to its reviewer's certificate.
//! 2. A reviewer fetches its share ([`review()`]), together with the file's key.
//! 3. Reviewers sign their decisions ([`approve`], [`reject`]). An approval hands the reviewer's share to the service.
//!    A single rejection is final.
//! 4. After enough approvals, the shares reconstruct the key, and the recipients can fetch it ([`open`]).
//!
//! The answer to a question is also a result. In that case the clean room sends the content to the service, which
//! encrypts and stores it (`content`), and the member that asked reads it last (`order`).
//!
//! Each step is one transaction, which checks consent to execute the contract and writes a record whose digest is in
//! the receipt.
//!
//! **Invariant:** until enough reviewers have approved, the key cannot be recovered from anything that the service
//! stores. Neither the service's operator nor the holders of recovery shares can release a result early.

mod access;
mod announcement;
pub mod audit;
mod content;
mod list;
pub(crate) mod lock;
mod order;
mod proof;
mod rejection;
mod retention;
mod review;
mod runner;
mod store;

use handler::{Caller, Input, Output, Request, ResponseSchema, Result};
use kv::Tx;
use protocol::{
    Reason, ResultTerms,
    api::{ResultState, ResultStatus, ResultStep},
};

use crate::{
    attested::{AttestedContext, AttestedResult, authorise_or_verify, bodies::WithEvidence},
    authorisation::{Principal, authorise},
    history::{
        HistoryEndpoint, HistoryError, HistoryPage, WriteHistory, encode_url_component, respond_page, to_page_entry,
    },
    records::RESULT_STEPS,
    result_record::{Decision, ResultRecord, Verdict, table},
    run_consent::{self, Removals},
    run_record,
};
use access::require_result_terms;
pub(crate) use access::{can_be_opened, require_reader};
use announcement::PrivateRecord;
pub use announcement::announce;
pub(crate) use announcement::{check_id, check_pending};
pub use content::{ResultContent, get_content};
pub(crate) use content::{announce_answer, check_answerable, is_announced, is_answer};
pub(crate) use list::awaiting;
pub use list::{Results, list_results};
pub use proof::get_proof;
pub use review::{ResultApproval, ResultKeyRequest, ResultRejection, SealedShare, approve, open, reject, review};
pub(crate) use runner::{RunDigests, assurance_of};
pub use store::{has_content_in_memory, move_content_to_ledger};

impl ResultRecord {
    /// Adds a reviewer's decision and updates the result's state. A single rejection is final.
    fn decide(&mut self, decision: Decision, terms: &ResultTerms) {
        self.decisions.push(decision);
        self.state = if self.decisions.iter().any(|entry| entry.decision == Verdict::Reject) {
            ResultState::Rejected
        } else if terms.reviewers.iter().filter(|id| self.approvals().any(|by| by == *id)).count() >= terms.needed() {
            ResultState::Approved
        } else {
            ResultState::Pending
        };
    }

    fn rejected_by(&self) -> Option<&str> {
        let rejection = self.decisions.iter().find(|entry| entry.decision == Verdict::Reject);
        rejection.map(|rejection| rejection.member_id.as_str())
    }

    /// Returns the part of a result's status that every member and user may see.
    fn status(&self, tx: &mut Tx, (contract, id): (&str, &str), terms: &ResultTerms) -> Result<ResultStatus> {
        Ok(ResultStatus {
            id: id.to_owned(),
            state: self.state,
            commitment: self.commitment.clone(),
            needs: terms.needed(),
            approvals: self.approvals().map(str::to_owned).collect(),
            requester: self.last_reader(tx, contract)?,
            rejected_by: self.rejected_by().map(str::to_owned),
            closed: None,
            name: None,
            description: None,
            salt: None,
            reasons: None,
            message: None,
            has_content: self.state != ResultState::Rejected && run_record::is_asked(tx, contract, id),
        })
    }

    /// Returns why a removal of data has closed the result. A rejected result needs no second reason.
    fn closure(&self, tx: &mut Tx, id: &str, removals: &mut Removals<'_>) -> Result<Option<Reason>> {
        if self.state == ResultState::Rejected { Ok(None) } else { removals.closure(tx, id) }
    }

    /// Returns whether `reader` may read the result's description and file. Unless the terms give a reviewer early
    /// access and it is not the requester, it can read a pending result only once its own approval is the only one
    /// missing.
    fn is_readable_by(&self, tx: &mut Tx, contract: &str, terms: &ResultTerms, reader: &Principal) -> Result<bool> {
        Ok(match self.state {
            ResultState::Approved => terms.is_reviewer(reader) || terms.recipients.contains(reader),
            ResultState::Pending if self.awaits_only(terms, reader) => true,
            ResultState::Pending | ResultState::Rejected => {
                self.reading_terms(tx, contract, terms)?.looks_early(reader)
            }
        })
    }

    /// Returns whether this reviewer's approval is the only one still needed.
    fn awaits_only(&self, terms: &ResultTerms, reviewer: &Principal) -> bool {
        let others = self.approvals().filter(|id| *id != reviewer.id).count();
        terms.is_reviewer(reviewer) && others + 1 >= terms.needed()
    }
}

// Endpoints for reading results.

/// `GET /app/contracts/{contractId}/resultsteps?from_seqno=&to_seqno=&max_seqno_per_page=`: lists the steps of all of a
/// contract's results, oldest first, each with its transaction.
pub const HISTORY: HistoryEndpoint = HistoryEndpoint {
    location,
    respond,
    entry: |_, _, _, write| to_page_entry(RESULT_STEPS, write),
    body: HistoryPage::<ResultStep>::schema,
};

/// `POST /app/contracts/{contractId}/results/{resultId}`: returns a result's state to members, users and the contract's
/// clean rooms. Reviewers, and recipients after approval, also receive the description, the commitment key and the
/// reviewers' reasons. An answer's description is withheld while consent to its analysis or tables is withdrawn.
///
/// # Errors
/// Any error from [`authorise`]; evidence errors for a caller without credentials; 403 `ResultTermsMissing`, 404
/// `ResultNotFound`.
pub fn get_result(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithEvidence>,
    context: &mut AttestedContext,
) -> AttestedResult<ResultStatus> {
    let contract = input.param("contractId");
    let id = input.param("resultId");
    let is_clean_room = authorise_or_verify(tx, caller, &input, contract, context)?.is_some();
    let terms = require_result_terms(tx, contract)?;
    let record = ResultRecord::require(tx, contract, id)?;
    let mut result = record.status(tx, (contract, id), &terms)?;
    result.closed = record.closure(tx, id, &mut Removals::new(contract))?;
    if !is_clean_room && record.state == ResultState::Rejected {
        result.message = rejection::message_for(tx, (contract, id), &terms, &caller.principal())?;
    }
    if !is_clean_room && record.is_readable_by(tx, contract, &terms, &caller.principal())? {
        let private = PrivateRecord::read(tx, contract, id)?;
        // Withhold the description of an answer while consent to its data is withdrawn. The description contains the
        // answer's digest, from which a reader could recover a short answer by brute force.
        if run_consent::require_data_consent(tx, contract, id).is_ok()
            && !retention::is_description_withheld(tx, contract, &record, context.now())?
        {
            crate::attested::hold::require_signed_result(tx, contract, id)?;
            // A result that was rejected while it was locked has neither.
            result.description = Some(private.description).filter(|text| !text.is_empty());
            result.salt = Some(private.salt).filter(|text| !text.is_empty());
        }
        result.reasons = Some(private.reasons);
    }
    Ok(Output::from_body(&result)?.into())
}

fn location(input: &Input) -> (String, Vec<u8>) {
    (RESULT_STEPS.to_owned(), input.param("contractId").into())
}

/// Returns a page of result steps.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`, identifying the parameter; a ledger error.
fn respond(tx: &mut Tx, caller: &Caller, input: &Input, writes: &dyn WriteHistory) -> Result<Output, HistoryError> {
    authorise(tx, caller)?;
    let path = format!("/app/contracts/{}/resultsteps", encode_url_component(input.param("contractId")));
    respond_page(input, writes, |write| to_page_entry(RESULT_STEPS, write), &path, "")
}

#[cfg(test)]
mod tests;
