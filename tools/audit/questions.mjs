// Questions to clean rooms: who has asked, what was charged for them, and that each has one answer.
//
// A question is recorded in a table of its contract. It is asked by a signed request, begun together with its charge, and
// answered together with a new result of the same id; or it fails before anything was charged. A job's run can also be
// cancelled by a signed request.

import { isDeepStrictEqual } from "node:util";

import { faultOfValues, membersWhoDecide } from "./charges.mjs";
import { hasProjects, jobOf, ownersOf } from "./jobs.mjs";
import { sha256Hex } from "./ledger.mjs";
import { acceptedDocument, memberInfo, termsRecord } from "./lookups.mjs";
import { faultOfRequester } from "./reading-order.mjs";
import { isSignedPayload } from "./signed-payloads.mjs";
import { binaryOf, jsonOf, recordIn, recordsIn, textOf } from "./state.mjs";
import { CHARGES, QUESTIONS, RESULTS } from "./tables.mjs";

// What the program names as the cause of a question that was not begun, and so not charged.
const CAUSES = [
  "AnalysisNotUnderstood", "BudgetNotCharged", "ConsentMissing", "DataMissing", "InputReplaced", "KeyDoesNotOpen",
  "TableNotAccepted",
];

// The steps of a question, each with the fields of its record that it may change. The rest stays as it was asked.
const STEPS = {
  "Asked Begun": ["state", "begun"],
  "Asked Failed": ["state", "failure", "room"],
  "Begun Answered": ["state", "room"],
  "Asked Cancelled": ["state", "cancelled"],
  "Begun Cancelled": ["state", "cancelled"],
};

// Checks the questions that a transaction has changed, and that charges for questions and answers to them belong to one.
export function checkQuestions(entry, state, report) {
  for (const [table, writes] of entry.tables) {
    const contract = table.startsWith(QUESTIONS) ? table.slice(QUESTIONS.length) : undefined;
    for (const [key, value] of contract === undefined ? [] : writes) {
      const fault = faultOfStep({ contract: textOf(contract), id: textOf(key) }, value, entry, state);
      const question = `question ${textOf(key)} of contract ${textOf(contract)}`;
      report.fault(entry, question, "a step that its analysis allows", fault);
    }
  }
  for (const [subject, fault] of [...chargesWithoutQuestion(entry), ...answersWithoutQuestion(entry, state)]) {
    report.difference(entry, subject, "one that belongs to a question", fault);
  }
}

function faultOfStep({ contract, id }, value, entry, state) {
  const before = state.record(QUESTIONS + binaryOf(contract), binaryOf(id));
  const after = jsonOf(value ?? undefined);
  if (after === undefined) {
    return "it was removed";
  }
  if (before === undefined) {
    return after.state === "Asked" ? faultOfAsking({ contract, id }, after, state) : `it began as ${after.state}`;
  }
  const step = `${before.state} ${after.state}`;
  const changing = STEPS[step];
  if (changing === undefined) {
    return `it went from ${before.state} to ${after.state}`;
  }
  const rest = (record) => Object.entries(record).filter(([name]) => !changing.includes(name));
  if (!isDeepStrictEqual(Object.fromEntries(rest(before)), Object.fromEntries(rest(after)))) {
    return "its record has changed in more than this step";
  }
  const charge = chargeOf(entry, contract, id);
  switch (step) {
    case "Asked Begun":
      if (charge === undefined) {
        return "it was begun without its charge";
      }
      return faultOfCharge(charge, after) ?? faultOfRequester(state, contract, after.by);
    case "Asked Failed":
      return CAUSES.includes(after.failure) && charge === undefined ? undefined : `it failed with ${after.failure}`;
    case "Asked Cancelled":
    case "Begun Cancelled":
      return faultOfCancellation({ contract, id }, after, state);
    default:
      return resultOf(entry, contract, id)?.state === "Pending" ? undefined : "it was answered without a result";
  }
}

// The asker has signed the analysis, as the parties have accepted it, with values that it allows.
function faultOfAsking({ contract, id }, question, state) {
  const { by, analysis, digest, parameters, request } = question;
  const document = acceptedDocument(state, analysis ?? "");
  const agreed = document?.contractId === contract ? document.data?.analysis : undefined;
  if (agreed === undefined) {
    return `${analysis} is no accepted analysis of the contract`;
  }
  if (sha256Hex(JSON.stringify(document.data)) !== digest) {
    return `another text than that of analysis ${analysis}`;
  }
  const fault = faultOfValues(agreed, question);
  if (fault !== undefined) {
    return fault;
  }
  const { terms, formerParties } = termsRecord(state, contract) ?? {};
  const now = (member) => formerParties?.[member] ?? member;
  const askers = (agreed.askers ?? terms?.parties ?? membersWhoDecide(state)).map(now);
  if (!askers.includes(by) || memberInfo(state, by)?.status !== "Active") {
    return `member ${by} may not ask`;
  }
  const asked = { contractId: contract, questionId: id, analysis, digest, parameters };
  const isSigned = isSignedPayload(request, { member: by, type: "result_question", payload: asked }, state);
  return isSigned ? faultOfRequester(state, contract, by) : `it is not signed by member ${by}`;
}

function faultOfCancellation({ contract, id }, run, state) {
  const job = jobOf(acceptedDocument(state, run.analysis));
  if (job === undefined || !hasProjects(state)) {
    return "it was cancelled, but is not a run, or the service did not support cancellation yet";
  }
  const { by, request } = run.cancelled ?? {};
  const { formerParties } = termsRecord(state, contract) ?? {};
  if (![run.by, ...ownersOf(job)].some((member) => (formerParties?.[member] ?? member) === by)) {
    return `member ${by} may not cancel it`;
  }
  const signed = { member: by, type: "run_cancellation", payload: { contractId: contract, questionId: id } };
  return isSignedPayload(request, signed, state) ? undefined : `its cancellation is not signed by member ${by}`;
}

function faultOfCharge(charge, question) {
  const named = ["analysis", "digest", "parameters"];
  const other = named.find((name) => !isDeepStrictEqual(charge[name], question[name]));
  return other === undefined ? undefined : `its charge names another ${other}`;
}

function chargeOf(entry, contract, id) {
  const charge = recordIn(entry, CHARGES, binaryOf(contract));
  return charge?.question === id ? charge : undefined;
}

function resultOf(entry, contract, id) {
  return recordIn(entry, RESULTS + binaryOf(contract), binaryOf(id));
}

function questionIn(entry, contract, id) {
  return recordIn(entry, QUESTIONS + binaryOf(contract), binaryOf(id));
}

function* chargesWithoutQuestion(entry) {
  for (const [contract, { question: id }] of recordsIn(entry, CHARGES)) {
    if (id !== undefined && questionIn(entry, contract, id)?.state !== "Begun") {
      yield [`charge for question ${id} of contract ${contract}`, "the question was not begun with it"];
    }
  }
}

// A result with the id of a question is its answer, which is announced once.
function* answersWithoutQuestion(entry, state) {
  for (const [table, writes] of entry.tables) {
    const contract = table.startsWith(RESULTS) ? table.slice(RESULTS.length) : undefined;
    for (const key of contract === undefined ? [] : writes.keys()) {
      const isNew = !state.has(table, key);
      const asked = state.record(QUESTIONS + contract, key);
      if (isNew && asked !== undefined && questionIn(entry, textOf(contract), textOf(key))?.state !== "Answered") {
        yield [`answer ${textOf(key)} of contract ${textOf(contract)}`, `the question was ${asked.state}`];
      }
    }
  }
}
