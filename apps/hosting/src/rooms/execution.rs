//! Records the start and the end of a workload in the ledger, as audit events.

use std::time::Duration;

use serde_json::json;
use sidecar::CleanRoom;
use tasks::{
    error::{Result, TaskError},
    jobs::execution::ExecutionEvent,
    reporter::Reporter,
};

/// The end has its own event ID, so that the latest event under the default ID remains the workload's own.
const END_EVENT: &str = "execution-end";

/// Maximum time for which an unavailable service delays the exit.
const END_TIMEOUT: Duration = Duration::from_secs(10);

/// A run of a workload whose start the ledger has committed.
pub struct Execution {
    transaction: Option<String>,
}

impl Execution {
    /// Records the start. The workload must not run if this fails.
    pub async fn record_start(room: &CleanRoom, workload: &str, reporter: &Reporter) -> Result<Self> {
        let event = json!(ExecutionEvent::Started { workload: workload.to_owned() });
        let recorded = room.event(&event, None, None).await.inspect_err(|_| {
            reporter.note("✗ ledger: the execution could not be recorded, so the workload was not started");
        })?;
        let transaction = recorded.transaction.map(|id| id.to_string());
        let place = transaction.as_ref().map(|id| format!(" in transaction {id}"));
        reporter.note(format!("✓ ledger: execution recorded{}", place.unwrap_or_default()));
        Ok(Self { transaction })
    }

    /// Records the exit code. A failure is only a warning, so that the command still returns the workload's exit code.
    pub async fn record_end(self, room: &CleanRoom, outcome: &Result, reporter: &Reporter) {
        let code = match outcome {
            Ok(()) => Some(0),
            Err(TaskError::Program { code, .. }) => Some(i32::from(*code)),
            Err(_) => None,
        };
        let event = json!(ExecutionEvent::Ended { start: self.transaction, exit_code: code });
        let why = match tokio::time::timeout(END_TIMEOUT, room.event(&event, Some(END_EVENT), None)).await {
            Ok(Ok(_)) => return,
            Ok(Err(why)) => why.to_string(),
            Err(_) => "the service did not respond in time".to_owned(),
        };
        reporter.note(format!("warning: could not record the end of the execution: {why}"));
    }
}
