//! Disaster recovery, in which a new service takes over a ledger whose keys and secrets are lost, as in CCF.
//!
//! The *previous service* signed the ledger up to some last transaction R. Recovery continues the ledger from R + 1
//! with a new service key and a new ledger secret.
//!
//! 1. [`recover`] reads the public tables without any secret and without modifying any file ([`reader`]). It checks
//!    each signed Merkle root, and verifies signatures with the keys recorded in the ledger. After the chunk files, it
//!    reads the lost node's Raft log. That log's authentication key is lost too, but each batch ends with a signature
//!    by the previous service. Everything after the last valid signature is discarded, as are the transactions of any
//!    unfinished recovery. A damaged complete chunk file is an error.
//! 2. [`RecoveredLedger::start`] completes the last chunk file, deletes the old Raft log, and starts a new log
//!    ([`files`]). The first new view is the last old view plus 2. A crash after any of these steps leaves a ledger
//!    that can still be recovered.
//! 3. Until the private tables are restored, transactions that use them are rejected and no snapshots are taken. New
//!    chunk files have the suffix `.recovery`, so that a normal startup does not mistake them for complete chunks.
//! 4. [`Replica::read_private`] decrypts the private tables with the ledger secret reconstructed from the recovery
//!    shares ([`private`]), and [`Replica::adopt_private`] adds them to the state.
//! 5. Once the committed state shows that the service is open, the `.recovery` suffix is removed. From then on, the
//!    node can restart normally.

mod files;
mod private;
mod reader;

use crypto::Certificate;
use kv::TxId;
use ledger::secrets::LedgerSecrets;

use crate::{
    CommittedState, GroupNode, Options, Replica, ReplicationError, Result, Signer,
    commit_thread::{self, Components},
    format::check_format,
    options::ensure_directories,
    private_tables::MissingPrivate,
    replay::Replay,
    service::{ServiceInfo, check_signatures},
    snapshots,
    store::RebuiltChunks,
};

pub(crate) use private::read;
use reader::PublicReader;

/// The tail of a ledger that disaster recovery discards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiscardedTail {
    /// The files that contain the discarded data.
    pub files: Vec<String>,
    /// Size of the discarded data in bytes.
    pub bytes: u64,
    /// The last readable transaction in the discarded data.
    pub last: Option<TxId>,
}

/// A ledger that has been read and verified without its secrets, but not yet modified.
pub struct RecoveredLedger {
    options: Options,
    replay: Replay,
    /// Transactions after the last complete chunk file.
    chunks: RebuiltChunks,
    last_view: u64,
    discarded: Option<DiscardedTail>,
}

/// Reads and verifies a ledger without its secrets. Does not modify any files.
///
/// `options` configures the new service and node. The old Raft log in the state directory is read without a key.
/// `previous` is the previous service's expected certificate. If it is `None`, the identity recorded in the ledger is
/// accepted.
///
/// # Errors
/// Fails if the ledger is damaged, incomplete or modified, or belongs to another service. The error message gives the
/// file and the last valid transaction. Also fails if the ledger uses a format that this version does not support.
pub fn recover(options: Options, previous: Option<&Certificate>) -> Result<RecoveredLedger> {
    let read = PublicReader::read(&options.disk, &options.ledger_directory, &options.state_directory)?;
    let (replay, chunks, last_view, discarded) = read.finish()?;
    check_format(&replay.state)?;
    let last = replay.last().seqno;
    // Discarding an unfinished recovery can end the ledger at a signature that the reader has not verified.
    check_signatures(&replay.state, replay.last()).map_err(|why| ReplicationError::ledger("ledger", last, why))?;
    if let Some(expected) = previous {
        check_service(&replay, expected).map_err(|why| ReplicationError::ledger("ledger", last, why))??;
    }
    if let Some(snapshots) = &options.snapshots {
        snapshots::check_not_after(&*options.disk, snapshots, last)?;
    }
    Ok(RecoveredLedger { options, replay, chunks, last_view, discarded })
}

/// Checks that the ledger belongs to the service with the `expected` certificate.
fn check_service(replay: &Replay, expected: &Certificate) -> Result<Result, ledger::LedgerError> {
    let service = ServiceInfo::from_state(&replay.state)?.map(|service| service.certificate()).transpose()?;
    // Compare keys, because a renewed certificate keeps the same key.
    if service.as_ref().is_some_and(|service| service.spki_der() == expected.spki_der()) {
        return Ok(Ok(()));
    }
    Ok(Err(ReplicationError::OtherService {
        expected: expected.id(),
        found: service.map_or_else(|| "none".to_owned(), |service| service.id()),
    }))
}

impl RecoveredLedger {
    /// Returns the public tables and the Merkle root as of the last signed transaction.
    pub fn committed(&self) -> CommittedState {
        self.replay.committed()
    }

    /// Returns the last transaction that the previous service signed.
    pub fn last(&self) -> TxId {
        self.replay.last()
    }

    /// Returns the last view in the ledger, including the discarded tail. The recovered service starts two views later.
    pub fn last_view(&self) -> u64 {
        self.last_view
    }

    /// Returns the part of the ledger after the last valid signature, which [`Self::start`] discards.
    pub fn discarded(&self) -> Option<&DiscardedTail> {
        self.discarded.as_ref()
    }

    /// Continues the ledger as a new service. `secrets` must contain only the new ledger secret, which must apply from
    /// the next seqno onwards and already be stored durably.
    ///
    /// # Errors
    /// Returns [`ReplicationError::LedgerSecretReused`] if there is no such secret. Also fails if consensus cannot
    /// start or the files cannot be written.
    pub async fn start(self, secrets: LedgerSecrets, signer: Signer) -> Result<Replica> {
        self.start_in_group(GroupNode::alone(), secrets, signer).await
    }

    /// Continues the ledger as a new service, in a new Raft group that other nodes can join.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::start`].
    pub async fn start_in_group(self, node: GroupNode, secrets: LedgerSecrets, signer: Signer) -> Result<Replica> {
        let Self { options, mut replay, chunks, last_view, .. } = self;
        let last = replay.last();
        let next = last.seqno + 1;
        if secrets.latest().is_none_or(|latest| latest.version() != next) {
            return Err(ReplicationError::LedgerSecretReused { next });
        }
        ensure_directories(&options)?;
        files::remove_checkpoint(&*options.disk, &options.state_directory)?;
        files::complete_ledger(&*options.disk, &options.ledger_directory, last.seqno, chunks)?;
        if let Some(snapshots) = &options.snapshots {
            snapshots::prepare_directory(&*options.disk, snapshots)?;
            snapshots::ignore_unproven(&*options.disk, snapshots, last.seqno)?;
        }
        files::remove_log(&*options.disk, &options.state_directory)?;
        let end = (last, replay.committed().root);
        let files::NewLog { log, checkpoint, last_applied, membership } = files::create_log(&options, end, last_view)?;
        let mut store = options.open_store(&secrets)?;
        store.start_recovery();
        let records = std::mem::take(&mut replay.secret_records);
        let member = node.member(&membership)?;
        let components = Components {
            log,
            checkpoint,
            replay,
            store,
            last_applied: Some(last_applied),
            membership,
            secrets,
            candidates: Vec::new(),
            signer,
            chunk_size: options.chunk_size,
            index: options.index_options(),
            snapshots: options.snapshot_setup(None, 0),
            missing_private: Some(MissingPrivate { last, records }),
            member,
        };
        commit_thread::start(components).await
    }
}
