//! The state of all maps as of one transaction, and restoring that state from a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use crate::{Index, IndexKeys, TxId, WriteSet, entries::MapEntries, versioned::Versioned};

/// A map's entries and the ID of the last transaction that changed it.
#[derive(Debug, Clone, Default)]
pub struct Map {
    pub(crate) entries: MapEntries,
    pub(crate) changed: TxId,
    /// The keys of the map's registered index. Most maps have no index, and a box keeps those maps small.
    pub(crate) index: Option<Box<IndexKeys>>,
}

/// Ignores the index, which is derived from the entries.
impl PartialEq for Map {
    fn eq(&self, other: &Self) -> bool {
        self.changed == other.changed && self.entries == other.entries
    }
}

impl Eq for Map {}

impl Map {
    /// Builds the index that is registered for the map `name`, unless the map already has it.
    fn ensure_index(&mut self, name: &str) {
        if self.index.is_none() {
            self.index = Index::registered_for(name).map(|index| Box::new(IndexKeys::new(index, Some(&self.entries))));
        }
    }

    /// Returns the last transaction that wrote or removed a key in this map.
    pub fn changed(&self) -> TxId {
        self.changed
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, &Versioned)> {
        self.entries.iter()
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

/// All maps as of one transaction. Clones are cheap and independent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    /// The maps, by name. The names are reference-counted to make them cheap to clone, because every transaction clones
    /// the tree nodes on the path to each map that it writes.
    pub(crate) maps: OrdMap<Arc<str>, Map>,
    pub(crate) tx_id: TxId,
}

impl State {
    /// Returns the last transaction applied to this state.
    pub fn tx_id(&self) -> TxId {
        self.tx_id
    }

    /// Returns the value of `key` with its version.
    pub fn get(&self, map: &str, key: &[u8]) -> Option<&Versioned> {
        self.maps.get(map)?.entries.get(key)
    }

    /// Iterates over a map's entries in key order.
    pub fn iter(&self, map: &str) -> impl Iterator<Item = (&Bytes, &Versioned)> {
        self.maps.get(map).into_iter().flat_map(|map| map.entries.iter())
    }

    /// Iterates over every map that has ever been written, in name order.
    pub fn maps(&self) -> impl Iterator<Item = (&str, &Map)> {
        self.maps.iter().map(|(name, map)| (&**name, map))
    }

    /// Iterates over the names of all maps that were ever written, in order.
    pub fn map_names(&self) -> impl Iterator<Item = &str> {
        self.maps.keys().map(|name| &**name)
    }

    /// Returns the number of entries in a map.
    pub fn len(&self, map: &str) -> usize {
        self.maps.get(map).map_or(0, |map| map.entries.len())
    }

    /// Returns whether a map has no entries.
    pub fn is_empty(&self, map: &str) -> bool {
        self.len(map) == 0
    }

    /// Returns the last transaction that changed a map, or `0.0` if the map has never been written.
    pub fn changed(&self, map: &str) -> TxId {
        self.maps.get(map).map_or_else(TxId::default, |map| map.changed)
    }

    /// Applies the writes of transaction `tx_id`. Keys and values are copied, because the state is long-lived and must
    /// not keep a whole request or ledger file in memory.
    pub fn apply(&mut self, tx_id: TxId, writes: &WriteSet) {
        for (name, writes) in writes.maps() {
            let copied = writes.iter().map(|(key, value)| match value {
                Some(value) => copy(key, value),
                None => (key.clone(), None),
            });
            self.apply_map(tx_id, name, copied);
        }
        self.tx_id = tx_id;
    }

    /// Applies transaction `tx_id` without copying its writes. Each key and value must own its allocation, as is the
    /// case after decoding a ledger entry.
    pub fn apply_decoded(&mut self, tx_id: TxId, writes: WriteSet) {
        for (name, writes) in writes.into_maps() {
            self.apply_map(tx_id, &name, writes);
        }
        self.tx_id = tx_id;
    }

    fn apply_map(&mut self, tx_id: TxId, name: &str, writes: impl IntoIterator<Item = (Bytes, Option<Bytes>)>) {
        let map = match self.maps.get_mut(name) {
            Some(map) => map,
            None => self.maps.entry(name.into()).or_default(),
        };
        map.changed = tx_id;
        map.ensure_index(name);
        for (key, value) in writes {
            let value = value.map(|value| Versioned { value, written: tx_id });
            if let Some(index) = &mut map.index {
                index.update(&key, map.entries.get(&key), value.as_ref());
            }
            match value {
                Some(value) => drop(map.entries.insert(key, value)),
                None => drop(map.entries.remove(&key)),
            }
        }
    }

    /// Adds the maps from `other` that are missing in this state, preserving their versions. Those versions must not be
    /// newer than this state's last transaction.
    pub fn add_maps(&mut self, other: &Self) {
        for (name, map) in &other.maps {
            if !self.maps.contains_key(name) {
                self.maps.insert(name.clone(), map.clone());
            }
        }
    }
}

/// Copies a key and its value into a single allocation.
fn copy(key: &[u8], value: &[u8]) -> (Bytes, Option<Bytes>) {
    let mut value = Bytes::from([key, value].concat());
    let key = value.split_to(key.len());
    (key, Some(value))
}

/// The reason why a set of entries does not form a valid state. Error messages never include keys, because the map may
/// be private.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// Two maps have the same name.
    #[error("duplicate map {0:?}")]
    MapTwice(String),
    /// A map contains the same key twice.
    #[error("map {0:?} contains a duplicate key")]
    KeyTwice(String),
    /// A map's last change is an invalid transaction ID or is later than the state's last transaction.
    #[error(
        "map {map:?} was last changed by transaction {changed}, which is invalid or later than the state's last \
         transaction ({last})"
    )]
    Changed {
        /// The map's name.
        map: String,
        /// The transaction given as the map's last change.
        changed: TxId,
        /// The state's last transaction.
        last: TxId,
    },
    /// An entry's version is an invalid transaction ID or is later than its map's last change.
    #[error(
        "an entry in map {map:?} was written by transaction {written}, which is invalid or later than the map's last \
         change ({changed})"
    )]
    Written {
        /// The map's name.
        map: String,
        /// The entry's version.
        written: TxId,
        /// The last transaction that changed the map.
        changed: TxId,
    },
    /// An entry was added before any map was started.
    #[error("an entry does not belong to any map")]
    NoMap,
}

/// Rebuilds a state from the output of [`State::maps`]. Add each map followed by its entries. Both the maps and the
/// entries can be in any order.
#[derive(Debug)]
pub struct StateBuilder {
    state: State,
    open: Option<(String, Map)>,
}

impl StateBuilder {
    /// Starts building a state whose last transaction is `tx_id`.
    pub fn new(tx_id: TxId) -> Self {
        Self { state: State { tx_id, ..State::default() }, open: None }
    }

    /// Starts a new map that was last changed by the transaction `changed`.
    ///
    /// # Errors
    /// Fails if the map already exists, or if `changed` is invalid or later than the state's last transaction.
    pub fn map(&mut self, name: &str, changed: TxId) -> Result<(), RestoreError> {
        self.close();
        let last = self.state.tx_id;
        if self.state.maps.contains_key(name) {
            return Err(RestoreError::MapTwice(name.to_owned()));
        }
        if changed.seqno == 0 || changed > last {
            return Err(RestoreError::Changed { map: name.to_owned(), changed, last });
        }
        self.open = Some((name.to_owned(), Map { changed, ..Map::default() }));
        Ok(())
    }

    /// Adds an entry to the current map.
    ///
    /// # Errors
    /// Fails if no map has been started, if the key already exists, or if `written` is invalid or later than the map's
    /// last change.
    pub fn entry(&mut self, key: Bytes, value: Bytes, written: TxId) -> Result<(), RestoreError> {
        let (name, map) = self.open.as_mut().ok_or(RestoreError::NoMap)?;
        if written.seqno == 0 || written > map.changed {
            return Err(RestoreError::Written { map: name.clone(), written, changed: map.changed });
        }
        match map.entries.insert(key, Versioned { value, written }) {
            None => Ok(()),
            Some(_) => Err(RestoreError::KeyTwice(name.clone())),
        }
    }

    /// Returns the state built so far.
    pub fn so_far(&mut self) -> &State {
        self.close();
        &self.state
    }

    /// Returns the complete state.
    pub fn finish(mut self) -> State {
        self.close();
        self.state
    }

    fn close(&mut self) {
        if let Some((name, mut map)) = self.open.take() {
            map.ensure_index(&name);
            self.state.maps.insert(name.into(), map);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::state::*;

    fn at(seqno: u64) -> TxId {
        TxId::new(2, seqno)
    }

    fn builder_with_entry() -> StateBuilder {
        let mut builder = StateBuilder::new(at(9));
        builder.map("m", at(7)).unwrap();
        builder.entry("k".into(), "v".into(), at(7)).unwrap();
        builder
    }

    #[test]
    fn invalid_entries_are_rejected() {
        let entry = |builder: &mut StateBuilder, seqno| builder.entry("k".into(), "v".into(), at(seqno));
        assert_eq!(entry(&mut StateBuilder::new(at(9)), 1), Err(RestoreError::NoMap));
        assert_eq!(entry(&mut builder_with_entry(), 3), Err(RestoreError::KeyTwice("m".into())));
        for seqno in [0, 8] {
            let refused = RestoreError::Written { map: "m".into(), written: at(seqno), changed: at(7) };
            assert_eq!(entry(&mut builder_with_entry(), seqno), Err(refused));
        }
        for seqno in [0, 10] {
            let refused = RestoreError::Changed { map: "n".into(), changed: at(seqno), last: at(9) };
            assert_eq!(builder_with_entry().map("n", at(seqno)), Err(refused));
        }
        assert_eq!(builder_with_entry().map("m", at(8)), Err(RestoreError::MapTwice("m".into())));
        let mut builder = builder_with_entry();
        assert_eq!(builder.so_far().len("m"), 1);
        assert_eq!(entry(&mut builder, 3), Err(RestoreError::NoMap), "the map is complete");
        builder.map("n", at(8)).unwrap();
        assert_eq!(builder.map("m", at(8)), Err(RestoreError::MapTwice("m".into())));
    }
}
