//! Question records, and how a question's state changes over time.

pub(crate) mod index;
pub(crate) mod lease;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Digest, sha256};
use handler::{ApiError, Result, Table};
use kv::{Tx, TxId};
use protocol::{
    api::{FailureCode, RunState, RunStatus},
    codes,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{
    attested::hold,
    charges::RequestedRun,
    format_level::has_level,
    queries::{QueryAvailability, job_of},
    records::QUESTIONS,
    signed_run::SignedRun,
    terms::Moment,
    uptime::Instant,
};
use index::RunIndex;

/// How long a question waits for a clean room to start it, in seconds. After that it expires and its reserved budget is
/// freed.
const SECONDS_TO_BEGIN: i64 = 3600;

/// How long a job's run waits for a clean room to start it, in seconds. A runner handles one run at a time, and a run
/// can take a day.
const SECONDS_TO_BEGIN_JOB: i64 = 7 * 86_400;

/// How long a clean room has to answer a question after starting it, in seconds.
const SECONDS_TO_ANSWER: i64 = 7 * 86_400;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RunRecord {
    pub(crate) state: RunState,
    /// The asker's member ID.
    pub(crate) by: String,
    /// ID of the user document that contains the analysis.
    pub(crate) analysis: String,
    /// Hex-encoded SHA-256 of the analysis document's data.
    pub(crate) digest: String,
    pub(crate) parameters: Map<String, Value>,
    /// The signed question, in base64.
    pub(crate) request: String,
    pub(crate) time: Moment,
    /// The uptime of the node's machine when the question was asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) uptime: Option<String>,
    /// Whether the analysis is a job. The index needs this, and can read only the question's own record.
    #[serde(default, rename = "job", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_job: bool,
    /// Whether the question needs owners' machines to start, and therefore waits as long as a job's run.
    #[serde(default, rename = "countersigned", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_countersigned: bool,
    /// The time at which a clean room started the question.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) begun: Option<Moment>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failure: Option<FailureCode>,
    /// The attestation details of the clean room that answered or failed the question, and the time at which it did so.
    /// The details of the clean room that started the question are in the budget charge record instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) room: Option<Map<String, Value>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cancelled: Option<Cancellation>,
}

/// A member's cancellation of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cancellation {
    pub(crate) by: String,
    /// The signed cancellation, in base64.
    pub(crate) request: String,
    pub(crate) time: Moment,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) uptime: Option<String>,
}

impl RunRecord {
    pub(crate) fn new(tx: &mut Tx, signed: SignedRun, by: &str, request: &[u8], now: &Instant) -> Result<Self> {
        let is_job = job_of(tx, &signed.analysis)?.is_some();
        Ok(Self {
            is_job,
            is_countersigned: !is_job
                && has_level(tx, protocol::LEVEL_9)
                && hold::is_countersigned(tx, &signed.contract_id)?,
            state: RunState::Asked,
            by: by.to_owned(),
            analysis: signed.analysis,
            digest: signed.digest,
            parameters: signed.parameters,
            request: STANDARD.encode(request),
            time: now.date,
            uptime: now.uptime.as_ref().map(ToString::to_string),
            begun: None,
            failure: None,
            room: None,
            cancelled: None,
        })
    }

    fn waits_long(&self) -> bool {
        self.is_job || self.is_countersigned
    }

    pub(crate) fn asked_at(&self) -> Instant {
        Instant::from_date_and_uptime(self.time, self.uptime.as_deref())
    }

    /// Returns a copy of the record, marked as started at `time`.
    pub(crate) fn to_begun(&self, time: Moment) -> Self {
        Self { state: RunState::Begun, begun: Some(time), ..self.clone() }
    }

    /// Returns whether both records describe the same question from the same member, ignoring the signature.
    pub(crate) fn is_same_run(&self, other: &Self) -> bool {
        self.by == other.by
            && self.analysis == other.analysis
            && self.digest == other.digest
            && self.parameters == other.parameters
    }

    /// Returns the question's state at `now`, which is `Expired` if it has waited too long.
    pub(crate) fn state_at(&self, now: &Instant) -> RunState {
        let is_open = match self.state {
            RunState::Asked => now.is_within(seconds_to_begin(self.waits_long()), &self.asked_at()),
            RunState::Begun => {
                let begun = Instant::from_date_and_uptime(self.begun.unwrap_or(self.time), None);
                now.is_within(SECONDS_TO_ANSWER, &begun)
            }
            settled => return settled,
        };
        if is_open { self.state } else { RunState::Expired }
    }

    /// Returns the question's status for members and clean rooms, which omits the signed message.
    pub(crate) fn status(&self, id: &str, now: &Instant) -> RunStatus {
        RunStatus {
            id: id.to_owned(),
            state: self.state_at(now),
            by: self.by.clone(),
            analysis: self.analysis.clone(),
            digest: self.digest.clone(),
            parameters: self.parameters.clone(),
            time: self.time.to_string(),
            begun: self.begun.map(|time| time.to_string()),
            failure: self.failure.map(|code| code.to_string()),
            cancelled_by: self.cancelled.as_ref().map(|cancelled| cancelled.by.clone()),
            closed: None,
            blocked: None,
            release_code: None,
            executions: None,
            group: None,
            forming: None,
        }
    }

    /// Returns [`Self::status`], in which a waiting question whose analysis has expired is also `Expired`.
    pub(crate) fn listed_status(&self, tx: &mut Tx, id: &str, now: &Instant) -> Result<RunStatus> {
        let mut status = self.status(id, now);
        let is_waiting = status.state == RunState::Asked;
        if is_waiting && QueryAvailability::read(tx, &self.analysis)?.has_expired(now.date) {
            status.state = RunState::Expired;
        }
        Ok(status)
    }

    pub(crate) fn run<'a>(&'a self, id: &'a str) -> RequestedRun<'a> {
        RequestedRun { question: id, document: &self.analysis, parameters: &self.parameters }
    }

    /// Reads a question, or returns `None` if it does not exist.
    pub(crate) fn find(tx: &mut Tx, contract: &str, id: &str) -> Result<Option<Self>> {
        table(contract).get(tx, id)
    }

    /// Reads a question that must exist.
    ///
    /// # Errors
    /// 404 `QuestionNotFound`; 500 if the record is invalid.
    pub(crate) fn require(tx: &mut Tx, contract: &str, id: &str) -> Result<Self> {
        Self::find(tx, contract, id)?.ok_or_else(|| {
            let message = format!("Contract {contract} has no query with ID '{id}'.");
            ApiError::not_found(codes::QUESTION_NOT_FOUND, message)
        })
    }

    /// Returns the questions that are still awaiting an answer, sorted by ID.
    pub(crate) fn open(tx: &mut Tx, contract: &str, now: &Instant) -> Result<Vec<(String, Self)>> {
        let mut open = Vec::new();
        for id in RunIndex::read(tx, contract).open_candidates(now) {
            let question = Self::require(tx, contract, &id)?;
            if question.state_at(now).is_open() {
                open.push((id, question));
            }
        }
        Ok(open)
    }

    /// Returns the transaction that last changed the question.
    pub(crate) fn written(tx: &mut Tx, contract: &str, id: &str) -> Option<TxId> {
        table(contract).written(tx, id)
    }

    /// Stores the question's record and returns the record's SHA-256.
    pub(crate) fn write(&self, tx: &mut Tx, contract: &str, id: &str) -> Digest {
        let table = table(contract);
        let text = table.serialise(self);
        let digest = sha256(text.as_bytes());
        tx.put(&table.name, id.to_owned(), text);
        digest
    }
}

fn seconds_to_begin(waits_long: bool) -> i64 {
    if waits_long { SECONDS_TO_BEGIN_JOB } else { SECONDS_TO_BEGIN }
}

pub(crate) fn is_asked(tx: &mut Tx, contract: &str, id: &str) -> bool {
    table(contract).has(tx, id)
}

/// Returns the name of the table that holds a contract's questions.
pub(crate) fn table(contract: &str) -> Table<RunRecord, String> {
    Table::new(format!("{QUESTIONS}{contract}"))
}
