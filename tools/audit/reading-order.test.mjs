// @ts-nocheck
// A result that lets its requester read first is reported, unless the terms or the format level are older.

import assert from "node:assert/strict";
import { test } from "node:test";

import { faultOfRequester } from "./reading-order.mjs";
import { reportTo } from "./report.fixture.mjs";
import { checkResults } from "./results.mjs";
import { ONLY, State, binaryOf } from "./state.mjs";
import { ACCEPTED_CONTRACTS, CONTRACT_TERMS, FORMAT, QUESTIONS, RESULT_STEPS, RESULTS } from "./tables.mjs";

const BOTH = ["ada", "birch"];

function tablesOf(records) {
  return new Map(records.map(([table, key, record]) => [table, new Map([[binaryOf(key), binaryOf(JSON.stringify(record))]])]));
}

const level = (number) => [[FORMAT, ONLY, number]];

function agree(firstReviewers, formerParties) {
  const results = { reviewers: BOTH, needs: 2, recipients: BOTH.map((id) => ({ id, idType: "member" })), firstReviewers };
  return [[ACCEPTED_CONTRACTS, "trial", {}], [CONTRACT_TERMS, "trial", { terms: { results }, formerParties }]];
}

function stateAfter(...transactions) {
  const state = new State();
  transactions.forEach((records, index) => state.apply(1 + index, tablesOf(records)));
  return state;
}

// What is wrong with announcing the result of a question from `by`, with `requester` as its last reader.
function faultOf(by, requester, ...transactions) {
  const state = stateAfter(...transactions, [[`${QUESTIONS}trial`, "q", { by }]]);
  const result = { state: "Pending", commitment: "11", decisions: [], requester };
  const step = { resultId: "q", step: "announced", state: "Pending", commitment: "11" };
  const faults = [];
  const entry = { tables: tablesOf([[`${RESULTS}trial`, "q", result], [RESULT_STEPS, "trial", step]]) };
  checkResults(entry, state, reportTo((...difference) => faults.push(difference.at(-1))));
  return faults.join();
}

test("from level 9, a result records the reviewer that requested it", () => {
  assert.equal(faultOf("birch", "birch", level(9), agree(BOTH)), "");
  assert.match(faultOf("birch", undefined, level(9), agree(BOTH)), /requester/);
  assert.match(faultOf("birch", "ada", level(9), agree(BOTH)), /requester/);
  assert.match(faultOf("former", undefined, level(9), agree(BOTH, { former: "birch" })), /requester/);
  assert.equal(faultOf("helio", undefined, level(9), agree(BOTH)), "");
  assert.equal(faultOf("birch", undefined, level(8), agree(BOTH)), "");
});

test("if nobody could go first, only older terms allow the request", () => {
  const older = [level(8), agree(["birch"]), level(9)];
  assert.equal(faultOfRequester(stateAfter(...older), "trial", "birch"), undefined);
  assert.equal(faultOf("birch", undefined, ...older), "");
  const newer = stateAfter(level(9), agree(["birch"]));
  assert.match(faultOfRequester(newer, "trial", "birch"), /could not read the result last/);
  assert.equal(faultOfRequester(newer, "trial", "ada"), undefined);
});
