//! Parses the 512-byte header block of a tar entry.

use super::TarEntry;

pub(super) const BLOCK: usize = 512;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EntryKind {
    #[default]
    File,
    HardLink,
    SymbolicLink,
    CharacterDevice,
    BlockDevice,
    Directory,
    Pipe,
}

/// A timestamp relative to the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Time {
    pub(crate) seconds: i64,
    /// Nanoseconds to add to `seconds`. Always less than 10^9.
    pub(crate) nanoseconds: u32,
}

pub(super) enum TypeFlag {
    Entry(EntryKind),
    /// PAX records for the next entry.
    Records,
    GlobalRecords,
    LongName,
    LongTarget,
    Unknown(u8),
}

/// A variant of the tar header format.
#[derive(PartialEq, Eq, Clone, Copy)]
enum Format {
    /// The format that predates ustar.
    Old,
    Ustar,
    /// Schily's `star` format: ustar with additional timestamps.
    Star,
    Gnu,
}

pub(super) struct Block([u8; BLOCK]);

type ParseResult<T> = Result<T, String>;

impl Block {
    pub(super) fn new(bytes: [u8; BLOCK]) -> Self {
        Self(bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|byte| *byte == 0)
    }

    /// Verifies the header checksum, which is the sum of all bytes with the checksum field treated as spaces. Also
    /// accepts the sum of signed bytes that some old tools write.
    pub(super) fn verify_checksum(&self) -> ParseResult<()> {
        let own = 148..156;
        let byte = |(at, byte): (usize, &u8)| if own.contains(&at) { b' ' } else { *byte };
        let unsigned: i64 = self.0.iter().enumerate().map(|pair| i64::from(byte(pair))).sum();
        let signed: i64 = self.0.iter().enumerate().map(|pair| i64::from(byte(pair).cast_signed())).sum();
        match parse_octal(self.field(148, 8)) {
            Some(sum) if sum == unsigned || sum == signed => Ok(()),
            _ => Err("the entry header has an incorrect checksum".into()),
        }
    }

    pub(super) fn flag(&self) -> TypeFlag {
        match self.0.get(156).copied().unwrap_or_default() {
            // Treat contiguous files (type `7`) as regular files, to match `tar2ext4`.
            0 | b'0' | b'7' => TypeFlag::Entry(EntryKind::File),
            b'1' => TypeFlag::Entry(EntryKind::HardLink),
            b'2' => TypeFlag::Entry(EntryKind::SymbolicLink),
            b'3' => TypeFlag::Entry(EntryKind::CharacterDevice),
            b'4' => TypeFlag::Entry(EntryKind::BlockDevice),
            b'5' => TypeFlag::Entry(EntryKind::Directory),
            b'6' => TypeFlag::Entry(EntryKind::Pipe),
            b'x' => TypeFlag::Records,
            b'g' => TypeFlag::GlobalRecords,
            b'L' => TypeFlag::LongName,
            b'K' => TypeFlag::LongTarget,
            other => TypeFlag::Unknown(other),
        }
    }

    /// Returns whether the type flag is NUL, as in pre-ustar archives.
    pub(super) fn is_old(&self) -> bool {
        self.0.get(156) == Some(&0)
    }

    /// Returns the name field, without the ustar prefix field.
    pub(super) fn name(&self) -> &[u8] {
        until_nul(self.field(0, 100))
    }

    pub(super) fn size(&self) -> ParseResult<u64> {
        let size = self.number(124, 12, "size")?;
        u64::try_from(size).map_err(|_| "the entry size is negative".into())
    }

    pub(super) fn entry(&self) -> ParseResult<TarEntry> {
        let format = self.format();
        let mut entry = TarEntry {
            name: self.name().to_vec(),
            target: until_nul(self.field(157, 100)).to_vec(),
            mode: permissions(self.number(100, 8, "mode")?),
            owner: id(self.number(108, 8, "owner")?, "owner")?,
            group: id(self.number(116, 8, "group")?, "group")?,
            size: self.size()?,
            modified: Some(time_from_seconds(self.number(136, 12, "time")?)),
            ..TarEntry::default()
        };
        if format == Format::Old {
            return Ok(entry);
        }
        let device = |at| self.number(at, 8, "device").and_then(|number| id(number, "device"));
        entry.device = (device(329)?, device(337)?);
        let prefix = match format {
            Format::Ustar => 155,
            Format::Star => {
                entry.accessed = Some(time_from_seconds(self.number(476, 12, "access time")?));
                entry.changed = Some(time_from_seconds(self.number(488, 12, "change time")?));
                131
            }
            Format::Gnu | Format::Old => {
                let time = |at| match self.field(at, 12).first() {
                    None | Some(0) => Ok(None),
                    Some(_) => self.number(at, 12, "time").map(|seconds| Some(time_from_seconds(seconds))),
                };
                (entry.accessed, entry.changed) = (time(345)?, time(357)?);
                0
            }
        };
        let prefix = until_nul(self.field(345, prefix));
        if !prefix.is_empty() {
            entry.name = [prefix, b"/", &entry.name].concat();
        }
        Ok(entry)
    }

    fn format(&self) -> Format {
        match (self.field(257, 8), self.field(508, 4)) {
            (b"ustar\x0000", b"tar\0") => Format::Star,
            (magic, _) if magic.starts_with(b"ustar\0") => Format::Ustar,
            (b"ustar  \0", _) => Format::Gnu,
            _ => Format::Old,
        }
    }

    fn field(&self, at: usize, length: usize) -> &[u8] {
        self.0.get(at..at + length).unwrap_or_default()
    }

    /// Parses a numeric field, which is either octal digits or, if the high bit is set, a large binary (base-256)
    /// number.
    fn number(&self, at: usize, length: usize, what: &str) -> ParseResult<i64> {
        let field = self.field(at, length);
        let number = match field.split_first() {
            Some((first, rest)) if first & 0x80 != 0 => parse_base256(*first, rest),
            _ => parse_octal(field),
        };
        number.ok_or_else(|| format!("the {what} field is not a number"))
    }
}

fn until_nul(field: &[u8]) -> &[u8] {
    field.split(|byte| *byte == 0).next().unwrap_or_default()
}

fn parse_octal(field: &[u8]) -> Option<i64> {
    let is_blank = |byte: &u8| matches!(byte, b' ' | 0);
    let start = field.iter().position(|byte| !is_blank(byte)).unwrap_or(field.len());
    let digits = until_nul(field.get(start..).unwrap_or_default()).trim_ascii_end();
    if digits.is_empty() {
        return Some(0);
    }
    digits.iter().try_fold(0i64, |sum, digit| match digit {
        b'0'..=b'7' => sum.checked_mul(8)?.checked_add(i64::from(digit - b'0')),
        _ => None,
    })
}

/// Parses a base-256 field: a marker bit followed by a big-endian two's complement number.
fn parse_base256(first: u8, rest: &[u8]) -> Option<i64> {
    // The sign bit follows the marker bit.
    let first = if first & 0x40 == 0 { i64::from(first & 0x3f) } else { i64::from(first.cast_signed()) };
    rest.iter().try_fold(first, |sum, byte| sum.checked_mul(256)?.checked_add(i64::from(*byte)))
}

fn time_from_seconds(seconds: i64) -> Time {
    Time { seconds, nanoseconds: 0 }
}

fn permissions(mode: i64) -> u16 {
    u16::try_from(mode & 0xfff).unwrap_or_default()
}

pub(super) fn id(number: i64, what: &str) -> ParseResult<u32> {
    u32::try_from(number).map_err(|_| format!("the {what} value {number} is out of range"))
}
