//! A wrapper for released secret values, which are held only in memory.

use std::fmt;

use crypto::Zeroizing;

use crate::{Result, SidecarError};

/// A decrypted secret. It is zeroised on drop, and its `Debug` output is redacted.
#[derive(Clone, PartialEq, Eq)]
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

impl From<Zeroizing<Vec<u8>>> for Secret {
    fn from(bytes: Zeroizing<Vec<u8>>) -> Self {
        Self(bytes)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}
