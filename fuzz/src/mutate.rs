//! Generates small, reproducible mutations of fuzz inputs.

/// Maximum length of a generated input, in bytes. It exceeds every limit that the targets check.
pub const MAX_INPUT: usize = 128 << 10;
/// Maximum number of mutations applied to one input.
const MAX_CHANGES: u64 = 6;

/// Byte strings that are typical edge cases for parsers: extreme numbers, brackets, incomplete characters and encoded
/// lengths.
const EDGE_CASE_TOKENS: [&[u8]; 32] = [
    b"0",
    b"-1",
    b"1e999",
    b"9007199254740993",
    b"18446744073709551616",
    b"null",
    b"true",
    b"\"\"",
    b"{}",
    b"[]",
    b"{\"a\":",
    b"[[[[[[[[[[[[[[[[",
    b"]}",
    b",",
    b":",
    b".",
    b"..",
    b"=",
    b"&",
    b"%00",
    b"%",
    b"\n",
    b"\\u0000",
    b"\\ud800",
    b"\xff",
    b"\xc3\x28",
    b"\xe2\x80\xa8",
    b"\x00\x00\x00\x00",
    b"\x30\x82\xff\xff",
    b"\x9f\xff",
    b"\xdb\xff\xff\xff\xff\xff\xff\xff\xff",
    b"-----BEGIN CERTIFICATE-----",
];

pub struct Mutator {
    random: fastrand::Rng,
}

impl Mutator {
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self { random: fastrand::Rng::with_seed(seed) }
    }

    /// Creates a mutator whose choices depend only on `input`, so that a saved input repeats them.
    pub(crate) fn for_input(input: &[u8]) -> Self {
        Self::new(crc32fast::hash(input).into())
    }

    /// Returns a mutation of `original`. In rare cases, it equals `original`.
    pub(crate) fn modified(&mut self, original: &[u8]) -> Vec<u8> {
        self.input(&[original.to_vec()])
    }

    /// Returns `original` with one bit or byte changed. More such files remain valid than after several mutations.
    pub(crate) fn slightly_modified(&mut self, original: &[u8]) -> Vec<u8> {
        let mut copy = original.to_vec();
        match self.next() % 2 {
            0 => self.flip(&mut copy),
            _ => self.overwrite(&mut copy),
        }
        copy
    }

    /// Returns a mutation of a random corpus file. Half of the mutations only change bytes in place, which preserves
    /// the input's structure and so reaches the code behind the initial checks.
    ///
    /// # Panics
    /// Panics if the corpus is empty.
    pub fn input(&mut self, corpus: &[Vec<u8>]) -> Vec<u8> {
        let mut input = corpus[self.below(corpus.len())].clone();
        let is_laid_out_anew = self.next().is_multiple_of(2);
        for _ in 0..=self.next() % MAX_CHANGES {
            if is_laid_out_anew {
                self.change(&mut input, corpus);
                input.truncate(MAX_INPUT);
            } else {
                self.change_in_place(&mut input);
            }
        }
        input
    }

    fn change_in_place(&mut self, input: &mut [u8]) {
        match self.next() % 4 {
            0 | 1 => self.flip(input),
            2 => self.overwrite(input),
            _ => {
                let (from, to) = self.range(input.len());
                let at = self.below(input.len() - (to - from) + 1);
                input.copy_within(from..to, at);
            }
        }
    }

    fn change(&mut self, input: &mut Vec<u8>, corpus: &[Vec<u8>]) {
        match self.next() % 8 {
            0 => self.flip(input),
            1 => self.overwrite(input),
            2 => {
                let piece = EDGE_CASE_TOKENS[self.below(EDGE_CASE_TOKENS.len())].to_vec();
                self.insert(input, &piece, 1);
            }
            3 => {
                let (from, to) = self.range(input.len());
                input.drain(from..to);
            }
            4 => {
                let (from, to) = self.range(input.len());
                let piece = input[from..to].to_vec();
                self.insert(input, &piece, 1);
            }
            5 => {
                let piece = EDGE_CASE_TOKENS[self.below(EDGE_CASE_TOKENS.len())].to_vec();
                let times = 1 << (self.next() % 13);
                self.insert(input, &piece, times);
            }
            6 => {
                let other = &corpus[self.below(corpus.len())];
                let (from, to) = self.range(other.len());
                self.insert(input, &other[from..to], 1);
            }
            _ => {
                let (_, to) = self.range(input.len());
                input.truncate(to);
            }
        }
    }

    fn flip(&mut self, input: &mut [u8]) {
        let at = self.below(input.len());
        let bit = self.next() % 8;
        if let Some(byte) = input.get_mut(at) {
            *byte ^= 1 << bit;
        }
    }

    fn overwrite(&mut self, input: &mut [u8]) {
        let at = self.below(input.len());
        let [byte, ..] = self.next().to_le_bytes();
        if let Some(old) = input.get_mut(at) {
            *old = byte;
        }
    }

    fn insert(&mut self, input: &mut Vec<u8>, piece: &[u8], times: usize) {
        let at = self.below(input.len() + 1);
        let pieces = piece.repeat(times.min(MAX_INPUT / piece.len().max(1)));
        input.splice(at..at, pieces);
    }

    /// Returns a random range within `0..length`, biased towards short ranges.
    fn range(&mut self, length: usize) -> (usize, usize) {
        let from = self.below(length + 1);
        let most = if self.next().is_multiple_of(4) { length } else { 16 };
        (from, (from + self.below(most + 1)).min(length))
    }

    /// Returns a random number less than `limit`, or 0 if `limit` is 0.
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.random.usize(..limit.max(1))
    }

    fn next(&mut self) -> u64 {
        self.random.u64(..)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inputs_are_determined_by_the_seed() {
        let corpus = vec![b"some text".to_vec(), Vec::new()];
        let inputs = |seed| {
            let mut mutator = Mutator::new(seed);
            (0..200).map(|_| mutator.input(&corpus)).collect::<Vec<_>>()
        };
        let first = inputs(1);
        assert_eq!(first, inputs(1));
        assert_ne!(first, inputs(2));
        assert!(first.iter().all(|input| input.len() <= MAX_INPUT));
        assert!(first.iter().filter(|input| !corpus.contains(input)).count() > 100);
    }
}
