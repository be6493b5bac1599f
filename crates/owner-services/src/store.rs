//! The kinds of storage that can hold an owner's encrypted files.

use serde::{Deserialize, Serialize};

/// An owner's storage.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Store {}

impl Store {
    /// Returns the audience of the ID token that the storage accepts, or `None` if it needs no sign-in.
    #[must_use]
    pub fn audience(&self) -> Option<String> {
        match *self {}
    }
}
