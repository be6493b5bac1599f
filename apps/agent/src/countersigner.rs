//! Countersigns the disclosures under the contracts in which the profile's owner has locked data (D153).

use std::time::Duration;

use client::{TxId, countersigning::Round};

use crate::{agent::Inner, reply::Failure};

/// The pause after a failure, and between looks at a profile that countersigns nothing.
const PAUSE: Duration = Duration::from_secs(1);

/// Polls the service, which responds as soon as something waits. Never returns.
pub(crate) async fn run(agent: &Inner) {
    let mut after = None;
    let mut problems = Vec::new();
    loop {
        let found = match countersign(agent, after.take()).await {
            Ok(round) => {
                after = round.read_at;
                round.refusals()
            }
            Err(why) => vec![why.message()],
        };
        for why in found.iter().filter(|why| !problems.contains(*why)) {
            tracing::warn!(%why, "disclosures wait for this agent");
        }
        problems = found;
        if after.is_none() {
            tokio::time::sleep(PAUSE).await;
        }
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
