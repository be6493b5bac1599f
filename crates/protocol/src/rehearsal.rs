//! Rehearsals of a recovery.

use serde::{Deserialize, Serialize};

/// The last rehearsal of a member, in [`RECOVERY_REHEARSALS`](crate::tables::RECOVERY_REHEARSALS).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rehearsal {
    /// The time in the signed request, in seconds since 1970.
    pub at: i64,
    /// SHA-256 of the key that has opened the share, as the service has it, in hexadecimal digits.
    pub key: String,
    /// The signed request, COSE_Sign1 in base64.
    pub request: String,
    /// Whether the share was issued by an earlier release, so that the request has only renewed it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_renewed: bool,
}

impl Rehearsal {
    /// Returns whether it shows that this key opens a recovery share. `key` is its SHA-256, in hexadecimal digits.
    #[must_use]
    pub fn proves(&self, key: &str) -> bool {
        !self.only_renewed && self.key == key
    }
}
