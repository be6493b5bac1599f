//! The primary's task that replaces keys after a change of the recovery quorum or a vote for a new pod CA.
//!
//! It acts only on committed state, so a new key is always written after the rekey transaction, which is itself still
//! encrypted with the old secret. The state alone determines what is due, so a new primary continues the work.

use std::time::Duration;

use application::{AttestedContext, stale_keys};
use governance::service;
use handler::{Output, Result};
use kv::Tx;
use ledger::tables::{SERVICE_INFO, TLS_CA_CERT_BUNDLES};
use protocol::{
    api::ServiceStatus,
    custody,
    tables::{CUSTODY_TIP, FORMAT},
};
use tokio::time::sleep;

use crate::{NodeService, cluster::primary};

/// The tables whose changes can make a replacement due.
const TRIGGERS: [&str; 4] = [CUSTODY_TIP, FORMAT, SERVICE_INFO, TLS_CA_CERT_BUNDLES];

/// Minimum time between two checks, because under load there is a commit every millisecond.
const CHECK_PAUSE: Duration = Duration::from_millis(20);

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Starts the task, which works whenever this node is the primary.
pub(super) fn spawn(service: NodeService) {
    tokio::spawn(async move {
        let replace = || primary::run(&service, || replace_when_due(&service));
        supervisor::restart_on_panic("replacement of stale keys", replace).await;
    });
}

async fn replace_when_due(service: &NodeService) {
    let mut commits = service.replica().watch_committed();
    let mut handled = None;
    loop {
        let state = service.committed().state.clone();
        let changes = Some(TRIGGERS.map(|table| state.changed(table)));
        let mut tx = Tx::new(state);
        let is_due = changes != handled && is_ready(&mut tx);
        drop(tx);
        if is_due {
            match replace_next(service).await {
                Ok(true) => continue,
                Ok(false) => handled = changes,
                Err(why) => {
                    tracing::warn!(error = why.message, "failed to replace stale keys; retrying");
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
            }
        }
        if commits.changed().await.is_err() {
            return;
        }
        sleep(CHECK_PAUSE).await;
    }
}

/// Returns whether the service keeps a custody chain and has its private tables, which a recovery restores last.
fn is_ready(tx: &mut Tx) -> bool {
    custody::has_level(tx) && matches!(service::status(tx), Ok(ServiceStatus::Open))
}

/// Commits the next replacement, and returns whether one was due.
async fn replace_next(service: &NodeService) -> Result<bool> {
    let mut has_written = false;
    let replace = |tx: &mut Tx, context: &mut AttestedContext| {
        stale_keys::replace_next(tx, context)?;
        has_written = !tx.is_read_only();
        Ok(Output::empty().into())
    };
    let committed = service.run_attested(replace).await?;
    if has_written {
        tracing::info!(transaction = %committed.tx_id, "replaced stale keys");
    }
    Ok(has_written)
}
