// From format level 7, the approvals of a successor also decide its nodes, the join policy and the retirement of anchors.

import assert from "node:assert/strict";
import { test } from "node:test";

import { tipOf } from "./custody-chain.mjs";
import { checkCustody, checkFirstCustody } from "./custody-writes.mjs";
import { compareWrites } from "./expected-writes.mjs";
import { concludeHandover } from "./handovers.mjs";
import { isServiceKeyStep } from "./service-key-steps.mjs";
import {
  BINDING, FIRST, NOW, SECOND, SUCCESSOR, commit, differencesOf, entryOf, entryWithEvents, serviceAt, signApproval,
} from "./service-keys.fixture.mjs";
import { Draft, ONLY, State, sortedJson } from "./state.mjs";
import {
  FORMAT, HANDOVER, HANDOVER_NODES, KEY_APPROVALS, NODES_CLAIMS, NODES_INFO, NODES_SNP_HOST_DATA, NODES_SNP_MEASUREMENTS, REHEARSALS,
  RENEWALS, RETIRED_ANCHORS, RETIREMENT_DUE,
} from "./tables.mjs";
import { Outside } from "./ungoverned-writes.mjs";

const { measurement, hostData } = BINDING.program;
const ALLOWED = '"AllowedToJoin"';
const NEXT = { ...SUCCESSOR, binding: { ...BINDING, program: { ...BINDING.program, measurement: "cd" } } };
const POLICY = [[NODES_SNP_MEASUREMENTS, measurement, ALLOWED], [NODES_SNP_HOST_DATA, hostData, '""']];
const NEW_POLICY = [[NODES_SNP_MEASUREMENTS, measurement, null], [NODES_SNP_MEASUREMENTS, "cd", ALLOWED]];
const NO_DRILL = [REHEARSALS, "birch", null];
const REQUEST = [RETIREMENT_DUE, ONLY, true];
const RETIREMENT = [[RETIRED_ANCHORS, FIRST.id, true], [RETIREMENT_DUE, ONLY, null]];

const bound = (rows = [], level = 7) => serviceAt(level, [...POLICY, ...rows], BINDING);
const header = (text) => ({ headers: { "cgs.upgrade": text } });
const terms = (nodes = [], retireAnchors = false) => header(JSON.stringify({ nodes, retireAnchors }));
const listed = (node) => [HANDOVER_NODES, node, SECOND.id];
const approval = (state, member, { origin = NEXT, custody = tipOf(state).head, rows = [], ...signing }) =>
  entryOf([[KEY_APPROVALS, `1.${member}`, signApproval(member, { origin, custody }, signing)], ...rows]);
const approve = (state, options) =>
  differencesOf((entry, _, report) => isServiceKeyStep({ entry, state, report }), approval(state, "ada", options), state);
const approved = (ada, birch, state = bound()) => commit(commit(state, approval(state, "ada", ada)), approval(state, "birch", birch));
const undecided = (rows, state) =>
  [(entry, _, report) => new Outside().check(entry, state, report), checkCustody]
    .map((check) => differencesOf(check, entryOf(rows), state)).join("");

/**
 * Audits a final transaction, apart from the successor's evidence.
 * @param {State} state
 * @param {unknown[][]} rows The writes besides the offer and the custody entry.
 * @param {object} origin
 * @returns {string} The differences.
 */
function conclude(state, rows = [], origin = NEXT) {
  const offer = sortedJson({ key: { origin, evidence: null }, url: "https://successor.example" });
  const entry = entryWithEvents(state, [[HANDOVER, ONLY, offer], ...rows], [{ kind: "handover", successor: SECOND.id }]);
  const draft = new Draft(state);
  concludeHandover(draft, entry, () => {});
  return differencesOf(compareWrites, entry, draft);
}

test("malformed terms are refused only by a bound service at level 7", () => {
  const endings = ["", ',"retireAnchors":1', ',"retireAnchors":true,"other":1', ',"retireAnchors":true,"nodes":[]'];
  for (const text of ["", "null", '{"nodes":[1],"retireAnchors":true}', ...endings.map((ending) => `{"nodes":[]${ending}}`)]) {
    assert.notEqual(approve(bound(), header(text)), "", text);
    assert.equal(approve(bound([], 6), header(text)), "");
    assert.equal(approve(serviceAt(7), header(text)), "");
  }
  assert.equal(conclude(commit(approved(header("{"), {}, bound([], 6)), entryOf([[FORMAT, ONLY, 7]]))), "");
});

test("with terms, the drills are counted at the final transaction, by the earliest approval", () => {
  assert.equal(approve(bound([NO_DRILL]), terms()), "");
  assert.match(approve(bound([NO_DRILL]), {}), /recovery drill/);
  assert.match(approve(bound([NO_DRILL], 6), terms()), /recovery drill/);
  assert.throws(() => conclude(approved(terms(), {}, bound([NO_DRILL])), NEW_POLICY), /recovery drill/);
  const late = { ...terms(), at: NOW + 400 * 86_400 + 1 };
  assert.equal(conclude(approved(late, terms()), NEW_POLICY), "");
  assert.throws(() => conclude(approved(late, late), NEW_POLICY), /recovery drill/);
});

test("an approval cannot undo later terms or a retirement", () => {
  const state = approved({ ...terms(["a", "b"], true), rows: [REQUEST] }, {});
  assert.match(approve(state, terms(["b", "a", "a"], true)), /already given/);
  assert.match(approve(state, { ...terms([], true), at: NOW - 1 }), /since approved/);
  assert.equal(approve(state, { ...terms([], true), at: NOW + 1 }), "");
  assert.match(approve(state, { ...terms(), at: NOW + 1, rows: [[RETIREMENT_DUE, ONLY, null]] }), /retirement_due/);
});

test("a request to retire the anchors is stored, and any later handover meets it", () => {
  assert.equal(approve(bound(), { ...terms([], true), rows: [REQUEST] }), "");
  assert.match(approve(bound(), terms([], true)), /retirement_due/);
  assert.match(approve(bound(), { ...terms(), rows: [REQUEST] }), /retirement_due/);
  const state = approved({}, {}, bound([REQUEST]));
  assert.equal(conclude(state, RETIREMENT), "");
  assert.match(conclude(state), /retired_anchors/);
});

test("a stored approval survives elections and nothing else", () => {
  const after = (kinds, state = approved({}, {})) => commit(state, entryWithEvents(state, [], kinds.map((kind) => ({ kind }))));
  assert.equal(conclude(after(["term", "term"])), "");
  assert.throws(() => conclude(after(["term", "restart", "term"])), /not every voting member/);
  assert.throws(() => conclude(after(["term"], approved({}, {}, bound([], 6)))), /not every voting member/);
  assert.throws(() => conclude(after(["term"], approved({ custody: `3.${"0".repeat(64)}` }, {}))), /not every voting member/);
  assert.match(approve(after(["term"], bound()), { custody: tipOf(bound()).head }), /another state of the custody chain/);
});

test("the final transaction writes exactly what the terms decide", () => {
  const state = approved(terms(["a", "b"]), terms(["b", "c"], true), bound([[HANDOVER_NODES, "earlier", FIRST.id], REQUEST]));
  const rows = [...NEW_POLICY, [HANDOVER_NODES, "earlier", null], listed("b"), ...RETIREMENT];
  assert.equal(conclude(state, rows), "");
  rows.forEach((_, index) => assert.notEqual(conclude(state, rows.toSpliced(index, 1)), ""));
  assert.match(conclude(state, [...rows, listed("a")]), /handover_nodes/);
  assert.equal(conclude(approved(terms(["a"]), {}), NEW_POLICY), "");
  assert.match(conclude(approved(terms(), terms()), [...NEW_POLICY, ...RETIREMENT]), /retired_anchors/);
  assert.match(conclude(approved({}, {}), NEW_POLICY), /measurements/);
  assert.equal(conclude(approved(terms(["a"], true), terms(["a"]), bound([], 6))), "");
});

test("a container enters the join policy with its host data alone", () => {
  const origin = { ...NEXT, binding: { ...BINDING, program: { kind: "container", hostData: "ef", minimumSvn: 1 } } };
  const rows = [...POLICY.map(([table, key]) => [table, key, null]), [NODES_SNP_HOST_DATA, "ef", '""']];
  assert.equal(conclude(approved({ origin }, { ...terms(), origin }), rows, origin), "");
});

test("a node that was approved with the current key joins once without a vote", () => {
  const [[cpuid, version]] = Object.entries(BINDING.minimumTcb);
  const claims = { platform: "snp", measurement, host_data: hostData, cpuid, tcb_version: version };
  const join = ({ level = 7, key = FIRST.id, changes = {}, status = "Trusted", rows = [[HANDOVER_NODES, "node", null]] }) => {
    const state = bound([["public:ccf.gov.nodes.snp.tcb_versions", cpuid, { hexstring: version }], [HANDOVER_NODES, "node", key]], level);
    return undecided([[NODES_INFO, "node", { status }], [NODES_CLAIMS, "node", { ...claims, ...changes }], ...rows], state);
  };
  assert.equal(join({}), "");
  const otherClaims = [{ platform: "virtual" }, { measurement: "cd" }].map((changes) => ({ changes }));
  for (const forged of [{ level: 6 }, { key: SECOND.id }, { key: null }, ...otherClaims]) {
    assert.match(join(forged), /nodes.info/);
  }
  assert.match(join({ rows: [] }), /handover_nodes/);
  assert.match(join({ status: "Pending" }), /handover_nodes/);
});

test("other transactions cannot write approved nodes, retirements or renewals", () => {
  for (const table of [HANDOVER_NODES, RETIRED_ANCHORS, RETIREMENT_DUE, RENEWALS]) {
    for (const rows of [[[table, "key", "forged"]], [[table, "key", null]]]) {
      [2, 6, 7].forEach((level) => assert.ok(undecided(rows, bound([[table, "key", "kept"]], level)).startsWith(table)));
      assert.ok(differencesOf(checkFirstCustody, entryOf(rows), new State()).startsWith(table));
    }
  }
});
