//! The record of this node: kept up to date after a restart, and the only word on whether the node still belongs to the
//! service.
//!
//! A machine that was suspended, or cut off, may miss that the members have removed its node. The others then do not talk to
//! it any more, so it asks.

use std::time::Duration;

use replication::GroupRole;
use tokio::time::{Instant, sleep};

use super::others;
use crate::{
    NodeError, NodeService,
    startup::{join, node_record},
};

/// Interval between two looks at the record and at the primary.
const INTERVAL: Duration = Duration::from_secs(1);

/// Time without a primary after which the node asks whether it was removed.
const SILENT_AFTER: Duration = Duration::from_secs(3);

/// Pause after a renewal. A primary of an earlier release takes the request, and leaves the record as it is.
const RENEWAL_PAUSE: Duration = Duration::from_secs(30);

/// Renews the record whenever it differs. Returns the answer of the service once it has removed this node.
pub(crate) async fn keep_own_record(service: &NodeService) -> String {
    let names = node_record::names(&service.node().config);
    let mut heard = Instant::now();
    let mut renews_from = Instant::now();
    loop {
        sleep(INTERVAL).await;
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
                Ok(false) => {}
                Ok(true) => renews_from = Instant::now() + RENEWAL_PAUSE,
                Err(why) => {
                    tracing::warn!(why, "failed to update this node's record; retrying");
                    renews_from = Instant::now() + RENEWAL_PAUSE;
                }
            }
        } else if heard.elapsed() > SILENT_AFTER
            && let Err(NodeError::Removed { why }) =
                join::check_standing(&service.node().config, service.identity(), &state).await
        {
            return why;
        }
    }
}

/// Has the primary renew the record, if it differs. Returns whether it does.
async fn renew(service: &NodeService, names: &[String]) -> Result<bool, String> {
    let identity = service.identity();
    let node = service.node();
    let state = service.state();
    join::generate_key(node).await?;
    let request = join::renew_record(&node.config, identity, node, names, &state).map_err(|why| why.to_string())?;
    let Some(request) = request else { return Ok(false) };
    tracing::info!("updated this node's record");
    if service.replica().group().role == GroupRole::Leader {
        let registered = service.register_node(identity.node_key.public(), request).await;
        return registered.map(|()| true).map_err(|why| why.message);
    }
    join::send_record(&node.config, identity, &state, &request)
        .await
        .map(|()| true)
}
