//! The member or user that provides data.

use client::{Profiles, Service};
use serde::{Serialize, de::DeserializeOwned};
use toolkit::{error::Result, reporter::Reporter};
use workflows::owner_store::ProfileStore;

/// An owner's connection to the service, and the profile that remembers its choices.
#[derive(Debug, Clone, Copy)]
pub struct Owner<'a> {
    pub service: &'a Service,
    /// An agent that was configured through its API has no profile, and remembers nothing.
    pub profile: Option<(&'a Profiles, &'a str)>,
    pub reporter: &'a Reporter,
}

impl Owner<'_> {
    /// Returns the profile's store.
    pub fn store(&self) -> Result<Option<ProfileStore>> {
        self.profile
            .map_or(Ok(None), |(profiles, name)| Ok(ProfileStore::load(profiles, name)?))
    }

    /// Returns the ID of the owner's secret `name`. A user with a token does not know its own ID.
    pub(super) fn secret_id(&self, name: &str) -> Option<String> {
        Some(format!("{}_{name}", self.service.connection().identity().ok()?.id()))
    }

    pub(super) fn recall<T: DeserializeOwned + Default>(&self, file: &str) -> Result<T> {
        let stored = self.profile.map(|(profiles, name)| profiles.recall(name, file));
        Ok(stored.transpose()?.flatten().unwrap_or_default())
    }

    pub(super) fn update<T: Serialize + DeserializeOwned + Default>(
        &self,
        file: &str,
        change: impl FnOnce(&mut T),
    ) -> Result {
        self.profile
            .map_or(Ok(()), |(profiles, name)| update_profile(profiles, name, file, change))
    }
}

/// Changes a value that is stored in a profile.
pub(super) fn update_profile<T: Serialize + DeserializeOwned + Default>(
    profiles: &Profiles,
    name: &str,
    file: &str,
    change: impl FnOnce(&mut T),
) -> Result {
    // Concurrent commands would otherwise overwrite each other's entries. Some file systems do not support locks.
    let directory = std::fs::File::open(profiles.directory().join(name));
    let _ = directory.as_ref().map(std::fs::File::lock);
    let mut value = profiles.recall(name, file)?.unwrap_or_default();
    change(&mut value);
    Ok(profiles.remember(name, file, &value)?)
}
