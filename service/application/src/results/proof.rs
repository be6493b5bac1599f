//! The records from which a recipient assembles a statement about the output of a job's run.

use handler::{ApiError, Caller, Input, Output, Result, to_js_text};
use kv::{Tx, TxId};
use protocol::{
    api::{MemberMessage, ResultState, RunProof},
    codes,
};

use super::{
    access::{check_reader, not_approved, require_result_terms},
    announcement::PrivateRecord,
    retention::require_consent_to_open,
};
use crate::{
    attested::{AttestedContext, AttestedResult},
    authorisation::authorise_write,
    drafts::USER_DOCUMENT,
    records::{BallotRecord, DocumentRecord, UserProposalRecord},
    result_record::{self, ResultRecord},
    run_consent::require_data_consent,
    run_record::{self, RunRecord},
    signed_message::member_certificate,
    user_proposals,
};

/// `GET /app/contracts/{contractId}/results/{resultId}/proof`: returns the records of an approved run to a recipient or
/// reviewer, under the conditions for opening the result. It releases no key, so nothing is written to the ledger.
///
/// # Errors
/// The 403 and 404 errors of [`super::open`]; 404 `RunNotFound` if the result is not the output of a job.
pub fn get_proof(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<RunProof> {
    authorise_write(tx, caller)?;
    let contract = input.param("contractId");
    let id = input.param("resultId");
    let terms = require_result_terms(tx, contract)?;
    let reader = caller.principal();
    check_reader(contract, &terms, &reader)?;
    let result = ResultRecord::require(tx, contract, id)?;
    if result.state != ResultState::Approved {
        return Err(not_approved(contract, id, &result, &terms, &reader).into());
    }
    require_data_consent(tx, contract, id)?;
    require_consent_to_open(tx, contract, &result, context.now())?;
    Ok(Output::from_body(&read_proof(tx, contract, id, &result)?)?.into())
}

fn read_proof(tx: &mut Tx, contract: &str, id: &str, result: &ResultRecord) -> Result<RunProof> {
    let run = RunRecord::find(tx, contract, id)?.filter(|question| question.is_job);
    let run = run.ok_or_else(|| {
        let message = format!("Result {id} is not the output of a job, so it has no statement.");
        ApiError::not_found(codes::RUN_NOT_FOUND, message)
    })?;
    let document = USER_DOCUMENT.accepted.get_or_default(tx, &run.analysis)?;
    let document = DocumentRecord::new(&document);
    let proposal = document.proposal_id.unwrap_or_default();
    let proposal = user_proposals::STATES.get_or_default(tx, proposal)?;
    let mut signed = |member: &str, message: &str| MemberMessage {
        certificate: member_certificate(tx, member),
        message: message.to_owned(),
    };
    let ballots = UserProposalRecord::new(&proposal).ballots.iter().map(BallotRecord::new);
    let ballots = ballots.filter_map(|ballot| Some(signed(ballot.approver_id?, ballot.request?.as_str()?)));
    let ballots = ballots.collect();
    let decisions = result.decisions.iter();
    let decisions = decisions.map(|decision| signed(&decision.member_id, &decision.request));
    let decisions = decisions.collect();
    let questions = run_record::table(contract).name;
    let private = PrivateRecord::read(tx, contract, id)?;
    // An answered question and an approved result never change again, so their last writes are the two steps.
    let mut last_write = |table: &str| {
        let written = tx.written(table, id);
        written.as_ref().map(TxId::to_string).unwrap_or_default()
    };
    Ok(RunProof {
        document: to_js_text(document.data),
        ballots,
        question_transaction_id: last_write(&questions),
        approval_transaction_id: last_write(&result_record::table(contract).name),
        question: tx.text(&questions, id).unwrap_or_default(),
        decisions,
        description: private.description,
        salt: private.salt,
    })
}
