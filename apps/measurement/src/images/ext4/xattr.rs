//! Extended attributes, stored in the inode or in a separate block.

use std::collections::BTreeMap;

use super::{BLOCK, Record};

/// Bytes available for extended attributes in an inode, excluding the magic number and the terminating empty entry.
const INODE_ROOM: usize = 96;

/// Bytes available for extended attributes in a separate attribute block. See also [`INODE_ROOM`].
const BLOCK_ROOM: usize = 4060;

/// Size of an inode's extended attribute area, excluding the magic number.
const INODE_AREA: usize = 100;

/// Size of an extended attribute block's header.
const BLOCK_HEADER: usize = 32;

const MAGIC: u32 = 0xEA02_0000;

/// Maximum length of an extended attribute's name, as in Linux.
const MAX_NAME_BYTES: usize = 255;

/// Maximum number of extended attributes in a block. Their on-disk order must match `tar2ext4`, whose sort switches
/// from insertion sort to a different algorithm for longer lists.
const MAX_IN_BLOCK: usize = 12;

/// Attribute name prefixes and the indices that represent them on disk.
const PREFIXES: [(u8, &[u8]); 7] = [
    (2, b"system.posix_acl_access"),
    (3, b"system.posix_acl_default"),
    (8, b"system.richacl"),
    (7, b"system."),
    (1, b"user."),
    (4, b"trusted."),
    (6, b"security."),
];

/// Extended attribute values, keyed by full name.
pub(super) type Values = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Debug)]
struct Attribute {
    prefix: (u8, &'static [u8]),
    /// The attribute's name without its prefix.
    name: Vec<u8>,
    value: Vec<u8>,
}

/// An inode's extended attributes, split by where they are stored.
#[derive(Debug, Default)]
pub(super) struct Attributes {
    inode: Vec<Attribute>,
    block: Vec<Attribute>,
}

impl Attribute {
    pub(super) fn new(name: &[u8], value: Vec<u8>) -> Self {
        let prefix = PREFIXES.into_iter().find(|(_, prefix)| name.starts_with(prefix)).unwrap_or_default();
        let name = name.strip_prefix(prefix.1).unwrap_or(name).to_vec();
        Self { prefix, name, value }
    }

    fn size(&self) -> usize {
        16 + self.name.len().next_multiple_of(4) + self.value.len().next_multiple_of(4)
    }

    fn hash(&self) -> u32 {
        let hash = self.name.iter().fold(0u32, |hash, byte| hash.rotate_left(5) ^ u32::from(*byte));
        self.value.chunks(4).fold(hash, |hash, word| {
            let word = word.iter().rev().fold(0, |word, byte| word << 8 | u32::from(*byte));
            hash.rotate_left(16) ^ word
        })
    }

    /// Returns whether `tar2ext4` sorts this attribute before `other` in a block. The comparison is not a consistent
    /// ordering, so the sorted result depends on the algorithm.
    fn is_before(&self, other: &Self) -> bool {
        self.prefix.0 < other.prefix.0 || self.name.len() < other.name.len() || self.name < other.name
    }
}

impl Attributes {
    /// Assigns each attribute to the inode if it fits, and otherwise to the attribute block.
    pub(super) fn place(values: Values) -> Result<Self, String> {
        let mut placed = Self::default();
        let mut inode = INODE_ROOM;
        let mut block = BLOCK_ROOM;
        for (name, value) in values {
            if name.is_empty() || name.len() > MAX_NAME_BYTES {
                return Err("an extended attribute has an invalid name".into());
            }
            let attribute = Attribute::new(&name, value);
            let size = attribute.size();
            if size <= inode {
                inode -= size;
                placed.inode.push(attribute);
            } else if size <= block {
                block -= size;
                placed.block.push(attribute);
            } else {
                return Err(format!("the extended attribute {:?} is too large", String::from_utf8_lossy(&name)));
            }
        }
        if placed.block.len() > MAX_IN_BLOCK {
            return Err(format!("more than {MAX_IN_BLOCK} extended attributes do not fit in the inode"));
        }
        sort(&mut placed.block);
        Ok(placed)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.inode.is_empty() && self.block.is_empty()
    }

    pub(super) fn needs_block(&self) -> bool {
        !self.block.is_empty()
    }

    /// Returns the extended attributes that `tar2ext4` preserves when a tar archive lists the same path again. Only
    /// attributes stored in the inode are preserved, not those in the attribute block.
    pub(super) fn kept(&self) -> Values {
        readable(&self.inode).collect()
    }

    /// Returns the attributes from both the inode and the attribute block.
    pub(super) fn all(&self) -> Values {
        readable(&self.block).chain(readable(&self.inode)).collect()
    }

    /// Serialises the inode's attribute area, which starts at offset 152.
    pub(super) fn in_inode(&self) -> Record<{ INODE_AREA + 4 }> {
        let mut record = Record::new();
        if !self.inode.is_empty() {
            record.put_u32(0, MAGIC);
            put(&self.inode, &mut record, 4, 4);
        }
        record
    }

    pub(super) fn in_block(&self) -> [u8; BLOCK] {
        let mut record = Record::<BLOCK>::new();
        record.put_u32(0, MAGIC);
        record.put_u32(4, 1);
        record.put_u32(8, 1);
        put(&self.block, &mut record, BLOCK_HEADER, 0);
        record.0
    }
}

/// Returns the attributes that `tar2ext4` finds when it reads them back. It treats an empty name as the end of the
/// list.
fn readable(list: &[Attribute]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    let readable = list.iter().take_while(|attribute| !attribute.name.is_empty());
    readable.map(|attribute| ([attribute.prefix.1, &attribute.name].concat(), attribute.value.clone()))
}

/// Sorts attributes with insertion sort, to reproduce the order in `tar2ext4`.
fn sort(list: &mut [Attribute]) {
    for end in 1..list.len() {
        for at in (1..=end).rev() {
            match list.get(at - 1..=at) {
                Some([before, after]) if after.is_before(before) => list.swap(at - 1, at),
                _ => break,
            }
        }
    }
}

/// Writes attribute entries forwards from `start`, and their values backwards from the end of the record. Value offsets
/// are relative to `origin`.
fn put<const SIZE: usize>(list: &[Attribute], record: &mut Record<SIZE>, start: usize, origin: usize) {
    let mut entry = start;
    let mut end = SIZE;
    for attribute in list {
        end -= attribute.value.len().next_multiple_of(4);
        record.put(entry, &[u8::try_from(attribute.name.len()).unwrap_or_default(), attribute.prefix.0]);
        record.put_u16(entry + 2, u16::try_from(end - origin).unwrap_or_default());
        record.put_u32(entry + 8, u32::try_from(attribute.value.len()).unwrap_or_default());
        record.put_u32(entry + 12, attribute.hash());
        record.put(entry + 16, &attribute.name);
        record.put(end, &attribute.value);
        entry += 16 + attribute.name.len().next_multiple_of(4);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(pairs: &[(&str, usize)]) -> Result<Attributes, String> {
        Attributes::place(pairs.iter().map(|(name, size)| (name.as_bytes().to_vec(), vec![7; *size])).collect())
    }

    #[test]
    fn attributes_are_stored_in_inode_while_they_fit() {
        let placed = place(&[("security.capability", 20), ("user.big", 60), ("user.small", 4)]).unwrap();
        let names = |list: &[Attribute]| list.iter().map(|attribute| attribute.name.clone()).collect::<Vec<_>>();
        assert_eq!(names(&placed.inode), [b"capability".to_vec(), b"small".to_vec()]);
        assert_eq!(names(&placed.block), [b"big".to_vec()]);
        assert_eq!(placed.kept().len(), 2);
        assert_eq!(placed.all().len(), 3);
    }

    #[test]
    fn oversized_invalid_and_excess_attributes_are_rejected() {
        assert!(place(&[("user.a", 4056)]).unwrap_err().contains("user.a"));
        assert!(place(&[("", 1)]).unwrap_err().contains("name"));
        assert!(place(&[(&"n".repeat(256), 1)]).unwrap_err().contains("name"));
        let many: Vec<(String, usize)> = (0..14).map(|at| (format!("user.{at}"), 80)).collect();
        let many: Vec<(&str, usize)> = many.iter().map(|(name, size)| (name.as_str(), *size)).collect();
        assert!(place(&many).unwrap_err().contains("more than 12"));
    }

    #[test]
    fn empty_attribute_name_ends_read_back() {
        let placed = place(&[("security.x", 1), ("system.posix_acl_access", 4), ("user.y", 1)]).unwrap();
        assert_eq!(placed.kept().into_keys().collect::<Vec<_>>(), [b"security.x".to_vec()]);
    }
}
