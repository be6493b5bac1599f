//! Reads the events that a contract's job runners have recorded.

use std::time::Duration;

use client::{Events, Range, Service};
use protocol::jobs::JobEnvironment;
use serde::{Deserialize, de::DeserializeOwned};

const TIMEOUT: Duration = Duration::from_secs(5);

/// The data of the event that a runner records when it starts.
#[derive(Deserialize)]
pub(super) struct Announcement {
    pub(super) languages: Vec<String>,
    /// `None` if the runner serves only `job_1`.
    pub(super) environment: Option<JobEnvironment>,
    pub(super) modules: Option<Vec<String>>,
    /// The digests of the further environments that the runner serves.
    #[serde(default, rename = "otherEnvironments")]
    other_environments: Vec<String>,
}

impl Announcement {
    pub(super) fn serves(&self, language: &str) -> bool {
        self.languages.iter().any(|known| known == language)
    }

    pub(super) fn has(&self, environment: &JobEnvironment) -> bool {
        self.environment.as_ref() == Some(environment) || self.other_environments.contains(&environment.digest)
    }
}

/// Returns the valid announcements, oldest first. Runners do not announce their exit.
pub(super) async fn announcements(service: &Service, contract: &str) -> Vec<Announcement> {
    let mut found: Vec<Announcement> = runner_events(service, contract, "jobs").await;
    found.retain(|runner| runner.environment.iter().all(|environment| environment.check().is_ok()));
    found
}

/// Returns the data of the events with this ID, oldest first.
///
/// The events are only hints. Any clean room of the contract can record other data under the ID, which is skipped, and
/// the list is empty if it cannot be read, for example while a node indexes its ledger.
pub(crate) async fn runner_events<T: DeserializeOwned>(service: &Service, contract: &str, id: &str) -> Vec<T> {
    // The service keeps a trusted host's events in their own scope if the policy also admits TEEs.
    let read = |scope| async move {
        let pages = service.events(contract, Events { id: Some(id), scope }, Range::default())?;
        pages.all().await
    };
    let reading = async { tokio::try_join!(read(None), read(Some("trusted-host"))) };
    let Ok(Ok((mut events, of_trusted_hosts))) = tokio::time::timeout(TIMEOUT, reading).await else {
        return Vec::new();
    };
    events.extend(of_trusted_hosts);
    events.sort_by_key(|event| event.seqno);
    let data = events.into_iter().map(|event| event.data);
    data.filter_map(|data| serde_json::from_value(data).ok()).collect()
}
