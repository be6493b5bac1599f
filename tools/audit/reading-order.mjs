// @ts-nocheck
// From format level 9, the requester of a run or query reads its result last. If too few reviewers could then go first,
// older terms apply as they were signed, and newer terms refuse the request.

import { formatLevel, termsRecord } from "./lookups.mjs";
import { ONLY, binaryOf } from "./state.mjs";
import { ACCEPTED_CONTRACTS, FORMAT, QUESTIONS } from "./tables.mjs";

// The reviewer that a new result must record as its last reader, or undefined.
export function requesterOf(state, contract, id) {
  const by = state.record(QUESTIONS + binaryOf(contract), binaryOf(id))?.by;
  const { terms, formerParties } = termsRecord(state, contract) ?? {};
  const requester = formerParties?.[by] ?? by;
  const isLast = formatLevel(state) >= 9 && terms.results.reviewers.includes(requester);
  return isLast && canReadLast(state, contract, requester) ? requester : undefined;
}

export function faultOfRequester(state, contract, requester) {
  const isNew = state.written(ACCEPTED_CONTRACTS, binaryOf(contract)) >= state.written(FORMAT, ONLY);
  const isRefused = formatLevel(state) >= 9 && isNew && !canReadLast(state, contract, requester);
  return isRefused ? `member ${requester} could not read the result last` : undefined;
}

// Whether the reviewers that can read first provide all approvals but one, without the requester.
function canReadLast(state, contract, requester) {
  const { terms, formerParties } = termsRecord(state, contract) ?? {};
  const { reviewers = [], needs, recipients = [], firstReviewers } = terms?.results ?? {};
  const first = (firstReviewers ?? []).map((id) => formerParties?.[id] ?? id);
  const receives = (member) => recipients.some(({ id, idType }) => idType === "member" && id === member);
  const early = reviewers.filter((id) => id !== requester && (first.includes(id) || !receives(id)));
  return early.length + 1 >= needs;
}
