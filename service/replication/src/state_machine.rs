//! Applies committed batches on this node, and presents the node's state to openraft as a Raft snapshot.

mod applier;

use std::{io::Cursor, sync::Arc};

use crypto::Digest;
use openraft::{
    BasicNode, Entry, EntryPayload, LogId, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StorageError, StorageIOError,
    StoredMembership, storage::RaftStateMachine,
};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, MutexGuard};

use crate::{
    ReplicationError,
    checkpoint::{Checkpoint, CheckpointFile, ChunkEnd},
    group::GroupLinks,
    loader::LogPosition,
    sealer::BatchContent,
    shared::ReplicaState,
    snapshots::SnapshotCopies,
    store::LedgerStore,
    types::TypeConfig,
};
pub(crate) use applier::Applier;

type Failure = StorageError<u64>;

/// The Raft state machine, which appends committed batches to the ledger files and publishes the resulting state.
///
/// Its Raft snapshot is a [`Checkpoint`] rather than a copy of the state. Complete, synced chunk files contain all
/// transactions up to some seqno, so the Raft log can be purged up to that point. A peer receives only this position,
/// and fetches any missing chunk files ([`catch_up`](crate::catch_up)) before openraft installs the snapshot.
#[derive(Clone)]
pub(crate) struct StateMachine {
    applier: Arc<Mutex<Applier>>,
    checkpoint: Arc<CheckpointFile>,
    links: GroupLinks,
}

impl StateMachine {
    pub(crate) fn new(
        shared: Arc<ReplicaState>,
        store: LedgerStore,
        checkpoint: Arc<CheckpointFile>,
        position: LogPosition,
        links: GroupLinks,
        copies: Option<SnapshotCopies>,
    ) -> Self {
        let applier = Applier::new(shared, store, checkpoint.clone(), position, copies);
        Self { applier: Arc::new(Mutex::new(applier)), checkpoint, links }
    }

    /// Waits for the exclusive right to append to the ledger.
    pub(crate) async fn lock(&self) -> MutexGuard<'_, Applier> {
        self.applier.lock().await
    }
}

fn failure(why: &ReplicationError) -> Failure {
    StorageIOError::write_state_machine(openraft::AnyError::error(why)).into()
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = CheckpointSnapshot;

    async fn applied_state(&mut self) -> Result<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>), Failure> {
        Ok(self.lock().await.position())
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<()>, Failure>
    where
        I: IntoIterator<Item = Entry<TypeConfig>> + Send,
        I::IntoIter: Send,
    {
        let mut applier = self.lock().await;
        let mut answers = Vec::new();
        for Entry { log_id, payload } in entries {
            match payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(membership) => {
                    applier.set_membership(StoredMembership::new(Some(log_id), membership));
                }
                EntryPayload::Normal(batch) => match BatchContent::read(&batch) {
                    Some(content) => applier.apply(log_id, &content).map_err(|why| failure(&why))?,
                    None => {
                        return Err(failure(&ReplicationError::Raft(format!(
                            "log entry {log_id} is not a valid batch"
                        ))));
                    }
                },
            }
            applier.set_applied(log_id);
            answers.push(());
        }
        Ok(answers)
    }

    async fn get_snapshot_builder(&mut self) -> CheckpointSnapshot {
        CheckpointSnapshot(self.checkpoint.clone())
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, Failure> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, BasicNode>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), Failure> {
        let installed = match SnapshotContent::from_bytes(snapshot.get_ref()) {
            Ok(content) => self.lock().await.install(meta, content.end()),
            Err(why) => Err(why),
        };
        installed.map_err(|why| failure(&why))
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, Failure> {
        let Some(checkpoint) = self.checkpoint.get() else {
            return Ok(None);
        };
        let content = SnapshotContent::new(checkpoint.end(), self.links.name()).to_bytes();
        let found = snapshot(checkpoint).map(|found| Snapshot { snapshot: Box::new(Cursor::new(content)), ..found });
        Ok(found)
    }
}

// Raft snapshots, which are positions in the ledger files.

/// Builds raft snapshots from the checkpoint.
pub(crate) struct CheckpointSnapshot(Arc<CheckpointFile>);

impl RaftSnapshotBuilder<TypeConfig> for CheckpointSnapshot {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, Failure> {
        let nothing = || failure(&ReplicationError::Raft("no chunk file is complete yet".into()));
        self.0.get().and_then(snapshot).ok_or_else(nothing)
    }
}

fn snapshot(checkpoint: Checkpoint) -> Option<Snapshot<TypeConfig>> {
    let meta = SnapshotMeta {
        last_log_id: Some(checkpoint.log_id?),
        last_membership: checkpoint.membership,
        snapshot_id: format!("chunks up to {}", checkpoint.seqno),
    };
    Some(Snapshot { meta, snapshot: Box::default() })
}

/// The payload of a Raft snapshot sent to another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotContent {
    /// Last seqno of the complete chunk files that the receiver needs.
    pub(crate) seqno: u64,
    /// Merkle root over all transactions up to `seqno`.
    root: Option<Digest>,
    /// Node ID of the sender, from which the chunk files can be fetched.
    pub(crate) node: String,
}

impl SnapshotContent {
    fn new(end: ChunkEnd, node: &str) -> Self {
        Self { seqno: end.seqno, root: end.root, node: node.to_owned() }
    }

    fn end(&self) -> ChunkEnd {
        ChunkEnd { seqno: self.seqno, root: self.root }
    }

    fn to_bytes(&self) -> Vec<u8> {
        // Serialising these fields to JSON cannot fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, ReplicationError> {
        let malformed = |why| ReplicationError::Raft(format!("malformed Raft snapshot: {why}"));
        serde_json::from_slice(bytes).map_err(malformed)
    }
}
