//! Secondary indexes, which let a transaction find a few entries of a large map without reading the others.
//!
//! An index is a pure function of its map. It is held in memory only, and is not part of any write set, ledger entry or
//! snapshot. [Registering](Index::register) an index therefore changes what a lookup costs, but never its result.

use std::{ops::Bound, ptr, sync::Arc};

use imbl::OrdMap;
use parking_lot::RwLock;

use crate::{Versioned, entries::MapEntries};

/// The indexes that states keep up to date. The list belongs to the process, so that the code that restores, replays
/// and replicates states does not need to know what their values mean.
static REGISTERED: RwLock<Vec<&'static Index>> = RwLock::new(Vec::new());

/// The definition of an index. Each map can have one registered index.
#[derive(Debug)]
pub struct Index {
    /// The name prefix of the maps to index.
    pub maps: &'static str,
    /// Returns the index keys of an entry. The result must depend only on the arguments.
    pub keys: fn(&[u8], &Versioned) -> Vec<Vec<u8>>,
}

impl Index {
    /// Makes every state that is restored or written from now on maintain this index. Until then, each lookup reads the
    /// whole map.
    pub fn register(&'static self) {
        let mut registered = REGISTERED.write();
        if !registered.iter().any(|other| ptr::eq(*other, self)) {
            registered.push(self);
        }
    }

    pub(crate) fn registered_for(map: &str) -> Option<&'static Self> {
        let registered = REGISTERED.read();
        registered.iter().copied().find(|index| map.starts_with(index.maps))
    }
}

/// The index keys of one map in byte order, each with the number of entries that produce it. Clones are cheap.
#[derive(Clone, derive_more::Debug)]
// Omits the keys, because the map may be private.
#[debug("IndexKeys({})", self.counts.len())]
pub struct IndexKeys {
    index: &'static Index,
    counts: OrdMap<Arc<[u8]>, usize>,
}

impl IndexKeys {
    /// Returns the number of entries that produce `key`.
    pub fn count(&self, key: &[u8]) -> usize {
        self.counts.get(key).copied().unwrap_or_default()
    }

    /// Iterates over the keys that start with `prefix` and continue with a suffix in the range `from..to`, and returns
    /// each suffix with its count. If `to` is `None`, the range has no upper bound.
    pub fn range<'a>(
        &'a self,
        prefix: &[u8],
        from: &[u8],
        to: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], usize)> + use<'a> {
        let start: Arc<[u8]> = [prefix, from].concat().into();
        let end = to.map(|to| [prefix, to].concat()).or_else(|| successor(prefix));
        let end = end.map(Arc::<[u8]>::from);
        let is_empty = end.as_ref().is_some_and(|end| *end <= start);
        let bounds = (Bound::Included(start), end.map_or(Bound::Unbounded, Bound::Excluded));
        let found = (!is_empty).then(|| self.counts.range::<_, Arc<[u8]>>(bounds));
        let length = prefix.len();
        let found = found.into_iter().flatten();
        found.map(move |(key, count)| (key.get(length..).unwrap_or_default(), *count))
    }

    pub(crate) fn new(index: &'static Index, entries: Option<&MapEntries>) -> Self {
        let mut keys = Self { index, counts: OrdMap::new() };
        for (key, stored) in entries.into_iter().flat_map(MapEntries::iter) {
            keys.update(key, None, Some(stored));
        }
        keys
    }

    pub(crate) fn belongs_to(&self, index: &Index) -> bool {
        ptr::eq(self.index, index)
    }

    /// Accounts for an entry that was created, changed or removed.
    pub(crate) fn update(&mut self, key: &[u8], before: Option<&Versioned>, after: Option<&Versioned>) {
        let keys_of =
            |stored: Option<&Versioned>| stored.map_or_else(Vec::new, |stored| (self.index.keys)(key, stored));
        let (mut removed, added) = (keys_of(before), keys_of(after));
        for key in added {
            // Leave unchanged keys alone, because every write copies the tree nodes that are shared with a snapshot.
            if let Some(at) = removed.iter().position(|other| *other == key) {
                removed.swap_remove(at);
            } else {
                let count = self.count(&key) + 1;
                self.counts.insert(key.into(), count);
            }
        }
        for key in removed {
            match self.count(&key) {
                0 | 1 => self.counts.remove(key.as_slice()),
                count => self.counts.insert(key.into(), count - 1),
            };
        }
    }
}

/// Returns the smallest key that is greater than every key that starts with `prefix`, if there is such a key.
fn successor(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut key = prefix.to_vec();
    loop {
        if let Some(last) = key.pop()?.checked_add(1) {
            key.push(last);
            return Some(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::{ReadConflict, State, StateBuilder, Tx, TxId};

    const MAP: &str = "indexed-map";

    static BY_VALUE: Index =
        Index { maps: "indexed-", keys: |key, stored| vec![[&stored.value[..], key].concat(), stored.value.to_vec()] };

    static UNREGISTERED: Index = Index { maps: "indexed-", keys: |key, stored| (BY_VALUE.keys)(key, stored) };

    fn commit(tx: Tx) -> State {
        let mut state = tx.base().clone();
        state.apply(TxId::new(2, state.tx_id().seqno + 1), tx.writes());
        state
    }

    fn restore(state: &State) -> State {
        let mut builder = StateBuilder::new(state.tx_id());
        for (name, map) in state.maps() {
            builder.map(name, map.changed()).unwrap();
            for (key, stored) in map.iter() {
                builder.entry(key.clone(), stored.value.clone(), stored.written).unwrap();
            }
        }
        builder.finish()
    }

    fn all(keys: &IndexKeys) -> Vec<(Vec<u8>, usize)> {
        let all = keys.range(&[], &[], None);
        all.map(|(key, count)| (key.to_vec(), count)).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn index_and_key_pages_match_the_entries(
            transactions in prop::collection::vec(
                prop::collection::vec((any::<u8>(), prop::option::weighted(0.8, 253..=255u8)), 1..80),
                1..8,
            ),
            (from, to) in any::<(u8, u8)>(),
        ) {
            BY_VALUE.register();
            let mut state = State::default();
            for writes in transactions {
                let mut tx = Tx::new(state);
                for (key, value) in writes {
                    match value {
                        Some(value) => tx.put(MAP, vec![key], vec![value]),
                        None => tx.remove(MAP, vec![key]),
                    }
                }
                let entries = tx.entries(MAP);
                let mut expected = BTreeMap::<Vec<u8>, usize>::new();
                for (key, value) in &entries {
                    *expected.entry([&value[..], key].concat()).or_default() += 1;
                    *expected.entry(value.to_vec()).or_default() += 1;
                }
                let expected = Vec::from_iter(expected);
                let keys = tx.index(MAP, &BY_VALUE);
                prop_assert_eq!(&all(&keys), &expected);
                prop_assert_eq!(&all(&tx.index(MAP, &UNREGISTERED)), &expected);
                for (value, end) in [(254, Some([to])), (254, None), (255, None)] {
                    let bound = end.as_ref().map(|end| &end[..]);
                    let range = || keys.range(&[value], &[from], bound).map(|(key, _)| key[0]);
                    let matching = entries.iter().filter(|(_, own)| own[0] == value);
                    let mut wanted: Vec<u8> = matching.map(|(key, _)| key[0]).collect();
                    wanted.retain(|key| *key >= from && end.is_none_or(|end| *key < end[0]));
                    prop_assert_eq!(&range().collect::<Vec<_>>(), &wanted);
                    wanted.reverse();
                    prop_assert_eq!(range().rev().collect::<Vec<_>>(), wanted);
                }
                let later = entries.iter().map(|(key, _)| key.clone()).filter(|key| key[0] > from);
                prop_assert_eq!(tx.keys_after(MAP, Some(&[from]), 30), later.take(30).collect::<Vec<_>>());
                prop_assert_eq!(tx.len(MAP), entries.len());

                state = commit(tx);
                for state in [state.clone(), restore(&state)] {
                    let mut tx = Tx::new(state);
                    prop_assert_eq!(&all(&tx.index(MAP, &BY_VALUE)), &expected);
                    prop_assert_eq!(tx.entries_read(), 0);
                }
            }
        }
    }

    #[test]
    fn index_lookup_conflicts_with_any_write_to_its_map() {
        BY_VALUE.register();
        let write = |map: &str| {
            let mut tx = Tx::new(State::default());
            tx.put(map, "key", "value");
            commit(tx)
        };
        let mut tx = Tx::new(State::default());
        assert_eq!(tx.index(MAP, &BY_VALUE).count(b"value"), 0);
        let (reads, _) = tx.into_parts();
        assert_eq!(reads.check(&write("indexed-other")), Ok(()));
        assert_eq!(reads.check(&write(MAP)), Err(ReadConflict::Map { map: MAP.into() }));
    }
}
