/** The member API, which manages contracts, votes and results through the agent that holds the member's key. */

import { createHash } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { refuseIntegers } from "./amounts.js";
import { type Budget, budgetsOf, type Spending, spendingOf } from "./budgets.js";
import { Refused } from "./errors.js";
import { Endpoint, list, member, path, text } from "./http.js";
import { type CleanRoomResult, decrypt, encryptedFile, resultOf, save } from "./member-results.js";
import { Unanswered } from "./once.js";
import { type AskedQuestion, askedQuestionOf } from "./questions.js";

const DEFAULT_URL = "http://127.0.0.1:8290";
const WAIT_SECONDS = 10;
const TOKEN_HEADER = "x-cgs-agent-token";
const POLL_SECONDS = 2;

/** A contract at the time it was read. Its state is `Draft`, `Proposed` or `Accepted`. */
export interface Contract {
  readonly id: string;
  readonly data: unknown;
  readonly version: string;
  readonly state: string;
  /** The ID of the proposal to vote on. */
  readonly proposal: string | undefined;
  readonly terms: unknown;
}

/** A single action in a proposal, as defined by the constitution. */
export interface Action {
  readonly name: string;
  readonly args: unknown;
}

/** A governance proposal and its state, such as `Open`, `Accepted` or `Rejected`. */
export interface Proposal {
  readonly id: string;
  readonly state: string;
  readonly proposer: string;
  /** The proposed actions. Only `Member.proposal` fills in this field. */
  readonly actions: readonly Action[];
}

/** A user document at the time it was read. Its state is `Draft`, `Proposed` or `Accepted`. */
export interface Document {
  readonly id: string;
  readonly contract: string;
  readonly data: unknown;
  readonly version: string;
  readonly state: string;
  /** The ID of the proposal to vote on. */
  readonly proposal: string | undefined;
}

/** An audit event recorded by a clean room. */
export interface Event {
  readonly data: unknown;
  readonly seqno: number;
  readonly id: string;
  readonly scope: string;
  readonly time: string;
}

/**
 * Selects the events to return. If an event was recorded with an ID or a scope, the filter must specify the same ID and
 * scope.
 */
export interface EventFilter {
  readonly id?: string;
  readonly scope?: string;
  /** The sequence number to start from. */
  readonly since?: number;
}

/** Options that apply to every request made by the client. */
export interface MemberOptions {
  /** The agent's token, which is required if the agent runs on another machine. */
  readonly token?: string;
  /** How long to wait, in seconds, for an agent or service that is not responding yet. Defaults to 10. */
  readonly wait?: number;
  /** A signal that aborts all requests, including `follow`. They then fail with the signal's reason. */
  readonly signal?: AbortSignal;
}

/**
 * A client for a member agent, which is started by `cgs agent serve`.
 *
 * By default, the client connects to the URL in `CGS_AGENT_URL`, or to local port 8290 if that variable is not set. To
 * connect to an agent on another machine, you must also pass the agent's token.
 */
export class Member {
  #agent: Endpoint;
  #unanswered = new Unanswered();
  readonly #signal: AbortSignal | undefined;

  constructor(url?: string, options: MemberOptions = {}) {
    const { token, wait = WAIT_SECONDS, signal } = options;
    this.#signal = signal;
    this.#agent = new Endpoint(url ?? (process.env["CGS_AGENT_URL"] || DEFAULT_URL), {
      unreachable: "AgentUnreachable",
      headers: token === undefined ? {} : { [TOKEN_HEADER]: token },
      wait,
      signal,
    });
  }

  /**
   * Returns a copy of the client that applies a timeout to each request.
   *
   * For example, `ada.withTimeout(5).contract("trial")` throws `Unavailable` after five seconds. The error's code is
   * either `Timeout` or the code from the last response.
   */
  withTimeout(seconds: number): Member {
    const other = new Member(this.#agent.url, this.#signal === undefined ? {} : { signal: this.#signal });
    other.#agent = this.#agent.limited(seconds);
    other.#unanswered = this.#unanswered;
    return other;
  }

  /** Returns the member's name, or its ID if it has no name. */
  async name(): Promise<string> {
    return text(await this.#get(["show"]), "identifier");
  }

  // Contracts.

  /** Returns the names of all contracts. */
  async contracts(): Promise<readonly string[]> {
    return list(await this.#get(["contracts"]), "value").map((one) => text(one, "id"));
  }

  /** Fetches a contract by ID. */
  async contract(id: string): Promise<Contract> {
    const found = await this.#get(["contracts", id]);
    return {
      id: text(found, "id"),
      data: member(found, "data"),
      version: text(found, "version"),
      state: text(found, "state"),
      proposal: text(found, "proposalId") || undefined,
      terms: member(found, "terms"),
    };
  }

  /**
   * Creates a draft contract. `data` is any JSON value or text, and `terms` are the rules that the service enforces.
   */
  async draft(id: string, data: unknown, terms?: unknown): Promise<Contract> {
    return await this.#write(id, data, terms, "");
  }

  /** Replaces the text of a draft. The request is refused if the draft has changed since you read it. */
  async change(draft: Contract, data: unknown): Promise<Contract> {
    return await this.#write(draft.id, data, draft.terms, draft.version);
  }

  async #write(id: string, data: unknown, terms: unknown, version: string): Promise<Contract> {
    const { transaction } = await this.#agent.ask({
      method: "PUT",
      path: path(["contracts", id]),
      body: { data, terms, version },
      isRepeatable: false,
      look: "`cgs contract show`",
    });
    return { id, data, version: transaction ?? "", state: "Draft", proposal: undefined, terms };
  }

  // Decisions.

  /** Proposes a draft, exactly as it was when you fetched it. */
  async propose(draft: Contract): Promise<Proposal> {
    return proposalOf(await this.#change(["contracts", draft.id, "propose"], { version: draft.version }));
  }

  /** Creates a proposal from any actions that the constitution defines. */
  async proposeActions(...actions: readonly Action[]): Promise<Proposal> {
    return proposalOf(await this.#change(["proposals", "create"], { actions }));
  }

  /** Lists the proposals reported by the service, without their actions. */
  async proposals(): Promise<readonly Proposal[]> {
    return list(await this.#get(["proposals"]), "value").map((one) => proposalOf(one));
  }

  /** Fetches a proposal, including its actions. */
  async proposal(id: string): Promise<Proposal> {
    const found = await this.#get(["proposals", id]);
    return proposalOf(found, list(await this.#get(["proposals", id, "actions"]), "actions") as readonly Action[]);
  }

  /**
   * Proposes an analysis for the contract's clean rooms to run.
   *
   * `approvers` is a list of member IDs, which must include the owners of every budget that the analysis charges. By
   * default, those owners are the only approvers.
   */
  async proposeAnalysis(contract: string, id: string, analysis: object, approvers: readonly string[] = []): Promise<Document> {
    refuseIntegers(member(analysis, "amounts"));
    const named = approvers.map((approverId) => ({ approverId, approverIdType: "member" }));
    const { transaction: version } = await this.#agent.ask({
      method: "PUT",
      path: path(["userdocuments", id]),
      body: {
        contractId: contract,
        data: { analysis },
        version: "",
        approvers: named.length > 0 ? named : undefined,
      },
      isRepeatable: false,
      look: "`cgs user-document show`",
    });
    await this.#change(["userdocuments", id, "propose"], { version });
    return await this.document(id);
  }

  /** Fetches a user document, such as an analysis. */
  async document(id: string): Promise<Document> {
    const found = await this.#get(["userdocuments", id]);
    return {
      id,
      contract: text(found, "contractId"),
      data: member(found, "data"),
      version: text(found, "version"),
      state: text(found, "state"),
      proposal: text(found, "proposalId") || undefined,
    };
  }

  /**
   * Votes on a document that you have fetched. You must be one of the document's approvers.
   *
   * A single vote against the document is enough to reject it.
   */
  async decide(document: Document, accept: boolean): Promise<Document> {
    if (document.proposal === undefined) {
      throw new TypeError(`${document.id} had not been proposed when you read it. Fetch it again`);
    }
    const vote = accept ? "vote_accept" : "vote_reject";
    await this.#change(["userdocuments", document.id, vote], { proposalId: document.proposal });
    return await this.document(document.id);
  }

  /**
   * Votes on a proposed contract, or on a proposal whose actions you have fetched.
   *
   * To accept a contract that is a file, such as a PDF, pass the content of your own copy as `file`.
   */
  async vote(on: Contract | Proposal, accept: boolean, file?: Uint8Array): Promise<Proposal> {
    const copy = file && { copySha256: createHash("sha256").update(file).digest("hex") };
    const vote = accept ? "vote_accept" : "vote_reject";
    if ("actions" in on) {
      if (on.actions.length === 0) {
        throw new TypeError("fetch the proposal with member.proposal(id) before you vote on it");
      }
      return proposalOf(await this.#change(["proposals", on.id, "ballots", vote], copy));
    }
    if (on.proposal === undefined) {
      throw new TypeError(`${on.id} had not been proposed when you read it. Fetch it again`);
    }
    return proposalOf(await this.#change(["contracts", on.id, vote], { proposalId: on.proposal, ...copy }));
  }

  /** Withdraws one of this member's open proposals. */
  async withdraw(proposal: Proposal): Promise<Proposal> {
    return proposalOf(await this.#change(["proposals", proposal.id, "withdraw"]));
  }

  /**
   * Gives or withdraws this member's consent to execute a contract.
   *
   * The change takes effect immediately and does not require a vote.
   */
  async setConsent(contract: string, isGiven: boolean): Promise<void> {
    const target = path(["contracts", contract, "execution", isGiven ? "enable" : "disable"]);
    await this.#agent.ask({ method: "POST", path: target });
  }

  // What clean rooms do.

  /** Stores a secret for a contract's clean rooms, replacing any previous value, and returns its ID. */
  async storeSecret(contract: string, name: string, value: string): Promise<string> {
    const target = path(["contracts", contract, "secrets", name]);
    return text((await this.#agent.ask({ method: "PUT", path: target, body: { value } })).value, "secretId");
  }

  /** Returns a contract's events, oldest first. */
  async events(contract: string, filter: EventFilter = {}): Promise<readonly Event[]> {
    const { id, scope, since = 1 } = filter;
    const found = await this.#pages(path(["contracts", contract, "events"], { id, scope, from_seqno: String(since) }));
    return found.map(eventOf).sort((one, other) => one.seqno - other.seqno);
  }

  /** Returns a contract's budgets and the amount remaining in each. */
  async budgets(contract: string): Promise<readonly Budget[]> {
    return budgetsOf(await this.#get(["contracts", contract, "budgets"]));
  }

  /** Returns the charges that clean rooms have made against a contract's budgets, oldest first. */
  async spending(contract: string): Promise<readonly Spending[]> {
    const found = await this.#pages(path(["contracts", contract, "charges"]));
    return found.map(spendingOf).sort((one, other) => one.seqno - other.seqno);
  }

  /** Returns the entries of a list that comes in pages. */
  async #pages(first: string): Promise<readonly unknown[]> {
    const found: unknown[] = [];
    let target: string | undefined = first;
    while (target !== undefined) {
      const page: unknown = (await this.#agent.ask({ method: "GET", path: target })).value;
      found.push(...list(page, "value"));
      const next = member(page, "nextLink");
      if (next === target) {
        throw new Refused("AnswerInvalid", "The response's nextLink points to the same page");
      }
      if (typeof next === "string" && !next.startsWith("/")) {
        // It is added to the address of the agent, and could lead to another server.
        throw new Refused("AnswerInvalid", "The response's nextLink is not a path");
      }
      target = typeof next === "string" ? next : undefined;
    }
    return found;
  }

  /** Yields events indefinitely as they are recorded, polling every two seconds by default. */
  async *follow(contract: string, filter: EventFilter = {}): AsyncGenerator<Event, never, undefined> {
    let { since = 1 } = filter;
    for (;;) {
      for (const event of await this.events(contract, { ...filter, since })) {
        since = event.seqno + 1;
        yield event;
      }
      const signal = this.#signal;
      await sleep(POLL_SECONDS * 1000, undefined, signal === undefined ? {} : { signal }).catch(() => undefined);
    }
  }

  // Questions to clean rooms, and results that leave by approval.

  /**
   * Submits a query, which is a request to run an approved analysis with the given parameter values.
   *
   * `analysis` is the ID of the analysis document. The answer is delivered as a result with the same ID as the
   * query. The reviewers must approve that result.
   *
   * If the response to this call is lost, you can retry within ten minutes without creating a second query. If you
   * supply your own `id`, you can safely retry at any time.
   */
  async ask(
    contract: string,
    analysis: string,
    parameters: Readonly<Record<string, string | number>> = {},
    id?: string,
  ): Promise<AskedQuestion> {
    const body = { analysis, parameters };
    const ask = async (made: string): Promise<AskedQuestion> => {
      const target = path(["contracts", contract, "questions", made]);
      return askedQuestionOf(contract, (await this.#agent.ask({ method: "PUT", path: target, body })).value);
    };
    return id === undefined ? await this.#unanswered.send(JSON.stringify([contract, body]), ask) : await ask(id);
  }

  /** Returns the queries submitted under a contract, oldest first. */
  async questions(contract: string): Promise<readonly AskedQuestion[]> {
    const found = list(await this.#get(["contracts", contract, "questions"]), "value");
    const questions = found.map((one) => askedQuestionOf(contract, one));
    return questions.sort((one, other) => (one.time < other.time ? -1 : Number(one.time > other.time)));
  }

  /** Decrypts the answer to a query and returns it as parsed JSON. The access rules of `openResult` apply. */
  async readAnswer(result: CleanRoomResult): Promise<unknown> {
    return JSON.parse(Buffer.from(await this.openResult(result)).toString());
  }

  /** Lists the results that a contract's clean rooms have submitted, without their sizes and summaries. */
  async results(contract: string): Promise<readonly CleanRoomResult[]> {
    return list(await this.#get(["contracts", contract, "results"]), "value").map((one) => resultOf(contract, one));
  }

  /** Fetches a result's details, including its name, size, summary and approvals. */
  async result(contract: string, id: string): Promise<CleanRoomResult> {
    return resultOf(contract, await this.#get(["contracts", contract, "results", id]));
  }

  /**
   * Decrypts a result into memory.
   *
   * Pass the encrypted file as a path or as bytes. You can omit the file if the service stores it (`hasContent` is
   * true), as it does for the answer to a query. The content is returned only if it matches what the clean room
   * submitted.
   *
   * Reviewers can open a result before they decide on it, whereas recipients must wait until it is approved. The
   * service records every access, and the parties can monitor these records with `cgs result follow`.
   */
  async openResult(result: CleanRoomResult, file?: Uint8Array | string): Promise<Uint8Array> {
    const found: Uint8Array[] = [];
    const encrypted = await encryptedFile(this.#agent, result, file);
    for await (const piece of decrypt(this.#agent, result, encrypted)) {
      found.push(piece);
    }
    return Buffer.concat(found);
  }

  /** Like `openResult`, but writes to the new file `to`, so the result does not have to fit in memory. */
  async saveResult(result: CleanRoomResult, file: Uint8Array | string | undefined, to: string): Promise<void> {
    await save(this.#agent, result, await encryptedFile(this.#agent, result, file), to);
  }

  /**
   * Approves a result for release to its recipients. The approval applies only to the version that you fetched.
   *
   * The request is refused unless the result has been opened through this agent. If you checked the result in some
   * other way, set `isUnread`.
   */
  async approve(
    result: CleanRoomResult,
    about: { readonly reason?: string; readonly isUnread?: boolean } = {},
  ): Promise<CleanRoomResult> {
    return await this.#decideResult(result, "approve", { reason: about.reason, unread: about.isUnread });
  }

  /**
   * Rejects a result. The rejection applies only to the version that you fetched.
   *
   * Rejection is final and deletes the result's key. Only reviewers who read first see the reason.
   */
  async reject(result: CleanRoomResult, reason: string): Promise<CleanRoomResult> {
    return await this.#decideResult(result, "reject", { reason });
  }

  async #decideResult(result: CleanRoomResult, verdict: string, about: object): Promise<CleanRoomResult> {
    const target = path(["contracts", result.contract, "results", result.id, verdict]);
    // The agent signs a decision once.
    const body = { commitment: result.commitment, ...about };
    return resultOf(result.contract, (await this.#agent.ask({ method: "POST", path: target, body })).value);
  }

  async #get(segments: readonly string[]): Promise<unknown> {
    return (await this.#agent.ask({ method: "GET", path: path(segments) })).value;
  }

  /** Sends a request about a proposal or a document, which is refused if it is repeated after the decision. */
  async #change(segments: readonly string[], body?: unknown): Promise<unknown> {
    const look = segments[0] === "userdocuments" ? "`cgs user-document show`" : "`cgs proposal list`";
    return (await this.#agent.ask({ method: "POST", path: path(segments), body, isRepeatable: false, look })).value;
  }
}

function proposalOf(found: unknown, actions: readonly Action[] = []): Proposal {
  return {
    id: text(found, "proposalId"),
    state: text(found, "proposalState"),
    proposer: text(found, "proposerId"),
    actions,
  };
}

function eventOf(found: unknown): Event {
  return {
    data: member(found, "data"),
    seqno: Number(member(found, "seqno")),
    id: text(found, "id"),
    scope: text(found, "scope"),
    time: text(found, "timestampIso"),
  };
}
