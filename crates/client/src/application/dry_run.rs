//! Asks the service whether it would refuse a sequence of proposals, without signing or storing anything.

use connection::path;
use http::Method;
use protocol::{JsonFields as _, api::DryRunResult, consent::Deposit};
use serde::Serialize;
use serde_json::{Value, json};

use crate::{Action, Body, ClientError, Reason, Result, Service};

/// One step of a [dry run](Service::dry_run).
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(transparent)]
pub struct DryRunStep(Value);

impl DryRunStep {
    /// Returns a step in which the member `proposer` writes the drafts that `actions` contain and proposes the actions,
    /// and the proposal is accepted.
    ///
    /// # Errors
    /// [`ClientError::Name`], [`ClientError::Id`] or [`ClientError::PrivateKey`] if this client would refuse to send
    /// the drafts or the proposal.
    pub fn propose(proposer: &str, actions: &[Action]) -> Result<Self> {
        for action in actions {
            let id = |field| action.args.as_ref().and_then(|args| args.text(field)).unwrap_or_default();
            match action.name.as_str() {
                "set_contract" => drop(path::contract(id("contractId"))?),
                "set_member_document" => path::segment("document", id("documentId")).map(|_| ())?,
                _ => {}
            }
        }
        let step = json!({ "propose": { "proposer": proposer, "actions": actions } });
        ClientError::check_public(step.to_string().as_bytes())?;
        Ok(Self(step))
    }

    /// Returns a step in which an open proposal is accepted.
    pub fn accept(proposal: &str) -> Self {
        Self(json!({ "accept": proposal }))
    }

    /// Returns a step in which a member becomes active.
    pub fn activate(member: &str) -> Self {
        Self(json!({ "activate": member }))
    }
}

impl Service {
    /// Evaluates `steps` in order on the service's current state (`POST /app/proposals/dry-run`). Returns the error
    /// from the first step that would fail, or `None` if every step would succeed.
    ///
    /// # Errors
    /// 400 `TooManySteps`.
    pub async fn dry_run(&self, steps: &[DryRunStep]) -> Result<Option<Reason>> {
        Ok(self.evaluate_steps(steps).await?.refusal)
    }

    /// Returns the caller's deposits that `step` would newly withhold.
    pub async fn withheld_after(&self, step: DryRunStep) -> Result<Vec<Deposit>> {
        Ok(self.evaluate_steps(&[step]).await?.withheld)
    }

    async fn evaluate_steps(&self, steps: &[DryRunStep]) -> Result<DryRunResult> {
        let body = Body::Json(json!({ "steps": steps }));
        let connection = self.connection();
        let answer = connection.send_idempotent(Method::POST, "/app/proposals/dry-run", body).await?;
        answer.success()?.json("the dry run")
    }
}
