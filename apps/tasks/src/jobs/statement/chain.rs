//! Verification of the chain from a statement's receipts to its output file.
//!
//! ```text
//! receipt -> approving step -> description -> manifest -> output file, input versions, outcome
//!                                          -> question -> job document, parameters
//! ```
//!
//! Each arrow is a digest or a keyed digest, so every part hangs from the approving step, and no part of another run
//! fits. The question has a receipt of its own, which identifies the transaction of the answer.

use std::collections::BTreeMap;

use client::{RecordWithReceipt, TxId};
use crypto::{Certificate, hmac_sha256, sha256, sha256_hex};
use protocol::{DocumentBallot, jobs::Job};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};

use super::{
    format::{StatementError, StatementFile, parse_part},
    runner::{RunnerRecord, StatedRunner},
    signatures::ExpectedMessage,
    verified::{StatedInput, StatedJob, StatedOutput, VerifiedStatement},
};
use crate::jobs::output::{FileRecord, Manifest, Outcome, OutputError};

type Result<T = ()> = std::result::Result<T, StatementError>;

/// The message type of a reviewer's signed decision.
const DECISION_TYPE: &str = "result_decision";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ApprovingStep {
    result_id: String,
    step: String,
    state: String,
    commitment: String,
    time: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Description {
    contract_id: String,
    result_id: String,
    manifest: String,
    question: String,
    runner: RunnerRecord,
    trusted_host: Option<String>,
}

#[derive(Deserialize)]
struct AnsweredRun {
    state: String,
    by: String,
    analysis: String,
    digest: String,
    parameters: Map<String, Value>,
    room: AnsweringRoom,
}

#[derive(Deserialize)]
struct AnsweringRoom {
    time: String,
}

#[derive(Deserialize)]
struct JobDocument {
    analysis: StoredJobDefinition,
}

#[derive(Deserialize)]
struct StoredJobDefinition {
    language: String,
    text: String,
    job: Job,
}

/// The records of one run, each linked to the receipt of the approving step.
struct LinkedRecords {
    step: ApprovingStep,
    released: TxId,
    description: Description,
    question: AnsweredRun,
    answered: TxId,
    analysis: StoredJobDefinition,
}

/// Verifies a statement against the service certificate, without contacting the service.
///
/// # Errors
/// [`StatementError::UnknownFormat`], [`StatementError::Receipt`] or [`StatementError::Mismatch`].
pub fn verify(file: &[u8], service: &Certificate) -> Result<VerifiedStatement> {
    let file = StatementFile::parse(file)?;
    let records = LinkedRecords::verify(&file, service)?;
    let manifest = records.verify_manifest(&file.manifest)?;
    let output = verify_output(&file.file, &manifest, &records.analysis.job)?;
    let approvals = records.expected_ballot().verify_all(&file.ballots)?;
    let reviews = records.expected_decision().verify_all(&file.decisions)?;
    Ok(VerifiedStatement {
        inputs: stated_inputs(&records.analysis.job, &manifest),
        contract_id: records.description.contract_id,
        run_id: records.description.result_id,
        job: StatedJob {
            document_id: records.question.analysis,
            digest: records.question.digest,
            kind: records.analysis.job.kind,
            script_sha256: sha256_hex(&records.analysis.text),
            script: records.analysis.text,
            main: records.analysis.job.main,
            files: records.analysis.job.files,
            environment: records.analysis.job.environment,
        },
        parameters: records.question.parameters,
        outcome: manifest.outcome,
        output,
        runner: StatedRunner::new(records.description.runner, records.description.trusted_host),
        requested_by: records.question.by,
        approvals,
        reviews,
        answered_at: records.question.room.time,
        answer_transaction_id: records.answered,
        released_at: records.step.time,
        release_transaction_id: records.released,
    })
}

/// Removes the signatures that cannot be attributed offline, because their members have replaced their certificates,
/// have been succeeded or have left.
pub(super) fn remove_unverifiable_signatures(file: &mut StatementFile, service: &Certificate) -> Result {
    let records = LinkedRecords::verify(file, service)?;
    let ballot = records.expected_ballot();
    let decision = records.expected_decision();
    file.ballots.retain(|message| ballot.signer_of(message).is_ok());
    file.decisions.retain(|message| decision.signer_of(message).is_ok());
    Ok(())
}

impl LinkedRecords {
    fn verify(file: &StatementFile, service: &Certificate) -> Result<Self> {
        let (step, released): (ApprovingStep, _) = verify_record("the approval", &file.approval, service)?;
        require(
            step.step == "approved" && step.state == "Approved",
            "the approval is not the step that released the result",
        )?;
        let salt = hex::decode(&file.salt).ok().filter(|salt| salt.len() == 32);
        let commitment = salt.map(|salt| hex::encode(hmac_sha256(&salt, file.description.as_bytes())));
        require(
            commitment.as_ref() == Some(&step.commitment),
            "the description and its salt do not match the result that was approved",
        )?;
        let description: Description = parse_part("the description", &file.description)?;
        require(description.result_id == step.result_id, "the description belongs to another run than the approval")?;
        let (question, answered): (AnsweredRun, _) = verify_record("the query", &file.question, service)?;
        require(
            question.state == "Answered" && sha256_hex(&file.question.record) == description.question,
            "the query is not the record in which this result was submitted",
        )?;
        require(sha256_hex(&file.document) == question.digest, "the document is not the job that was run")?;
        let JobDocument { analysis } = parse_part("the document", &file.document)?;
        require(analysis.language == analysis.job.language(), "the document is not a job")?;
        // A run that was abandoned without a group has no output file, and therefore no statement.
        let members = description.runner.group.as_ref().map(|group| group.members);
        require(
            members == analysis.job.group_size(),
            "the number of runners differs from the number that the job specifies",
        )?;
        Ok(Self { step, released, description, question, answered, analysis })
    }

    /// The service does not read the manifest, so its job and input versions are compared with the approval here.
    fn verify_manifest(&self, text: &str) -> Result<Manifest> {
        require(
            sha256_hex(text) == self.description.manifest,
            "the manifest does not match the result that was approved",
        )?;
        let invalid = |why: OutputError| StatementError::Mismatch(why.to_string());
        let manifest = Manifest::parse(text).map_err(invalid)?;
        let checked = manifest.check_job(&self.question.digest, &self.analysis.job);
        checked.map_err(invalid)?;
        Ok(manifest)
    }

    fn expected_ballot(&self) -> ExpectedMessage {
        ExpectedMessage {
            name: "ballot",
            message_type: DocumentBallot::MESSAGE_TYPE,
            fields: vec![
                ("contractId", self.description.contract_id.clone()),
                ("documentId", self.question.analysis.clone()),
                ("digest", self.question.digest.clone()),
                ("ballot", "accepted".to_owned()),
            ],
            members: self.analysis.job.owners().into_iter().map(str::to_owned).collect(),
        }
    }

    fn expected_decision(&self) -> ExpectedMessage {
        ExpectedMessage {
            name: "decision",
            message_type: DECISION_TYPE,
            fields: vec![
                ("contractId", self.description.contract_id.clone()),
                ("resultId", self.description.result_id.clone()),
                ("commitment", self.step.commitment.clone()),
                ("decision", "approve".to_owned()),
            ],
            members: self.analysis.job.results.reviewers.iter().cloned().collect(),
        }
    }
}

/// Verifies a record's receipt, and returns the parsed record with the ID of its transaction.
fn verify_record<T: DeserializeOwned>(
    part: &str,
    signed: &RecordWithReceipt,
    service: &Certificate,
) -> Result<(T, TxId)> {
    let proven = client::receipts::verify(json!(signed.receipt).to_string().into_bytes(), service)?;
    let is_covered = proven.claims_digest == Some(sha256(signed.record.as_bytes()));
    let uncovered = || StatementError::Mismatch(format!("{part} is not the record that its receipt covers"));
    let transaction = proven.tx_id.filter(|_| is_covered).ok_or_else(uncovered)?;
    Ok((parse_part(part, &signed.record)?, transaction))
}

fn verify_output(file: &FileRecord, manifest: &Manifest, job: &Job) -> Result<StatedOutput> {
    // The other reviewers cannot check a private output's leaf, so it must not pass for a file that they have read.
    let private_count = match manifest.outcome {
        Outcome::RunnerError => 0,
        _ => job.private_outputs.len(),
    };
    let reviewed_count = manifest.files.len().saturating_sub(private_count);
    let leaves = match job.private_outputs.keys().position(|name| *name == file.name) {
        Some(index) => manifest.files.get(reviewed_count + index..=reviewed_count + index),
        None => manifest.files.get(..reviewed_count),
    };
    require(
        file.leaf().is_some_and(|leaf| leaves.unwrap_or_default().contains(&leaf)),
        "the run did not produce a file with this name, size and digest",
    )?;
    Ok(StatedOutput {
        name: file.name.clone(),
        size: file.size,
        sha256: file.sha256.clone(),
        recipient: job.private_outputs.get(&file.name).map(|output| output.recipient.clone()),
    })
}

fn stated_inputs(job: &Job, manifest: &Manifest) -> BTreeMap<String, StatedInput> {
    let stated = manifest.inputs.iter().filter_map(|(identifier, version)| {
        let approved = job.inputs.get(identifier)?;
        let input = StatedInput {
            owner: approved.owner.clone(),
            data: approved.data.clone(),
            version: version.clone(),
            is_approved_version: *version == approved.version,
            is_code: approved.is_code,
        };
        Some((identifier.clone(), input))
    });
    stated.collect()
}

fn require(holds: bool, otherwise: &str) -> Result {
    if holds {
        return Ok(());
    }
    Err(StatementError::mismatch(otherwise))
}
