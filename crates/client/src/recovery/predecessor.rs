//! Finds, from a user's profiles, the service that a recovery replaces, and checks that it has stopped.

use std::{sync::Arc, time::Duration};

use connection::recovery::{CandidateService, check_ended, fetch_recoveries};
use crypto::Certificate;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{Connection, Profiles, Result};

/// How long to reuse a finding that the original service has stopped. A member's recovery command repeats that check
/// before each step.
const CHECK_CACHE_TTL: Duration = Duration::from_secs(10);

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

/// Checks a profile's new URL before it is changed. The URL must not lead to a recovered copy of the profile's service
/// unless the original has [stopped](check_ended).
///
/// # Errors
/// [`crate::ClientError::ServiceLives`], or an error from reading the profile. An unreachable URL, or that of an unrelated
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
