//! Tells a long-running program when another command has changed what its profile trusts.

use std::time::{Duration, Instant};

use connection::{TrustChange, TrustWatch};
use parking_lot::Mutex;

use super::{Profile, Profiles};
use crate::Result;

/// Watches a profile's service key, node policy, URL, credentials and accepted rollbacks.
#[derive(Debug)]
pub struct ProfileWatch {
    profiles: Profiles,
    name: String,
    last: Mutex<Reading>,
}

#[derive(Debug)]
struct Reading {
    profile: Profile,
    pin_resets: u64,
    at: Instant,
}

impl ProfileWatch {
    /// Starts from the profile as it is now.
    ///
    /// # Errors
    /// See [`Profiles::load`].
    pub fn new(profiles: &Profiles, name: &str) -> Result<Self> {
        Ok(Self { last: Mutex::new(Reading::take(profiles, name)?), profiles: profiles.clone(), name: name.to_owned() })
    }
}

impl TrustWatch for ProfileWatch {
    fn poll(&self, interval: Duration) -> Option<TrustChange> {
        let mut last = self.last.lock();
        if last.at.elapsed() < interval {
            return None;
        }
        last.at = Instant::now();
        let now = Reading::take(&self.profiles, &self.name).ok()?;
        let has_new_key = !now.profile.has_service_of(&last.profile).ok()?;
        let has_accepted_rollback = now.pin_resets != last.pin_resets;
        if now.profile == last.profile && !has_accepted_rollback {
            return None;
        }
        let pin = self.profiles.pin(&self.name).ok()?;
        let new_certificate = now.profile.service().ok().filter(|_| has_new_key);
        *last = now;
        let Profile { url, nodes, .. } = last.profile.clone();
        Some(TrustChange { url, nodes, pin, new_certificate, has_accepted_rollback })
    }
}

impl Reading {
    fn take(profiles: &Profiles, name: &str) -> Result<Self> {
        Ok(Self { pin_resets: profiles.pin_file(name)?.resets()?, profile: profiles.load(name)?, at: Instant::now() })
    }
}
