use std::{io::ErrorKind, path::PathBuf};

use disk::DiskError;
use kv::{ReadConflict, State, TxId};
use ledger::LedgerError;

pub type Result<T = (), E = ReplicationError> = std::result::Result<T, E>;

/// An error while opening or writing a ledger. Each message gives the affected file or seqno and the remedy.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplicationError {
    /// The Raft log is damaged or incomplete, or belongs to another node.
    #[error(transparent)]
    Log(#[from] crate::log::LogError),
    /// A file system operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A ledger entry failed verification.
    #[error(
        "{file}: seqno {seqno}: {source}. Either the ledger was modified or damaged, or the stored ledger secrets \
         come from a different backup. Find a backup whose ledger passes verification, and restore both the ledger \
         and state directories from it"
    )]
    Ledger {
        /// Name of the chunk file that contains the entry, or `raft log`.
        file: String,
        seqno: u64,
        /// The reason why the ledger entry failed verification.
        source: LedgerError,
    },
    /// The files in the ledger directory do not form a contiguous ledger.
    #[error(
        "{directory}: {source}. Nothing was changed. Restore any missing or renamed chunk file under its original \
         name, and move files that do not belong to this ledger to another directory. Then restart the node"
    )]
    Files {
        directory: PathBuf,
        /// The missing or conflicting file.
        source: LedgerError,
    },
    /// A chunk file and the Raft log have different contents for the same transactions.
    #[error(
        "{file}: seqno {seqno} does not match the Raft log, so one of the two was modified. Restore the ledger and \
         state directories from the same backup"
    )]
    Diverged {
        file: String,
        /// Seqno of the first transaction that differs.
        seqno: u64,
    },
    /// A part of the ledger is missing.
    #[error("{place}: {missing}. Restore the missing file, or mount the volume that contains it")]
    Missing {
        /// The directory or file that should contain the missing part.
        place: PathBuf,
        /// Description of the missing part.
        missing: String,
    },
    /// The checkpoint file is invalid or does not match the Raft log.
    #[error("{file}: {why}. Restore the ledger and state directories from the same backup")]
    Checkpoint {
        file: PathBuf,
        /// The reason why the checkpoint file was rejected.
        why: String,
    },
    /// A snapshot is damaged, or belongs to another service or ledger.
    #[error(
        "{file}: {source}. The snapshot was modified or damaged, or belongs to a different ledger. Remove it to \
         start the node from an older snapshot or from the full ledger"
    )]
    Snapshot {
        file: PathBuf,
        /// The reason why the snapshot failed verification.
        source: LedgerError,
    },
    /// The ledger ends before the transaction that records a complete snapshot's evidence, which means that the ledger
    /// was rolled back.
    #[error(
        "{file}: the ledger was rolled back. This snapshot is recorded at seqno {evidence}, but the ledger ends at \
         {last}. Restore the latest ledger and state directories. Remove the snapshot only if you intend to discard \
         all transactions after the end of the ledger"
    )]
    LedgerBehindSnapshot {
        file: PathBuf,
        /// Seqno of the snapshot's evidence.
        evidence: u64,
        /// Last seqno of the ledger.
        last: u64,
    },
    /// Disaster recovery of this ledger did not finish, so the private tables are missing.
    #[error(
        "the recovery that began at seqno {since} did not finish, and cannot be resumed after a restart. Start the \
         recovery again"
    )]
    RecoveryUnfinished {
        /// Seqno at which the recovery began.
        since: u64,
    },
    /// A ledger cannot be recovered because of a damaged or modified file.
    #[error(
        "{file}: seqno {seqno}: {source}. The ledger is valid at least up to transaction {last}. Nothing was \
         changed. Replace the file with an intact copy. To discard all transactions after the damage instead, rename \
         the file to {} and move all later chunk files to another directory",
        file.split('-').next().unwrap_or(file)
    )]
    Unrecoverable {
        file: String,
        seqno: u64,
        /// The last transaction that the previous service verifiably signed.
        last: TxId,
        /// The reason why the ledger entry failed verification.
        source: Box<LedgerError>,
    },
    /// The ledger belongs to a different service than expected.
    #[error(
        "the ledger belongs to the service with key {found}, but the previous service certificate has key \
         {expected}. Nothing was changed. Restore the correct ledger, or provide the service certificate that \
         matches this ledger"
    )]
    OtherService {
        /// Key ID of the expected service.
        expected: String,
        /// Key ID of the service in the ledger.
        found: String,
    },
    /// The ledger secret for new transactions is missing, or a previous process has already used it.
    #[error("the ledger secret for seqno {next} is missing or has already been used")]
    LedgerSecretReused {
        /// Seqno of the next transaction.
        next: u64,
    },
    /// The Raft log belongs to a node whose group has other voters. The log may be missing committed transactions, so
    /// the node must not vote again under the same ID.
    #[error(
        "this node cannot resume from its disk because the service has other voting nodes. Rejoin the service with \
         empty directories. If a majority of the voting nodes is lost, recover the service"
    )]
    OtherVoters,
    /// This node is not in the membership recorded in the Raft log.
    #[error("the Raft log does not list this node as a cluster member")]
    NotMember,
    /// The ledger uses a format level from a newer cgs version, which this version does not support.
    #[error(
        "the service uses format level {level}, but this cgs version only supports levels up to {supported}. Install \
         a newer version"
    )]
    NewerFormat {
        /// The format level in use.
        level: u64,
        /// The highest format level that this version supports.
        supported: u64,
    },
    /// A ledger file could not be fetched from any other node.
    #[error(transparent)]
    Transfer(#[from] TransferError),
    /// A joining node received the ledger of a different service.
    #[error(
        "the other nodes belong to the service with key {found}, but the configured service certificate has key \
         {expected}. Correct the certificate or the address"
    )]
    JoinsOtherService {
        /// Key ID in the configured service certificate.
        expected: String,
        /// Key ID of the service in the ledger.
        found: String,
    },
    /// A joining node found files left by a previous node.
    #[error("{directory} contains files from a previous node. Use empty directories to join the service")]
    Occupied { directory: PathBuf },
    /// This node's ledger has diverged from the leader's.
    #[error(
        "this node's transactions up to seqno {seqno} differ from the primary's, which means that a file on another \
         node was modified. Rejoin the service with empty directories"
    )]
    Forked {
        /// Last seqno in this node's ledger.
        seqno: u64,
    },
    /// openraft stopped with an error.
    #[error("consensus stopped: {0}")]
    Raft(String),
    /// A thread on the commit path panicked.
    #[error("internal error: a commit thread panicked (see log). Restart the node and report the bug")]
    Panicked,
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
}

impl ReplicationError {
    /// Wraps an error that occurred at transaction `seqno`. I/O errors, such as a full disk or a missing permission,
    /// become [`Self::Disk`] instead. They do not indicate ledger corruption, and restoring a backup in response would
    /// lose committed transactions.
    pub(crate) fn ledger(file: impl ToString, seqno: u64, source: impl Into<LedgerError>) -> Self {
        match source.into() {
            LedgerError::Disk(why) => Self::Disk(why),
            LedgerError::Io { file, source } if source.kind() != ErrorKind::UnexpectedEof => {
                Self::Disk(DiskError::Io { action: "read", path: file.into(), source })
            }
            source => Self::Ledger { file: file.to_string(), seqno, source },
        }
    }
}

/// Reason why a transaction was not committed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SubmitError {
    /// A value in the transaction's read set has changed. The caller should rerun the transaction against `head`.
    #[error("{why}")]
    Conflict {
        /// The conflicting read.
        why: ReadConflict,
        /// The latest state, including uncommitted transactions.
        head: Box<State>,
    },
    /// The transaction exceeds the maximum size.
    #[error("the transaction is {bytes} bytes long, but the limit is {limit} bytes")]
    TooLarge {
        /// Size of the transaction as a ledger entry.
        bytes: usize,
        /// Maximum transaction size in bytes.
        limit: usize,
    },
    /// The rekey record was built on a different state, so it does not link the current ledger secret to the new secret
    /// submitted with the transaction.
    #[error("the key rotation is not based on the current ledger secret")]
    InvalidRekey,
    /// The transaction reads or writes private tables that disaster recovery has not restored yet.
    #[error("the private tables have not been recovered yet")]
    PrivateMissing,
    /// The service has ordered its final transaction. This transaction had no effect.
    #[error("the service is handing over to its successor")]
    HandedOver,
    /// The commit queue has reached its count or memory limit. The transaction had no effect.
    #[error("the commit queue is full ({waiting} transactions are waiting to be written)")]
    Busy {
        /// Number of queued transactions.
        waiting: usize,
    },
    /// This node is not the leader. The transaction had no effect.
    #[error("this node is not the primary")]
    NotLeader,
    /// This node is the leader but cannot reach a majority of the nodes. The transaction had no effect.
    #[error("a majority of the nodes cannot be reached")]
    NoQuorum,
    /// This node cannot act as the leader, because its disk hangs. The transaction had no effect.
    #[error("this node's disk is not completing writes")]
    Stalled,
    /// This node lost its leadership or its quorum after accepting the transaction. The transaction may still be
    /// committed.
    #[error("the transaction has not been confirmed by a majority of the nodes, but may still take effect")]
    Unconfirmed,
    /// The node is shutting down, or has stopped after a write error. The transaction may or may not have been
    /// committed.
    #[error("the node is shutting down")]
    Stopping,
}

/// A file could not be fetched from any other node.
#[derive(Debug, thiserror::Error)]
#[error("cannot fetch {file} from another node: {why}")]
pub struct TransferError {
    pub(crate) file: String,
    pub(crate) why: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn io_errors_do_not_suggest_restoring_a_backup() {
        let full = DiskError::Io {
            action: "write to",
            path: "ledger_1".into(),
            source: std::io::Error::from(std::io::ErrorKind::StorageFull),
        };
        let text = ReplicationError::ledger("ledger_1", 7, LedgerError::Disk(full)).to_string();
        assert_eq!(text, "cannot write to ledger_1: no storage space");
        let unreadable = |kind: ErrorKind| LedgerError::Io { file: "ledger_1".into(), source: kind.into() };
        let text = ReplicationError::ledger("ledger_1", 7, unreadable(ErrorKind::PermissionDenied)).to_string();
        assert_eq!(text, "cannot read ledger_1: permission denied");
        for damaged in [unreadable(ErrorKind::UnexpectedEof), LedgerError::NoSecret { seqno: 7 }] {
            assert!(ReplicationError::ledger("ledger_1", 7, damaged).to_string().contains("restore both the ledger"));
        }
    }
}
