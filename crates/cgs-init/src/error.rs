//! The failures that end the VM.

use std::{io, path::PathBuf};

pub(crate) type Result<T = ()> = std::result::Result<T, InitError>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum InitError {
    /// A system call failed.
    #[error("failed to {action}: {why}")]
    System { action: String, why: io::Error },
    /// A file is missing or invalid.
    #[error("{file}: {why}")]
    File { file: PathBuf, why: String },
    /// The host did not attach a device.
    #[error("{name} did not appear within {seconds} seconds. Attach {hardware} to the VM")]
    MissingDevice { name: &'static str, hardware: &'static str, seconds: u64 },
    /// The processor did not provide an attestation report.
    #[error(
        "cannot obtain an attestation report from /dev/sev-guest: {why}. This image runs only in an SEV-SNP guest. \
         Start it with the QEMU command that cgs generated for it"
    )]
    NoReport { why: String },
    /// The VM was launched for another service or contract than the data disk specifies.
    #[error(
        "this VM's host data is {found}, but service_cert.pem and the contract {contract:?} require {expected}. Put \
         the certificate and contract for which you generated the launch command on the data disk"
    )]
    WrongHostData { contract: String, expected: String, found: String },
}

/// Adds the attempted action to the result of a system call.
pub(crate) trait During<T> {
    /// `action` completes the phrase "failed to".
    fn during(self, action: impl Into<String>) -> Result<T>;
}

impl<T, E: Into<io::Error>> During<T> for std::result::Result<T, E> {
    fn during(self, action: impl Into<String>) -> Result<T> {
        self.map_err(|why| InitError::System { action: action.into(), why: why.into() })
    }
}
