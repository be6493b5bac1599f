//! The commit path: takes transactions, and answers when they are signed, durable on a quorum and applied.
//!
//! # From a transaction to its answer
//!
//! ```text
//! submit ─► sequencer ─► sealer ─► openraft ─► segment log ─► state machine ─► chunk files, state, answers
//!           conflicts,   entries,  quorum      fdatasync      (apply)
//!           seqnos       signature
//! ```
//!
//! 1. A [`PendingTransaction`] is a read set, a write set and the encoded writes. [`Replica::submit`] queues it for the
//!    *commit thread*, which runs all further steps in a single-threaded runtime.
//! 2. The [`sequencer`] runs on the leader. It validates the read set against its *head*, the state after all ordered
//!    transactions, committed or not. A conflict is returned to the caller with the head, to run again. Otherwise the
//!    transaction gets the next seqno, and its writes are applied to the head.
//! 3. The [`sealer`] encodes a batch of transactions as ledger entries, encrypts their private writes, appends them to
//!    the Merkle tree, and ends the batch with a transaction that signs the root.
//! 4. The batch is one entry of the raft log ([`log`]): one `fdatasync` for all of its transactions. The next batch
//!    fills meanwhile (group commit).
//! 5. Once the entry is committed, the [`state_machine`] appends it to the chunk file, publishes the new state, and
//!    answers the callers.
//!
//! # Raft terms and CCF's names
//!
//! | Raft | Ledger |
//! |---|---|
//! | term *t* | view *t* + 1; a leader orders transactions in its own view only |
//! | log entry | a batch: consecutive transactions that end with a signature |
//! | commit index | [`CommittedState`], always at a signature |
//! | snapshot, log compaction | a [`checkpoint`]: complete, synced chunk files replace the raft log up to their end |
//!
//! A [`leadership`] lasts for one term. Losing it discards the head and every other uncommitted change, and fails the
//! waiting requests with [`SubmitError::Unconfirmed`]. Followers apply the same batches and write the same chunk files,
//! byte for byte. A single node is a group of one on the same path.
//!
//! # Restart
//!
//! [`open()`] verifies complete chunk files, then the raft log after them, and changes nothing. Optionally it begins
//! with one of the [`snapshots`] of the state, which are unrelated to raft's. [`OpenedLedger::start`] then continues in
//! a new view, under a new ledger secret. If the keys are lost, [`recover`] continues the ledger as a new service
//! ([`recovery`]).
//!
//! # Several nodes
//!
//! [`group`] carries the messages of openraft over a [`Transport`], holds elections, and changes the membership. A node
//! stands for election only if a majority would vote for it, and a leader without a majority refuses transactions
//! ([`SubmitError::NoQuorum`]).
//!
//! A node that starts again continues from its disk ([`open_member`]). The host may have put that back, so it votes only
//! after it has all that the others know of. If all nodes have started again, the next leader records that
//! ([`RestartRecorder`]).
//!
//! # Nodes that join or are late
//!
//! A joining node fetches the chunk files and the newest snapshot of the state from other nodes ([`fetch_ledger`]), and
//! [`open_fetched`] verifies them. The leader then sends the rest from its raft log. If the log does not reach back far
//! enough, it sends a raft snapshot, which names the chunk files to fetch first ([`catch_up`]). A rekey contains the
//! next ledger secret for each trusted node ([`SecretOpener`]).
//!
//! # Reads
//!
//! [`Replica::committed`] returns an immutable state and never blocks. [`Replica::read_linearizable`] confirms
//! leadership with a quorum first. [`history_queries`] answer with earlier values and receipts, located by the
//! [`history_index`].

mod background;
mod catch_up;
mod checkpoint;
mod commit_thread;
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
pub use error::{ReplicationError, Result, SubmitError, TransferError};
pub use format::{FORMAT, FORMAT_LEVEL, format_level, raise_format};
pub use group::{
    EligibleMember, GroupError, GroupMember, GroupNode, GroupRole, GroupStatus, GroupView, MemberHealth, NodeAhead,
    Participation, RestartRecorder, Returning, SecretOpener, Timing, choose_voters, raft_id,
};
pub use history_index::{HistoryRange, IndexProgress, IndexStatus, ScanOrder, TransactionQuery, is_watched};
pub use history_queries::{HistoricalTransaction, HistoricalWrite, HistoryPage, QueryError, TransactionPage};
pub use message::{MAX_MESSAGE, MessageError, Sending, Transport, Unreachable};
pub use open::{MemberRole, OpenedLedger, member_role, open, open_fetched, open_member};
pub use options::Options;
pub use private_tables::PrivateTables;
pub use recovery::{Discarded, RecoveredLedger, recover};
pub use replica::Replica;
pub use sealer::{Signer, SigningCertificate};
pub use shared::{BATCH_SIZE_BUCKETS, CommitStats};
pub use snapshots::{SnapshotOptions, SnapshotStatus};
pub use transaction::{
    CommittedState, ExclusiveSlot, MAX_SLOT_HOLD, PENDING, PENDING_GOVERNANCE, PendingTransaction, Status,
};
pub use transfer::{FetchProgress, fetch_ledger};
