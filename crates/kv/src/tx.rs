//! Transactions and their read sets.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::{Index, IndexKeys, State, TxId, Versioned, WriteSet, lossy};

/// A transaction in progress, which sees its base state plus its own writes.
///
/// A transaction has no side effects. Its result is a [`ReadSet`] and a [`WriteSet`].
#[derive(Debug, Clone)]
pub struct Tx {
    base: State,
    reads: ReadSet,
    writes: WriteSet,
    entries_read: usize,
}

impl Tx {
    /// Starts a transaction on `base`.
    pub fn new(base: State) -> Self {
        Self { base, reads: ReadSet::default(), writes: WriteSet::default(), entries_read: 0 }
    }

    /// Returns the base state.
    pub fn base(&self) -> &State {
        &self.base
    }

    /// Returns the value of `key`, taking this transaction's own writes into account.
    pub fn get(&mut self, map: &str, key: &(impl AsRef<[u8]> + ?Sized)) -> Option<Bytes> {
        let key = key.as_ref();
        if let Some(own) = self.writes.get(map, key) {
            return own.cloned();
        }
        self.entries_read += 1;
        let found = self.base.get(map, key);
        self.reads.key(map, key, found.map(|versioned| versioned.written));
        found.map(|versioned| versioned.value.clone())
    }

    /// Like [`Self::get`], but decodes the value with [`lossy`].
    pub fn text(&mut self, map: &str, key: &(impl AsRef<[u8]> + ?Sized)) -> Option<String> {
        self.get(map, key).map(|value| lossy(&value))
    }

    /// Returns whether `key` exists, taking this transaction's own writes into account.
    pub fn has(&mut self, map: &str, key: &(impl AsRef<[u8]> + ?Sized)) -> bool {
        self.get(map, key).is_some()
    }

    /// Returns the version of `key` in the base state, or `None` if the key does not exist there.
    pub fn written(&mut self, map: &str, key: &(impl AsRef<[u8]> + ?Sized)) -> Option<TxId> {
        let key = key.as_ref();
        let version = self.base.get(map, key).map(|versioned| versioned.written);
        self.reads.key(map, key, version);
        version
    }

    /// Returns all of a map's entries in key order, taking this transaction's own writes into account.
    pub fn entries(&mut self, map: &str) -> Vec<(Bytes, Bytes)> {
        self.reads.map(map, self.base.changed(map));
        self.entries_read += self.base.len(map);
        let stored = self.base.iter(map).map(|(key, versioned)| (key.clone(), versioned.value.clone()));
        let Some(own) = self.writes.map(map) else {
            return stored.collect();
        };
        let mut merged: BTreeMap<Bytes, Bytes> = stored.collect();
        for (key, value) in own {
            match value {
                Some(value) => merged.insert(key.clone(), value.clone()),
                None => merged.remove(key),
            };
        }
        merged.into_iter().collect()
    }

    /// Returns the keys of [`Self::entries`], decoded with [`lossy`].
    pub fn text_keys(&mut self, map: &str) -> Vec<String> {
        self.entries(map).iter().map(|(key, _)| lossy(key)).collect()
    }

    /// Returns the first `limit` keys of a map that are greater than `after`, taking this transaction's own writes into
    /// account. Like [`Self::entries`], this conflicts with any concurrent write to the map.
    pub fn keys_after(&mut self, map: &str, after: Option<&[u8]>, limit: usize) -> Vec<Bytes> {
        self.reads.map(map, self.base.changed(map));
        let stored = self.base.maps.get(map).into_iter().flat_map(|stored| match after {
            Some(after) => stored.entries.iter_after(after),
            None => stored.entries.iter(),
        });
        let stored = stored.map(|(key, _)| key);
        let untouched = stored.filter(|key| self.writes.get(map, key).is_none()).take(limit);
        let own = self.writes.map(map).into_iter().flatten();
        let own = own.filter(|(key, value)| value.is_some() && after.is_none_or(|after| &key[..] > after));
        let keys: BTreeSet<&Bytes> = untouched.chain(own.map(|(key, _)| key)).collect();
        self.entries_read += keys.len();
        keys.into_iter().take(limit).cloned().collect()
    }

    /// Returns the keys of a map's index, taking this transaction's own writes into account. Like [`Self::entries`],
    /// this conflicts with any concurrent write to the map.
    pub fn index(&mut self, map: &str, index: &'static Index) -> IndexKeys {
        self.reads.map(map, self.base.changed(map));
        let stored = self.base.maps.get(map);
        let maintained = stored.and_then(|stored| stored.index.as_deref());
        let mut keys = maintained.filter(|keys| keys.belongs_to(index)).cloned().unwrap_or_else(|| {
            self.entries_read += self.base.len(map);
            IndexKeys::new(index, stored.map(|stored| &stored.entries))
        });
        let last = self.base.tx_id();
        let written = TxId::new(last.view, last.seqno.saturating_add(1));
        for (key, value) in self.writes.map(map).into_iter().flatten() {
            let value = value.clone().map(|value| Versioned { value, written });
            keys.update(key, self.base.get(map, key), value.as_ref());
        }
        keys
    }

    /// Returns the number of entries in a map, taking this transaction's own writes into account.
    pub fn len(&mut self, map: &str) -> usize {
        self.reads.map(map, self.base.changed(map));
        let own = self.writes.map(map).into_iter().flatten();
        own.fold(self.base.len(map), |len, (key, value)| {
            len + usize::from(value.is_some()) - usize::from(self.base.get(map, key).is_some())
        })
    }

    /// Returns how many entries this transaction has looked up or scanned, which measures its work without a clock.
    pub fn entries_read(&self) -> usize {
        self.entries_read
    }

    /// Returns whether a map is empty, taking this transaction's own writes into account. Unlike [`Self::entries`],
    /// this does not copy any entries.
    pub fn is_empty(&mut self, map: &str) -> bool {
        self.reads.map(map, self.base.changed(map));
        let mut stored = self.base.iter(map);
        let Some(own) = self.writes.map(map) else {
            return stored.next().is_none();
        };
        own.values().all(Option::is_none) && stored.all(|(key, _)| own.contains_key(key))
    }

    /// Writes a value.
    pub fn put(&mut self, map: &str, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.writes.put(map, key, value);
    }

    /// Removes a key. The removal is recorded even if the key does not exist.
    pub fn remove(&mut self, map: &str, key: impl Into<Bytes>) {
        self.writes.remove(map, key);
    }

    /// Reads a key and removes it if it exists, so that a missing key adds nothing to the ledger.
    pub fn remove_existing(&mut self, map: &str, key: &(impl AsRef<[u8]> + ?Sized)) {
        if self.has(map, key) {
            self.remove(map, key.as_ref().to_vec());
        }
    }

    /// Reads a whole map and removes each of its keys.
    pub fn clear(&mut self, map: &str) {
        for (key, _) in self.entries(map) {
            self.remove(map, key);
        }
    }

    /// Requires this transaction to be ordered directly after its base state. Any intervening transaction then causes a
    /// conflict.
    pub fn require_exact_base(&mut self) {
        self.reads.require_base(self.base.tx_id());
    }

    /// Returns whether the transaction has no writes.
    pub fn is_read_only(&self) -> bool {
        self.writes.is_empty()
    }

    /// Returns the writes made so far.
    pub fn writes(&self) -> &WriteSet {
        &self.writes
    }

    /// Rolls this transaction back to a previous write set. The read set is not rolled back, because the decision to
    /// roll back depends on those reads.
    pub fn restore_writes(&mut self, writes: WriteSet) {
        self.writes = writes;
    }

    /// Consumes the transaction and returns its read set and write set.
    pub fn into_parts(self) -> (ReadSet, WriteSet) {
        (self.reads, self.writes)
    }
}

/// A transaction's read set. It records the version of each key that was read (`None` for a missing key), and the last
/// change to each map that was read as a whole.
#[derive(Debug, Clone, Default)]
pub struct ReadSet {
    keys: KeyReads,
    maps: BTreeMap<String, TxId>,
    exact: Option<TxId>,
}

/// The keys that a transaction has read, packed into a few shared buffers. This minimises allocations, because most
/// transactions read about a dozen keys and another thread frees the memory.
#[derive(Debug, Clone, Default)]
struct KeyReads {
    /// The map names of all reads, concatenated.
    maps: String,
    /// The keys of all reads, concatenated.
    keys: Vec<u8>,
    reads: Vec<KeyRead>,
}

/// One key read. The lengths locate its map name and key in the buffers of [`KeyReads`].
#[derive(Debug, Clone, Copy)]
struct KeyRead {
    map_len: usize,
    key_len: usize,
    version: Option<TxId>,
}

impl KeyReads {
    const INITIAL_CAPACITY: usize = 32;
    /// Room for the map names, or the keys, that a typical request reads.
    const INITIAL_BYTES: usize = 384;

    fn push(&mut self, map: &str, key: &[u8], version: Option<TxId>) {
        if self.reads.len() == self.reads.capacity() {
            self.remove_duplicates();
        }
        self.maps.push_str(map);
        self.keys.extend_from_slice(key);
        self.reads.push(KeyRead { map_len: map.len(), key_len: key.len(), version });
    }

    /// Deduplicates the recorded key reads, and reserves capacity for at least twice the number that remain. No
    /// information is lost: all reads of a key saw the same version, because they used the same base state.
    fn remove_duplicates(&mut self) {
        let distinct: BTreeMap<_, _> = self.iter().map(|(map, key, version)| ((map, key), version)).collect();
        let mut kept = Self::default();
        kept.reads.reserve(Self::INITIAL_CAPACITY.max(2 * distinct.len()));
        kept.maps.reserve(Self::INITIAL_BYTES);
        kept.keys.reserve(Self::INITIAL_BYTES);
        for ((map, key), version) in distinct {
            kept.push(map, key, version);
        }
        *self = kept;
    }

    /// Iterates over the reads as (map, key, version).
    fn iter(&self) -> impl Iterator<Item = (&str, &[u8], Option<TxId>)> {
        let mut maps = self.maps.as_str();
        let mut keys = self.keys.as_slice();
        self.reads.iter().map_while(move |read| {
            let (map, other_maps) = maps.split_at_checked(read.map_len)?;
            let (key, other_keys) = keys.split_at_checked(read.key_len)?;
            (maps, keys) = (other_maps, other_keys);
            Some((map, key, read.version))
        })
    }
}

/// A conflict with a concurrent transaction. The transaction whose reads were invalidated must be run again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadConflict {
    /// A key that was read has been written, created or removed.
    #[error("a key of {map} has changed")]
    Key {
        /// The name of the map that contains the key.
        map: String,
    },
    /// A map that was read as a whole has changed.
    #[error("{map} has changed")]
    Map {
        /// The map's name.
        map: String,
    },
    /// The transaction must directly follow its base state, but other transactions were ordered in between.
    #[error("the transaction requires the state at {expected}, but the latest state is {actual}")]
    StaleBase {
        /// The base state's transaction ID.
        expected: TxId,
        /// The latest state's transaction ID.
        actual: TxId,
    },
}

impl ReadSet {
    /// Records that `key` was read with this version.
    pub fn key(&mut self, map: &str, key: &[u8], version: Option<TxId>) {
        if !self.is_exact() {
            self.keys.push(map, key, version);
        }
    }

    /// Records that a whole map was read when its last change was `changed`.
    pub fn map(&mut self, map: &str, changed: TxId) {
        if !self.is_exact() && !self.maps.contains_key(map) {
            self.maps.insert(map.to_owned(), changed);
        }
    }

    /// Records that the transaction must directly follow `tx_id`. This requirement subsumes all other reads.
    pub fn require_base(&mut self, tx_id: TxId) {
        self.exact = Some(tx_id);
    }

    /// Returns whether the transaction must directly follow its base state.
    pub fn is_exact(&self) -> bool {
        self.exact.is_some()
    }

    /// Validates the read set against `state`.
    ///
    /// # Errors
    /// Returns the first conflict found.
    pub fn check(&self, state: &State) -> Result<(), ReadConflict> {
        if let Some(expected) = self.exact.filter(|expected| *expected != state.tx_id()) {
            return Err(ReadConflict::StaleBase { expected, actual: state.tx_id() });
        }
        for (map, seen) in &self.maps {
            if state.changed(map) != *seen {
                return Err(ReadConflict::Map { map: map.clone() });
            }
        }
        for (map, key, seen) in self.keys.iter() {
            if state.get(map, key).map(|found| found.written) != seen {
                return Err(ReadConflict::Key { map: map.to_owned() });
            }
        }
        Ok(())
    }

    #[cfg(test)]
    pub(crate) fn recorded_keys(&self) -> usize {
        self.keys.reads.len()
    }

    /// Returns the names of all maps that were read.
    pub fn map_names(&self) -> BTreeSet<&str> {
        let of_keys = self.keys.iter().map(|(map, _, _)| map);
        of_keys.chain(self.maps.keys().map(String::as_str)).collect()
    }
}
