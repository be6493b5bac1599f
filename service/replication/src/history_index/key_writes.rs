//! Per-key write positions for one map within one chunk.

use std::collections::BTreeMap;

/// The positions of the writes to each key, in ascending order and relative to the start of the chunk.
#[derive(Debug, Clone)]
pub(super) enum KeyWrites {
    /// The growable representation, to which writes can still be added.
    Recorded(BTreeMap<Box<[u8]>, Vec<u32>>),
    /// The compact representation for complete chunks, which uses a third of the memory.
    Packed(PackedKeys),
}

impl KeyWrites {
    /// Adds a write. `position` must follow all previously recorded writes.
    pub(super) fn record(&mut self, key: &[u8], position: u32) {
        if let Self::Packed(packed) = self {
            let keys = packed.iter().map(|(key, positions)| (key.into(), positions.to_vec()));
            *self = Self::Recorded(keys.collect());
        }
        let Self::Recorded(keys) = self else { return };
        match keys.get_mut(key) {
            Some(positions) => positions.push(position),
            None => drop(keys.insert(key.into(), vec![position])),
        }
    }

    /// Returns a compact copy.
    pub(super) fn packed(&self) -> Self {
        Self::Packed(self.iter().collect())
    }

    /// Returns the positions of the writes to `key`.
    pub(super) fn positions(&self, key: &[u8]) -> &[u32] {
        match self {
            Self::Recorded(keys) => keys.get(key).map_or(&[], Vec::as_slice),
            Self::Packed(packed) => packed.positions(key),
        }
    }

    /// Iterates over the keys in ascending order, each with its write positions.
    pub(super) fn iter(&self) -> Box<dyn Iterator<Item = (&[u8], &[u32])> + '_> {
        match self {
            Self::Recorded(keys) => Box::new(keys.iter().map(|(key, positions)| (&**key, positions.as_slice()))),
            Self::Packed(packed) => Box::new(packed.iter()),
        }
    }
}

impl PartialEq for KeyWrites {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for KeyWrites {}

/// All keys and all write positions, concatenated into two flat arrays.
#[derive(Debug, Clone)]
pub(super) struct PackedKeys {
    keys: Box<[u8]>,
    positions: Box<[u32]>,
    /// For each key, the end offsets of its slices in `keys` and `positions`. Each slice starts where the previous
    /// slice ends.
    ends: Box<[(u32, u32)]>,
}

impl PackedKeys {
    fn positions(&self, key: &[u8]) -> &[u32] {
        // Binary search for the first key that is not less than `key`.
        let mut from = 0;
        let mut to = self.ends.len();
        while from < to {
            let middle = from.midpoint(to);
            match self.part(middle) {
                Some((own, _)) if own < key => from = middle + 1,
                _ => to = middle,
            }
        }
        let found = self.part(from).filter(|(own, _)| *own == key);
        found.map_or(&[], |(_, positions)| positions)
    }

    fn iter(&self) -> impl Iterator<Item = (&[u8], &[u32])> {
        (0..self.ends.len()).filter_map(move |index| self.part(index))
    }

    /// Returns the key at `index` and its write positions.
    fn part(&self, index: usize) -> Option<(&[u8], &[u32])> {
        let (key_end, positions_end) = *self.ends.get(index)?;
        let previous = index.checked_sub(1).and_then(|previous| self.ends.get(previous));
        let (key_start, positions_start) = previous.copied().unwrap_or_default();
        let key = self.keys.get(key_start as usize..key_end as usize)?;
        let positions = self.positions.get(positions_start as usize..positions_end as usize)?;
        Some((key, positions))
    }
}

/// The iterator must yield keys in ascending order.
impl<'a> FromIterator<(&'a [u8], &'a [u32])> for PackedKeys {
    fn from_iter<I: IntoIterator<Item = (&'a [u8], &'a [u32])>>(writes: I) -> Self {
        // Lengths fit in a `u32` because a chunk file is at most 4 GiB.
        let end = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
        let mut keys = Vec::new();
        let mut positions = Vec::new();
        let mut ends = Vec::new();
        for (key, written) in writes {
            keys.extend_from_slice(key);
            positions.extend_from_slice(written);
            ends.push((end(keys.len()), end(positions.len())));
        }
        Self { keys: keys.into(), positions: positions.into(), ends: ends.into() }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn packing_preserves_writes(written in prop::collection::vec(prop::collection::vec(0u8..3, 0..4), 0..60)) {
            let mut writes = KeyWrites::Recorded(BTreeMap::new());
            let mut packed = writes.packed();
            for (key, position) in written.iter().zip(0..) {
                writes.record(key, position);
                if position % 20 == 7 {
                    packed = writes.packed();
                } else {
                    packed.record(key, position);
                }
            }
            prop_assert_eq!(&packed, &writes);
            let packed = writes.packed();
            prop_assert_eq!(&packed, &writes);
            for key in written.iter().chain([&vec![9]]) {
                prop_assert_eq!(packed.positions(key), writes.positions(key));
            }
            prop_assert!(packed.positions(&[9]).is_empty());
        }
    }
}
