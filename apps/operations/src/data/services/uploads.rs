//! Keeps an upload from replacing an object that was granted as other data (D93).

use std::collections::BTreeMap;

use client::Profiles;
use owner_services::Store;
use toolkit::error::Result;

use super::previous::{Location, PROFILE_FILE, PreviousGrant, SavedGrants};
use crate::data::{
    owner::{Owner, update_profile},
    record::version_now,
};

/// Maps the address that an upload asked for to the object that it got instead.
const UPLOADS_FILE: &str = "uploads.json";
type Uploads = BTreeMap<String, String>;

/// The folder for the uploads whose name was taken.
const VERSIONS: &str = "versions/";

/// The object that an encrypted file is uploaded to.
#[derive(Debug)]
pub struct UploadTarget {
    pub object: String,
    /// The grants, as `CONTRACT/NAME`, that keep their earlier file of the same name.
    pub kept: Vec<String>,
    address: String,
}

impl UploadTarget {
    /// Chooses the object for the file that the owner calls `name`. A granted object is never replaced.
    pub fn choose(store: &Store, name: &str, profiles: &Profiles, profile: &str) -> Result<Self> {
        let saved: SavedGrants = profiles.recall(profile, PROFILE_FILE)?.unwrap_or_default();
        let mut kept = Vec::new();
        for (id, grant) in saved {
            if let Ok(grant) = serde_json::from_value::<PreviousGrant>(grant)
                && let Location::Stored(stored) = &grant.location
                && address(&stored.store, original_name(&stored.file)) == address(store, name)
            {
                kept.push(id);
            }
        }
        let object = if kept.is_empty() { name.to_owned() } else { format!("{VERSIONS}{}/{name}", version_now()) };
        Ok(Self { object, kept, address: address(store, name) })
    }

    /// Records the finished upload, so that the next grant finds it.
    pub fn record(&self, profiles: &Profiles, profile: &str) -> Result {
        update_profile(profiles, profile, UPLOADS_FILE, |uploads: &mut Uploads| {
            if original_name(&self.object) == self.object {
                uploads.remove(&self.address);
            } else {
                uploads.insert(self.address.clone(), self.object.clone());
            }
        })
    }
}

/// Returns the object to which the file `name` was last uploaded, if that has another name.
pub(super) fn latest_upload(store: &Store, name: &str, owner: &Owner<'_>) -> Result<Option<String>> {
    Ok(owner.recall::<Uploads>(UPLOADS_FILE)?.remove(&address(store, original_name(name))))
}

fn address(store: &Store, name: &str) -> String {
    format!("{store}/{name}")
}

fn original_name(object: &str) -> &str {
    let versioned = object.strip_prefix(VERSIONS).and_then(|rest| rest.split_once('/'));
    versioned.map_or(object, |(_, name)| name)
}
