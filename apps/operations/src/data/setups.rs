//! What the profile saves about a setup, so that the owner can undo it after the service has gone.

use std::collections::BTreeMap;

use client::Profiles;
use owner_services::{Kek, Store};
use protocol::owner_access::OwnerIdentity;
use serde::{Deserialize, Serialize};

const FILE: &str = "setups.json";

/// A contract's setup. The record outlasts `--remove`, because printing a script does not show that it has been run.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SetupRecord {
    pub(super) identity: OwnerIdentity,
    pub(super) kek: Option<Kek>,
    pub(super) store: Option<Store>,
    pub(super) minio_alias: Option<String>,
}

impl SetupRecord {
    pub(super) fn load(profiles: &Profiles, profile: &str, contract: &str) -> client::Result<Option<Self>> {
        Ok(load_all(profiles, profile)?.remove(contract))
    }

    /// Saves the record. A setup of only the store or only the key service keeps the other part of the previous record.
    pub(super) fn save(mut self, profiles: &Profiles, profile: &str, contract: &str) -> client::Result<()> {
        let mut records = load_all(profiles, profile)?;
        if let Some(previous) = records.remove(contract) {
            self.kek = self.kek.or(previous.kek);
            if self.store.is_none() {
                self.store = previous.store;
                self.minio_alias = previous.minio_alias;
            }
        }
        self.identity.grants.clear();
        records.insert(contract.to_owned(), self);
        profiles.remember(profile, FILE, &records)
    }
}

fn load_all(profiles: &Profiles, profile: &str) -> client::Result<BTreeMap<String, SetupRecord>> {
    Ok(profiles.recall(profile, FILE)?.unwrap_or_default())
}
