//! The profile on whose behalf an operation runs.

use std::path::Path;

use client::{PinPolicy, Profiles};
use tasks::{members::share_key::ShareKeySource, reporter::Reporter};

/// A selected profile, with the caller's choices for this operation.
#[derive(Debug, Clone)]
pub struct ActiveProfile<'a> {
    pub profiles: &'a Profiles,
    pub name: String,
    /// Whether the caller accepts that the service has lost transactions.
    pub pin: PinPolicy,
    pub reporter: &'a Reporter,
}

impl ActiveProfile<'_> {
    /// Locates the profile's recovery key, or uses `file` instead.
    pub fn share_key<'a>(&'a self, file: Option<&'a Path>) -> ShareKeySource<'a> {
        ShareKeySource { profiles: self.profiles, profile: &self.name, file, passphrase: client::passphrase_for }
    }
}
