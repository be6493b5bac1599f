//! Loads and verifies a node's ledger, and starts the replica.

use std::{path::Path, sync::Arc};

use crypto::{AesKey, Certificate};
use kv::{State, TxId};
use ledger::{LedgerError, secrets::LedgerSecrets, snapshot::SnapshotName};
use openraft::{BasicNode, EntryPayload, LogId, StoredMembership};

use crate::{
    CommittedState, GroupNode, Options, Participation, Replica, ReplicationError, Result, SecretOpener, Signer,
    checkpoint::CheckpointFile,
    commit_thread::{self, Components},
    current_secret::check_genuine,
    failpoints::{self, Failpoint},
    format::check_format,
    loader::{LedgerLoader, LogPosition},
    log::{ScannedLog, SegmentLog, TornFrame},
    options::ensure_directories,
    service,
    snapshots::{self, LoadedSnapshot},
};

/// A ledger that has been loaded and verified but not yet modified.
pub struct OpenedLedger {
    options: Options,
    log: ScannedLog,
    checkpoint: CheckpointFile,
    loader: LedgerLoader,
    last_applied: Option<LogId<u64>>,
    membership: StoredMembership<u64, BasicNode>,
    /// The latest membership in the Raft log, whether committed or not.
    effective: StoredMembership<u64, BasicNode>,
    /// Whether the ledger files were fetched from other nodes, in which case those nodes hold the Raft log that
    /// follows.
    is_fetched: bool,
    /// Candidate secrets that a previous process prepared for a rekey. The rekey itself may be in the Raft log.
    candidates: Vec<AesKey>,
    /// The state after replaying as much of the Raft log as can be read. The latest transactions may be uncommitted.
    expected: State,
}

/// Loads and verifies the ledger, starting with the complete chunk files and continuing with the Raft log. Transactions
/// that appear in both must be identical.
///
/// `secrets` are all known ledger secrets, with the seqnos from which they apply. `candidates` are keys that were
/// prepared for a rekey. A candidate is used only if the ledger contains the record that introduces it
/// ([`LedgerSecrets::apply_record`]).
///
/// Existing files are not modified until [`OpenedLedger::start`] is called. For a new ledger, this function creates the
/// directories and the first Raft log segment.
///
/// # Errors
/// Fails if the ledger is damaged, incomplete or modified. The error message gives the file and the remedy.
pub fn open(options: Options, secrets: &LedgerSecrets, candidates: &[AesKey]) -> Result<OpenedLedger> {
    let checkpoint = options.open_checkpoint()?;
    let store = options.open_store(secrets)?;
    if let Some(first) = secrets.iter().next().filter(|first| first.version() > 1 && !store.is_empty()) {
        return Err(ReplicationError::RecoveryUnfinished { since: first.version() });
    }
    let newest = |snapshots| snapshots::load_newest(&*options.disk, snapshots, secrets, candidates);
    let found = options.snapshots.as_ref().map(newest).transpose()?.flatten();
    let mut loader = LedgerLoader::new(store, found, secrets, candidates)?.with_checkpoint(&checkpoint);
    loader.load_complete_chunks()?;
    loader.check_checkpoint(&checkpoint, &options.ledger_directory)?;
    let is_new = checkpoint.get().is_none() && loader.store.is_empty() && secrets.latest().is_none();
    let log = read_log(&options, is_new)?;
    checkpoint.check(log.purged(), log.last_log_id())?;
    let (last_applied, membership) = loader.load_log(&log, &checkpoint)?;
    loader.check_end()?;
    let state = &loader.replay.state;
    let unreadable = |why| ReplicationError::ledger("chunk files", state.tx_id().seqno, why);
    if let Some(since) = service::recovery_start_seqno(state).map_err(unreadable)? {
        return Err(ReplicationError::RecoveryUnfinished { since });
    }
    check_format(&loader.replay.state)?;
    checkpoint.set_root(loader.checkpoint_root());
    let position = (last_applied, membership);
    Ok(OpenedLedger::with_whole_log(options, log, checkpoint, loader, position, false))
}

/// Loads and verifies the complete chunk files of a node whose group has other voters. The Raft log may end with
/// uncommitted transactions, so it is applied only once there is a leader. See [`open`] and [`open_fetched`] for
/// `secrets`, `candidates` and `opener`.
///
/// # Errors
/// Fails in the same cases as [`open`].
pub fn open_member(
    options: Options,
    secrets: &LedgerSecrets,
    candidates: &[AesKey],
    opener: Option<Arc<dyn SecretOpener>>,
) -> Result<OpenedLedger> {
    let checkpoint = options.open_checkpoint()?;
    let load = |snapshot| {
        let loader = LedgerLoader::new(options.open_store(secrets)?, snapshot, secrets, candidates)?;
        let mut loader = loader.with_checkpoint(&checkpoint).with_opener(opener.clone());
        loader.load_complete_chunks()?;
        loader.check_checkpoint(&checkpoint, &options.ledger_directory).map(|()| loader)
    };
    let mut loader = load(readable_snapshot(&options, secrets, candidates)?)?;
    let log = read_log(&options, false)?;
    if let Some(base) = loader.base.as_ref().filter(|base| !base.is_proven(loader.replay.last().seqno, &log)) {
        tracing::warn!(snapshot = %base.name, "ignoring a snapshot for which the ledger has no evidence");
        drop(loader);
        loader = load(None)?;
    }
    checkpoint.check(log.purged(), log.last_log_id())?;
    loader.replay.check_last_signature("chunk files")?;
    check_format(&loader.replay.state)?;
    checkpoint.set_root(loader.checkpoint_root());
    let (last_applied, membership) = LedgerLoader::committed_position(&checkpoint);
    let effective = last_membership(&log).unwrap_or_else(|| membership.clone());
    let expected = loader.expected_state(&log);
    Ok(OpenedLedger {
        options,
        log,
        checkpoint,
        loader,
        last_applied,
        membership,
        effective,
        is_fetched: true,
        candidates: candidates.to_vec(),
        expected,
    })
}

/// Returns the latest membership in the Raft log.
fn last_membership(log: &ScannedLog) -> Option<StoredMembership<u64, BasicNode>> {
    let found = log.entries().filter_map(|entry| match &entry.payload {
        EntryPayload::Membership(membership) => Some(StoredMembership::new(Some(entry.log_id), membership.clone())),
        _ => None,
    });
    found.last()
}

/// A node's place in its group, according to its own Raft log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberRole {
    /// The Raft log does not list this node as a group member, either because the node has not finished joining or
    /// because it created the service and no other node has joined yet.
    Alone,
    /// All other members have been removed.
    Last,
    /// The group has other members. They may be voters even if the log says otherwise, because the disk may have been
    /// rolled back.
    OneOfSeveral,
}

/// Determines from the Raft log whether node `node_id` belongs to a multi-node group. Does not read any ledger files.
///
/// # Errors
/// Fails if the Raft log or the checkpoint is damaged, or on a disk error.
pub fn member_role(options: &Options, node_id: &str) -> Result<MemberRole> {
    let checkpoint = options.open_checkpoint()?;
    let log = options.read_log()?;
    let (_, committed) = LedgerLoader::committed_position(&checkpoint);
    let membership = log.as_ref().and_then(last_membership).unwrap_or(committed);
    let is_named = membership.nodes().any(|(_, node)| node.addr == node_id);
    let has_others = membership.nodes().count() > 1;
    Ok(match (is_named, has_others) {
        (true, true) => MemberRole::OneOfSeveral,
        (true, false) => MemberRole::Last,
        (false, _) => MemberRole::Alone,
    })
}

/// Loads and verifies a ledger downloaded by [`fetch_ledger`](crate::fetch_ledger), for a node that is joining the
/// service identified by the certificate `service`. `secrets` are the ledger secrets of all committed rekeys, and
/// `opener` obtains the secrets of later rekeys.
///
/// Once this node is a member, it receives the rest of the ledger from the leader's Raft log.
///
/// # Errors
/// Fails if the directories belong to a previous node, or if the ledger is damaged, modified or from another service.
pub fn open_fetched(
    options: Options,
    secrets: &LedgerSecrets,
    opener: Option<Arc<dyn SecretOpener>>,
    service: &Certificate,
) -> Result<OpenedLedger> {
    let checkpoint = options.open_checkpoint()?;
    let log = options.read_log()?;
    if checkpoint.get().is_some() || log.is_some_and(|log| log.last_log_id().is_some()) {
        return Err(ReplicationError::Occupied { directory: options.state_directory });
    }
    // The Raft log has no entries, as checked above, so any existing log files are left over from a startup that
    // stopped before this node became a group member. Remove them.
    SegmentLog::remove(&*options.disk, &options.log_directory())?;
    let store = options.open_store(secrets)?;
    let found = readable_snapshot(&options, secrets, &[])?;
    let mut loader = LedgerLoader::new(store, found, secrets, &[])?.with_opener(opener);
    loader.load_complete_chunks()?;
    loader.check_end()?;
    service::check_identity(&loader.replay.state, service)?;
    check_format(&loader.replay.state)?;
    let log = read_log(&options, true)?;
    let position = loader.load_log(&log, &checkpoint)?;
    Ok(OpenedLedger::with_whole_log(options, log, checkpoint, loader, position, true))
}

/// Loads the latest snapshot. Returns `None` if the snapshot was written after a rekey whose secret this node can only
/// obtain by replaying the ledger.
fn readable_snapshot(
    options: &Options,
    secrets: &LedgerSecrets,
    candidates: &[AesKey],
) -> Result<Option<LoadedSnapshot>> {
    let newest = |snapshots| snapshots::load_newest(&*options.disk, snapshots, secrets, candidates);
    match options.snapshots.as_ref().map(newest).transpose() {
        Err(ReplicationError::Ledger { source: LedgerError::UnknownSecret { .. }, .. }) => Ok(None),
        found => Ok(found?.flatten()),
    }
}

/// Reads the Raft log, or creates it for a new ledger. The log is created before the first ledger secret and the first
/// chunk file, and contains every transaction after the last complete chunk.
fn read_log(options: &Options, is_new: bool) -> Result<ScannedLog> {
    let directory = options.log_directory();
    let found = options.read_log()?;
    if !is_new {
        return found.ok_or_else(|| no_log(&directory));
    }
    ensure_directories(options)?;
    if let Some(found) = found {
        // A killed process may have created the log without syncing the directory. Sync it now, because the first
        // ledger secret is stored next.
        options.disk.sync_dir(&directory, "names in a reopened directory")?;
        return Ok(found);
    }
    options.create_log()?;
    options.read_log()?.ok_or_else(|| no_log(&directory))
}

fn no_log(directory: &Path) -> ReplicationError {
    ReplicationError::Missing {
        place: directory.to_owned(),
        missing: "the Raft log, which contains the end of the existing ledger, is missing".to_owned(),
    }
}

impl OpenedLedger {
    /// Builds the opened ledger for a node that has applied its entire Raft log, up to the given log position.
    fn with_whole_log(
        options: Options,
        log: ScannedLog,
        checkpoint: CheckpointFile,
        loader: LedgerLoader,
        (last_applied, membership): LogPosition,
        is_fetched: bool,
    ) -> Self {
        Self {
            effective: membership.clone(),
            expected: loader.replay.state.clone(),
            candidates: Vec::new(),
            options,
            log,
            checkpoint,
            loader,
            last_applied,
            membership,
            is_fetched,
        }
    }

    /// Returns the committed state with its Merkle root.
    pub fn committed(&self) -> CommittedState {
        self.loader.replay.committed()
    }

    pub fn state(&self) -> &State {
        &self.loader.replay.state
    }

    /// Returns the state after replaying the whole Raft log. In a multi-node group the latest transactions may be
    /// uncommitted, so use this state only to find the other nodes.
    pub fn expected_state(&self) -> &State {
        &self.expected
    }

    /// Returns the last transaction's ID, or `0.0` for an empty ledger.
    pub fn last(&self) -> TxId {
        self.loader.replay.last()
    }

    /// Returns the ledger secrets in use. These are the supplied secrets that some entry uses, plus any candidates that
    /// a rekey introduced. For a fetched ledger, all supplied secrets are included, because they may apply to later
    /// transactions.
    pub fn secrets(&self) -> LedgerSecrets {
        if self.is_fetched { self.loader.replay.all_secrets() } else { self.loader.replay.secrets() }
    }

    /// Returns the snapshot from which the ledger was loaded, if any.
    pub fn snapshot(&self) -> Option<SnapshotName> {
        self.loader.base.as_ref().map(|base| base.name)
    }

    /// Returns the torn frame that a crash left at the end of the Raft log, if any. [`OpenedLedger::start`] removes the
    /// frame.
    pub fn torn_frame(&self) -> Option<&TornFrame> {
        self.log.torn_frame()
    }

    /// Checks that node `node_id` may resume from this ledger, which requires that its group has no other voters.
    /// [`Self::start_in_group`] performs the same check.
    ///
    /// # Errors
    /// Returns [`ReplicationError::OtherVoters`] if the node may not resume.
    pub fn check_may_resume(&self, node_id: &str) -> Result {
        let node = GroupNode { node_id: node_id.to_owned(), ..GroupNode::alone() };
        node.id(&self.membership)?;
        // The Raft log does not record the ID of the node that created the service until other nodes join, and a newly
        // joined node's log may not extend past that point. Only the creating node has signed the ledger by then, so
        // identify it by the ledger's last signature.
        let is_named = self.membership.nodes().any(|(_, node)| !node.addr.is_empty());
        let signer = service::last_signer(self.state());
        if is_named || signer.is_none_or(|signer| signer == node_id) {
            Ok(())
        } else {
            Err(ReplicationError::OtherVoters)
        }
    }

    /// Returns whether the Raft log lists node `node_id` as the group's only voter.
    pub fn is_only_voter(&self, node_id: &str) -> bool {
        self.membership.voter_ids().count() == 1 && self.check_may_resume(node_id).is_ok()
    }

    /// Starts ordering transactions in a new view.
    ///
    /// The latest secret in `secrets` must be new, apply from the next seqno onwards, and already be stored durably.
    /// This guarantees that no IV is reused under the same secret, even if the host has rolled back the disk.
    ///
    /// # Errors
    /// Returns [`ReplicationError::LedgerSecretReused`] if the latest secret is not fresh. Also fails if consensus
    /// cannot start or the files cannot be written.
    pub async fn start(self, secrets: LedgerSecrets, signer: Signer) -> Result<Replica> {
        self.start_in_group(GroupNode::alone(), secrets, signer).await
    }

    /// Starts the replica as a node in a Raft group. A joining node loads its ledger with [`open_fetched`] and
    /// continues under the service's existing ledger secrets.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::start`], or with [`ReplicationError::OtherVoters`].
    pub async fn start_in_group(self, node: GroupNode, secrets: LedgerSecrets, signer: Signer) -> Result<Replica> {
        // Only a node that starts as the leader needs a fresh ledger secret to avoid reusing IVs. Any other node shares the
        // other nodes' secrets, and has its own view and a `TermOpener` if it is elected later.
        if node.participation == Participation::Leads {
            self.check_fresh(&secrets)?;
        }
        if let Some(signer) = &node.required_signer {
            check_genuine(self.state(), signer, &self.secrets())?;
        }
        let member = node.member(&self.effective)?;
        let Self { options, log, checkpoint, loader, last_applied, membership, candidates, .. } = self;
        // The running replica relies on the files in the ledger and state directories, so make their directory entries
        // durable first.
        ensure_directories(&options)?;
        let (log, _) = log.resume()?;
        let LedgerLoader { mut store, replay, base, bytes, .. } = loader;
        if let Some(snapshots) = &options.snapshots {
            snapshots::prepare_directory(&*options.disk, snapshots)?;
            snapshots::remove_old(&*options.disk, &snapshots.directory, snapshots.max_files);
        }
        store.write_rebuilt()?;
        let components = Components {
            log,
            checkpoint,
            replay,
            store,
            last_applied,
            membership,
            secrets,
            candidates,
            signer,
            chunk_size: options.chunk_size,
            index: options.index_options(),
            snapshots: options.snapshot_setup(base, bytes),
            missing_private: None,
            member,
        };
        commit_thread::start(components).await
    }

    /// Checks that the latest secret applies from the next seqno onwards and was not used by a previous process.
    fn check_fresh(&self, secrets: &LedgerSecrets) -> Result {
        let next = self.last().seqno + 1;
        let latest = secrets.latest().filter(|latest| latest.version() == next);
        if failpoints::active(Failpoint::LedgerSecretReused) {
            return Ok(());
        }
        match latest.filter(|latest| !self.loader.replay.has_key(latest.key())) {
            Some(_) => Ok(()),
            None => Err(ReplicationError::LedgerSecretReused { next }),
        }
    }
}
