// Tests with evidence of virtual machines and of each processor family. They use the outside samples in `CGS_SAMPLES`
// (`tests/outside-samples`), or simulated evidence if that variable is empty. Name this file in `node --test`.

import assert from "node:assert/strict";
import { createPublicKey } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { FAMILIES } from "./evidence-report.mjs";
import { CONTAINER, audit, read as readFixture, uvmEndorsements } from "./evidence.fixture.mjs";
import { sha256 } from "./ledger.mjs";

const SAMPLES = process.env.CGS_SAMPLES;
const read = (name) => (SAMPLES ? readFileSync(join(SAMPLES, "attestation", name)) : readFixture(`simulated/${name}`));

// Makes this process accept the simulated root key, which all simulated families share, for one family. Real samples
// must verify with the built-in roots alone.
function trustSimulated(family) {
  if (SAMPLES) return;
  const key = createPublicKey(readFixture("simulated/root_privk.pem")).export({ type: "spki", format: "der" });
  FAMILIES[sha256(key).toString("hex")] = Object.values(FAMILIES).find(({ name }) => name === family);
}

const MACHINE = JSON.parse(read("cvm/encryption/attestation.json").toString()).report.snpCvm;
// From the records that a service has written about it.
const OF_MACHINE = "a9313e161b331c37e43d9195bc6672ad40f52737ec6f38622b26f554f5559aae";
// The same digest for the simulated machine, which changes if that machine is recorded again.
const OF_SIMULATED_MACHINE = "895ec763c2536105d6a40aa8519296ff0087586a61b6b73b394d5ada26b4f20d";

test("evidence of a virtual machine verifies unless it is changed", () => {
  trustSimulated("Milan");
  const policy = { pcr4: [MACHINE.evidence.pcrs[4]], "paravisor-guestsvn": [9], "machine-nonce-bound": [true] };
  const given = { kind: "snp-cvm", attestation: MACHINE, digest: SAMPLES ? OF_MACHINE : OF_SIMULATED_MACHINE, policy };
  const { fault, releases, claimsNotCompared } = audit(given);
  assert.equal(fault, "");
  assert.equal(releases, 1);
  assert.deepEqual(claimsNotCompared, { "machine-nonce-bound": 1 });
  assert.match(audit({ ...given, policy: { "paravisor-guestsvn": [11] } }).fault, /^10$/);
  const pcrs = { ...MACHINE.evidence.pcrs, 4: MACHINE.evidence.pcrs[5] };
  const other = { ...MACHINE, evidence: { ...MACHINE.evidence, pcrs } };
  assert.match(audit({ ...given, attestation: other }).fault, /registers that the quote does not have/);
  assert.match(audit({ ...given, attestation: { ...MACHINE, nonce: "AAAA" } }).fault, /another nonce/);
  assert.equal(audit({ ...given, attestation: { vtpm: MACHINE } }).fault, "");
  assert.match(audit({ ...given, attestation: { vtpm: MACHINE, userDataDocument: "e30=" } }).fault, /do not bind/);
  assert.match(audit({ ...given, policy: { gpuCount: [0] } }).fault, /no gpuCount/);
});

test("processors of all families and keys are known", () => {
  const names = { Genoa: "genoa/", Turin: SAMPLES ? "reports/turin-" : "turin/", Milan: "vlek/" };
  for (const [family, name] of Object.entries(names)) {
    trustSimulated(family);
    const report = read(`${name}report.bin`);
    const attestation = { evidence: report.toString("base64"), endorsements: read(`${name}chain.pem`).toString("base64") };
    const digest = sha256("snp-caci\0", sha256(report.subarray(0, 672))).toString("hex");
    const policy = { "x-ms-sevsnpvm-is-debuggable": [false] };
    assert.equal(audit({ attestation, digest, policy }).fault, "", name);
    const endorsed = { ...attestation, uvm_endorsements: uvmEndorsements };
    assert.match(audit({ attestation: endorsed, digest, policy }).fault, /an endorsement of the launch measurement/, name);
  }
});

test("a certificate for a processor of the latest family is read", () => {
  trustSimulated("Turin");
  const report = Buffer.alloc(1184);
  report[0] = 3;
  report.set(SAMPLES ? [0, 0, 0, 0, 0, 0, 0, 9] : read("turin/report.bin").subarray(0x180, 0x188), 0x180);
  report.set([0x1a, 0x02], 0x188);
  const endorsements = read("turin/chain.pem").toString("base64");
  const faultOf = () => audit({ attestation: { evidence: report.toString("base64"), endorsements } }).fault;
  assert.match(faultOf(), /the processor has not signed/);
  report[0x1a0] = 1;
  assert.match(faultOf(), /for another processor/);
});

test("the chain of another processor does not verify", () => {
  const faultOf = (name, family) => {
    trustSimulated(family);
    const endorsements = read(`${name}/chain.pem`).toString("base64");
    return audit({ attestation: { ...CONTAINER, endorsements } }).fault;
  };
  assert.match(faultOf("milan-v2", "Milan"), /for the firmware|for another processor/);
  assert.match(faultOf("genoa", "Genoa"), /below the root for Genoa/);
});
