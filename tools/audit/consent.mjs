// Whether the parties of a contract allowed what clean rooms were given, and what was done with results: the contract was in force,
// nobody had withdrawn the consent to its execution or to the analysis, and after a recovery of the service all had signed the
// recovered state first. So had, after a restart, each voter (below format level 7, each member whom all others are removing), if
// the contract, the analysis or the secret is also its own. Clean rooms had also met a policy, and no departure had ended a consent
// (departures.mjs).

import { firstMissedEvents, isUnconfirmed } from "./absences.mjs";
import { POLICIES, lineageOf, membersWhoDecide } from "./charges.mjs";
import { hasContinuityLevel } from "./continuity.mjs";
import { hasCustodyLevel } from "./custody-chain.mjs";
import { departedApprover, hasRemovedOwner, predatesDepartures, votelessKey, withdrawalCounts } from "./departures.mjs";
import { compareWrites } from "./expected-writes.mjs";
import { jobOf } from "./jobs.mjs";
import { formatLevel, memberInfo } from "./lookups.mjs";
import { awaited as unconfirmedVoters, decides, expectedVoters, hasVote } from "./resumes.mjs";
import {
  ACCEPTED_CONTRACTS, ACCEPTED_USER_DOCUMENTS, CHARGES, CONTRACT_TERMS, DOCUMENT_STATUS, EXECUTION_STATUS, MEMBERS_INFO,
  NEXT_POLICIES, QUESTIONS, RECOVERIES, RECOVERY_CONFIRMATIONS, RELEASES, RESULT_STEPS, RESUME_WITNESSES, USERS_CERTS,
  USER_IDENTITIES, VOTELESS_WITHDRAWALS,
} from "./tables.mjs";
import { policyOf } from "./software.mjs";
import { binaryOf, jsonOf, textOf, writesTo } from "./state.mjs";
import { leavingMembers } from "./waits.mjs";

// Claims that admit software by the signature of its maker.
const MAKER = /software-issuer$/;
// The start of the subject in a trusted host's ID token.
const TRUSTED_HOST = "urn:cgs:trusted-host:subject:";

export function checkConsent(entry, state, report) {
  for (const table of [RELEASES, CHARGES, RESULT_STEPS]) {
    const what = table === RESULT_STEPS ? "step of a result" : "release";
    for (const [contract, value] of writesTo(entry, table)) {
      const record = jsonOf(value ?? undefined) ?? {};
      // A clean room that announces a result has a release record, too.
      const isAdmitted = table === RESULT_STEPS || policyOf(record, textOf(contract), state).length > 0;
      const subject = table === RESULT_STEPS ? withJob(contract, record, state) : record;
      const check = table === RESULT_STEPS && opensApproved(record) ? faultOfOpening : faultOf;
      const refusal = needsConsent(record) ? check(contract, subject, state) : faultOfAbsentParty(contract, state);
      const fault = refusal ?? (isAdmitted ? undefined : "one to a clean room that no policy admitted");
      report.fault(entry, `${what} of contract ${textOf(contract)}`, "one that its parties allowed", fault);
    }
  }
}

// A runner that claims, renews or starts a run needs the same consent and admission as the run's charge.
export function faultOfRunner(contract, analysis, room, state) {
  const isAdmitted = policyOf(room, textOf(contract), state).length > 0;
  return faultOf(contract, { ...room, analysis }, state) ?? (isAdmitted ? undefined : "one by a runner that no policy admitted");
}

// Every step of a run's result, except a rejection, also needs consent to the job.
function withJob(contract, step, state) {
  const { job, analysis } = recordOf(QUESTIONS + contract, binaryOf(step.resultId ?? ""), state);
  return job === true && step.step !== "rejected" ? { ...step, analysis } : step;
}

// Clean rooms are also told whether they may log, and whether documents may be used, which depend on other records.
function needsConsent({ kind, item }) {
  return kind !== "document-consent" && (kind !== "consent" || item === "execution");
}

/**
 * An absent party's contract may be out of date, so the service refuses even the requests that need no consent.
 * @param {string} contract
 * @param {import("./state.mjs").View} state
 * @returns {string | undefined}
 */
function faultOfAbsentParty(contract, state) {
  if (!hasContinuityLevel(state) || expectedVoters(state).length === 0 || !state.has(ACCEPTED_CONTRACTS, contract)) {
    return undefined;
  }
  const { parties } = recordOf(CONTRACT_TERMS, contract, state).terms ?? {};
  const absent = absentSinceRestart(state).find((id) => parties?.includes(id) ?? true);
  return absent === undefined ? undefined : `one before member ${absent} had signed the state of the service`;
}

const opensApproved = ({ step, state }) => step === "opened" && state === "Approved";

// An approved result outlives its contract's replacement if every later contract keeps its parties. Their consent is then the one
// that they give to the latest contract.
function faultOfOpening(contract, step, state) {
  const partiesOf = (id) => recordOf(CONTRACT_TERMS, id, state).terms?.parties ?? undefined;
  const successorOf = (id) => recordOf(CONTRACT_TERMS, id, state).replacedBy;
  const visited = new Set([contract]);
  let latest = contract;
  while (successorOf(latest) !== undefined && !visited.has(binaryOf(successorOf(latest)))) {
    latest = binaryOf(successorOf(latest));
    visited.add(latest);
    const parties = partiesOf(latest);
    if (parties !== undefined && !partiesOf(contract)?.every((party) => parties.includes(party))) {
      return `one after the contract had ended: ${textOf(latest)} lacks one of its parties`;
    }
  }
  if (latest === contract) {
    return faultOf(contract, step, state);
  }
  const wholeContract = { analysis: undefined, item: undefined, kind: undefined, subject: undefined, time: step.time };
  return faultOf(contract, step, state, { isRetained: true }) ?? faultOf(latest, wholeContract, state);
}

function faultOf(contract, { analysis, item, kind, subject, time }, state, { isRetained = false } = {}) {
  if (!state.has(ACCEPTED_CONTRACTS, contract)) {
    return "one of a contract that was not accepted";
  }
  const { terms, replacedBy, formerParties } = recordOf(CONTRACT_TERMS, contract, state);
  const { parties, validUntil } = terms ?? {};
  const end = (isRetained ? undefined : replacedBy) ?? (time < validUntil ? undefined : validUntil) ?? undefined;
  if (end !== undefined) {
    return `one after the contract had ended: ${end}`;
  }
  const missing = parties?.find((id) => !decides(memberInfo(state, id)));
  if (missing !== undefined) {
    return `one without the party ${missing}`;
  }
  const isParty = (id) => parties?.includes(id) ?? true;
  const approvers = analysis === undefined ? [] : membersWhoApprove(analysis, formerParties, state);
  const isSecret = ["secret", "owner-token"].includes(kind);
  const isOwner = (id) => isSecret && item.startsWith(`${id}_`);
  const hasPart = (id) => isParty(id) || approvers.includes(id) || isOwner(id);
  const absent = absentSinceRestart(state).find(hasPart) ?? (kind === "token" ? absentForToken(contract, subject, state) : undefined);
  const awaited = absent ?? awaitedSinceRecovery(contract, terms ?? {}, state)[0];
  if (awaited !== undefined) {
    return `one before member ${awaited} had signed the state of the service`;
  }
  const [against] = isRetained ? [] : whoWithdrew(textOf(contract), state);
  if (against !== undefined) {
    return `one after member ${against} had withdrawn its consent`;
  }
  if (isSecret && hasRemovedOwner(item, state)) {
    return `a release of secret ${item} after its owner had left`;
  }
  const departed = analysis === undefined ? undefined : departedApprover(analysis, approvers, state);
  if (departed !== undefined) {
    return `a run of analysis ${analysis} after its approver ${departed} had left or lost its vote`;
  }
  const statuses = analysis === undefined ? [] : statusesAt(DOCUMENT_STATUS, `${analysis}_execution`, state);
  const counts = (row) => isRegistered(row, state) || (row[2] !== "user" && predatesDepartures(analysis, state));
  const stopped = whoDisabled(follow(statuses, formerParties)).find(counts);
  return stopped === undefined ? undefined : `a run of analysis ${analysis}, which ${stopped[0]} had stopped`;
}

const recordOf = (table, key, state) => state.record(table, key) ?? {};

// The members who were asked about an analysis, under their present ids.
function membersWhoApprove(analysis, formerParties, state) {
  const { approvers = [] } = recordOf(ACCEPTED_USER_DOCUMENTS, binaryOf(analysis), state);
  const members = approvers.filter(({ approverIdType }) => approverIdType === "member");
  return members.map(({ approverId }) => formerParties?.[approverId] ?? approverId);
}

/**
 * @param {import("./state.mjs").View} state
 * @returns {string[]} The members whose data is withheld even if the service has resumed.
 */
function absentSinceRestart(state) {
  return hasContinuityLevel(state) ? unconfirmedVoters(state).map(textOf) : leavingMembers(state).filter((id) => isAwaited(id, state));
}

/**
 * On an old ledger, the others could have reused an ID that an absent member's own services trust. A contract that was accepted in
 * its absence therefore gets no ID token, and other contracts get tokens only for their own IDs.
 * @param {string} contract
 * @param {string | undefined} subject
 * @param {import("./state.mjs").View} state
 * @returns {string | undefined} A member whose absence forbids the token.
 */
function absentForToken(contract, subject, state) {
  if (!hasContinuityLevel(state)) {
    return undefined;
  }
  const isOwn = (id) => [id, TRUSTED_HOST + binaryOf(id).replace(/[^\w.-]/g, percentEncoded)].includes(subject);
  const isForeign = subject !== undefined && !lineageOf(textOf(contract), state).some(isOwn);
  const voters = absentSinceRestart(state);
  const isAbsent = (id) => voters.includes(id) || (isUnconfirmed(state, binaryOf(id)) && memberInfo(state, id) !== undefined);
  const accepted = state.written(ACCEPTED_CONTRACTS, contract);
  return [...firstMissedEvents(state)].find(([id, first]) => isAbsent(id) && (isForeign || accepted > first))?.[0];
}

const percentEncoded = (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`;

// Whether a member has not confirmed the last restart.
function isAwaited(id, state) {
  const row = state.record(RESUME_WITNESSES, binaryOf(id));
  return row !== undefined && row.request === undefined;
}

// ---- Withdrawn consent ----

// What members and users have set, as rows of id, status and `user` for those.
export function statusesAt(table, key, state) {
  return rowsOf(recordOf(table, binaryOf(key), state));
}

export function rowsOf(record) {
  const [list] = Object.values(record);
  return JSON.parse(list ?? "[]");
}

// A withdrawal is marked as made without a vote only by a change of that member's consent, and only if no withdrawal of the
// member counts yet. Any other change of that member's consent removes the mark.
export function checkVotelessWithdrawals(entry, state, report) {
  const recorded = entry.tables.get(VOTELESS_WITHDRAWALS) ?? new Map();
  const expected = new Map();
  for (const [key, value] of hasCustodyLevel(state) ? (entry.tables.get(EXECUTION_STATUS) ?? []) : []) {
    const contract = textOf(key);
    const before = statusesAt(EXECUTION_STATUS, contract, state);
    for (const [member, status] of rowsOf(jsonOf(value ?? undefined) ?? {})) {
      const mark = votelessKey(contract, member);
      // A member that repeats its status changes no row, but can still change its mark.
      if (before.some((row) => row[0] === member && row[1] === status) && !recorded.has(mark)) {
        continue;
      }
      if (status === "disabled" && !hasVote(memberInfo(state, member)) && !whoWithdrew(contract, state).includes(member)) {
        expected.set(mark, "{}");
      } else if (state.has(VOTELESS_WITHDRAWALS, mark)) {
        expected.set(mark, null);
      }
    }
  }
  compareWrites(entry, { writes: new Map([[VOTELESS_WITHDRAWALS, expected]]) }, report, [VOTELESS_WITHDRAWALS]);
}

// The members whose withdrawals stop a contract.
export function whoWithdrew(contract, state) {
  const { parties } = recordOf(CONTRACT_TERMS, binaryOf(contract), state).terms ?? {};
  const counts = ([member, , , recordedUnder]) => withdrawalCounts({ member, contract, recordedUnder, parties }, state);
  return whoDisabled(statusesOf(contract, state)).filter(counts).map(([member]) => member);
}

// It goes on under the contract that replaces another one, and under the new id of a party, unless it is set there anew. Each row
// ends with the contract under which it is recorded.
function statusesOf(contract, state) {
  const [own, ...replaced] = lineageOf(contract, state).map((id) => ({
    rows: statusesAt(EXECUTION_STATUS, id, state).map(([who, status, kind]) => [who, status, kind, id]),
    formerParties: recordOf(CONTRACT_TERMS, binaryOf(id), state).formerParties,
  }));
  const rows = replaced.reduce((known, one) => withEarlier(known, follow(one.rows, one.formerParties)), own.rows);
  return follow(rows, own.formerParties);
}

function follow(rows, formerParties = {}) {
  const hasMoved = ([id, , kind]) => kind !== "user" && Object.hasOwn(formerParties, id);
  const moved = rows.filter(hasMoved).map(([id, ...rest]) => [formerParties[id], ...rest]);
  return withEarlier(rows.filter((row) => !hasMoved(row)), moved);
}

function withEarlier(rows, earlier) {
  const isSet = ([id, , kind]) => rows.some((row) => row[0] === id && (row[2] === "user") === (kind === "user"));
  return [...rows, ...earlier.filter((row) => !isSet(row))];
}

const whoDisabled = (rows) => rows.filter(([, status]) => status === "disabled");

function isRegistered([id, , kind], state) {
  const tables = kind === "user" ? [USERS_CERTS, USER_IDENTITIES] : [MEMBERS_INFO];
  return tables.some((table) => state.has(table, binaryOf(id)));
}

// ---- After a recovery ----

const INHERITED_LIMITS_LEVEL = 9;

// What was counted or withdrawn after the end of the recovered files is lost. So a contract that depends on it waits for all who
// decide on it; the members for whom it waits. A handover loses nothing.
export function awaitedSinceRecovery(contract, terms, state) {
  const recoveries = state.entries(RECOVERIES).sort(([one], [other]) => Number(one) - Number(other));
  const created = recoveries.map(([, record]) => jsonOf(record)).findLast(({ handover }) => handover !== true)?.createTransactionId;
  if (created === undefined) {
    return [];
  }
  const seqnoOf = (transaction) => Number(transaction?.split(".")[1]);
  // After a later handover, a confirmation specifies the handover's first transaction.
  const hasSigned = (id) => seqnoOf(recordOf(RECOVERY_CONFIRMATIONS, binaryOf(id), state).createTransactionId) >= seqnoOf(created);
  const awaited = (terms.parties ?? membersWhoDecide(state)).filter((id) => !hasSigned(id));
  return awaited.length > 0 && dependsOnEarlier(contract, terms, seqnoOf(created), state) ? awaited : [];
}

// Jobs end with their contract, as limits do below format level 9; budgets and withdrawals go on under the contract that replaces it.
function dependsOnEarlier(contract, { budgets, limits }, recovered, state) {
  const isEarlier = (table, key) => state.written(table, key) < recovered;
  const isByMaker = (id) => {
    const claims = state.entries(POLICIES + id).filter(([claim]) => isEarlier(POLICIES + id, claim));
    const next = isEarlier(NEXT_POLICIES, id) ? Object.keys(recordOf(NEXT_POLICIES, id, state).claims) : [];
    return [...claims.map(([claim]) => claim), ...next].some((claim) => MAKER.test(claim));
  };
  const isEarlierJob = ([key, value]) => {
    const document = isEarlier(ACCEPTED_USER_DOCUMENTS, key) && value.includes('"job_1"') ? jsonOf(value) : undefined;
    return document?.contractId === textOf(contract) && jobOf(document) !== undefined;
  };
  const hasJob = () => state.entries(ACCEPTED_USER_DOCUMENTS).some(isEarlierJob);
  const isLimited = (id) => limits?.length > 0 && (id === contract || formatLevel(state) >= INHERITED_LIMITS_LEVEL);
  const isCounted = (id) => budgets?.length > 0 || isLimited(id) || (id === contract && hasJob());
  const ids = lineageOf(textOf(contract), state).map(binaryOf);
  return ids.some((id) => !(state.written(ACCEPTED_CONTRACTS, id) > recovered) && (isCounted(id) || isByMaker(id)));
}
