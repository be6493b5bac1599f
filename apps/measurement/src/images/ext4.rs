//! The file system that the reference (`tar2ext4` of microsoft/hcsshim) makes of a layer. Its image is never stored: the
//! blocks go into a hash tree as they are made, except for those that may change later.
//!
//! Numbers on the disk are little-endian.

mod device;
mod finish;
mod system;
mod xattr;

use xattr::{Attributes, Values};

pub(crate) use system::FileSystem;

/// Size of a block, in bytes.
const BLOCK: usize = 4096;

/// Blocks for which the bitmap of a group has bits.
const GROUP_BLOCKS: u32 = 32768;

/// Blocks for group descriptors, after the superblock. They limit the file system to 128 GiB.
const DESCRIPTOR_BLOCKS: u32 = 8;

/// Maximum number of blocks: 128 GiB.
const MAX_BLOCKS: u32 = 1 << 25;

/// A structure on the disk, filled field by field.
struct Record<const SIZE: usize>([u8; SIZE]);

impl<const SIZE: usize> Record<SIZE> {
    fn new() -> Self {
        Self([0; SIZE])
    }

    /// Writes bytes at an offset. Bytes beyond the end are left out.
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

/// The low 16 bits of a number.
fn low(number: u32) -> u16 {
    u16::try_from(number & 0xffff).unwrap_or_default()
}

/// The low 32 bits of a number.
fn low_half(number: u64) -> u32 {
    u32::try_from(number & 0xffff_ffff).unwrap_or_default()
}

/// The high 32 bits of a number.
fn high_half(number: u64) -> u32 {
    low_half(number >> 32)
}
