// The decision of a proposal: the ballots in the order of their members' ids, `resolve`, and `apply` if the result is
// Accepted. Each script has a realm of its own; all see the time of the decided request, and random numbers seeded by the
// proposal's id.
//
// - A ballot counts while its author is a member, and is a yes if `vote` returns a truthy value
//   (as JSON.stringify shows it). A ballot that throws is no vote but a failure.
// - A ballot that hit a limit of time or memory is marked in the record (`limited_ballots`) and never runs again.
// - `resolve` is given the counted votes. `apply` sees the record as accepted, with votes and failures.
// - From format level 7, `resolve` is not given the yes votes of suspended voters (resumes.mjs). `final_votes` includes them.
// - An `apply` that fails leaves nothing but the record, in state Failed.
// - From format level 3, the rules of custody.mjs follow `apply`, and can also make the proposal fail. So can the rules of
//   binding.mjs, if the service key is bound.

import { checkBoundWrites } from "./binding.mjs";
import { concludeProposal, mayRemoveAbsentMember, readMembership } from "./custody.mjs";
import { carryOut } from "./effects.mjs";
import { CONSTITUTION, MEMBERS_INFO, PROPOSALS_INFO } from "./tables.mjs";
import { hasPolicyChanged, takePolicyVotes } from "./policy-votes.mjs";
import { checkNeeded, followProposals, putProposalInfo } from "./records.mjs";
import { suspendedVoters } from "./resumes.mjs";
import { run } from "./script-process.mjs";
import { ONLY, valueIn } from "./state.mjs";
import { failedAllocationIn, isLimit, saysTheSame } from "./messages.mjs";
import { followWait, progress } from "./waits.mjs";

const DECISIONS = ["Open", "Accepted", "Rejected"];

// `proposal` is {id, text, info}; `recorded` is the record that the ledger has after the decision; `now` is the clock of the
// node, where the decision waits (waits.mjs); `note` takes
// differences and outcomes that are taken from it; `taken` see effects.mjs, `certify` see host.mjs. `entry` is the audited
// transaction.
export async function settle({ draft, entry, proposal, request, recorded, now, note, taken, certify }) {
  const script = { draft, request: { createdAt: request.createdAt, seed: Buffer.from(proposal.id, "hex") } };
  const { votes, failures } = await count({ script, proposal, recorded, note });
  const { info } = proposal;
  const suspended = suspendedVoters(draft, proposal.id);
  const counted = Object.fromEntries(Object.entries(votes).filter(([member, isYes]) => !(isYes && suspended.includes(member))));
  const { state, asked } = await resolve({ script, proposal, votes: counted, recorded, now, note });
  info.state = state;
  // A wait that could only end in a failure does not start.
  const wait = mayRemoveAbsentMember(draft, counted) ? asked : undefined;
  followWait({ draft, id: proposal.id, state, asked: wait, createdAt: request.createdAt, now, taken });
  if (info.state !== "Open") {
    info.final_votes = votes;
    info.vote_failures = failures;
  }
  putProposalInfo(draft, proposal.id, info);
  if (info.state === "Accepted") {
    await apply({ script, entry, proposal, recorded, note, taken, certify });
  }
}

async function count({ script, proposal, recorded, note }) {
  const counted = { votes: {}, failures: {} };
  for (const member of Object.keys(proposal.info.ballots).sort()) {
    if (!script.draft.has(MEMBERS_INFO, member)) {
      continue;
    }
    const earlier = proposal.info.limited_ballots[member];
    const limit = earlier ?? recorded?.limited_ballots?.[member];
    if (limit === undefined) {
      await countOne({ script, proposal, member, counted, recorded, note });
      continue;
    }
    counted.failures[member] = limit;
    if (earlier === undefined) {
      proposal.info.limited_ballots[member] = limit;
      note.limited(`the ballot of ${member}: ${limit.reason}`);
      if (!isLimit(limit.reason)) {
        note.difference(`limited_ballots of ${member}`, "a limit of time or memory", limit.reason);
      }
    }
  }
  return counted;
}

async function countOne({ script, proposal, member, counted, recorded, note }) {
  const { ballots, proposer_id } = proposal.info;
  note.ballot();
  const parameters = [proposal.text, proposer_id];
  const outcome = await run({ ...script, text: ballots[member], name: "vote", parameters });
  if (outcome.value !== undefined) {
    counted.votes[member] = Boolean(outcome.value);
    return;
  }
  const failure = recorded?.vote_failures?.[member];
  const reason = reasonOf(outcome, "The ballot ", failure, (text) => note.limited(`the ballot of ${member}: ${text}`));
  counted.failures[member] = adopted(failure, reason);
}

// A limit that only the replay reaches goes to `list`, because the recorded outcome is then unconfirmed.
function reasonOf({ threw, unusable, late, ended }, subject, failure, list) {
  if (!late && !ended) {
    return threw ?? `${subject}${unusable}`;
  }
  const cause = ended ? "needs too much memory" : "takes too long";
  const limit = `it ${cause} here, and the ledger does not say that it hit a limit`;
  list?.(limit);
  return failedAllocationIn(failure?.reason) ?? limit;
}

// The recorded failure, if it is equivalent: traces and engine messages differ between engines.
function adopted(recorded, reason) {
  return saysTheSame(recorded?.reason, reason) ? recorded : { reason };
}

async function resolve({ script, proposal, votes, recorded, now, note }) {
  const { id, text, info } = proposal;
  const list = Object.keys(votes).sort().map((member) => ({ member_id: member, vote: votes[member] }));
  const parameters = [text, info.proposer_id, list, id, progress(script.draft, id, now)];
  const outcome = await run({ ...script, text: constitution(script.draft), name: "resolve", parameters });
  if (DECISIONS.includes(outcome.value)) {
    return { state: outcome.value };
  }
  if (outcome.value?.state === "Open" && outcome.value.wait !== undefined) {
    return { state: "Open", asked: outcome.value.wait };
  }
  const found = outcome.value === undefined ? reasonOf(outcome, "the constitution ") : JSON.stringify(outcome.value);
  note.difference("resolve", `a decision: ${recorded?.state}`, found);
  return { state: recorded?.state ?? "Open" };
}

function constitution(draft) {
  return draft.record(CONSTITUTION, ONLY);
}

async function apply({ script, entry, proposal, recorded, note, taken, certify }) {
  const { draft } = script;
  const { id, info } = proposal;
  if (recorded?.state === "Failed" && isLimit(recorded.failure?.reason)) {
    note.limited(`apply: ${recorded.failure.reason}`);
    fail(draft, id, info, recorded.failure);
    return;
  }
  const before = draft.copyOfWrites();
  // A proposal that fails records none of the values that its effects asked for, so they are taken only after a success.
  const wanted = [];
  const takeLater = (table, key, faultOf, options) => {
    wanted.push([table, key, faultOf, options]);
    if (!options?.isOptional) {
      draft.put(table, key, valueIn(entry, table, key) ?? null);
    }
  };
  const reason = await tryApply({ script: { ...script, certify }, entry, proposal, recorded, note, taken: takeLater });
  if (reason === undefined) {
    wanted.forEach((value) => taken(...value));
    takePolicyVotes({ draft, entry, taken }, proposal);
  } else {
    draft.writes = before;
    fail(draft, id, info, adopted(recorded?.failure, `Failed to apply(): ${reason}`));
  }
}

function fail(draft, id, info, failure) {
  info.state = "Failed";
  info.failure = failure;
  putProposalInfo(draft, id, info);
}

// The reason of a failure, or undefined.
async function tryApply({ script, entry, proposal, recorded, note, taken }) {
  const { draft } = script;
  if (hasPolicyChanged(draft, proposal.text)) {
    return "Error: The attestation policy has changed since this was proposed. Propose it again.";
  }
  const parameters = [proposal.text, proposal.id];
  const outcome = await run({ ...script, text: constitution(draft), name: "apply", parameters, applies: true });
  if (outcome.value === undefined) {
    return reasonOf(outcome, "the constitution ", recorded?.failure, (text) => note.limited(`apply: ${text}`));
  }
  try {
    const membership = readMembership(draft, entry);
    checkBoundWrites(draft, outcome.writes);
    for (const [table, key, value] of outcome.writes) {
      draft.put(table, key, value);
    }
    followProposals(draft, outcome.writes.filter(([table]) => table === PROPOSALS_INFO).map(([, key]) => key));
    checkNeeded(draft, outcome.writes);
    outcome.effects.forEach((effect) => carryOut(draft, effect, taken));
    if (membership !== undefined) {
      concludeProposal({ draft, entry, taken }, membership, proposal.info.final_votes);
    }
  } catch (error) {
    return `Error: ${error.message}`;
  }
  return undefined;
}
