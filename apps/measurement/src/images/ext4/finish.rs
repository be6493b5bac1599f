//! Finalises the file system image by writing the directories, inode table, bitmaps, group descriptors and superblock.

use crypto::Digest;

use super::{
    BLOCK, DESCRIPTOR_BLOCKS, GROUP_BLOCKS, Record,
    device::INODE,
    low_16_bits,
    system::{FIRST, FileSystem, ImageResult, ROOT},
};
use crate::images::{Error, Result};

const DESCRIPTORS: u32 = 128;
/// Bytes reserved at the end of each directory block for an empty record.
const END_BYTES: usize = 12;

/// The number of block groups and the inodes in each.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Groups {
    number: u32,
    inodes: u32,
}

/// The positions and sizes of the file system's regions, in blocks.
struct Layout {
    groups: Groups,
    inodes: u32,
    table: u32,
    bitmaps: u32,
    /// Number of blocks that contain data.
    valid: u32,
    size: u32,
}

struct Usage {
    free_blocks: u32,
    free_inodes: u32,
    directories: u32,
}

impl FileSystem {
    /// Writes the remaining file system structures and returns the dm-verity root hash.
    pub(crate) fn finish(mut self) -> Result<Digest> {
        self.write_directories()?;
        let table = self.device.blocks();
        let inodes = u32::try_from(self.inodes().len()).unwrap_or(u32::MAX);
        let groups = Groups::best(table, inodes);
        if groups.number > DESCRIPTOR_BLOCKS * DESCRIPTORS {
            return Err(Error::TooLarge("more than 128 GiB".into()));
        }
        self.write_table(groups)?;
        let bitmaps = self.device.blocks();
        let valid = bitmaps + 2 * groups.number;
        let size = valid.max((groups.number - 1) * GROUP_BLOCKS + 1);
        let layout = Layout { groups, inodes, table, bitmaps, valid, size };
        let usages = self.write_bitmaps(&layout)?;
        self.device.skip(size - valid)?;
        self.write_descriptors(&layout, &usages);
        self.device.replace(0, &superblock(&layout, &usages));
        Ok(self.device.root())
    }

    /// Writes all directories depth-first, starting at the root.
    fn write_directories(&mut self) -> Result<()> {
        let mut waiting = vec![(ROOT, ROOT)];
        while let Some((number, parent)) = waiting.pop() {
            let children = std::mem::take(&mut self.inode(number)?.children);
            let mut children: Vec<(u32, Box<[u8]>)> = children.into_iter().map(|(name, child)| (child, name)).collect();
            children.sort_unstable();
            self.write_directory(number, parent, &children)?;
            for (child, _) in children.iter().rev() {
                if self.inode(*child)?.is_directory() {
                    waiting.push((*child, number));
                }
            }
        }
        Ok(())
    }

    fn write_directory(&mut self, number: u32, parent: u32, children: &[(u32, Box<[u8]>)]) -> ImageResult {
        let start = self.device.blocks();
        let mut left = BLOCK;
        let own = [(number, &b"."[..]), (parent, b"..")];
        for (child, name) in own.into_iter().chain(children.iter().map(|(child, name)| (*child, &**name))) {
            let length = 8 + name.len().next_multiple_of(4);
            if left < length + END_BYTES {
                self.end_block(left)?;
                left = BLOCK;
            }
            let kind = self.inode(child)?.entry_type();
            let mut record = Record::<264>::new();
            record.put_u32(0, child);
            record.put_u16(4, u16::try_from(length).unwrap_or_default());
            record.put(6, &[u8::try_from(name.len()).unwrap_or_default(), kind]);
            record.put(8, name);
            self.device.write(record.0.get(..length).unwrap_or_default())?;
            left -= length;
        }
        self.end_block(left)?;
        let size = u64::from(self.device.blocks() - start) * BLOCK as u64;
        self.set_extents(number, start, size)
    }

    /// Fills the rest of a directory block with an empty record.
    fn end_block(&mut self, left: usize) -> Result<()> {
        let length = u16::try_from(left).unwrap_or_default();
        self.device.write(&[&[0; 4][..], &length.to_le_bytes(), &[0; 2]].concat())?;
        self.device.pad()
    }

    fn write_table(&mut self, groups: Groups) -> Result<()> {
        let end = self.device.blocks() + groups.number * groups.table_blocks();
        for at in 0..self.inodes().len() {
            let is_reserved = at + 1 != ROOT as usize && at + 1 < FIRST as usize;
            let bytes =
                self.inodes().get(at).filter(|_| !is_reserved).map_or([0; INODE], super::device::Inode::to_bytes);
            self.device.write(&bytes)?;
        }
        self.device.pad()?;
        self.device.skip(end.saturating_sub(self.device.blocks()))
    }

    fn write_bitmaps(&mut self, layout: &Layout) -> Result<Vec<Usage>> {
        let per_group = layout.groups.inodes;
        let mut usages = Vec::new();
        for group in 0..layout.groups.number {
            let start = group * GROUP_BLOCKS;
            let used = layout.valid.saturating_sub(start).min(GROUP_BLOCKS);
            let mut bitmap = Bitmap::new();
            bitmap.set(0, used);
            if group == 0 {
                bitmap.clear(1 + layout.used_descriptor_blocks(), 1 + DESCRIPTOR_BLOCKS);
            }
            let rest = layout.size % GROUP_BLOCKS;
            if group == layout.groups.number - 1 && rest != 0 {
                // Mark the blocks past the end of the file system as used.
                bitmap.set(rest, GROUP_BLOCKS);
            }
            let free_blocks = GROUP_BLOCKS - bitmap.count();
            self.device.write(&bitmap.0)?;

            let first = group * per_group;
            let used = layout.inodes.saturating_sub(first).min(per_group);
            let mut bitmap = Bitmap::new();
            bitmap.set(0, used);
            self.device.write(&bitmap.0)?;
            let inodes = self.inodes().iter().skip(first as usize).take(used as usize);
            let directories = inodes.filter(|inode| inode.is_directory()).count();
            let directories = u32::try_from(directories).unwrap_or_default();
            usages.push(Usage { free_blocks, free_inodes: per_group - used, directories });
        }
        Ok(usages)
    }

    fn write_descriptors(&mut self, layout: &Layout, usages: &[Usage]) {
        let mut group = 0;
        for (block, usages) in (1..).zip(usages.chunks(DESCRIPTORS as usize)) {
            let mut record = Record::<BLOCK>::new();
            for (at, usage) in (0..).step_by(32).zip(usages) {
                record.put_u32(at, layout.bitmaps + 2 * group);
                record.put_u32(at + 4, layout.bitmaps + 2 * group + 1);
                record.put_u32(at + 8, layout.table + group * layout.groups.table_blocks());
                record.put_u16(at + 12, low_16_bits(usage.free_blocks));
                record.put_u16(at + 14, low_16_bits(usage.free_inodes));
                record.put_u16(at + 16, low_16_bits(usage.directories));
                group += 1;
            }
            self.device.replace(block, &record.0);
        }
    }
}

impl Groups {
    /// Chooses the fewest block groups that provide enough blocks and inodes, and then the fewest inodes per group.
    fn best(blocks: u32, inodes: u32) -> Self {
        let number = |per_group: u32| {
            // Each group also holds its two bitmaps and its share of the inode table.
            let data = u64::from(GROUP_BLOCKS - per_group / 16 - 2);
            let least = u64::from((inodes - 1) / per_group) * data + 1;
            u32::try_from(u64::from(blocks).max(least).div_ceil(data)).unwrap_or(u32::MAX)
        };
        let all = (16..=GROUP_BLOCKS).step_by(16).map(|inodes| Self { number: number(inodes), inodes });
        all.min_by_key(|groups| groups.number).unwrap_or(Self { number: u32::MAX, inodes: 16 })
    }

    /// Returns the number of blocks that one group's inodes occupy.
    fn table_blocks(self) -> u32 {
        self.inodes / 16
    }
}

impl Layout {
    fn used_descriptor_blocks(&self) -> u32 {
        self.groups.number.div_ceil(DESCRIPTORS)
    }
}

/// An allocation bitmap with one bit for each block or inode in a group.
struct Bitmap([u8; BLOCK]);

impl Bitmap {
    fn new() -> Self {
        Self([0; BLOCK])
    }

    /// Sets the bits in the range `start..end`.
    fn set(&mut self, start: u32, end: u32) {
        self.change(start, end, |byte, bits| *byte |= bits);
    }

    fn clear(&mut self, start: u32, end: u32) {
        self.change(start, end, |byte, bits| *byte &= !bits);
    }

    fn change(&mut self, start: u32, end: u32, change: impl Fn(&mut u8, u8)) {
        for (first, byte) in (0..).step_by(8).zip(&mut self.0) {
            let bits = (0..8).filter(|bit| (start..end).contains(&(first + bit)));
            change(byte, bits.fold(0, |bits, bit| bits | 1 << bit));
        }
    }

    fn count(&self) -> u32 {
        self.0.iter().map(|byte| byte.count_ones()).sum()
    }
}

fn superblock(layout: &Layout, usages: &[Usage]) -> [u8; BLOCK] {
    const START: usize = 1024;
    let mut record = Record::<BLOCK>::new();
    let free_blocks = usages.iter().map(|usage| usage.free_blocks).sum();
    let free_inodes = usages.iter().map(|usage| usage.free_inodes).sum();
    let numbers = [
        (0, layout.groups.number * layout.groups.inodes),
        (4, layout.size),
        (12, free_blocks),
        (16, free_inodes),
        // The block and cluster sizes. ext4 stores a size of 2^(10 + n) bytes as n, so 2 means 4 KiB.
        (24, 2),
        (28, 2),
        (32, GROUP_BLOCKS),
        (36, GROUP_BLOCKS),
        (40, layout.groups.inodes),
        (76, 1),
        (84, FIRST),
        // The superblock's compatible, incompatible and read-only compatible feature flags.
        (92, 0x208),
        (96, 0x242),
        (100, 0x104A),
        // The inode number of `lost+found`.
        (616, FIRST),
    ];
    for (at, number) in numbers {
        record.put_u32(START + at, number);
    }
    for (at, number) in [(56, 0xEF53), (58, 1), (60, 1), (88, 256), (348, 24), (350, 24)] {
        record.put_u16(START + at, number);
    }
    record.put(START + 372, &[31]);
    record.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layout_minimises_group_count_then_inodes_per_group() {
        assert_eq!(Groups::best(20, 11), Groups { number: 1, inodes: 16 });
        assert_eq!(Groups::best(20, 17), Groups { number: 1, inodes: 32 });
        assert_eq!(Groups::best(40_000, 11), Groups { number: 2, inodes: 16 });
        // More inodes than fit in one group.
        assert_eq!(Groups::best(20, 40_000), Groups { number: 2, inodes: 20_000 });
    }
}
