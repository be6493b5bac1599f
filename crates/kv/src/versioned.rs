//! A stored value and the transaction that wrote it.

use bytes::Bytes;

use crate::TxId;

/// A value with its version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versioned {
    /// The stored bytes.
    pub value: Bytes,
    /// The transaction that wrote this value.
    pub written: TxId,
}
