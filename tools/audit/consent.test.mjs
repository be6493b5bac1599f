// @ts-nocheck
// Releases that the parties of a contract had not allowed are named, and others are not.

import assert from "node:assert/strict";
import { test } from "node:test";

import { checkConsent, checkVotelessWithdrawals } from "./consent.mjs";
import { reportTo } from "./report.fixture.mjs";
import { ONLY, State, binaryOf } from "./state.mjs";
import {
  ACCEPTED_CONTRACTS, ACCEPTED_USER_DOCUMENTS, CHARGES, CONTRACT_TERMS, DEPARTURES, DOCUMENT_STATUS, EXECUTION_STATUS, FORMAT,
  MEMBERS_INFO, PROPOSALS, PROPOSALS_INFO, QUESTIONS, RECOVERIES, RECOVERY_CONFIRMATIONS, RELEASES, RESULT_STEPS, RESUME_WITNESSES,
  VOTELESS_WITHDRAWALS, WAITS,
} from "./tables.mjs";

const POLICY = "public:ccf.gov.policies.cleanroom-";
const DELEGATES = "public:policies.cleanroom-delegates-new";
const SECRET = { kind: "secret", item: "key", policy: "contract", time: "2027-01-01T00:00:00Z" };
const RUN = { analysis: "monthly", policy: "contract", time: SECRET.time };

// The contract `new` of `ada` and `birch` has replaced `old`, where `birch` was `oak`.
const AGREED = [
  [MEMBERS_INFO, "ada", { status: "Active" }],
  [MEMBERS_INFO, "birch", { status: "Active" }],
  [MEMBERS_INFO, "operator", { status: "Active", member_data: { isOperator: true } }],
  [ACCEPTED_CONTRACTS, "old", {}],
  [ACCEPTED_CONTRACTS, "new", {}],
  [`${POLICY}new`, "x-ms-sevsnpvm-hostdata", ["00"]],
  [`${POLICY}later`, "x-ms-sevsnpvm-hostdata", ["00"]],
  [CONTRACT_TERMS, "old", { terms: { parties: ["ada", "birch"] }, replacedBy: "new", formerParties: { oak: "birch" } }],
  [CONTRACT_TERMS, "new", { terms: { parties: ["ada", "birch"], replaces: "old", validUntil: "2028-01-01T00:00:00Z" } }],
];

/** @param {[string, string, object][]} records */
function tablesOf(records) {
  const tables = new Map();
  for (const [table, key, record] of records) {
    tables.set(table, (tables.get(table) ?? new Map()).set(binaryOf(key), binaryOf(JSON.stringify(record))));
  }
  return tables;
}

// What is wrong with a release after these changes, each in a transaction of its own from the tenth on.
function faultOf(changes, [table, contract, record] = [RELEASES, "new", SECRET]) {
  const state = new State();
  state.apply(1, tablesOf(AGREED));
  changes.forEach((change, at) => state.apply(10 + at, tablesOf([change])));
  const faults = [];
  const report = reportTo((...difference) => faults.push(difference.at(-1)));
  checkConsent({ tables: tablesOf([[table, contract, record]]) }, state, report);
  return faults.join();
}

const statuses = (...rows) => ({ serialized: JSON.stringify(rows) });
const withdrawn = (contract, ...rows) => [EXECUTION_STATUS, contract, statuses(...rows)];

test("an approved result can be opened after a replacement that keeps its parties and their consent", () => {
  const opened = (state) => [RESULT_STEPS, "old", { resultId: "r", step: "opened", state, time: SECRET.time }];
  const replacement = (parties) => [CONTRACT_TERMS, "new", { terms: { parties, replaces: "old" } }];
  assert.equal(faultOf([], opened("Approved")), "");
  assert.match(faultOf([], opened("Pending")), /had ended: new/);
  assert.match(faultOf([replacement(["ada"])], opened("Approved")), /lacks one of its parties/);
  assert.match(faultOf([withdrawn("new", ["birch", "disabled"])], opened("Approved")), /birch had withdrawn/);
  assert.equal(faultOf([withdrawn("old", ["ada", "disabled"]), withdrawn("new", ["ada", "enabled"])], opened("Approved")), "");
});

test("contracts release while they are in force", () => {
  assert.equal(faultOf([]), "");
  assert.match(faultOf([], [RELEASES, "other", SECRET]), /not accepted/);
  assert.match(faultOf([], [RELEASES, "old", SECRET]), /had ended: new/);
  assert.match(faultOf([], [CHARGES, "new", { time: "2028-01-01T00:00:00Z" }]), /had ended: 2028/);
  assert.match(faultOf([[MEMBERS_INFO, "ada", { status: "Accepted" }]]), /without the party ada/);
});

test("clean rooms have met a policy of the contract", () => {
  assert.match(faultOf([[ACCEPTED_CONTRACTS, "bare", {}]], [RELEASES, "bare", SECRET]), /no policy admitted/);
  const delegated = [RELEASES, "new", { ...SECRET, policy: "secrets/key" }];
  assert.match(faultOf([], delegated), /no policy admitted/);
  const delegate = { delegateType: "secrets", delegateId: "key", claims: { "x-ms-sevsnpvm-hostdata": ["11"] } };
  assert.equal(faultOf([[DELEGATES, "key", delegate]], delegated), "");
});

test("withdrawn consent goes on until it is given again", () => {
  assert.match(faultOf([withdrawn("new", ["ada", "disabled"])]), /ada had withdrawn/);
  assert.match(faultOf([withdrawn("old", ["oak", "disabled"])]), /birch had withdrawn/);
  assert.equal(faultOf([withdrawn("old", ["oak", "disabled"]), withdrawn("new", ["birch", "enabled"])]), "");
  assert.equal(faultOf([withdrawn("new", ["operator", "disabled"], ["ada", "enabled"])]), "");
  const logging = { ...SECRET, kind: "consent", item: "logging" };
  assert.equal(faultOf([withdrawn("new", ["ada", "disabled"])], [RELEASES, "new", logging]), "");
  const opened = [RESULT_STEPS, "new", { step: "opened", time: SECRET.time }];
  assert.equal(faultOf([], opened), "");
  assert.match(faultOf([withdrawn("new", ["ada", "disabled"])], opened), /ada had withdrawn/);
});

test("an analysis runs while its approvers allow it", () => {
  const stopped = (...row) => [[DOCUMENT_STATUS, "monthly_execution", statuses(row)]];
  assert.match(faultOf(stopped("birch", "disabled"), [CHARGES, "new", RUN]), /birch had stopped/);
  assert.equal(faultOf(stopped("birch", "enabled"), [CHARGES, "new", RUN]), "");
  assert.equal(faultOf(stopped("birch", "disabled", "user"), [CHARGES, "new", RUN]), "", "a user that is gone");
  assert.equal(faultOf(stopped("birch", "disabled")), "");
});

test("nothing of a member whom all others remove is released before it has confirmed the restart", () => {
  const removing = (id) => [
    [PROPOSALS, "p", { actions: [{ name: "remove_member", args: { member_id: id } }] }],
    [PROPOSALS_INFO, "p", { state: "Open" }],
    [WAITS, "p", { members: [id], since: 1, until: 2 }],
    [RESUME_WITNESSES, id, { counter: 1 }],
  ];
  const approvers = [{ approverId: "oak", approverIdType: "member" }, { approverId: "cedar", approverIdType: "member" }];
  const document = [ACCEPTED_USER_DOCUMENTS, "monthly", { contractId: "new", approvers }];
  const run = [CHARGES, "new", RUN];
  const secretOf = (owner) => [RELEASES, "new", { ...SECRET, item: `${owner}_key` }];
  assert.match(faultOf(removing("ada")), /before member ada had signed/);
  assert.equal(faultOf(removing("cedar")), "", "the contract of others goes on");
  assert.equal(faultOf(removing("cedar"), run), "", "so does an analysis of others");
  assert.match(faultOf([...removing("cedar"), document], run), /before member cedar had signed/);
  assert.match(faultOf(removing("cedar"), secretOf("cedar")), /before member cedar had signed/);
  assert.equal(faultOf(removing("cedar"), secretOf("cedars")), "");
  const confirmed = [RESUME_WITNESSES, "cedar", { counter: 1, request: "AA==" }];
  assert.equal(faultOf([...removing("cedar"), document, confirmed], run), "");
});

test("contracts with something to lose wait for their parties after a recovery", () => {
  const recovery = [RECOVERIES, "1", { createTransactionId: "4.11" }];
  const signed = (id) => [RECOVERY_CONFIRMATIONS, id, { createTransactionId: "4.11" }];
  const byMaker = [`${POLICY}new`, "x-ms-sevsnpvm-software-issuer", ["did:x509:x"]];
  assert.equal(faultOf([signed("ada"), recovery]), "");
  assert.match(faultOf([byMaker, recovery]), /before member ada had signed/);
  assert.match(faultOf([byMaker, recovery, signed("ada")]), /before member birch had signed/);
  assert.equal(faultOf([byMaker, recovery, signed("ada"), signed("birch")]), "");
  const limited = { terms: { parties: ["ada", "birch"], limits: [{ kind: "secret", most: 1 }] } };
  assert.match(faultOf([[CONTRACT_TERMS, "new", limited], recovery]), /before member ada had signed/);
  const later = [signed("ada"), recovery, [ACCEPTED_CONTRACTS, "later", {}], [CONTRACT_TERMS, "later", limited]];
  assert.equal(faultOf(later, [RELEASES, "later", SECRET]), "");
  const replacement = [CONTRACT_TERMS, "later", { terms: { ...limited.terms, replaces: "new" } }];
  const amendedAt = (level) => faultOf([[FORMAT, ONLY, level], ...later, replacement], [RELEASES, "later", SECRET]);
  assert.doesNotMatch(amendedAt(8), /had signed/);
  assert.match(amendedAt(9), /before member birch had signed/, "the replacement counts the releases that may be lost");
});

test("a run's result needs consent to its job, except for a rejection", () => {
  const run = [`${QUESTIONS}new`, "r", { analysis: "train", job: true }];
  const stopped = [DOCUMENT_STATUS, "train_execution", statuses(["birch", "disabled"])];
  const step = (name) => [RESULT_STEPS, "new", { resultId: "r", step: name, time: SECRET.time }];
  assert.equal(faultOf([run], step("opened")), "");
  assert.match(faultOf([run, stopped], step("opened")), /birch had stopped/);
  assert.equal(faultOf([run, stopped], step("rejected")), "");
});

test("a contract with a job from before a recovery waits for its parties", () => {
  const job = (contractId) => [ACCEPTED_USER_DOCUMENTS, "train", { contractId, data: { analysis: { language: "job_1", job: {} } } }];
  const recovery = [RECOVERIES, "1", { createTransactionId: "4.11" }];
  assert.match(faultOf([job("new"), recovery]), /before member ada had signed/);
  assert.equal(faultOf([job("old"), recovery]), "");
  assert.equal(faultOf([job("old"), recovery, job("new")]), "");
});

const LEVEL_3 = [FORMAT, ONLY, 3];
const departed = (id) => [DEPARTURES, id, {}];
const OPERATOR = { status: "Active", member_data: { isOperator: true } };
// A contract without listed parties, which continues after a departure.
const OF_ALL = [[ACCEPTED_CONTRACTS, "later", {}], [MEMBERS_INFO, "cedar", OPERATOR]];
const LATER = [RELEASES, "later", SECRET];

test("from level 3, a withdrawal outlasts its member's vote", () => {
  const left = [...OF_ALL, withdrawn("later", ["cedar", "disabled"]), departed("cedar")];
  assert.equal(faultOf(left, LATER), "");
  assert.match(faultOf([LEVEL_3, ...left], LATER), /cedar had withdrawn/);
  const voteless = [VOTELESS_WITHDRAWALS, '["later","cedar"]', {}];
  assert.equal(faultOf([LEVEL_3, ...left, voteless], LATER), "", "made after the departure");
  assert.match(faultOf([LEVEL_3, voteless, ...left], LATER), /cedar had withdrawn/);
});

test("a withdrawal from before level 3 counts if its member was removed or had voted", () => {
  const before = (id) => [...OF_ALL, withdrawn("later", [id, "disabled"]), LEVEL_3];
  assert.match(faultOf(before("elm"), LATER), /elm had withdrawn/);
  assert.equal(faultOf(before("cedar"), LATER), "");
  const voted = [ACCEPTED_CONTRACTS, "later", { finalVotes: { cedar: true } }];
  assert.match(faultOf([...before("cedar"), voted], LATER), /cedar had withdrawn/);
});

test("a contract that replaces another after a departure does not inherit that member's withdrawal", () => {
  const replacing = [[ACCEPTED_CONTRACTS, "later", {}], [CONTRACT_TERMS, "later", { terms: { replaces: "first" } }]];
  const earlier = [LEVEL_3, withdrawn("first", ["elm", "disabled"])];
  assert.equal(faultOf([...earlier, departed("elm"), ...replacing], LATER), "");
  assert.match(faultOf([...earlier, ...replacing, departed("elm")], LATER), /elm had withdrawn/);
});

test("a departed member's secrets and approvals are not used", () => {
  for (const kind of ["secret", "owner-token"]) {
    const release = [RELEASES, "new", { ...SECRET, kind, item: "elm_key" }];
    assert.equal(faultOf([LEVEL_3], release), "");
    assert.match(faultOf([LEVEL_3, departed("elm")], release), /after its owner had left/);
  }
  const document = [ACCEPTED_USER_DOCUMENTS, "monthly", { approvers: [{ approverId: "elm", approverIdType: "member" }] }];
  assert.match(faultOf([LEVEL_3, document, departed("elm")], [CHARGES, "new", RUN]), /approver elm had left/);
  assert.equal(faultOf([LEVEL_3, departed("elm"), document], [CHARGES, "new", RUN]), "");
});

test("only a member without a vote has its withdrawal marked as voteless", () => {
  const state = new State();
  state.apply(1, tablesOf([...AGREED, ...OF_ALL, LEVEL_3]));
  const isAccepted = (...records) => {
    let isRight = true;
    checkVotelessWithdrawals({ tables: tablesOf(records) }, state, reportTo(() => (isRight = false)));
    return isRight;
  };
  const marked = (id) => [VOTELESS_WITHDRAWALS, JSON.stringify(["later", id]), {}];
  assert.ok(isAccepted(withdrawn("later", ["cedar", "disabled"]), marked("cedar")));
  assert.ok(isAccepted(withdrawn("later", ["ada", "disabled"])));
  assert.ok(!isAccepted(withdrawn("later", ["cedar", "disabled"])));
  assert.ok(!isAccepted(withdrawn("later", ["ada", "disabled"]), marked("ada")));
  assert.ok(!isAccepted(marked("cedar")));
});
