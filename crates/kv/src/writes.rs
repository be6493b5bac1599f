//! Transaction IDs and write sets.

use std::{collections::BTreeMap, str::FromStr};

use bytes::Bytes;

/// A transaction ID, written as `view.seqno`, such as `2.17`.
///
/// IDs are ordered by view and then by sequence number. `0.0` precedes the first transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, derive_more::Display)]
#[display("{view}.{seqno}")]
pub struct TxId {
    /// The Raft term of the leader that ordered the transaction, plus one. A service's first view is 2.
    pub view: u64,
    /// Position in the ledger, starting at 1.
    pub seqno: u64,
}

impl TxId {
    /// Creates the ID `view.seqno`.
    pub const fn new(view: u64, seqno: u64) -> Self {
        Self { view, seqno }
    }
}

/// The error returned when a string is not a transaction ID of the form `view.seqno` with two positive decimal numbers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid transaction ID {0:?}: expected VIEW.SEQNO")]
pub struct ParseTxIdError(pub String);

impl FromStr for TxId {
    type Err = ParseTxIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let positive = |part: &str| {
            let digits = !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
            part.parse::<u64>().ok().filter(|n| digits && *n > 0)
        };
        text.split_once('.')
            .and_then(|(view, seqno)| Some(Self::new(positive(view)?, positive(seqno)?)))
            .ok_or_else(|| ParseTxIdError(text.chars().take(64).collect()))
    }
}

/// One transaction's writes to one map. Each key maps to its new value, or to `None` if it was removed.
pub type MapWrites = BTreeMap<Bytes, Option<Bytes>>;

/// A transaction's writes, grouped by map name and key.
///
/// Maps and keys are sorted as in CCF's ledger, so equal write sets have equal encodings. The last write to a key wins.
/// A removal is recorded even if the key did not exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteSet {
    maps: BTreeMap<String, MapWrites>,
}

impl WriteSet {
    /// Records a write.
    pub fn put(&mut self, map: &str, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.set(map, key.into(), Some(value.into()));
    }

    /// Records a removal.
    pub fn remove(&mut self, map: &str, key: impl Into<Bytes>) {
        self.set(map, key.into(), None);
    }

    /// Records a write or a removal.
    pub fn set(&mut self, map: &str, key: Bytes, value: Option<Bytes>) {
        match self.maps.get_mut(map) {
            Some(writes) => writes.insert(key, value),
            None => self.maps.entry(map.to_owned()).or_default().insert(key, value),
        };
    }

    /// Returns the change to `key`: `None` if it is unchanged, `Some(None)` for a removal, or `Some(Some(value))` for a
    /// write.
    pub fn get(&self, map: &str, key: &[u8]) -> Option<Option<&Bytes>> {
        self.maps.get(map)?.get(key).map(Option::as_ref)
    }

    /// Returns the writes to one map.
    pub fn map(&self, map: &str) -> Option<&MapWrites> {
        self.maps.get(map)
    }

    /// Iterates over the maps that have at least one write, in name order.
    pub fn maps(&self) -> impl Iterator<Item = (&str, &MapWrites)> {
        self.maps.iter().map(|(name, writes)| (name.as_str(), writes))
    }

    /// Consumes the write set and iterates over the maps that have at least one write, in name order.
    pub(crate) fn into_maps(self) -> impl Iterator<Item = (String, MapWrites)> {
        self.maps.into_iter()
    }

    /// Returns whether there are no writes.
    pub fn is_empty(&self) -> bool {
        self.maps.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tx_id_parses_only_view_dot_seqno() {
        assert_eq!("2.17".parse(), Ok(TxId::new(2, 17)));
        assert_eq!(TxId::new(2, 17).to_string(), "2.17");
        for bad in ["", "2", "2.", ".1", "0.1", "1.0", "+1.2", "2.1.3", " 2.1", "99999999999999999999.1"] {
            assert!(bad.parse::<TxId>().is_err(), "{bad}");
        }
    }
}
