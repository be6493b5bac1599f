//! The service identities that a profile trusted before it followed disaster recoveries, and how to revert to one of
//! them.

use connection::witnesses::key_id;
use serde::{Deserialize, Serialize};

use super::{PIN_FILE, PROFILE_FILE, Profile, Profiles};
use crate::{Result, known_service::KnownService};

/// Name of the file that lists a profile's pre-recovery service identities.
const PREVIOUS_SERVICES_FILE: &str = "earlier.json";

/// Maximum number of pre-recovery service identities to retain.
const MAX_PREVIOUS_SERVICES: usize = 4;

/// A service identity that a profile trusted before a disaster recovery.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EarlierService {
    /// PEM-encoded certificate of the previous service.
    pub service_certificate: String,
    /// The profile's pinned receipt for the previous service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pin: Option<serde_json::Value>,
}

impl Profiles {
    /// Switches a profile to the certificate of the service's recovered successor. The pinned receipt is retained.
    pub(crate) fn switch_to_successor(&self, name: &str, profile: &Profile, known: &KnownService) -> Result<()> {
        let previous = self.load(name)?;
        self.retain_binding(name, &previous)?;
        let before =
            EarlierService { service_certificate: previous.service_certificate, pin: self.recall(name, PIN_FILE)? };
        let mut earlier: Vec<EarlierService> = self.earlier_services(name)?;
        earlier.insert(0, before);
        earlier.truncate(MAX_PREVIOUS_SERVICES);
        self.remember(name, PREVIOUS_SERVICES_FILE, &earlier)?;
        // Write the profile before the cached node URLs and members of the new service, which are useless to a profile
        // that still trusts the old service.
        self.remember(name, PROFILE_FILE, profile)?;
        self.save_known_service(name, known)
    }

    /// Returns the service identities that a profile trusted before it followed recoveries, newest first. If a recovery
    /// was only a drill on a copy, one of these is the real service.
    ///
    /// # Errors
    /// See [`Self::recall`].
    pub fn earlier_services(&self, name: &str) -> Result<Vec<EarlierService>> {
        Ok(self.recall(name, PREVIOUS_SERVICES_FILE)?.unwrap_or_default())
    }

    /// Reverts a profile to a previous service identity, restoring the receipt that was pinned for that service.
    /// `profile` supplies the new URL.
    ///
    /// # Errors
    /// See [`Self::save`].
    pub fn return_to(&self, name: &str, profile: &Profile, earlier: &EarlierService) -> Result<Profile> {
        let service_certificate = earlier.service_certificate.clone();
        let profile = Profile { service_certificate, ..profile.clone() };
        let copy = self.load(name).and_then(|copy| key_id(&copy.service()?));
        self.save(name, &profile)?;
        if let Ok(key) = copy {
            self.forget_binding(name, &key)?;
        }
        if let Some(pin) = &earlier.pin {
            self.remember(name, PIN_FILE, pin)?;
            self.rollback_file(name)?.remove()?;
        }
        Ok(profile)
    }
}
