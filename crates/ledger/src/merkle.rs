//! The Merkle tree over all transactions, as in CCF. Leaf 0 is 32 zero bytes, and leaf i belongs to transaction i. Each
//! inner node is the SHA-256 hash of its two children, and an unpaired last node moves up a level unchanged.

use crypto::{Digest, sha256};

use crate::{LedgerError, Result};

/// One step in a Merkle proof, giving the sibling's hash and which side it is on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The sibling is the left child.
    Left(Digest),
    /// The sibling is the right child.
    Right(Digest),
}

/// Computes the Merkle root from a leaf and its proof.
pub fn root_from_proof(leaf: Digest, proof: &[Step]) -> Digest {
    proof.iter().fold(leaf, |node, step| match step {
        Step::Left(sibling) => join(sibling, &node),
        Step::Right(sibling) => join(&node, sibling),
    })
}

/// An append-only Merkle tree that can produce proofs and roots for any leaf and any previous size.
///
/// The tree stores the hashes of all complete subtrees, which takes 64 bytes per leaf. A tree parsed from a signature
/// transaction starts at a later leaf. The preceding leaves are represented only by a few subtree hashes, so they
/// cannot be proven.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tree {
    /// Level `k` holds the roots of the complete subtrees with 2^k leaves.
    levels: Vec<TreeLevel>,
    first: u64,
    size: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct TreeLevel {
    /// Index of the first node that this tree level still holds. Earlier nodes have been flushed.
    first: u64,
    nodes: Vec<Digest>,
}

impl TreeLevel {
    fn get(&self, index: u64) -> Option<&Digest> {
        self.nodes.get(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    fn end(&self) -> u64 {
        self.first + self.nodes.len() as u64
    }
}

impl Default for Tree {
    fn default() -> Self {
        Self::new()
    }
}

impl Tree {
    /// Creates the tree for an empty ledger, which contains only leaf 0.
    pub fn new() -> Self {
        let mut tree = Self { levels: Vec::new(), first: 0, size: 0 };
        tree.append([0; 32]);
        tree
    }

    /// Returns the number of leaves, which is the seqno of the next transaction.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the index of the first leaf that can be proven. This is 0 unless the tree was parsed from a signature
    /// transaction or [flushed](Self::forget).
    pub fn first(&self) -> u64 {
        self.first
    }

    /// Returns the leaf at `index`, if the tree still holds it.
    pub fn leaf(&self, index: u64) -> Option<&Digest> {
        self.levels.first().filter(|_| index >= self.first)?.get(index)
    }

    /// Appends the next transaction's leaf.
    pub fn append(&mut self, leaf: Digest) {
        let mut node = leaf;
        for k in 0.. {
            if self.levels.len() == k {
                self.levels.push(TreeLevel::default());
            }
            let Some(level) = self.levels.get_mut(k) else { break };
            level.nodes.push(node);
            if !level.end().is_multiple_of(2) {
                break;
            }
            let Some(left) = level.get(level.end() - 2) else { break };
            node = join(left, &node);
        }
        self.size += 1;
    }

    /// Removes all leaves from index `size` onwards, to discard uncommitted transactions.
    ///
    /// # Errors
    /// Fails if `size` exceeds the tree's size or would exclude its first retained leaf.
    pub fn truncate(&mut self, size: u64) -> Result {
        self.check_size(size)?;
        for (k, level) in (0u32..).zip(&mut self.levels) {
            let keep = (size >> k).saturating_sub(level.first);
            level.nodes.truncate(usize::try_from(keep).unwrap_or(usize::MAX));
        }
        self.size = size;
        Ok(())
    }

    /// Flushes the leaves below index `before`, retaining only the subtree hashes needed to compute the root, as in a
    /// tree parsed from a signature transaction. Has no effect unless `before` lies within the tree and after its first
    /// retained leaf.
    pub fn forget(&mut self, before: u64) {
        if before <= self.first || before >= self.size {
            return;
        }
        for (k, level) in (0u32..).zip(&mut self.levels) {
            let at = before >> k;
            let is_peak = before >> k & 1;
            let surplus = usize::try_from((at - is_peak).saturating_sub(level.first)).unwrap_or(usize::MAX);
            let surplus = surplus.min(level.nodes.len());
            level.nodes.drain(..surplus);
            level.first += surplus as u64;
        }
        self.first = before;
    }

    /// Returns the root over all leaves.
    pub fn root(&self) -> Digest {
        self.partial(self.size, 64).unwrap_or_default()
    }

    /// Returns the root over the first `size` leaves, which is the root signed by the signature transaction at seqno
    /// `size`.
    ///
    /// # Errors
    /// Fails if `size` exceeds the tree's size or excludes its first retained leaf.
    pub fn root_at(&self, size: u64) -> Result<Digest> {
        self.check_size(size)?;
        self.partial(size, 64).ok_or_else(|| self.no_leaf(size, size))
    }

    /// Returns the proof for leaf `index` in the tree over the first `size` leaves.
    ///
    /// # Errors
    /// Fails if `index` is not below `size`, or if the tree does not hold that leaf.
    pub fn proof(&self, index: u64, size: u64) -> Result<Vec<Step>> {
        self.check_size(size)?;
        if index < self.first || index >= size {
            return Err(self.no_leaf(index, size));
        }
        let mut steps = Vec::new();
        let mut at = index;
        let mut last = size - 1;
        let mut level = 0u32;
        while last > 0 {
            let step = if at % 2 == 1 {
                self.node(level, at - 1, size).map(Step::Left)
            } else if at < last {
                self.node(level, at + 1, size).map(Step::Right)
            } else {
                None
            };
            if step.is_none() && (at % 2 == 1 || at < last) {
                return Err(self.no_leaf(index, size));
            }
            steps.extend(step);
            (at, last, level) = (at / 2, last / 2, level + 1);
        }
        Ok(steps)
    }

    /// Returns a node in the tree over the first `size` leaves. The last node on a level may cover an incomplete
    /// subtree.
    fn node(&self, level: u32, index: u64, size: u64) -> Option<Digest> {
        if index < size >> level {
            return self.complete(level, index);
        }
        self.partial(size, level)
    }

    fn complete(&self, level: u32, index: u64) -> Option<Digest> {
        self.levels.get(level as usize)?.get(index).copied()
    }

    /// Returns the node that covers the last `size % 2^bits` of the first `size` leaves. Each set bit among the low
    /// `bits` bits of `size` corresponds to a complete subtree, and these subtrees are joined from right to left.
    fn partial(&self, size: u64, bits: u32) -> Option<Digest> {
        let mut node: Option<Digest> = None;
        for k in (0..bits.min(u64::BITS - size.leading_zeros())).filter(|k| size >> k & 1 == 1) {
            let left = self.complete(k, (size >> k) - 1)?;
            node = Some(node.map_or(left, |right| join(&left, &right)));
        }
        node
    }

    fn check_size(&self, size: u64) -> Result {
        if size > self.first && size <= self.size {
            Ok(())
        } else {
            Err(self.no_leaf(size.saturating_sub(1), self.size))
        }
    }

    fn no_leaf(&self, index: u64, size: u64) -> LedgerError {
        LedgerError::NoLeaf { index, first: self.first, size }
    }
}

fn join(left: &Digest, right: &Digest) -> Digest {
    sha256([*left, *right].as_flattened())
}

impl Tree {
    /// Serialises the tree over the first `size` leaves in CCF's format. The output contains the leaves from index
    /// `flushed` onwards. The preceding leaves are represented by the subtrees to the left of the path to leaf
    /// `flushed`, deepest first. Integers are big-endian.
    ///
    /// # Errors
    /// Fails if `flushed` or `size` is outside the tree.
    pub fn serialise(&self, flushed: u64, size: u64) -> Result<Vec<u8>> {
        self.check_size(size)?;
        if flushed < self.first || flushed >= size {
            return Err(self.no_leaf(flushed, size));
        }
        let count = size - flushed;
        let mut out = Vec::with_capacity(16 + 32 * (usize::try_from(count).unwrap_or_default() + 64));
        out.extend_from_slice(&count.to_be_bytes());
        out.extend_from_slice(&flushed.to_be_bytes());
        for index in flushed..size {
            out.extend_from_slice(&self.complete(0, index).ok_or_else(|| self.no_leaf(index, size))?);
        }
        for level in peaks(flushed) {
            let peak = self.complete(level, (flushed >> level) - 1);
            out.extend_from_slice(&peak.ok_or_else(|| self.no_leaf(flushed, size))?);
        }
        Ok(out)
    }

    /// Returns the index of the first leaf in a tree serialised in CCF's format.
    pub(crate) fn serialised_first(bytes: &[u8]) -> Result<u64> {
        let (_, rest) = take_u64(bytes)?;
        Ok(take_u64(rest)?.0)
    }

    /// Parses a tree in CCF's format. The parsed tree can be extended, and can prove leaves from the flushed index
    /// onwards.
    ///
    /// # Errors
    /// Fails if the data length does not match the leaf count and flushed index, or if there are no leaves.
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let (count, rest) = take_u64(bytes)?;
        let (flushed, rest) = take_u64(rest)?;
        let (hashes, surplus) = rest.as_chunks::<32>();
        let peaks: Vec<u32> = peaks(flushed).collect();
        let expected = count.checked_add(peaks.len() as u64);
        if count == 0 || !surplus.is_empty() || expected != Some(hashes.len() as u64) {
            let expected = format!("{count} leaves (at least one) and {} subtrees of 32 bytes", peaks.len());
            return Err(LedgerError::differs("serialised tree", expected, format!("{} bytes", rest.len())));
        }
        if flushed.checked_add(count).is_none() {
            return Err(LedgerError::malformed("serialised tree", "the number of leaves exceeds the ledger's limit"));
        }
        let (leaves, subtrees) = hashes.split_at_checked(hashes.len() - peaks.len()).unwrap_or_default();
        let mut tree = Self::flushed(flushed, peaks.into_iter().zip(subtrees));
        leaves.iter().for_each(|leaf| tree.append(*leaf));
        Ok(tree)
    }

    /// Creates a tree whose first `flushed` leaves are represented only by their subtree hashes.
    fn flushed<'a>(flushed: u64, peaks: impl Iterator<Item = (u32, &'a Digest)>) -> Self {
        let depth = u64::BITS - flushed.leading_zeros();
        let mut levels: Vec<TreeLevel> =
            (0..depth).map(|k| TreeLevel { first: flushed >> k, nodes: Vec::new() }).collect();
        for (k, peak) in peaks {
            if let Some(level) = levels.get_mut(k as usize) {
                *level = TreeLevel { first: level.first - 1, nodes: vec![*peak] };
            }
        }
        Self { levels, first: flushed, size: flushed }
    }
}

/// Returns the levels of the complete subtrees that make up `size` leaves, smallest (deepest) first.
fn peaks(size: u64) -> impl Iterator<Item = u32> {
    (0..u64::BITS).filter(move |k| size >> k & 1 == 1)
}

fn take_u64(bytes: &[u8]) -> Result<(u64, &[u8])> {
    let (first, rest) = bytes.split_first_chunk().ok_or(LedgerError::Truncated { field: "serialised tree" })?;
    Ok((u64::from_be_bytes(*first), rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{root_from_proof, *};

    /// Computes the root level by level, as the format defines it.
    fn naive_root(leaves: &[Digest]) -> Digest {
        let mut level = leaves.to_vec();
        while level.len() > 1 {
            level = level.chunks(2).map(|pair| if let [l, r] = pair { join(l, r) } else { pair[0] }).collect();
        }
        level[0]
    }

    fn leaves(n: u64) -> Vec<Digest> {
        (0..n).map(|i| if i == 0 { [0; 32] } else { sha256(&i.to_le_bytes()) }).collect()
    }

    fn tree(leaves: &[Digest]) -> Tree {
        let mut tree = Tree::new();
        leaves.iter().skip(1).for_each(|leaf| tree.append(*leaf));
        tree
    }

    #[test]
    fn small_trees_have_correct_roots_and_proofs() {
        let leaves = leaves(70);
        let tree = tree(&leaves);
        for size in 1..=70 {
            let root = naive_root(&leaves[..size as usize]);
            assert_eq!(tree.root_at(size).unwrap(), root);
            for index in 0..size {
                let proof = tree.proof(index, size).unwrap();
                assert_eq!(root_from_proof(leaves[index as usize], &proof), root, "{index} of {size}");
            }
        }
        assert_eq!(tree.root(), naive_root(&leaves));
    }

    #[test]
    fn out_of_range_roots_and_proofs_are_rejected() {
        let tree = tree(&leaves(5));
        assert!(tree.root_at(0).is_err() && tree.root_at(6).is_err());
        assert!(tree.proof(5, 5).is_err() && tree.proof(0, 6).is_err() && tree.proof(0, 0).is_err());
    }

    proptest! {
        #[test]
        fn matches_naive_implementation(n in 2u64..3000, a in any::<u64>(), b in any::<u64>()) {
            let leaves = leaves(n);
            let tree = tree(&leaves);
            let size = 1 + a % n;
            let index = b % size;
            let root = naive_root(&leaves[..size as usize]);
            prop_assert_eq!(tree.root_at(size).unwrap(), root);
            let proof = tree.proof(index, size).unwrap();
            prop_assert_eq!(root_from_proof(leaves[index as usize], &proof), root);
            prop_assert!(root_from_proof(sha256(b"another leaf"), &proof) != root);
        }

        #[test]
        fn flushed_tree_equals_parsed_tree(n in 2u64..600, cuts in proptest::collection::vec(any::<u64>(), 1..4)) {
            let full = tree(&leaves(n));
            let mut cuts: Vec<u64> = cuts.into_iter().map(|cut| cut % n).collect();
            cuts.sort_unstable();
            let mut flushed = tree(&leaves(n));
            for cut in cuts {
                flushed.forget(cut);
                let read = Tree::parse(&full.serialise(cut, n).unwrap()).unwrap();
                prop_assert_eq!(flushed.serialise(cut, n).unwrap(), read.serialise(cut, n).unwrap());
                prop_assert_eq!(flushed.root(), full.root());
                prop_assert_eq!(flushed.proof(cut, n).unwrap(), full.proof(cut, n).unwrap());
                prop_assert!(cut == 0 || flushed.leaf(cut - 1).is_none());
                let mut longer = (flushed.clone(), full.clone());
                for leaf in [[7; 32], [8; 32], [9; 32]] {
                    longer.0.append(leaf);
                    longer.1.append(leaf);
                    prop_assert_eq!(longer.0.root(), longer.1.root());
                }
            }
        }

        #[test]
        fn truncated_tree_can_be_extended(n in 2u64..600, cut in any::<u64>()) {
            let leaves = leaves(n);
            let size = 1 + cut % n;
            let mut cut = tree(&leaves);
            cut.truncate(size).unwrap();
            prop_assert_eq!(cut.root(), naive_root(&leaves[..size as usize]));
            leaves[size as usize..].iter().for_each(|leaf| cut.append(*leaf));
            prop_assert_eq!(cut.root(), tree(&leaves).root());
        }
    }

    fn tree_serialised(n: u64) -> Tree {
        let mut tree = Tree::new();
        (1..n).for_each(|i| tree.append(sha256(&i.to_le_bytes())));
        tree
    }

    #[test]
    fn first_signature_tree_serialises_with_two_leaves() {
        let bytes = tree_serialised(2).serialise(0, 2).unwrap();
        let leaf = crypto::sha256_hex(1u64.to_le_bytes());
        assert_eq!(hex::encode(&bytes), format!("{:016x}{:016x}{}{leaf}", 2, 0, "0".repeat(64)));
    }

    proptest! {
        #[test]
        fn parsed_tree_can_be_extended(n in 2u64..500, a in any::<u64>(), more in 0u64..40) {
            let flushed = a % n;
            let full = tree_serialised(n + more);
            let bytes = full.serialise(flushed, n).unwrap();
            let mut parsed = Tree::parse(&bytes).unwrap();
            prop_assert_eq!(parsed.root(), full.root_at(n).unwrap());
            prop_assert_eq!(parsed.serialise(flushed, n).unwrap(), bytes);
            (n..n + more).for_each(|i| parsed.append(sha256(&i.to_le_bytes())));
            prop_assert_eq!(parsed.root(), full.root());
            for index in flushed..n + more {
                let proof = parsed.proof(index, n + more).unwrap();
                prop_assert_eq!(root_from_proof(*full.leaf(index).unwrap(), &proof), full.root());
            }
            prop_assert!(flushed == 0 || parsed.proof(flushed - 1, n).is_err());
            prop_assert!(flushed == 0 || parsed.leaf(flushed - 1).is_none());
        }

        #[test]
        fn inconsistent_lengths_are_rejected(n in 2u64..50, a in any::<u64>(), cut in 1usize..64) {
            let bytes = tree_serialised(n).serialise(a % n, n).unwrap();
            prop_assert!(Tree::parse(&bytes[..bytes.len() - cut.min(bytes.len())]).is_err());
            prop_assert!(Tree::parse(&[bytes.as_slice(), &vec![0; cut]].concat()).is_err());
        }

        #[test]
        fn parsing_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            if let Ok(tree_serialised) = Tree::parse(&bytes) {
                prop_assert!(tree_serialised.root_at(tree_serialised.size()).is_ok());
            }
        }
    }
}
