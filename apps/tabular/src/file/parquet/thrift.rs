//! Reads the few sizes in a Parquet file that must be checked before the library trusts them. They are stored in
//! Thrift's compact protocol (`doc/specs/thrift-compact-protocol.md` in Apache Thrift), with the field IDs of
//! `parquet.thrift`. Every function returns `None` if the data is invalid.

/// Maximum nesting of the structures that are skipped.
const MAX_DEPTH: u8 = 8;

const I32: u8 = 5;
const BINARY: u8 = 8;
const LIST: u8 = 9;
const STRUCT: u8 = 12;

/// A node of the schema tree.
#[derive(Default)]
pub(super) struct SchemaElement<'a> {
    pub(super) name: &'a [u8],
    pub(super) children: i64,
    pub(super) is_repeated: bool,
}

pub(super) struct Thrift<'a>(&'a [u8]);

impl<'a> Thrift<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Reads the first `most` schema elements from a `FileMetaData`.
    pub(super) fn schema(mut self, most: usize) -> Option<Vec<SchemaElement<'a>>> {
        self.find_field(2, LIST)?;
        let (length, _) = self.list_header()?;
        (0..length).take(most).map(|_| self.schema_element()).collect()
    }

    /// Reads the uncompressed size from a `PageHeader`.
    pub(super) fn page_size(mut self) -> Option<u64> {
        self.find_field(2, I32)?;
        u64::try_from(self.integer()?).ok()
    }

    /// Skips integers in the `DELTA_BINARY_PACKED` encoding, provided that there are at most `most`.
    pub(super) fn skip_deltas(&mut self, most: u32) -> Option<()> {
        let block = self.varint()?;
        let miniblocks = self.varint()?;
        let count = self.varint().filter(|count| *count <= u64::from(most))?;
        self.varint()?;
        let per_miniblock = block.checked_div(miniblocks).filter(|values| *values > 0)?;
        // The header holds the first value.
        let mut remaining = count.saturating_sub(1);
        while remaining > 0 {
            self.varint()?;
            for width in self.take(miniblocks)? {
                if remaining > 0 {
                    self.take(per_miniblock.checked_mul(u64::from(*width))? / 8)?;
                }
                remaining = remaining.saturating_sub(per_miniblock);
            }
        }
        Some(())
    }

    fn schema_element(&mut self) -> Option<SchemaElement<'a>> {
        let mut element = SchemaElement::default();
        let mut id = 0;
        loop {
            let kind = self.field_header(&mut id)?;
            match (id, kind) {
                (_, 0) => return Some(element),
                (3, I32) => element.is_repeated = self.integer()? == 2,
                (4, BINARY) => element.name = self.binary()?,
                (5, I32) => element.children = self.integer()?,
                (3..=5, _) => return None,
                _ => self.skip(kind, MAX_DEPTH)?,
            }
        }
    }

    /// Advances to the value of a field in the current structure.
    fn find_field(&mut self, wanted: i64, wanted_kind: u8) -> Option<()> {
        let mut id = 0;
        loop {
            let kind = self.field_header(&mut id)?;
            if id == wanted {
                return (kind == wanted_kind).then_some(());
            }
            self.skip(kind, MAX_DEPTH)?;
        }
    }

    /// Updates `id` to the ID of the next field, and returns the field's type. Type 0 ends a structure.
    fn field_header(&mut self, id: &mut i64) -> Option<u8> {
        let byte = self.byte()?;
        match byte >> 4 {
            0 if byte == 0 => {}
            0 => *id = self.integer()?,
            delta => *id = id.checked_add(delta.into())?,
        }
        Some(byte & 0xf)
    }

    /// Returns the length and element type of a list.
    fn list_header(&mut self) -> Option<(u64, u8)> {
        let byte = self.byte()?;
        let length = if byte >> 4 == 0xf {
            self.varint()?
        } else {
            u64::from(byte >> 4)
        };
        Some((length, byte & 0xf))
    }

    /// Skips a value of one of the types that occur in schema elements.
    fn skip(&mut self, kind: u8, depth: u8) -> Option<()> {
        match kind {
            // The type of a boolean field is its value.
            1 | 2 => Some(()),
            3 => self.byte().map(drop),
            4..=6 => self.varint().map(drop),
            BINARY => self.binary().map(drop),
            STRUCT => loop {
                match self.field_header(&mut 0)? {
                    0 => return Some(()),
                    kind => self.skip(kind, depth.checked_sub(1)?)?,
                }
            },
            _ => None,
        }
    }

    fn binary(&mut self) -> Option<&'a [u8]> {
        let length = self.varint()?;
        self.take(length)
    }

    /// Reads a signed integer in zigzag encoding.
    fn integer(&mut self) -> Option<i64> {
        let encoded = self.varint()?;
        Some((encoded >> 1).cast_signed() ^ -(encoded & 1).cast_signed())
    }

    fn varint(&mut self) -> Option<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1)?.first().copied()
    }

    fn take(&mut self, length: u64) -> Option<&'a [u8]> {
        self.0.split_off(..usize::try_from(length).ok()?)
    }
}
