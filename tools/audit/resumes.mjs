// Restarts of a service whose members must confirm them: no transaction that they have seen may be missing.
//
// The first transaction after a restart notes the active members whose vote counts. Each signs the statement about this
// restart; a member who becomes active again is forgotten. Until all have signed, nothing is released to clean rooms, except that
// nobody waits for a member whom all others are removing. From format level 7, the service resumes once the signers outnumber the
// voters that are still expected and could recover it. consent.mjs checks that nothing of an absent member is released.

import { isDeepStrictEqual } from "node:util";

import { hasContinuityLevel } from "./continuity.mjs";
import { isQuorum, latestEpoch } from "./custody-chain.mjs";
import { formatLevel } from "./lookups.mjs";
import { readRequest } from "./requests.mjs";
import { ONLY, binaryOf, byKey, jsonOf, textOf, valueIn, writesTo } from "./state.mjs";
import {
  ACCEPTED_ROLLBACKS, CHARGES, FORMAT, MEMBERS_ACKS, MEMBERS_INFO, PROPOSALS, RELEASES, RESUMES, RESUME_MODE, RESUME_WITNESSES,
} from "./tables.mjs";
import { leavingMembers } from "./waits.mjs";

// The transaction that raises a service to this format level also changes the mode `auto` to `witnessed`.
const SWITCH_LEVEL = 9;

export class Resumes {
  // The statement about each restart, by its counter.
  #statements = new Map();

  // Compares the confirmations in a transaction without a decision with those that follow from the rest of it.
  check(entry, state, report) {
    const differ = (...difference) => report.difference(entry, ...difference);
    const found = writesTo(entry, RESUME_WITNESSES).sort(byKey);
    const expected = this.#expected(entry, state, found, differ).sort(byKey);
    if (!isDeepStrictEqual(found, expected)) {
      const [wanted, given] = [expected, found].map((rows) => rows.map(([id, row]) => `${textOf(id)}: ${row}`).join());
      differ(RESUME_WITNESSES, wanted, given);
    }
    const modes = writesTo(entry, RESUME_MODE);
    const switched = awaitsSwitch(state) && Number(valueIn(entry, FORMAT, ONLY)) >= SWITCH_LEVEL ? [[ONLY, '"witnessed"']] : [];
    if (!isDeepStrictEqual(modes, switched)) {
      differ(RESUME_MODE, ...[switched, modes].map((rows) => rows.map(([, mode]) => `${mode}`).join() || "no change"));
    }
    if ((entry.tables.has(RELEASES) || entry.tables.has(CHARGES)) && isHeldBack(state)) {
      differ("release to a clean room", "none before the members have confirmed the restart", "one");
    }
  }

  #expected(entry, state, found, differ) {
    const restarts = writesTo(entry, RESUMES);
    if (restarts.length > 0) {
      const [[counter, record]] = restarts;
      return this.#restarted(entry, state, textOf(counter), jsonOf(record));
    }
    const known = (id) => state.has(RESUME_WITNESSES, id);
    const activated = entry.tables.has(MEMBERS_ACKS) ? writesTo(entry, MEMBERS_INFO) : [];
    if (activated.length > 0) {
      return activated.filter(([id]) => known(id)).map(([id]) => [id, null]);
    }
    return found.filter(([id, row]) => this.#isConfirmed(id, row, state, differ));
  }

  #restarted({ view, seqno, tables }, state, counter, { nonce, previousRoot, previousTransactionId }) {
    const transactionId = `${view}.${seqno}`;
    const statement = { counter: Number(counter), nonce, previousRoot, previousTransactionId, transactionId };
    this.#statements.set(Number(counter), statement);
    // Until a service has switched, only the nodes that support the switch ask for confirmations.
    const isEarly = awaitsSwitch(state) && tables.has(RESUME_WITNESSES);
    if (!isEarly && state.record(RESUME_MODE, ONLY) !== "witnessed") {
      return [];
    }
    const rows = new Map(state.entries(RESUME_WITNESSES).map(([id]) => [id, null]));
    for (const [id, info] of state.entries(MEMBERS_INFO)) {
      if (decides(jsonOf(info))) {
        const since = hasContinuityLevel(state) ? firstMissedRestart(state, id) : undefined;
        rows.set(id, JSON.stringify({ counter: Number(counter), since }));
      }
    }
    return [...rows];
  }

  // Whether a record has the signature of a member who was awaited, over the statement about the last restart.
  #isConfirmed(id, row, state, differ) {
    if (row === null || !awaited(state).includes(id)) {
      return false;
    }
    const { counter, request: signed } = jsonOf(row);
    const { request, fault } = readRequest(binaryOf(JSON.stringify(signed ?? "")), textOf(id), state);
    if (fault !== undefined) {
      differ(`${RESUME_WITNESSES}[${textOf(id)}]`, "a signature of this member", fault);
      return true;
    }
    const before = state.record(RESUME_WITNESSES, id);
    const isKept = !hasContinuityLevel(state) || row === JSON.stringify({ counter, request: signed, since: before.since });
    const isStated = isDeepStrictEqual(JSON.parse(request.payload), this.#statements.get(counter));
    return request.type === "resume" && counter === before.counter && isKept && isStated;
  }
}

function awaitsSwitch(state) {
  return state.record(RESUME_MODE, ONLY) === "auto" && formatLevel(state) < SWITCH_LEVEL;
}

function isHeldBack(state) {
  const expected = expectedVoters(state);
  if (expected.length === 0 || !hasContinuityLevel(state)) {
    return expected.length > 0;
  }
  const signers = state.entries(RESUME_WITNESSES).filter(([, row]) => jsonOf(row).request !== undefined);
  const present = signers.filter(([id]) => decides(state.record(MEMBERS_INFO, id))).map(([id]) => textOf(id));
  const epoch = latestEpoch(state);
  return present.length <= expected.length || epoch === undefined || !isQuorum(epoch, ({ member }) => present.includes(member));
}

/**
 * @param {import("./state.mjs").View} view
 * @returns {string[]} The voters that have not confirmed the last restart, apart from those that the others are removing.
 */
export function expectedVoters(view) {
  const missing = awaited(view);
  const leaving = missing.length === 0 ? [] : leavingMembers(view);
  return missing.filter((id) => !leaving.includes(textOf(id)));
}

/**
 * @param {import("./state.mjs").View} view
 * @param {string} member
 * @returns {number | undefined} The first of the restarts that the member has missed in a row, up to the last restart. A
 *   confirmation does not count while the member has accepted a rollback.
 */
export function firstMissedRestart(view, member) {
  const { counter, request, since } = view.record(RESUME_WITNESSES, member) ?? {};
  return request === undefined || view.has(ACCEPTED_ROLLBACKS, member) ? (since ?? counter) : undefined;
}

/**
 * A proposal that is older than a restart may have been withdrawn in a transaction that the restart has lost.
 * @param {import("./state.mjs").View} view
 * @param {string} proposal
 * @returns {string[]} The members whose votes in favour do not count until they have confirmed the restart.
 */
export function suspendedVoters(view, proposal) {
  const created = hasContinuityLevel(view) ? view.written(PROPOSALS, proposal) : undefined;
  return created === undefined ? [] : awaited(view).filter((id) => created < view.written(RESUME_WITNESSES, id));
}

// The members who have not confirmed the last restart.
export function awaited(state) {
  const unsigned = state.entries(RESUME_WITNESSES).filter(([, row]) => jsonOf(row).request === undefined);
  return unsigned.map(([id]) => id).filter((id) => decides(state.record(MEMBERS_INFO, id)));
}

// Whether a member is active, and has a vote.
export function decides(info) {
  return info?.status === "Active" && hasVote(info);
}

// Whether there is such a member, with none of the roles that only serve the consortium.
export function hasVote(info) {
  const { isOperator, isRecoveryOperator, cgsRoles } = info?.member_data ?? {};
  const serves = [cgsRoles?.cgsOperator, cgsRoles?.contractOperator].includes("true");
  return info !== undefined && !(isOperator || isRecoveryOperator || serves);
}
