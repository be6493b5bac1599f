//! Remembers the bindings of the service keys that a profile has used (D113). A host can make a member replace its
//! profile, for example by keeping the original service running, so the record outlasts `cgs login --replace`.

use std::collections::BTreeMap;

use key_origin::Admission;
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
        let verified = chain.origins().find(|(_, origin)| origin.service_key == known.service_key);
        Ok(verified.and_then(|(_, origin)| origin.binding.clone()))
    }

    /// Records the binding of the pinned key. Call this before the profile changes to another key.
    pub(crate) fn retain_binding(&self, name: &str, profile: &Profile) -> Result<()> {
        // Replacing a profile is also the way to repair one whose cached files are unreadable.
        let Ok(Some((key, binding))) = self.pinned_key(name, profile) else {
            return Ok(());
        };
        self.update_bindings(name, |bindings| drop(bindings.insert(key, binding)))
    }

    /// Forgets the key of a copy that the profile has left to return to the original, such as a drill on newer firmware.
    pub(crate) fn forget_binding(&self, name: &str, key: &str) -> Result<()> {
        self.update_bindings(name, |bindings| drop(bindings.remove(key)))
    }

    fn update_bindings(&self, name: &str, change: impl FnOnce(&mut Bindings)) -> Result<()> {
        // An unreadable file stays in place, so that `find_downgrade` reports it when it matters.
        let Ok(mut bindings) = self.recall(name, FILE).map(Option::unwrap_or_default) else {
            return Ok(());
        };
        change(&mut bindings);
        self.remember(name, FILE, &bindings)
    }

    /// Describes what the new key with the ID `key` can reach that the profile's earlier keys could not.
    pub(super) fn find_downgrade(&self, name: &str, key: &str, new: Option<&Binding>) -> Result<Option<String>> {
        let mut earlier: Bindings = self.recall(name, FILE)?.unwrap_or_default();
        earlier.extend(self.pinned_key(name, &self.load(name)?)?);
        // A profile that logged in during the recovery may have pinned the new key, which cannot vouch for itself.
        earlier.remove(key);
        Ok(downgrade(&earlier, new))
    }

    fn pinned_key(&self, name: &str, profile: &Profile) -> Result<Option<(String, Binding)>> {
        let known = self.known_service(name, profile)?;
        let binding = self.pinned_binding(name, &known)?;
        Ok(binding.map(|binding| (known.service_key, binding)))
    }
}

fn downgrade(earlier: &Bindings, new: Option<&Binding>) -> Option<String> {
    let Some(new) = new else {
        return (!earlier.is_empty()).then(|| "any program, but the previous key was bound to one".into());
    };
    let new = Admission::from_binding(new);
    earlier.values().find_map(|before| check_no_downgrade(&Admission::from_binding(before), &new).err())
}

#[cfg(test)]
mod tests {
    use protocol::custody::Program;

    use super::*;

    fn binding(models: &[&str]) -> Binding {
        Binding {
            program: Program::Image { measurement: "00".repeat(48), host_data: "00".repeat(32) },
            minimum_tcb: key_origin::BASELINE.minimums(|model| models.contains(&&*model.cpuid)),
        }
    }

    #[test]
    fn d113_new_key_is_compared_with_every_earlier_key() {
        let [milan, genoa] = ["00a00f11", "00a10f11"];
        for (earlier, new, is_downgrade) in [
            (&[][..], None, false),
            (&[], Some(genoa), false),
            (&[milan], Some(milan), false),
            (&[milan, genoa], Some(milan), true),
            (&[genoa], None, true),
        ] {
            let bindings = earlier.iter().map(|&model| (model.into(), binding(&[model]))).collect();
            let found = downgrade(&bindings, new.map(|model| binding(&[model])).as_ref());
            assert_eq!(found.is_some(), is_downgrade, "{earlier:?} to {new:?}: {found:?}");
        }
    }
}
