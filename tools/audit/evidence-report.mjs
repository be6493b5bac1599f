// The report of an AMD SEV-SNP processor about a guest, with the certificates of its key.
//
// Sources: AMD 56860, "SEV Secure Nested Paging Firmware ABI Specification" (ATTESTATION_REPORT, TCB_VERSION), and AMD 57230, "VCEK
// Certificate and KDS Interface Specification" (the certificates).

import { verify } from "node:crypto";

import { certificatesOf, keyId } from "./certificates.mjs";
import { check } from "./checks.mjs";
import { checkPath, elements, extensionsOf, numberOf, subjectOf } from "./evidence-certificates.mjs";
import { sha256 } from "./ledger.mjs";
import { tcbPolicy } from "./tcb.mjs";

export const SIZE = 1184;
const SIGNED = 0x2a0;
const ECDSA_P384_SHA384 = 1;
// The latest version of which all fields are known (AMD 56860, revision 1.59).
const NEWEST_KNOWN = 6;
const COMMON_NAME = "2.5.4.3";
const AMD = "1.3.6.1.4.1.3704.1.";

// The families of processors by SHA-256 of the SubjectPublicKeyInfo of their root (ARK), which AMD's Key Distribution Service
// returns last for `/vcek/v1/Milan/cert_chain`, `/vcek/v1/Genoa/cert_chain` and `/vcek/v1/Turin/cert_chain`. `cpuid` is that of
// one of its processors, `idBytes` the length of their identifiers.
export const FAMILIES = {
  "9f056bee44377e29308cb5ffa895bdfb62d18881fa6bed8d6f075b0204089cb9": {
    name: "Milan",
    products: ["Milan"],
    cpuid: "00a00f11",
    idBytes: 64,
    isOwnModel: (family, model) => family === 0x19 && model <= 0x0f,
  },
  "429a69c9422aa258ee4d8db5fcda9c6470ef15f8cd5a9cebd6cbc7d90b863831": {
    name: "Genoa",
    products: ["Genoa", "Bergamo", "Siena"],
    cpuid: "00a10f11",
    idBytes: 64,
    isOwnModel: (family, model) => family === 0x19 && [0x1, 0xa].includes(model >> 4),
  },
  "4f125410563a2ab9a50356f9243f6fe0b6f73de98603f53f90339c70e9d7ad08": {
    name: "Turin",
    products: ["Turin"],
    cpuid: "00b00f21",
    idBytes: 8,
    isOwnModel: (family, model) => family === 0x1a && model <= 0x11,
  },
};

// Keys of processors by their number in a report: the common names of their certificates and of the issuers.
const KEYS = [
  { chip: "SEV-VCEK", issuer: "SEV-" },
  { chip: "SEV-VLEK", issuer: "SEV-VLEK-" },
];

// Verifies a report with its certificates in PEM: those of the processor's key, of its issuer, and AMD's root. Returns the fields of
// the report.
export function verifyReport(bytes, pem) {
  check(bytes.length === SIZE, `a report of ${bytes.length} bytes, not ${SIZE}`);
  const chain = certificatesOf(pem);
  check(chain.length === 3, `${chain.length} certificates of the processor, not 3`);
  const family = FAMILIES[keyId(chain[2].publicKey)];
  check(family !== undefined, "a certificate whose root is not one of AMD's");
  checkPath(chain);
  const report = fieldsOf(bytes, family);
  checkKey(report, chain, family);
  checkChip(report, chain[0], family);
  check(isSigned(bytes, chain[0].publicKey), "a report that the key of the processor has not signed");
  checkGuest(report);
  return report;
}

function fieldsOf(bytes, family) {
  const digits = (start, length) => bytes.toString("hex", start, start + length);
  const version = bytes.readUInt32LE(0);
  const guestPolicy = bytes.readUInt32LE(0x08);
  const tcb = bytes.subarray(0x180, 0x188);
  return {
    family: family.name,
    version,
    isKnownVersion: version <= NEWEST_KNOWN,
    guestSvn: bytes.readUInt32LE(0x04),
    allowsThreads: (guestPolicy & (1 << 16)) !== 0,
    allowsMigration: (guestPolicy & (1 << 18)) !== 0,
    isDebuggable: (guestPolicy & (1 << 19)) !== 0,
    familyId: digits(0x10, 16),
    imageId: digits(0x20, 16),
    privilegeLevel: bytes.readUInt32LE(0x30),
    algorithm: bytes.readUInt32LE(0x34),
    signingKey: (bytes.readUInt32LE(0x48) >> 2) & 7,
    reportData: digits(0x50, 64),
    measurement: digits(0x90, 48),
    hostData: digits(0xc0, 32),
    idKeyDigest: digits(0xe0, 48),
    authorKeyDigest: digits(0x110, 48),
    reportId: digits(0x140, 32),
    tcb,
    // The firmware below the guest, with the names that tcb.mjs has for it.
    firmware: tcbPolicy(family.cpuid, Buffer.from(tcb).reverse().toString("hex")),
    // Since version 3.
    model: version >= 3 ? [bytes[0x188], bytes[0x189]] : undefined,
    cpuid: version >= 3 ? cpuidOf(bytes.subarray(0x188, 0x18b)) : undefined,
    chipId: bytes.subarray(0x1a0, 0x1e0),
    // What the processor has signed, for the digest of the evidence.
    statement: sha256(bytes.subarray(0, SIGNED)),
  };
}

// CPUID stores the family as a four-bit base family and an extended family, which holds any amount above 15.
function cpuidOf([family, model, stepping]) {
  const base = Math.min(family, 0xf);
  const eax = ((family - base) << 20) | ((model >> 4) << 16) | (base << 8) | ((model & 0xf) << 4) | (stepping & 0xf);
  return eax.toString(16).padStart(8, "0");
}

function checkKey({ signingKey }, chain, { name }) {
  const names = chain.map((certificate) => subjectOf(certificate, COMMON_NAME).join());
  const key = KEYS[signingKey];
  const expected = [key?.chip, `${key?.issuer}${name}`, `ARK-${name}`];
  const isRight = key !== undefined && names.join() === expected.join() && !chain[0].ca;
  check(isRight, `a report signed by key ${signingKey}, with certificates of ${names.join(", ")}`);
}

// Checks that a certificate is for the processor in the report, with the same firmware.
function checkChip(report, certificate, family) {
  const extensions = extensionsOf(certificate);
  const valueOf = (id) => {
    const extension = extensions.get(AMD + id);
    check(extension !== undefined, `a certificate without AMD's extension ${AMD}${id}`);
    return extension.value;
  };
  const version = (id) => numberOf(elements(valueOf(id))[0]);
  const product = elements(valueOf("2"))[0].content.toString("latin1");
  const isOwnProduct = family.products.includes(product.split("-")[0]);
  const isOwnModel = report.model === undefined || family.isOwnModel(...report.model);
  const found = `a report of CPUID ${report.model}, with a certificate for ${product} below the root for ${family.name}`;
  check(isOwnProduct && isOwnModel, found);
  const [loader, tee, snp, microcode] = ["3.1", "3.2", "3.3", "3.8"].map(version);
  const ofTurin = () => [version("3.9"), loader, tee, snp, 0, 0, 0, microcode];
  const certified = family.name === "Turin" ? ofTurin() : [loader, tee, 0, 0, 0, 0, snp, microcode];
  check(report.tcb.equals(Buffer.from(certified)), `a certificate for the firmware ${certified}, not ${[...report.tcb]}`);
  // A VLEK belongs to no single processor, and hosts can hide which one it was.
  const isNamed = KEYS[report.signingKey].chip === "SEV-VCEK" && report.chipId.some((byte) => byte !== 0);
  check(!isNamed || isChip(report.chipId, valueOf("4"), family), "a certificate for another processor");
}

// The identifier stands in the extension itself, or in an OCTET STRING there. In a report, zeros follow it.
function isChip(reported, value, { idBytes }) {
  const certified = value.length === idBytes ? value : elements(value)[0].content;
  const padded = Buffer.concat([certified, Buffer.alloc(Math.max(reported.length - certified.length, 0))]);
  return certified.length >= idBytes && padded.equals(reported);
}

// The signature is r and s, each a little-endian number of 72 bytes.
function isSigned(bytes, key) {
  const [r, s] = [SIGNED, SIGNED + 72].map((at) => Buffer.from(bytes.subarray(at, at + 72)).reverse());
  const isShort = [r, s].every((number) => number.subarray(0, 24).every((byte) => byte === 0));
  const signature = Buffer.concat([r.subarray(24), s.subarray(24)]);
  return isShort && verify("sha384", bytes.subarray(0, SIGNED), { key, dsaEncoding: "ieee-p1363" }, signature);
}

// What the service demands of every guest, whatever the policy says.
function checkGuest({ version, algorithm, privilegeLevel, isDebuggable, allowsMigration }) {
  check(version >= 2 && algorithm === ECDSA_P384_SHA384, `a report of version ${version} with signature algorithm ${algorithm}`);
  check(privilegeLevel <= 3, "a report that the host has requested, not the guest");
  check(!isDebuggable && !allowsMigration, "a guest that its host may debug or migrate");
}
