// @ts-nocheck
// Confidential virtual machines of Azure on AMD SEV-SNP. A paravisor below the guest has a virtual TPM: the report of the processor
// binds the key of that TPM, and the TPM signs a quote of the registers into which the boot of the guest was measured.
//
// Sources: OpenHCL (the HCL report), and the TPM 2.0 Library, part 2 (TPMS_ATTEST, TPMT_SIGNATURE).

import { createPublicKey, verify } from "node:crypto";

import { check } from "./checks.mjs";
import { SIZE, verifyReport } from "./evidence-report.mjs";
import { sha256, sha256Hex } from "./ledger.mjs";

const [HEADER, CLAIMS_HEADER] = [32, 20];
const SNP = 2;
const [GENERATED_BY_TPM, QUOTE] = [0xff544347, 0x8018];
const [RSASSA, SHA256] = [0x0014, 0x000b];
// Clock, resets, restarts, whether the clock is safe, and the version of the firmware.
const CLOCK_AND_FIRMWARE = 17 + 8;

// Verifies the `attestation` of a virtual machine. Returns the report of its processor, the registers by number, and the digest of
// what the TPM has signed.
export function verifyMachine({ evidence, nonce, platformCertificates }) {
  const [ofProcessor, claims] = partsOf(Buffer.from(evidence.hclReport, "base64"));
  const report = verifyReport(ofProcessor, platformCertificates);
  check(report.privilegeLevel === 0, "a report that the guest has requested, not the paravisor");
  check(report.reportData === sha256Hex(claims).padEnd(128, "0"), "runtime claims that the report does not bind");
  const registers = Object.entries(evidence.pcrs).map(([number, value]) => [Number(number), Buffer.from(value, "base64")]);
  registers.sort(([one], [other]) => one - other);
  const quote = quoteOf(Buffer.from(evidence.tpmQuote, "base64"));
  const isSigned = verify("sha256", quote.attest, keyIn(claims), quote.signature);
  check(isSigned, "a quote that the virtual TPM has not signed");
  check(quote.nonce.equals(Buffer.from(nonce, "base64")), "a quote over another nonce");
  const isQuoted = quote.selected.join() === registers.map(([number]) => number).join();
  const digest = sha256(...registers.map(([, value]) => value));
  const isWhole = registers.every(([, value]) => value.length === digest.length);
  check(isQuoted && isWhole && quote.digest.equals(digest), "registers that the quote does not have");
  return { report, registers, statement: sha256(quote.attest), userData: JSON.parse(claims.toString("utf8"))["user-data"] };
}

// Checks the user data document of evidence that has no GPU reports.
export function checkUserDataDocument(document, userData) {
  const isBound = userData?.toLowerCase() === sha256Hex(document).padEnd(128, "0");
  check(isBound, "a user data document that the runtime claims do not bind");
  const { version, gpuCount } = JSON.parse(document.toString("utf8"));
  check(version === 1 && gpuCount === 0, "a user data document of another version, or for GPUs without reports");
}

// The report of the processor, and the runtime claims after it.
function partsOf(bytes) {
  const start = HEADER + SIZE + CLAIMS_HEADER;
  check(bytes.length > start && bytes.toString("latin1", 0, 4) === "HCLA", "no report of a paravisor");
  const header = bytes.subarray(HEADER + SIZE, start);
  const claims = bytes.subarray(start, start + header.readUInt32LE(16));
  check(header.readUInt32LE(8) === SNP && claims.length === header.readUInt32LE(16), "a paravisor's report of another kind");
  return [bytes.subarray(HEADER, HEADER + SIZE), claims];
}

// The key with which the virtual TPM signs quotes.
function keyIn(claims) {
  const keys = JSON.parse(claims.toString("utf8")).keys.filter(({ kid }) => kid === "HCLAkPub");
  check(keys.length === 1 && keys[0].kty === "RSA", "runtime claims without the key of the virtual TPM");
  return createPublicKey({ key: { kty: "RSA", n: keys[0].n, e: keys[0].e }, format: "jwk" });
}

// A quote is TPM2B_ATTEST and TPMT_SIGNATURE; all numbers are big-endian.
function quoteOf(bytes) {
  const whole = new Reader(bytes);
  const attest = whole.sized();
  const isRsa = whole.number(2) === RSASSA && whole.number(2) === SHA256;
  const signature = whole.sized();
  const inner = new Reader(attest);
  const isQuote = inner.number(4) === GENERATED_BY_TPM && inner.number(2) === QUOTE;
  check(isRsa && isQuote, "no quote of a virtual TPM with an RSASSA signature");
  inner.sized();
  const nonce = inner.sized();
  inner.take(CLOCK_AND_FIRMWARE);
  check(inner.number(4) === 1 && inner.number(2) === SHA256, "a quote of other registers than those of one SHA-256 bank");
  const selected = numbersIn(inner.take(inner.number(1)));
  return { attest, signature, nonce, selected, digest: inner.sized() };
}

// The numbers of the bits that are set, from the least significant one of the first byte.
function numbersIn(map) {
  const numbers = Array.from({ length: 8 * map.length }, (_, number) => number);
  return numbers.filter((number) => (map[number >> 3] >> (number & 7)) & 1);
}

class Reader {
  #bytes;
  #at = 0;

  constructor(bytes) {
    this.#bytes = bytes;
  }

  take(count) {
    this.#at += count;
    check(this.#at <= this.#bytes.length, "a quote that ends too early");
    return this.#bytes.subarray(this.#at - count, this.#at);
  }

  number(size) {
    return this.take(size).readUIntBE(0, size);
  }

  // A length in two bytes, and so many bytes (TPM2B).
  sized() {
    return this.take(this.number(2));
  }
}
