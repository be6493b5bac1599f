//! The steps of a Spark run's group before and after a change of primary. They leave every kind of record of format
//! level 6 in the ledger. All runners have the same attested key, as if they shared a sidecar.

use protocol::jobs::JobLimits;
use serde_json::json;
use suites::{CleanRoom, Group, Result};

use super::leases::{CONTRACT, HOLDER, RIVAL, connect, request_run, run_steps};

const WORKER: &str = "33333333333333333333333333333333";

/// Forms a group under the contract of [`super::leases`], and uses the only key release that it allows.
pub(super) async fn start_run(group: &Group) -> Result<()> {
    let environment = json!({"digest": "e".repeat(64), "packages": {"pyspark": "4.0.0"}});
    let job = json!({"kind": "pyspark", "workers": 1, "limits": JobLimits::spark(), "environment": environment});
    request_run(group, "s", "job_3", job).await?;
    let steps = [
        ("claim", HOLDER, 1, None),
        ("join", HOLDER, 1, None),
        ("begin", HOLDER, 1, Some("GroupIncomplete")),
        ("join", WORKER, 1, None),
        ("begin", HOLDER, 1, None),
    ];
    run_steps(group, "s", &steps).await?;
    request_key(group, 200).await
}

/// Checks that the group has survived, and has a second group complete the run.
pub(super) async fn continue_and_answer_run(group: &Group) -> Result<()> {
    let steps = [
        ("join", WORKER, 1, None),
        ("join", RIVAL, 1, Some("GroupFull")),
        ("release", HOLDER, 1, None),
        ("join", WORKER, 1, Some("LeaseLost")),
        ("claim", WORKER, 2, None),
        ("join", WORKER, 2, None),
        ("join", RIVAL, 2, None),
        ("begin", WORKER, 2, None),
    ];
    run_steps(group, "s", &steps).await?;
    request_key(group, 200).await?;
    run_steps(group, "s", &[("answer", RIVAL, 2, Some("LeaseLost")), ("answer", WORKER, 2, None)]).await?;
    request_key(group, 403).await
}

async fn request_key(group: &Group, status: u16) -> Result<()> {
    let path = format!("{CONTRACT}/secrets/{}_rows", group.consortium.first().id);
    connect(group, None)?.post_json(&path, &CleanRoom::genuine()?.request()).await?.expect_status(status)?;
    Ok(())
}
