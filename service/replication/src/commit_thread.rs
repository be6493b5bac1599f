//! The commit thread, which runs consensus, the sequencer and the state machine, and cleans up when they stop.

use std::{collections::BTreeMap, sync::Arc, thread::JoinHandle};

use crypto::AesKey;
use ledger::secrets::LedgerSecrets;
use openraft::{BasicNode, LogId, Raft, StoredMembership, Vote, storage::RaftLogStorage};
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot, watch},
};

use crate::{
    Background, Replica, ReplicationError, Result, Signer,
    catch_up::CatchUp,
    checkpoint::CheckpointFile,
    failpoints,
    group::{self, Group, GroupLinks, Member},
    history_queries::HistoryReader,
    index_files::{EntryTables, IndexOptions, IndexWorker, Indexer},
    leadership::{Leadership, Restart},
    log::SegmentLog,
    private_tables::MissingPrivate,
    replay::Replay,
    retention::LogRetention,
    shared::ReplicaState,
    snapshots::{SnapshotSchedule, SnapshotSetup},
    state_machine::StateMachine,
    store::{EntryReader, LedgerStore},
    transaction::{PENDING, PENDING_CONTENDED, PENDING_GOVERNANCE, SequencerRequest},
    transfer::FileServer,
    types::{TypeConfig, raft_error},
};

/// Capacity of the request channel. It covers every request that [`PendingLimits`](crate::transaction::PendingLimits)
/// counts, plus the stop request and a snapshot evidence request. If withdrawals fill it, senders wait in order.
const MAX_REQUESTS: usize = PENDING.slots + PENDING_GOVERNANCE.slots + PENDING_CONTENDED.slots + 8;

/// Recovered state and configuration that the commit thread starts from.
pub(crate) struct Components {
    pub(crate) log: SegmentLog,
    pub(crate) checkpoint: CheckpointFile,
    pub(crate) replay: Replay,
    pub(crate) store: LedgerStore,
    pub(crate) last_applied: Option<LogId<u64>>,
    pub(crate) membership: StoredMembership<u64, BasicNode>,
    pub(crate) secrets: LedgerSecrets,
    /// Ledger secrets that a previous process prepared for a rekey, and that may or may not have come into use.
    pub(crate) candidates: Vec<AesKey>,
    pub(crate) signer: Signer,
    pub(crate) chunk_size: u64,
    /// Location of the index files.
    pub(crate) index: IndexOptions,
    /// Configuration of the snapshot writer; `None` disables snapshots.
    pub(crate) snapshots: Option<SnapshotSetup>,
    /// The private tables that disaster recovery has yet to restore.
    pub(crate) missing_private: Option<MissingPrivate>,
    pub(crate) member: Member,
}

/// Starts the commit thread. If this node bootstraps its group, waits until the node is ordering transactions.
/// Otherwise returns immediately.
pub(crate) async fn start(components: Components) -> Result<Replica> {
    let reader = components.store.reader().clone();
    let committed = components.replay.committed();
    let Components {
        mut log,
        checkpoint,
        mut replay,
        store,
        last_applied,
        membership,
        secrets,
        candidates,
        signer,
        chunk_size,
        index,
        snapshots,
        missing_private,
        member,
    } = components;
    let Member {
        links,
        bootstraps,
        runtime,
        secret_opener,
        required_signer,
        restart_recorder,
        term_opener,
        max_log_bytes,
    } = member;
    log.set_own_id(links.id());
    if index.background == Background::Thread && runtime.is_none() {
        log.start_leader_thread().map_err(ReplicationError::Thread)?;
    }
    if store.chunk_bytes() == 0 {
        replay.history.start_chunk();
    }
    let shared = Arc::new(ReplicaState::new(
        committed,
        replay.history,
        secrets,
        candidates,
        snapshots.as_ref().map(SnapshotSetup::status).unwrap_or_default(),
    ));
    shared.set_missing_private(missing_private);
    // `set` cannot fail, because `shared` was just created and has no secret opener yet.
    let _ = secret_opener.map(|opener| shared.opener.set(opener));
    let tables = start_index(&index, &reader, &store, &shared)?;
    let checkpoint = Arc::new(checkpoint);
    let files = FileServer::new(reader.clone(), snapshots.as_ref(), index.background);
    let (requests, incoming) = mpsc::channel(MAX_REQUESTS);
    let (stop, stopped) = watch::channel(None);
    let (ready, is_ready) = oneshot::channel();
    let history = Arc::new(HistoryReader::new(shared.clone(), reader, tables));
    let start_snapshots = |setup: SnapshotSetup| setup.start(&shared.snapshots, history.clone(), requests.downgrade());
    let (snapshots, snapshot_thread) = snapshots.map(start_snapshots).transpose()?.unzip();
    let copies = snapshots.as_ref().map(SnapshotSchedule::copies);
    let position = (last_applied, membership);
    let machine = StateMachine::new(shared.clone(), store, checkpoint.clone(), position, links.clone(), copies);
    let catch_up = CatchUp::new(machine.clone(), shared.clone(), links.transport(), required_signer);
    let cleanup = Cleanup { shared: shared.clone(), snapshot_thread: snapshot_thread.flatten() };
    let own_links = links.clone();
    let restart = Restart { links: links.clone(), recorder: restart_recorder, term_opener };
    let commit = async move {
        let leadership = |raft: Raft<TypeConfig>| Leadership {
            retention: LogRetention::new(raft.clone(), checkpoint, cleanup.shared.clone(), max_log_bytes),
            raft,
            shared: cleanup.shared.clone(),
            signer: Arc::new(signer),
            chunk_size,
            snapshots,
            restart,
            has_fresh_secret: bootstraps,
        };
        let result = commit(log, machine.clone(), own_links, bootstraps, leadership, incoming, ready).await;
        // If another batch was already in flight, openraft reports only that the state machine has gone.
        let cause = machine.lock().await.stop();
        let result = result.map_err(|why| cause.unwrap_or(why));
        drop(cleanup);
        stop.send_replace(Some(result));
    };
    let thread = spawn(commit, runtime)?;
    let Ok(raft) = is_ready.await else {
        return Err(wait_for_exit_error(stopped).await);
    };
    let group = Group::start(raft, links, files, catch_up, index.disk);
    Ok(Replica::new(shared, requests, history, stopped, thread, group))
}

async fn wait_for_exit_error(mut stopped: watch::Receiver<Option<Result<(), String>>>) -> ReplicationError {
    let result = stopped.wait_for(Option::is_some).await;
    let why = result.ok().and_then(|result| result.clone()?.err());
    ReplicationError::Raft(why.unwrap_or_else(|| "the commit thread exited unexpectedly".into()))
}

/// Runs the commit path on a dedicated thread, or on `runtime` in a simulation.
fn spawn(commit: impl Future<Output = ()> + Send + 'static, runtime: Option<Handle>) -> Result<Option<JoinHandle<()>>> {
    if let Some(runtime) = runtime {
        runtime.spawn(commit);
        return Ok(None);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.map_err(ReplicationError::Thread)?;
    let thread =
        std::thread::Builder::new().name("commit".into()).spawn(failpoints::inherit(move || runtime.block_on(commit)));
    thread.map(Some).map_err(ReplicationError::Thread)
}

/// Starts the indexer, which first indexes the ledger before the snapshot (if any) and then each chunk as it is
/// completed. Returns the tables used to read the indexed entries.
fn start_index(
    options: &IndexOptions,
    reader: &EntryReader,
    store: &LedgerStore,
    shared: &Arc<ReplicaState>,
) -> Result<EntryTables> {
    let snapshot = shared.history().unindexed_prefix().map_or(0, |(last, _)| last);
    let prefix = store.complete_chunks().filter(|name| name.end.is_some_and(|end| end <= snapshot)).collect();
    let indexer = Indexer::new(options, reader.clone(), prefix)?;
    let tables = indexer.tables();
    let index = IndexWorker::start(indexer, options.background, shared)?;
    shared.index.get_or_init(|| Box::new(index)).wake(shared);
    Ok(tables)
}

/// Guard that fails all pending requests when the commit thread exits, even if it panics.
struct Cleanup {
    shared: Arc<ReplicaState>,
    snapshot_thread: Option<JoinHandle<()>>,
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        self.shared.fail_in_flight();
        self.shared.index.get().into_iter().for_each(|index| index.stop());
        self.shared.snapshots.close();
        // If the snapshot thread panicked, the panic hook has already reported it.
        let _ = self.snapshot_thread.take().map(JoinHandle::join);
    }
}

async fn commit(
    log: SegmentLog,
    machine: StateMachine,
    links: GroupLinks,
    bootstraps: bool,
    leadership: impl FnOnce(Raft<TypeConfig>) -> Leadership,
    incoming: mpsc::Receiver<SequencerRequest>,
    ready: oneshot::Sender<Raft<TypeConfig>>,
) -> Result<(), String> {
    let is_new = log.last_log_id().is_none();
    let log = clear_committed_vote(log).await?;
    let config = Arc::new(group::raft_config(links.timing())?);
    let raft = Raft::new(links.id(), config, links.clone(), log, machine).await.map_err(|why| why.to_string())?;
    let (first_term, first_term_started) = oneshot::channel();
    if bootstraps {
        start_election(&raft, links.id(), is_new).await?;
    }
    let started = async {
        // Only a node that creates the group or is its only voter waits to become leader before reporting that it is
        // ready. A joining node may never become leader.
        if !bootstraps || first_term_started.await.is_ok() {
            // Sending fails only if the receiver was dropped because the node is already stopping.
            let _ = ready.send(raft.clone());
        }
    };
    let (result, ()) = tokio::join!(leadership(raft.clone()).run(incoming, first_term), started);
    raft.shutdown().await.map_err(|why| why.to_string())?;
    result
}

/// Clears the `committed` flag on the stored vote. Otherwise openraft would resume the previous process's leadership in
/// the same term.
async fn clear_committed_vote(mut log: SegmentLog) -> Result<SegmentLog, String> {
    if let Some(vote) = log.vote().filter(|vote| vote.committed) {
        let vote = Vote { committed: false, ..vote };
        log.save_vote(&vote).await.map_err(|why| why.to_string())?;
    }
    Ok(log)
}

/// Initialises a new Raft group, or starts an election in an existing group. In a single-node group the node's own vote
/// is enough, but every startup needs a fresh term.
///
/// A new group's membership does not record the creator's node ID until another node joins. The ID is derived from the
/// node key, and if startup is interrupted before the first transaction, the next attempt uses a different key.
async fn start_election(raft: &Raft<TypeConfig>, id: u64, is_new: bool) -> Result<(), String> {
    if is_new {
        let members = BTreeMap::from([(id, BasicNode::default())]);
        return raft.initialize(members).await.map_err(|why| raft_error(raft, why));
    }
    raft.trigger().elect().await.map_err(|why| raft_error(raft, why))
}
