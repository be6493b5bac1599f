// @ts-nocheck
// The launch measurement of an SEV-SNP guest that QEMU boots directly from a kernel.
//
// Sources: AMD 56860, "SEV Secure Nested Paging Firmware ABI Specification" (SNP_LAUNCH_UPDATE, PAGE_INFO); AMD 24593, volume 2,
// appendix B (the VMSA); and QEMU's docs/specs/sev-guest-firmware.rst (the firmware's GUID table and the table of hashes).

import { createHash } from "node:crypto";

import { check } from "./checks.mjs";
import { sha256 } from "./ledger.mjs";

const PAGE = 4096;
const DIGEST = 48;
const PAGE_TYPE = { normal: 1, vmsa: 2, zero: 3, secrets: 5, cpuid: 6 };
// The address that KVM reports for every VMSA.
const VMSA_ADDRESS = 0xfffffffff000;
const RESET_VECTOR = 0xfffffff0;
// CPUID Fn0000_0001 EAX of QEMU's model EPYC-v4: family 23, model 1, stepping 2.
const EPYC_V4 = 0x800f12;
const SNP_ACTIVE = 1;

// Entries of the GUID table at the end of the firmware.
const TABLE_FOOTER = "96b582de-1fb2-45f7-baea-a366c55a082d";
const SEV_METADATA = "dc886566-984a-4798-a75e-5585a7bf67cc";
const SECONDARY_RESET_VECTOR = "00f771de-1a7e-4fcb-890e-68c77e2fb44e";
const HASHES_ADDRESS = "7255371f-3a3b-4b04-927b-1da6efa8d454";
// A 16-bit length and a GUID end each entry.
const TRAILER = 18;

// The table of hashes, and its entries.
const HASHES = "9438d606-4f22-4cc9-b479-a793d411fd21";
const COMMAND_LINE_HASH = "97d02dd8-bd20-4c94-aa78-e7714d36ab2a";
const INITRD_HASH = "44baf731-3a2f-4bd7-9af1-41e29169781d";
const KERNEL_HASH = "4de79437-abd2-427f-b835-d5b172d2045b";

// The page type for each type of section in the firmware's SEV metadata, apart from the section for the table of hashes.
const SECTIONS = { 1: PAGE_TYPE.zero, 2: PAGE_TYPE.secrets, 3: PAGE_TYPE.cpuid, 4: PAGE_TYPE.zero };
const HASHES_SECTION = 0x10;

// Returns the measurement in hexadecimal digits. `firmware`, `kernel` and `initrd` are the contents of the files.
export function launchMeasurement({ firmware, kernel, initrd, commandLine, processors }) {
  check(firmware.length > 0 && firmware.length % PAGE === 0, "the firmware's size is not a multiple of the page size");
  const table = guidTable(firmware);
  const sections = metadataSections(firmware, table(SEV_METADATA));
  // Without this section, the measurement would not cover the kernel.
  check(sections.some(({ type }) => type === HASHES_SECTION), "the firmware has no section for the kernel's hashes");

  let digest = Buffer.alloc(DIGEST);
  const measure = (type, address, contents) => (digest = extend(digest, type, address, contents));
  for (let at = 0; at < firmware.length; at += PAGE) {
    measure(PAGE_TYPE.normal, 2 ** 32 - firmware.length + at, firmware.subarray(at, at + PAGE));
  }
  for (const { address, size, type } of sections) {
    if (type === HASHES_SECTION) {
      check(size === PAGE, "the firmware's section for the kernel's hashes is not one page");
      measure(PAGE_TYPE.normal, address, hashesPage(table(HASHES_ADDRESS) % PAGE, { kernel, initrd, commandLine }));
      continue;
    }
    check(type in SECTIONS, `the firmware has a section of the unknown type ${type}`);
    for (let at = 0; at < size; at += PAGE) {
      measure(SECTIONS[type], address + at);
    }
  }
  for (let processor = 0; processor < processors; processor += 1) {
    measure(PAGE_TYPE.vmsa, VMSA_ADDRESS, vmsa(processor === 0 ? RESET_VECTOR : table(SECONDARY_RESET_VECTOR)));
  }
  return digest.toString("hex");
}

const sha384 = (bytes) => createHash("sha384").update(bytes).digest();

// Returns the digest after one more page, which is the hash of a PAGE_INFO. Only normal pages and VMSAs have measured contents.
function extend(digest, type, address, contents) {
  const info = Buffer.alloc(0x70);
  digest.copy(info, 0);
  if (contents !== undefined) {
    sha384(contents).copy(info, 0x30);
  }
  info.writeUInt16LE(info.length, 0x60);
  info.writeUInt8(type, 0x62);
  info.writeBigUInt64LE(BigInt(address), 0x68);
  return sha384(info);
}

// UEFI stores the first three fields of a GUID in little-endian order.
function guid(text) {
  const fields = text.split("-").map((field) => Buffer.from(field, "hex"));
  return Buffer.concat(fields.map((field, at) => (at < 3 ? field.reverse() : field)));
}

// Returns a function that looks up the 32-bit value at the start of an entry. The table is read backwards from its footer.
function guidTable(firmware) {
  const footerEnd = firmware.length - 32;
  const guidBefore = (end) => firmware.toString("hex", end - 16, end);
  check(guidBefore(footerEnd) === guid(TABLE_FOOTER).toString("hex"), "the firmware has no GUID table");
  const start = footerEnd - firmware.readUInt16LE(footerEnd - TRAILER);
  const entries = new Map();
  for (let end = footerEnd - TRAILER; end - TRAILER >= start; ) {
    const length = firmware.readUInt16LE(end - TRAILER);
    check(length >= TRAILER && end - length >= start, "the firmware's GUID table is malformed");
    entries.set(guidBefore(end), firmware.subarray(end - length, end - TRAILER));
    end -= length;
  }
  return (name) => {
    const entry = entries.get(guid(name).toString("hex"));
    check(entry?.length >= 4, `the firmware's GUID table lacks the entry ${name}`);
    return entry.readUInt32LE(0);
  };
}

// The SEV metadata starts `distance` bytes before the end of the firmware.
function metadataSections(firmware, distance) {
  const metadata = firmware.subarray(Math.max(firmware.length - distance, 0));
  const count = metadata.length >= 16 && metadata.toString("latin1", 0, 4) === "ASEV" ? metadata.readUInt32LE(12) : Infinity;
  check(16 + 12 * count <= metadata.length, "the firmware's SEV metadata is malformed");
  return Array.from({ length: count }, (_, index) => {
    const [address, size, type] = [0, 4, 8].map((at) => metadata.readUInt32LE(16 + 12 * index + at));
    return { address, size, type };
  });
}

function hashesPage(offset, { kernel, initrd, commandLine }) {
  const entry = (name, contents) => {
    const length = Buffer.alloc(2);
    length.writeUInt16LE(TRAILER + contents.length);
    return Buffer.concat([guid(name), length, contents]);
  };
  const hashes = [
    entry(COMMAND_LINE_HASH, sha256(`${commandLine}\0`)),
    entry(INITRD_HASH, sha256(initrd)),
    entry(KERNEL_HASH, sha256(kernel)),
  ];
  const page = Buffer.alloc(PAGE);
  entry(HASHES, Buffer.concat(hashes)).copy(page, offset);
  return page;
}

// The state of a processor after a reset, as KVM sets it up, with the first instruction at `start`.
function vmsa(start) {
  const page = Buffer.alloc(PAGE);
  const segments = [
    ["es", 0x93], ["cs", 0x9b], ["ss", 0x93], ["ds", 0x93], ["fs", 0x93], ["gs", 0x93],
    ["gdtr", 0], ["ldtr", 0x82], ["idtr", 0], ["tr", 0x8b],
  ];
  segments.forEach(([name, attributes], index) => {
    const at = 16 * index;
    page.writeUInt16LE(name === "cs" ? 0xf000 : 0, at);
    page.writeUInt16LE(attributes, at + 2);
    page.writeUInt32LE(0xffff, at + 4);
    page.writeUInt32LE(name === "cs" ? start - (start % 0x10000) : 0, at + 8);
  });
  const registers = {
    efer: [0xd0, 0x1000],
    cr4: [0x148, 0x40],
    cr0: [0x158, 0x10],
    dr7: [0x160, 0x400],
    dr6: [0x168, 0xffff0ff0],
    rflags: [0x170, 2],
    rip: [0x178, start % 0x10000],
    pat: [0x268, 0x0007040600070406n],
    rdx: [0x310, EPYC_V4],
    sevFeatures: [0x3b0, SNP_ACTIVE],
    xcr0: [0x3e8, 1],
    mxcsr: [0x408, 0x1f80],
    x87ControlWord: [0x410, 0x37f],
  };
  Object.values(registers).forEach(([at, value]) => page.writeBigUInt64LE(BigInt(value), at));
  return page;
}
