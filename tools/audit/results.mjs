// @ts-nocheck
// Results of clean rooms: who may decide about them, and whether the reviewers have signed what is recorded.
//
// A contract can demand that results leave only after reviewers have approved them (terms.results). Each step of a result
// is recorded in one table, and the result after it in another. Here each step is repeated: by whom, in which state, with
// which signature.

import { isDeepStrictEqual } from "node:util";

import { memberInfo, termsRecord } from "./lookups.mjs";
import { requesterOf } from "./reading-order.mjs";
import { isSignedPayload } from "./signed-payloads.mjs";
import { RESULT_STEPS, RESULTS } from "./tables.mjs";
import { binaryOf, recordIn, recordsIn, textOf } from "./state.mjs";

const DECISIONS = { approved: "approve", rejected: "reject" };

// Checks the steps in a transaction, and that no result was changed without one.
export function checkResults(entry, state, report) {
  for (const [table, writes] of entry.tables) {
    if (table.startsWith(RESULTS)) {
      const step = recordIn(entry, RESULT_STEPS, table.slice(RESULTS.length));
      const other = [...writes.keys()].map(textOf).find((id) => id !== step?.resultId);
      if (other !== undefined) {
        report.difference(entry, `${table}[${other}]`, "a step that changes it", "none");
      }
    }
  }
  for (const [contract, step] of recordsIn(entry, RESULT_STEPS)) {
    const fault = faultOf(contract, step, entry, state);
    const result = `result ${step.resultId} of contract ${contract}`;
    report.fault(entry, result, "a step that its terms allow", fault);
  }
}

function faultOf(contract, step, entry, state) {
  const terms = termsRecord(state, contract)?.terms?.results;
  if (terms === undefined) {
    return "the contract has no terms about results";
  }
  const [table, id] = [RESULTS + binaryOf(contract), binaryOf(step.resultId ?? "")];
  const before = state.record(table, id);
  const after = recordIn(entry, table, id);
  const now = after ?? before;
  if (now === undefined || now.state !== step.state || now.commitment !== step.commitment) {
    return "the step names another state or commitment than the result";
  }
  if (step.step === "announced") {
    if (after?.requester !== requesterOf(state, contract, step.resultId ?? "")) {
      return "the result does not record its requester as its last reader";
    }
    const decisions = [...(before?.decisions ?? []), ...(after?.decisions ?? [])];
    const isNew = after?.state === "Pending" && decisions.length === 0;
    return isNew ? undefined : "a new result has decisions already";
  }
  if (step.step in DECISIONS) {
    return faultOfDecision({ contract, step, terms, before, after }, state);
  }
  return after === undefined && mayRead(step, terms, before) ? undefined : `${step.by?.id} could not read the result`;
}

function faultOfDecision({ contract, step, terms, before, after }, state) {
  const member = step.by?.idType === "member" ? step.by.id : undefined;
  const status = memberInfo(state, member ?? "")?.status;
  if (!terms.reviewers.includes(member) || status !== "Active" || before?.state !== "Pending" || after === undefined) {
    return `${step.by?.id} could not decide about the result`;
  }
  const decision = after.decisions.at(-1);
  const signed = {
    contractId: contract, resultId: step.resultId, commitment: before.commitment, decision: DECISIONS[step.step],
  };
  if (decision?.memberId !== member || !isSignedPayload(decision.request, { member, type: "result_decision", payload: signed }, state)) {
    return `the decision of member ${member} is forged: it is not signed by this member`;
  }
  const decisions = [...before.decisions, { ...decision, decision: signed.decision }];
  const expected = { ...before, state: stateOf(decisions, terms), decisions };
  return isDeepStrictEqual(expected, after) ? undefined : "the result differs in more than this decision";
}

// One rejection is final; approvals count once for each reviewer.
function stateOf(decisions, { reviewers, needs }) {
  if (decisions.some(({ decision }) => decision === "reject")) {
    return "Rejected";
  }
  const approvals = reviewers.filter((id) => decisions.some(({ memberId }) => memberId === id));
  return approvals.length >= needs ? "Approved" : "Pending";
}

// Reviewers fetch their shares, and those who may read the file get its key.
function mayRead({ step, by }, { reviewers, recipients, needs }, before) {
  const isReviewer = by?.idType === "member" && reviewers.includes(by.id);
  const isRecipient = recipients.some(({ id, idType }) => id === by?.id && idType === by?.idType);
  const others = (before?.decisions ?? []).filter(({ memberId }) => memberId !== by?.id).length;
  switch (before?.state) {
    case "Pending":
      return isReviewer && (step === "reviewed" || (step === "opened" && others + 1 >= needs));
    case "Approved":
      return step === "opened" && (isReviewer || isRecipient);
    default:
      return false;
  }
}
