//! The guest firmware: Debian's build of OVMF's `AmdSev` package, with booting through a shim disabled.
//!
//! `AmdSev` verifies the kernel, the initramfs and the command line against digests that are part of the launch
//! measurement. Since edk2-stable202502, however, OVMF first looks for a file named `shim` among the files that the
//! host supplies (`etc/boot/` in QEMU's `fw_cfg`), and runs that file without verifying it. A host could therefore run
//! its own code under the image's measurement. Debian has no earlier `AmdSev` build, so this module changes the name
//! that OVMF looks for. The structures are defined in volume 3 of the UEFI Platform Initialization Specification.

use std::{fs, path::Path};

use super::xz;
use crate::{Result, dist::system::System};

pub(super) const PACKAGE: &str = "ovmf-amdsev";

const FILE: &str = "/usr/share/ovmf/OVMF.amdsev.fd";

/// The device path node for the file `shim`: type, subtype, length, and the name in UTF-16.
const SHIM_PATH: &[u8] = b"\x04\x04\x12\x00s\0h\0i\0m\0\0\0";

/// The same node with U+0173 as the first letter. OVMF converts each byte of a `fw_cfg` name to one character, so the
/// host cannot supply a file with this name.
const UNREACHABLE_PATH: &[u8] = b"\x04\x04\x12\x00s\x01h\0i\0m\0\0\0";

/// The header of an LZMA-compressed section after its size and type: the GUID EE4E5898-3914-4259-9D6E-DC7BD79403CF, the
/// offset of the data, and the attributes.
const LZMA_SECTION: &[u8] = b"\x98\x58\x4e\xee\x14\x39\x59\x42\x9d\x6e\xdc\x7b\xd7\x94\x03\xcf\x18\0\x01\0";

/// Offsets from the start of the firmware file that contains the compressed volumes. The file's header is followed by
/// a single GUID-defined section.
const HEADER_CHECKSUM: usize = 16;
const FILE_ATTRIBUTES: usize = 19;
const FILE_SIZE: usize = 20;
const SECTION: usize = 24;
const SECTION_GUID: usize = 28;
const SECTION_DATA: usize = 48;

/// Position of the uncompressed size in an LZMA header.
const LZMA_SIZE: std::ops::Range<usize> = 5..13;

/// The value of the free space in a firmware volume.
const ERASED: u8 = 0xff;

/// Writes the modified firmware to `to`.
pub(super) fn write(system: &System, to: &Path) -> Result<()> {
    let original = fs::read(system.locate(Path::new(FILE)))?;
    let modified = disable_shim(&original).map_err(|why| {
        format!("cannot disable booting through a shim in {PACKAGE}: {why}. Check how this version loads the kernel")
    })?;
    Ok(fs::write(to, modified)?)
}

fn disable_shim(firmware: &[u8]) -> Result<Vec<u8>> {
    let unexpected = "the compressed volume has an unexpected layout";
    let start = find_once(firmware, LZMA_SECTION, "compressed section")?.checked_sub(SECTION_GUID);
    let (before, rest) = firmware.split_at(start.ok_or(unexpected)?);
    let mut header: [u8; SECTION_DATA] = *rest.first_chunk().ok_or(unexpected)?;
    let size = read_size(&header, FILE_SIZE);
    // Attributes would select a larger header or a checksum over the content.
    if header[FILE_ATTRIBUTES] != 0 || size != SECTION + read_size(&header, SECTION) {
        return Err(unexpected.into());
    }
    let mut volumes = xz(&["--format=lzma", "--decompress"], rest.get(SECTION_DATA..size).ok_or(unexpected)?)?;
    let path = find_once(&volumes, SHIM_PATH, "shim path")?;
    volumes.splice(path..path + SHIM_PATH.len(), UNREACHABLE_PATH.iter().copied());
    let compressed = compress(&volumes)?;

    let new_size = SECTION_DATA + compressed.len();
    let sum = |header: &[u8]| header.iter().take(SECTION).fold(0, |sum: u8, byte| sum.wrapping_add(*byte));
    let old_sum = sum(&header);
    write_size(&mut header, FILE_SIZE, new_size);
    write_size(&mut header, SECTION, new_size - SECTION);
    header[HEADER_CHECKSUM] = header[HEADER_CHECKSUM].wrapping_add(old_sum).wrapping_sub(sum(&header));

    // The file can change its size only if it is the last in its volume. Everything else must keep its address.
    let end = size.max(new_size) + SECTION;
    if !rest.get(size..end).is_some_and(|free| free.iter().all(|byte| *byte == ERASED)) {
        return Err("no free space follows the compressed volume".into());
    }
    let mut modified = [before, &header, &compressed].concat();
    modified.resize(before.len() + end, ERASED);
    modified.extend(rest.iter().skip(end));
    Ok(modified)
}

fn find_once(bytes: &[u8], pattern: &[u8], name: &str) -> Result<usize> {
    let windows = bytes.windows(pattern.len()).enumerate();
    let found: Vec<usize> = windows.filter(|(_, window)| *window == pattern).map(|(at, _)| at).collect();
    match found.as_slice() {
        [position] => Ok(*position),
        _ => Err(format!("expected one {name}, but found {}", found.len()).into()),
    }
}

/// Reads a 24-bit little-endian size.
fn read_size(header: &[u8], at: usize) -> usize {
    let bytes = header.iter().skip(at).take(3);
    bytes.rev().fold(0, |size, byte| size << 8 | usize::from(*byte))
}

fn write_size(header: &mut [u8], at: usize, size: usize) {
    for (byte, value) in header.iter_mut().skip(at).take(3).zip(size.to_le_bytes()) {
        *byte = value;
    }
}

fn compress(content: &[u8]) -> Result<Vec<u8>> {
    let mut compressed = xz(&["--format=lzma", "--lzma1=preset=6,dict=16MiB"], content)?;
    // xz leaves the size unspecified, but OVMF needs it to allocate the output.
    let size = compressed.get_mut(LZMA_SIZE).ok_or("xz wrote no LZMA header")?;
    size.copy_from_slice(&(content.len() as u64).to_le_bytes());
    Ok(compressed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns 1 KiB of firmware whose compressed file starts at offset 8 and is followed by `filler`.
    fn firmware(volumes: &[u8], filler: u8) -> Vec<u8> {
        let compressed = compress(volumes).unwrap();
        let size = u8::try_from(48 + compressed.len()).unwrap();
        let file_header = [&[0; 16][..], &[size.wrapping_neg(), 0, 0, 0, size, 0, 0, 0]].concat();
        let section_header = [&[size - 24, 0, 0, 2][..], LZMA_SECTION].concat();
        let mut firmware = [&b"variable"[..], &file_header, &section_header, &compressed].concat();
        firmware.resize(1019, filler);
        firmware.extend(b"reset");
        firmware
    }

    #[test]
    fn only_the_shim_path_and_the_sizes_change() {
        // The repetition makes the two versions compress to different sizes.
        let volumes = |path: &[u8]| [b"before\x12\x00s\0h\0i\0m\0", path, b"after"].concat();
        let original = firmware(&volumes(SHIM_PATH), ERASED);
        let expected = firmware(&volumes(UNREACHABLE_PATH), ERASED);
        assert_ne!(original[8 + FILE_SIZE], expected[8 + FILE_SIZE]);
        assert_eq!(disable_shim(&original).unwrap(), expected);
    }

    #[test]
    fn unknown_firmware_is_rejected() {
        for (firmware, expected) in [
            (vec![ERASED; 1024], "one compressed section, but found 0"),
            (firmware(b"other", ERASED), "one shim path, but found 0"),
            (firmware(&SHIM_PATH.repeat(2), ERASED), "but found 2"),
            (firmware(SHIM_PATH, 0), "no free space"),
        ] {
            let refused = disable_shim(&firmware).unwrap_err().to_string();
            assert!(refused.contains(expected), "{refused}");
        }
    }
}
