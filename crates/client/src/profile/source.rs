//! Opens a [`LiveService`](crate::LiveService) from a profile.

use std::sync::Arc;

use crate::{ClientError, PinPolicy, Profiles, Result, Service, ServiceSource, SpareKey};

/// A [`ServiceSource`] that uses the identity and pinned receipt stored in a profile.
#[derive(Debug, Clone)]
pub struct ProfileSource {
    profiles: Profiles,
    name: String,
    policy: PinPolicy,
    has_identity: bool,
    spare_key: Option<SpareKey>,
}

impl ProfileSource {
    /// Creates a source for the profile `name`. `policy` determines how its pinned receipt is handled.
    pub fn new(profiles: &Profiles, name: &str, policy: PinPolicy) -> Self {
        Self { profiles: profiles.clone(), name: name.to_owned(), policy, has_identity: true, spare_key: None }
    }

    /// Opens the service anonymously, without the profile's key, for reading public data.
    #[must_use]
    pub fn without_identity(self) -> Self {
        Self { has_identity: false, ..self }
    }

    /// Opens the service with a member's spare key instead of the profile's key. The service has no identity, but can
    /// read the members' records even under members-only governance.
    #[must_use]
    pub fn with_spare_key(self, spare: &SpareKey) -> Self {
        Self { spare_key: Some(spare.clone()), ..self }
    }
}

impl ServiceSource for ProfileSource {
    type Service = Service;
    type Error = ClientError;

    async fn open(&self, _: Option<Arc<Service>>) -> Result<Service> {
        if let Some(spare) = &self.spare_key {
            Service::open_with_spare_key(&self.profiles, &self.name, self.policy, spare).await
        } else if self.has_identity {
            Service::open(&self.profiles, &self.name, self.policy).await
        } else {
            Service::open_without_identity(&self.profiles, &self.name, self.policy).await
        }
    }

    async fn keep_pin(&self, service: &Service) -> Result<()> {
        service.keep_pin().await
    }
}
