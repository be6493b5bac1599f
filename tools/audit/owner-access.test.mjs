import assert from "node:assert/strict";
import { test } from "node:test";

import { checkOwnerAccess } from "./owner-access.mjs";
import { Report } from "./report.mjs";
import { State, binaryOf } from "./state.mjs";
import { CONTRACT_TERMS, RELEASES } from "./tables.mjs";

const ACCESS = { kind: "secret", item: "ada_patients", access: "wrapped-key kek data", subject: "urn:cgs:owner:ada:old%2A" };
const tablesOf = (table, record) => new Map([[table, new Map([["new", binaryOf(JSON.stringify(record))]])]]);

function reportOf(...records) {
  const state = new State();
  state.apply(1, tablesOf(CONTRACT_TERMS, { terms: { replaces: "old*" } }));
  const report = new Report();
  records.forEach((record, at) => checkOwnerAccess({ view: 2, seqno: 10 + at, tables: tablesOf(RELEASES, record) }, state, report));
  return report;
}

test("accesses are counted for each grant", () => {
  const report = reportOf(ACCESS, { kind: "secret", item: "ada_password" }, ACCESS);
  assert.deepEqual(report.differences, []);
  assert.deepEqual(report.ownerAccess(), [
    { contract: "new", grant: "ada_patients", access: "wrapped-key kek data", count: 2, first: "2.10", last: "2.12" },
  ]);
});

test("a subject for another owner, contract version or kind of host is a difference", () => {
  const changes = [{ item: "birch_patients" }, { subject: "urn:cgs:owner:ada:new" }, { trustedHost: "University" }];
  for (const change of [...changes, { kind: "token", access: undefined }]) {
    assert.equal(reportOf({ ...ACCESS, ...change }).differences.length, 1, JSON.stringify(change));
  }
});
