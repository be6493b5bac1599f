//! The commit path. It accepts transactions, and responds once they are signed, durable on a quorum and applied.
//!
//! # From submission to response
//!
//! ```text
//! submit ─► sequencer ─► sealer ─► openraft ─► segment log ─► state machine ─► chunk files, state, answers
//!           conflicts,   entries,  quorum      fdatasync      (apply)
//!           seqnos       signature
//! ```
//!
//! 1. A [`PendingTransaction`] consists of a read set, a write set and the encoded writes. [`Replica::submit`] queues
//!    it for the *commit thread*, which drives all further steps from a single-threaded runtime.
//! 2. The [`sequencer`] runs on the leader. It validates the read set against its *head*, which is the state after all
//!    ordered transactions, whether committed or not. On a conflict, the caller receives the head and can rerun the
//!    transaction. Otherwise the transaction is assigned the next seqno, and its writes are applied to the head.
//! 3. The [`sealer`] encodes a batch of transactions as ledger entries, encrypts their private writes, appends them to
//!    the Merkle tree, and ends the batch with a transaction that signs the root.
//! 4. The batch becomes a single Raft log entry ([`log`]), so all of its transactions share one `fdatasync`. Under
//!    load, the *log thread* writes and syncs it, while the commit thread applies the previous batch, and orders and
//!    signs the next one. The [`pipeline`] allows two uncommitted batches, and is drained around a rekey, at the end of a
//!    chunk and before an exclusive slot (D109).
//! 5. Once the entry is committed, the [`state_machine`] appends it to the chunk file, publishes the new state, and
//!    responds to the callers.
//!
//! # Raft and CCF terminology
//!
//! | Raft | Ledger |
//! |---|---|
//! | term *t* | view *t* + 1; a leader orders transactions only in its own view |
//! | log entry | a batch of consecutive transactions that ends with a signature |
//! | commit index | [`CommittedState`], which is always at a signature |
//! | snapshot, log compaction | a [`checkpoint`], at which complete, synced chunk files replace the Raft log |
//!
//! A node's [`leadership`] lasts for one term. Losing it discards the head and every other uncommitted change, and
//! fails pending requests with [`SubmitError::Unconfirmed`]. Followers apply the same batches and write byte-identical
//! chunk files. A single node runs the same code as a group of one.
//!
//! # Restart
//!
//! [`open()`] verifies the complete chunk files and then the Raft log that follows them, without modifying anything. It
//! can start from one of the state [`snapshots`], which are unrelated to Raft snapshots. [`OpenedLedger::start`] then
//! continues in a new view, under a new ledger secret. If the keys are lost, [`recover`] continues the ledger as a new
//! service ([`recovery`]).
//!
//! # Multiple nodes
//!
//! The [`group`] module carries openraft's messages over a [`Transport`], runs elections, and changes the membership. A
//! node starts an election only if a majority would vote for it, and a leader without a majority rejects transactions
//! ([`SubmitError::NoQuorum`]). A leader whose disk hangs stops its heartbeats, so that the other voters replace it.
//!
//! A restarted node resumes from its disk ([`open_member`]). The host may have rolled that disk back, so the node votes
//! only after catching up with everything that the other nodes know of. If all nodes have restarted, the next leader
//! records the restart ([`RestartRecorder`]).
//!
//! # Joining and lagging nodes
//!
//! A joining node fetches the chunk files and the latest state snapshot from other nodes ([`fetch_ledger`]), and
//! [`open_fetched`] verifies them. The leader then sends the rest from its Raft log. If the log does not reach back far
//! enough, the leader sends a Raft snapshot, which identifies the chunk files to fetch first ([`catch_up`]). A rekey
//! transaction carries the next ledger secret for each trusted node ([`SecretOpener`]).
//!
//! # Reads
//!
//! [`Replica::committed`] returns an immutable state and never blocks. [`Replica::read_linearizable`] first confirms
//! leadership with a quorum. The [`history_queries`] module returns past values and receipts, which it locates through
//! the [`history_index`].
//!
//! # Invariants
//!
//! - A batch is valid only in the term in which it was sealed, and only directly after the last transaction. Every node
//!   skips an invalid batch in the same way, so no transaction ID or IV is ever used twice.
//! - The history index is derived data. Until all Merkle leaves have been checked against the root of the snapshot that
//!   the node started from, queries for a leaf return `indexing` rather than a wrong result.
//! - Openraft is told about a snapshot only after the snapshot's transactions are in the node's ledger files, because a
//!   vote must never count for transactions that are not on disk.
//! - A new format is written only at a level that all trusted nodes support. The leader raises the level in the ledger,
//!   and a cgs version that does not support the level stops and reports the reason.
//! - Removed nodes lose their votes before a new ledger secret is created, because they do not receive the secret and
//!   the group would otherwise wait for them. `choose_voters` selects the voters here and in `node`.
//! - At most one ordered transaction uses a prepared ledger secret, even if that one is discarded (`PreparedSecret`).
//! - The node never orders a transaction that the next startup would be unable to read. The same function
//!   (`LedgerSecrets::apply_record`) validates a ledger secret record before it is written and when it is read.
//! - The process stops after a failed sync, because the file's contents are then unknown.
//! - A recovery needs no secret until the recovery shares supply one, and it trusts only what the previous service
//!   signed. No transaction can read or write a private table until the private tables have been restored.
//! - A recovery can be killed at any point, and the next attempt loses no data.
//! - Complete chunks and snapshots are byte-identical on all nodes. A transfer can therefore resume from any node, and
//!   any difference shows that two states have diverged.

mod background;
mod catch_up;
mod checkpoint;
mod commit_thread;
mod current_secret;
mod error;
#[cfg(feature = "failpoints")]
pub mod failpoints;
#[cfg(not(feature = "failpoints"))]
mod failpoints;
mod format;
mod group;
mod history_index;
mod history_queries;
mod index_files;
#[cfg(feature = "failpoints")]
pub mod inspect;
mod leadership;
mod loader;
pub mod log;
mod merkle_blocks;
mod message;
mod open;
mod options;
mod pipeline;
mod private_tables;
mod recovery;
mod replay;
mod replica;
mod retention;
mod sealer;
mod sequencer;
mod service;
mod shared;
mod snapshots;
mod state_machine;
mod store;
mod transaction;
mod transfer;
pub mod types;

pub use background::Background;
pub use current_secret::current_secret;
pub use error::{ReplicationError, Result, SubmitError, TransferError};
pub use format::{FORMAT, FORMAT_LEVEL, format_level, raise_format};
pub use group::{
    EligibleMember, GroupError, GroupMember, GroupNode, GroupRole, GroupStatus, GroupView, MemberHealth, NodeAhead,
    Participation, RaftTiming, RejoinStatus, RestartRecorder, SecretOpener, TermOpener, choose_voters, raft_id,
};
pub use history_index::{HistoryRange, IndexProgress, IndexStatus, ScanOrder, TransactionQuery, is_watched};
pub use history_queries::{HistoricalTransaction, HistoricalWrite, HistoryPage, QueryError, TransactionPage};
pub use message::{MAX_MESSAGE, MessageError, ResponseFuture, Transport, Unreachable};
pub use open::{MemberRole, OpenedLedger, member_role, open, open_fetched, open_member};
pub use options::Options;
pub use private_tables::PrivateTables;
pub use recovery::{DiscardedTail, RecoveredLedger, recover};
pub use replica::Replica;
pub use sealer::{Signer, SigningCertificate};
pub use shared::{BATCH_SIZE_BUCKETS, CommitStats};
pub use snapshots::{SnapshotOptions, SnapshotStatus};
pub use transaction::{
    CommittedState, ExclusiveSlot, MAX_SLOT_HOLD, PENDING, PENDING_CONTENDED, PENDING_GOVERNANCE, PendingTransaction,
    PreparedSecret, SlotPurpose,
};
pub use transfer::{FetchProgress, fetch_ledger};
