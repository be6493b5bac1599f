"""Writes firmware.bin, a page that has the tables of an SEV-SNP firmware image but no code."""

import struct
import uuid
from pathlib import Path

PAGE = 4096
BASE = 0x900000
MEMORY, SECRETS, CPUID, KERNEL_HASHES = 1, 2, 3, 0x10
# The first page, number of pages and type of each section of guest memory.
SECTIONS = [(0, 4, MEMORY), (4, 1, SECRETS), (5, 1, CPUID), (6, 1, KERNEL_HASHES), (7, 2, MEMORY)]
METADATA_FROM_END = 512


def entry(guid: str, data: bytes) -> bytes:
    """Returns a GUID table entry. The table is read backwards, so the length and GUID follow the data."""
    return data + struct.pack("<H", len(data) + 18) + uuid.UUID(guid).bytes_le


sections = b"".join(struct.pack("<III", BASE + first * PAGE, pages * PAGE, kind) for first, pages, kind in SECTIONS)
metadata = b"ASEV" + struct.pack("<III", 16 + len(sections), 1, len(SECTIONS)) + sections
metadata_offset = entry("dc886566-984a-4798-a75e-5585a7bf67cc", struct.pack("<I", METADATA_FROM_END))
hash_table = entry("7255371f-3a3b-4b04-927b-1da6efa8d454", struct.pack("<II", BASE + 6 * PAGE + 0xC00, 0x400))
reset_address = entry("00f771de-1a7e-4fcb-890e-68c77e2fb44e", struct.pack("<I", BASE + 0x1004))
table = entry("96b582de-1fb2-45f7-baea-a366c55a082d", metadata_offset + hash_table + reset_address)

end = table + bytes(32)
image = bytes(PAGE - METADATA_FROM_END) + metadata.ljust(METADATA_FROM_END - len(end), b"\0") + end
Path(__file__).with_name("firmware.bin").write_bytes(image)
