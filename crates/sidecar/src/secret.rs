//! A wrapper for released secret values, which are held only in memory.

use crypto::Zeroizing;

use crate::{Result, SidecarError};

/// A decrypted secret. It is zeroised on drop, and its `Debug` output is redacted.
#[derive(Clone, PartialEq, Eq, derive_more::Debug, derive_more::From)]
#[debug("Secret(…)")]
pub struct Secret(Zeroizing<Vec<u8>>);

impl Secret {
    /// Returns the secret's raw bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the secret as a string.
    ///
    /// # Errors
    /// Returns [`SidecarError::Answer`] if the secret is not valid UTF-8.
    pub fn as_text(&self) -> Result<&str> {
        std::str::from_utf8(&self.0)
            .map_err(|_| SidecarError::invalid_response("the decrypted value is not valid UTF-8"))
    }
}
