// @ts-nocheck
// Launch measurements equal those of other tools, and neither evidence nor a join policy is overrated.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { launchMeasurement } from "./launch-measurement.mjs";
import { AZURE_FEED, AZURE_ISSUER } from "./policies.mjs";
import { Protection } from "./protection.mjs";
import { ONLY, State } from "./state.mjs";
import { COSE_SIGNATURES, NODES_CERTIFICATES, NODES_INFO, SIGNATURES } from "./tables.mjs";

const data = (name) => readFileSync(new URL(`../../tests/data/${name}`, import.meta.url));

const GUEST = {
  firmware: data("deployment/launch/firmware.bin"),
  kernel: Buffer.alloc(0),
  initrd: Buffer.alloc(0),
  commandLine: "console=ttyS0 loglevel=7",
  processors: 1,
};

const SAMPLE = JSON.parse(data("attestation/caci/signing/attestation.json")).report.snpCACI;
const REPORT = Buffer.from(SAMPLE.attestation, "base64");
const QUOTE = {
  format: "AMD_SEV_SNP_v1",
  quote: SAMPLE.attestation,
  endorsements: SAMPLE.platformCertificates,
  uvm_endorsements: SAMPLE.uvmEndorsements,
};
// The ID of the sample's key, and the digest of that key's PEM file, which the sample binds.
const RECORDED_ID = "ef6dada6f58a9773adc0e1a9a748c663e7376c723ce55c1d419f7fb49a13eaa5";
const BOUND_ID = REPORT.toString("hex", 0x50, 0x70);
const IMAGE = { measurement: REPORT.toString("hex", 0x90, 0xc0), version: "1", processors: 2 };
const POLICY = "ab".repeat(32);

const tablesOf = (rows) => {
  const tables = new Map(rows.map(([table]) => [table, new Map()]));
  rows.forEach(([table, key, value]) => tables.get(table).set(key, value));
  return tables;
};

// The level of a service with one node, after a transaction with further `rows`.
function levelOf({ id = BOUND_ID, quote = QUOTE, images = [IMAGE], hostData = [POLICY], rows = [], agrees = true }) {
  const tables = tablesOf([[NODES_INFO, id, JSON.stringify({ status: "Trusted", quote_info: quote })], ...rows]);
  const [protection, state] = [new Protection({ images, hostData }), new State()];
  protection.take({ tables });
  state.apply(1, tables);
  return protection.summary(state, agrees).protection;
}

test("the launch measurement equals the value that sev-snp-measure computes", () => {
  const expected = "2524edec80b7db43bfb15e5a2080be45768e43b4446e8d44d62adf8d456d120fecda26b0908caa59229337bbb1a8d84d";
  assert.equal(launchMeasurement(GUEST), expected);
  assert.throws(() => launchMeasurement({ ...GUEST, firmware: Buffer.alloc(4096) }), /no GUID table/);
});

test("recorded, copied, invalid and virtual evidence gives no protection", () => {
  assert.equal(levelOf({}), "program-attested");
  const changed = Buffer.from(REPORT);
  changed[0xc0] ^= 1;
  for (const service of [
    { id: RECORDED_ID },
    { rows: [[NODES_CERTIFICATES, BOUND_ID, data("attestation/caci/signing/cert.pem").toString()]] },
    { quote: { ...QUOTE, quote: changed.toString("base64") } },
    { quote: { format: "Insecure_Virtual" } },
    { agrees: false },
  ]) {
    assert.equal(levelOf(service), "none");
  }
});

test("only signatures by the attested nodes' own keys give protection", () => {
  const [service, node] = [COSE_SIGNATURES, SIGNATURES].map((table) => [table, ONLY, "{}"]);
  assert.equal(levelOf({ rows: [service, node] }), "program-attested");
  assert.equal(levelOf({ rows: [service] }), "none");
  const pending = (fields) => [NODES_INFO, "ab".repeat(32), JSON.stringify({ status: "Pending", ...fields })];
  assert.equal(levelOf({ rows: [pending({})] }), "program-attested");
  assert.equal(levelOf({ rows: [pending({ cert: data("attestation/caci/signing/cert.pem").toString() })] }), "none");
});

test("a container needs Microsoft's endorsement and a restrictive policy that the auditor supplied", () => {
  const level = (hostData, endorsed) =>
    new Protection({ images: [], hostData: [POLICY] }).levelOf({ hostData }, endorsed).protection;
  const microsoft = { did: AZURE_ISSUER, feed: AZURE_FEED };
  assert.equal(level(POLICY, microsoft), "program-attested");
  assert.equal(level("cd".repeat(32), microsoft), "memory-encrypted");
  assert.equal(level(POLICY, { ...microsoft, did: "did:x509:host" }), "memory-encrypted");
  assert.equal(level(POLICY, undefined), "memory-encrypted");
  assert.equal(levelOf({ images: [], hostData: [REPORT.toString("hex", 0xc0, 0xe0)] }), "memory-encrypted");
});

test("the join policy limits the level", () => {
  const row = (table, key, value) => [`public:ccf.gov.nodes.${table}`, key, JSON.stringify(value)];
  const endorser = (did) => row("snp.uvm_endorsements", did, { [AZURE_FEED]: { svn: "100" } });
  const [other, program] = [row("snp.host_data", "other", ""), row("node_join_policy", ONLY, "export")];
  for (const [rows, expected] of [
    [[row("snp.measurements", IMAGE.measurement, "AllowedToJoin"), other, program], "program-attested"],
    [[endorser(AZURE_ISSUER), row("snp.host_data", POLICY, "")], "program-attested"],
    [[row("snp.measurements", "other", "AllowedToJoin")], "memory-encrypted"],
    [[endorser(AZURE_ISSUER), other], "memory-encrypted"],
    [[endorser(AZURE_ISSUER), program], "memory-encrypted"],
    [[endorser("did:x509:host")], "memory-encrypted"],
    [[row("virtual.measurements", "any", "AllowedToJoin")], "none"],
  ]) {
    assert.equal(levelOf({ rows }), expected, JSON.stringify(rows));
  }
});
