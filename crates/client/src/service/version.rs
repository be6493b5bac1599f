//! Records in a profile that its service's version has been checked, so that later commands send nothing.

use connection::witnesses::key_id;
use protocol::codes;

use crate::{Profiles, Result, Service};

/// The file in a profile with the key ID of the last service that was seen at a supported format level.
const CHECKED_FILE: &str = "version-checked.json";

impl Service {
    /// Records in a profile that [`Connection::check_version`](crate::Connection::check_version) has passed for the whole service.
    ///
    /// # Errors
    /// Fails if the service certificate has no usable key.
    pub fn remember_version_check(&self, profiles: &Profiles, name: &str) -> Result<()> {
        // A profile that cannot be written only repeats the check.
        let _ = profiles.remember(name, CHECKED_FILE, &key_id(self.connection().service())?);
        Ok(())
    }

    /// Runs [`Connection::check_version`](crate::Connection::check_version) until it has passed for the whole service, so that later commands send nothing.
    pub(super) async fn check_version_once(&self) -> Result<()> {
        let Some((profiles, name)) = self.profile() else { return Ok(()) };
        let key = key_id(self.connection().service())?;
        if profiles.recall::<String>(name, CHECKED_FILE).is_ok_and(|checked| checked.as_ref() == Some(&key)) {
            return Ok(());
        }
        // The future is boxed because it is rarely needed, and every command would otherwise embed it.
        match Box::pin(self.check_version()).await {
            Ok(true) => self.remember_version_check(profiles, name),
            Err(why) if why.code() == Some(codes::UPGRADE_INCOMPLETE) => Err(why),
            // The caller's own requests report a service that is unreachable, or follow one that has been recovered.
            _ => Ok(()),
        }
    }
}
