//! Finds the next step towards the first output of a contract that uses jobs.

use client::{ClientError, Service};
use serde::Serialize;

use crate::jobs::{Catalogue, Run, VersionState, is_run};

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "step", rename_all = "camelCase")]
pub enum JobTask {
    StartRunner,
    Propose,
    Approve {
        name: String,
        /// IDs of the owners that must still vote.
        #[serde(skip)]
        awaited: Vec<String>,
    },
    Run {
        name: String,
    },
    Follow,
}

impl JobTask {
    /// Returns `None` if the caller can see neither a job nor a runner's announcement.
    pub(super) async fn read(service: &Service, contract: &str) -> client::Result<Option<Self>> {
        match Self::find(service, contract).await {
            Err(ClientError::Refused { status: 400..500, .. }) => Ok(None),
            found => found,
        }
    }

    async fn find(service: &Service, contract: &str) -> client::Result<Option<Self>> {
        let jobs = Catalogue::read(service, contract).await?.jobs().await?;
        if !Run::is_runner_announced(service, contract).await {
            return Ok((!jobs.is_empty()).then_some(Self::StartRunner));
        }
        let open = service.open_questions(contract).await?;
        if open.iter().any(|question| is_run(contract, question)) {
            return Ok(Some(Self::Follow));
        }
        let mut approved = jobs.iter().filter_map(|job| job.approved.as_ref());
        if let Some(version) = approved.find(|version| version.runs_left() > 0 && version.paused_by.is_empty()) {
            return Ok(Some(Self::Run {
                name: version.name.clone(),
            }));
        }
        let proposed = jobs.into_iter().find(|job| job.newest.state == VersionState::Proposed);
        Ok(Some(proposed.map_or(Self::Propose, |job| Self::Approve {
            name: job.newest.name,
            awaited: job.newest.awaited,
        })))
    }

    pub(super) fn instruction(&self) -> &'static str {
        match self {
            Self::StartRunner => "start the job runner",
            Self::Propose => "propose a job",
            Self::Approve { .. } => "read the job, and approve or reject it",
            Self::Run { .. } => "run the approved job",
            Self::Follow => "check the run's progress",
        }
    }
}
