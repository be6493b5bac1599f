//! Tells a long-running program when another command has changed what its profile trusts.

use std::time::{Duration, Instant};

use locks::Mutex;

use super::{Profile, Profiles};
use crate::{Result, pin::Pin};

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

/// A profile after a change.
#[derive(Debug)]
#[non_exhaustive]
pub struct ProfileChange {
    /// The current settings.
    pub profile: Profile,
    /// The current pinned receipt.
    pub pin: Option<Pin>,
    /// Whether the profile has moved to another service key.
    pub has_new_key: bool,
    /// Whether the profile has accepted the loss of transactions.
    pub has_accepted_rollback: bool,
}

impl ProfileWatch {
    /// An interval for [`Self::poll`] that is cheap enough for every request.
    pub const INTERVAL: Duration = Duration::from_millis(500);

    /// Starts from the profile as it is now.
    ///
    /// # Errors
    /// See [`Profiles::load`].
    pub fn new(profiles: &Profiles, name: &str) -> Result<Self> {
        Ok(Self { last: Mutex::new(Reading::take(profiles, name)?), profiles: profiles.clone(), name: name.to_owned() })
    }

    /// Reports each change once. The profile is read unless that was done within `interval`, and counts as unchanged
    /// while it is unreadable.
    pub fn poll(&self, interval: Duration) -> Option<ProfileChange> {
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
        *last = now;
        Some(ProfileChange { profile: last.profile.clone(), pin, has_new_key, has_accepted_rollback })
    }
}

impl Reading {
    fn take(profiles: &Profiles, name: &str) -> Result<Self> {
        Ok(Self { pin_resets: profiles.pin_file(name)?.resets()?, profile: profiles.load(name)?, at: Instant::now() })
    }
}
