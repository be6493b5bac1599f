/** Drafts and votes of the parties of a fake. What all of them accept is agreed, and one rejection is enough. */

import { randomBytes } from "node:crypto";

import { member } from "../http.js";
import { partyOf } from "./agent.js";
import type { Contract } from "./contract.js";
import { type Answer, fields, invalid, Refusal, type Request, type Route } from "./server.js";

const STALE =
  "The operation specified a version that is different from the version available at the server, that is, an optimistic " +
  "concurrency error. Retry the request after reading the latest version of the resource and updating the version on the request.";
const EXISTS =
  "The specified contract already exists. If the intent was to update the existing contract then retry the request after reading " +
  "the latest version of the resource and setting the version on the request.";

/** The text of a contract. */
interface Draft {
  readonly data: unknown;
  readonly terms: unknown;
  version: string;
  state: string;
  proposalId: string;
}

/** A proposal, and the votes on it. */
interface Proposal {
  readonly id: string;
  readonly proposer: string;
  readonly actions: readonly unknown[];
  readonly draft: Draft | undefined;
  readonly votes: Map<string, boolean>;
  state: string;
}

/** Returns the routes about what the parties agree on. */
export function proposals(contract: Contract): readonly Route[] {
  const nextVersion = (): string => `2.${contract.record()}`;
  const accepted = { data: { purpose: "in-memory testing" }, terms: undefined, state: "Accepted", proposalId: "" };
  const drafts = new Map<string, Draft>([[contract.name, { ...accepted, version: nextVersion() }]]);
  const all = new Map<string, Proposal>();

  const draftOf = (request: Request): Draft => {
    const found = drafts.get(request.parameter("id"));
    if (found === undefined) {
      throw new Refusal(404, "ContractNotFound", "A contract with the specified id was not found.");
    }
    return found;
  };
  const find = (id: string): Proposal => {
    if (!/^[0-9a-f]{64}$/.test(id)) {
      throw new Refusal(400, "InvalidResourceName", `'${id}' is not a valid hex-encoded proposal ID.`);
    }
    const found = all.get(id);
    if (found === undefined) {
      throw new Refusal(404, "ProposalNotFound", `Could not find proposal ${id}.`);
    }
    return found;
  };
  const shown = ({ id, state, proposer }: Proposal) => ({
    proposalId: id,
    proposalState: state,
    proposerId: contract.owner(proposer),
  });
  const add = (request: Request, actions: readonly unknown[], draft?: Draft): Proposal => {
    contract.record();
    const id = randomBytes(32).toString("hex");
    const state = draft === undefined || draft.state === "Draft" ? "Open" : "Rejected";
    const added: Proposal = { id, proposer: partyOf(contract, request), actions, draft, votes: new Map(), state };
    all.set(id, added);
    return added;
  };

  const write = (request: Request): Answer => {
    const { data, terms, version: read } = fields(request);
    const known = drafts.get(request.parameter("id"));
    if (known?.state === "Accepted") {
      throw new Refusal(405, "ContractAlreadyAccepted", "An accepted contract cannot be changed.");
    }
    if (known !== undefined && !read) {
      throw new Refusal(409, "ContractAlreadyExists", EXISTS);
    }
    if (known !== undefined && read !== known.version) {
      throw new Refusal(412, "PreconditionFailed", STALE);
    }
    const version = nextVersion();
    drafts.set(request.parameter("id"), { data, terms, version, state: "Draft", proposalId: "" });
    return { headers: { "x-ms-ccf-transaction-id": version } };
  };
  const propose = (request: Request): Answer => {
    const draft = draftOf(request);
    const { version } = fields(request);
    if (version !== draft.version) {
      const message = `The draft is now at version ${draft.version}, not ${version}. Review it again before you propose it.`;
      throw new Refusal(400, "ContractModified", message);
    }
    const args = { contractId: request.parameter("id"), contract: { data: draft.data } };
    const proposal = add(request, [{ name: "set_contract", args }], draft);
    if (proposal.state === "Open") {
      draft.state = "Proposed";
      draft.proposalId = proposal.id;
    }
    return { value: shown(proposal) };
  };
  const proposeActions = (request: Request): Answer => {
    const { actions } = fields(request);
    if (!Array.isArray(actions) || actions.length === 0) {
      throw invalid("actions must be a list of actions.");
    }
    return { value: shown(add(request, actions)) };
  };

  const openProposal = (id: string, to: string): Proposal => {
    const found = find(id);
    if (found.state !== "Open") {
      const state = found.state.toLowerCase();
      const message = `Proposal ${id} is currently in state ${state} - only open proposals can ${to}`;
      throw new Refusal(400, "ProposalNotOpen", message);
    }
    return found;
  };
  const end = (proposal: Proposal, state: string): void => {
    const { draft } = proposal;
    const version = nextVersion();
    proposal.state = state;
    if (draft !== undefined && state === "Accepted") {
      draft.state = state;
      draft.version = version;
    } else if (draft !== undefined) {
      draft.state = "Draft";
      draft.proposalId = "";
    }
  };
  const vote = (id: string, request: Request): Answer => {
    const proposal = openProposal(id, "receive votes");
    const accepts = request.path.endsWith("/vote_accept");
    const signed = member(member(proposal.draft?.data, "cgs-pdf"), "sha256");
    if (accepts && signed !== (request.content.length > 0 ? fields(request)["copySha256"] : undefined)) {
      throw new Refusal(400, "CopyMismatch", "Nothing was signed, because your copy does not match the proposal.");
    }
    proposal.votes.set(partyOf(contract, request), accepts);
    if ([...proposal.votes.values()].includes(false)) {
      end(proposal, "Rejected");
    } else if (proposal.votes.size === contract.parties.size) {
      end(proposal, "Accepted");
    }
    return { value: shown(proposal) };
  };
  const voteOnText = (request: Request): Answer => {
    const { proposalId, state } = draftOf(request);
    const { proposalId: named } = fields(request);
    if (proposalId === "") {
      throw new Refusal(400, "ContractNotProposed", `There is no proposal to vote on, because the current state is ${state}.`);
    }
    if (named !== proposalId) {
      throw new Refusal(400, "ProposalIdMismatch", `The current proposal is ${proposalId}, not ${named}.`);
    }
    return vote(proposalId, request);
  };
  const voteOnProposal = (request: Request): Answer => vote(request.parameter("id"), request);
  const withdraw = (request: Request): Answer => {
    const id = request.parameter("id");
    if (find(id).state !== "Withdrawn") {
      end(openProposal(id, "be withdrawn"), "Withdrawn");
    }
    return { value: shown(find(id)) };
  };

  return [
    ["GET", "contracts", () => ({ value: { value: [...drafts.keys()].sort().map((id) => ({ id })) } })],
    ["GET", "contracts/{id}", (request) => ({ value: { id: request.parameter("id"), ...draftOf(request) } })],
    ["PUT", "contracts/{id}", write],
    ["POST", "contracts/{id}/propose", propose],
    ["POST", "contracts/{id}/vote_accept", voteOnText],
    ["POST", "contracts/{id}/vote_reject", voteOnText],
    ["GET", "proposals", () => ({ value: { value: [...all.keys()].sort().map((id) => shown(find(id))) } })],
    ["POST", "proposals/create", proposeActions],
    ["GET", "proposals/{id}", (request) => ({ value: shown(find(request.parameter("id"))) })],
    ["GET", "proposals/{id}/actions", (request) => ({ value: { actions: find(request.parameter("id")).actions } })],
    ["POST", "proposals/{id}/ballots/vote_accept", voteOnProposal],
    ["POST", "proposals/{id}/ballots/vote_reject", voteOnProposal],
    ["POST", "proposals/{id}/withdraw", withdraw],
  ];
}
