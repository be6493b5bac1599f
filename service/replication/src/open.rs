//! Loads and verifies the ledger of a node, and starts the node.

use std::{path::Path, sync::Arc};

use crypto::{AesKey, Certificate};
use kv::{State, TxId};
use ledger::{LedgerError, secrets::LedgerSecrets, snapshot::SnapshotName};
use openraft::{BasicNode, EntryPayload, LogId, StoredMembership};

use crate::{
    CommittedState, GroupNode, Options, Participation, Replica, ReplicationError, Result, SecretOpener, Signer,
    checkpoint::CheckpointFile,
    commit_thread::{self, Components},
    failpoints::{self, Failpoint},
    format::check_format,
    loader::{LedgerLoader, LogPosition},
    log::{ScannedLog, SegmentLog, TornFrame},
    options::ensure_directories,
    service,
    snapshots::{self, LoadedSnapshot},
};

/// A ledger that was loaded and verified, but not changed.
pub struct OpenedLedger {
    options: Options,
    log: ScannedLog,
    checkpoint: CheckpointFile,
    loader: LedgerLoader,
    last_applied: Option<LogId<u64>>,
    membership: StoredMembership<u64, BasicNode>,
    /// The last membership in the raft log, committed or not.
    effective: StoredMembership<u64, BasicNode>,
    /// Whether the files come from other nodes, and the raft log continues there.
    is_fetched: bool,
    /// Keys that an earlier process has prepared for a rekey, which the raft log may have.
    candidates: Vec<AesKey>,
    /// The state after the raft log, as far as it can be read. Its end may not be committed.
    expected: State,
}

/// Loads and verifies the ledger: complete chunk files, then the raft log after them. Where both contain the same
/// transactions, they must be equal.
///
/// `secrets` are all known ledger secrets with the seqnos from which they apply. `candidates` are keys that were
/// prepared for a rekey; such a key counts only if the ledger contains the record that introduces it
/// ([`LedgerSecrets::apply_record`]).
///
/// Existing files are not changed before [`OpenedLedger::start`]. For a new ledger, the directories and the first
/// segment of the raft log are created.
///
/// # Errors
/// The ledger is damaged, incomplete or modified; the text names the file and the remedy.
pub fn open(options: Options, secrets: &LedgerSecrets, candidates: &[AesKey]) -> Result<OpenedLedger> {
    let checkpoint = options.open_checkpoint()?;
    let store = options.open_store(secrets)?;
    if let Some(first) = secrets
        .iter()
        .next()
        .filter(|first| first.version() > 1 && !store.is_empty())
    {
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
    if let Some(since) = service::recovers_since(&loader.replay.state) {
        return Err(ReplicationError::RecoveryUnfinished { since });
    }
    check_format(&loader.replay.state)?;
    checkpoint.set_root(loader.checkpoint_root());
    let position = (last_applied, membership);
    Ok(OpenedLedger::with_whole_log(
        options, log, checkpoint, loader, position, false,
    ))
}

/// Loads and verifies the ledger of a node that is a member of a group with other voters: the complete chunk files. The raft
/// log after them may end with transactions that the group has not committed, so it is applied once there is a leader.
/// `secrets`, `candidates` and `opener` are as for [`open`] and [`open_fetched`].
///
/// # Errors
/// As [`open`].
pub fn open_member(
    options: Options,
    secrets: &LedgerSecrets,
    candidates: &[AesKey],
    opener: Option<Arc<dyn SecretOpener>>,
) -> Result<OpenedLedger> {
    let checkpoint = options.open_checkpoint()?;
    let store = options.open_store(secrets)?;
    let found = readable_snapshot(&options, secrets, candidates)?;
    let mut loader = LedgerLoader::new(store, found, secrets, candidates)?.with_checkpoint(&checkpoint);
    loader = loader.with_opener(opener);
    loader.load_complete_chunks()?;
    loader.check_checkpoint(&checkpoint, &options.ledger_directory)?;
    let log = read_log(&options, false)?;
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

/// Returns the last membership in a raft log.
fn last_membership(log: &ScannedLog) -> Option<StoredMembership<u64, BasicNode>> {
    let found = log.entries().filter_map(|entry| match &entry.payload {
        EntryPayload::Membership(membership) => Some(StoredMembership::new(Some(entry.log_id), membership.clone())),
        _ => None,
    });
    found.last()
}

/// How the raft log of a node names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberRole {
    /// The log does not name it: it is no member yet, or nobody has joined its service.
    Alone,
    /// All others were removed.
    Last,
    /// There are others. They may vote even if this log does not say so: the disk may have been put back.
    OneOfSeveral,
}

/// Reads from the raft log whether the node with this ID belongs to a group of several nodes. Reads no ledger file.
///
/// # Errors
/// The raft log or the checkpoint is damaged, or the disk fails.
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

/// Loads and verifies a ledger that [`fetch_ledger`](crate::fetch_ledger) has fetched, for a node that joins the service
/// with this certificate. `secrets` are all ledger secrets of committed rekeys; `opener` obtains those of later ones.
///
/// The ledger continues with the raft log of the leader, which this node receives once it is a member.
///
/// # Errors
/// The directories belong to an earlier node; the ledger is damaged, modified, or that of another service.
pub fn open_fetched(
    options: Options,
    secrets: &LedgerSecrets,
    opener: Option<Arc<dyn SecretOpener>>,
    service: &Certificate,
) -> Result<OpenedLedger> {
    let checkpoint = options.open_checkpoint()?;
    let log = options.read_log()?;
    if checkpoint.get().is_some() || log.is_some_and(|log| log.last_log_id().is_some()) {
        return Err(ReplicationError::Occupied {
            directory: options.state_directory,
        });
    }
    // The start that created it ended before this node was a member.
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
    Ok(OpenedLedger::with_whole_log(
        options, log, checkpoint, loader, position, true,
    ))
}

/// Loads the newest snapshot; `None` if it was written after a rekey whose secret this node finds in the ledger.
fn readable_snapshot(
    options: &Options,
    secrets: &LedgerSecrets,
    candidates: &[AesKey],
) -> Result<Option<LoadedSnapshot>> {
    let newest = |snapshots| snapshots::load_newest(&*options.disk, snapshots, secrets, candidates);
    match options.snapshots.as_ref().map(newest).transpose() {
        Err(ReplicationError::Ledger {
            source: LedgerError::UnknownSecret { .. },
            ..
        }) => Ok(None),
        found => Ok(found?.flatten()),
    }
}

/// Reads the raft log, or creates it for a new ledger. It is created before the first ledger secret and the first chunk
/// file, and contains all transactions after the last complete chunk.
fn read_log(options: &Options, is_new: bool) -> Result<ScannedLog> {
    let directory = options.log_directory();
    let found = options.read_log()?;
    if !is_new {
        return found.ok_or_else(|| no_log(&directory));
    }
    ensure_directories(options)?;
    if let Some(found) = found {
        // A start that was killed may have created the log without syncing its name. The first ledger secret is stored
        // next.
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
    /// Creates the ledger of a node that has applied its whole raft log, up to `position`.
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
    #[must_use]
    pub fn committed(&self) -> CommittedState {
        self.loader.replay.committed()
    }

    /// Returns the committed state.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.loader.replay.state
    }

    /// Returns the state to which the raft log leads. For a member of a group, its end may not be committed: use it to find the
    /// other nodes.
    #[must_use]
    pub fn expected_state(&self) -> &State {
        &self.expected
    }

    /// Returns the last transaction; `0.0` for an empty ledger.
    #[must_use]
    pub fn last(&self) -> TxId {
        self.loader.replay.last()
    }

    /// Returns the ledger secrets in use: the given ones, without any that no entry uses, and the candidates that a
    /// rekey introduced. For a ledger that was fetched, the given ones may apply to later transactions, and are all
    /// included.
    #[must_use]
    pub fn secrets(&self) -> LedgerSecrets {
        if self.is_fetched {
            self.loader.replay.all_secrets()
        } else {
            self.loader.replay.secrets()
        }
    }

    /// Returns the snapshot from which the ledger was loaded, if any.
    #[must_use]
    pub fn snapshot(&self) -> Option<SnapshotName> {
        self.loader.base.as_ref().map(|base| base.name)
    }

    /// Returns the torn frame that a crash left at the end of the raft log. [`OpenedLedger::start`] removes it.
    #[must_use]
    pub fn torn_frame(&self) -> Option<&TornFrame> {
        self.log.torn_frame()
    }

    /// Checks that the node with this ID may resume from the ledger, as [`Self::start_in_group`] does: no other node votes in its
    /// group.
    ///
    /// # Errors
    /// [`ReplicationError::OtherVoters`]
    pub fn check_resumes(&self, node_id: &str) -> Result {
        let node = GroupNode {
            node_id: node_id.to_owned(),
            ..GroupNode::alone()
        };
        node.id(&self.membership)?;
        // Before others join, the creator has no name in the log, and a node that has just joined may have no later entry. Only
        // the creator has signed then.
        let is_named = self.membership.nodes().any(|(_, node)| !node.addr.is_empty());
        let signer = service::last_signer(self.state());
        if is_named || signer.is_none_or(|signer| signer == node_id) {
            Ok(())
        } else {
            Err(ReplicationError::OtherVoters)
        }
    }

    /// Returns whether the raft log names the node with this ID as the only voter of its group.
    #[must_use]
    pub fn is_only_voter(&self, node_id: &str) -> bool {
        self.membership.voter_ids().count() == 1 && self.check_resumes(node_id).is_ok()
    }

    /// Starts ordering transactions in a new view. The latest of `secrets` must be new, apply from the next seqno on,
    /// and already be stored durably. This guarantees that no IV is used twice under one secret, even if the host has
    /// rolled back the disk.
    ///
    /// # Errors
    /// [`ReplicationError::LedgerSecretReused`]; consensus does not start, or the files cannot be written.
    pub async fn start(self, secrets: LedgerSecrets, signer: Signer) -> Result<Replica> {
        self.start_in_group(GroupNode::alone(), secrets, signer).await
    }

    /// Starts as a node of a raft group. A node that joins has its ledger from [`open_fetched`], and continues under the
    /// ledger secrets of the service.
    ///
    /// # Errors
    /// As [`Self::start`]; [`ReplicationError::OtherVoters`].
    pub async fn start_in_group(self, node: GroupNode, secrets: LedgerSecrets, signer: Signer) -> Result<Replica> {
        // A node that joins shares the ledger secrets of the others. Its IVs are new, because a leader has its own view.
        // A node that returns gets the secrets that it has missed from the log.
        if node.participation == Participation::Leads {
            self.check_fresh(&secrets)?;
        }
        let member = node.member(&self.effective)?;
        let Self {
            options,
            log,
            checkpoint,
            loader,
            last_applied,
            membership,
            candidates,
            ..
        } = self;
        // From here on other components rely on the files that were found, so their names must be durable.
        ensure_directories(&options)?;
        let (log, _) = log.resume()?;
        let LedgerLoader {
            mut store,
            replay,
            base,
            bytes,
            ..
        } = loader;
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
            index: options.index(),
            snapshots: options.snapshot_setup(base, bytes),
            missing_private: None,
            member,
        };
        commit_thread::start(components).await
    }

    /// Checks that the latest secret applies from the next seqno on and was not used by an earlier process.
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
