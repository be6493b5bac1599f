//! Checks that the service being replaced by a recovery has really stopped.
//!
//! Recovering a copy while the original is still running creates a second service, on which consent withdrawn at the
//! original would remain in force. Members therefore take no part in a recovery, and profiles do not switch, while the
//! original service responds with a quorum. A client cannot distinguish an unreachable service from a lost one.

use std::time::Duration;

use crypto::Certificate;
use kv::TxId;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::{
    ClientError, Result,
    endpoint::{Endpoint, NodeRequest},
};

/// Overall timeout for probing all the original service's URLs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time allowed for the nodes to elect a primary.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay before probing a node again while it has no primary.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// A transaction ID that no service can have. Requiring it makes a node ask the primary whether the transaction exists,
/// and makes the primary confirm with a quorum that it is still the primary.
const MAX_TX_ID: TxId = TxId::new(u64::MAX, u64::MAX);

/// Checks that the original service no longer responds with a quorum at any of these URLs. Call this before switching
/// to a recovered service. All URLs are probed concurrently and anonymously, for at most five seconds.
///
/// # Errors
/// [`ClientError::ServiceLives`] with the URL that responded, or [`ClientError::Url`] if a URL is malformed.
pub async fn check_ended<T: AsRef<str>>(service: &Certificate, urls: &[T]) -> Result<()> {
    let mut questions = JoinSet::new();
    for url in urls {
        let endpoint = Endpoint::for_any_node(url.as_ref(), service)?;
        questions.spawn(async move { has_majority(&endpoint).await.then(|| endpoint.url().to_owned()) });
    }
    let living = async {
        while let Some(asked) = questions.join_next().await {
            if let Ok(Some(url)) = asked {
                return Some(url);
            }
        }
        None
    };
    match timeout(PROBE_TIMEOUT, living).await {
        Ok(Some(url)) => Err(ClientError::ServiceLives { url }),
        Ok(None) | Err(_) => Ok(()),
    }
}

/// Returns whether a node of the service responds, and a quorum currently confirms its state.
async fn has_majority(endpoint: &Endpoint) -> bool {
    let begin = Instant::now();
    loop {
        let request = NodeRequest { seen: Some(MAX_TX_ID), ..NodeRequest::get("/node/commit") };
        match endpoint.send(&request).await {
            Ok(response) if response.status().is_success() => return true,
            Ok(response) if response.status().as_u16() == 503 && begin.elapsed() < ELECTION_TIMEOUT => {
                sleep(RETRY_DELAY).await;
            }
            _ => return false,
        }
    }
}
