//! Changes of what a long-running program trusts, which another command has made.

use std::{fmt::Debug, time::Duration};

use crypto::Certificate;

use crate::{NodePolicy, pin::Pin};

/// An interval for [`TrustWatch::poll`] that is cheap enough for every request.
pub const TRUST_INTERVAL: Duration = Duration::from_millis(500);

/// The settings after a change.
#[derive(Debug)]
pub struct TrustChange {
    pub url: String,
    pub nodes: Option<NodePolicy>,
    pub pin: Option<Pin>,
    /// The service's certificate, if it has another key than before.
    pub new_certificate: Option<Certificate>,
    /// Whether the loss of transactions has been accepted.
    pub has_accepted_rollback: bool,
}

/// A source of such changes, such as a member's profile.
pub trait TrustWatch: Debug + Send + Sync {
    /// Reports each change once. The settings are read unless that was done within `interval`, and count as unchanged
    /// while they are unreadable.
    fn poll(&self, interval: Duration) -> Option<TrustChange>;
}
