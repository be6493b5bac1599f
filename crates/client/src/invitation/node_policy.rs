//! The node policy that the service itself publishes.

use crypto::Certificate;
use serde::Deserialize;

use crate::{
    API_VERSION, Connection, NodePolicy, Quote, Result,
    endpoint::{Endpoint, Gate},
    node_attestation::JoinPolicy,
};

/// Returns the policy for the nodes of a service that this client contacts for the first time: the join policy that
/// the service publishes, which its node is checked against. `None` on the platform `virtual`, which has no evidence.
///
/// # Errors
/// [`ClientError::NotProven`](crate::ClientError::NotProven) if the evidence of the node does not meet the policy, and
/// connection errors.
pub async fn trust_on_first_use(url: &str, service: &Certificate) -> Result<Option<NodePolicy>> {
    let connection = Connection::new(url, service.clone(), None)?;
    let path = "/node/quotes/self";
    let quote: Quote = connection.get(path).await?.json(path)?;
    if quote.is_virtual() {
        return Ok(None);
    }
    let gate = Gate::new(
        Endpoint::new(url, service, None, None)?,
        voted_policy(&connection).await?,
    );
    gate.prove().await?;
    Ok(Some(gate.policy))
}

/// Returns the policy for nodes that follows from the accepted join policy of the service.
pub(super) async fn voted_policy(connection: &Connection) -> Result<NodePolicy> {
    join_policy(connection).await.map(NodePolicy::from_join_policy)
}

/// Returns the accepted join policy of the service.
pub(crate) async fn join_policy(connection: &Connection) -> Result<JoinPolicy> {
    #[derive(Deserialize)]
    struct JoinPolicyAnswer {
        snp: JoinPolicy,
    }
    let path = format!("/gov/service/join-policy?{}", API_VERSION);
    let answer: JoinPolicyAnswer = connection.get(&path).await?.json("the join policy")?;
    Ok(answer.snp)
}
