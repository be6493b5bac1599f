//! Client errors. Each message states the offending value and what to do next.

mod reference;

use std::path::{Path, PathBuf};

use crypto::{CryptoError, ExposedKey, KeyFileError};
use http::Method;
use kv::TxId;
use ledger::receipt::ReceiptError;
use protocol::exit::Exit;
use signer::SignerError;

use crate::{Hint, finding::Refusal};

pub use reference::{RefusalCause, plain_reason, script_trace};

/// Error code that the service returns when it does not know whether a write was committed.
const OUTCOME_UNKNOWN_CODE: &str = "TransactionReplicationFailed";

/// The result type for all client calls.
pub type Result<T, E = ClientError> = std::result::Result<T, E>;

/// An error from a client call. Messages state the offending value and what to do next, and never contain key material.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The service URL is malformed.
    #[error("invalid service URL {url:?}: {why}. Use the form https://HOST:PORT.")]
    Url {
        /// The URL as it was supplied.
        url: String,
        /// Why the URL is invalid.
        why: String,
    },
    /// No node received the request, or a read-only request got no response. The request is safe to retry.
    #[error("{url} is unreachable: {why}. {}.", Hint::CheckNode)]
    Unreachable {
        /// The service URL.
        url: String,
        /// The underlying network or TLS error.
        why: String,
    },
    /// A write was sent but no response arrived, so the service may have executed it.
    #[error(
        "{url} did not respond to {request}: {why}. The outcome is unknown, so the request may have taken effect. {}.",
 Hint::CheckOutcome { request: request.clone() }
    )]
    OutcomeUnknown {
        /// The service URL.
        url: String,
        /// The request's method and path.
        request: String,
        /// The underlying network or TLS error.
        why: String,
    },
    /// The members are recovering the service, which has a new identity and is not open yet.
    #[error(
        "{url} reports that the service is being recovered ({status}). The service cannot handle this request until \
         it reopens. {}.",
        Hint::JoinRecovery
    )]
    Recovering {
        /// The service URL.
        url: String,
        /// The service status: `Recovering` or `WaitingForRecoveryShares`.
        status: protocol::api::ServiceStatus,
    },
    /// The TLS certificate was not issued by the pinned service.
    #[error(
        "{url} could not be verified as the pinned service: {why}. This can happen if the connection is intercepted, \
         if the address belongs to a different service, or if the service has a new identity after a recovery. {}.",
        Hint::GetCertificate
    )]
    ServiceChanged {
        /// The service URL.
        url: String,
        /// How the presented certificate differs from what was expected.
        why: String,
    },
    /// The original service is still running, so recovering a copy would create a second service.
    #[error(
        "the original service is still running at {url} with a majority of its nodes. Recovering a copy would create \
         a second service, so nothing was signed and no recovery share was submitted. Your profile is unchanged. {}. \
         To replace the original with the copy, the operator must first stop all of the original nodes.", Hint::KeepOriginal { url: url.clone() }
    )]
    ServiceLives {
        /// URL of the original service.
        url: String,
    },
    /// The TLS certificate was issued by the pinned service but is not valid for this connection.
    #[error("invalid TLS certificate for {url}: {why}")]
    TlsCertificate {
        /// The service URL.
        url: String,
        /// The validity dates or host names that do not match, and how to fix the problem.
        why: String,
    },
    /// The node's attestation evidence does not satisfy the connection's [`NodePolicy`](crate::NodePolicy).
    #[error("the node at {url} failed attestation: {why}. Nothing was sent to the node. {}.", Hint::ExpectSoftware)]
    NotProven {
        /// The node's URL.
        url: String,
        /// The attestation check that failed.
        why: String,
    },
    /// The service responded with an error status.
    #[error("{status} {code}: {}", plain_reason(message))]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The OData error code.
        code: String,
        /// The service's error message. If the constitution rejected the request, the message includes the script's
        /// stack trace.
        message: String,
    },
    /// A step on the caller's machine failed, inside an operation that otherwise fails with the service's errors.
    #[error("{message}")]
    Local {
        /// Identifies the step.
        code: &'static str,
        /// What failed.
        message: String,
    },
    /// The response is not in the documented format.
    #[error("could not read {what}: {why}. Check that the client and the service run the same cgs version.")]
    Malformed {
        /// The part of the response that could not be parsed.
        what: &'static str,
        /// How the response deviates from the documented format.
        why: String,
    },
    /// The response exceeds the client's size limit.
    #[error("the response to {path} is larger than {limit} bytes")]
    TooLong {
        /// The requested path.
        path: String,
        /// The size limit, in bytes.
        limit: usize,
    },
    /// The service responded with 202, because it is rebuilding its index or a transaction is not committed yet.
    #[error("{what} is not available yet (HTTP 202). This does not indicate a rollback. Try again in a few seconds.")]
    NotYet {
        /// A description of the requested item.
        what: String,
    },
    /// The service's ledger does not extend the history proven by the [pinned receipt](crate::pin).
    #[error(
        "the service was rolled back or forked: {fork}. Its history no longer matches what you saw before, so you \
         cannot rely on its responses, and votes may be undone. Tell the other members. If the service was \
         deliberately restored from a backup and all members agree, {}. If you do so after a recovery, or after a \
         restart that members must confirm, your data is withheld until you review and confirm your consents.",
        Hint::AcceptRollback
    )]
    Forked {
        /// How the ledger diverges from the pinned history.
        fork: Fork,
    },
    /// The profile has no record of the service from before a restart, so it cannot check for missing transactions.
    #[error(
        "nothing was signed, because this profile has no record of the service before the restart (transaction \
         {transaction}) and cannot check for missing transactions. Use the profile that you had before the restart. \
         If you have lost that profile and the other members confirm that no transactions are missing, {}.",
        Hint::ConfirmUnchecked
    )]
    NothingSeen {
        /// ID of the transaction that recorded the restart.
        transaction: String,
    },
    /// A receipt failed verification against the service certificate.
    #[error("failed to verify the receipt for {tx_id}: {source}")]
    Receipt {
        /// The transaction that the receipt is for.
        tx_id: TxId,
        /// The verification step that failed.
        source: ReceiptError,
    },
    /// The service returned a receipt for a different transaction than the one requested.
    #[error("expected a receipt for transaction {tx_id}, but received one for {got}")]
    OtherReceipt {
        /// The requested transaction.
        tx_id: TxId,
        /// The transaction that the returned receipt is for.
        got: TxId,
    },
    /// The call requires a member key, but the connection has none.
    #[error("this operation requires a member key, but the profile does not have one: {}", Hint::LogInAsMember)]
    NoIdentity,
    /// The profile does not exist.
    #[error("profile {name:?} was not found in {}. {}", directory.display(), Hint::CreateProfile { name: name.clone() })]
    NoProfile {
        /// The requested profile name.
        name: String,
        /// The directory in which profiles are stored.
        directory: PathBuf,
    },
    /// The request was not sent, because it contains a private key that would be published in the ledger.
    #[error(
        "nothing was sent, because the request contains {key}, which others could read in the ledger. Remove the \
         key{}",
        example_key_advice(key)
    )]
    PrivateKey {
        /// The location and format of the private key.
        key: ExposedKey,
    },
    /// A secret was not sent, because it is a member's private key.
    #[error(
        "nothing was sent, because the secret is the private key of member {owner}. Clean rooms must never receive a \
         member's key. {}",
        Hint::ProvideData
    )]
    MemberKey {
        /// Name of the member that owns the key.
        owner: String,
    },
    /// The key that would open a result is not in the profile.
    #[error(
        "{id} was encrypted for a signing key that this profile does not have. If that key is lost, the result must be \
         rejected and run again. {}",
        Hint::RejectResult { contract: contract.clone(), id: id.clone() }
    )]
    ResultKeyLost {
        /// The result's contract.
        contract: String,
        /// The result's ID.
        id: String,
    },
    /// The profile's checks found risks that its owner has not accepted, so the request was not sent (D63).
    #[error("{refusal}")]
    Blocked {
        /// The findings.
        refusal: Refusal,
    },
    /// The reason given with a vote is invalid.
    #[error("invalid vote reason: {why}. Use a single line of 1 to 1000 characters. The reason is public.")]
    VoteReason {
        /// Why the reason is invalid.
        why: String,
    },
    /// A name, such as a contract or profile name, is malformed.
    #[error("invalid {what} name {name:?}: use 1 to 128 characters from A-Z a-z 0-9 . _ - and do not start with a dot")]
    Name {
        /// The kind of item that the name is for.
        what: &'static str,
        /// The name as it was supplied.
        name: String,
    },
    /// An ID contains characters that cannot be sent in a URL path or query string.
    #[error("invalid {what} {id:?}: use up to 256 characters from A-Z a-z 0-9 . _ - ~ : @ + ,")]
    Id {
        /// The kind of item that the ID is for.
        what: &'static str,
        /// The ID as it was supplied.
        id: String,
    },
    /// A file could not be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// A file does not have the expected content.
    #[error("{} is not {what}: {why}", path.display())]
    Content {
        /// Path of the file.
        path: PathBuf,
        /// A description of the expected content.
        what: &'static str,
        /// Why the content is invalid.
        why: String,
    },
    /// The passphrase for a key file is wrong.
    #[error("{}: wrong passphrase for this {part}", path.display())]
    Passphrase {
        /// Path of the key file.
        path: PathBuf,
        /// Which part is encrypted: `key` or `file`.
        part: &'static str,
    },
    /// A key or certificate is invalid.
    #[error(transparent)]
    Crypto(#[from] CryptoError),
    /// A key in a hardware token or vault cannot be used.
    #[error(transparent)]
    Signer(#[from] SignerError),
}

impl ClientError {
    /// Returns whether a retry may succeed because the node is only unreachable or still starting.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::NotYet { .. } | Self::Refused { status: 503, .. })
    }

    /// Checks that a payload destined for the public ledger contains no private key.
    ///
    /// # Errors
    /// [`Self::PrivateKey`]
    pub fn check_public(payload: &[u8]) -> Result<()> {
        ExposedKey::find(payload).map_or(Ok(()), |key| Err(Self::PrivateKey { key }))
    }

    /// Creates the error for a file that contains no usable key or certificate.
    pub fn key_file(path: &Path, what: &'static str, why: KeyFileError) -> Self {
        let path = path.to_path_buf();
        match why {
            KeyFileError::Passphrase(part) => Self::Passphrase { path, part },
            KeyFileError::Content(why) => Self::Content { path, what, why },
        }
    }

    pub fn malformed(what: &'static str, why: impl std::fmt::Display) -> Self {
        Self::Malformed { what, why: why.to_string() }
    }

    /// Returns whether the service may have executed the request despite this error. The service itself can report an
    /// unknown outcome, for example if it lost its primary before the request was committed.
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::OutcomeUnknown { .. }) || self.code() == Some(OUTCOME_UNKNOWN_CODE)
    }

    /// Returns the documented exit code of a command that fails with this error.
    pub fn exit(&self) -> Exit {
        match self {
            Self::Url { .. } | Self::Name { .. } | Self::Id { .. } | Self::VoteReason { .. } => Exit::Arguments,
            Self::Unreachable { .. } | Self::OutcomeUnknown { .. } => Exit::Unreachable,
            Self::Refused { status: 409 | 412, .. } => Exit::Conflict,
            Self::Refused { status: 503, code, .. } if matches!(code.as_str(), "NodeBehind" | "ServiceResuming") => {
                Exit::NotYet
            }
            Self::Refused { .. } => Exit::Refused,
            Self::NotYet { .. } | Self::Recovering { .. } => Exit::NotYet,
            Self::ServiceChanged { .. } => Exit::ServiceChanged,
            Self::Forked { .. } => Exit::Forked,
            Self::NotProven { .. } | Self::ServiceLives { .. } => Exit::NotAsExpected,
            Self::Blocked { refusal } if refusal.is_not_verifiable() => Exit::NotVerifiable,
            Self::Blocked { .. } => Exit::NotAsExpected,
            Self::Receipt { .. } | Self::OtherReceipt { .. } => Exit::ProofFailed,
            _ => Exit::Failed,
        }
    }

    /// Returns the hints that the message states.
    pub fn hints(&self) -> Vec<Hint> {
        vec![match self {
            Self::Unreachable { .. } => Hint::CheckNode,
            Self::OutcomeUnknown { request, .. } => Hint::CheckOutcome { request: request.clone() },
            Self::Recovering { .. } => Hint::JoinRecovery,
            Self::ServiceChanged { .. } => Hint::GetCertificate,
            Self::ServiceLives { url } => Hint::KeepOriginal { url: url.clone() },
            Self::NotProven { .. } => Hint::ExpectSoftware,
            Self::Forked { .. } => Hint::AcceptRollback,
            Self::NothingSeen { .. } => Hint::ConfirmUnchecked,
            Self::NoIdentity => Hint::LogInAsMember,
            Self::NoProfile { name, .. } => Hint::CreateProfile { name: name.clone() },
            Self::MemberKey { .. } => Hint::ProvideData,
            Self::ResultKeyLost { contract, id } => Hint::RejectResult { contract: contract.clone(), id: id.clone() },
            Self::Blocked { refusal } => return refusal.hints(),
            _ => return Vec::new(),
        }]
    }

    /// Returns the OData error code if the error is [`Self::Refused`].
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Refused { code, .. } => Some(code),
            _ => None,
        }
    }
}

/// The way in which a service's ledger diverges from the pinned history.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fork {
    /// The service no longer has the pinned transaction.
    #[error("the service no longer has a receipt for transaction {tx_id} ({code})")]
    Missing {
        /// The pinned transaction.
        tx_id: TxId,
        /// The OData error code that was returned instead of the receipt.
        code: String,
    },
    /// The service has a different transaction, or a different preceding history, under the pinned transaction ID.
    #[error("{field} in the receipt for transaction {tx_id} changed from {pinned} to {got}")]
    Differs {
        /// The pinned transaction.
        tx_id: TxId,
        /// The first receipt field that differs.
        field: &'static str,
        /// The field's value in the pinned receipt.
        pinned: String,
        /// The field's value in the current receipt.
        got: String,
    },
    /// A recovered service failed to prove that its ledger contains the pinned transaction.
    #[error("the recovered ledger does not contain transaction {tx_id} in its original form: {why}")]
    NotContinued {
        /// The pinned transaction.
        tx_id: TxId,
        /// The proof step that failed.
        why: String,
    },
    /// The service no longer has an entry that a stream of events already received.
    #[error("the service no longer has the entry with sequence number {seqno} (its latest transaction is {committed})")]
    Lost {
        /// Sequence number of the missing entry.
        seqno: u64,
        /// The service's last committed transaction.
        committed: TxId,
    },
    /// The service reports that it restarted from a ledger that ended before the pinned transaction.
    #[error(
        "transaction {tx_id} was missing from the ledger when the service restarted: {last} is directly followed by \
         {first}"
    )]
    LeftOut {
        /// The pinned transaction.
        tx_id: TxId,
        /// The last transaction before the restart.
        last: TxId,
        /// The transaction that recorded the restart.
        first: TxId,
    },
    /// Successive responses disagree about the service's latest restart, which indicates that two copies of the service
    /// are responding.
    #[error("responses are alternating between two copies of the service")]
    Alternates,
    /// A response's custody chain does not extend the chain of an earlier response.
    #[error("another copy of the service responded, whose custody chain {reported} does not extend {known}")]
    OtherCopy {
        /// The head of the known chain.
        known: protocol::custody::CustodyHead,
        /// The head in the response, which is the empty chain if the response had none.
        reported: protocol::custody::CustodyHead,
    },
}

/// Returns advice to append to the error for a private key found in a request: if the key is in PEM format, it may be
/// only an example, whose body can be omitted. Returns an empty string for other formats.
fn example_key_advice(key: &ExposedKey) -> &'static str {
    if key.form == "PEM" { ". If it is only an example, omit the lines between BEGIN and END" } else { "" }
}

// Errors for requests that got no response from any node.

/// Converts an `Unreachable` error into `OutcomeUnknown`, for a write that a node may have executed without responding.
pub(crate) fn unknown_outcome(error: ClientError, method: &Method, path: &str) -> ClientError {
    let ClientError::Unreachable { url, why } = error else {
        return error;
    };
    let path = path.split('?').next().unwrap_or_default();

    ClientError::OutcomeUnknown { url, request: format!("{method} {path}"), why }
}

/// Returns the most informative of the errors from trying one request on several nodes.
pub fn combine_failures(errors: Vec<ClientError>) -> ClientError {
    let nowhere = || ClientError::Url { url: String::new(), why: "no address was given".into() };
    errors.into_iter().reduce(combine).unwrap_or_else(nowhere)
}

/// Combines the errors from two nodes. Keeps the more informative error, or merges both if neither node was reachable.
fn combine(first: ClientError, second: ClientError) -> ClientError {
    match (first, second) {
        // Nodes that have handed over all refer to the same successor.
        (ClientError::Unreachable { url, why }, ClientError::Unreachable { url: other, .. }) if url == other => {
            ClientError::Unreachable { url, why }
        }
        (ClientError::Unreachable { url, why }, ClientError::Unreachable { url: other, why: also }) => {
            ClientError::Unreachable { url, why: format!("{why}; {other} is also unreachable: {also}") }
        }
        (first, second) if informativeness(&second) > informativeness(&first) => second,
        (first, _) => first,
    }
}

fn informativeness(error: &ClientError) -> u8 {
    match error {
        ClientError::Unreachable { .. } => 0,
        ClientError::TlsCertificate { .. } => 1,
        ClientError::NotProven { .. } => 2,
        _ => 3,
    }
}

/// Returns `None` for a 404 response: the resource does not exist, or the service is not open.
pub fn if_found<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(ClientError::Refused { status: 404, .. }) => Ok(None),
        outcome => outcome.map(Some),
    }
}

#[cfg(test)]
mod tests;
