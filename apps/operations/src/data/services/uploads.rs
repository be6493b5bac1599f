//! Keeps an upload from replacing an object that was granted as other data (D93).

use std::{collections::BTreeMap, fs, path::Path};

use client::Profiles;
use crypto::{
    Zeroizing,
    age::{Decryptor, read_key_file},
};
use owner_services::Store;
use toolkit::error::Result;

use super::previous::{Location, PROFILE_FILE, PreviousGrant, SavedGrants};
use crate::data::{
    owner::{Owner, update_profile},
    record::{fingerprints, version_now},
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
    /// The grants, as `CONTRACT/NAME`, whose clean rooms read the new file at once.
    pub replaced: Vec<String>,
    /// The grants that keep their earlier file of the same name.
    pub kept: Vec<String>,
    address: String,
}

impl UploadTarget {
    /// Chooses the object for `file`, which the owner calls `name`. A granted object is replaced only by a file for the same
    /// key, and never in a strict profile.
    pub fn choose(store: &Store, name: &str, file: &Path, profiles: &Profiles, profile: &str) -> Result<Self> {
        let is_strict = profiles.is_strict(profile)?;
        let saved: SavedGrants = profiles.recall(profile, PROFILE_FILE)?.unwrap_or_default();
        let mut granted = BTreeMap::new();
        let mut refreshed = None;
        for (id, grant) in saved {
            if let Ok(grant) = serde_json::from_value::<PreviousGrant>(grant)
                && let Location::Stored(stored) = &grant.location
                && address(&stored.store, original_name(&stored.file)) == address(store, name)
            {
                if !is_strict && opens(&grant, file).unwrap_or(refreshed.is_none()) {
                    refreshed = Some(stored.file.clone());
                }
                granted.insert(id, stored.file.clone());
            }
        }
        let object = match refreshed {
            Some(object) => object,
            None if granted.is_empty() => name.to_owned(),
            None => format!("{VERSIONS}{}/{name}", version_now()),
        };
        let (replaced, kept) = granted.keys().cloned().partition(|id| granted.get(id) == Some(&object));
        Ok(Self { object, replaced, kept, address: address(store, name) })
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

/// Returns whether a grant's key decrypts `file`, or `None` if the key is not available.
fn opens(grant: &PreviousGrant, file: &Path) -> Option<bool> {
    let text = Zeroizing::new(fs::read_to_string(grant.key_path.as_ref()?).ok()?);
    let keys = read_key_file(&text).ok()?;
    let is_opened = Decryptor::new(&keys, file.is_file().then(|| fs::File::open(file))?.ok()?).is_ok();
    // If the key file has been replaced, a file for its new key is still known not to be for the old one.
    if fingerprints(&keys) == grant.keys { Some(is_opened) } else { is_opened.then_some(false) }
}
