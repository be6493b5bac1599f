//! Decodes node-to-node messages for tests that observe the network.

use bytes::Bytes;
use openraft::EntryPayload;

use crate::{
    log,
    message::{self, Message, NodeRequest, RaftMessage},
    types::Batch,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageKind {
    /// An append request with this many log entries. Zero means a heartbeat.
    Append(usize),
    Snapshot,
    /// A request for a ledger file.
    File,
    Other,
}

pub fn kind_of(message: &Bytes) -> MessageKind {
    match message::decode::<NodeRequest>(message) {
        Ok((NodeRequest { message: Message::Raft(RaftMessage::Append { .. }), .. }, body)) => {
            MessageKind::Append(log::decode_entries(&body).map_or(0, |entries| entries.len()))
        }
        Ok((NodeRequest { message: Message::Raft(RaftMessage::Snapshot { .. }), .. }, _)) => MessageKind::Snapshot,
        Ok((NodeRequest { message: Message::File(_), .. }, _)) => MessageKind::File,
        _ => MessageKind::Other,
    }
}

/// Returns the transaction batches in an append message. Multi-part messages yield no batches.
pub fn batches_in(message: &Bytes) -> Vec<Batch> {
    let Ok((NodeRequest { message: Message::Raft(RaftMessage::Append { .. }), .. }, body)) = message::decode(message)
    else {
        return Vec::new();
    };
    let batch = |entry: log::LogEntry| match entry.payload {
        EntryPayload::Normal(batch) => Some(batch),
        _ => None,
    };
    log::decode_entries(&body).into_iter().flatten().filter_map(batch).collect()
}
