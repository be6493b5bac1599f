//! The statement file, and the errors in reading and verifying it.

use client::{ClientError, MemberMessage, RecordWithReceipt, RunRecords, receipts::VerifyError};
use itertools::Itertools;
use protocol::JsonFields as _;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;
use strict_input::json::from_unique_json;

use crate::jobs::output::{FileRecord, OutputError};

/// The value of a statement's `format` field.
const FORMAT: &str = "cgs-job-statement-1";

/// The part of [`FORMAT`] that later versions keep.
const FORMAT_PREFIX: &str = "cgs-job-statement-";

/// A size that no statement reaches, even in UTF-16. A receipt can be much larger, and is not worth copying.
const MAX_BYTES: usize = 8 << 20;

/// An error in exporting or verifying a statement.
#[derive(Debug, thiserror::Error)]
pub enum StatementError {
    /// A request to the service failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The run's output cannot be read.
    #[error(transparent)]
    Output(#[from] OutputError),
    /// The run's result is pending or was rejected.
    #[error("run {0} has no statement, because its reviewers have not approved the output")]
    NotApproved(String),
    /// The run did not write the requested file.
    #[error("the run has no output file {name:?}. {}", list_files(available))]
    NoSuchFile { name: String, available: Vec<String> },
    /// The requested file is a private output that the caller cannot decrypt.
    #[error(
        "{0:?} is a private output, so only its recipient can export a statement, with the key that signed the job"
    )]
    PrivateOutput(String),
    /// A later version of cgs wrote the statement.
    #[error("the statement has the format {0:?}, which this version of cgs cannot verify. Upgrade cgs")]
    UnknownFormat(String),
    /// One of the two receipts is invalid, or was issued by another service.
    #[error(transparent)]
    Receipt(#[from] VerifyError),
    /// A part of the statement is malformed, or does not belong to the other parts.
    #[error("{0}")]
    Mismatch(String),
}

/// A statement as it is stored. None of it has been verified.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct StatementFile {
    format: String,
    pub(super) document: String,
    pub(super) ballots: Vec<MemberMessage>,
    pub(super) question: RecordWithReceipt,
    pub(super) approval: RecordWithReceipt,
    pub(super) decisions: Vec<MemberMessage>,
    pub(super) description: String,
    pub(super) salt: String,
    pub(super) manifest: String,
    pub(super) file: FileRecord,
}

/// Returns whether a file claims to be a statement about a job's output, as opposed to a receipt.
pub fn is_statement(file: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Header {
        format: String,
    }
    if file.len() > MAX_BYTES {
        return false;
    }
    let text = strict_input::text::decode(file.to_vec()).unwrap_or_default();
    serde_json::from_str::<Header>(&text).is_ok_and(|header| header.format.starts_with(FORMAT_PREFIX))
}

impl StatementFile {
    pub(super) fn new(records: RunRecords, manifest: &str, file: &FileRecord) -> Self {
        Self {
            format: FORMAT.to_owned(),
            document: records.document,
            ballots: records.ballots,
            question: records.question,
            approval: records.approval,
            decisions: records.decisions,
            description: records.description,
            salt: records.salt,
            manifest: manifest.to_owned(),
            file: file.clone(),
        }
    }

    pub(super) fn parse(file: &[u8]) -> Result<Self, StatementError> {
        let text = strict_input::text::decode(file.to_vec()).map_err(|why| malformed("the statement", why))?;
        let json: Value = parse_part("the statement", &text)?;
        let format = json.text("format").unwrap_or_default();
        if format != FORMAT {
            return Err(StatementError::UnknownFormat(format.to_owned()));
        }
        let parsed = Self::deserialize(&json).map_err(|why| malformed("the statement", why))?;
        // Somebody who opens the file would take an additional field, at any depth, for part of what was verified.
        if serde_json::to_value(&parsed).ok() != Some(json) {
            return Err(StatementError::mismatch("the statement contains a field that is not part of its format"));
        }
        Ok(parsed)
    }

    pub(super) fn to_text(&self) -> Result<String, StatementError> {
        let text = serde_json::to_string_pretty(self).map_err(|why| malformed("the statement", why))?;
        // The file contains names that the script chose, and people print it to their terminals.
        Ok(format!("{}\n", text_diff::visible_in_json(&text)))
    }
}

impl StatementError {
    pub(super) fn mismatch(why: impl Into<String>) -> Self {
        Self::Mismatch(why.into())
    }
}

/// Parses a JSON text. Duplicate keys are rejected, because another program could read the other value.
pub(super) fn parse_part<T: DeserializeOwned>(part: &str, text: &str) -> Result<T, StatementError> {
    let json = from_unique_json(text.as_bytes()).map_err(|why| malformed(part, why))?;
    serde_json::from_value(json).map_err(|why| malformed(part, why))
}

fn malformed(part: &str, why: impl std::fmt::Display) -> StatementError {
    StatementError::Mismatch(format!("{part} is malformed: {}", text_diff::one_line(&why.to_string())))
}

fn list_files(names: &[String]) -> String {
    if names.is_empty() {
        return "It wrote no files, and a statement cannot cover a log".to_owned();
    }
    let names = names.iter().map(|name| format!("{name:?}")).join(", ");
    format!("Choose one of {names}")
}
