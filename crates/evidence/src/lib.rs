//! Obtains attestation evidence for this process.
//!
//! A [`Source`] provides evidence that binds a public key; its recipient verifies it with [`attestation`]. The
//! environment of a source (a directory of the kernel, the URL of an agent) is passed in, so everything but the
//! hardware is tested.
//!
//! | source | where |
//! |---|---|
//! | [`KernelReports`] | a guest of SEV-SNP whose kernel has configfs-tsm; the only one that needs hardware |
//! | [`SkrAgent`] | a container on Azure with an attestation agent |
//! | [`CvmAgent`] | a confidential virtual machine on Azure, with an agent that reads the virtual TPM |
//! | [`KataAgent`] | a Kata guest on SEV-SNP or Intel TDX, a virtual machine of Azure on TDX, or an AWS Nitro Enclave, whose guest components have an evidence endpoint |
//! | [`TdxKernel`] | a guest of Intel TDX whose kernel has configfs-tsm |
//! | [`ConfidentialSpace`] | a container in Google Confidential Space, whose launcher has tokens of its verifier |
//! | [`TrustAuthority`] | a guest of Intel TDX that has Intel Trust Authority appraise its quote |
//! | [`Canned`] | a file with recorded evidence and the key pair that it binds |
//!
//! [`FirstOf`] uses the first of several sources that can be reached. [`Certificates`] finds the certificate chain of a
//! processor in a directory, or at servers of AMD or Azure; [`Certified`] uses it to replace outdated chains.
//! [`IntelService`] has the collateral of TDX quotes. [`NvidiaTool`] adds reports of GPUs, with the reference values of
//! [`NvidiaReferences`].
//!
//! [`DerivedKeys`] seal data that only the same guest on the same processor may read; [`GuestDevice`] asks the processor for them.

#![warn(missing_docs)]

mod agents;
mod canned;
mod certificates;
mod confidential_space;
mod derived_key;
mod documents;
mod gpu;
mod http;
mod intel;
mod table;
mod trust_authority;
mod tsm;

use std::{io, path::PathBuf, pin::Pin, time::Duration};

use attestation::{Document, ParsedEvidence, Rejection};

pub use agents::{CvmAgent, KataAgent, SkrAgent};
pub use canned::{Canned, Certified};
pub use certificates::{Certificates, Online, Server, chain_url, chip_url};
pub use confidential_space::ConfidentialSpace;
pub use derived_key::{DerivedKeys, GuestDevice, KeyInputs};
pub use gpu::{NvidiaReferences, NvidiaTool};
pub use http::Http;
pub use intel::{IntelService, Quotes, TdxKernel};
pub use table::extended_report;
pub use trust_authority::TrustAuthority;
pub use tsm::KernelReports;

/// The result type of this crate.
pub type Result<T, E = EvidenceError> = std::result::Result<T, E>;

/// The future of a request for evidence.
pub type Obtaining<'a> = Pin<Box<dyn Future<Output = Result<Document>> + Send + 'a>>;

/// The future of a request for evidence of any kind.
pub type ObtainingAny<'a> = Pin<Box<dyn Future<Output = Result<Box<dyn ParsedEvidence>>> + Send + 'a>>;

/// A source of attestation evidence.
pub trait Source: Send + Sync {
    /// Obtains evidence that binds a public key, given as the bytes of its PEM, and the verifier's nonce, if freshness
    /// is required (D28). The evidence is not verified.
    ///
    /// # Errors
    /// [`EvidenceError`], which says what to do; [`EvidenceError::NoNonce`] if the source cannot bind a nonce.
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a>;

    /// As [`Self::evidence`], for all kinds of evidence. Programs match on the variants of [`Document`], so kinds that were
    /// added later have none, and sources of them implement this method.
    ///
    /// # Errors
    /// As [`Self::evidence`].
    fn any_evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> ObtainingAny<'a> {
        Box::pin(async move { Ok(self.evidence(public_key_pem, nonce).await?.into_evidence()) })
    }
}

/// Pause before the first retry, unless the server sends `retry-after` (as in CCF).
const RETRY_PAUSE: Duration = Duration::from_secs(3);

/// Longest pause. If a server asks for more, the next one is used.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);

/// An error in obtaining evidence. Each message names the part to check.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EvidenceError {
    /// A file or directory cannot be accessed.
    #[error("{}: {source}", path.display())]
    File {
        /// The file or directory.
        path: PathBuf,
        /// The error of the file system.
        source: io::Error,
    },
    /// The kernel returned something other than a report of the expected processor.
    #[error("{}: {found}. This machine must be an SEV-SNP or Intel TDX guest", path.display())]
    Kernel {
        /// The directory of the request.
        path: PathBuf,
        /// The unexpected content.
        found: String,
    },
    /// A connection or request failed.
    #[error("{url} is unreachable: {why}")]
    Unreachable {
        /// The URL.
        url: String,
        /// The cause.
        why: String,
    },
    /// A request timed out.
    #[error("{url}: no complete response within {0:?}", limit)]
    Slow {
        /// The URL.
        url: String,
        /// The timeout.
        limit: Duration,
    },
    /// A server responded with an error status.
    #[error(
        "{url} responded with status {status}{}{}{said}",
        hint(*status, *retry_after),
        if said.is_empty() { "" } else { ": " }
    )]
    Refused {
        /// The URL.
        url: String,
        /// The HTTP status.
        status: u16,
        /// The beginning of the response body, escaped.
        said: String,
        /// The value of `retry-after`.
        retry_after: Option<Duration>,
    },
    /// A response exceeds the size limit.
    #[error("the response from {url} is larger than {limit} bytes")]
    TooLarge {
        /// The URL.
        url: String,
        /// The limit.
        limit: usize,
    },
    /// A file or response is malformed.
    #[error("{place}: {why}")]
    Malformed {
        /// The file or URL.
        place: String,
        /// The reason.
        why: String,
    },
    /// The report does not identify the processor's certificate chain.
    #[error("cannot request the processor certificates: {0}")]
    Unnamed(&'static str),
    /// The certificate chain of the processor was not found.
    #[error("no certificates were found for the processor: {0}")]
    NotFound(String),
    /// The evidence failed verification.
    #[error("the evidence from {place} failed verification: {source}")]
    NotProven {
        /// The source of the evidence.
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
        /// The source.
        place: String,
        /// The reason.
        why: &'static str,
    },
    /// The processor derives no key.
    #[error("failed to derive a key for this guest from the processor (/dev/sev-guest): {why}")]
    DerivedKey {
        /// The error of the device or firmware.
        why: String,
    },
    /// The evidence has no variant of [`Document`].
    #[error("evidence from {0} cannot be returned as a Document. Use Source::any_evidence")]
    NoDocument(&'static str),
    /// Recorded evidence binds its own key only.
    #[error("the evidence in {} is only valid for the key stored in that file. Use that key", path.display())]
    OtherKey {
        /// The file.
        path: PathBuf,
    },
}

impl EvidenceError {
    /// Creates the error for a file that cannot be accessed.
    fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { path, source }
    }

    /// Combines the errors of several sources.
    fn all(mut failures: Vec<Self>) -> Self {
        match (failures.pop(), failures.is_empty()) {
            (Some(only), true) => only,
            (last, _) => {
                failures.extend(last);
                Self::Several(failures)
            }
        }
    }

    /// Returns the pause before a retry; `None` if a retry is useless, or the server asks for too long a pause. A server that
    /// refuses requests for now is given twice as much time after each of the `earlier` refusals.
    fn pause(&self, earlier: u32) -> Option<Duration> {
        match self {
            Self::Unreachable { .. } | Self::Slow { .. } => Some(RETRY_PAUSE),
            // Azure's metadata service answers 410 while it is updated (`instance-metadata-service.md`, errors and debugging).
            Self::Refused {
                status: 408 | 410 | 429 | 500..=599,
                retry_after,
                ..
            } => {
                let growing = RETRY_PAUSE
                    .saturating_mul(2_u32.saturating_pow(earlier))
                    .min(MAX_RETRY_PAUSE);
                Some(retry_after.unwrap_or(growing)).filter(|pause| *pause <= MAX_RETRY_PAUSE)
            }
            _ => None,
        }
    }

    /// Creates the error for a malformed file or response.
    fn malformed(place: impl Into<String>, why: impl ToString) -> Self {
        Self::Malformed {
            place: place.into(),
            why: why.to_string(),
        }
    }
}

/// Explains status 429.
fn hint(status: u16, retry_after: Option<Duration>) -> String {
    match (status, retry_after) {
        (429, Some(pause)) => format!(" (too many requests; try again in {pause:?})"),
        (429, None) => " (too many requests; try again later)".into(),
        _ => String::new(),
    }
}

/// Several possible sources. The first that can be reached is used.
pub struct FirstOf(Vec<Box<dyn Source>>);

impl FirstOf {
    /// Combines sources, in the order of their use.
    #[must_use]
    pub fn new(sources: Vec<Box<dyn Source>>) -> Self {
        Self(sources)
    }

    /// Asks the sources in their order until one can be reached.
    async fn first<'a, T, F>(&'a self, ask: impl Fn(&'a dyn Source) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut failures = Vec::new();
        for source in &self.0 {
            match ask(&**source).await {
                Err(why @ EvidenceError::Unreachable { .. }) => failures.push(why),
                settled => return settled,
            }
        }
        Err(EvidenceError::all(failures))
    }
}

impl Source for FirstOf {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        Box::pin(self.first(move |source| source.evidence(public_key_pem, nonce)))
    }

    fn any_evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> ObtainingAny<'a> {
        Box::pin(self.first(move |source| source.any_evidence(public_key_pem, nonce)))
    }
}

#[cfg(test)]
mod tests {
    use crate::*;

    #[test]
    fn a_server_that_limits_its_clients_is_given_more_time_after_each_refusal() {
        let refused = |status, retry_after: Option<u64>| EvidenceError::Refused {
            url: String::new(),
            status,
            said: String::new(),
            retry_after: retry_after.map(Duration::from_secs),
        };
        let seconds = |why: &EvidenceError, earlier| why.pause(earlier).map(|pause| pause.as_secs());
        let pauses: Vec<_> = (0..7)
            .filter_map(|earlier| seconds(&refused(429, None), earlier))
            .collect();
        assert_eq!(pauses, [3, 6, 12, 24, 48, 60, 60]);
        assert_eq!(seconds(&refused(503, Some(20)), 0), Some(20), "as the server asks");
        assert_eq!(seconds(&refused(429, Some(61)), 0), None, "another server is asked");
        assert_eq!(seconds(&refused(404, None), 0), None);
        assert_eq!(
            seconds(&refused(410, None), 0),
            Some(3),
            "the metadata service of Azure is updated"
        );
        let silent = EvidenceError::Unreachable {
            url: String::new(),
            why: String::new(),
        };
        assert_eq!(seconds(&silent, 5), Some(3));
    }
}
