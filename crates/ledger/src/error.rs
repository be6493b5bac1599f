use std::fmt;

use crypto::CryptoError;
use serde::Deserialize;

/// Result of a ledger operation.
pub type Result<T = (), E = LedgerError> = std::result::Result<T, E>;

/// An error while reading, verifying or writing a ledger.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LedgerError {
    /// The data ends in the middle of a field.
    #[error("unexpected end of data while reading {field}")]
    Truncated {
        /// The truncated field.
        field: &'static str,
    },
    /// An open chunk ends in the middle of an entry, for example because its writer crashed.
    #[error("the file ends {bytes} bytes into the entry at offset {offset}")]
    IncompleteTail {
        /// Offset of the entry.
        offset: u64,
        /// Number of the entry's bytes that are present.
        bytes: u64,
    },
    /// A transaction was modified after it was signed.
    #[error(
        "transaction {seqno} was modified after it was signed: its leaf is {got}, but the signed tree contains \
         {expected}"
    )]
    Changed {
        /// Seqno of the transaction.
        seqno: u64,
        /// The signed Merkle leaf, hex-encoded.
        expected: String,
        /// The Merkle leaf computed from the ledger entry, hex-encoded.
        got: String,
    },
    /// A field has an unexpected value.
    #[error("{field} is {got}, expected {expected}")]
    Differs {
        /// Name of the field.
        field: &'static str,
        /// The expected value.
        expected: String,
        /// The actual value.
        got: String,
    },
    /// The ledger does not contain a single complete transaction.
    #[error(
        "the file has only {bytes} bytes after its header and no complete transaction. Either this is not a ledger, \
         or the node has not written a transaction yet"
    )]
    NoTransaction {
        /// Number of bytes after the header, which could be the start of a transaction.
        bytes: u64,
    },
    /// A field cannot be parsed.
    #[error("{}", malformed_text(field, reason))]
    Malformed {
        /// Name of the field, or of the table that contains the malformed record.
        field: &'static str,
        /// Why parsing failed.
        reason: String,
    },
    /// A value exceeds the format's limit.
    #[error("{field} is {value}, which exceeds the format's limit of {max}")]
    TooLarge {
        /// Name of the field.
        field: &'static str,
        /// The value that is too large.
        value: u64,
        /// The maximum allowed value.
        max: u64,
    },
    /// No ledger secret covers the seqno.
    #[error("no ledger secret covers seqno {seqno}, because the oldest available secret starts at a later seqno")]
    NoSecret {
        /// The seqno for which a secret was needed.
        seqno: u64,
    },
    /// A record in the ledger secret chain introduces an unknown secret, or fails to decrypt to the previous secret.
    #[error(
        "the ledger secret that starts at seqno {version} is unknown, or it failed to decrypt the previous ledger \
         secret"
    )]
    UnknownSecret {
        /// The first seqno that the secret covers.
        version: u64,
    },
    /// A leaf or range lies outside the Merkle tree.
    #[error("leaf {index} is out of range: the Merkle tree has {size} leaves, and the first available leaf is {first}")]
    NoLeaf {
        /// Index of the requested leaf.
        index: u64,
        /// Index of the first leaf that the tree still holds.
        first: u64,
        /// The requested tree size.
        size: u64,
    },
    /// There are too few recovery shares, the shares belong to different secrets, or the threshold cannot be met.
    #[error("recovery shares: {reason}")]
    Shares {
        /// What is wrong with the shares.
        reason: String,
    },
    /// A key, certificate, signature or ciphertext is invalid.
    #[error(transparent)]
    Crypto(#[from] CryptoError),
    /// A file could not be written.
    #[error(transparent)]
    Disk(#[from] disk::DiskError),
    /// A file could not be read.
    #[error("{file}: {source}")]
    Io {
        /// Name of the file.
        file: String,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// An error at a known position in a file.
    #[error("{file}, seqno {seqno}, offset {offset}: {source}")]
    At {
        /// Name of the file.
        file: String,
        /// Seqno of the entry.
        seqno: u64,
        /// Offset of the entry in the file.
        offset: u64,
        /// The underlying error.
        source: Box<LedgerError>,
    },
}

/// Parses a JSON record from `table`.
pub(crate) fn parse_record<'a, T: Deserialize<'a>>(table: &'static str, json: &'a [u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|why| LedgerError::malformed(table, why))
}

/// Formats a [`LedgerError::Malformed`] message. If `field` is a public table, the message refers to a record in that
/// table.
fn malformed_text(field: &str, reason: &str) -> String {
    if field.starts_with("public:") {
        return format!("invalid record in {field}: {reason}");
    }
    format!("{field} is malformed: {reason}")
}

impl LedgerError {
    pub(crate) fn differs(field: &'static str, expected: impl fmt::Display, got: impl fmt::Display) -> Self {
        Self::Differs { field, expected: expected.to_string(), got: got.to_string() }
    }

    pub(crate) fn malformed(field: &'static str, reason: impl fmt::Display) -> Self {
        Self::Malformed { field, reason: reason.to_string() }
    }

    /// Attaches the file position to the error, unless the error already identifies its file.
    pub(crate) fn at(self, file: impl fmt::Display, seqno: u64, offset: u64) -> Self {
        match self {
            Self::Io { .. } | Self::Disk(_) | Self::At { .. } => self,
            source => Self::At { file: file.to_string(), seqno, offset, source: Box::new(source) },
        }
    }

    pub(crate) fn io(file: impl fmt::Display, source: std::io::Error) -> Self {
        Self::Io { file: file.to_string(), source }
    }
}
