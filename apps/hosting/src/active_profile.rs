//! The profile on whose behalf an operation runs.

use client::{PinPolicy, Profiles};
use tasks::reporter::Reporter;

/// A selected profile, with the caller's choices for this operation.
#[derive(Debug, Clone)]
pub struct ActiveProfile<'a> {
    pub profiles: &'a Profiles,
    pub name: String,
    /// Whether the caller accepts that the service has lost transactions.
    pub pin: PinPolicy,
    pub reporter: &'a Reporter,
}
