use std::{fmt::Display, path::PathBuf};

use kv::TxId;
use protocol::api::TransactionStatus;

use crate::ClientError;

/// An error from opening or updating a ledger backup. Verified files are never changed when an error occurs.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// A request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The directory is not empty and is not an existing backup.
    #[error(
        "{} contains files that are not part of a backup, such as a node's data. Choose a different directory, or \
         create a new one",
        directory.display()
    )]
    NoBackup {
        /// The directory that was requested for the backup.
        directory: PathBuf,
    },
    /// Another process is using the backup.
    #[error("another backup to {} is still running", directory.display())]
    InUse {
        /// The locked backup directory.
        directory: PathBuf,
    },
    /// A backup file was modified or lost after verification, and no node has the verified version.
    #[error(
        "the backup is damaged: {file}: {why}. The service no longer has the verified version of this file. Restore \
         it from another backup, or start a new backup in a different directory"
    )]
    Damaged {
        /// Name of the damaged file.
        file: String,
        /// Description of the damage.
        why: String,
    },
    /// A downloaded file is invalid or is not a continuation of the backup.
    #[error(
        "the service sent a file that is not a valid continuation of this backup: {why}. The backup is unchanged. \
         The file was saved as {} for comparison. Either the node's disk is damaged or its ledger was modified. Tell \
         the other members",
        kept.display()
    )]
    Refused {
        /// Path at which the rejected file was saved.
        kept: PathBuf,
        /// Why the file was rejected.
        why: String,
    },
    /// The service's ledger no longer contains the backup's last transaction.
    #[error(
        "this backup contains transaction {last}, but the service does not ({status}). Either the service was rolled \
         back or it is a different service. The backup is unchanged. Tell the other members. Keep the backup, \
         because it may be the only copy of the missing transactions"
    )]
    Missing {
        /// The backup's last transaction.
        last: TxId,
        /// The status that the service reports for the transaction.
        status: TransactionStatus,
    },
    /// The node's copy of a chunk differs from the copy that was downloaded previously.
    #[error(
        "the node's copy of {file} differs from the version that was previously downloaded and verified. All files \
         in the backup are intact. Either the node's ledger was modified or its disk is damaged. If the disk is \
         damaged, you can restore the file from this backup. Tell the other members"
    )]
    Changed {
        /// Name of the chunk that differs.
        file: String,
    },
    /// The service's chunk boundaries differ from the backup's.
    #[error(
        "the backup expects a file that starts at transaction {expected}, but the service's next file is {file}. \
         This means that its ledger was rewritten. The backup is unchanged. Tell the other members"
    )]
    Boundary {
        /// Name of the chunk that the service offered.
        file: String,
        /// Sequence number at which the backup expects the next chunk to start.
        expected: u64,
    },
    /// The ledger's last signature is not from the service that the client is connected to.
    #[error("the last ledger file, {file}, was not signed by the service that this profile connects to")]
    OtherService {
        /// Name of the last chunk.
        file: String,
    },
    /// A file could not be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
}

impl BackupError {
    pub(super) fn file(path: impl Into<PathBuf>) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { path, source }
    }

    pub(super) fn damaged<E: Display>(file: impl Display) -> impl FnOnce(E) -> Self {
        let file = file.to_string();
        move |why| Self::Damaged { file, why: why.to_string() }
    }
}
