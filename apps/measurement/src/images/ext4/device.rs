//! The blocks of the image, of which only digests are kept, their tree, and the inodes. The tree is that of dm-verity with
//! SHA-256 and a salt of 32 zero bytes.

use std::collections::BTreeMap;

use crypto::{Digest, sha256_parts};

use super::{Attributes, BLOCK, MAX_BLOCKS, Record, high_half, low, low_half};
use crate::images::{Error, Result, tar::Time};

const SALT: [u8; 32] = [0; 32];

/// Number of digests in a block of the tree.
const DIGESTS: usize = BLOCK / 32;

/// Size of an inode, in bytes.
pub(super) const INODE: usize = 256;

pub(super) const FILE: u16 = 0o100_000;

pub(super) const DIRECTORY: u16 = 0o040_000;

pub(super) const SYMBOLIC_LINK: u16 = 0o120_000;

pub(super) const CHARACTER_DEVICE: u16 = 0o020_000;

pub(super) const BLOCK_DEVICE: u16 = 0o060_000;

pub(super) const PIPE: u16 = 0o010_000;

const TYPE: u16 = 0o170_000;

const HUGE_FILE: u32 = 0x4_0000;

const EXTENTS: u32 = 0x8_0000;

/// Largest number of seconds on the disk.
const MAX_SECONDS: i64 = 0x3_7fff_ffff;

/// The first second of the year 1, which is no time to the reference.
const NO_TIME: Time = Time {
    seconds: -62_135_596_800,
    nanoseconds: 0,
};

/// Accepts blocks in order.
pub(super) struct Device {
    /// Bytes of the present block.
    partial: Vec<u8>,
    /// Digests of the present group: the blocks whose digests share a block of the tree.
    group: Vec<Digest>,
    /// Whether a block of the present group may change.
    is_open: bool,
    /// Digests of the complete groups.
    groups: Vec<Digest>,
    /// Digests of the blocks in complete groups that may change.
    open: BTreeMap<usize, Vec<Digest>>,
    empty_block: Digest,
}

fn digest(block: &[u8]) -> Digest {
    sha256_parts(&[&SALT, block])
}

/// Returns the digest of a block of the tree.
fn join(digests: &[Digest]) -> Digest {
    let mut block = digests.concat();
    block.resize(BLOCK, 0);
    digest(&block)
}

impl Device {
    pub(super) fn new() -> Self {
        Self {
            partial: Vec::with_capacity(BLOCK),
            group: Vec::with_capacity(DIGESTS),
            is_open: false,
            groups: Vec::new(),
            open: BTreeMap::new(),
            empty_block: digest(&[0; BLOCK]),
        }
    }

    /// Number of complete blocks, which is the position of the next one.
    pub(super) fn blocks(&self) -> u32 {
        u32::try_from(self.groups.len() * DIGESTS + self.group.len()).unwrap_or(u32::MAX)
    }

    /// Appends bytes.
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

    /// Fills the present block with zeros.
    pub(super) fn pad(&mut self) -> Result<()> {
        if !self.partial.is_empty() {
            self.partial.resize(BLOCK, 0);
            self.push(digest(&self.partial))?;
            self.partial.clear();
        }
        Ok(())
    }

    /// Appends empty blocks after the present one.
    pub(super) fn skip(&mut self, blocks: u32) -> Result<()> {
        self.pad()?;
        (0..blocks).try_for_each(|_| self.push(self.empty_block))
    }

    /// Appends a block that may be replaced later, and returns its position.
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
        let digests = if at / DIGESTS == self.groups.len() {
            Some(&mut self.group)
        } else {
            self.open.get_mut(&(at / DIGESTS))
        };
        if let Some(old) = digests.and_then(|digests| digests.get_mut(at % DIGESTS)) {
            *old = digest(block);
        }
    }

    fn push(&mut self, block: Digest) -> Result<()> {
        if self.blocks() >= MAX_BLOCKS {
            return Err(Error::TooLarge("more than 128 GiB".into()));
        }
        self.group.push(block);
        if self.group.len() == DIGESTS {
            self.complete();
        }
        Ok(())
    }

    fn complete(&mut self) {
        let group = std::mem::replace(&mut self.group, Vec::with_capacity(DIGESTS));
        if std::mem::take(&mut self.is_open) {
            self.open.insert(self.groups.len(), group);
            self.groups.push(Digest::default());
        } else {
            self.groups.push(join(&group));
        }
    }

    /// Returns the root of the tree.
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
            level = level.chunks(DIGESTS).map(join).collect();
        }
        level.first().copied().unwrap_or_default()
    }
}

// Inodes: files, directories and the others, with the places of their contents.

/// Mode, owner and times of an inode.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Description {
    pub(super) mode: u16,
    pub(super) owner: u32,
    pub(super) group: u32,
    /// Access, change, modification and creation.
    pub(super) times: [u64; 4],
    pub(super) device: (u32, u32),
}

/// An inode. Its number is its position.
#[derive(Debug, Default)]
pub(super) struct Inode {
    pub(super) description: Description,
    pub(super) size: u64,
    /// Number of names, and for a directory of child directories.
    pub(super) links: u32,
    /// Number of blocks in use, with that of attributes.
    pub(super) blocks: u32,
    pub(super) attribute_block: Option<u32>,
    pub(super) attributes: Option<Box<Attributes>>,
    pub(super) has_extents: bool,
    /// Places of the content, or the target of a short link.
    pub(super) data: Option<Box<[u8; 60]>>,
    /// Entries of a directory by name.
    pub(super) children: BTreeMap<Box<[u8]>, u32>,
}

impl Description {
    pub(super) fn kind(&self) -> u16 {
        self.mode & TYPE
    }

    /// As the reference reads the times of an inode and writes them again, which changes those before 1970.
    pub(super) fn read_again(self) -> Self {
        Self {
            times: self.times.map(|time| store_time(read_time(time))),
            ..self
        }
    }
}

impl Inode {
    pub(super) fn is_directory(&self) -> bool {
        self.description.kind() == DIRECTORY
    }

    /// The type in entries of directories.
    pub(super) fn entry_type(&self) -> u8 {
        match self.description.kind() {
            FILE => 1,
            DIRECTORY => 2,
            CHARACTER_DEVICE => 3,
            BLOCK_DEVICE => 4,
            PIPE => 5,
            SYMBOLIC_LINK => 7,
            _ => 0,
        }
    }

    pub(super) fn to_bytes(&self) -> [u8; INODE] {
        let Description {
            mode,
            owner,
            group,
            times,
            device,
        } = self.description;
        let [access, change, modification, creation] = times;
        let mut record = Record::<INODE>::new();
        record.put_u16(0, mode);
        record.put_u16(2, low(owner));
        record.put_u32(4, low_half(self.size));
        record.put_u32(8, low_half(access));
        record.put_u32(12, low_half(change));
        record.put_u32(16, low_half(modification));
        record.put_u16(24, low(group));
        record.put_u16(26, low(self.links));
        record.put_u32(28, self.blocks);
        record.put_u32(32, HUGE_FILE | if self.has_extents { EXTENTS } else { 0 });
        match self.description.kind() {
            CHARACTER_DEVICE | BLOCK_DEVICE => {
                let (major, minor) = device;
                record.put_u32(44, minor & 0xff | major << 8 | (minor & !0xff) << 12);
            }
            _ => {
                if let Some(data) = &self.data {
                    record.put(40, &data[..]);
                }
            }
        }
        record.put_u32(104, self.attribute_block.unwrap_or_default());
        record.put_u32(108, high_half(self.size));
        record.put_u16(120, low(owner >> 16));
        record.put_u16(122, low(group >> 16));
        record.put_u16(128, 24);
        record.put_u32(132, high_half(change));
        record.put_u32(136, high_half(modification));
        record.put_u32(140, high_half(access));
        record.put_u32(144, low_half(creation));
        record.put_u32(148, high_half(creation));
        if let Some(attributes) = &self.attributes {
            record.put(152, &attributes.in_inode().0);
        }
        record.0
    }
}

/// Returns a time as on the disk: seconds in 34 bits, then nanoseconds.
pub(super) fn store_time(time: Option<Time>) -> u64 {
    let Some(Time { seconds, nanoseconds }) = time.filter(|time| *time != NO_TIME) else {
        return 0;
    };
    if seconds < -0x8000_0000 {
        0x8000_0000
    } else if seconds > MAX_SECONDS {
        MAX_SECONDS.cast_unsigned()
    } else {
        seconds.cast_unsigned() | u64::from(nanoseconds) << 34
    }
}

fn read_time(time: u64) -> Option<Time> {
    let seconds = time & 0x3_ffff_ffff;
    let seconds = match u32::try_from(seconds) {
        Ok(low) => i64::from(low.cast_signed()),
        Err(_) => seconds.cast_signed(),
    };
    let nanoseconds = low_half(time >> 34);
    let more = nanoseconds / 1_000_000_000;
    let nanoseconds = nanoseconds % 1_000_000_000;
    (time != 0).then_some(Time {
        seconds: seconds + i64::from(more),
        nanoseconds,
    })
}

#[cfg(test)]
mod tests {
    use crate::images::ext4::device::*;

    /// The tree as the kernel's documentation defines it, over a whole image.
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
    fn the_root_is_that_of_the_whole_image() {
        for blocks in [1, 127, 128, 129, 128 * 128 + 1] {
            let image: Vec<u8> = (0..blocks)
                .flat_map(|at: u32| at.to_le_bytes().repeat(BLOCK / 4))
                .collect();
            let mut device = Device::new();
            // Pieces of odd sizes cross the borders of blocks.
            image.chunks(5000).for_each(|piece| device.write(piece).unwrap());
            assert_eq!(device.blocks(), blocks);
            assert_eq!(device.root(), expected(&image), "{blocks} blocks");
        }
    }

    #[test]
    fn open_blocks_can_be_replaced_at_any_time() {
        for blocks in [1, 200, 20_000] {
            let mut device = Device::new();
            let first = device.write_open(&[1; BLOCK]).unwrap();
            device.skip(blocks).unwrap();
            let second = device.write_open(&[2; BLOCK]).unwrap();
            device.replace(first, &[3; BLOCK]);
            device.replace(second, &[4; BLOCK]);
            let empty = vec![0; BLOCK * blocks as usize];
            assert_eq!(
                device.root(),
                expected(&[&[3; BLOCK][..], &empty, &[4; BLOCK]].concat()),
                "{blocks} blocks"
            );
        }
    }

    #[test]
    fn an_image_has_a_maximum_size() {
        let mut device = Device::new();
        device.groups = vec![Digest::default(); MAX_BLOCKS as usize / DIGESTS];
        assert!(device.write(&[0; BLOCK]).unwrap_err().to_string().contains("128 GiB"));
    }

    #[test]
    fn times_are_stored_and_read_as_by_the_reference() {
        let time = |seconds, nanoseconds| Some(Time { seconds, nanoseconds });
        for (given, stored, again) in [
            (None, 0, 0),
            (time(1, 2), 1 | 2 << 34, 1 | 2 << 34),
            (time(0x7fff_ffff, 0), 0x7fff_ffff, 0x7fff_ffff),
            (time(-1, 5), u64::MAX, 0x3_7fff_ffff),
            (time(-0x8000_0001, 5), 0x8000_0000, 0xffff_ffff_8000_0000),
            (time(i64::MAX, 5), 0x3_7fff_ffff, 0x3_7fff_ffff),
            (Some(NO_TIME), 0, 0),
        ] {
            assert_eq!(store_time(given), stored, "{given:?}");
            assert_eq!(store_time(read_time(stored)), again, "{given:?}");
        }
    }
}
