//! The services that a profile knew before it followed recoveries, and the way back to one of them.

use serde::{Deserialize, Serialize};

use super::{PIN, PROFILE, Profile, Profiles};
use crate::{Result, known_service::KnownService};

/// What a profile knew before it followed recoveries.
const EARLIER: &str = "earlier.json";

/// Most recoveries whose earlier services are remembered.
const MAX_EARLIER: usize = 4;

/// A service before its recovery, as a profile has known it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EarlierService {
    /// Its certificate, PEM.
    pub service_certificate: String,
    /// The pin of the profile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pin: Option<serde_json::Value>,
}

impl Profiles {
    /// Replaces the service certificate of a profile by that of the service that continues it. The pin is kept.
    pub(crate) fn move_to(&self, name: &str, profile: &Profile, known: &KnownService) -> Result<()> {
        let before = EarlierService {
            service_certificate: self.load(name)?.service_certificate,
            pin: self.recall(name, PIN)?,
        };
        let mut earlier: Vec<EarlierService> = self.earlier_services(name)?;
        earlier.insert(0, before);
        earlier.truncate(MAX_EARLIER);
        self.remember(name, EARLIER, &earlier)?;
        // In this order: data about the new service are of no use to a profile for the earlier one.
        self.remember(name, PROFILE, profile)?;
        self.keep_known_service(name, known)
    }

    /// Returns the services that a profile knew before it followed recoveries, the latest first. One of them is the real service if the
    /// recovery was a rehearsal with a copy.
    ///
    /// # Errors
    /// As [`Self::recall`].
    pub fn earlier_services(&self, name: &str) -> Result<Vec<EarlierService>> {
        Ok(self.recall(name, EARLIER)?.unwrap_or_default())
    }

    /// Has a profile trust an earlier service again, from the transaction on that it has seen of it. `profile` has the new address.
    ///
    /// # Errors
    /// As [`Self::save`].
    pub fn return_to(&self, name: &str, profile: &Profile, earlier: &EarlierService) -> Result<Profile> {
        let service_certificate = earlier.service_certificate.clone();
        let profile = Profile {
            service_certificate,
            ..profile.clone()
        };
        self.save(name, &profile)?;
        if let Some(pin) = &earlier.pin {
            self.remember(name, PIN, pin)?;
            self.rollback_file(name)?.remove()?;
        }
        Ok(profile)
    }
}
