//! Validates the tables in a firmware image before use, because the `sev` crate trusts their offsets.

const PAGE_SIZE: usize = 4096;
/// Maximum size of a firmware image, in bytes. Real images are 4 MiB.
pub(crate) const MAX_BYTES: usize = 64 << 20;
/// Number of bytes between the GUID table and the end of the firmware image.
const BYTES_AFTER_TABLE: usize = 32;
/// Size of the length and GUID fields that end each GUID table entry.
const ENTRY_TRAILER_SIZE: usize = 18;
/// GUID 96b582de-1fb2-45f7-baea-a366c55a082d, which marks the end of the GUID table.
const TABLE_FOOTER_GUID: [u8; 16] =
    [0xde, 0x82, 0xb5, 0x96, 0xb2, 0x1f, 0xf7, 0x45, 0xba, 0xea, 0xa3, 0x66, 0xc5, 0x5a, 0x08, 0x2d];
/// GUID dc886566-984a-4798-a75e-5585a7bf67cc, which identifies the entry that holds the SEV metadata offset.
const SEV_METADATA_GUID: [u8; 16] =
    [0x66, 0x65, 0x88, 0xdc, 0x4a, 0x98, 0x98, 0x47, 0xa7, 0x5e, 0x55, 0x85, 0xa7, 0xbf, 0x67, 0xcc];
/// Sizes of the SEV metadata header and of each section descriptor, in bytes.
const METADATA_HEADER_SIZE: usize = 16;
const METADATA_SECTION_SIZE: usize = 12;
/// Type of the SEV metadata section that holds the kernel hashes.
const KERNEL_HASHES: u32 = 0x10;

/// Checks that all tables lie within the firmware image.
pub(crate) fn check(image: &[u8]) -> Result<(), String> {
    if image.len() > MAX_BYTES {
        return Err("the file is larger than 64 MiB".to_owned());
    }
    if image.is_empty() || !image.len().is_multiple_of(PAGE_SIZE) {
        return Err(format!("the file is {} bytes long, which is not a multiple of the page size", image.len()));
    }
    let offset = metadata_offset(image).ok_or("the SEV metadata table is missing")?;
    let sections = sections(image, offset).ok_or("the SEV metadata is malformed")?;
    let odd = sections.chunks(METADATA_SECTION_SIZE).find(|section| {
        read_u32_le(section, 8).is_some_and(|kind| kind & 0xff == KERNEL_HASHES)
            && read_u32_le(section, 4) != Some(4096)
    });
    if odd.is_some() { Err("the kernel hashes section is not exactly one page".into()) } else { Ok(()) }
}

/// Returns the offset of the SEV metadata, counted back from the end of the image.
fn metadata_offset(image: &[u8]) -> Option<usize> {
    let end = image.len().checked_sub(BYTES_AFTER_TABLE)?;
    let (length, guid) = entry_trailer(image, end)?;
    if guid != TABLE_FOOTER_GUID {
        return None;
    }
    let start = end.checked_sub(length)?;
    let mut end = end.checked_sub(ENTRY_TRAILER_SIZE)?;
    let mut found = None;
    while end >= start + ENTRY_TRAILER_SIZE {
        let (length, guid) = entry_trailer(image, end)?;
        let next = end.checked_sub(length)?;
        if next < start {
            break;
        }
        if guid == SEV_METADATA_GUID {
            // If the firmware's GUID table has several SEV metadata entries, use the last one found while walking the
            // table backwards.
            found = Some(usize::try_from(read_u32_le(image.get(next..end - ENTRY_TRAILER_SIZE)?, 0)?).ok()?);
        }
        end = next;
    }
    found
}

/// Returns the length and GUID of the table entry that ends at offset `end`.
fn entry_trailer(image: &[u8], end: usize) -> Option<(usize, &[u8])> {
    let head = image.get(end.checked_sub(ENTRY_TRAILER_SIZE)?..end)?;
    let length = usize::from(u16::from_le_bytes(head.get(..2)?.try_into().ok()?));
    (length >= ENTRY_TRAILER_SIZE).then_some((length, head.get(2..)?))
}

/// Returns the section descriptors of the SEV metadata that starts `distance` bytes before the end of the image.
fn sections(image: &[u8], distance: usize) -> Option<&[u8]> {
    let metadata = image.get(image.len().checked_sub(distance)?..)?;
    let size = read_u32_le(metadata, 4)?;
    let count = read_u32_le(metadata, 12)?;
    let sections = metadata.get(METADATA_HEADER_SIZE..usize::try_from(size).ok()?)?;
    sections.get(..usize::try_from(count).ok()?.checked_mul(METADATA_SECTION_SIZE)?)
}

fn read_u32_le(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}
