//! The audit events with which `cgs room run` records a workload's execution.

use serde::{Deserialize, Serialize};

/// The start or the end of a workload, as the clean room reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "execution", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum ExecutionEvent {
    /// The workload is about to start.
    Started {
        /// The name of the workload's program or image.
        workload: String,
    },
    /// The workload has stopped.
    Ended {
        /// The transaction that recorded the start.
        start: Option<String>,
        /// `None` if the workload could not be run to its end.
        exit_code: Option<i32>,
    },
}
