//! openraft type configuration, and access to openraft's fatal error.

use std::fmt;

use bytes::Bytes;
use openraft::Raft;
use serde::de::{Deserialize, Deserializer, SeqAccess, Visitor};
use serde::ser::{Serialize, Serializer};

openraft::declare_raft_types!(
    /// The types that openraft uses for log entries, node IDs and snapshots.
    pub TypeConfig:
        D = Batch,
        R = (),
        NodeId = u64,
        Node = openraft::BasicNode,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = std::io::Cursor<Vec<u8>>,
        AsyncRuntime = openraft::TokioRuntime,
);

/// Returns openraft's fatal error if it has stopped, and `why` otherwise.
pub(crate) fn raft_error(raft: &Raft<TypeConfig>, why: impl ToString) -> String {
    let stopped = raft.metrics().borrow().running_state.clone();
    stopped.map_or_else(|fatal| fatal.to_string(), |()| why.to_string())
}

/// An encoded batch of transactions, as stored in a raft log entry. Clones share the bytes.
#[derive(Clone, PartialEq, Eq, Default, derive_more::Debug, derive_more::Display)]
#[debug("Batch({} bytes)", _0.len())]
#[display("batch of {} bytes", _0.len())]
pub struct Batch(pub Bytes);

impl Serialize for Batch {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Batch {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_byte_buf(BatchVisitor)
    }
}

struct BatchVisitor;

impl<'de> Visitor<'de> for BatchVisitor {
    type Value = Batch;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bytes of a batch")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Batch, E> {
        Ok(Batch(Bytes::copy_from_slice(bytes)))
    }

    fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Batch, E> {
        Ok(Batch(bytes.into()))
    }

    // Formats without a byte type, such as JSON, encode bytes as a sequence of numbers.
    fn visit_seq<A: SeqAccess<'de>>(self, mut numbers: A) -> Result<Batch, A::Error> {
        let mut bytes = Vec::new();
        while let Some(byte) = numbers.next_element()? {
            bytes.push(byte);
        }
        Ok(Batch(bytes.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_round_trips_through_json() {
        let batch = Batch(Bytes::from_static(&[0, 1, 255]));
        let json = serde_json::to_string(&batch).unwrap();
        assert_eq!(json, "[0,1,255]");
        assert_eq!(serde_json::from_str::<Batch>(&json).unwrap(), batch);
    }

    #[test]
    fn batch_debug_output_omits_contents() {
        let batch = Batch(Bytes::from_static(b"private"));
        assert_eq!(format!("{batch:?}"), "Batch(7 bytes)");
        assert_eq!(batch.to_string(), "batch of 7 bytes");
    }
}
