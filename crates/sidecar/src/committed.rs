//! A response from the service, with the transaction that it depends on.

use kv::TxId;

/// A response from the service, with the committed transaction that recorded it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed<T> {
    /// The requested value.
    pub value: T,
    /// The transaction ID. For a read, this is the last transaction that the read observed.
    pub transaction: Option<TxId>,
}
