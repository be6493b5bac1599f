//! Merkle proofs for any leaf in the ledger, without storing the tree's inner nodes.
//!
//! The root of each complete block of leaves is computed once and cached, which costs 32 bytes per 4096 transactions. A
//! proof then requires hashing at most three blocks.

use std::ops::Range;

use crypto::{Digest, sha256_parts};
use ledger::merkle::Step;

/// Number of leaves per block. Must be a power of two.
const BLOCK_LEAVES: u64 = 4096;

/// Computes the Merkle root of each complete block as leaves are appended in order.
pub(crate) struct BlockRoots {
    /// Leaves after the last complete block.
    rest: Vec<Digest>,
    /// Index of the next leaf.
    next: u64,
}

impl Default for BlockRoots {
    /// Starts with leaf 0, a placeholder that corresponds to no transaction.
    fn default() -> Self {
        Self { rest: vec![[0; 32]], next: 1 }
    }
}

impl BlockRoots {
    /// Appends leaves starting at index `start`, and returns the roots of the blocks that they complete. Leaves that do
    /// not directly follow the previous leaves are ignored, in which case no proofs are available.
    pub(crate) fn append(&mut self, start: u64, leaves: &[Digest]) -> Vec<Digest> {
        if start != self.next {
            return Vec::new();
        }
        self.next += leaves.len() as u64;
        self.rest.extend_from_slice(leaves);
        let blocks = self.rest.chunks_exact(BLOCK_LEAVES as usize);
        let rest = blocks.remainder().to_vec();
        let roots = blocks.map(|block| prove(block.to_vec(), 0).0).collect();
        self.rest = rest;
        roots
    }
}

/// Returns the Merkle path from leaf `index` to the root over the first `size` leaves. `blocks` holds the known roots
/// of complete blocks, starting with the first block, and `leaves` fetches a range of leaves.
pub(crate) fn proof<E>(
    mut blocks: Vec<Digest>,
    leaves: impl Fn(Range<u64>) -> Result<Vec<Digest>, E>,
    (index, size): (u64, u64),
) -> Result<Vec<Step>, E> {
    let block = |number: u64| leaves(number * BLOCK_LEAVES..size.min((number + 1) * BLOCK_LEAVES));
    blocks.truncate(usize::try_from(size / BLOCK_LEAVES).unwrap_or(usize::MAX));
    for number in blocks.len() as u64..size.div_ceil(BLOCK_LEAVES) {
        blocks.push(prove(block(number)?, 0).0);
    }
    let (_, mut steps) = prove(block(index / BLOCK_LEAVES)?, index % BLOCK_LEAVES);
    steps.extend(prove(blocks, index / BLOCK_LEAVES).1);
    Ok(steps)
}

/// Returns the Merkle root over `nodes`, and the path from the node at `index` to that root.
fn prove(mut nodes: Vec<Digest>, index: u64) -> (Digest, Vec<Step>) {
    let mut at = usize::try_from(index).unwrap_or(usize::MAX);
    let mut steps = Vec::new();
    while nodes.len() > 1 {
        // If a level has an odd number of nodes, the last node has no sibling and moves up unchanged.
        let sibling = nodes.get(at ^ 1).copied();
        steps.extend(sibling.map(|sibling| if at % 2 == 1 { Step::Left(sibling) } else { Step::Right(sibling) }));
        let join = |pair: &[Digest]| match pair {
            [left, right] => sha256_parts(&[left, right]),
            other => other.first().copied().unwrap_or_default(),
        };
        nodes = nodes.chunks(2).map(join).collect();
        at /= 2;
    }
    (nodes.first().copied().unwrap_or_default(), steps)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use ledger::merkle::{Tree, root_from_proof};

    use super::*;

    #[test]
    fn proofs_verify_for_any_tree_size() {
        let mut tree = Tree::new();
        (1..3 * BLOCK_LEAVES + 7).for_each(|seqno| tree.append(crypto::sha256(&seqno.to_le_bytes())));
        let leaves =
            |range: Range<u64>| Ok::<_, Infallible>(range.map(|index| *tree.leaf(index).unwrap()).collect::<Vec<_>>());
        // The known block roots may stop short of the proven size or extend beyond it.
        for known in [1, 1000, BLOCK_LEAVES, 2 * BLOCK_LEAVES + 5, 3 * BLOCK_LEAVES + 7] {
            let mut roots = BlockRoots::default();
            let mut blocks = Vec::new();
            for start in (1..known).step_by(999) {
                blocks.extend(roots.append(start, &leaves(start..known.min(start + 999)).unwrap()));
            }
            assert_eq!(blocks.len() as u64, known / BLOCK_LEAVES);
            for size in [
                2,
                700,
                BLOCK_LEAVES - 1,
                BLOCK_LEAVES,
                BLOCK_LEAVES + 1,
                2 * BLOCK_LEAVES,
                3 * BLOCK_LEAVES,
                3 * BLOCK_LEAVES + 7,
            ] {
                for index in [0, 1, size / 3, size / 2, size - 2, size - 1] {
                    let proof = proof(blocks.clone(), leaves, (index, size)).unwrap();
                    assert_eq!(proof, tree.proof(index, size).unwrap(), "{index} of {size}, {known} known");
                    assert_eq!(root_from_proof(*tree.leaf(index).unwrap(), &proof), tree.root_at(size).unwrap());
                }
            }
        }
    }

    #[test]
    fn leaves_after_a_gap_are_ignored() {
        let mut roots = BlockRoots::default();
        let leaves = vec![[1; 32]; 2 * BLOCK_LEAVES as usize];
        assert_eq!(roots.append(2, &leaves).len(), 0);
        assert_eq!(roots.append(1, &leaves).len(), 2);
    }
}
