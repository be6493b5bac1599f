//! Starts a new service for a founding member.

mod subprocess;

use std::path::PathBuf;

pub use subprocess::Founder;

#[derive(Debug, Clone)]
pub struct FoundedService {
    pub url: String,
    /// The service certificate, in PEM format.
    pub service_certificate: String,
    /// The directory that holds the service's files, from which the node can be restarted.
    pub directory: PathBuf,
}
