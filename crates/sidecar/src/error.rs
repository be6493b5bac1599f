use connection::ClientError;
use crypto::CryptoError;
use evidence::EvidenceError;
use owner_services::OwnerError;

/// The service's OData error code while it waits for members to confirm a restart.
const RESUMING: &str = "ServiceResuming";
/// The service's OData error code for evidence that fails verification or satisfies no policy.
const EVIDENCE_REFUSED: &str = "VerifySnpAttestationFailed";

/// The result type of all sidecar operations.
pub type Result<T, E = SidecarError> = std::result::Result<T, E>;

/// An error from a sidecar operation. Messages identify the offending value and the next step, and never contain a
/// secret.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SidecarError {
    /// A request to the service failed. The message distinguishes rejected evidence, a history that does not match the
    /// pinned receipt, and an unreachable service.
    #[error("{}", service_error_message(.0))]
    Service(#[from] ClientError),
    /// The attestation evidence could not be obtained.
    #[error("attestation evidence is required but could not be obtained: {0}")]
    Evidence(#[from] EvidenceError),
    /// The request is invalid and was not sent.
    #[error("{message}")]
    Input {
        /// The error code, in the same style as the service's error responses.
        code: &'static str,
        /// A message that identifies the invalid value and how to fix it.
        message: String,
    },
    /// The service certificate could not be discovered.
    #[error(
        "could not verify the service certificate, because the evidence from {url} was rejected: {why}. Check the \
         discovery settings against the values published by the service operator."
    )]
    Discovery {
        /// URL of the discovery endpoint.
        url: String,
        /// A description of the check that failed.
        why: String,
    },
    /// The local identity provider returned no token.
    #[error(
        "failed to get a token from {url}: {why}. Check that LOCAL_IDP_ENDPOINT points to an endpoint that returns \
         {{\"accessToken\": …}}."
    )]
    Token {
        /// URL of the identity provider.
        url: String,
        /// The cause of the failure.
        why: String,
    },
    /// The service's response is malformed or cannot be decrypted.
    #[error(
        "invalid response from the service: {0}. The response may have been encrypted with a key other than this \
         clean room's."
    )]
    Answer(String),
    /// The clean room's key is invalid.
    #[error("clean room key error: {0}")]
    Key(#[from] CryptoError),
    /// An encrypted file could not be fetched.
    #[error(
        "failed to download {file}: {why}. Check that --data-url is the correct storage address and that the storage \
         token has the required permissions"
    )]
    Storage {
        /// The file's name.
        file: String,
        /// The cause of the failure.
        why: String,
    },
    /// A data owner's own key service or storage failed.
    #[error("cannot read the data of {owner}: {source}")]
    #[non_exhaustive]
    Owner {
        /// The owner's name, or its ID if it has no name.
        owner: String,
        /// The failed step, its cause and the fix.
        source: OwnerError,
    },
}

/// Formats a client error for a clean room. The client's default advice does not apply, because a clean room has no
/// profile and cannot run `cgs login`.
fn service_error_message(error: &ClientError) -> String {
    match error {
        ClientError::Refused { code, .. } if code == EVIDENCE_REFUSED => {
            format!("the service rejected this clean room's evidence: {error}")
        }
        ClientError::Refused { code, message, .. } if code == RESUMING => {
            format!("the service is not ready yet: {message}")
        }
        ClientError::Forked { fork } => format!(
            "the service's history does not match the pinned receipt: {fork}. The service was rolled back or forked, \
             so no requests will be sent to it. If it was deliberately restored and all members agree, restart \
             without the pinned receipt, or accept the rollback in the profile of the clean room's host."
        ),
        ClientError::Unreachable { url, why } => format!(
            "the service at {url} is unreachable: {why}. Check that the node is running and that the address is \
             correct."
        ),
        ClientError::OutcomeUnknown { url, request, why, .. } => format!(
            "{url} did not respond to {request}: {why}. The outcome is unknown, so the request may have taken \
             effect. If you repeat the same request within ten minutes, it is counted only once."
        ),
        ClientError::Recovering { url, status } => format!(
            "{url} reports that the service is being recovered ({status}). Requests will resume once the members \
             have reopened the service."
        ),
        ClientError::ServiceChanged { url, why } => format!(
            "{url} could not be verified as the expected service: {why}. The connection may have been intercepted, \
             this may be a different service, or the service may have a new certificate after a recovery. If that \
             persists, restart with the current certificate or anchor, obtained from a member over a trusted channel."
        ),
        ClientError::NotProven { url, why } => format!(
            "the node at {url} failed attestation: {why}. Nothing was sent to the node. Check that the node policy \
             (--expect-host-data, --expect-measurement) matches the nodes that the members have admitted."
        ),
        other => other.to_string(),
    }
}

impl SidecarError {
    pub(crate) fn input(code: &'static str, message: impl Into<String>) -> Self {
        Self::Input { code, message: message.into() }
    }

    /// Returns whether the service refused the request with the given error code.
    pub(crate) fn has_code(&self, code: &str) -> bool {
        matches!(self, Self::Service(why) if why.code() == Some(code))
    }

    /// Returns whether the service rejected the evidence, because it failed verification or satisfied no policy.
    pub(crate) fn rejects_evidence(&self) -> bool {
        self.has_code(EVIDENCE_REFUSED)
    }

    /// Returns whether a retry could succeed without any configuration change, for example because another component is
    /// still starting.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Evidence(_)
            | Self::Service(
                ClientError::Unreachable { .. }
                | ClientError::OutcomeUnknown { .. }
                | ClientError::NotYet { .. }
                | ClientError::Recovering { .. },
            ) => true,
            Self::Service(ClientError::Refused { status, .. }) => *status >= 500,
            _ => false,
        }
    }

    /// Returns whether the service requires evidence that binds a new nonce.
    pub(crate) fn needs_nonce(&self) -> bool {
        matches!(self, Self::Service(why) if matches!(why.code(), Some("NonceMissing" | "NonceUnknown")))
    }

    pub(crate) fn invalid_response(why: impl std::fmt::Display) -> Self {
        Self::Answer(why.to_string())
    }
}
