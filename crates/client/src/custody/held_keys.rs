//! Records the data keys that a profile has stored in the service. The ledger keeps them, so that an owner's key service
//! can never control such a key alone.

use std::collections::BTreeSet;

use base64::prelude::*;
use crypto::Zeroizing;

use crate::{Profiles, Result, Service};

const FILE: &str = "held-keys.json";
const KEY_PREFIX: &str = "AGE-SECRET-KEY-";

/// The digests of the age keys in a secret.
pub(crate) struct DataKeys(BTreeSet<String>);

impl DataKeys {
    /// Finds the keys in a value, which can be base64-encoded.
    pub(crate) fn find(value: &str) -> Self {
        let decoded = Zeroizing::new(BASE64_STANDARD.decode(value.trim_end()).unwrap_or_default());
        let lines = value.lines().chain(std::str::from_utf8(&decoded).unwrap_or_default().lines());
        let keys = lines.map(str::trim).filter(|line| line.starts_with(KEY_PREFIX));
        Self(keys.map(crypto::sha256_hex).collect())
    }
}

impl Profiles {
    /// Returns whether the profile has stored one of the age keys in `key_file` in its service, by any means.
    ///
    /// # Errors
    /// See [`Self::recall`].
    pub fn has_deposited_key(&self, name: &str, key_file: &str) -> Result<bool> {
        Ok(!self.held_keys(name)?.is_disjoint(&DataKeys::find(key_file).0))
    }

    fn held_keys(&self, name: &str) -> Result<BTreeSet<String>> {
        Ok(self.recall(name, FILE)?.unwrap_or_default())
    }
}

impl Service {
    /// Records keys that the service may have stored. The request has been sent, so a failure is only logged.
    pub(crate) fn note_held_keys(&self, keys: &DataKeys) {
        let Some((profiles, name)) = self.gate_profile().filter(|_| !keys.0.is_empty()) else {
            return;
        };
        let noted = profiles
            .lock(name)
            .and_then(|_lock| profiles.remember(name, FILE, &(&profiles.held_keys(name)? | &keys.0)));
        if let Err(why) = noted {
            tracing::warn!(%why, "failed to record that the service holds a data key");
        }
    }
}
