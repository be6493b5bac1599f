//! The service that a recovery replaces.
//!
//! A copy that is recovered beside a living service is a second one: consent that is withdrawn at the first one would go on
//! counting there. So members help no recovery, and no profile moves, while the earlier service answers with a majority of its
//! nodes. From outside, one that is cut off cannot be told from a lost one.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use crypto::Certificate;
use kv::TxId;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::successor::{Candidate, recoveries};
use crate::{
    ClientError, Connection, Profiles, Result,
    endpoint::{Endpoint, NodeRequest},
};

/// Timeout of the question to all addresses.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which the nodes may elect a primary.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause before a node without a primary is asked again.
const PAUSE: Duration = Duration::from_millis(200);
/// Time for which the outcome counts. A member's command asks before each step.
const VALIDITY: Duration = Duration::from_secs(10);
/// A transaction that no service has. A node that is asked for a state with it has the primary confirm that there is none, and the
/// primary a majority that it still leads.
const BEYOND_ALL: TxId = TxId::new(u64::MAX, u64::MAX);

/// The service before a recovery, as the profiles of a person know it. Clones share the outcome of the last question.
#[derive(Debug, Clone)]
pub(crate) struct Predecessor {
    service: Certificate,
    urls: Vec<String>,
    /// When it was last found to have ended.
    ended: Arc<Mutex<Option<Instant>>>,
}

impl Predecessor {
    /// Returns the service with this certificate, at all addresses that the profiles of a directory know.
    pub(crate) fn known_to(profiles: &Profiles, service: Certificate) -> Result<Self> {
        Ok(Self {
            urls: profiles.addresses_of(&service)?,
            service,
            ended: Arc::default(),
        })
    }

    /// Returns the service that `current` says it replaces, or `None` if it lists no recovery.
    pub(crate) async fn of(current: &Connection, profiles: &Profiles) -> Result<Option<Self>> {
        let recoveries = recoveries(current).await?.recoveries;
        let Some(last) = recoveries.last() else {
            return Ok(None);
        };
        let earlier = Certificate::from_pem(&last.previous_service_identity)?;
        Self::known_to(profiles, earlier).map(Some)
    }

    /// Checks that the service has ended, as far as this client can see.
    ///
    /// # Errors
    /// As [`check_ended`].
    pub(crate) async fn check_ended(&self) -> Result<()> {
        let ended = *self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        if ended.is_some_and(|at| at.elapsed() < VALIDITY) {
            return Ok(());
        }
        check_ended(&self.service, &self.urls).await?;
        *self.ended.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        Ok(())
    }
}

/// Checks that no node at these addresses answers for a service with a majority of its nodes, before a client follows a recovered
/// one. All are asked at once, for five seconds at most. Nothing is sent that tells who asks.
///
/// # Errors
/// [`ClientError::ServiceLives`] with the address; [`ClientError::Url`] for a malformed one.
pub async fn check_ended<T: AsRef<str>>(service: &Certificate, urls: &[T]) -> Result<()> {
    let mut questions = JoinSet::new();
    for url in urls {
        let endpoint = Endpoint::of_any_node(url.as_ref(), service)?;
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
    match timeout(QUESTION_TIMEOUT, living).await {
        Ok(Some(url)) => Err(ClientError::ServiceLives { url }),
        Ok(None) | Err(_) => Ok(()),
    }
}

/// Checks, before a profile gets another address, that no recovered copy answers there while the service of the profile has not
/// [ended](check_ended).
///
/// # Errors
/// [`ClientError::ServiceLives`], and errors of the profile. Neither an address that does not answer nor that of any other service is an
/// error here.
pub async fn check_address(profiles: &Profiles, name: &str, url: &str) -> Result<()> {
    let profile = profiles.load(name)?;
    let service = profile.service()?;
    let policy = profile.nodes.as_ref();
    let Ok(found) = Candidate::at(url, policy).await else {
        return Ok(());
    };
    if found.replaces(&service, policy).await.unwrap_or(false) {
        Predecessor::known_to(profiles, service)?.check_ended().await?;
    }
    Ok(())
}

/// Returns whether a node of the service answers, and a majority confirms its state now.
async fn has_majority(endpoint: &Endpoint) -> bool {
    let begin = Instant::now();
    loop {
        let request = NodeRequest {
            seen: Some(BEYOND_ALL),
            ..NodeRequest::get("/node/commit")
        };
        match endpoint.send(&request).await {
            Ok(response) if response.status().is_success() => return true,
            Ok(response) if response.status().as_u16() == 503 && begin.elapsed() < ELECTION_TIMEOUT => {
                sleep(PAUSE).await;
            }
            _ => return false,
        }
    }
}
