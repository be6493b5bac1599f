//! Keeps this node's record up to date after a restart. The record alone determines whether the node still belongs to
//! the service.
//!
//! A machine that was suspended or disconnected may not notice that the members have removed its node. The other nodes
//! stop contacting a removed node, so the node must ask whether it has been removed.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use replication::GroupRole;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::{changed_after, last_change, others};
use crate::{
    NodeError, NodeService,
    startup::{join, node_record},
};

/// Interval between checks of this node's record and of its contact with the primary.
const INTERVAL: Duration = Duration::from_secs(1);

/// Time without contact with a primary after which this node asks whether it has been removed.
const SILENT_AFTER: Duration = Duration::from_secs(3);

/// Delay after asking the primary to renew this node's ledger record before asking again. A primary running an older
/// software version accepts the request but leaves the record or the certificate unchanged.
const RENEWAL_PAUSE: Duration = Duration::from_secs(30);

/// Renews this node's record whenever it is out of date. Returns only once the service has removed this node, with the
/// service's explanation.
pub(crate) async fn maintain_own_record(service: &NodeService) -> String {
    let names = node_record::names(&service.node().config);
    let mut heard = Instant::now();
    let mut renews_from = Instant::now();
    let backoff = ExponentialBuilder::new().with_min_delay(INTERVAL).with_max_delay(RENEWAL_PAUSE).without_max_times();
    let mut retry_pauses = backoff.build();
    let mut checks = interval(INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        checks.tick().await;
        let state = service.state();
        if others(&state, &service.node().node_id).next().is_none() {
            continue;
        }
        if service.replica().group().hears_leader {
            heard = Instant::now();
            if heard < renews_from {
                continue;
            }
            match renew(service, &names).await {
                Ok(false) => retry_pauses = backoff.build(),
                Ok(true) => renews_from = Instant::now() + RENEWAL_PAUSE,
                Err(why) => {
                    tracing::warn!(why, "failed to update this node's record; retrying");
                    renews_from = Instant::now() + retry_pauses.next().unwrap_or(RENEWAL_PAUSE);
                }
            }
        } else if heard.elapsed() > SILENT_AFTER
            && let Err(NodeError::Removed { why }) =
                join::check_still_trusted(&service.node().config, service.identity(), &state).await
        {
            return why;
        }
    }
}

/// Asks the primary to renew this node's record if it is out of date. Returns whether a renewal was requested.
async fn renew(service: &NodeService, names: &[String]) -> Result<bool, String> {
    let identity = service.identity();
    let node = service.node();
    let state = service.state();
    join::generate_key(node).await?;
    let request = join::renew_record(&node.config, identity, node, names, &state).map_err(|why| why.to_string())?;
    let Some(request) = request else { return Ok(false) };
    tracing::info!("asking the primary to update this node's record and certificate");
    if service.replica().group().role == GroupRole::Leader {
        let registered = service.register_node(identity.node_key.public(), request).await;
        return registered.map(|()| true).map_err(|why| why.message);
    }
    // If the other nodes have moved too, nothing responds at their recorded addresses. The primary is about to record
    // its new address, so start again then instead of waiting for a timeout.
    tokio::select! {
        biased;
        sent = join::send_record(&node.config, identity, &state, &request) => sent.map(|()| true),
        () = changed_after(service.replica(), last_change(&state)) => Ok(false),
    }
}
