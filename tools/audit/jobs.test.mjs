// @ts-nocheck
// Runs that a job's approval does not cover are reported, and other runs are listed.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";

import { Charges } from "./charges.mjs";
import { Jobs } from "./jobs.mjs";
import { reportTo } from "./report.fixture.mjs";
import { ONLY, State, binaryOf } from "./state.mjs";
import { ACCEPTED_USER_DOCUMENTS, CHARGES, CONTRACT_TERMS, FORMAT, QUESTIONS, RESULTS } from "./tables.mjs";

const ID = "trial.train.job-1";
const TERMS = { reviewers: ["ada", "birch"], needs: 2, recipients: [{ id: "cedar", idType: "member" }] };
const INPUTS = { patients: { owner: "ada", data: "patients" }, claims: { owner: "birch", data: "claims" } };
const ASKED = { state: "Asked", by: "cedar", analysis: ID, parameters: {}, time: "2027-01-01T00:00:00Z", job: true };
const BEGUN = { ...ASKED, state: "Begun", begun: "2027-01-07T23:59:59Z" };
const ANSWERED = { ...BEGUN, state: "Answered", room: { time: "2027-01-14T23:59:58Z" } };

function documentWith({ signedBy = ["ada", "birch"], ...fields } = {}) {
  const job = { inputs: INPUTS, runs: 1, results: TERMS, ...fields };
  const approvers = signedBy.map((approverId) => ({ approverId, approverIdType: "member" }));
  const finalVotes = signedBy.map((approverId) => ({ approverId, ballot: "accepted" }));
  return { contractId: "trial", data: { analysis: { language: "job_1", text: "pass", job } }, approvers, finalVotes, signedBy };
}

const accept = (fields) => [[ACCEPTED_USER_DOCUMENTS, ID, documentWith(fields)]];
const agree = (results, formerParties) => [[CONTRACT_TERMS, "trial", { terms: { parties: ["ada", "birch", "cedar"], results }, formerParties }]];
const run = (record, id = "r", ...others) => [[`${QUESTIONS}trial`, id, record], ...others];

function tablesOf(records) {
  const tables = new Map();
  for (const [table, key, record] of records) {
    tables.set(table, (tables.get(table) ?? new Map()).set(binaryOf(key), binaryOf(JSON.stringify(record))));
  }
  return tables;
}

// Checks the transactions in order, and returns the faults of the last one and the list of jobs.
function audit(...transactions) {
  const state = new State();
  const jobs = new Jobs();
  let faults = [];
  state.apply(1, tablesOf([[FORMAT, ONLY, 2], ...agree(TERMS)]));
  transactions.forEach((records, index) => {
    const entry = { view: 2, seqno: 2 + index, tables: tablesOf(records) };
    faults = [];
    jobs.check(entry, state, reportTo((...difference) => faults.push(difference.at(-1))));
    state.apply(entry.seqno, entry.tables);
  });
  return { fault: faults.join(), listed: jobs.summary(state), state };
}

const faultOf = (...transactions) => audit(...transactions).fault;

test("a job is listed with its approvals and runs", () => {
  const steps = [accept(), run(ASKED), run(BEGUN), run(ANSWERED, "r", [`${RESULTS}trial`, "r", { state: "Pending" }])];
  steps.forEach((_, index) => assert.equal(faultOf(...steps.slice(0, index + 1)), ""));
  const [{ digest, ...job }] = audit(...steps).listed;
  assert.match(digest, /^[0-9a-f]{64}$/);
  assert.deepEqual(job, {
    contract: "trial", id: ID, accepted: "2.2", inputs: INPUTS, signedBy: ["ada", "birch"], runsApproved: 1, runsStarted: 1,
    runs: [{ id: "r", by: "cedar", parameters: {}, state: "Answered", result: "Pending" }],
  });
});

test("from level 9, no job runs under a contract with a budget", () => {
  const budgeted = [[CONTRACT_TERMS, "trial", { terms: { results: TERMS, budgets: [{ name: "privacy" }] } }]];
  const level9 = [[FORMAT, ONLY, 9]];
  assert.equal(faultOf(budgeted, accept(), run(ASKED), run(BEGUN)), "");
  assert.match(faultOf(budgeted, accept(), level9, run(ASKED)), /has a budget/);
  assert.match(faultOf(budgeted, accept(), run(ASKED), level9, run(BEGUN)), /has a budget/);
  assert.equal(faultOf(accept(), level9, run(ASKED), run(BEGUN)), "");
});

test("each owner must have signed the job", () => {
  const unsigned = accept({ signedBy: ["ada", "cedar"] });
  assert.match(faultOf(unsigned), /birch owns an input, but has not signed/);
  assert.match(faultOf(unsigned, run(ASKED)), /has not signed/);
  assert.match(faultOf(unsigned, run(ASKED), run(BEGUN)), /has not signed/);
  assert.match(faultOf(accept({ inputs: {} })), /no inputs/);
});

test("only the approved number of runs can start, and a failure before the start does not count", () => {
  const waiting = [accept(), run(ASKED, "one"), run(ASKED, "two")];
  assert.match(faultOf(...waiting, run(BEGUN, "one"), run(BEGUN, "two")), /allows 1 runs, and 1 had been started/);
  assert.match(faultOf(accept(), run(ASKED), run(BEGUN), run(ASKED, "two")), /allows 1 runs/);
  const failed = { ...ASKED, state: "Failed", room: { time: ASKED.time } };
  assert.equal(faultOf(...waiting, run(failed, "one"), run(BEGUN, "two")), "");
  assert.equal(faultOf(accept({ runs: 2 }), ...waiting.slice(1), run(BEGUN, "one"), run(BEGUN, "two")), "");
});

test("every owner must review, and every reviewer must approve", () => {
  for (const [results, expected] of [
    [{ ...TERMS, reviewers: ["ada", "cedar"] }, /birch owns an input, but does not review/],
    [{ ...TERMS, needs: 1 }, /needs only 1 of 2/],
  ]) {
    assert.match(faultOf(agree(results), accept({ results })), expected);
    assert.match(faultOf(agree(results), accept({ results }), run(ASKED)), expected);
  }
});

test("a run requires the result terms that the owners signed", () => {
  const startUnder = (...terms) => faultOf(accept(), run(ASKED), agree(...terms), run(BEGUN));
  assert.match(startUnder({ ...TERMS, needs: 1 }), /differ in needs/);
  assert.match(startUnder({ ...TERMS, firstReviewers: ["ada"] }), /differ in firstReviewers/);
  assert.match(startUnder({ ...TERMS, recipients: [{ id: "cedar", idType: "user" }] }), /differ in recipients/);
  assert.match(startUnder(undefined), /differ in reviewers/);
  assert.equal(startUnder({ ...TERMS, reviewers: ["oak", "ada"] }, { birch: "oak" }), "");
});

test("a run expires after seven days, by uptime within one boot and otherwise by date", () => {
  const late = { ...BEGUN, begun: "2027-01-08T00:00:00Z" };
  assert.match(faultOf(accept(), run(ASKED), run(late)), /waited for seven days/);
  const startAt = (begun, uptime) => {
    const asked = { uptime: "ab 100" };
    return faultOf(accept(), run({ ...ASKED, ...asked }), run({ ...begun, ...asked }, "r", [CHARGES, "trial", { uptime }]));
  };
  assert.equal(startAt(late, "ab 604899"), "");
  assert.match(startAt(BEGUN, "ab 604900"), /waited for seven days/);
  assert.match(startAt(late, "cd 101"), /waited for seven days/);
  const answeredLate = { ...ANSWERED, room: { time: "2027-01-14T23:59:59Z" } };
  assert.match(faultOf(accept(), run(ASKED), run(BEGUN), run(answeredLate)), /started seven days earlier/);
});

test("exactly the questions about jobs are marked as runs", () => {
  assert.match(faultOf(accept(), run({ ...ASKED, job: undefined })), /not marked as a run/);
  assert.match(faultOf(run(ASKED)), /is not a job/);
  assert.equal(faultOf(run({ ...ASKED, job: undefined })), "");
});

test("a document from before format level 2 is not a job", () => {
  const { fault, listed } = audit([[FORMAT, ONLY, 1]], accept({ signedBy: [] }));
  assert.deepEqual([fault, listed], ["", []]);
});

test("a job's charge needs a question, and only the owners' approval", () => {
  const { state } = audit(accept());
  const digest = createHash("sha256").update(JSON.stringify(documentWith().data)).digest("hex");
  const chargeFault = (question) => {
    const faults = [];
    const tables = tablesOf([[CHARGES, "trial", { analysis: ID, digest, parameters: {}, amounts: {}, question }]]);
    new Charges().check({ tables }, state, reportTo((...difference) => faults.push(difference.at(-1))));
    return faults.join();
  };
  assert.equal(chargeFault("r"), "");
  assert.match(chargeFault(undefined), /without a question/);
});

test("a project needs format level 5, and its private outputs need the contract's permission until the answer", () => {
  const results = { ...TERMS, recipients: [{ id: "birch", idType: "member" }] };
  const fields = { results, environment: { digest: "ab" }, main: "train.py", privateOutputs: { model: { recipient: "birch" } } };
  const document = documentWith({ ...fields, files: { "lib.py": "" } });
  document.data.analysis.language = "job_2";
  const project = (isProject) => [[ACCEPTED_USER_DOCUMENTS, ID, { ...document, isProject }]];
  const allow = (changed) => [[CONTRACT_TERMS, "trial", { terms: { results: { ...results, ...changed }, privateOutputs: true } }]];
  const level = [[FORMAT, ONLY, 5]];
  assert.match(faultOf(project(true)), /format level 5/);
  assert.match(faultOf(level, accept(fields)), /needs the language job_2/);
  assert.match(faultOf(project(), level, allow(), run(ASKED)), /is not a job/);
  assert.match(faultOf(level, agree(results), project(true), run(ASKED)), /does not allow private outputs/);
  const started = [level, allow(), project(true), run(ASKED), run(BEGUN)];
  const { fault, listed } = audit(...started);
  assert.deepEqual([fault, listed[0].files, listed[0].privateOutputs], ["", ["train.py", "lib.py"], fields.privateOutputs]);
  assert.match(faultOf(...started, allow({ firstReviewers: ["birch"] }), run(ANSWERED)), /may not receive/);
  assert.equal(faultOf(...started, run({ ...BEGUN, state: "Cancelled", cancelled: ANSWERED.room })), "");
});

test("a Spark job needs format level 6, and the contract's permission until the answer", () => {
  const document = documentWith({ kind: "pyspark", workers: 2, environment: { digest: "ab" } });
  document.data.analysis.language = "job_3";
  const spark = (isProject) => [[ACCEPTED_USER_DOCUMENTS, ID, { ...document, isProject }]];
  const allow = [[FORMAT, ONLY, 6], [CONTRACT_TERMS, "trial", { terms: { results: TERMS, spark: true } }]];
  assert.match(faultOf([[FORMAT, ONLY, 5]], spark(true)), /format level 6/);
  assert.match(faultOf(allow, accept({ kind: "pyspark" })), /needs the language job_3/);
  assert.match(faultOf(spark(), allow, run(ASKED)), /is not a job/);
  const started = [allow, spark(true), run(ASKED), run(BEGUN)];
  const { fault, listed } = audit(...started);
  assert.deepEqual([fault, listed[0].workers], ["", 2]);
  assert.match(faultOf(...started, agree(TERMS), run(ANSWERED)), /does not allow Spark/);
});

test("a job's error output needs format level 7", () => {
  assert.match(faultOf([[FORMAT, ONLY, 6]], accept({ errors: "details" })), /format level 7/);
  assert.match(faultOf([[FORMAT, ONLY, 7]], accept({ errors: "rows" })), /summary or details/);
  const { fault, listed } = audit([[FORMAT, ONLY, 7]], accept({ errors: "details" }));
  assert.deepEqual([fault, listed[0].errors], ["", "details"]);
});
