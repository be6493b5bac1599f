// A new service key needs the members' signatures, and must continue the ledger.

import assert from "node:assert/strict";
import { test } from "node:test";

import { checkConsent } from "./consent.mjs";
import { isStrict, tipOf } from "./custody-chain.mjs";
import { checkCustody } from "./custody-writes.mjs";
import { checkFrozenLedger } from "./handovers.mjs";
import { checkNewKey, recordNewKey } from "./recovered-keys.mjs";
import { isServiceKeyStep } from "./service-key-steps.mjs";
import {
  BINDING, NOW, SECOND, SUCCESSOR, commit, differencesOf, entryOf, entryWithEvents, openService, serviceRow, signApproval,
} from "./service-keys.fixture.mjs";
import { Draft, ONLY, sortedJson } from "./state.mjs";
import {
  ACCEPTED_CONTRACTS, AWAITED_JOIN_POLICY, CONTRACT_TERMS, FORMAT, HANDOVER, KEY_APPROVALS, MEMBERS_INFO, MEMBERS_KEYS, NODES_INFO,
  OPEN_PROPOSALS, ORIGINS, RECOVERIES, RECOVERY_CONFIRMATIONS, REHEARSALS, RELEASES, RESULT_STEPS, RESUME_WITNESSES, SERVICE_INFO,
  SERVICE_OPTIONS, SIGNATURES,
} from "./tables.mjs";

const RECOVERED = { ...SUCCESSOR, previousRoot: "root", binding: BINDING };
const CLAIM = ["public:ccf.gov.nodes.snp.measurements", "ab", '"AllowedToJoin"'];
const NEW_IDENTITY = entryOf([serviceRow(SECOND), [NODES_INFO, "second", {}]]);

const audit = (...given) => differencesOf((entry, state, report) => assert.ok(isServiceKeyStep({ entry, state, report })), ...given);

function approval(state, member, options) {
  const { origin = SUCCESSOR, custody = tipOf(state).head, rows = [], ...signing } = options ?? {};
  return entryOf([[KEY_APPROVALS, `1.${member}`, signApproval(member, { origin, custody }, signing)], ...rows]);
}

function approvedBy(members, origin) {
  return members.reduce((state, member) => commit(state, approval(state, member, { origin })), openService());
}

function finalTransaction(state, origin = SUCCESSOR) {
  const offer = sortedJson({ key: { origin, evidence: null }, url: "https://successor.example" });
  return entryWithEvents(state, [[HANDOVER, ONLY, offer]], [{ kind: "handover", successor: origin.serviceKey }]);
}

function handedOver() {
  const state = openService();
  return commit(state, finalTransaction(state));
}

test("an approval must be the member's signature for this copy of the service", () => {
  const state = openService();
  /** @type {[object, RegExp][]} */
  const cases = [
    [{}, /^$/],
    [{ signer: "birch" }, /signature of member ada/],
    [{ type: "ack" }, /of type ack/],
    [{ custody: `2.${"0".repeat(64)}` }, /another state of the custody chain/],
    [{ origin: { ...SUCCESSOR, previousKey: "other" } }, /not generated for this service/],
    [{ at: NOW + 400 * 86_400 }, /^$/],
    [{ at: NOW + 400 * 86_400 + 1 }, /recovery drill/],
    [{ rows: [CLAIM] }, /snp.measurements/],
  ];
  for (const [options, expected] of cases) {
    assert.match(audit(approval(state, "ada", options), state), expected);
  }
});

test("a service that is not ready accepts no approval of a successor", () => {
  /** @type {[unknown[], RegExp][]} */
  const cases = [
    [[MEMBERS_INFO, "ada", { status: "Active", member_data: { isOperator: true } }], /without a vote/],
    [[FORMAT, ONLY, 3], /format level 4/],
    [[REHEARSALS, "birch", { at: NOW, key: "previous" }], /recovery drill/],
    [[RESUME_WITNESSES, "birch", { counter: 1 }], /last restart/],
    [[MEMBERS_KEYS, "cedar", openService().get(MEMBERS_KEYS, "ada")], /same recovery key/],
    [[OPEN_PROPOSALS, "id", ONLY], /still open/],
  ];
  for (const [row, expected] of cases) {
    const state = commit(openService(), entryOf([row]));
    assert.match(audit(approval(state, "ada"), state), expected);
  }
  const bound = openService(BINDING);
  assert.match(audit(approval(bound, "ada"), bound), /successor has no TEE/);
});

test("a replayed approval does not replace a later approval", () => {
  const state = approvedBy(["ada"], { ...SUCCESSOR, node: "other" });
  assert.match(audit(approval(state, "ada", { at: NOW - 1 }), state), /since approved/);
  assert.equal(audit(approval(state, "ada", { at: NOW + 1 }), state), "");
});

test("the final transaction needs a valid origin that every voter has approved since the last custody entry", () => {
  const conclude = (state, origin) => audit(finalTransaction(state, origin), state);
  const state = approvedBy(["ada", "birch"]);
  assert.equal(conclude(state), "");
  assert.match(conclude(approvedBy(["ada"])), /not every voting member/);
  assert.match(conclude(state, { ...SUCCESSOR, serviceKey: "other" }), /not every voting member/);
  assert.match(conclude(commit(state, entryWithEvents(state, [], [{ kind: "restart" }]))), /not every voting member/);
  const unattested = { ...SUCCESSOR, binding: BINDING };
  assert.match(conclude(approvedBy(["ada", "birch"], unattested), unattested), /both a program and evidence/);
});

test("only signatures and a new key follow the final transaction", () => {
  const [signature, release, removal] = [[SIGNATURES, ONLY, {}], [RELEASES, "study", {}], [HANDOVER, ONLY, null]];
  const isAccepted = (rows) => differencesOf(checkFrozenLedger, entryOf(rows), handedOver()) === "";
  assert.deepEqual([[signature], [removal], [release], [signature, release], []].map(isAccepted), [true, true, false, false, false]);
  assert.match(audit(entryOf([removal]), handedOver()), /other than a successor's offer/);
});

test("only the accepted successor continues the ledger, and makes the service strict", () => {
  const draft = new Draft(handedOver());
  checkNewKey(draft, NEW_IDENTITY, SUCCESSOR);
  assert.throws(() => checkNewKey(openService(), NEW_IDENTITY, SUCCESSOR), /does not continue/);
  assert.throws(() => checkNewKey(draft, NEW_IDENTITY, { ...SUCCESSOR, binding: BINDING }), /does not continue/);
  assert.ok(!isStrict(draft));
  recordNewKey(draft, NEW_IDENTITY, { origin: SUCCESSOR, evidence: null });
  assert.ok(isStrict(draft) && draft.has(SERVICE_OPTIONS, "members-only-governance") && !draft.has(HANDOVER, ONLY));
});

test("the recovery of a bound key needs a bound origin for this root, key and node", () => {
  const state = openService(BINDING);
  checkNewKey(state, NEW_IDENTITY, RECOVERED);
  for (const field of ["serviceKey", "node", "previousKey", "previousRoot"]) {
    assert.throws(() => checkNewKey(state, NEW_IDENTITY, { ...RECOVERED, [field]: "other" }), /does not continue/, field);
  }
  for (const origin of [undefined, { ...RECOVERED, binding: null }]) {
    assert.throws(() => checkNewKey(state, NEW_IDENTITY, origin), /the new key is not/);
  }
  assert.throws(() => checkNewKey(openService(), NEW_IDENTITY, RECOVERED), /does not continue/);
});

test("a recovering node enters the join policy only with a majority's approvals", () => {
  const state = commit(openService(BINDING), entryOf([[SERVICE_INFO, ONLY, { cert: SECOND.cert, recovery_count: 1 }]]));
  const draft = new Draft(state);
  const recorded = entryOf([CLAIM, [AWAITED_JOIN_POLICY, ONLY, [CLAIM, [MEMBERS_INFO, "cedar", "{}"]]]]);
  recordNewKey(draft, recorded, { origin: RECOVERED, evidence: null });
  assert.deepEqual([draft.writes.has(CLAIM[0]), draft.get(AWAITED_JOIN_POLICY, ONLY)], [false, JSON.stringify([CLAIM])]);
  state.apply(10, draft.writes);
  const approve = (member, rows, origin = RECOVERED) => approval(state, member, { origin, custody: null, rows });
  const admission = [CLAIM, [AWAITED_JOIN_POLICY, ONLY, null]];
  assert.match(audit(approve("ada", [], { ...RECOVERED, node: "other" }), state), /not for the key/);
  assert.match(audit(approve("ada", admission), state), /snp.measurements/);
  assert.equal(audit(approve("ada"), state), "");
  commit(state, approve("ada"));
  assert.equal(audit(approve("birch", admission), state), "");
  assert.match(audit(approve("birch"), state), /snp.measurements/);
});

test("a handover needs no confirmation, but does not replace the confirmation of a recovery", () => {
  const contract = [[ACCEPTED_CONTRACTS, "study", {}], [CONTRACT_TERMS, "study", { terms: { parties: ["ada"], limits: [{}] } }]];
  const recovery = [RECOVERIES, "1", { createTransactionId: "4.20" }];
  const handover = [RECOVERIES, "2", { createTransactionId: "6.100", handover: true }];
  const confirmed = (createTransactionId) => [RECOVERY_CONFIRMATIONS, "ada", { createTransactionId }];
  /** @type {[unknown[][], RegExp][]} */
  const cases = [
    [[], /^$/],
    [[recovery], /before member ada had signed/],
    [[recovery, confirmed("2.9")], /before member ada had signed/],
    [[recovery, confirmed("4.20")], /^$/],
    [[recovery, confirmed("6.100")], /^$/],
  ];
  for (const [rows, expected] of cases) {
    const state = commit(openService(), entryOf([...contract, handover, ...rows]));
    assert.match(differencesOf(checkConsent, entryOf([[RESULT_STEPS, "study", {}]]), state), expected);
  }
});

test("other transactions cannot write the records about service keys", () => {
  for (const table of [ORIGINS, KEY_APPROVALS, HANDOVER, AWAITED_JOIN_POLICY]) {
    assert.equal(differencesOf(checkCustody, entryOf([[table, "key", {}]]), openService()), `${table}: key: {}`);
  }
});
