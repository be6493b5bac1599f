//! Checks that the service being replaced by a recovery has really stopped.
//!
//! Recovering a copy while the original is still running creates a second service, on which consent withdrawn at the
//! original would remain in force. Members therefore take no part in a recovery, and profiles do not switch, while the
//! original service responds with a quorum. A client cannot distinguish an unreachable service from a lost one.

use std::{sync::Arc, time::Duration};

use crypto::Certificate;
use kv::TxId;
use locks::Mutex;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::successor::{CandidateService, fetch_recoveries};
use crate::{
    ClientError, Connection, Profiles, Result,
    endpoint::{Endpoint, NodeRequest},
};

/// Overall timeout for probing all the original service's URLs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time allowed for the nodes to elect a primary.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay before probing a node again while it has no primary.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long to reuse a finding that the original service has stopped. A member's recovery command repeats that check
/// before each step.
const CHECK_CACHE_TTL: Duration = Duration::from_secs(10);
/// A transaction ID that no service can have. Requiring it makes a node ask the primary whether the transaction exists,
/// and makes the primary confirm with a quorum that it is still the primary.
const MAX_TX_ID: TxId = TxId::new(u64::MAX, u64::MAX);

/// The pre-recovery service, as known to a user's profiles. Clones share the cached result of the last check.
#[derive(Debug, Clone)]
pub(crate) struct Predecessor {
    service: Certificate,
    urls: Vec<String>,
    /// When a check last found that the original, pre-recovery service had stopped.
    ended: Arc<Mutex<Option<Instant>>>,
}

impl Predecessor {
    /// Creates the predecessor for a service certificate, using every URL that any of the profiles has for it.
    pub(crate) fn from_profiles(profiles: &Profiles, service: Certificate) -> Result<Self> {
        Ok(Self { urls: profiles.urls_for_service(&service)?, service, ended: Arc::default() })
    }

    /// Returns the original service that the recovering service at `current` claims to replace, or `None` if it lists
    /// no recovery.
    pub(crate) async fn for_recovering_service(current: &Connection, profiles: &Profiles) -> Result<Option<Self>> {
        let recoveries = fetch_recoveries(current).await?.recoveries;
        let Some(last) = recoveries.last() else {
            return Ok(None);
        };
        let earlier = Certificate::from_pem(&last.previous_service_identity)?;
        Self::from_profiles(profiles, earlier).map(Some)
    }

    /// Checks that the original service has stopped, as far as this client can determine.
    ///
    /// # Errors
    /// See [`check_ended`].
    pub(crate) async fn check_ended(&self) -> Result<()> {
        let ended = *self.ended.lock();
        if ended.is_some_and(|at| at.elapsed() < CHECK_CACHE_TTL) {
            return Ok(());
        }
        check_ended(&self.service, &self.urls).await?;
        *self.ended.lock() = Some(Instant::now());
        Ok(())
    }
}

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

/// Checks a profile's new URL before it is changed. The URL must not lead to a recovered copy of the profile's service
/// unless the original has [stopped](check_ended).
///
/// # Errors
/// [`ClientError::ServiceLives`], or an error from reading the profile. An unreachable URL, or the URL of an unrelated
/// service, is not an error here.
pub async fn check_address(profiles: &Profiles, name: &str, url: &str) -> Result<()> {
    let profile = profiles.load(name)?;
    let service = profile.service()?;
    let policy = profile.nodes.as_ref();
    let Ok(found) = CandidateService::fetch(url, policy).await else {
        return Ok(());
    };
    if found.claims_to_replace(&service, policy).await.unwrap_or(false) {
        Predecessor::from_profiles(profiles, service)?.check_ended().await?;
    }
    Ok(())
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
