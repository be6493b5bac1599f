use handler::ApiError;
use ledger::LedgerError;

/// Result of an operation on the records of governance.
pub type Result<T = (), E = GovernanceError> = std::result::Result<T, E>;

/// Failure of an accepted proposal's effects, of creating a service, or of reading a record.
///
/// Failed proposals record these texts (see [`Self::recorded_text`]), so they must not contain secrets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GovernanceError {
    /// A record is missing or invalid.
    #[error("invalid record in {table}: {why}")]
    Stored {
        /// The table.
        table: &'static str,
        /// The defect.
        why: String,
    },
    /// The identity in the proposal is not that of this service (CCF's text).
    #[error(
        "Service identity mismatch: the next service identity in the transition_service_to_open proposal does not match \
         the current service identity:\nNext:\n{next}\nCurrent:\n{current}"
    )]
    NextIdentity {
        /// The certificate in the proposal.
        next: String,
        /// The certificate of the service.
        current: String,
    },
    /// A new service has no previous identity.
    #[error("a new service is opened without a previous_service_identity: leave it out")]
    PreviousIdentity,
    /// The opening of a recovered service names only one identity (CCF's text).
    #[error(
        "Recovery with service certificates requires both, a previous service identity written to the KV during recovery \
         genesis and a transition_service_to_open proposal that contains previous and next service certificates"
    )]
    BothIdentities,
    /// The identity in the proposal is not that of the ledger being recovered (CCF's text).
    #[error("Previous service identity does not match.\nActual:\n{earlier}\nIn proposal:\n{proposed}")]
    EarlierIdentity {
        /// The certificate of the earlier service.
        earlier: String,
        /// The certificate in the proposal.
        proposed: String,
    },
    /// The operation is not allowed in the service's current status.
    #[error("the service is {status}: {why}")]
    Status {
        /// The service's status.
        status: String,
        /// The refused operation.
        why: &'static str,
    },
    /// An effect that this version does not support.
    #[error("{0} is not available in this version")]
    NotAvailable(&'static str),
    /// Invalid signing keys of a token issuer.
    #[error("the keys of issuer {issuer} cannot be set: {why}")]
    Jwks {
        /// The issuer.
        issuer: String,
        /// The invalid member of the JWK set, and its defect.
        why: String,
    },
    /// The requested validity of a certificate exceeds the service's configuration.
    #[error("a certificate of {of} may be valid for at most {most} days, not for {days}")]
    Validity {
        /// The certificate's subject: a node or the service.
        of: &'static str,
        /// Requested days.
        days: u32,
        /// Maximum number of days.
        most: u64,
    },
    /// A certificate cannot be issued.
    #[error("Failed to make a certificate: {0}")]
    Certificate(String),
    /// Recovery shares cannot be issued.
    #[error("Failed to issue recovery shares: {0}")]
    Shares(String),
    /// The service would have no trusted node left.
    #[error("no trusted node would be left, and the service could not go on: its only node cannot be removed")]
    NoTrustedNode,
    /// The service cannot be recovered from its ledger.
    #[error("cannot recover the service: {0}")]
    Recovery(String),
    /// Invalid or contradictory settings of a new service.
    #[error("cannot create the service: {0}")]
    Genesis(String),
}

impl GovernanceError {
    /// An error about a record of `table`.
    pub(crate) fn stored(table: &'static str, why: impl ToString) -> Self {
        let why = why.to_string();
        Self::Stored { table, why }
    }

    /// Returns the text that a failed proposal records. An audit recomputes decisions and compares the records, so
    /// these texts, which are those of [`Display`](std::fmt::Display) for all other variants, must never change.
    pub(crate) fn recorded_text(&self) -> String {
        match self {
            Self::Stored { table, why } => format!("{table} does not hold what it must: {why}"),
            other => other.to_string(),
        }
    }
}

impl From<GovernanceError> for ApiError {
    /// An invalid record is a fault of the service, and so is every other error that is not recorded as the failure of
    /// a proposal.
    fn from(error: GovernanceError) -> Self {
        Self::internal(error.to_string())
    }
}

impl From<LedgerError> for GovernanceError {
    fn from(error: LedgerError) -> Self {
        Self::Shares(error.to_string())
    }
}
