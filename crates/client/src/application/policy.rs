//! The policy that the evidence of a contract's clean rooms must meet.

use attestation::policy::Explanation;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{FailedCheck, path};
use crate::{Body, Result, Service};

// Clean room policies.

/// Accepted clean room policy of a contract.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Policy {
    /// Required claims, each with its accepted values. An empty policy admits no clean room.
    #[serde(rename = "policy", default)]
    pub claims: Map<String, Value>,
    /// Open proposals that would change the policy.
    #[serde(default)]
    pub proposal_ids: Vec<String>,
}

/// Accepted clean room policy of a contract, and the one that replaces it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PolicyStatus {
    /// The policy in force.
    #[serde(flatten)]
    pub present: Policy,
    /// The policy that was accepted for later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<NextPolicy>,
}

/// Clean room policy that replaces the present one from a date on.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct NextPolicy {
    /// Time from which on it is in force, such as `2027-06-30T00:00:00Z`.
    pub from: String,
    /// Required claims, each with its accepted values.
    #[serde(rename = "policy", default)]
    pub claims: Map<String, Value>,
    /// The proposal that was accepted.
    #[serde(default)]
    pub proposal_id: String,
}

/// A delegate: a party that may use one resource of a contract under a policy of its own, set by the clean rooms of
/// the contract.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Delegate {
    /// Type of the resource: `secrets`, `oauth-federation-subjects`, `events`, `ca` or `podpolicies`.
    #[serde(rename = "delegateType")]
    pub kind: String,
    /// Id of the resource.
    #[serde(rename = "delegateId")]
    pub id: String,
}

/// Result of comparing attestation evidence with the policies of a contract.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Judgement {
    /// Whether the evidence verifies.
    pub verified: bool,
    /// The kind of the machine, such as `snp-caci`, if the evidence verifies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<String>,
    /// Digest that identifies the evidence, hex; the same as in
    /// [`Release::evidence_digest`](crate::Release::evidence_digest).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evidence_digest: Option<String>,
    /// Comparison of the claims with the policies `contract` and `type/id` of each delegate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Explanation>,
    /// The failed check, if the evidence does not verify.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<FailedCheck>,
}

#[derive(Deserialize)]
struct Claims {
    claims: Map<String, Value>,
}

impl Service {
    /// Returns the clean room policy of a contract.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn policy(&self, contract: &str) -> Result<Policy> {
        self.policy_status(contract).await.map(|status| status.present)
    }

    /// Returns the clean room policy of a contract, and the one that was accepted for later.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn policy_status(&self, contract: &str) -> Result<PolicyStatus> {
        let path = path::contract(contract)? + "/cleanroompolicy";
        self.read(&path, "the clean room policy").await
    }

    /// Returns the sorted delegates of a contract.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn delegates(&self, contract: &str) -> Result<Vec<Delegate>> {
        let path = path::contract(contract)? + "/cleanroompolicy/delegates";
        let mut delegates: Vec<Delegate> = self.connection().get(&path).await?.list("the list of delegates")?;
        delegates.sort();
        Ok(delegates)
    }

    /// Returns the claims that a delegate must have, each with its accepted values. Empty if the delegate does not
    /// exist.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn delegate_claims(&self, contract: &str, delegate: &Delegate) -> Result<Map<String, Value>> {
        let kind = path::stored_segment("delegate", &delegate.kind)?;
        let id = path::stored_segment("delegate", &delegate.id)?;
        let path = format!("{}/cleanroompolicy/delegates/{kind}/{id}", path::contract(contract)?);
        Ok(self.read::<Claims>(&path, "the delegate's policy").await?.claims)
    }

    /// Compares attestation evidence with the policies of a contract. `evidence` has the members `attestation` and
    /// `platform` of a clean room's request.
    ///
    /// # Errors
    /// As [`Self::application`]. Evidence that does not verify is not an error; see [`Judgement::failed`].
    pub async fn explain_policy(&self, contract: &str, evidence: Value) -> Result<Judgement> {
        let path = path::contract(contract)? + "/cleanroompolicy/explain";
        self.connection()
            .post_idempotent(&path, Body::Json(evidence))
            .await?
            .json("the policy comparison")
    }
}
