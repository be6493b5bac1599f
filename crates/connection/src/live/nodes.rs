//! Tracks a service's nodes in the background, so that a program keeps working after all the original nodes have been
//! replaced.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::time::sleep;

use super::Connected;
use crate::{Connection, Result};

/// Delay between opening a service and the first node discovery. Most commands finish sooner.
const FIRST_DISCOVERY_DELAY: Duration = Duration::from_secs(1);

/// Interval at which an open [`LiveService`](crate::LiveService) checks for new nodes. A client loses the service if
/// all the nodes that it knows are replaced within one interval.
pub const NODES_INTERVAL: Duration = Duration::from_secs(5);

/// Periodically refreshes the node URLs until the service is dropped. Skips the refresh while `is_refused` is set.
pub(super) async fn track_nodes(service: Weak<impl Connected>, is_refused: Arc<AtomicBool>) {
    let mut anonymous = None;
    let mut pause = FIRST_DISCOVERY_DELAY;
    loop {
        sleep(pause).await;
        pause = NODES_INTERVAL;
        let Some(service) = service.upgrade() else { return };
        if is_refused.load(Relaxed) {
            continue;
        }
        if let Err(why) = discover_nodes(service.connection(), &mut anonymous).await {
            tracing::debug!(%why, "could not get the list of node addresses from any node");
        }
    }
}

/// Refreshes the node URLs. Uses a separate anonymous connection if connecting with the caller's key may require user
/// interaction.
async fn discover_nodes(connection: &Connection, anonymous: &mut Option<Connection>) -> Result<()> {
    if !connection.may_need_user_interaction() {
        return connection.refresh_node_urls().await;
    }
    let looking = match anonymous.take() {
        Some(known) => known,
        None => connection.without_identity()?,
    };
    anonymous.insert(looking).refresh_node_urls().await
}
