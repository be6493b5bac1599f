// Transactions in which a member approves a new service key, or in which the service hands over.

import { checkRepeated } from "./expected-writes.mjs";
import { approveSuccessor, concludeHandover } from "./handovers.mjs";
import { verifyApproval } from "./key-approvals.mjs";
import { isHandover } from "./origins.mjs";
import { approveRecoveredKey } from "./recovered-keys.mjs";
import { HANDOVER, KEY_APPROVALS } from "./tables.mjs";

// If a transaction is such a step, repeats it and compares all its writes. Returns whether it is.
export function isServiceKeyStep({ entry, state, report }) {
  const table = [KEY_APPROVALS, HANDOVER].find((name) => entry.tables.has(name));
  if (table === undefined) {
    return false;
  }
  const expected = table === HANDOVER ? "a handover to an approved successor with a valid origin" : "a valid approval of a new key";
  checkRepeated({ entry, state, report }, table, expected, (draft) => (table === HANDOVER ? concludeHandover : approveKey)(draft, entry));
  return true;
}

function approveKey(draft, entry) {
  const signed = verifyApproval(entry, draft);
  (isHandover(signed.approval.origin) ? approveSuccessor : approveRecoveredKey)(draft, signed);
}
