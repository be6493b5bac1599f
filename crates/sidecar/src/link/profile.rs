//! Lets a clean room that was started from a profile accept whatever that profile accepts later, as a restart would.

use std::time::Duration;

use connection::{LiveService, TrustWatch};

use super::{Link, PinnedSource};

impl Link {
    /// Adopts each service key, node policy, URL and rollback that the watched profile accepts from now on. A link
    /// with an anchor ignores the profile, because its evidence declares whom it follows.
    #[must_use]
    pub fn following(self, profile: impl TrustWatch + 'static) -> Self {
        Self { live: LiveService::new(PinnedSource { profile: Some(Box::new(profile)), ..self.live.into_source() }) }
    }
}

impl PinnedSource {
    /// Applies any change of the profile, unless it was read within `interval`.
    pub(super) fn follow_profile(&self, interval: Duration) {
        let Some(watch) = self.profile.as_ref().filter(|_| self.anchor.is_none()) else {
            return;
        };
        let mut state = self.state.lock();
        let Some(change) = watch.poll(interval) else { return };
        if let Some(certificate) = change.new_certificate {
            state.identity.adopt(certificate);
        }
        if change.has_accepted_rollback {
            tracing::warn!("the profile has accepted a rollback, so this clean room accepts it too");
            self.restart_history(&mut state, change.pin);
        }
        state.identity.move_to(change.url);
        state.nodes = change.nodes;
        state.must_reopen = true;
        state.generation += 1;
    }
}
