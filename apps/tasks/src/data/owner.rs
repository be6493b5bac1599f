//! The member or user that provides data.

use std::path::PathBuf;

use client::{Profiles, Service};
use serde::{Serialize, de::DeserializeOwned};

use crate::{data::owner_store::ProfileStore, error::Result, reporter::Reporter};

/// An owner's connection to the service, and the profile that remembers its choices.
#[derive(Debug, Clone, Copy)]
pub struct Owner<'a> {
    pub service: &'a Service,
    /// An agent that was configured through its API has no profile, and remembers no choices.
    pub profile: Option<(&'a Profiles, &'a str)>,
    /// The folders of the agent that serves the web UI, if the owner acts through it.
    pub agent: Option<&'a AgentFiles>,
    pub reporter: &'a Reporter,
}

/// The folders in which the web UI keeps encrypted files if the profile has no store.
#[derive(Debug, Clone)]
pub struct AgentFiles {
    /// The folder in the agent's directory, from which the owner downloads a file to deliver it.
    pub own: PathBuf,
    /// The folder that clean rooms read, as they do with `cgs dev`.
    pub shared: Option<PathBuf>,
}

impl Owner<'_> {
    /// Returns the profile's store.
    pub fn store(&self) -> Result<Option<ProfileStore>> {
        self.profile.map_or(Ok(None), |(profiles, name)| Ok(ProfileStore::load(profiles, name)?))
    }

    /// Returns the ID of the owner's secret `name`. A user with a token does not know its own ID.
    pub(super) fn secret_id(&self, name: &str) -> Option<String> {
        Some(format!("{}_{name}", self.service.connection().identity().ok()?.id()))
    }

    /// Returns the directory that has the records of the owner's uploads. An agent without a profile can change its
    /// identity, so it has a directory for each.
    pub(super) fn records(&self) -> Option<PathBuf> {
        match self.profile {
            Some((profiles, name)) => Some(profiles.directory().join(name)),
            None => Some(self.agent?.own.join(self.service.connection().identity().ok()?.id())),
        }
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
        let Some((profiles, name)) = self.profile else { return Ok(()) };
        // Concurrent commands would otherwise overwrite each other's entries. Some file systems do not support locks.
        let directory = std::fs::File::open(profiles.directory().join(name));
        let _ = directory.as_ref().map(std::fs::File::lock);
        let mut value = profiles.recall(name, file)?.unwrap_or_default();
        change(&mut value);
        Ok(profiles.remember(name, file, &value)?)
    }
}
