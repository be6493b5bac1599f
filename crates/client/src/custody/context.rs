//! The profile whose acceptances apply to a connection.

use std::sync::Arc;

use super::{
    cache::{GateCache, GateContext},
    state::GateState,
};
use crate::{Connection, Identity, Profiles, Result, Service};
use parking_lot::MutexGuard;

impl Service {
    /// Applies a profile's acceptances and trusted programs to a service that was not opened from it.
    #[must_use]
    pub fn with_gate_profile(self, profiles: &Profiles, name: &str) -> Self {
        self.with_gate_context(GateContext {
            profile: Some((profiles.clone(), name.to_owned())),
            cache: Arc::default(),
        })
    }

    /// Returns a client for another caller of the same service. Its deposits pass this profile's gate, but it has no
    /// pinned receipt.
    #[must_use]
    pub fn with_connection(&self, connection: Connection) -> Self {
        let profile = self.gate_profile();
        Self::without_pin(connection).with_gate_context(GateContext {
            profile: profile.map(|(profiles, name)| (profiles.clone(), name.to_owned())),
            cache: self.gate_context().cache.clone(),
        })
    }

    pub(crate) fn gate_profile(&self) -> Option<(&Profiles, &str)> {
        let given = self.gate_context().profile.as_ref();
        (given.map(|(profiles, name)| (profiles, name.as_str()))).or_else(|| self.profile())
    }

    pub(crate) fn gate_state(&self) -> Result<GateState> {
        let stored = self.gate_profile().map(|(profiles, name)| profiles.gate_state(name));
        Ok(stored.transpose()?.unwrap_or_default())
    }

    /// Changes the profile's state. Does nothing if the service has no profile.
    pub(crate) fn update_gate_state(&self, change: impl FnOnce(&mut GateState)) -> Result<()> {
        (self.gate_profile()).map_or(Ok(()), |(profiles, name)| profiles.update_gate_state(name, change))
    }

    /// Locks the cache. The guard is never held across an await point.
    pub(super) fn gate_cache(&self) -> MutexGuard<'_, GateCache> {
        self.gate_context().cache.lock()
    }

    /// Returns the ID of the member that makes the requests, or `None` if they are made with a token or anonymously.
    pub(crate) fn calling_member(&self) -> Option<&str> {
        let identity = self.connection().identity().ok();
        identity.filter(|_| !self.connection().has_token()).map(Identity::id)
    }
}
