//! What the profile saves about a setup, so that the owner can undo it after the service has gone.

use std::collections::BTreeMap;

use client::Profiles;
use owner_services::{Kek, Store};
use protocol::owner_access::OwnerIdentity;
use serde::{Deserialize, Serialize};

use super::owner::Owner;
use crate::{data::tables::replaced_contracts, error::Result};

const FILE: &str = "setups.json";

/// A contract's setup. The record outlasts `--remove`, because printing a script does not show that it has been run.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetupRecord {
    pub identity: OwnerIdentity,
    pub kek: Option<Kek>,
    pub store: Option<Store>,
    pub minio_alias: Option<String>,
}

impl SetupRecord {
    /// Returns a contract's latest setup.
    pub fn load(profiles: &Profiles, profile: &str, contract: &str) -> client::Result<Option<Self>> {
        Ok(load_all(profiles, profile)?.remove(contract))
    }

    /// Saves the record. A setup of only the store or only the key service keeps the other part of the previous record.
    pub fn save(mut self, profiles: &Profiles, profile: &str, contract: &str) -> client::Result<()> {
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

/// Returns whether the profile has printed a setup of `store` for any version of a contract.
pub async fn includes(store: &Store, contract: &str, owner: &Owner<'_>) -> Result<bool> {
    let records: BTreeMap<String, SetupRecord> = owner.recall(FILE)?;
    let replaced = replaced_contracts(owner.service, contract).await?;
    let mut versions = replaced.iter().map(String::as_str).chain([contract]);
    Ok(versions.any(|version| records.get(version).is_some_and(|setup| setup.store.as_ref() == Some(store))))
}

fn load_all(profiles: &Profiles, profile: &str) -> client::Result<BTreeMap<String, SetupRecord>> {
    Ok(profiles.recall(profile, FILE)?.unwrap_or_default())
}
