// @ts-nocheck
// Answers without a charge, charges without a question and second answers are named.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";

import { Charges } from "./charges.mjs";
import { checkQuestions } from "./questions.mjs";
import { reportTo } from "./report.fixture.mjs";
import { ONLY, State, binaryOf } from "./state.mjs";
import { ACCEPTED_USER_DOCUMENTS, BUDGETS, CHARGES, CONTRACT_TERMS, FORMAT, QUESTIONS, RESULTS } from "./tables.mjs";

const ASKED = { state: "Asked", by: "birch", analysis: "stays", digest: "00", parameters: { youngest: 60 }, request: "", time: "2027-01-01T00:00:00Z" };
const BEGUN = { ...ASKED, state: "Begun", begun: "2027-01-01T00:00:02Z" };
const ANSWERED = { ...BEGUN, state: "Answered" };
const CHARGE = { question: "q", analysis: "stays", digest: "00", parameters: { youngest: 60 }, amounts: { privacy: 500 } };
const ANSWER = { state: "Pending", commitment: "11", decisions: [] };

/** @param {[string, string, object][]} records */
function tablesOf(records) {
  const tables = new Map();
  for (const [table, key, record] of records) {
    tables.set(table, (tables.get(table) ?? new Map()).set(binaryOf(key), binaryOf(JSON.stringify(record))));
  }
  return tables;
}

/**
 * What is wrong with a transaction after a question has reached a state.
 * @param {object | undefined} question
 * @param {[string, string, object][]} records
 */
function faultsOf(question, ...records) {
  const state = new State();
  state.apply(1, tablesOf(question === undefined ? [] : [[`${QUESTIONS}trial`, "q", question]]));
  const faults = [];
  checkQuestions({ tables: tablesOf(records) }, state, reportTo((...difference) => faults.push(difference.at(-1))));
  return faults.join();
}

const question = (record) => [`${QUESTIONS}trial`, "q", record];
const charge = (record) => [CHARGES, "trial", record];
const answer = (record) => [`${RESULTS}trial`, "q", record];

test("a question is begun with its charge", () => {
  assert.equal(faultsOf(ASKED, question(BEGUN), charge(CHARGE)), "");
  assert.match(faultsOf(ASKED, question(BEGUN)), /without its charge/);
  assert.match(faultsOf(ASKED, question(BEGUN), charge({ ...CHARGE, parameters: { youngest: 40 } })), /another parameters/);
  assert.match(faultsOf(BEGUN, charge(CHARGE)), /not begun with it/);
  assert.match(faultsOf(ASKED, question({ ...BEGUN, by: "ada" }), charge(CHARGE)), /more than this step/);
});

test("a question has one answer, and none for nothing", () => {
  assert.equal(faultsOf(BEGUN, question(ANSWERED), answer(ANSWER)), "");
  assert.match(faultsOf(ASKED, question(ANSWERED), answer(ANSWER)), /from Asked to Answered/);
  assert.match(faultsOf(ASKED, answer(ANSWER)), /the question was Asked/);
  assert.match(faultsOf(BEGUN, question(ANSWERED)), /without a result/);
  assert.match(faultsOf(ANSWERED, question(ANSWERED), answer(ANSWER)), /from Answered to Answered/);
});

test("what fails for free is named, and nothing was charged", () => {
  const failed = { ...ASKED, state: "Failed", failure: "DataMissing" };
  assert.equal(faultsOf(ASKED, question(failed)), "");
  assert.match(faultsOf(ASKED, question({ ...failed, failure: "17 rows" })), /failed with 17 rows/);
  assert.match(faultsOf(BEGUN, question(failed)), /from Begun to Failed/);
});

test("nobody asks without an accepted analysis", () => {
  assert.match(faultsOf(undefined, question(ASKED)), /no accepted analysis/);
  assert.match(faultsOf(undefined, question(BEGUN)), /began as Begun/);
});

test("an analysis that names its askers runs for a question only, and until its end", () => {
  const data = { analysis: { language: "sql", text: "SELECT 1", askers: ["birch"], until: "2027-06-30T00:00:00Z" } };
  const votes = { approvers: [{ approverId: "birch", approverIdType: "member" }], finalVotes: [{ approverId: "birch", ballot: "accepted" }] };
  const state = new State();
  state.apply(1, tablesOf([
    [CONTRACT_TERMS, "trial", { terms: { parties: ["birch"] } }],
    [ACCEPTED_USER_DOCUMENTS, "stays", { contractId: "trial", data, ...votes }],
  ]));
  const digest = createHash("sha256").update(JSON.stringify(data)).digest("hex");
  const run = { ...CHARGE, digest, parameters: {}, amounts: {}, time: "2027-06-29T23:59:59Z" };
  const faultOf = (record) => {
    const faults = [];
    new Charges().check({ tables: tablesOf([charge(record)]) }, state, reportTo((...difference) => faults.push(difference.at(-1))));
    return faults.join();
  };
  assert.equal(faultOf(run), "");
  assert.match(faultOf({ ...run, question: undefined }), /without a question/);
  assert.match(faultOf({ ...run, time: "2027-06-30T00:00:00Z" }), /had ended/);
});

test("each language charges its own unit, and a budget keeps its unit", () => {
  const faultOf = (language, unit, previousUnit, level = 2) => {
    const data = { analysis: { language, text: "people", amounts: { privacy: 500 } } };
    const votes = { approvers: [{ approverId: "birch", approverIdType: "member" }], finalVotes: [{ approverId: "birch", ballot: "accepted" }] };
    const termsOf = (unit) => ({ parties: ["birch"], budgets: [{ name: "privacy", most: 500, unit }] });
    const state = new State();
    state.apply(1, tablesOf([
      [FORMAT, ONLY, level],
      [CONTRACT_TERMS, "first", { terms: termsOf(previousUnit) }],
      [CONTRACT_TERMS, "second", { terms: { replaces: "first" } }],
      [CONTRACT_TERMS, "trial", { terms: { ...termsOf(unit), replaces: "second" } }],
      [ACCEPTED_USER_DOCUMENTS, "stays", { contractId: "trial", data, ...votes }],
    ]));
    const digest = createHash("sha256").update(JSON.stringify(data)).digest("hex");
    const run = charge({ ...CHARGE, digest, parameters: {}, left: { privacy: 0 } });
    const total = [BUDGETS, '\0\0\0\x05trial["budget","privacy"]', { spent: 500 }];
    const faults = [];
    new Charges().check({ tables: tablesOf([run, total]) }, state, reportTo((...difference) => faults.push(difference.at(-1))));
    return faults.join();
  };
  assert.equal(faultOf("people_2", "rho", "rho") + faultOf("people_1") + faultOf("sql", "rho", "rho"), "");
  assert.match(faultOf("people_1", "rho", "rho"), /people_1 cannot charge the unit/);
  assert.match(faultOf("people_2"), /people_2 cannot charge the unit/);
  assert.equal(faultOf("people_3") + faultOf("people_3", "rho", "rho", 5), "");
  assert.match(faultOf("people_3", undefined, undefined, 5), /people_3 cannot charge the unit/);
  assert.match(faultOf("people_2", "rho"), /has another unit/);
  assert.equal(faultOf("people_3", "rho", undefined, 9), "");
  assert.match(faultOf("sql", undefined, "rho", 9), /has another unit/);
  assert.match(faultOf("people_1", undefined, undefined, 9), /can no longer run/);
  assert.match(faultOf("people_2", "rho", "rho", 9), /can no longer run/);
});

test("a budget that moves to rho counts the spent epsilon", () => {
  for (const [epsilon, rho] of [[1000, "0.500"], [8000, "8.000"]]) {
    const state = new State();
    state.apply(1, tablesOf([
      [CONTRACT_TERMS, "trial", { terms: { budgets: [{ name: "privacy", most: epsilon }] } }],
      [CONTRACT_TERMS, "next", { terms: { replaces: "trial", budgets: [{ name: "privacy", most: 9000, unit: "rho" }] } }],
    ]));
    const total = [BUDGETS, '\0\0\0\x05trial["budget","privacy"]', { spent: epsilon }];
    const tables = tablesOf([charge({ amounts: { privacy: epsilon }, left: { privacy: 0 } }), total]);
    const charges = new Charges();
    charges.check({ tables }, state, reportTo(assert.fail));
    assert.equal(charges.budgets(state).find(({ contract }) => contract === "next").spent, rho);
  }
});
