// From format level 7, a service resumes without its absent members, but uses neither their data nor their earlier votes.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { POLICIES } from "./charges.mjs";
import { checkConsent } from "./consent.mjs";
import { isDecidedAgain } from "./repeated-decisions.mjs";
import { Resumes, suspendedVoters } from "./resumes.mjs";
import { stop } from "./script-process.mjs";
import { commit, differencesOf, entryOf, entryWithEvents, serviceAt, signApproval } from "./service-keys.fixture.mjs";
import { ONLY, sortedJson } from "./state.mjs";
import {
  ACCEPTED_CONTRACTS, ACCEPTED_USER_DOCUMENTS, CHARGES, CONSTITUTION, CONTRACT_TERMS, COSE_HISTORY, FORMAT, MEMBERS_INFO,
  OPEN_PROPOSALS, PROPOSALS, PROPOSALS_INFO, RECOVERIES, RELEASES, RESULT_STEPS, RESUMES, RESUME_MODE, RESUME_WITNESSES,
  SERVICE_INFO, UNCONFIRMED_RECOVERY, WAITS,
} from "./tables.mjs";

const ID = "ab".repeat(32);
const CEDAR = [MEMBERS_INFO, "cedar", { status: "Active" }];

const absent = (member, counter = 1, since = undefined) => [RESUME_WITNESSES, member, { counter, since }];
const present = (member) => [RESUME_WITNESSES, member, { counter: 1, request: "signed" }];
const audit = (rows, state, resumes = new Resumes()) => differencesOf(resumes.check.bind(resumes), entryOf(rows), state);

after(stop);

test("the service resumes once the signers outnumber the expected voters and are a quorum", () => {
  const hasResumed = ({ level = 7, threshold = 2, rows = [] }) => {
    const state = serviceAt(level, [CEDAR, present("ada"), present("birch"), absent("cedar"), ...rows]);
    const holders = ["ada", "birch", "cedar"].map((member) => ({ member }));
    commit(state, entryWithEvents(state, [], [{ kind: "epoch", threshold, holders }]));
    return audit([[RELEASES, "study", {}]], state) === "";
  };
  const fourth = [[MEMBERS_INFO, "dale", { status: "Active" }], absent("dale")];
  const actions = [{ name: "remove_member", args: { member_id: "dale" } }];
  const removal = [[WAITS, ID, { members: ["dale"] }], [PROPOSALS_INFO, ID, { state: "Open" }], [PROPOSALS, ID, { actions }]];
  assert.ok(hasResumed({}));
  assert.ok(!hasResumed({ level: 6 }));
  assert.ok(!hasResumed({ threshold: 3 }));
  assert.ok(!hasResumed({ rows: fourth }));
  assert.ok(hasResumed({ rows: [...fourth, ...removal] }));
  assert.ok(!hasResumed({ threshold: 1, rows: [[MEMBERS_INFO, "birch", null]] }));
});

test("a restart and its confirmation keep the first restart that a member has missed", () => {
  const before = [[RESUME_MODE, ONLY, '"witnessed"'], CEDAR, absent("ada", 2, 1), absent("birch", 2), present("cedar")];
  const record = { nonce: "nonce", previousRoot: "root", previousTransactionId: "2.8" };
  const restart = (...since) => [[RESUMES, "3", record], ...["ada", "birch", "cedar"].map((id, index) => absent(id, 3, since[index]))];
  assert.equal(audit(restart(), serviceAt(6, before)), "");
  assert.match(audit(restart(1, 2), serviceAt(6, before)), /resume_witnesses/);
  const [state, resumes] = [serviceAt(7, before), new Resumes()];
  for (const forged of [restart(), restart(2, 2), restart(1, 2, 1)]) {
    assert.match(audit(forged, state), /resume_witnesses/);
  }
  assert.equal(audit(restart(1, 2), state, resumes), "");
  commit(state, entryOf(restart(1, 2)));
  const request = signApproval("ada", { counter: 3, ...record, transactionId: "2.9" }, { type: "resume" });
  const isAccepted = (since) => audit([[RESUME_WITNESSES, "ada", { counter: 3, request, since }]], state, resumes) === "";
  assert.deepEqual([1, 2, undefined].map(isAccepted), [true, false, false]);
});

test("the mode changes only from auto to witnessed, and exactly when the level rises to 9", () => {
  const mode = (name) => [RESUME_MODE, ONLY, `"${name}"`];
  const level = (number) => [FORMAT, ONLY, number];
  assert.equal(audit([level(9), mode("witnessed")], serviceAt(8, [mode("auto")])), "");
  assert.equal(audit([level(10)], serviceAt(9, [mode("auto")])), "");
  assert.equal(audit([level(9)], serviceAt(8, [mode("recovery")])), "");
  for (const rows of [[level(9)], [mode("witnessed")], [level(9), mode("recovery")]]) {
    assert.match(audit(rows, serviceAt(8, [mode("auto")])), /resume_mode/);
  }
  assert.match(audit([level(9), mode("auto")], serviceAt(8, [mode("witnessed")])), /resume_mode/);
});

test("a restart before the switch waits for all voters or for none", () => {
  const restart = (...members) => [[RESUMES, "1", {}], ...members.map((member) => absent(member))];
  const auto = (level) => serviceAt(level, [[RESUME_MODE, ONLY, '"auto"']]);
  assert.equal(audit(restart(), auto(8)), "");
  assert.equal(audit(restart("ada", "birch"), auto(8)), "");
  assert.match(audit(restart("ada"), auto(8)), /resume_witnesses/);
  assert.match(audit(restart("ada", "birch"), auto(9)), /resume_witnesses/);
});

test("nothing that belongs to an absent voter is released", () => {
  const contract = [[ACCEPTED_CONTRACTS, "study", {}], [`${POLICIES}study`, "claim", ["value"]]];
  const analysis = [ACCEPTED_USER_DOCUMENTS, "count", { approvers: [{ approverId: "birch", approverIdType: "member" }] }];
  /** @type {[string, object, string[] | undefined, boolean][]} */
  const cases = [
    [RELEASES, { kind: "secret", item: "ada_key" }, ["ada"], false],
    [RELEASES, { kind: "secret", item: "ada_key" }, ["ada", "birch"], true],
    [RELEASES, { kind: "secret", item: "ada_key" }, undefined, true],
    [RELEASES, { kind: "secret", item: "birch_key" }, ["ada"], true],
    [RELEASES, { kind: "owner-token", item: "birch_grant" }, ["ada"], true],
    [RELEASES, { kind: "consent", item: "logging" }, ["ada"], false],
    [RELEASES, { kind: "consent", item: "logging" }, ["birch"], true],
    [CHARGES, { analysis: "count" }, ["ada"], true],
    [RESULT_STEPS, {}, ["birch"], true],
  ];
  for (const [table, record, parties, isWithheld] of cases) {
    const state = serviceAt(7, [...contract, analysis, [CONTRACT_TERMS, "study", { terms: { parties } }], absent("birch")]);
    const entry = entryOf([[table, "study", { policy: "contract", ...record }]]);
    assert.match(differencesOf(checkConsent, entry, state), isWithheld ? /before member birch/ : /^$/);
    assert.equal(differencesOf(checkConsent, entry, commit(state, entryOf([present("birch")]))), "");
  }
});

test("a contract that was accepted in a voter's absence gets no ID token", () => {
  const release = (kind, since) => {
    const state = serviceAt(7, [[RESUMES, "1", {}], [`${POLICIES}study`, "claim", ["value"]]]);
    commit(state, entryOf([[ACCEPTED_CONTRACTS, "study", {}], [CONTRACT_TERMS, "study", { terms: { parties: ["ada"] } }]], 3));
    commit(state, entryOf([[RESUMES, "2", {}], absent("birch", 2, since)], 4));
    return differencesOf(checkConsent, entryOf([[RELEASES, "study", { policy: "contract", kind }]]), state);
  };
  assert.match(release("token", 1), /before member birch/);
  assert.equal(release("token", undefined), "");
  assert.equal(release("signature", 1), "");
});

test("a recovery does not move the start of an absence, and foreign subjects wait for every member", () => {
  const release = (absentSince, subject) => {
    const state = serviceAt(7, [[`${POLICIES}study`, "claim", ["value"]]]);
    commit(state, entryOf([[ACCEPTED_CONTRACTS, "study", {}], [CONTRACT_TERMS, "study", { terms: { parties: ["ada"] } }]], 3));
    commit(state, entryOf([[RECOVERIES, "1", { absentSince }], [UNCONFIRMED_RECOVERY, "birch", { recovery: 1 }]], 4));
    return differencesOf(checkConsent, entryOf([[RELEASES, "study", { policy: "contract", kind: "token", subject }]]), state);
  };
  assert.match(release({ birch: 2 }, "study"), /before member birch/);
  assert.equal(release({ ada: 2 }, "study"), "");
  assert.equal(release(undefined, "urn:cgs:trusted-host:subject:study"), "");
  assert.match(release(undefined, "lost"), /before member birch/);
});

test("a voter is suspended only for proposals from before the restart", () => {
  const state = commit(serviceAt(7, [[PROPOSALS, "older", {}]]), entryOf([present("ada"), absent("birch")], 3));
  commit(state, entryOf([[PROPOSALS, "newer", {}]], 4));
  assert.deepEqual(["older", "newer", "unrecorded"].map((id) => suspendedVoters(state, id)), [["birch"], [], []]);
});

/**
 * Audits a re-evaluation that accepts a proposal, under a constitution that needs a number of votes of either kind.
 * @param {{ level?: number, needed?: number, vote?: boolean, witness?: unknown[], ballotOn?: string, finalVotes?: object }} options
 *   `vote` and `witness` are those of birch. The latest request is ada's ballot on the proposal `ballotOn`.
 * @returns {Promise<boolean>}
 */
function mayAccept({ level = 7, needed = 2, vote = true, witness = absent("birch"), ballotOn = "other", finalVotes }) {
  const constitution = `
    export function resolve(proposal, proposer, votes) { return votes.length >= ${needed} ? "Accepted" : "Open"; }
    export function apply() { ccf.kv["${CONTRACT_TERMS}"].set(ccf.strToBuf("study"), ccf.strToBuf("{}")); }`;
  const [ada, birch] = [true, vote].map((choice) => `export function vote() { return ${choice}; }`);
  const info = { ballots: { ada, birch }, proposer_id: "ada", state: "Open" };
  const request = signApproval("ada", { ballot: ada }, { type: "ballot", headers: { "ccf.gov.msg.proposal_id": ballotOn } });
  const history = [COSE_HISTORY, "ada", JSON.stringify(request)];
  const state = serviceAt(level, [
    // A service that is not yet open starts no epoch.
    [SERVICE_INFO, ONLY, { status: "Opening" }], [CONSTITUTION, ONLY, JSON.stringify(constitution)], history,
    [PROPOSALS, ID, { actions: [] }], [PROPOSALS_INFO, ID, info], [OPEN_PROPOSALS, ID, ONLY],
  ]);
  commit(state, entryOf([witness], 3));
  const accepted = sortedJson({ ...info, state: "Accepted", final_votes: finalVotes ?? { ada: true, birch: vote }, vote_failures: {} });
  const entry = entryOf([history, [PROPOSALS_INFO, ID, accepted], [OPEN_PROPOSALS, ID, null], [CONTRACT_TERMS, "study", {}]]);
  return isDecidedAgain({ entry, state, report: { decided() {} } });
}

test("a suspended voter's yes does not count, but is among the final votes", async () => {
  assert.equal(await mayAccept({}), false);
  assert.equal(await mayAccept({ level: 6 }), true);
  assert.equal(await mayAccept({ vote: false }), true);
  assert.equal(await mayAccept({ needed: 1 }), true);
  assert.equal(await mayAccept({ needed: 1, finalVotes: { ada: true } }), false);
});

test("after a confirmation, a proposal is re-evaluated with another member's latest request", async () => {
  assert.equal(await mayAccept({ witness: present("birch") }), true);
  assert.equal(await mayAccept({ witness: present("birch"), ballotOn: ID }), true);
});
