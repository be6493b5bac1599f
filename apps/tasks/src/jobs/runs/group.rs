//! Describes what the runners of a Spark job are doing while its script is not running.

use client::{RunState, RunStatus};
use protocol::jobs::release_code::{INPUT_UNREADABLE, WORKER_LOST, WORKER_UNREACHABLE, WORKERS_MISSING};

/// The code with which `cgs dev` reports that it is installing or starting the runners for a run, and a runner that it
/// is installing the job's libraries.
pub const RUNNERS_STARTING: &str = "RunnersStarting";

/// The code with which `cgs dev` reports that it cannot start them.
pub const RUNNERS_UNAVAILABLE: &str = "RunnersUnavailable";

/// Returns a sentence if an open run's latest group is forming, or has lost a member.
pub(super) fn progress(question: &RunStatus) -> Option<String> {
    let group = question.group.filter(|_| question.is_open())?;
    if group.joined < group.size {
        Some(format!("The run is waiting for its group: {} of {} runners have joined.", group.joined, group.size))
    } else if question.release_code.as_deref() == Some(WORKER_LOST) {
        Some("A runner was lost. The run starts again when enough runners are free, and counts only once.".into())
    } else {
        let has_started = question.state == RunState::Begun && question.release_code.is_none();
        (!has_started).then(|| format!("All {} runners have joined, and are preparing the run.", group.size))
    }
}

/// Explains a group's release code when the runner's own report cannot be read.
pub(super) fn explain_release(code: &str) -> Option<&'static str> {
    Some(match code {
        WORKERS_MISSING => {
            "Too few runners joined the group. The clean room's operator must start more Spark runners, or the job \
             must be proposed with fewer workers."
        }
        WORKER_UNREACHABLE => {
            "The runners cannot connect to each other. The clean room's operator must check their group addresses and \
             the network between them."
        }
        INPUT_UNREADABLE => {
            "A runner could not read part of an input, so the attempt ended without an output. The input's owner and \
             the clean room's operator must check the encrypted files and their storage."
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn progress_is_reported_until_the_script_runs() {
        for (state, joined, release, expected) in [
            ("Asked", 2, None, Some("2 of 3")),
            ("Asked", 3, None, Some("All 3")),
            ("Begun", 3, Some(WORKER_LOST), Some("starts again")),
            ("Begun", 1, Some(WORKER_LOST), Some("1 of 3")),
            ("Begun", 3, None, None),
            ("Cancelled", 2, None, None),
        ] {
            let question = json!({
                "id": "r", "state": state, "by": "", "analysis": "", "digest": "", "parameters": {}, "time": "",
                "group": {"joined": joined, "size": 3}, "releaseCode": release,
            });
            let found = progress(&from_value(question).unwrap());
            assert_eq!(found.is_some(), expected.is_some(), "{found:?}");
            assert!(found.unwrap_or_default().contains(expected.unwrap_or_default()));
        }
    }
}
