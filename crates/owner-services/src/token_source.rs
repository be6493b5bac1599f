//! The source of the ID tokens with which a clean room signs in to an owner's storage.

use crypto::Zeroizing;
use futures_util::future::BoxFuture;

use crate::Result;

/// Supplies an ID token for each sign-in.
pub trait IdTokenSource: Send + Sync {
    /// Returns an ID token that has not been used yet. Every call after the first asks the service, which checks
    /// consent and records the access, so call this only when a new session is needed.
    ///
    /// # Errors
    /// Returns an error with [`crate::Step::Token`] if the service refuses the token or is unavailable.
    fn id_token(&self) -> BoxFuture<'_, Result<Zeroizing<String>>>;
}
