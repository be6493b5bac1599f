import assert from "node:assert/strict";
import { test } from "node:test";

import { positionsOf } from "./positions.mjs";
import { describePosition } from "./report.mjs";
import { State, binaryOf } from "./state.mjs";
import {
  ACCEPTED_CONTRACTS, ACCEPTED_ROLLBACKS, CONTRACT_TERMS, COSE_HISTORY, EXECUTION_STATUS, MEMBERS_ACKS, MEMBERS_INFO, RECOVERIES,
  RECOVERY_CONFIRMATIONS, RESUME_WITNESSES,
} from "./tables.mjs";

const END = "2028-01-01T00:00:00Z";
const BEFORE_END = Date.parse(END) - 1000;
const TERMS = { parties: ["ada", "birch"], replaces: "old", validUntil: END };

// The contract `new` has replaced `old`. Cedar is not a party.
const AGREED = [
  ...["ada", "birch", "cedar"].map((id) => [MEMBERS_INFO, id, { status: "Active" }]),
  [ACCEPTED_CONTRACTS, "old", {}],
  [ACCEPTED_CONTRACTS, "new", {}],
  [CONTRACT_TERMS, "old", { replacedBy: "new" }],
  [CONTRACT_TERMS, "new", { terms: TERMS }],
];

// Writes each record in its own transaction, and returns the positions of `new` and `old`.
function positionsAfter(records, now = BEFORE_END) {
  const state = new State();
  for (const [at, [table, key, record]] of [...AGREED, ...records].entries()) {
    state.apply(at + 1, new Map([[table, new Map([[binaryOf(key), binaryOf(JSON.stringify(record))]])]]));
  }
  return positionsOf(state, now, (contract) => (contract === "old" ? "2.9" : undefined));
}

function summaryAfter(records, now = BEFORE_END) {
  const [{ state, blockers }] = positionsAfter(records, now);
  return [state, ...blockers.map(({ cause, id }) => `${cause} ${id}`)].join(", ");
}

const consent = (contract, status) => [EXECUTION_STATUS, contract, { serializedMemberToStatusMap: JSON.stringify([["birch", status]]) }];

// A COSE_Sign1 message with a key ID and a date in its protected header, and an empty payload and signature.
function requestAt(milliseconds) {
  const name = Buffer.from("ccf.gov.msg.created_at");
  const seconds = Buffer.alloc(4);
  seconds.writeUInt32BE(milliseconds / 1000);
  const header = Buffer.from([0xa2, 0x04, 0x41, 0x61, 0x60 + name.length, ...name, 0x1a, ...seconds]);
  return Buffer.from([0xd2, 0x84, 0x58, header.length, ...header, 0xa0, 0x40, 0x40]).toString("base64");
}

test("a replaced contract names its replacement, which is in force until its end", () => {
  assert.deepEqual(positionsAfter([]).map(describePosition), [
    `contract "new": in force, end date "${END}"`,
    'contract "old": replaced by "new"',
  ]);
  assert.equal(summaryAfter([], Date.parse(END)), "expired");
});

test("a replacement inherits a withdrawal until the member consents again", () => {
  const [inherited] = positionsAfter([consent("old", "disabled")]);
  assert.equal(describePosition(inherited), `contract "new": suspended, end date "${END}"; member "birch" withdrew its consent at 2.9`);
  assert.equal(summaryAfter([consent("old", "disabled"), consent("new", "enabled")]), "inForce");
});

test("a party's request that is dated after the end expires the contract until the party signs again", () => {
  const late = (member) => [COSE_HISTORY, member, requestAt(Date.parse(END))];
  assert.equal(summaryAfter([late("birch")]), "expired, signedAfterEnd birch");
  assert.equal(summaryAfter([late("birch"), [MEMBERS_ACKS, "birch", { cose_sign1_req: requestAt(BEFORE_END) }]]), "inForce");
  assert.equal(summaryAfter([late("cedar")]), "inForce");
});

test("a missing or unconfirmed party suspends the contract", () => {
  assert.equal(summaryAfter([[MEMBERS_INFO, "ada", { status: "Accepted" }]]), "suspended, missing ada");
  for (const table of [RESUME_WITNESSES, ACCEPTED_ROLLBACKS]) {
    assert.equal(summaryAfter([[table, "ada", {}], [table, "cedar", {}]]), "suspended, unconfirmed ada");
  }
  const recovery = { createTransactionId: "4.50" };
  const recovered = [[RECOVERIES, "1", recovery], [RECOVERY_CONFIRMATIONS, "ada", recovery]];
  assert.equal(summaryAfter(recovered), "inForce");
  const counted = [CONTRACT_TERMS, "new", { terms: { ...TERMS, budgets: [{ name: "privacy" }] } }];
  assert.equal(summaryAfter([counted, ...recovered]), "suspended, unconfirmed birch");
});

test("an invalid record gives an unknown position", () => {
  assert.equal(summaryAfter([[EXECUTION_STATUS, "new", { serializedMemberToStatusMap: "{" }]]), "unknown");
});
