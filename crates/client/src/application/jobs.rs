//! Requests that apply only to jobs. Otherwise, a job is a user document, and each of its runs is a question.

use connection::path;
use http::Method;
use protocol::{RunCancellation, api::JobRejection};
use serde::Deserialize;
use serde_json::json;

use super::{UserBallot, UserDocument, UserProposal};
use crate::{Body, ClientError, Result, RunStatus, Service};

#[derive(Deserialize)]
struct JobDraft {
    rejection: Option<JobRejection>,
}

/// What `/app/version` says about the service.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServiceFeatures {
    format_level: u64,
    accepts_simulated: bool,
}

impl Service {
    pub(crate) async fn has_format_level(&self, level: u64) -> Result<bool> {
        let features: ServiceFeatures = self.fetch("/app/version", "/app/version").await?;
        Ok(features.format_level >= level)
    }

    /// Returns whether the service says that it accepts evidence from simulated processors.
    pub async fn accepts_simulated_evidence(&self) -> Result<bool> {
        let features: ServiceFeatures = self.fetch("/app/version", "/app/version").await?;
        Ok(features.accepts_simulated)
    }

    /// Cancels a job's run, as the member that requested it or as an input's owner. A run that has started still counts
    /// towards the approved number of runs. The call is idempotent and requires a member key.
    ///
    /// # Errors
    /// 400 `UpgradeIncomplete`, 403 `CancellationNotAllowed`, and 409 if the run has already ended.
    pub async fn cancel_run(&self, contract: &str, id: &str) -> Result<RunStatus> {
        let path = format!("{}/questions/{}/cancel", path::contract(contract)?, path::segment("question", id)?);
        let payload = RunCancellation { contract_id: contract, question_id: id };
        let body = Body::Json(self.signed_body(RunCancellation::MESSAGE_TYPE, json!(payload)).await?);
        self.connection().send_repeatable(Method::POST, &path, body).await?.success()?.json("the run")
    }

    /// Rejects the proposed job or query `document`. The reason is signed with the ballot, and is public in the ledger.
    ///
    /// # Errors
    /// See [`Self::decide_user_document`]. With a reason, also 400 `UpgradeIncomplete` or `InvalidInput`.
    pub async fn reject_job(&self, document: &UserDocument, reason: Option<&str>) -> Result<UserProposal> {
        if let Some(reason) = reason {
            ClientError::check_public(reason.as_bytes())?;
        }
        self.decide_with_reason(document, UserBallot::Rejected, reason).await
    }

    /// Returns the rejection of the job or query with this document ID, unless its draft has since been changed or proposed
    /// again.
    pub async fn job_rejection(&self, document: &str) -> Result<Option<JobRejection>> {
        let path = format!("/app/userdocuments/{}", path::segment("document", document)?);
        Ok(self.fetch::<JobDraft>(&path, "the document").await?.rejection)
    }
}
