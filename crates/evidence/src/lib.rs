//! Obtains attestation evidence for this process.
//!
//! A [`Source`] provides evidence that binds a public key, and the recipient verifies that evidence with
//! [`attestation`]. Each source takes its environment, such as a kernel directory or an agent URL, as a parameter, so
//! everything except the hardware can be tested.
//!
//! | Source | Environment |
//! |---|---|
//! | [`GuestReports`] | An SEV-SNP guest. It uses [`KernelReports`] if possible, and otherwise [`GuestDevice`]. |
//! | [`KernelReports`] | An SEV-SNP guest whose kernel supports configfs-tsm. Requires real hardware. |
//! | [`SkrAgent`] | An Azure container with an attestation agent. |
//! | [`CvmAgent`] | An Azure confidential VM with an agent that reads the virtual TPM. |
//! | [`KataAgent`] | A Kata guest on SEV-SNP or Intel TDX, an Azure TDX VM or an AWS Nitro Enclave, whose guest components expose an evidence endpoint. |
//! | [`TdxKernel`] | An Intel TDX guest whose kernel supports configfs-tsm. Requires real hardware. |
//! | [`ConfidentialSpace`] | A container in Google Confidential Space, whose launcher provides tokens from Google's verifier. |
//! | [`TrustAuthority`] | An Intel TDX guest whose quote is appraised by Intel Trust Authority. |
//! | [`OperatorKey`] | A machine without a TEE, whose operator the parties trust. |
//! | [`Canned`] | A file with recorded evidence and the key pair that it binds. |
//!
//! Other types support these sources:
//!
//! - [`FirstOf`] uses the first reachable source from a list.
//! - [`Certificates`] finds a CPU's certificate chain in a directory or on AMD's or Azure's servers, and [`Certified`]
//!   uses it to replace outdated chains.
//! - [`AzureContainer`] reads the endorsement and certificates that Azure gives to a confidential container.
//! - [`IntelService`] provides the collateral for TDX quotes.
//! - [`NvidiaTool`] adds GPU reports, with reference values from [`NvidiaReferences`].
//!
//! [`DerivedKeys`] provides keys for sealing data, so that only the same guest on the same CPU can read it.
//! [`GuestDevice`] obtains these keys from the CPU.
//!
//! # Invariants
//!
//! - Only `device` and `tsm` need TEE hardware, and neither has been run on real hardware.
//! - The host's certificate table is requested from the device only before the process holds a key, because the `sev`
//!   crate parses it without bounds checks.

#![warn(missing_docs)]

mod agents;
mod azure_container;
mod canned;
mod certificates;
mod confidential_space;
mod derived_key;
mod device;
mod documents;
mod gpu;
mod guest;
mod http;
mod intel;
mod table;
mod trust_authority;
mod trusted_host;
mod tsm;

use std::{io, path::PathBuf, pin::Pin, time::Duration};

use attestation::{ParsedEvidence, Rejection};

pub use agents::{CvmAgent, KataAgent, SkrAgent};
pub use azure_container::AzureContainer;
pub use canned::{Canned, Certified};
pub use certificates::{Certificates, Online, Server, chain_url, chip_url};
pub use confidential_space::ConfidentialSpace;
pub use derived_key::{DerivedKeys, KeyInputs};
pub use device::GuestDevice;
pub use gpu::{NvidiaReferences, NvidiaTool};
pub use guest::GuestReports;
pub use http::Http;
pub use intel::{IntelService, Quotes, TdxKernel};
pub use table::extended_report;
pub use trust_authority::TrustAuthority;
pub use trusted_host::OperatorKey;
pub use tsm::KernelReports;

/// The result type for this crate's fallible operations.
pub type Result<T, E = EvidenceError> = std::result::Result<T, E>;

/// The future returned by [`Source::evidence`].
pub type Obtaining<'a> = Pin<Box<dyn Future<Output = Result<Box<dyn ParsedEvidence>>> + Send + 'a>>;

/// A source of attestation evidence.
pub trait Source: Send + Sync {
    /// Obtains evidence that binds a PEM-encoded public key and, if freshness is required, the verifier's nonce (D28).
    /// The returned evidence has not been verified.
    ///
    /// # Errors
    /// Returns an [`EvidenceError`] that explains how to fix the problem, such as [`EvidenceError::NoNonce`] if the
    /// source cannot bind a nonce.
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a>;
}

/// Delay before the first retry of a failed request to an evidence or certificate server, unless the server sends
/// `retry-after`. CCF uses the same delay.
const RETRY_PAUSE: Duration = Duration::from_secs(3);

/// Maximum delay before retrying a request to a certificate server. If a server asks for a longer delay, the next
/// server is tried instead.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);

/// An error that occurred while obtaining evidence. Each message identifies the component to check.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EvidenceError {
    /// A file or directory cannot be accessed.
    #[error("{}: {source}", path.display())]
    File {
        /// The path that could not be accessed.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The kernel returned something other than a report from the expected type of CPU.
    #[error("{}: {found}. This machine must be an SEV-SNP or Intel TDX guest", path.display())]
    Kernel {
        /// The configfs-tsm directory for the report request.
        path: PathBuf,
        /// The unexpected content.
        found: String,
    },
    /// A connection or request failed.
    #[error("{url} is unreachable: {why}")]
    Unreachable {
        /// The requested URL.
        url: String,
        /// Why the request failed.
        why: String,
    },
    /// A request timed out.
    #[error("{url}: no complete response within {0:?}", limit)]
    Slow {
        /// The requested URL.
        url: String,
        /// The timeout that was exceeded.
        limit: Duration,
    },
    /// A server responded with an error status.
    #[error(
        "{url} responded with status {status}{}{}{said}",
        hint(*status, *retry_after),
        if said.is_empty() { "" } else { ": " }
    )]
    Refused {
        /// The requested URL.
        url: String,
        /// The HTTP status.
        status: u16,
        /// The beginning of the response body, escaped.
        said: String,
        /// The delay from the `retry-after` header, if present.
        retry_after: Option<Duration>,
    },
    /// A response exceeds the size limit.
    #[error("the response from {url} is larger than {limit} bytes")]
    TooLarge {
        /// The requested URL.
        url: String,
        /// The size limit, in bytes.
        limit: usize,
    },
    /// A file or response is malformed.
    #[error("{place}: {why}")]
    Malformed {
        /// The file path or URL that the data came from.
        place: String,
        /// What is wrong with the data.
        why: String,
    },
    /// The report lacks the information needed to request the CPU's certificate chain.
    #[error("cannot request the processor certificates: {0}")]
    Unnamed(&'static str),
    /// The CPU's certificate chain was not found.
    #[error("no certificates were found for the processor: {0}")]
    NotFound(String),
    /// The evidence failed verification.
    #[error("the evidence from {place} failed verification: {source}")]
    NotProven {
        /// Where the evidence came from.
        place: String,
        /// The failed check.
        source: Rejection,
    },
    /// All sources failed.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Several(Vec<EvidenceError>),
    /// The source cannot bind a nonce.
    #[error("the contract's policy requires a nonce, but {place} cannot include a nonce in its evidence: {why}")]
    NoNonce {
        /// The URL or path of the evidence source.
        place: String,
        /// Why the source cannot bind a nonce.
        why: &'static str,
    },
    /// No source provided the CPU's certificate chain.
    #[error("cannot obtain the processor's certificate chain: {why}. To use another certificate server, set {setting}")]
    NoChain {
        /// Why each source failed.
        why: Box<EvidenceError>,
        /// The setting or flag that lists the certificate servers.
        setting: &'static str,
    },
    /// The SEV-SNP guest device cannot be opened.
    #[error("{}", device_problem(.0))]
    Device(io::Error),
    /// The CPU failed to produce a report.
    #[error("failed to obtain an attestation report from the processor (/dev/sev-guest): {why}")]
    Report {
        /// The error reported by the device or firmware.
        why: String,
    },
    /// The CPU failed to derive a key.
    #[error("failed to derive a key for this guest from the processor (/dev/sev-guest): {why}")]
    DerivedKey {
        /// The error reported by the device or firmware.
        why: String,
    },
    /// Recorded evidence was requested for a key other than the key that it binds.
    #[error("the evidence in {} is only valid for the key stored in that file. Use that key", path.display())]
    OtherKey {
        /// The file that contains the recorded evidence.
        path: PathBuf,
    },
}

impl EvidenceError {
    /// Returns a function that converts an I/O error for `path` into an `EvidenceError`.
    fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { path, source }
    }

    /// Combines the errors from several sources.
    fn all(mut failures: Vec<Self>) -> Self {
        if failures.len() == 1 { failures.remove(0) } else { Self::Several(failures) }
    }

    /// Returns the delay before the next retry, or `None` if retrying cannot help or the server asks for too long a
    /// delay. For temporary error statuses, the delay doubles with each of the `earlier` failures.
    fn retry_delay(&self, earlier: u32) -> Option<Duration> {
        match self {
            Self::Unreachable { .. } | Self::Slow { .. } => Some(RETRY_PAUSE),
            // Azure's metadata service responds with 410 while it is being updated (`instance-metadata-service.md`,
            // "Errors and debugging").
            Self::Refused { status: 408 | 410 | 429 | 500..=599, retry_after, .. } => {
                let growing = RETRY_PAUSE.saturating_mul(2_u32.saturating_pow(earlier)).min(MAX_RETRY_PAUSE);
                Some(retry_after.unwrap_or(growing)).filter(|pause| *pause <= MAX_RETRY_PAUSE)
            }
            _ => None,
        }
    }

    fn malformed(place: impl Into<String>, why: impl ToString) -> Self {
        Self::Malformed { place: place.into(), why: why.to_string() }
    }
}

/// Describes a failure to open the SEV-SNP guest device, and how to fix it.
fn device_problem(why: &io::Error) -> String {
    match why.kind() {
        io::ErrorKind::NotFound => {
            "/dev/sev-guest does not exist. In an SEV-SNP guest, load the driver with `modprobe \
             sev-guest`. In a container, also make the device available to the container"
                .into()
        }
        io::ErrorKind::PermissionDenied => format!(
            "cannot open /dev/sev-guest: {why}. Run as root, or give this user read access to the device, for example \
             with the udev rule `KERNEL==\"sev-guest\", GROUP=\"cgs\", MODE=\"0640\"`"
        ),
        _ => format!("cannot open /dev/sev-guest: {why}"),
    }
}

/// Returns a rate-limiting hint for status 429, and an empty string for other statuses.
fn hint(status: u16, retry_after: Option<Duration>) -> String {
    match (status, retry_after) {
        (429, Some(pause)) => format!(" (too many requests; try again in {pause:?})"),
        (429, None) => " (too many requests; try again later)".into(),
        _ => String::new(),
    }
}

/// An evidence source that tries several sources in order and uses the first that is reachable.
pub struct FirstOf(Vec<Box<dyn Source>>);

impl FirstOf {
    /// Creates a source that tries `sources` in the given order.
    pub fn new(sources: Vec<Box<dyn Source>>) -> Self {
        Self(sources)
    }
}

impl Source for FirstOf {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        Box::pin(async move {
            let mut failures = Vec::new();
            for source in &self.0 {
                match source.evidence(public_key_pem, nonce).await {
                    Err(why @ EvidenceError::Unreachable { .. }) => failures.push(why),
                    settled => return settled,
                }
            }
            Err(EvidenceError::all(failures))
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::*;

    #[test]
    fn retry_delay_backs_off_exponentially_when_rate_limited() {
        let refused = |status, retry_after: Option<u64>| EvidenceError::Refused {
            url: String::new(),
            status,
            said: String::new(),
            retry_after: retry_after.map(Duration::from_secs),
        };
        let seconds = |why: &EvidenceError, earlier| why.retry_delay(earlier).map(|pause| pause.as_secs());
        let pauses: Vec<_> = (0..7).filter_map(|earlier| seconds(&refused(429, None), earlier)).collect();
        assert_eq!(pauses, [3, 6, 12, 24, 48, 60, 60]);
        assert_eq!(seconds(&refused(503, Some(20)), 0), Some(20), "as the server asks");
        assert_eq!(seconds(&refused(429, Some(61)), 0), None, "another server is asked");
        assert_eq!(seconds(&refused(404, None), 0), None);
        assert_eq!(seconds(&refused(410, None), 0), Some(3), "the metadata service of Azure is updated");
        let silent = EvidenceError::Unreachable { url: String::new(), why: String::new() };
        assert_eq!(seconds(&silent, 5), Some(3));
    }
}
