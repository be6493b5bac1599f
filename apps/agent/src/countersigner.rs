//! Countersigns the disclosures under the contracts in which the profile's owner has locked data (D153).

use client::{
    TxId,
    countersigning::{Round, Rounds},
};

use crate::{agent::Inner, reply::Failure};

/// Polls the service, which responds as soon as something waits. Never returns.
pub(crate) async fn run(agent: &Inner) {
    let mut rounds = Rounds::default();
    loop {
        let outcome = countersign(agent, rounds.after).await;
        rounds.finish(outcome.map_err(|why| why.message())).await;
    }
}

async fn countersign(agent: &Inner, after: Option<TxId>) -> Result<Round, Failure> {
    let workspace = agent.workspace();
    let profile = workspace.service.as_ref().and_then(|link| link.user_profile());
    let contracts = profile.map(|(profiles, name)| profiles.countersigned_contracts(&name));
    if contracts.transpose()?.is_none_or(|contracts| contracts.is_empty()) {
        return Ok(Round::default());
    }
    Ok(workspace.upstream().service().await?.countersign(after).await?)
}
