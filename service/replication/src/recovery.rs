//! Recovery of a ledger whose keys and secrets are lost, by a new service (CCF's disaster recovery).
//!
//! The *earlier service* signed the ledger up to a last transaction R. The recovery continues it with another service
//! key and another ledger secret, from R + 1 on.
//!
//! 1. [`recover`] reads the public tables, without any secret and without changing a file ([`reader`]). Each signed root
//!    is compared, and signatures are verified with the keys that the ledger names. After the chunk files it continues
//!    with the raft log of the lost node: its authentication key is lost too, but each batch ends with a signature of the
//!    earlier service. What follows the last valid signature is dropped, and so are the transactions of a recovery that
//!    never ended. A damaged complete chunk file is an error.
//! 2. [`RecoveredLedger::start`] completes the last chunk file, removes the earlier raft log, and starts a new one
//!    ([`files`]). The first view is the last one plus 2. A crash after any of these steps leaves a ledger that can be
//!    recovered.
//! 3. Until the private tables are back, transactions that use them are refused and no snapshot is taken. Names of new
//!    chunk files end with `.recovery`, so that an ordinary start does not take them for complete.
//! 4. [`Replica::read_private`] decrypts the private tables with the ledger secret from the recovery shares
//!    ([`private`]), and [`Replica::adopt_private`] adds them to the state.
//! 5. Once the committed state says that the service is open, the suffix `.recovery` is removed. An ordinary restart is
//!    possible from then on.

mod files;
mod private;
mod reader;

use crypto::Certificate;
use kv::TxId;
use ledger::secrets::LedgerSecrets;

use crate::{
    CommittedState, GroupNode, Options, Replica, ReplicationError, Result, Signer,
    commit_thread::{self, Components},
    options::ensure_directories,
    private_tables::MissingPrivate,
    replay::Replay,
    service::ServiceInfo,
    snapshots,
    store::RebuiltChunks,
};

pub(crate) use private::read;
use reader::PublicReader;

/// The end of a ledger that a recovery drops.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Discarded {
    /// The files that contain it.
    pub files: Vec<String>,
    /// Its size in bytes.
    pub bytes: u64,
    /// The last transaction in it that can be read.
    pub last: Option<TxId>,
}

/// A ledger that was read and verified without its secrets, but not changed.
pub struct RecoveredLedger {
    options: Options,
    replay: Replay,
    /// Transactions after the last complete chunk file.
    chunks: RebuiltChunks,
    last_view: u64,
    discarded: Option<Discarded>,
}

/// Reads and verifies a ledger without its secrets. Changes nothing.
///
/// `options` are those of the new service and node; the earlier raft log in the state directory needs no key.
/// `previous` is the expected identity of the earlier service; `None` accepts the one in the ledger.
///
/// # Errors
/// The ledger is damaged, incomplete or modified, or belongs to another service. The text names the file and the last
/// valid transaction.
pub fn recover(options: Options, previous: Option<&Certificate>) -> Result<RecoveredLedger> {
    let read = PublicReader::read(&options.disk, &options.ledger_directory, &options.state_directory)?;
    let (replay, chunks, last_view, discarded) = read.finish()?;
    let last = replay.last().seqno;
    if let Some(expected) = previous {
        check_service(&replay, expected).map_err(|why| ReplicationError::ledger("ledger", last, why))??;
    }
    if let Some(snapshots) = &options.snapshots {
        snapshots::check_not_after(&*options.disk, snapshots, last)?;
    }
    Ok(RecoveredLedger {
        options,
        replay,
        chunks,
        last_view,
        discarded,
    })
}

/// Compares the service of the ledger with the expected one.
fn check_service(replay: &Replay, expected: &Certificate) -> Result<Result, ledger::LedgerError> {
    let service = ServiceInfo::of(&replay.state)?
        .map(|service| service.certificate())
        .transpose()?;
    // A renewed certificate has the same key.
    if service
        .as_ref()
        .is_some_and(|service| service.spki_der() == expected.spki_der())
    {
        return Ok(Ok(()));
    }
    Ok(Err(ReplicationError::OtherService {
        expected: expected.id(),
        found: service.map_or_else(|| "none".to_owned(), |service| service.id()),
    }))
}

impl RecoveredLedger {
    /// Returns the public tables after the last signed transaction, with the Merkle root.
    #[must_use]
    pub fn committed(&self) -> CommittedState {
        self.replay.committed()
    }

    /// Returns the last transaction that the earlier service signed.
    #[must_use]
    pub fn last(&self) -> TxId {
        self.replay.last()
    }

    /// Returns the last view in the ledger, including the dropped part. The recovery begins two views later.
    #[must_use]
    pub fn last_view(&self) -> u64 {
        self.last_view
    }

    /// Returns the part of the ledger after the last valid signature, which [`Self::start`] drops.
    #[must_use]
    pub fn discarded(&self) -> Option<&Discarded> {
        self.discarded.as_ref()
    }

    /// Continues the ledger as a new service. `secrets` contains only the new ledger secret, which applies from the next
    /// seqno on and is already stored durably.
    ///
    /// # Errors
    /// [`ReplicationError::LedgerSecretReused`] if there is no such secret; consensus does not start, or the files
    /// cannot be written.
    pub async fn start(self, secrets: LedgerSecrets, signer: Signer) -> Result<Replica> {
        self.start_in_group(GroupNode::alone(), secrets, signer).await
    }

    /// Continues the ledger as a new service, in a new raft group that other nodes can join.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_in_group(self, node: GroupNode, secrets: LedgerSecrets, signer: Signer) -> Result<Replica> {
        let Self {
            options,
            mut replay,
            chunks,
            last_view,
            ..
        } = self;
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
        let files::NewLog {
            log,
            checkpoint,
            last_applied,
            membership,
        } = files::create_log(&options, end, last_view)?;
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
            index: options.index(),
            snapshots: options.snapshot_setup(None, 0),
            missing_private: Some(MissingPrivate { last, records }),
            member,
        };
        commit_thread::start(components).await
    }
}
