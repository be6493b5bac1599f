//! Reproduces the ext4 file system that `tar2ext4` (microsoft/hcsshim) builds from a layer. The file system image is
//! never stored. Blocks are folded into a hash tree as they are produced, except for blocks that may still change.
//!
//! All on-disk integers are little-endian.

mod device;
mod finish;
mod system;
mod xattr;

use xattr::{Attributes, Values};

pub(crate) use system::FileSystem;

/// The file system's block size, in bytes.
const BLOCK: usize = 4096;

/// Number of blocks per block group, which is the number of bits in a group's bitmap.
const GROUP_BLOCKS: u32 = 32768;

/// Number of blocks reserved for group descriptors after the superblock. This limits the file system to 128 GiB.
const DESCRIPTOR_BLOCKS: u32 = 8;

/// Maximum number of blocks, equivalent to 128 GiB.
const MAX_BLOCKS: u32 = 1 << 25;

/// A fixed-size on-disk structure that is filled in field by field.
struct Record<const SIZE: usize>([u8; SIZE]);

impl<const SIZE: usize> Record<SIZE> {
    fn new() -> Self {
        Self([0; SIZE])
    }

    /// Writes `bytes` at offset `at`. Bytes that would extend past the end of the record are dropped.
    fn put(&mut self, at: usize, bytes: &[u8]) {
        for (to, from) in self.0.iter_mut().skip(at).zip(bytes) {
            *to = *from;
        }
    }

    fn put_u16(&mut self, at: usize, number: u16) {
        self.put(at, &number.to_le_bytes());
    }

    fn put_u32(&mut self, at: usize, number: u32) {
        self.put(at, &number.to_le_bytes());
    }
}

fn low_16_bits(number: u32) -> u16 {
    u16::try_from(number & 0xffff).unwrap_or_default()
}

fn low_32_bits(number: u64) -> u32 {
    u32::try_from(number & 0xffff_ffff).unwrap_or_default()
}

fn high_32_bits(number: u64) -> u32 {
    low_32_bits(number >> 32)
}
