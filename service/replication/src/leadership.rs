//! Runs one sequencer for each term in which this node is the leader, and no sequencer in between.
//!
//! A leader builds on transactions that it has ordered but not yet committed. When it loses leadership, it discards
//! this uncommitted state. Its next term starts from the committed state, in a new view.

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

use openraft::{BasicNode, Raft, RaftMetrics, ServerState};
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::{
    RestartRecorder, Signer, SubmitError, TermOpener,
    failpoints::{self, Failpoint},
    group::{Group, GroupLinks},
    pipeline::TermEnd,
    retention::LogRetention,
    sealer::{Sealer, view_of},
    sequencer::Sequencer,
    shared::ReplicaState,
    snapshots::SnapshotSchedule,
    transaction::SequencerRequest,
    types::{TypeConfig, raft_error},
};

type Metrics = RaftMetrics<u64, BasicNode>;

/// Runs a [`Sequencer`] during each term in which this node is the leader. A single-node group has one term per
/// process.
pub(crate) struct Leadership {
    pub(crate) raft: Raft<TypeConfig>,
    pub(crate) shared: Arc<ReplicaState>,
    pub(crate) retention: LogRetention,
    pub(crate) signer: Arc<Signer>,
    /// Total entry size, in bytes, after which a chunk is closed.
    pub(crate) chunk_size: u64,
    /// Decides when snapshots are due. `None` disables snapshots.
    pub(crate) snapshots: Option<SnapshotSchedule>,
    pub(crate) restart: Restart,
    /// Whether the next term begins with a secret that this process has generated, and that the ledger does not have yet.
    pub(crate) has_fresh_secret: bool,
}

/// Writes a new leader's first transaction.
#[derive(Clone)]
pub(crate) struct Restart {
    pub(crate) links: GroupLinks,
    /// Creates the transaction that records a restart of the group. `None` if the group never resumes from its nodes'
    /// disks.
    pub(crate) recorder: Option<Arc<dyn RestartRecorder>>,
    pub(crate) term_opener: Option<Arc<dyn TermOpener>>,
}

impl Restart {
    /// Introduces the term's ledger secret unless it already has one, and records a restart if the group has resumed from disk.
    async fn record(
        &self,
        sequencer: &mut Sequencer<'_>,
        shared: &ReplicaState,
        has_fresh_secret: bool,
    ) -> Result<(), TermEnd> {
        let recorder = self.recorder.as_ref().filter(|_| self.links.is_in_doubt());
        let (committed, secrets) = (shared.committed(), shared.secrets());
        if let Some(opener) = self.term_opener.as_ref().filter(|_| !has_fresh_secret)
            && let Some((transaction, secrets)) = opener.open(&committed, &secrets, recorder.is_some())?
        {
            sequencer.write_first_with(secrets, transaction).await?;
        } else if let Some(recorder) = recorder {
            sequencer.write_first(recorder.record(&committed, &secrets)?).await?;
        }
        if recorder.is_some() {
            self.links.set_in_doubt(false);
        }
        Ok(())
    }
}

impl Leadership {
    /// Orders transactions whenever this node is the leader, until a stop request arrives. Signals `first_term` when
    /// the first term starts.
    pub(crate) async fn run(
        mut self,
        mut requests: mpsc::Receiver<SequencerRequest>,
        first_term: oneshot::Sender<()>,
    ) -> Result<(), String> {
        let ended = self.run_terms(&mut requests, first_term).await;
        drain_requests(requests).await;
        ended
    }

    async fn run_terms(
        &mut self,
        requests: &mut mpsc::Receiver<SequencerRequest>,
        first_term: oneshot::Sender<()>,
    ) -> Result<(), String> {
        let mut first_term = Some(first_term);
        let mut last_term = 0;
        while let Some(term) = self.wait_until_elected(last_term, requests).await? {
            last_term = term;
            let has_fresh_secret = std::mem::take(&mut self.has_fresh_secret);
            if !has_fresh_secret {
                self.shared.confirm_secrets().map_err(|why| why.to_string())?;
            }
            let raft = self.raft.clone();
            let shared = self.shared.clone();
            let restart = self.restart.clone();
            let mut sequencer = self.start_sequencer(view_of(term));
            // Ignore a failure to signal the first term. The receiver is gone only if the node is already stopping.
            let _ = first_term.take().map(|first_term| first_term.send(()));
            let work = async {
                restart.record(&mut sequencer, &shared, has_fresh_secret).await?;
                sequencer.run(requests).await
            };
            let ended = while_leading(&raft, term, work).await;
            match ended {
                Ok(()) => return Ok(()),
                Err(TermEnd::Failed(why)) => return Err(why),
                Err(TermEnd::LeadershipLost) => {
                    let keeps_running = sequencer.abandon();
                    self.shared.discard_uncommitted();
                    if !keeps_running {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    /// Creates a sequencer that starts from the committed state.
    fn start_sequencer(&mut self, view: u64) -> Sequencer<'_> {
        let head = self.shared.committed().state.clone();
        let view = if failpoints::active(Failpoint::ViewReused) { view.min(head.tx_id().view.max(2)) } else { view };
        self.shared.set_view(view);
        let history = self.shared.history();
        let tree = history.tree().clone();
        let last_signature = history.last_signature();
        drop(history);
        let bytes = self.shared.chunk_bytes();
        let sealer = Sealer::new(self.signer.clone(), tree, last_signature, self.chunk_size, bytes);
        let sealer = sealer.with_recovery_start(self.shared.missing_private().map(|missing| missing.last.seqno + 1));
        let sequencer = Sequencer::new(
            view,
            head,
            sealer,
            self.shared.clone(),
            self.raft.clone(),
            self.restart.links.clone(),
            &self.retention,
        );
        self.snapshots.iter_mut().for_each(SnapshotSchedule::continue_after_copies);
        sequencer.with_snapshots(self.snapshots.as_mut())
    }

    /// Waits until this node is the leader in a term later than `last_term`, and returns that term. Returns `None`
    /// after a stop request.
    async fn wait_until_elected(
        &self,
        last_term: u64,
        requests: &mut mpsc::Receiver<SequencerRequest>,
    ) -> Result<Option<u64>, String> {
        let mut metrics = self.raft.metrics();
        loop {
            let now = metrics.borrow_and_update().clone();
            now.running_state.as_ref().map_err(ToString::to_string)?;
            if now.current_term > last_term && has_caught_up(&now) {
                return Ok(Some(now.current_term));
            }
            self.retention.purge().await?;
            // A newly elected leader is about to order transactions, so leave requests queued instead of rejecting
            // them.
            let is_leader = now.state == ServerState::Leader && now.current_term > last_term;
            tokio::select! {
                biased;
                changed = metrics.changed() => changed.map_err(|why| raft_error(&self.raft, why))?,
                request = requests.recv(), if !is_leader => {
                    if !request.is_some_and(SequencerRequest::reject) {
                        return Ok(None);
                    }
                }
            }
        }
    }
}

/// Returns whether this node is the leader and has applied all entries committed in previous terms. This is the case
/// once it has applied the first entry of its own term.
fn has_caught_up(now: &Metrics) -> bool {
    let applied = now.last_applied.map(|applied| applied.leader_id.term);
    let has_applied = applied == Some(now.current_term) || failpoints::active(Failpoint::LeaderNotCaughtUp);
    now.state == ServerState::Leader && has_applied
}

/// Drops all queued requests, which notifies their senders. Keeps receiving until the channel is empty, because a
/// sender that has reserved a slot but not yet sent would otherwise wait forever.
async fn drain_requests(mut requests: mpsc::Receiver<SequencerRequest>) {
    requests.close();
    while requests.recv().await.is_some() {}
}

/// Runs `work` for as long as this node is the leader in `term` and openraft is running.
///
/// `work` alone would not notice either change. openraft also writes independently when it purges the log, and stops if
/// that write fails. An in-flight batch may also never complete after another node has taken over.
async fn while_leading(
    raft: &Raft<TypeConfig>,
    term: u64,
    work: impl Future<Output = Result<(), TermEnd>>,
) -> Result<(), TermEnd> {
    let mut metrics = raft.metrics();
    let is_over = |now: &Metrics| {
        let is_deposed = now.state != ServerState::Leader || now.current_term != term;
        now.running_state.is_err() || (is_deposed && !failpoints::active(Failpoint::LeadershipLossIgnored))
    };
    let over = async {
        match metrics.wait_for(is_over).await {
            Ok(now) => match &now.running_state {
                Ok(()) => TermEnd::LeadershipLost,
                Err(why) => TermEnd::Failed(why.to_string()),
            },
            Err(why) => TermEnd::Failed(raft_error(raft, why)),
        }
    };
    tokio::select! {
        biased;
        ended = over => Err(ended),
        done = work => done,
    }
}

/// Confirms with a quorum that this node is still the leader. All waiting callers share the next round of messages.
#[derive(Default)]
pub(crate) struct LeadershipCheck {
    /// Number of leadership confirmation rounds that have started. Each round asks a quorum whether this node is still
    /// the leader.
    started: AtomicU64,
    /// The number of the last completed round, and the term if that round confirmed leadership. The lock is held while
    /// a round runs.
    last: Mutex<(u64, Option<u64>)>,
}

impl LeadershipCheck {
    /// Returns the current term once leadership has been confirmed by a round that started after this call.
    ///
    /// # Errors
    /// Returns [`SubmitError::NotLeader`] if this node is not the leader or no quorum responds.
    pub(crate) async fn confirm(&self, group: &Group) -> Result<u64, SubmitError> {
        if failpoints::active(Failpoint::ReadWithoutQuorum) {
            return Ok(group.raft().server_metrics().borrow().vote.leader_id.term);
        }
        self.join(|| group.confirm_leadership()).await.ok_or(SubmitError::NotLeader)
    }

    /// Returns the result of the first confirmation round that starts after this call.
    async fn join<F: Future<Output = Option<u64>>>(&self, round: impl FnOnce() -> F) -> Option<u64> {
        let wanted = self.started.load(SeqCst) + 1;
        let mut last = self.last.lock().await;
        if last.0 < wanted {
            // If this caller is cancelled, its round has no result, and the next caller starts a new round.
            let number = self.started.fetch_add(1, SeqCst) + 1;
            *last = (number, round().await);
        }
        last.1
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use kv::{State, Tx};
    use tokio::{
        task::JoinSet,
        time::{sleep, timeout},
    };

    use super::*;
    use crate::{PendingTransaction, transaction::Submission};

    #[tokio::test]
    async fn requests_queued_during_shutdown_fail() {
        let (sender, requests) = mpsc::channel(1);
        let permit = sender.reserve().await.unwrap();
        let draining = tokio::spawn(drain_requests(requests));
        sender.closed().await;
        let transaction = PendingTransaction::new(Tx::new(State::default()), [0; 32]);
        let (submission, answer) = Submission::new(transaction).unwrap();
        permit.send(SequencerRequest::Submit(Box::new(submission)));
        assert!(timeout(Duration::from_secs(5), answer).await.unwrap().is_err());
        draining.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_callers_share_the_next_round() {
        let check = Arc::new(LeadershipCheck::default());
        let rounds = Arc::new(AtomicU64::new(0));
        let mut callers = JoinSet::new();
        for caller in 0..100 {
            let check = check.clone();
            let rounds = rounds.clone();
            callers.spawn(async move {
                // The first caller starts a round, and all the other callers arrive while that round is running.
                sleep(Duration::from_millis(u64::from(caller > 0))).await;
                let round = || async {
                    sleep(Duration::from_secs(1)).await;
                    Some(rounds.fetch_add(1, SeqCst))
                };
                (caller, check.join(round).await)
            });
        }
        let results = callers.join_all().await;
        assert_eq!(rounds.load(SeqCst), 2);
        assert!(results.into_iter().all(|(caller, round)| round == Some(u64::from(caller > 0))));
    }

    #[tokio::test(start_paused = true)]
    async fn cancelled_round_does_not_confirm_leadership() {
        let check = LeadershipCheck::default();
        let hangs = check.join(std::future::pending);
        assert!(tokio::time::timeout(Duration::from_secs(1), hangs).await.is_err());
        assert_eq!(check.join(|| async { None }).await, None);
        assert_eq!(check.join(|| async { Some(7) }).await, Some(7));
    }
}
