//! The node policy that the service itself publishes.

use connection::{
    endpoint::{AttestationGate, Endpoint},
    node_attestation::JoinPolicy,
};
use crypto::Certificate;
use serde::Deserialize;

use crate::{API_VERSION, Connection, NodePolicy, Quote, Result};

/// Establishes the node policy on first contact with a service. Fetches the join policy that the service publishes and
/// checks the responding node against it. Returns `None` on the `virtual` platform, which has no attestation evidence.
///
/// # Errors
/// [`ClientError::NotProven`](crate::ClientError::NotProven) if the node's evidence does not satisfy the policy, or a
/// connection error.
pub async fn trust_on_first_use(url: &str, service: &Certificate) -> Result<Option<NodePolicy>> {
    let connection = Connection::new(url, service.clone(), None)?;
    let path = "/node/quotes/self";
    let quote: Quote = connection.get(path).await?.json(path)?;
    if quote.is_virtual() {
        return Ok(None);
    }
    let gate = AttestationGate::new(Endpoint::new(url, service, None, None)?, fetch_node_policy(&connection).await?);
    gate.attest().await?;
    Ok(Some(gate.policy))
}

/// Derives a node policy from the service's accepted join policy.
pub(super) async fn fetch_node_policy(connection: &Connection) -> Result<NodePolicy> {
    join_policy(connection).await.map(NodePolicy::from_join_policy)
}

/// Fetches the service's accepted join policy.
pub(crate) async fn join_policy(connection: &Connection) -> Result<JoinPolicy> {
    #[derive(Deserialize)]
    struct JoinPolicyResponse {
        snp: JoinPolicy,
    }
    let path = format!("/gov/service/join-policy?{}", API_VERSION);
    let answer: JoinPolicyResponse = connection.get(&path).await?.json("the join policy")?;
    Ok(answer.snp)
}
