//! Tracks when stored key material was first written, which decides whether it is stale.
//!
//! A record's version normally gives that transaction. A record that is rewritten or moved keeps it in a field, because
//! the earlier ledger entry still contains the same key.

use handler::{ApiError, Result};
use kv::Tx;
use protocol::custody::{self, CustodyChain};
use serde_json::Value;

use crate::records;

const FIELD: &str = "writtenAt";

/// The sequence number of the transaction that first stored a key. It is `None` for a key that the current transaction
/// generated, and below format level 3, where keys have no age.
pub(crate) type Written = Option<u64>;

/// A key that the service uses, or that others trust.
pub(crate) struct KeyInUse {
    pub(crate) name: Option<String>,
    pub(crate) written: Written,
}

impl KeyInUse {
    pub(crate) fn unnamed(written: Written) -> Self {
        Self { name: None, written }
    }
}

/// Returns the age of a key whose record is never rewritten.
pub(crate) fn from_entry(tx: &mut Tx, table: &str, key: &[u8]) -> Written {
    let is_new = tx.writes().map(table).is_some_and(|writes| writes.contains_key(key));
    if is_new || !custody::has_level(tx) {
        return None;
    }
    tx.written(table, key).map(|written| written.seqno)
}

/// Returns the age of the key in `record`, which is stored under `key`.
pub(crate) fn from_record(tx: &mut Tx, table: &str, key: &[u8], record: &Value) -> Result<Written> {
    let Some(seqno) = record.get(FIELD) else {
        return Ok(from_entry(tx, table, key));
    };
    let invalid = || records::invalid_record(table, format!("{FIELD} is not a sequence number"));
    Ok(Some(seqno.as_u64().ok_or_else(invalid)?))
}

/// Adds a key's age to the record that is about to be written.
pub(crate) fn preserve(record: &mut Value, written: Written) {
    if let (Some(record), Some(seqno)) = (record.as_object_mut(), written) {
        record.insert(FIELD.into(), seqno.into());
    }
}

/// Returns whether a group that is no longer a recovery quorum could read the key.
pub(crate) fn is_stale(tx: &mut Tx, written: Written) -> Result<bool> {
    let Some(seqno) = written else {
        return Ok(false);
    };
    Ok(CustodyChain::load(tx).map_err(ApiError::internal)?.is_stale(seqno))
}

/// Returns whether a token, signing or event key must no longer be used, because it is stale and the service is strict.
pub(crate) fn is_withdrawn(tx: &mut Tx, written: Written) -> Result<bool> {
    Ok(written.is_some() && custody::is_strict(tx).map_err(ApiError::internal)? && is_stale(tx, written)?)
}
