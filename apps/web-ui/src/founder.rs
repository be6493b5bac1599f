//! The interface through which the web UI starts a new service. The implementation lives outside this crate.

use std::{fmt::Debug, path::PathBuf};

use agent::MemberKey;

pub trait Founder: Debug + Send + Sync {
    /// Starts a service on this machine with the key's owner as its first member, and blocks until the service
    /// responds. `address` is the `HOST:PORT` at which other members can reach this machine.
    ///
    /// # Errors
    /// Returns a user-facing message with the reason.
    fn found(&self, key: &MemberKey, address: &str) -> Result<FoundedService, String>;
}

#[derive(Debug, Clone)]
pub struct FoundedService {
    pub url: String,
    /// The service certificate, in PEM format.
    pub service_certificate: String,
    /// The directory that holds the service's files, from which the node can be restarted.
    pub directory: PathBuf,
}
