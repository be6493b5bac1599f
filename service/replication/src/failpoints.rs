//! Failpoints: deliberate bugs that the tests of this crate enable, to prove that the tests detect them.
//!
//! They exist only with the Cargo feature `failpoints`, which is requested by this crate's dev-dependency on itself and
//! by nothing else. Without the feature, [`active`] is a constant `false` and the guarded code is compiled out.

/// A deliberate bug, named after its effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[cfg_attr(
    not(feature = "failpoints"),
    expect(unreachable_pub, reason = "public for tests only")
)]
pub enum Failpoint {
    /// Clients get their answer when the batch is sealed, before it is durable.
    AcknowledgedBeforeDurable,
    /// Recovery removes the last frame of the raft log although it is valid.
    ValidFrameTruncated,
    /// Recovery accepts a torn last frame of the raft log.
    TornFrameAccepted,
    /// Recovery does not erase a torn frame before the next frame overwrites its beginning.
    TornFrameNotErased,
    /// A restart keeps using the ledger secret of the previous process.
    LedgerSecretReused,
    /// The checkpoint is written before the chunk file is complete.
    CheckpointBeforeChunk,
    /// The checkpoint is kept in memory only, and the raft log is purged up to it.
    CheckpointNotWritten,
    /// The raft log is purged before the chunk with the same entries is complete.
    LogPurgedBeforeChunk,
    /// A restart trusts the open chunk file of the previous process.
    OpenChunkTrusted,
    /// A new segment of the raft log is renamed before its content is synced.
    SegmentRenamedBeforeSync,
    /// A vote is kept in memory only.
    VoteNotPersisted,
    /// After a failed sync, the raft log continues on a new file handle.
    FailedSyncIgnored,
    /// A failed write to the raft log is treated as successful.
    FailedWriteIgnored,
    /// A batch is applied although it was sealed in an earlier term than the one that logged it.
    StaleBatchApplied,
    /// A new leader orders transactions before it has applied all committed entries of earlier terms.
    LeaderNotCaughtUp,
    /// A new leader orders transactions in the view of its predecessor.
    ViewReused,
    /// On loss of leadership, waiting clients are told that their transactions are committed.
    AcknowledgedOnLeadershipLoss,
    /// A former leader keeps the ledger secret of an uncommitted rekey.
    UncommittedSecretKept,
    /// A former leader indexes uncommitted writes after other transactions have taken their seqnos.
    UncommittedWritesIndexed,
    /// A former leader keeps waiting for its batch in flight.
    LeadershipLossIgnored,
    /// A leader answers linearizable reads without confirming its leadership with a quorum.
    ReadWithoutQuorum,
    /// A follower ignores replicated rekeys.
    ReplicatedRekeyIgnored,
    /// A follower appends replicated batches twice.
    ReplicatedBatchAppendedTwice,
    /// A follower does not end its chunk file where the leader did.
    ReplicatedChunkEndIgnored,
    /// A follower applies only the first batch of an installed snapshot.
    InstalledSnapshotTruncated,
    /// A node stands for election without asking the others first.
    ElectionWithoutPoll,
    /// All nodes stand for election after the same time.
    PatienceNotRandom,
    /// A leader that no majority answers keeps sending.
    IsolatedLeaderNotSilent,
    /// A large message begins anew whenever openraft has waited for a heartbeat.
    AppendBegunAnew,
    /// A node that has started again votes before it has what its disk may have lost.
    VotesAtOnce,
    /// Removed nodes, which get no further ledger secret, keep their votes.
    VotesOfRemovedKept,
    /// The voters can change while a new ledger secret is about to be committed.
    VotersNotLocked,
    /// All voters that are left after a removal keep their votes, even if one of them is down and all are needed.
    RemainingVotesKept,
    /// A leader that hands over does not tell its successor that nothing was lost.
    SuccessorNotTold,
    /// Not a bug: the node is of the next release, which supports one more level of formats.
    NextRelease,
    /// A replaced node reuses its raft ID with an empty vote. Only the test harness can do this.
    #[cfg(feature = "failpoints")]
    VoteForgotten,
    /// A decision stands although its state was read before the present term. Only callers can do this.
    #[cfg(feature = "failpoints")]
    EarlierViewAccepted,
    /// The record of a restart does not have the new ledger secret for the other nodes. Only callers can do this.
    #[cfg(feature = "failpoints")]
    RestartSecretNotSent,
}

#[cfg(feature = "failpoints")]
thread_local! {
    static ENABLED: std::cell::Cell<Option<Failpoint>> = const { std::cell::Cell::new(None) };
}

/// Enables a failpoint, or none, for this thread and for the threads of ledgers that it starts.
#[cfg(feature = "failpoints")]
pub fn enable(failpoint: impl Into<Option<Failpoint>>) {
    ENABLED.set(failpoint.into());
}

/// Returns whether the failpoint is enabled on this thread.
#[cfg(feature = "failpoints")]
#[must_use]
pub fn active(failpoint: Failpoint) -> bool {
    ENABLED.get() == Some(failpoint)
}

/// Failpoints are compiled out: always `false`.
#[cfg(not(feature = "failpoints"))]
pub(crate) const fn active(_failpoint: Failpoint) -> bool {
    false
}

/// Wraps the work of a new thread so that it inherits the failpoint of this thread.
#[cfg(feature = "failpoints")]
pub(crate) fn inherit<T>(work: impl FnOnce() -> T + Send) -> impl FnOnce() -> T + Send {
    let failpoint = ENABLED.get();
    move || {
        enable(failpoint);
        work()
    }
}

/// Failpoints are compiled out: returns `work` unchanged.
#[cfg(not(feature = "failpoints"))]
pub(crate) fn inherit<T>(work: impl FnOnce() -> T + Send) -> impl FnOnce() -> T + Send {
    work
}
