//! Binary encoding of a chunk index.

use std::collections::BTreeMap;

use crypto::Digest;

use super::{
    chunk_writes::{ChunkEntries, ChunkIndex, ChunkWrites, SigningTime, Writes},
    key_writes::KeyWrites,
};

/// Encodes a chunk index. Integers are 4 bytes, little-endian. The layout is:
///
/// - The number of entries, followed by their leaves (32 bytes each) and their offsets.
/// - The number of signatures, followed by their positions and their times.
/// - The number of maps. Each map consists of its name and its number of keys, followed by each key with its number of
///   writes and their positions.
///
/// Names and keys are prefixed with their length.
pub(crate) fn encode(entries: &ChunkEntries, writes: &ChunkWrites) -> Vec<u8> {
    let mut out = entries.to_bytes();
    let times = entries.signatures.iter().map(|position| writes.time_of(entries.start + u64::from(*position)));
    times.for_each(|time| out.extend_from_slice(&time.unwrap_or_default().0.to_le_bytes()));
    write_count(&mut out, writes.writes.len());
    for (map, keys) in &writes.writes {
        write_bytes(&mut out, map.as_bytes());
        write_count(&mut out, keys.iter().count());
        for (key, positions) in keys.iter() {
            write_bytes(&mut out, key);
            write_numbers(&mut out, positions);
        }
    }
    out
}

impl ChunkEntries {
    /// Encodes the entry table, which is the first part of a chunk index: the Merkle leaves, the entry offsets and the
    /// signature positions.
    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(64 + 36 * self.leaves.len() + 8 * self.signatures.len());
        write_count(&mut out, self.leaves.len());
        out.extend_from_slice(self.leaves.as_flattened());
        self.offsets.iter().for_each(|offset| out.extend_from_slice(&offset.to_le_bytes()));
        write_numbers(&mut out, &self.signatures);
        out
    }

    /// Returns the digest that a node uses to verify the entries when it reads them back from disk.
    pub(crate) fn digest(&self) -> Digest {
        crypto::sha256(&self.to_bytes())
    }
}

impl ChunkIndex {
    /// Decodes the index of the chunk that starts at seqno `start`. Returns `None` if `bytes` is malformed.
    pub(crate) fn from_bytes(start: u64, bytes: &[u8]) -> Option<Self> {
        let mut cursor = Cursor(bytes);
        let entries = cursor.count()?;
        let (leaves, _) = cursor.take(entries.checked_mul(size_of::<Digest>())?)?.as_chunks();
        let leaves = leaves.to_vec();
        let offsets = cursor.numbers(entries)?;
        let signatures = cursor.counted_numbers()?;
        let mut index = ChunkWrites::new(start);
        let times = cursor.numbers(signatures.len())?.into_iter().map(SigningTime);
        signatures.iter().zip(times).for_each(|(position, time)| index.record_signature(*position, time));
        let mut writes = Writes::new();
        for _ in 0..cursor.count()? {
            let map = std::str::from_utf8(cursor.length_prefixed_bytes()?).ok()?.into();
            let mut keys = BTreeMap::new();
            for _ in 0..cursor.count()? {
                keys.insert(cursor.length_prefixed_bytes()?.into(), cursor.counted_numbers()?);
            }
            writes.insert(map, KeyWrites::Recorded(keys));
        }
        index.writes = writes;
        cursor
            .0
            .is_empty()
            .then_some(Self { entries: ChunkEntries { start, leaves, offsets, signatures }, writes: index })
    }
}

fn write_count(out: &mut Vec<u8>, count: usize) {
    // Counts fit in a `u32` because a chunk file is at most 4 GiB.
    out.extend_from_slice(&u32::try_from(count).unwrap_or(u32::MAX).to_le_bytes());
}

fn write_numbers(out: &mut Vec<u8>, numbers: &[u32]) {
    write_count(out, numbers.len());
    numbers.iter().for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
}

fn write_bytes(out: &mut Vec<u8>, text: &[u8]) {
    write_count(out, text.len());
    out.extend_from_slice(text);
}

struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn count(&mut self) -> Option<usize> {
        let (count, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        usize::try_from(u32::from_le_bytes(*count)).ok()
    }

    fn numbers(&mut self, count: usize) -> Option<Vec<u32>> {
        let (numbers, _) = self.take(count.checked_mul(4)?)?.as_chunks();
        Some(numbers.iter().map(|number| u32::from_le_bytes(*number)).collect())
    }

    fn counted_numbers(&mut self) -> Option<Vec<u32>> {
        let count = self.count()?;
        self.numbers(count)
    }

    fn length_prefixed_bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.count()?;
        self.take(length)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn index(entries: u64) -> ChunkIndex {
        let mut index = ChunkIndex::new(7);
        for seqno in 7..7 + entries {
            index.append(8 * seqno, [seqno as u8; 32]);
            if seqno % 5 == 0 {
                index.mark_signature(SigningTime::from_seconds(1_000_000 + seqno.cast_signed()));
            }
            index.record_write(["public:a", "public:b"][seqno as usize % 2], &[seqno as u8 % 3], seqno);
        }
        index
    }

    #[test]
    fn encoding_round_trips_and_truncated_bytes_are_rejected() {
        for entries in [1, 2, 30] {
            let index = index(entries);
            let bytes = encode(&index.entries, &index.writes);
            assert_eq!(ChunkIndex::from_bytes(7, &bytes), Some(index));
            assert!((0..bytes.len()).all(|length| ChunkIndex::from_bytes(7, &bytes[..length]).is_none()));
            assert_eq!(ChunkIndex::from_bytes(7, &[&bytes[..], &[0]].concat()), None);
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(mut bytes in proptest::collection::vec(any::<u8>(), 0..200), size in any::<u32>()) {
            let _ = ChunkIndex::from_bytes(1, &bytes);
            bytes.splice(0..0, size.to_le_bytes());
            let _ = ChunkIndex::from_bytes(1, &bytes);
        }
    }
}
