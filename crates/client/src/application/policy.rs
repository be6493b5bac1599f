//! The policy that the evidence of a contract's clean rooms must meet.

use attestation::policy::Explanation;
use connection::path;
use protocol::api::Delegate;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{Body, Result, Service};

// Clean room policies.

/// The result of evaluating attestation evidence against a contract's policies.
pub type Judgement = protocol::api::Judgement<Explanation>;

/// A contract's accepted attestation policy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Policy {
    /// Required claims, each with its accepted values. An empty policy admits no clean room.
    #[serde(rename = "policy", default)]
    pub claims: Map<String, Value>,
    /// IDs of open proposals that would change the policy.
    #[serde(default)]
    pub proposal_ids: Vec<String>,
}

/// A contract's current attestation policy and its scheduled replacement.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PolicyStatus {
    /// The policy in force.
    #[serde(flatten)]
    pub present: Policy,
    /// An accepted policy that takes effect at a later date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<NextPolicy>,
    /// The digest by which a proposal can require this policy. See [`Service::policy_details`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The owners whose secrets are withheld until they approve the policy. See [`Service::policy_details`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub withheld: Vec<String>,
}

/// An attestation policy scheduled to replace the current policy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct NextPolicy {
    /// Time at which the policy takes effect, such as `2027-06-30T00:00:00Z`.
    pub from: String,
    /// Required claims, each with its accepted values.
    #[serde(rename = "policy", default)]
    pub claims: Map<String, Value>,
    /// ID of the accepted proposal that scheduled the policy.
    #[serde(default)]
    pub proposal_id: String,
}

#[derive(Deserialize)]
struct DelegateClaims {
    claims: Map<String, Value>,
}

impl Service {
    /// Returns a contract's attestation policy.
    pub async fn policy(&self, contract: &str) -> Result<Policy> {
        self.policy_status(contract).await.map(|status| status.present)
    }

    /// Returns a contract's current attestation policy and any scheduled replacement.
    pub async fn policy_status(&self, contract: &str) -> Result<PolicyStatus> {
        let path = path::contract(contract)? + "/cleanroompolicy";
        self.read(&path, "the clean room policy").await
    }

    /// Like [`Self::policy_status`], but also asks for `digest` and `withheld`.
    pub async fn policy_details(&self, contract: &str) -> Result<PolicyStatus> {
        self.read(&(path::contract(contract)? + "/cleanroompolicy?details=true"), "the clean room policy").await
    }

    /// Returns a contract's delegates in sorted order.
    pub async fn delegates(&self, contract: &str) -> Result<Vec<Delegate>> {
        let path = path::contract(contract)? + "/cleanroompolicy/delegates";
        let mut delegates: Vec<Delegate> = self.connection().get(&path).await?.list("the list of delegates")?;
        delegates.sort();
        Ok(delegates)
    }

    /// Returns the claims required of a delegate, each with its accepted values. The map is empty if the delegate does
    /// not exist.
    pub async fn delegate_claims(&self, contract: &str, delegate: &Delegate) -> Result<Map<String, Value>> {
        let kind = path::stored_segment("delegate", &delegate.kind)?;
        let id = path::stored_segment("delegate", &delegate.id)?;
        let path = format!("{}/cleanroompolicy/delegates/{kind}/{id}", path::contract(contract)?);
        Ok(self.read::<DelegateClaims>(&path, "the delegate's policy").await?.claims)
    }

    /// Evaluates attestation evidence against a contract's policies. `evidence` is a JSON object with the `attestation`
    /// and `platform` fields of a clean room's request.
    ///
    /// # Errors
    /// Evidence that fails verification is not an error, and is reported in [`Judgement::failed`].
    pub async fn explain_policy(&self, contract: &str, evidence: Value) -> Result<Judgement> {
        let path = path::contract(contract)? + "/cleanroompolicy/explain";
        self.connection().post_idempotent(&path, Body::Json(evidence)).await?.json("the policy comparison")
    }
}
