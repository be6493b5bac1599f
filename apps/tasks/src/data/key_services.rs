//! The key service that an owner has set up for each contract, as saved in its profile.

use std::collections::BTreeMap;

use client::Profiles;
use owner_services::{Kek, TransitKey};

const FILE: &str = "key-services.json";

/// Returns the key-encryption key that `cgs data setup` last configured for a contract.
pub fn remembered(profiles: &Profiles, profile: &str, contract: &str) -> client::Result<Option<Kek>> {
    Ok(load(profiles, profile)?.remove(contract))
}

/// Returns whether the owner has ever set up a key service, even if it has since printed the script that removes it.
pub fn has_any(profiles: &Profiles, profile: &str) -> client::Result<bool> {
    Ok(profiles.recall::<BTreeMap<String, Kek>>(profile, FILE)?.is_some())
}

/// Saves a contract's key-encryption key, in place of any previous key.
pub fn remember(profiles: &Profiles, profile: &str, contract: &str, kek: &Kek) -> client::Result<()> {
    let mut keys = load(profiles, profile)?;
    keys.insert(contract.to_owned(), kek.clone());
    profiles.remember(profile, FILE, &keys)
}

/// Drops a contract's entry if it refers to `kek`. An entry for another key is kept, because the contract's next data
/// key would otherwise be stored in the service.
pub fn forget(profiles: &Profiles, profile: &str, contract: &str, kek: &Kek) -> client::Result<()> {
    let mut keys = load(profiles, profile)?;
    match keys.remove(contract) {
        Some(saved) if is_same_access(&saved, kek) => profiles.remember(profile, FILE, &keys),
        _ => Ok(()),
    }
}

fn load(profiles: &Profiles, profile: &str) -> client::Result<BTreeMap<String, Kek>> {
    Ok(profiles.recall(profile, FILE)?.unwrap_or_default())
}

/// Returns whether clean rooms reach the same key in the same way, whichever CA they trust.
fn is_same_access(first: &Kek, second: &Kek) -> bool {
    match (first, second) {
        (Kek::Vault(first), Kek::Vault(second)) => {
            first.vault.url() == second.vault.url()
                && *first == TransitKey { vault: first.vault.clone(), ..second.clone() }
        }
        (Kek::Azure(first), Kek::Azure(second)) => {
            first.key.url() == second.key.url() && first.application.client_id == second.application.client_id
        }
        _ => false,
    }
}
