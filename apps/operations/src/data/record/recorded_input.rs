//! The exact version of an encrypted file, as the key record stores it.

use std::collections::BTreeSet;

use crypto::dataset::{GrantedFiles, InputVersion};
use protocol::JsonFields as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The version of the file that has a given label.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RecordedInput {
    pub(super) name: String,
    pub(super) number: u64,
    /// The fingerprints of the keys in the key file, which can be replaced while its record stays.
    pub(super) keys: BTreeSet<String>,
    pub(super) version: Value,
}

impl RecordedInput {
    pub(super) fn root(&self) -> Option<&str> {
        self.version.text("root")
    }

    pub(super) fn parse(&self) -> Option<InputVersion> {
        InputVersion::from_json(&self.version, &GrantedFiles::Any)
    }
}
