//! The records that link an approved run of a job to the ledger.

use connection::path;
use kv::TxId;
use protocol::api::{MemberMessage, RunProof};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{paging::Pages, results::steps_path};
use crate::{ClientError, Receipt, Result, Service};

const RECORDS: &str = "the records of the run";

/// The records from which a statement about a run's output is assembled. All texts are exactly as the service wrote
/// them. Only the receipts have been verified, and not yet compared with the records.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunRecords {
    /// The data of the job's document.
    pub document: String,
    /// The owners' signed ballots on the job's document.
    pub ballots: Vec<MemberMessage>,
    /// The record of the answered question.
    pub question: RecordWithReceipt,
    /// The result step in which the last reviewer approved the result.
    pub approval: RecordWithReceipt,
    /// The reviewers' signed decisions.
    pub decisions: Vec<MemberMessage>,
    /// The result's description.
    pub description: String,
    /// The hex-encoded key of the commitment to the description.
    pub salt: String,
}

/// A public record, and the receipt whose claims digest is the record's SHA-256 hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecordWithReceipt {
    /// The record's JSON text.
    pub record: String,
    /// The receipt for the transaction that wrote the record.
    pub receipt: Receipt,
}

impl Service {
    /// Returns the records of an approved run, with their receipts. The caller must be allowed to open the run's
    /// result.
    ///
    /// # Errors
    /// The errors of [`Self::result_key`] and [`crate::Connection::receipt`], and 404 `RunNotFound` if the result
    /// is not the output
    /// of a job.
    pub async fn run_records(&self, contract: &str, run: &str) -> Result<RunRecords> {
        let path = format!("{}/results/{}/proof", path::contract(contract)?, path::segment("run", run)?);
        let response: RunProof = self.fetch(&path, RECORDS).await?;
        let parse = |id: &str| id.parse::<TxId>().map_err(|why| ClientError::malformed(RECORDS, why));
        let answered = parse(&response.question_transaction_id)?;
        let approved = parse(&response.approval_transaction_id)?;
        Ok(RunRecords {
            document: response.document,
            ballots: response.ballots,
            question: RecordWithReceipt { record: response.question, receipt: self.receipt(answered).await? },
            approval: RecordWithReceipt {
                record: self.result_step_text(contract, approved).await?,
                receipt: self.receipt(approved).await?,
            },
            decisions: response.decisions,
            description: response.description,
            salt: response.salt,
        })
    }

    /// Returns the text of the result step that a transaction wrote. The service's state holds only the latest step, so
    /// the step comes from the history, which adds two fields to the record and keeps the order of the others.
    async fn result_step_text(&self, contract: &str, transaction: TxId) -> Result<String> {
        let seqno = Some(transaction.seqno);
        let pages = Pages::new(self, steps_path(contract, "", seqno, seqno)?, RECORDS);
        let mut steps: Vec<Map<String, Value>> = pages.all().await?;
        let missing = || ClientError::malformed(RECORDS, format!("transaction {transaction} has no result step"));
        let mut step = steps.pop().ok_or_else(missing)?;
        step.retain(|name, _| !matches!(name.as_str(), "seqno" | "transactionId"));
        Ok(Value::Object(step).to_string())
    }
}
