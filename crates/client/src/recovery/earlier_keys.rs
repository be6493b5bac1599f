//! Remembers the bindings of the service keys that a profile has used (D113). A host can make a member replace its
//! profile, for example by keeping the original service running, so the record outlasts `cgs login --replace`.

use std::collections::BTreeMap;

use protocol::custody::Binding;

use super::new_key::check_no_downgrade;
use crate::{Profile, Profiles, Result, known_service::KnownService};

const FILE: &str = "earlier-keys.json";

/// Bindings by the ID of their service key.
type Bindings = BTreeMap<String, Binding>;

impl Profiles {
    /// Returns the binding of the key that the profile has pinned, if the profile has seen one.
    pub(super) fn pinned_binding(&self, name: &str, known: &KnownService) -> Result<Option<Binding>> {
        if let Some(binding) = known.witnesses.as_ref().and_then(|seen| seen.binding.clone()) {
            return Ok(Some(binding));
        }
        let chain = self.verified_chain(name)?;
        let verified = chain
            .origins()
            .find(|(_, origin)| origin.service_key == known.service_key);
        Ok(verified.and_then(|(_, origin)| origin.binding.clone()))
    }

    /// Records the binding of the pinned key. Call this before the profile changes to another key.
    pub(crate) fn retain_binding(&self, name: &str, profile: &Profile) -> Result<()> {
        // Replacing a profile is also the way to repair one whose cached files are unreadable.
        let Ok(Some((key, binding))) = self.pinned_key(name, profile) else {
            return Ok(());
        };
        let mut bindings: Bindings = self.recall(name, FILE)?.unwrap_or_default();
        bindings.insert(key, binding);
        self.remember(name, FILE, &bindings)
    }

    /// Describes what the new key with the ID `key` can reach that the profile's earlier keys could not.
    pub(super) fn find_downgrade(&self, name: &str, key: &str, new: &Binding) -> Result<Option<String>> {
        let mut earlier: Bindings = self.recall(name, FILE)?.unwrap_or_default();
        earlier.extend(self.pinned_key(name, &self.load(name)?)?);
        // A profile that logged in during the recovery may have pinned the new key, which cannot vouch for itself.
        earlier.remove(key);
        if earlier.is_empty() {
            let milan = new
                .minimum_tcb
                .keys()
                .find(|model| key_origin::introduces_milan(model, []));
            return Ok(milan.map(|model| {
                format!(
                    "Milan processors (model {model}), whose evidence can be forged, and this profile does not know \
                     whether the previous key could"
                )
            }));
        }
        Ok(earlier
            .values()
            .find_map(|before| check_no_downgrade(before, new).err()))
    }

    fn pinned_key(&self, name: &str, profile: &Profile) -> Result<Option<(String, Binding)>> {
        let known = self.known_service(name, profile)?;
        let binding = self.pinned_binding(name, &known)?;
        Ok(binding.map(|binding| (known.service_key, binding)))
    }
}
