// Tests with outside samples of evidence (`tests/outside-samples`). Set `CGS_SAMPLES` to their directory, and name this
// file in `node --test`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { CONTAINER, audit, uvmEndorsements } from "./evidence.fixture.mjs";
import { sha256 } from "./ledger.mjs";

const read = (name) => readFileSync(join(process.env.CGS_SAMPLES, "attestation", name));

test("processors of all families and keys are known", () => {
  for (const name of ["genoa/", "reports/turin-", "vlek/"]) {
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
  const report = Buffer.alloc(1184);
  report[0] = 3;
  report[0x187] = 9;
  report.set([0x1a, 0x02], 0x188);
  const endorsements = read("turin/chain.pem").toString("base64");
  const faultOf = () => audit({ attestation: { evidence: report.toString("base64"), endorsements } }).fault;
  assert.match(faultOf(), /the processor has not signed/);
  report[0x1a0] = 1;
  assert.match(faultOf(), /for another processor/);
});

test("the chain of another processor does not verify", () => {
  const faultOf = (name) => {
    const endorsements = read(`${name}/chain.pem`).toString("base64");
    return audit({ attestation: { ...CONTAINER, endorsements } }).fault;
  };
  assert.match(faultOf("milan-v2"), /for the firmware|for another processor/);
  assert.match(faultOf("genoa"), /below the root for Genoa/);
});
