// Tests for the rules of leases, cancellations and rejected jobs.

import assert from "node:assert/strict";
import { test } from "node:test";

import { POLICIES } from "./charges.mjs";
import { checkDocumentBallots } from "./document-ballots.mjs";
import { checkLeases } from "./leases.mjs";
import { sha256 } from "./ledger.mjs";
import { checkQuestions } from "./questions.mjs";
import { commit, differencesOf, entryOf, openService, signApproval } from "./service-keys.fixture.mjs";
import { ONLY } from "./state.mjs";
import {
  ACCEPTED_CONTRACTS, ACCEPTED_USER_DOCUMENTS, CHARGES, EXECUTION_STATUS, FORMAT, LEASES, QUESTIONS, USER_PROPOSALS, USER_PROPOSALS_INFO,
} from "./tables.mjs";

const at = (seconds) => ({ time: new Date(Date.UTC(2027, 0, 1, 0, 0, seconds)).toISOString(), policy: "contract" });
const run = (fields) => [`${QUESTIONS}c`, "r", { state: "Asked", by: "cedar", analysis: "j", job: true, ...fields }];
const lease = (step, fields) => [
  `${LEASES}c`, "r", { step, attempt: 1, holder: "one", hasBegun: false, executions: 0, excused: 0, room: at(0), ...fields },
];
const STARTED = run({ state: "Begun", begun: at(0).time });
const RUNNING = { hasBegun: true, executions: 1 };

function faultOf(before, written, check = checkLeases) {
  const job = { inputs: { rows: { owner: "ada" } }, limits: { seconds: 60 } };
  const contract = [
    [FORMAT, ONLY, 5],
    [ACCEPTED_CONTRACTS, "c", {}],
    [`${POLICIES}c`, "x-ms-sevsnpvm-hostdata", ["ab"]],
    [ACCEPTED_USER_DOCUMENTS, "j", { data: { analysis: { language: "job_1", job } } }],
  ];
  return differencesOf(check, entryOf(written), commit(openService(), entryOf([...contract, run(), ...before], 2)));
}

test("another runner can claim a run only after its lease has ended", () => {
  const takeOver = (seconds, fields) => [lease("claimed", { attempt: 2, holder: "two", room: at(seconds), ...fields })];
  assert.equal(faultOf([], [lease("claimed")]), "");
  assert.match(faultOf([lease("claimed")], takeOver(89)), /still held/);
  assert.equal(faultOf([lease("claimed")], takeOver(90)), "");
  assert.equal(faultOf([lease("claimed")], takeOver(1, { holder: "one" })), "");
  assert.equal(faultOf([lease("released")], takeOver(1)), "");
  assert.match(faultOf([lease("released"), STARTED], takeOver(659, { executions: 1 })), /without a lease/);
  assert.equal(faultOf([lease("released"), STARTED], takeOver(660, { executions: 1 })), "");
  assert.match(faultOf([lease("claimed")], [STARTED, [CHARGES, "c", at(1)]]), /without its lease/);
});

test("a renewal needs the lease, an open run, consent and format level 5", () => {
  const renewAfter = (...rows) => faultOf([lease("claimed"), ...rows], [lease("renewed")]);
  assert.equal(renewAfter(), "");
  assert.match(renewAfter(lease("claimed", { attempt: 2 })), /more than this step/);
  assert.match(renewAfter(lease("released")), /no runner held/);
  assert.match(renewAfter(run({ state: "Cancelled" })), /no open run/);
  assert.match(renewAfter([EXECUTION_STATUS, "c", { list: '[["ada","disabled"]]' }]), /withdrawn/);
  assert.match(renewAfter([FORMAT, ONLY, 4]), /did not support/);
});

test("executions are counted and limited", () => {
  assert.equal(faultOf([lease("claimed", { code: "SpaceMissing" })], [STARTED, lease("begun", RUNNING)]), "");
  assert.match(faultOf([lease("claimed")], [lease("begun", RUNNING)]), /did not start together/);
  const sixth = (excused) =>
    faultOf([STARTED, lease("claimed", { executions: 5, excused })], [lease("begun", { ...RUNNING, executions: 6, excused })]);
  assert.match(sixth(0), /too often/);
  assert.equal(sixth(1), "");
  const excuse = (excused) =>
    faultOf([STARTED, lease("begun", { ...RUNNING, excused })], [lease("released", { ...RUNNING, excused: excused + 1 })]);
  assert.equal(excuse(4), "");
  assert.match(excuse(5), /more than this step/);
});

test("a cancellation is signed by the asker or an owner, and is final", () => {
  const cancel = (by, questionId = "r", asked = {}) => {
    const request = signApproval(by, { contractId: "c", questionId }, { type: "run_cancellation" });
    return faultOf([run(asked)], [run({ ...asked, state: "Cancelled", cancelled: { by, request } })], checkQuestions);
  };
  assert.equal(cancel("ada"), "");
  assert.equal(cancel("birch", "r", { by: "birch", state: "Begun" }), "");
  assert.match(cancel("birch"), /may not cancel/);
  assert.match(cancel("ada", "other"), /not signed/);
  assert.match(faultOf([run({ state: "Cancelled" })], [STARTED], checkQuestions), /from Cancelled to Begun/);
});

test("the reason for a rejection is signed", () => {
  const proposal = [USER_PROPOSALS, "p", { actions: [{ args: { documentId: "j", document: { contractId: "c", data: 1 } } }] }];
  const choice = { ballot: "rejected", reason: "It prints rows." };
  const payload = { contractId: "c", documentId: "j", proposalId: "p", digest: sha256("1").toString("hex"), ...choice };
  const request = signApproval("ada", payload, { type: "document_ballot" });
  const check = (entry, state, report) => checkDocumentBallots(entry, state, { ...report, documentBallots: {} });
  const reject = (fields) => {
    const ballots = [{ approverId: "ada", approverIdType: "member", request, ...choice, ...fields }];
    return faultOf([proposal], [[USER_PROPOSALS_INFO, "p", { ballots }]], check);
  };
  assert.equal(reject(), "");
  assert.match(reject({ reason: "Other words." }), /did not sign/);
  assert.match(reject({ request: undefined }), /another reason/);
});
