//! Inodes for files, directories and special files, with the locations of their contents.

use std::collections::BTreeMap;

use super::{BLOCK_DEVICE, CHARACTER_DEVICE, DIRECTORY, FILE, INODE, PIPE, SYMBOLIC_LINK};
use crate::images::{
    ext4::{Attributes, Record, high_32_bits, low_16_bits, low_32_bits},
    tar::Time,
};

const TYPE: u16 = 0o170_000;

const HUGE_FILE: u32 = 0x4_0000;

const EXTENTS: u32 = 0x8_0000;

/// The largest timestamp that can be stored on disk, in seconds.
const MAX_SECONDS: i64 = 0x3_7fff_ffff;

/// The first second of year 1, which `tar2ext4` treats as an unset time.
const NO_TIME: Time = Time { seconds: -62_135_596_800, nanoseconds: 0 };

/// An inode's mode, owner and timestamps.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct InodeMetadata {
    pub(crate) mode: u16,
    pub(crate) owner: u32,
    pub(crate) group: u32,
    /// The access, change, modification and creation times, in that order.
    pub(crate) times: [u64; 4],
    pub(crate) device: (u32, u32),
}

/// An ext4 inode. Its number is determined by its position in the inode table.
#[derive(Debug, Default)]
pub(crate) struct Inode {
    pub(crate) description: InodeMetadata,
    pub(crate) size: u64,
    /// The link count, which is the number of names. For a directory, it also counts subdirectories.
    pub(crate) links: u32,
    /// Number of blocks in use, including the extended attribute block.
    pub(crate) blocks: u32,
    pub(crate) attribute_block: Option<u32>,
    pub(crate) attributes: Option<Box<Attributes>>,
    pub(crate) has_extents: bool,
    /// The extents that locate the content, or the target of a short symbolic link.
    pub(crate) data: Option<Box<[u8; 60]>>,
    /// For a directory, each child's inode number, keyed by name.
    pub(crate) children: BTreeMap<Box<[u8]>, u32>,
}

impl InodeMetadata {
    pub(crate) fn kind(&self) -> u16 {
        self.mode & TYPE
    }

    /// Round-trips the timestamps as `tar2ext4` does when it reads an inode and writes it back. This alters times
    /// before 1970.
    pub(crate) fn round_trip_times(self) -> Self {
        Self { times: self.times.map(|time| store_time(read_time(time))), ..self }
    }
}

impl Inode {
    pub(crate) fn is_directory(&self) -> bool {
        self.description.kind() == DIRECTORY
    }

    /// Returns the file type code used in directory entries.
    pub(crate) fn entry_type(&self) -> u8 {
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

    pub(crate) fn to_bytes(&self) -> [u8; INODE] {
        let InodeMetadata { mode, owner, group, times, device } = self.description;
        let [access, change, modification, creation] = times;
        let mut record = Record::<INODE>::new();
        record.put_u16(0, mode);
        record.put_u16(2, low_16_bits(owner));
        record.put_u32(4, low_32_bits(self.size));
        record.put_u32(8, low_32_bits(access));
        record.put_u32(12, low_32_bits(change));
        record.put_u32(16, low_32_bits(modification));
        record.put_u16(24, low_16_bits(group));
        record.put_u16(26, low_16_bits(self.links));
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
        record.put_u32(108, high_32_bits(self.size));
        record.put_u16(120, low_16_bits(owner >> 16));
        record.put_u16(122, low_16_bits(group >> 16));
        record.put_u16(128, 24);
        record.put_u32(132, high_32_bits(change));
        record.put_u32(136, high_32_bits(modification));
        record.put_u32(140, high_32_bits(access));
        record.put_u32(144, low_32_bits(creation));
        record.put_u32(148, high_32_bits(creation));
        if let Some(attributes) = &self.attributes {
            record.put(152, &attributes.in_inode().0);
        }
        record.0
    }
}

/// Encodes a timestamp in the on-disk format, with seconds in the low 34 bits and nanoseconds above them.
pub(crate) fn store_time(time: Option<Time>) -> u64 {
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
    let nanoseconds = low_32_bits(time >> 34);
    let more = nanoseconds / 1_000_000_000;
    let nanoseconds = nanoseconds % 1_000_000_000;
    (time != 0).then_some(Time { seconds: seconds + i64::from(more), nanoseconds })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamp_encoding_matches_tar2ext4() {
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
