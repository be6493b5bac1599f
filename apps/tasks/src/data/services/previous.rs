//! The choices that the owner made for the previous grant of the same data.
//!
//! They are saved twice. The copy in the profile survives a change of key file, and the copy next to the key file
//! survives a change of profile. Neither contains a key that can be used without the key service, or a signed URL.

use std::collections::{BTreeMap, BTreeSet};

use crypto::dataset::GrantedFiles;
use owner_services::{KeyService, StoredFile};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::granted_data::GrantedData;
use crate::{
    data::{
        owner::Owner,
        record::{fingerprints, grant_id},
    },
    error::{Result, usage},
};

const PROFILE_FILE: &str = "grants.json";

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PreviousGrant {
    pub(super) secret_id: String,
    /// The transaction that stored the grant, or `None` if replacing the grant requires `--replace`.
    pub(super) transaction: Option<String>,
    /// The fingerprints of the data keys.
    pub(super) keys: BTreeSet<String>,
    pub(super) key_service: Option<KeyService>,
    pub(super) location: Location,
    /// The result of [`oldest_version`] for the granted files.
    pub(super) since: Option<u64>,
}

/// Where the grants that the profile or the key's record remembers have put a key.
pub(super) struct Custody {
    pub(super) was_in_service: bool,
    pub(super) was_in_key_service: bool,
}

impl Custody {
    /// Also consults the profile, because a key that was copied or is read from a pipe has no record.
    pub(super) fn of(data: &GrantedData<'_>, owner: &Owner<'_>) -> Result<Self> {
        let keys = fingerprints(data.keys);
        let grants = grants_in_profile(owner)?.into_values();
        let grants = grants.filter_map(|grant| serde_json::from_value::<PreviousGrant>(grant).ok());
        let (wrapped, held): (Vec<_>, Vec<_>) =
            grants.filter(|grant| !grant.keys.is_disjoint(&keys)).partition(|grant| grant.key_service.is_some());
        let deposited = owner.profile.map(|(profiles, name)| profiles.has_deposited_key(name, data.key_file));
        Ok(Self {
            was_in_service: deposited.transpose()? == Some(true)
                || !held.is_empty()
                || data.record.was_in_service(data.keys),
            was_in_key_service: !wrapped.is_empty() || data.record.was_in_key_service(data.keys),
        })
    }
}

/// Returns the lowest version number that a grant allows, or `None` if it allows any file.
pub(super) fn oldest_version(files: &GrantedFiles) -> Option<u64> {
    match files {
        GrantedFiles::Since { first, .. } => Some(first.number),
        GrantedFiles::Table(table) => Some(table.since),
        GrantedFiles::Only(_) | GrantedFiles::Parts(_) => Some(u64::MAX),
        _ => None,
    }
}

/// What a grant says about the location of its file.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Location {
    /// Nothing, because the profile had no store.
    Unspecified,
    /// Nothing, because the owner passed `--no-store`.
    Declined,
    Stored(Box<StoredFile>),
    /// A URL that is not saved, because its query string may be a credential.
    SignedUrl,
}

impl PreviousGrant {
    pub(super) fn load(data: &GrantedData<'_>, owner: &Owner<'_>) -> Result<Option<Self>> {
        let GrantedData { contract, name, .. } = data;
        let saved = grants_in_profile(owner)?.remove(&grant_id(contract, name));
        let saved = saved.or_else(|| data.record.services(contract, name).cloned());
        saved.map(serde_json::from_value).transpose().map_err(|why| {
            usage!(
                "this cgs version cannot read the options of the previous grant of {name} in {contract}: {why}. Use \
                 the version that made the grant, or a later one"
            )
        })
    }

    /// Returns whether `files` includes older files than this grant allows.
    pub(super) fn is_widened_by(&self, files: &GrantedFiles) -> bool {
        oldest_version(files) < self.since
    }

    pub(super) fn save_in_profile(&self, data: &GrantedData<'_>, owner: &Owner<'_>) -> Result {
        owner.update(PROFILE_FILE, |grants: &mut SavedGrants| {
            grants.insert(grant_id(data.contract, data.name), json!(self));
        })
    }
}

/// The grants in a profile, by [`grant_id`]. They stay unparsed, because a later cgs version may have written some.
type SavedGrants = BTreeMap<String, Value>;

fn grants_in_profile(owner: &Owner<'_>) -> Result<SavedGrants> {
    owner.recall(PROFILE_FILE)
}

/// Returns whether any grant that the profile remembers names a key service.
pub(super) fn has_used_key_service(owner: &Owner<'_>) -> Result<bool> {
    Ok(grants_in_profile(owner)?.values().any(|grant| grant.get("keyService").is_some_and(Value::is_object)))
}

/// Forgets the file of a deleted grant. Its key service is kept, so that the next grant does not bypass it.
pub(in crate::data) fn forget_location(contract: &str, name: &str, owner: &Owner<'_>) -> Result {
    owner.update(PROFILE_FILE, |grants: &mut SavedGrants| {
        if let Some(Value::Object(grant)) = grants.get_mut(&grant_id(contract, name)) {
            grant.insert("location".into(), json!(Location::Unspecified));
        }
    })
}
