//! Records of recovery drills.

use serde::{Deserialize, Serialize};

/// A member's most recent recovery drill, as stored in [`RECOVERY_REHEARSALS`](crate::tables::RECOVERY_REHEARSALS).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rehearsal {
    /// Timestamp of the signed request, in seconds since the Unix epoch.
    pub at: i64,
    /// Hex-encoded SHA-256 hash of the member's encryption key for the recovery share that was decrypted in the drill.
    /// The hash is computed over the key as the service stores it.
    pub key: String,
    /// The signed request, as base64-encoded COSE_Sign1.
    pub request: String,
    /// Whether the member's recovery share had been issued by an older cgs version. If so, the drill only made the
    /// service reissue the share.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_renewed: bool,
}

impl Rehearsal {
    /// Returns whether this drill proves that a key can decrypt a recovery share. `key` is the key's hex-encoded
    /// SHA-256 hash.
    #[must_use]
    pub fn proves(&self, key: &str) -> bool {
        !self.only_renewed && self.key == key
    }
}

/// Number of days for which a recovery drill remains valid: one year, plus a few weeks in which to repeat it.
pub const REHEARSAL_DAYS: i64 = 400;
