//! Wire format of messages between the nodes in a group.
//!
//! | Bytes | Field |
//! |---|---|
//! | 1 | version |
//! | 4 | header length, little-endian |
//! | n | JSON header, either a [`NodeRequest`] or a [`Response`] |
//! | … | body, whose format depends on the header |

use std::{future::Future, pin::Pin};

use bytes::{BufMut, Bytes, BytesMut};
use openraft::{
    BasicNode, SnapshotMeta,
    raft::{AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    log::{LogId, Vote},
    store::ChunkPosition,
};

const VERSION: u8 = 1;

/// Maximum size of a message header, in bytes.
const MAX_HEAD: usize = 64 << 10;

/// Maximum size of a node-to-node message, in bytes. Larger payloads are sent in parts.
pub const MAX_MESSAGE: usize = 2 << 20;

/// Header of a request to another node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeRequest {
    /// Raft ID of the sender.
    pub(crate) from: u64,
    /// The sender's Raft term, if the sender is the leader and a majority of the voters is responding to it.
    pub(crate) leads: Option<u64>,
    pub(crate) message: Message,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Raft(RaftMessage),
    Election(ElectionMessage),
    /// A request for ledger files.
    File(FileRequest),
    /// One part of a message that is too large to send whole. The body contains the part's bytes.
    Part(Part),
}

/// A Raft protocol message.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum RaftMessage {
    /// Appends the log entries in the message body.
    Append {
        vote: Vote,
        prev: Option<LogId>,
        committed: Option<LogId>,
    },
    Vote(VoteRequest<u64>),
    /// Installs the snapshot in the message body.
    Snapshot {
        vote: Vote,
        meta: SnapshotMeta<u64, BasicNode>,
    },
}

/// An election message that extends openraft's protocol.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum ElectionMessage {
    /// A liveness check, which also asks the receiver to confirm that it has not voted in a term later than `term`.
    Ping { term: u64 },
    /// A pre-vote, which asks whether the receiver would vote for the sender, whose log ends at `last`.
    Poll {
        last: Option<LogId>,
        /// Whether the sender understands [`Response::InDoubt`]. If not, the receiver never sends that response.
        #[serde(default)]
        knows_doubt: bool,
    },
    /// Sent by the leader of `term` when it hands over leadership. Asks the receiver to stand for election as its
    /// successor.
    Stand { term: u64 },
    /// Asks for the receiver's role and log position. The restarted node with Raft ID `node` uses the response to learn
    /// whether the group has a leader that does not depend on that node.
    Return { node: u64 },
}

/// Position of one part within a multi-part message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    /// Sequence number that the sender assigned to the whole message.
    pub(crate) number: u64,
    pub(crate) offset: usize,
    /// Size of the whole message in bytes.
    pub(crate) total: usize,
}

/// Header of a response.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Append(AppendEntriesResponse<u64>),
    Vote(VoteResponse<u64>),
    Snapshot(SnapshotResponse<u64>),
    /// Number of bytes of a multi-part message received so far.
    Received(usize),
    /// The yes-or-no response to an [`ElectionMessage`].
    Election(bool),
    /// Response to a pre-vote. The responding node would vote for the candidate, but has resumed from its disk, which
    /// may have been rolled back, and may therefore have forgotten a previous vote.
    InDoubt,
    /// The response to [`ElectionMessage::Return`], with which a restarted node asks for a peer's role and log
    /// position.
    Standing(PeerStanding),
    /// The response to a file request. The body contains the requested part of the file.
    File(FileResponse),
}

/// A node's role and log position, as reported to a peer that has restarted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerStanding {
    /// The responding node's role.
    pub(crate) role: StandingRole,
    /// The last entry in the responding node's log.
    pub(crate) last: Option<LogId>,
    /// The last entry that the restarted node acknowledged to the responding leader.
    pub(crate) confirmed: Option<LogId>,
    /// The latest position that the responding node knows to be committed. Older cgs versions omit this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) committed: Option<CommittedEnd>,
}

/// The latest position that a node knows to be committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CommittedEnd {
    /// The last committed Raft log entry.
    pub(crate) entry: LogId,
    /// View of the last committed transaction.
    pub(crate) view: u64,
    /// Seqno of the last committed transaction.
    pub(crate) seqno: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StandingRole {
    /// The responding node is the leader and does not depend on the restarted node: either a majority follows the
    /// leader without the restarted node, or the leader is part of every possible majority.
    Leads,
    Votes,
    /// The node receives the log but does not vote.
    Learns,
    /// The responding node has itself restarted, and is still asking its peers for their roles and log positions.
    Asks,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FileRequest {
    /// Asks which files can be fetched.
    Overview,
    /// Asks for entries from a complete chunk.
    Chunk(ChunkPosition),
    /// Asks for part of a snapshot file.
    Snapshot { name: String, offset: u64 },
}

/// The ledger files that a node can serve.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Overview {
    /// Last seqno in the complete chunks, or 0 if there are none.
    pub(crate) last: u64,
    /// Name of the latest snapshot whose evidence is in the complete chunks.
    pub(crate) snapshot: Option<String>,
}

/// Response to a [`FileRequest`]. Any file data follows in the message body.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FileResponse {
    /// The files that can be fetched.
    Overview(Overview),
    /// Part of a complete chunk. `last` is the chunk's last seqno, and `end` is the offset at which its entries end.
    Chunk { last: u64, end: u64 },
    /// Part of a snapshot file whose total size is `size`.
    Snapshot { size: u64 },
    /// The file does not exist on this node, or cannot be read.
    Unavailable,
}

pub(crate) fn encode(head: &impl Serialize, body: &[u8]) -> Result<Bytes, MessageError> {
    let head = serde_json::to_vec(head).map_err(invalid)?;
    let length = u32::try_from(head.len())
        .ok()
        .filter(|_| head.len() <= MAX_HEAD)
        .ok_or_else(|| invalid("the header is too long"))?;
    let mut bytes = BytesMut::with_capacity(5 + head.len() + body.len());
    bytes.put_u8(VERSION);
    bytes.put_u32_le(length);
    bytes.put_slice(&head);
    bytes.put_slice(body);
    Ok(bytes.freeze())
}

/// Splits a message into its decoded header and its body. The body is not copied.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &Bytes) -> Result<(T, Bytes), MessageError> {
    let (version, rest) = bytes.split_first().ok_or_else(|| invalid("the message is empty"))?;
    if *version != VERSION {
        return Err(invalid(format!("unknown version {version}")));
    }
    let (length, rest) = rest.split_first_chunk::<4>().ok_or_else(|| invalid("the message is truncated"))?;
    let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
    let (head, body) =
        rest.split_at_checked(length.min(MAX_HEAD + 1)).ok_or_else(|| invalid("the message is truncated"))?;
    if length > MAX_HEAD {
        return Err(invalid("the header is too long"));
    }
    Ok((serde_json::from_slice(head).map_err(invalid)?, bytes.slice_ref(body)))
}

pub(crate) fn invalid(why: impl ToString) -> MessageError {
    MessageError::Invalid(why.to_string())
}

// The transport interface, which the node implements.

/// A future that resolves to a peer's response, or to the reason why none arrived.
pub type ResponseFuture = Pin<Box<dyn Future<Output = Result<Bytes, Unreachable>> + Send>>;

/// Carries opaque messages to other nodes, with mutual authentication.
///
/// Messages and responses may be lost, delayed, duplicated or reordered. A message may have been delivered even if its
/// future was dropped.
pub trait Transport: Send + Sync + 'static {
    /// Sends a message of at most [`MAX_MESSAGE`] bytes to the node with ID `node`, and returns the response.
    fn send(&self, node: String, message: Bytes) -> ResponseFuture;
}

/// A node did not respond. The message may still have been delivered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Unreachable {
    /// The cause, for logging.
    pub reason: String,
}

impl Unreachable {
    pub fn new(reason: impl ToString) -> Self {
        Self { reason: reason.to_string() }
    }
}

/// Reason why a peer's message could not be handled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// The message is malformed.
    #[error("invalid node-to-node message: {0}")]
    Invalid(String),
    /// This node is not ready to handle the message yet. The sender will retry.
    #[error("{0}")]
    NotReady(String),
    #[error("the node is shutting down")]
    Stopping,
}

impl From<MessageError> for Unreachable {
    fn from(why: MessageError) -> Self {
        Self::new(why)
    }
}

/// Placeholder transport for a group that only ever has one node.
pub(crate) struct NoTransport;

impl Transport for NoTransport {
    fn send(&self, _node: String, _message: Bytes) -> ResponseFuture {
        Box::pin(async { Err(Unreachable::new("this node has no peers")) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_round_trips() {
        let head = NodeRequest {
            from: u64::MAX,
            leads: Some(7),
            message: Message::Election(ElectionMessage::Ping { term: 7 }),
        };
        let bytes = encode(&head, b"body").unwrap();
        let (read, body) = decode::<NodeRequest>(&bytes).unwrap();
        assert_eq!((read.from, read.leads, &body[..]), (u64::MAX, Some(7), &b"body"[..]));
        assert!(matches!(read.message, Message::Election(ElectionMessage::Ping { term: 7 })));
    }

    #[test]
    fn truncated_and_unknown_messages_are_refused() {
        let bytes = encode(&Response::Received(1), &[]).unwrap();
        for end in 0..bytes.len() {
            assert!(decode::<Response>(&bytes.slice(..end)).is_err(), "{end} bytes");
        }
        assert!(decode::<Response>(&Bytes::from_static(&[9; 32])).is_err());
        assert!(decode::<Response>(&Bytes::from_static(&[1, 255, 255, 255, 255, 0])).is_err());
    }
}
