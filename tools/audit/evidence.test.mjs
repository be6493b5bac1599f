// Genuine evidence verifies and is compared with the policy; changed evidence does not.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { join } from "node:path";
import { test } from "node:test";

import { parseMessage } from "./cose.mjs";
import { checkIssuer } from "./evidence-endorsement.mjs";
import {
  ADMITTING,
  CONTAINER,
  ISSUER,
  OF_CONTAINER,
  audit,
  directory,
  evidence,
  read,
  uvmEndorsements,
} from "./evidence.fixture.mjs";
import { Evidence } from "./evidence.mjs";
import { sha256 } from "./ledger.mjs";
import { CHARGES } from "./tables.mjs";

const changed = (base64, at) => {
  const bytes = Buffer.from(base64, "base64");
  bytes[at] ^= 1;
  return bytes.toString("base64");
};

test("genuine evidence of a container verifies", () => {
  const { fault, verified, releases, charges } = audit({});
  assert.deepEqual({ fault, verified, releases, charges }, { fault: "", verified: 1, releases: 1, charges: 0 });
  assert.equal(audit({ table: CHARGES }).charges, 1);
});

test("an issuer is named by properties of its certificate", () => {
  const { header } = parseMessage(Buffer.from(uvmEndorsements, "base64"));
  const certificates = header.get(33).map((der) => new X509Certificate(der));
  const faultOf = (policies) => {
    try {
      checkIssuer(`${ISSUER.split("::")[0]}::${policies}`, certificates);
      return "";
    } catch (error) {
      return error.message;
    }
  };
  assert.equal(faultOf("subject:O:Microsoft%20Corporation:CN:ContainerPlat"), "");
  assert.equal(faultOf("eku:1.3.6.1.4.1.311.76.59.1.2::subject:C:US"), "");
  for (const other of ["subject:CN:Another", "subject:CN", "eku:1.3.6.1.5.5.7.3.3", "san:dns:example.com", "subject:CN:%"]) {
    assert.notEqual(faultOf(other), "", other);
  }
});

test("changed evidence does not verify", () => {
  const faultOf = (change) => audit({ attestation: { ...CONTAINER, ...change } }).fault;
  assert.match(faultOf({ evidence: changed(evidence, 0xc0) }), /the processor has not signed/);
  assert.match(faultOf({ evidence: changed(evidence, 0x2a0) }), /the processor has not signed/);
  assert.match(faultOf({ evidence: changed(evidence, 0x1a0) }), /for another processor/);
  assert.match(faultOf({ evidence: changed(evidence, 0x187) }), /for the firmware/);
  assert.match(faultOf({ evidence: "AAAA" }), /a report of 3 bytes/);
  const certificates = (name) => read(`${name}/chain.pem`).toString("base64");
  assert.match(faultOf({ endorsements: certificates("simulated") }), /not one of AMD's/);
  const endorsement = Buffer.from(uvmEndorsements, "base64");
  const payload = endorsement.indexOf("x-ms-sevsnpvm-guestsvn");
  assert.match(faultOf({ uvm_endorsements: changed(uvmEndorsements, payload) }), /its issuer has not signed/);
  assert.match(faultOf({ uvm_endorsements: "" }), /^evidence with the digest [0-9a-f]{64}$/);
  assert.match(faultOf({ endorsed_tcb: "db18000000000003" }), /beside one of db18000000000003/);
});

test("the record says which evidence and which policy it was", () => {
  assert.match(audit({ digest: "ab".repeat(32) }).fault, new RegExp(`^evidence with the digest ${OF_CONTAINER}$`));
  assert.match(audit({ version: "ab" }).fault, /^[0-9a-f]{64}$/);
  assert.match(audit({ policy: { "x-ms-sevsnpvm-hostdata": ["00"] } }).fault, /73973b78/);
  assert.match(audit({ policy: { "uvm_endorsements-svn": ["103", "104"] } }).fault, /103/);
  assert.match(audit({ policy: { "tdx-mrtd": ["00"] } }).fault, /^none$/);
});

const HOST_DATA = "x-ms-sevsnpvm-hostdata";
const BY_HOST_DATA = { [HOST_DATA]: ADMITTING[HOST_DATA] };
const UNENDORSED = {
  attestation: { ...CONTAINER, uvm_endorsements: "" },
  digest: sha256("snp-caci\0", sha256(Buffer.from(evidence, "base64").subarray(0, 672))).toString("hex"),
};

function remarksOf(given) {
  const remarks = [];
  assert.equal(audit({ ...given, remarks }).fault, "");
  return remarks.join();
}

test("d54: unendorsed evidence is a difference under the current rules, and a remark under the earlier ones", () => {
  const current = { policy: BY_HOST_DATA, policyRules: 2 };
  assert.equal(remarksOf(current), "");
  assert.equal(audit({ ...current, ...UNENDORSED }).fault, "no uvm_endorsements-did");
  const measurement = Buffer.from(evidence, "base64").toString("hex", 0x90, 0xc0);
  assert.equal(remarksOf({ ...current, ...UNENDORSED, policy: { "x-ms-sevsnpvm-launchmeasurement": [measurement] } }), "");

  const earlier = { policy: BY_HOST_DATA };
  assert.equal(remarksOf(earlier), "");
  assert.match(remarksOf({ ...earlier, ...UNENDORSED }), /-did, uvm_endorsements-feed, which the evidence does not prove$/);
  assert.match(remarksOf({ ...earlier, withoutFiles: true }), /which the service did not check$/);
});

test("d55: a delegate inherits the voted claims except the workload", () => {
  const policy = { ...ADMITTING, [HOST_DATA]: ["00"] };
  const current = { policy, delegate: BY_HOST_DATA, policyRules: 2 };
  assert.equal(remarksOf(current), "");
  assert.equal(audit({ ...current, ...UNENDORSED }).fault, "no uvm_endorsements-did");
  const lowered = {
    policy: { ...policy, "uvm_endorsements-svn": ["104"] },
    delegate: { ...BY_HOST_DATA, "uvm_endorsements-svn": ["1"] },
  };
  assert.equal(audit({ ...current, ...lowered }).fault, '"103"');
  assert.match(remarksOf(lowered), /also require uvm_endorsements-svn, which the evidence does not prove$/);
  const otherKind = { policy: { pcr4: ["00"] }, delegate: BY_HOST_DATA };
  assert.equal(audit({ ...current, ...otherKind }).fault, "none");
  assert.match(remarksOf(otherKind), /do not accept this delegate$/);
});

test("other kinds of evidence are counted and not verified", () => {
  const { fault, verified, releases, notChecked } = audit({ kind: "tdx", attestation: {} });
  assert.deepEqual({ fault, verified, releases, notChecked }, { fault: "", verified: 0, releases: 0, notChecked: { tdx: 1 } });
  assert.deepEqual(audit({ attestation: { ...CONTAINER, gpus: [{}] } }).notChecked, { "snp-caci with GPUs": 1 });
});

test("files with something else are named", () => {
  assert.match(audit({ text: "{" }).fault, /another form: .*JSON/);
  assert.match(audit({ text: "null" }).fault, /no JSON with `kind`/);
  assert.match(audit({ kind: "tdx\nEverything agrees." }).fault, /no JSON with `kind`/);
  assert.match(audit({ attestation: {} }).fault, /another form/);
  assert.throws(() => audit({ digest: "evidence" }), /is named after its digest/);
  assert.throws(() => new Evidence(join(directory, "none")), /is no directory/);
});
