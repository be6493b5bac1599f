//! Failpoints are deliberate bugs that this crate's tests enable in order to prove that the tests detect them.
//!
//! Failpoints require the `failpoints` Cargo feature, which only this crate's dev-dependency on itself enables. Without
//! the feature, [`active`] is a constant `false` and the guarded code is compiled out.

/// A deliberate bug, named after its effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[cfg_attr(not(feature = "failpoints"), expect(unreachable_pub, reason = "public for tests only"))]
pub enum Failpoint {
    /// Clients receive their response when the batch is sealed, before it is durable.
    AcknowledgedBeforeDurable,
    /// Crash recovery removes the last Raft log frame even though the frame is valid.
    ValidFrameTruncated,
    /// Crash recovery accepts a torn frame at the end of the Raft log.
    TornFrameAccepted,
    /// Crash recovery does not erase a torn frame before the next frame overwrites its beginning.
    TornFrameNotErased,
    /// A restarted node keeps using the previous process's ledger secret.
    LedgerSecretReused,
    /// The checkpoint is written before the chunk file is complete.
    CheckpointBeforeChunk,
    /// The checkpoint is never persisted, but the Raft log is still purged up to it.
    CheckpointNotWritten,
    /// Raft log entries are purged before the chunk that contains them is complete.
    LogPurgedBeforeChunk,
    /// A restarted node trusts the previous process's open chunk file.
    OpenChunkTrusted,
    /// A new Raft log segment is renamed before its contents are synced.
    SegmentRenamedBeforeSync,
    /// A Raft vote is held in memory but never persisted.
    VoteNotPersisted,
    /// After a failed sync, the Raft log continues writing through a new file handle.
    FailedSyncIgnored,
    /// A failed Raft log write is treated as successful.
    FailedWriteIgnored,
    /// A batch is applied even though it was sealed in an older term than the term of its log entry.
    StaleBatchApplied,
    /// A new leader orders transactions before applying all committed entries from previous terms.
    LeaderNotCaughtUp,
    /// A new leader orders transactions in its predecessor's view.
    ViewReused,
    /// When a node loses leadership, it reports pending transactions to their clients as committed.
    AcknowledgedOnLeadershipLoss,
    /// A former leader keeps the ledger secret of an uncommitted rekey.
    UncommittedSecretKept,
    /// A former leader indexes its uncommitted writes after their seqnos were reassigned to other transactions.
    UncommittedWritesIndexed,
    /// A former leader keeps waiting for its in-flight batch.
    LeadershipLossIgnored,
    /// A leader serves linearizable reads without confirming its leadership with a quorum.
    ReadWithoutQuorum,
    /// A follower ignores replicated rekeys.
    ReplicatedRekeyIgnored,
    /// A follower appends replicated batches twice.
    ReplicatedBatchAppendedTwice,
    /// A follower does not end its chunk file where the leader did.
    ReplicatedChunkEndIgnored,
    /// A follower applies only the first batch of an installed snapshot.
    InstalledSnapshotTruncated,
    /// A node starts an election without first polling the other voters (pre-vote).
    ElectionWithoutPoll,
    /// The election timeout is not randomised, so all nodes use the same value.
    PatienceNotRandom,
    /// A leader keeps sending messages although it cannot reach a majority.
    IsolatedLeaderNotSilent,
    /// A large message is resent from the start each time openraft times out after one heartbeat interval.
    AppendBegunAnew,
    /// A restarted node votes before regaining the entries that its disk may have lost.
    VotesAtOnce,
    /// Removed nodes remain voters, although they receive no further ledger secrets.
    VotesOfRemovedKept,
    /// The voter set can change while a new ledger secret is about to be committed.
    VotersNotLocked,
    /// After a removal, all remaining voters stay voters, even if one of them is down and the quorum needs them all.
    RemainingVotesKept,
    /// During a handover, the leader does not confirm to its successor that no entries were lost.
    SuccessorNotTold,
    /// A leader hands over while transactions that it has accepted are still queued.
    HandOverNotDrained,
    /// Not a bug. Simulates the next cgs version, which supports one more format level.
    NextRelease,
    /// Not a bug. Suspends the log appends of the node with this Raft ID. A simulated disk cannot block, because all
    /// simulated nodes share one thread.
    DiskHangs(u64),
    /// A replacement node reuses the old Raft ID with an empty vote. Only the test harness can inject this bug.
    #[cfg(feature = "failpoints")]
    VoteForgotten,
    /// A request's result is accepted although it is based on state that was read before the current leader's term. The
    /// bug lies outside this crate, so only its callers can inject it.
    #[cfg(feature = "failpoints")]
    EarlierViewAccepted,
    /// The restart record omits the new ledger secret for the other nodes. Only callers of this crate can inject this
    /// bug.
    #[cfg(feature = "failpoints")]
    RestartSecretNotSent,
}

#[cfg(feature = "failpoints")]
thread_local! {
    static ENABLED: std::cell::Cell<Option<Failpoint>> = const { std::cell::Cell::new(None) };
}

/// Enables a failpoint for this thread and for the threads of any ledger that it starts. `None` disables failpoints.
#[cfg(feature = "failpoints")]
pub fn enable(failpoint: impl Into<Option<Failpoint>>) {
    ENABLED.set(failpoint.into());
}

/// Returns whether the failpoint is enabled on this thread.
#[cfg(feature = "failpoints")]
pub fn active(failpoint: Failpoint) -> bool {
    ENABLED.get() == Some(failpoint)
}

/// Always returns `false`, because failpoints are compiled out.
#[cfg(not(feature = "failpoints"))]
pub(crate) const fn active(_failpoint: Failpoint) -> bool {
    false
}

/// Wraps a new thread's closure so that it inherits the current thread's failpoint.
#[cfg(feature = "failpoints")]
pub(crate) fn inherit<T>(work: impl FnOnce() -> T + Send) -> impl FnOnce() -> T + Send {
    let failpoint = ENABLED.get();
    move || {
        enable(failpoint);
        work()
    }
}

/// Returns `work` unchanged, because failpoints are compiled out.
#[cfg(not(feature = "failpoints"))]
pub(crate) fn inherit<T>(work: impl FnOnce() -> T + Send) -> impl FnOnce() -> T + Send {
    work
}
