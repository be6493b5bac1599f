// Scripts that reach a limit in the replay, although the ledger records none (D199).

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { failedAllocationIn } from "./messages.mjs";
import { settle } from "./resolution.mjs";
import { stop } from "./script-process.mjs";
import { Draft, ONLY, State } from "./state.mjs";
import { CONSTITUTION, MEMBERS_INFO } from "./tables.mjs";

const FILL_MEMORY = "const all = []; for (;;) { all.push(new Array(1e6).fill(all.length + 0.5)) }";
const UNRECORDED = "here, and the ledger does not say that it hit a limit";
const THREW_NULL = { state: "Rejected", vote_failures: { ada: { reason: "null" } } };

after(stop);

// Replays a proposal with one ballot. Returns the resulting record, and the scripts that are listed as limited.
async function replay({ vote = "return true", decision = "Rejected", apply = "", recorded }) {
  const draft = new Draft(new State());
  const constitution = `export function resolve() { return "${decision}" } export function apply() { ${apply} }`;
  draft.put(MEMBERS_INFO, "ada", '{"status":"Active"}');
  draft.put(CONSTITUTION, ONLY, JSON.stringify(constitution));
  const ballots = { ada: `export function vote() { ${vote} }` };
  const info = { ballots, limited_ballots: {}, proposer_id: "ada", state: "Open" };
  const listed = [];
  await settle({
    draft,
    entry: { tables: new Map() },
    proposal: { id: "ab".repeat(32), text: '{"actions":[]}', info },
    request: { createdAt: 1_700_000_000n },
    recorded,
    now: 1_700_000_000,
    taken: assert.fail,
    certify: assert.fail,
    note: { ballot: () => {}, limited: (text) => listed.push(text.split(": ")[0]), difference: assert.fail },
  });
  return { info, listed };
}

test("an older node's failed allocations are recognised", () => {
  for (const reason of ["null", "[uninitialized]", "SyntaxError", "SyntaxError: out of memory"]) {
    assert.equal(failedAllocationIn(reason), reason);
    assert.equal(failedAllocationIn(`Failed to apply(): ${reason}`), reason);
  }
  assert.equal(failedAllocationIn("Error: boom"), undefined);
  assert.equal(failedAllocationIn(undefined), undefined);
});

test("a ballot's failed allocation is accepted and listed", async () => {
  const { info, listed } = await replay({ vote: FILL_MEMORY, recorded: THREW_NULL });
  assert.deepEqual([info.vote_failures, listed], [THREW_NULL.vote_failures, ["the ballot of ada"]]);
});

test("a failed allocation in apply is accepted and listed", async () => {
  const recorded = { state: "Failed", failure: { reason: "Failed to apply(): null" } };
  const { info, listed } = await replay({ decision: "Accepted", apply: FILL_MEMORY, recorded });
  assert.deepEqual([info.failure, listed], [recorded.failure, ["apply"]]);
});

test("a limit is listed while the proposal stays open, and no failure is recorded", async () => {
  const { listed } = await replay({ vote: FILL_MEMORY, decision: "Open", recorded: { state: "Open" } });
  assert.deepEqual(listed, ["the ballot of ada"]);
});

test("a script that finishes does not match a failed allocation, whatever it throws", async () => {
  for (const reason of ["boom", `it takes too long ${UNRECORDED}`]) {
    const { info, listed } = await replay({ vote: `throw "${reason}"`, recorded: THREW_NULL });
    assert.deepEqual([info.vote_failures, listed], [{ ada: { reason } }, []]);
  }
});
