//! The grants that were released to this clean room's key, but whose data has not been opened yet.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// Maximum number of grants to remember. Beyond this, a retry counts as another key release.
const MAX_GRANTS: usize = 256;

/// Maps a grant's API path to its digest. With the digest, the clean room can retry after an outage of the owner's
/// services without using up another of the key releases that the contract's terms allow.
#[derive(Default)]
pub(crate) struct UnopenedGrants(Mutex<BTreeMap<String, String>>);

impl UnopenedGrants {
    pub(crate) fn digest_of(&self, path: &str) -> Option<String> {
        self.0.lock().get(path).cloned()
    }

    pub(crate) fn insert(&self, path: &str, digest: &str) {
        let mut grants = self.0.lock();
        if grants.len() < MAX_GRANTS || grants.contains_key(path) {
            grants.insert(path.to_owned(), digest.to_owned());
        }
    }

    pub(crate) fn remove(&self, path: &str) {
        self.0.lock().remove(path);
    }
}
