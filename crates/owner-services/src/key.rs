//! The key services that can hold an owner's key-encryption key.

use serde::{Deserialize, Serialize};

/// An owner's key service, with the data key that it has wrapped.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum KeyService {}

impl KeyService {
    /// Returns the audience of the ID token that the key service accepts.
    #[must_use]
    pub fn audience(&self) -> String {
        match *self {}
    }
}
