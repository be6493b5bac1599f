use handler::{ApiError, InvalidRecord};
use ledger::LedgerError;
use protocol::custody::CustodyError;

pub type Result<T = (), E = GovernanceError> = std::result::Result<T, E>;

/// An error from applying an accepted proposal's effects, creating a service or reading a record.
///
/// Failed proposals record these messages in the ledger (see [`Self::recorded_text`]), so the messages must not contain
/// secrets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GovernanceError {
    /// A record is missing or invalid.
    #[error("invalid record in {table}: {why}")]
    Stored {
        table: &'static str,
        /// Description of what is wrong with the record.
        why: String,
    },
    /// The next service identity in the proposal does not match this service's identity. The message matches CCF's.
    #[error(
        "Service identity mismatch: the next service identity in the transition_service_to_open proposal does not match \
         the current service identity:\nNext:\n{next}\nCurrent:\n{current}"
    )]
    NextIdentity {
        /// The service certificate given in the proposal.
        next: String,
        /// The current service certificate.
        current: String,
    },
    /// The proposal to open a new service specifies a previous identity, but a new service has none.
    #[error("a new service is opened without a previous_service_identity: leave it out")]
    PreviousIdentity,
    /// The proposal to open a recovered service does not specify both the previous and the next identity. The message
    /// matches CCF's.
    #[error(
        "Recovery with service certificates requires both, a previous service identity written to the KV during recovery \
         genesis and a transition_service_to_open proposal that contains previous and next service certificates"
    )]
    BothIdentities,
    /// The previous identity in the proposal does not match the ledger being recovered. The message matches CCF's.
    #[error("Previous service identity does not match.\nActual:\n{earlier}\nIn proposal:\n{proposed}")]
    EarlierIdentity {
        /// The previous service certificate, as recorded in the ledger.
        earlier: String,
        /// The previous service certificate given in the proposal.
        proposed: String,
    },
    /// The operation is not allowed in the service's current status.
    #[error("the service is {status}: {why}")]
    Status {
        status: String,
        /// Explains which operation is not allowed in this status.
        why: &'static str,
    },
    /// The proposal requests an effect that this version of cgs does not support.
    #[error("{0} is not available in this version")]
    NotAvailable(&'static str),
    /// A token issuer's signing keys are invalid.
    #[error("the keys of issuer {issuer} cannot be set: {why}")]
    Jwks {
        issuer: String,
        /// Identifies the invalid field of the JWK set and describes the problem.
        why: String,
    },
    /// The requested certificate validity exceeds the maximum in the service configuration.
    #[error("a certificate of {of} may be valid for at most {most} days, not for {days}")]
    Validity {
        /// The certificate's subject: a node or the service.
        of: &'static str,
        /// Requested validity, in days.
        days: u32,
        /// Maximum allowed validity, in days.
        most: u64,
    },
    /// A certificate cannot be issued.
    #[error("Failed to make a certificate: {0}")]
    Certificate(String),
    /// Recovery shares cannot be issued.
    #[error("Failed to issue recovery shares: {0}")]
    Shares(String),
    // Ledgers record the next messages as the reasons of failed proposals, and audits compare them. Their wording is
    // therefore fixed.
    /// A strict service would remove a member without its vote, although the others are not a recovery quorum (D64).
    #[error(
        "a strict service cannot remove member m[{member}] without its vote, because the members who agree do not hold \
         enough recovery shares to decrypt the ledger today"
    )]
    RemovalWithoutQuorum { member: String },

    /// Two members of a strict service would have the same recovery key.
    #[error("member m[{member}] would have the same recovery key as another member, which a strict service refuses")]
    DuplicateRecoveryKey { member: String },

    /// On a strict service, one member could decrypt the ledger if it held the recovery keys that are unconfirmed.
    #[error(
        "member m[{member}] has not confirmed its recovery key, so one member might be able to decrypt the ledger alone \
         after this change. That member must first activate or acknowledge with its private recovery key available"
    )]
    UnconfirmedRecoveryKey { member: String },

    /// A bound service's threshold would stop following the majority without the members' vote (D91).
    #[error("only a majority of the voting members can set a fixed recovery threshold, so one of them must propose it")]
    ThresholdWithoutVote,

    /// A strict service would disable members-only governance.
    #[error("a strict service cannot disable members-only governance")]
    StrictMembersOnly,

    /// A constitution would let a bound service key, or something that it protects, reach another program (D80).
    #[error("the service key is bound to its program, so a proposal cannot {0}")]
    BoundKey(&'static str),
    /// The service would have no trusted node left.
    #[error("no trusted node would be left, and the service could not go on: its only node cannot be removed")]
    NoTrustedNode,
    /// The service cannot be recovered from its ledger.
    #[error("cannot recover the service: {0}")]
    Recovery(String),
    /// The settings for a new service are invalid or contradictory.
    #[error("cannot create the service: {0}")]
    Genesis(String),
}

impl GovernanceError {
    pub(crate) fn stored(table: &'static str, why: impl ToString) -> Self {
        let why = why.to_string();
        Self::Stored { table, why }
    }

    /// Returns the error message that a failed proposal records in the ledger. For every variant except `Stored`, this
    /// is the [`Display`](std::fmt::Display) output. These messages must never change, because an audit replays
    /// decisions and compares the resulting records.
    pub(crate) fn recorded_text(&self) -> String {
        match self {
            Self::Stored { table, why } => format!("{table} does not hold what it must: {why}"),
            other => other.to_string(),
        }
    }
}

impl From<GovernanceError> for ApiError {
    /// Converts to an internal server error. An invalid record is the service's fault, as is any other error that is
    /// not recorded as a proposal failure.
    fn from(error: GovernanceError) -> Self {
        Self::internal(error.to_string())
    }
}

impl From<InvalidRecord> for GovernanceError {
    fn from(InvalidRecord { table, why }: InvalidRecord) -> Self {
        Self::Stored { table, why }
    }
}

impl From<CustodyError> for GovernanceError {
    fn from(error: CustodyError) -> Self {
        Self::stored(protocol::tables::CUSTODY, error)
    }
}

impl From<LedgerError> for GovernanceError {
    fn from(error: LedgerError) -> Self {
        Self::Shares(error.to_string())
    }
}
