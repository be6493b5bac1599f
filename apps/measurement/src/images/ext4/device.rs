//! A virtual block device that stores only block digests, plus the ext4 inode structures. The digests form a dm-verity
//! hash tree that uses SHA-256 and a salt of 32 zero bytes.

mod inode;

use std::collections::BTreeMap;

use crypto::{Digest, sha256_parts};

use super::{BLOCK, MAX_BLOCKS};
use crate::images::{Error, Result};
pub(crate) use inode::{Inode, InodeMetadata, store_time};

const SALT: [u8; 32] = [0; 32];

const DIGESTS_PER_BLOCK: usize = BLOCK / 32;

/// Size of an inode, in bytes.
pub(super) const INODE: usize = 256;

pub(super) const FILE: u16 = 0o100_000;

pub(super) const DIRECTORY: u16 = 0o040_000;

pub(super) const SYMBOLIC_LINK: u16 = 0o120_000;

pub(super) const CHARACTER_DEVICE: u16 = 0o020_000;

pub(super) const BLOCK_DEVICE: u16 = 0o060_000;

pub(super) const PIPE: u16 = 0o010_000;

/// An append-only block device that hashes blocks instead of storing them.
pub(super) struct HashingDevice {
    /// The bytes written so far to the current block.
    partial: Vec<u8>,
    /// Block digests for the current group. A group is the set of blocks whose digests share one hash tree block.
    group: Vec<Digest>,
    /// Whether the current group of blocks, whose digests share one hash tree block, contains a block from `write_open`
    /// that may still be replaced.
    is_open: bool,
    /// The digest of each completed hash tree block at the lowest level. Each covers one group of data blocks.
    groups: Vec<Digest>,
    /// Block digests for the completed groups that contain replaceable blocks, keyed by group index.
    open: BTreeMap<usize, Vec<Digest>>,
    empty_block: Digest,
}

fn digest(block: &[u8]) -> Digest {
    sha256_parts(&[&SALT, block])
}

/// Returns the digest of the hash tree block that contains `digests`.
fn join(digests: &[Digest]) -> Digest {
    let mut block = digests.concat();
    block.resize(BLOCK, 0);
    digest(&block)
}

impl HashingDevice {
    pub(super) fn new() -> Self {
        Self {
            partial: Vec::with_capacity(BLOCK),
            group: Vec::with_capacity(DIGESTS_PER_BLOCK),
            is_open: false,
            groups: Vec::new(),
            open: BTreeMap::new(),
            empty_block: digest(&[0; BLOCK]),
        }
    }

    /// Returns the number of complete blocks, which is also the next block's index.
    pub(super) fn blocks(&self) -> u32 {
        u32::try_from(self.groups.len() * DIGESTS_PER_BLOCK + self.group.len()).unwrap_or(u32::MAX)
    }

    pub(super) fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            if self.partial.is_empty()
                && let Some((block, rest)) = bytes.split_at_checked(BLOCK)
            {
                self.push(digest(block))?;
                bytes = rest;
                continue;
            }
            let (now, rest) = bytes.split_at(bytes.len().min(BLOCK - self.partial.len()));
            self.partial.extend_from_slice(now);
            if self.partial.len() == BLOCK {
                self.push(digest(&self.partial))?;
                self.partial.clear();
            }
            bytes = rest;
        }
        Ok(())
    }

    /// Pads the current block with zeros.
    pub(super) fn pad(&mut self) -> Result<()> {
        if !self.partial.is_empty() {
            self.partial.resize(BLOCK, 0);
            self.push(digest(&self.partial))?;
            self.partial.clear();
        }
        Ok(())
    }

    /// Pads the current block, then appends `blocks` empty blocks.
    pub(super) fn skip(&mut self, blocks: u32) -> Result<()> {
        self.pad()?;
        (0..blocks).try_for_each(|_| self.push(self.empty_block))
    }

    /// Appends a block that can be replaced later, and returns its index.
    pub(super) fn write_open(&mut self, block: &[u8; BLOCK]) -> Result<u32> {
        self.pad()?;
        let at = self.blocks();
        self.is_open = true;
        self.push(digest(block))?;
        Ok(at)
    }

    /// Replaces a block that was appended by [`Self::write_open`].
    pub(super) fn replace(&mut self, at: u32, block: &[u8; BLOCK]) {
        let at = usize::try_from(at).unwrap_or(usize::MAX);
        let digests = if at / DIGESTS_PER_BLOCK == self.groups.len() {
            Some(&mut self.group)
        } else {
            self.open.get_mut(&(at / DIGESTS_PER_BLOCK))
        };
        if let Some(old) = digests.and_then(|digests| digests.get_mut(at % DIGESTS_PER_BLOCK)) {
            *old = digest(block);
        }
    }

    fn push(&mut self, block: Digest) -> Result<()> {
        if self.blocks() >= MAX_BLOCKS {
            return Err(Error::TooLarge("more than 128 GiB".into()));
        }
        self.group.push(block);
        if self.group.len() == DIGESTS_PER_BLOCK {
            self.complete();
        }
        Ok(())
    }

    fn complete(&mut self) {
        let group = std::mem::replace(&mut self.group, Vec::with_capacity(DIGESTS_PER_BLOCK));
        if std::mem::take(&mut self.is_open) {
            self.open.insert(self.groups.len(), group);
            self.groups.push(Digest::default());
        } else {
            self.groups.push(join(&group));
        }
    }

    pub(super) fn root(mut self) -> Digest {
        if !self.group.is_empty() {
            self.complete();
        }
        for (at, group) in &self.open {
            if let Some(digest) = self.groups.get_mut(*at) {
                *digest = join(group);
            }
        }
        let mut level = self.groups;
        while level.len() > 1 {
            level = level.chunks(DIGESTS_PER_BLOCK).map(join).collect();
        }
        level.first().copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use crate::images::ext4::device::*;

    /// Computes the dm-verity root hash of a whole image, following the kernel's documentation.
    fn expected(image: &[u8]) -> Digest {
        let mut level = image.to_vec();
        loop {
            let mut next: Vec<u8> = level.chunks(BLOCK).flat_map(digest).collect();
            next.resize(next.len().next_multiple_of(BLOCK), 0);
            if next.len() == BLOCK {
                return digest(&next);
            }
            level = next;
        }
    }

    #[test]
    fn streamed_root_hash_matches_whole_image_hash() {
        for blocks in [1, 127, 128, 129, 128 * 128 + 1] {
            let image: Vec<u8> = (0..blocks).flat_map(|at: u32| at.to_le_bytes().repeat(BLOCK / 4)).collect();
            let mut device = HashingDevice::new();
            // Use an odd chunk size, so that writes cross block boundaries.
            image.chunks(5000).for_each(|piece| device.write(piece).unwrap());
            assert_eq!(device.blocks(), blocks);
            assert_eq!(device.root(), expected(&image), "{blocks} blocks");
        }
    }

    #[test]
    fn open_blocks_can_be_replaced_at_any_time() {
        for blocks in [1, 200, 20_000] {
            let mut device = HashingDevice::new();
            let first = device.write_open(&[1; BLOCK]).unwrap();
            device.skip(blocks).unwrap();
            let second = device.write_open(&[2; BLOCK]).unwrap();
            device.replace(first, &[3; BLOCK]);
            device.replace(second, &[4; BLOCK]);
            let empty = vec![0; BLOCK * blocks as usize];
            assert_eq!(device.root(), expected(&[&[3; BLOCK][..], &empty, &[4; BLOCK]].concat()), "{blocks} blocks");
        }
    }

    #[test]
    fn image_size_is_limited_to_128_gib() {
        let mut device = HashingDevice::new();
        device.groups = vec![Digest::default(); MAX_BLOCKS as usize / DIGESTS_PER_BLOCK];
        assert!(device.write(&[0; BLOCK]).unwrap_err().to_string().contains("128 GiB"));
    }
}
