//! Messages between the nodes of a group.
//!
//! | bytes | field |
//! |---|---|
//! | 1 | version |
//! | 4 | length of the head, little-endian |
//! | n | head, JSON: a [`NodeRequest`] or a [`Response`] |
//! | … | body, whose format depends on the head |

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

/// Maximum size of a head, in bytes.
const MAX_HEAD: usize = 64 << 10;

/// Maximum size of a message between nodes, in bytes. Larger contents are sent in parts.
pub const MAX_MESSAGE: usize = 2 << 20;

/// Head of a message to another node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeRequest {
    /// Raft ID of the sender.
    pub(crate) from: u64,
    /// Term of the sender if it is the leader and a majority answers it.
    pub(crate) leads: Option<u64>,
    pub(crate) message: Message,
}

/// Content of a message.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Raft(RaftMessage),
    Election(ElectionMessage),
    /// Asks for ledger files.
    File(FileRequest),
    /// A part of a message that is too large to be sent at once. The body is the part.
    Part(Part),
}

/// A message of the raft protocol.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum RaftMessage {
    /// Appends log entries, which are the body.
    Append {
        vote: Vote,
        prev: Option<LogId>,
        committed: Option<LogId>,
    },
    Vote(VoteRequest<u64>),
    /// Installs a snapshot, which is the body.
    Snapshot {
        vote: Vote,
        meta: SnapshotMeta<u64, BasicNode>,
    },
}

/// A message about elections, which openraft does not have.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum ElectionMessage {
    /// Asks for a sign of life, and whether the receiver has voted in no later term.
    Ping { term: u64 },
    /// Asks whether the receiver would vote for the sender, whose log ends with this entry.
    Poll {
        last: Option<LogId>,
        /// Whether the sender understands [`Response::InDoubt`].
        #[serde(default)]
        knows_doubt: bool,
    },
    /// Asks the receiver to become the leader after this term.
    Stand { term: u64 },
    /// Asks whether there is a leader without the node with this raft ID, which has started again.
    Return { node: u64 },
}

/// Position of a part in a large message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    /// Number that the sender has given the large message.
    pub(crate) number: u64,
    pub(crate) offset: usize,
    /// Size of the large message in bytes.
    pub(crate) total: usize,
}

/// Head of a response.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Append(AppendEntriesResponse<u64>),
    Vote(VoteResponse<u64>),
    Snapshot(SnapshotResponse<u64>),
    /// Number of bytes of a large message that have arrived.
    Received(usize),
    /// The answer to a question about elections.
    Election(bool),
    /// The receiver would vote for the sender, and has gone on from its disk: it may have forgotten an earlier vote.
    InDoubt,
    /// The answer to a node that has started again.
    Standing(Standing),
    /// Ledger files. The body is the piece of one.
    File(FileResponse),
}

// Content of these messages.

/// The answer to a node that has started again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    /// Role of the answering node.
    pub(crate) role: StandingRole,
    /// The end of its log.
    pub(crate) last: Option<LogId>,
    /// The last entry that the asking node has confirmed to this leader.
    pub(crate) confirmed: Option<LogId>,
    /// The end of what the answering node knows as committed. Earlier releases do not say it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) committed: Option<CommittedEnd>,
}

/// The end of what a node knows as committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CommittedEnd {
    /// The last entry of the raft log.
    pub(crate) entry: LogId,
    /// View of the last transaction.
    pub(crate) view: u64,
    /// Seqno of the last transaction.
    pub(crate) seqno: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StandingRole {
    /// It leads, and a majority follows it without the asking node, or every majority needs it.
    Leads,
    /// It votes.
    Votes,
    /// It receives the log, and does not vote.
    Learns,
    /// It has started again itself, and asks.
    Asks,
}

/// A request for ledger files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FileRequest {
    /// The files that can be fetched.
    Overview,
    /// Entries of a complete chunk.
    Chunk(ChunkPosition),
    /// A part of a snapshot file.
    Snapshot { name: String, offset: u64 },
}

/// The files that a node offers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Overview {
    /// Last seqno in the complete chunks; 0 if there is none.
    pub(crate) last: u64,
    /// Newest snapshot whose evidence is in them.
    pub(crate) snapshot: Option<String>,
}

/// A response, whose piece follows in the body of the message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FileResponse {
    /// The files that can be fetched.
    Overview(Overview),
    /// A piece of a complete chunk, whose last seqno is `last` and whose entries end at offset `end`.
    Chunk { last: u64, end: u64 },
    /// A piece of a snapshot file of this size.
    Snapshot { size: u64 },
    /// The file does not exist on this node, or cannot be read.
    Unavailable,
}

/// Encodes a message.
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

/// Decodes a message. The body shares its bytes.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &Bytes) -> Result<(T, Bytes), MessageError> {
    let (version, rest) = bytes.split_first().ok_or_else(|| invalid("the message is empty"))?;
    if *version != VERSION {
        return Err(invalid(format!("unknown version {version}")));
    }
    let (length, rest) = rest
        .split_first_chunk::<4>()
        .ok_or_else(|| invalid("the message is truncated"))?;
    let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
    let (head, body) = rest
        .split_at_checked(length.min(MAX_HEAD + 1))
        .ok_or_else(|| invalid("the message is truncated"))?;
    if length > MAX_HEAD {
        return Err(invalid("the header is too long"));
    }
    Ok((serde_json::from_slice(head).map_err(invalid)?, bytes.slice_ref(body)))
}

/// Creates the error for a message that cannot be read.
pub(crate) fn invalid(why: impl ToString) -> MessageError {
    MessageError::Invalid(why.to_string())
}

// The transport that the node provides.

/// Response to a message, or the reason why there is none.
pub type Sending = Pin<Box<dyn Future<Output = Result<Bytes, Unreachable>> + Send>>;

/// Carries messages to other nodes and authenticates both sides. The content of a message is opaque to it.
///
/// Messages and responses may be lost, delayed, repeated and reordered. A dropped future may have delivered its message.
pub trait Transport: Send + Sync + 'static {
    /// Sends a message of at most [`MAX_MESSAGE`] bytes to the node with this ID, and returns its response.
    fn send(&self, node: String, message: Bytes) -> Sending;
}

/// A node did not answer. The message may have arrived.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Unreachable {
    /// The cause, for the log.
    pub reason: String,
}

impl Unreachable {
    /// Creates the error.
    pub fn new(reason: impl ToString) -> Self {
        Self {
            reason: reason.to_string(),
        }
    }
}

/// Reason why a message of another node has no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// The message cannot be read.
    #[error("invalid node-to-node message: {0}")]
    Invalid(String),
    /// This node first has to do something else. The sender tries again.
    #[error("{0}")]
    NotReady(String),
    /// This node is stopping.
    #[error("the node is shutting down")]
    Stopping,
}

impl From<MessageError> for Unreachable {
    fn from(why: MessageError) -> Self {
        Self::new(why)
    }
}

/// Transport of a group that always has one node.
pub(crate) struct NoTransport;

impl Transport for NoTransport {
    fn send(&self, _node: String, _message: Bytes) -> Sending {
        Box::pin(async { Err(Unreachable::new("this node has no peers")) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_round_trips() {
        let head = NodeRequest {
            from: u64::MAX,
            leads: Some(7),
            message: Message::Election(ElectionMessage::Ping { term: 7 }),
        };
        let bytes = encode(&head, b"body").unwrap();
        let (read, body) = decode::<NodeRequest>(&bytes).unwrap();
        assert_eq!((read.from, read.leads, &body[..]), (u64::MAX, Some(7), &b"body"[..]));
        assert!(matches!(
            read.message,
            Message::Election(ElectionMessage::Ping { term: 7 })
        ));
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
