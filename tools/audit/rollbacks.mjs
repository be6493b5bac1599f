// Members that have accepted a rollback. Such a member stays unconfirmed, although it votes or gives its recovery share, until it
// confirms its consents. Both statements are acknowledgements whose digest is in another field than stateDigest.

import { parseBase64Request } from "./cose.mjs";
import { serviceInfo } from "./lookups.mjs";
import { jsonOf, sortedJson } from "./state.mjs";
import { ACCEPTED_ROLLBACKS, MEMBERS_INFO, UNCONFIRMED_RECOVERY } from "./tables.mjs";

const ACCEPTED = "rollbackAccepted";
const CONFIRMED = "consentsConfirmed";
const FIELDS = ["stateDigest", ACCEPTED, CONFIRMED];

// The field that contains the digest in the payload of an acknowledgement, and the digest.
export function statementOf(payload) {
  const statement = JSON.parse(payload);
  const field = FIELDS.find((name) => typeof statement?.[name] === "string");
  return { field, digest: statement?.[field] };
}

// Whether a member has an unconfirmed rollback after a new record in members.acks. The signature is checked with that record.
export function hasRollbackAfter([member, record], state) {
  const field = fieldOf(record);
  return field === ACCEPTED || (field !== CONFIRMED && state.has(ACCEPTED_ROLLBACKS, member));
}

// The writes to members.accepted_rollbacks that follow from a new record in members.acks.
export function rollbackWrites(ack, state) {
  const [member] = ack;
  const [before, after] = [state.has(ACCEPTED_ROLLBACKS, member), hasRollbackAfter(ack, state)];
  return before === after ? [] : [[member, after ? "{}" : null]];
}

// Why the service must refuse the statement in a new record in members.acks; undefined if it must not.
export function faultOfStatement(record, hasVote, state) {
  const field = fieldOf(record);
  if (field === ACCEPTED && !hasVote) {
    return "a rollback accepted by a member without a vote";
  }
  return field === CONFIRMED && serviceInfo(state).status !== "Open" ? "consents confirmed before the service is open" : undefined;
}

// Whether a sign of presence confirms the recovery. Before the vote to open has passed it does, since that vote marks the member again.
export function presenceConfirms(hasRollback, state) {
  return !hasRollback || serviceInfo(state).status === "Recovering";
}

// Notes that a member takes part in the recovered service.
export function endAbsence(draft, member) {
  if (draft.has(UNCONFIRMED_RECOVERY, member) && presenceConfirms(draft.has(ACCEPTED_ROLLBACKS, member), draft)) {
    draft.remove(UNCONFIRMED_RECOVERY, member);
  }
}

// Marks the members that have accepted a rollback when the vote to open the service passes.
export function keepUnconfirmed(draft, recovery) {
  for (const [member] of draft.entries(ACCEPTED_ROLLBACKS).filter(([id]) => draft.has(MEMBERS_INFO, id))) {
    draft.put(UNCONFIRMED_RECOVERY, member, sortedJson({ recovery }));
  }
}

// An unreadable request is reported by the check of members.acks.
function fieldOf(record) {
  try {
    return statementOf(parseBase64Request(jsonOf(record).cose_sign1_req).payload).field;
  } catch {
    return undefined;
  }
}
