//! The interface to a program that starts services. The pages do not contain one.

use std::{fmt::Debug, path::PathBuf};

use agent::MemberKey;

/// Starts a service for the member who founds it.
pub trait Founder: Debug + Send + Sync {
    /// Starts a service on this machine, with the owner of the key as its first member, and returns once it answers. Blocks. `address`
    /// is `HOST:PORT`, at which the other members reach the machine.
    ///
    /// # Errors
    /// A sentence about the reason.
    fn found(&self, key: &MemberKey, address: &str) -> Result<Founded, String>;
}

/// A service that was started.
#[derive(Debug, Clone)]
pub struct Founded {
    /// Its address.
    pub url: String,
    /// Its certificate, PEM.
    pub service_certificate: String,
    /// Directory with its files, in which the node starts again.
    pub directory: PathBuf,
}
