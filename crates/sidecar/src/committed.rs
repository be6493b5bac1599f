//! A response from the service, with the transaction that it depends on.

use client::TxId;

/// A response of the service, and the committed transaction that recorded it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed<T> {
    /// The requested value.
    pub value: T,
    /// Transaction id; for a read, the last transaction that was read.
    pub transaction: Option<TxId>,
}
