/** A member's side: contracts and votes, by the agent that holds the member's key. */

import { setTimeout as sleep } from "node:timers/promises";

import { warnAboutIntegers } from "./amounts.js";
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

/** A contract as it was read: `Draft`, `Proposed` or `Accepted`. */
export interface Contract {
  readonly id: string;
  readonly data: unknown;
  readonly version: string;
  readonly state: string;
  /** The proposal to vote on. */
  readonly proposal: string | undefined;
  readonly terms: unknown;
}

/** An action of the constitution. */
export interface Action {
  readonly name: string;
  readonly args: unknown;
}

/** A proposal: `Open`, `Accepted`, `Rejected` or another state. */
export interface Proposal {
  readonly id: string;
  readonly state: string;
  readonly proposer: string;
  /** What is proposed. Only `Member.proposal` reads it. */
  readonly actions: readonly Action[];
}

/** A document on which its approvers decide, as it was read: `Draft`, `Proposed` or `Accepted`. */
export interface Document {
  readonly id: string;
  readonly contract: string;
  readonly data: unknown;
  readonly version: string;
  readonly state: string;
  /** The proposal to vote on. */
  readonly proposal: string | undefined;
}

/** An event that a clean room has recorded. */
export interface Event {
  readonly data: unknown;
  readonly seqno: number;
  readonly id: string;
  readonly scope: string;
  readonly time: string;
}

/** Which events are returned. Those that were recorded with an id or a scope are returned only for both. */
export interface EventFilter {
  readonly id?: string;
  readonly scope?: string;
  /** The first sequence number. */
  readonly since?: number;
}

/** Settings of all requests. */
export interface MemberOptions {
  /** The token of an agent on another machine. */
  readonly token?: string;
  /** Seconds to wait for an agent or service that does not answer yet; 10 unless it is given. */
  readonly wait?: number;
  /** Ends the requests, and `follow`. They fail with the reason of the signal. */
  readonly signal?: AbortSignal;
}

/**
 * The agent of a member, as `cgs agent serve` starts it.
 *
 * Without a URL it is the one that `CGS_AGENT_URL` names, or else at port 8290 of this machine. An agent of another machine needs
 * its token.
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
   * Returns this member with a time limit for each request, in seconds: `ada.withTimeout(5).contract("trial")`.
   *
   * One that takes longer fails with `Unavailable`, with the code `Timeout` or that of the last answer.
   */
  withTimeout(seconds: number): Member {
    const other = new Member(this.#agent.url, this.#signal === undefined ? {} : { signal: this.#signal });
    other.#agent = this.#agent.limited(seconds);
    other.#unanswered = this.#unanswered;
    return other;
  }

  /** Returns the name of the member, or its id. */
  async name(): Promise<string> {
    return text(await this.#get(["show"]), "identifier");
  }

  // Contracts.

  /** Returns the names of all contracts. */
  async contracts(): Promise<readonly string[]> {
    return list(await this.#get(["contracts"]), "value").map((one) => text(one, "id"));
  }

  /** Reads a contract. */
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

  /** Writes the first draft of a contract: any JSON or text, and terms that the service enforces. */
  async draft(id: string, data: unknown, terms?: unknown): Promise<Contract> {
    return await this.#write(id, data, terms, "");
  }

  /** Writes another text of a draft. It is refused if somebody has changed the draft since it was read. */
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

  /** Proposes a draft at the version that was read. */
  async propose(draft: Contract): Promise<Proposal> {
    return proposalOf(await this.#change(["contracts", draft.id, "propose"], { version: draft.version }));
  }

  /** Proposes any actions of the constitution. */
  async proposeActions(...actions: readonly Action[]): Promise<Proposal> {
    return proposalOf(await this.#change(["proposals", "create"], { actions }));
  }

  /** Returns the proposals that the service shows, without their actions. */
  async proposals(): Promise<readonly Proposal[]> {
    return list(await this.#get(["proposals"]), "value").map((one) => proposalOf(one));
  }

  /** Reads a proposal with its actions. */
  async proposal(id: string): Promise<Proposal> {
    const found = await this.#get(["proposals", id]);
    return proposalOf(found, list(await this.#get(["proposals", id, "actions"]), "actions") as readonly Action[]);
  }

  /**
   * Proposes a text that the clean rooms of a contract may run, to the members with these ids.
   *
   * All whose budgets it charges have to be among them. Without any, these decide.
   */
  async proposeAnalysis(contract: string, id: string, analysis: object, approvers: readonly string[] = []): Promise<Document> {
    warnAboutIntegers(member(analysis, "amounts"));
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

  /** Reads a document that its approvers decide on, such as an analysis. */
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

  /** Accepts or rejects a document that was read, as one of its approvers. A single rejection rejects it. */
  async decide(document: Document, accept: boolean): Promise<Document> {
    if (document.proposal === undefined) {
      throw new TypeError(`${document.id} was not proposed when it was read: read it again`);
    }
    const vote = accept ? "vote_accept" : "vote_reject";
    await this.#change(["userdocuments", document.id, vote], { proposalId: document.proposal });
    return await this.document(document.id);
  }

  /** Votes on what was read: a contract that is proposed, or a proposal with its actions. */
  async vote(on: Contract | Proposal, accept: boolean): Promise<Proposal> {
    const vote = accept ? "vote_accept" : "vote_reject";
    if ("actions" in on) {
      if (on.actions.length === 0) {
        throw new TypeError("read the proposal before you vote on it: member.proposal(id)");
      }
      return proposalOf(await this.#change(["proposals", on.id, "ballots", vote]));
    }
    if (on.proposal === undefined) {
      throw new TypeError(`${on.id} was not proposed when it was read: read it again`);
    }
    return proposalOf(await this.#change(["contracts", on.id, vote], { proposalId: on.proposal }));
  }

  /** Withdraws an open proposal of this member. */
  async withdraw(proposal: Proposal): Promise<Proposal> {
    return proposalOf(await this.#change(["proposals", proposal.id, "withdraw"]));
  }

  /** Gives or withdraws the consent of this member to the execution of a contract, at once and without a vote. */
  async setConsent(contract: string, isGiven: boolean): Promise<void> {
    const target = path(["contracts", contract, "execution", isGiven ? "enable" : "disable"]);
    await this.#agent.ask({ method: "POST", path: target });
  }

  // What clean rooms do.

  /** Stores a secret for the clean rooms of a contract, and returns its id. An earlier value is replaced. */
  async storeSecret(contract: string, name: string, value: string): Promise<string> {
    const target = path(["contracts", contract, "secrets", name]);
    return text((await this.#agent.ask({ method: "PUT", path: target, body: { value } })).value, "secretId");
  }

  /** Returns the events of a contract, the earliest first. */
  async events(contract: string, filter: EventFilter = {}): Promise<readonly Event[]> {
    const { id, scope, since = 1 } = filter;
    const found = await this.#pages(path(["contracts", contract, "events"], { id, scope, from_seqno: String(since) }));
    return found.map(eventOf).sort((one, other) => one.seqno - other.seqno);
  }

  /** Returns the budgets of a contract, and what is left of them. */
  async budgets(contract: string): Promise<readonly Budget[]> {
    return budgetsOf(await this.#get(["contracts", contract, "budgets"]));
  }

  /** Returns what clean rooms have charged to the budgets of a contract, the earliest first. */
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
        throw new Refused("AnswerInvalid", "A page names itself as the next one");
      }
      if (typeof next === "string" && !next.startsWith("/")) {
        // It is added to the address of the agent, and could lead to another server.
        throw new Refused("AnswerInvalid", "A page does not name the next one by its path");
      }
      target = typeof next === "string" ? next : undefined;
    }
    return found;
  }

  /** Yields the events as they come, without end. It asks every two seconds. */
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
   * Asks an approved analysis, by the id of its document, with values for its parameters.
   *
   * The answer is a result with the id of the question, which its reviewers approve. If the answer to this call is lost, the same call
   * within ten minutes asks once; with an `id` of your own, it does so at any time.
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

  /** Returns the questions that were asked in a contract, the earliest first. */
  async questions(contract: string): Promise<readonly AskedQuestion[]> {
    const found = list(await this.#get(["contracts", contract, "questions"]), "value");
    const questions = found.map((one) => askedQuestionOf(contract, one));
    return questions.sort((one, other) => (one.time < other.time ? -1 : Number(one.time > other.time)));
  }

  /** Returns the answer to a question, the JSON that the program has given. It is opened as by `openResult`. */
  async readAnswer(result: CleanRoomResult): Promise<unknown> {
    return JSON.parse(Buffer.from(await this.openResult(result)).toString());
  }

  /** Returns the results that clean rooms of a contract have announced, without size and summary. */
  async results(contract: string): Promise<readonly CleanRoomResult[]> {
    return list(await this.#get(["contracts", contract, "results"]), "value").map((one) => resultOf(contract, one));
  }

  /** Reads a result: its name, size and summary, and who has approved it. */
  async result(contract: string, id: string): Promise<CleanRoomResult> {
    return resultOf(contract, await this.#get(["contracts", contract, "results", id]));
  }

  /**
   * Decrypts the encrypted file of a result, given by its path or as bytes, into memory.
   *
   * The answer to a question (`hasContent`) needs no file. Reviewers open it before they decide, recipients once it is approved. Nothing is
   * returned unless it is what the clean room has announced. The service records each opening, which the parties read with
   * `cgs result follow`.
   */
  async openResult(result: CleanRoomResult, file?: Uint8Array | string): Promise<Uint8Array> {
    const found: Uint8Array[] = [];
    const encrypted = await encryptedFile(this.#agent, result, file);
    for await (const piece of decrypt(this.#agent, result, encrypted)) {
      found.push(piece);
    }
    return Buffer.concat(found);
  }

  /** Decrypts a result as `openResult` does, of any size, to the new file `to`. */
  async saveResult(result: CleanRoomResult, file: Uint8Array | string | undefined, to: string): Promise<void> {
    await save(this.#agent, result, await encryptedFile(this.#agent, result, file), to);
  }

  /**
   * Approves a result as it was read, for its recipients.
   *
   * It is refused unless the file was opened by this agent, or the program says that it was checked in another way: `isUnread`.
   */
  async approve(
    result: CleanRoomResult,
    about: { readonly reason?: string; readonly isUnread?: boolean } = {},
  ): Promise<CleanRoomResult> {
    return await this.#decideResult(result, "approve", { reason: about.reason, unread: about.isUnread });
  }

  /** Rejects a result as it was read. That is final, and deletes its key. The other reviewers see the reason. */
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
