/**
 * An in-memory clean room for testing workloads. It requires neither the `cgs` binary nor a running service.
 *
 *     import { FakeCleanRoom } from "cgs/testing";
 *
 *     const room = await FakeCleanRoom.start({ data: { "ada/patients": Buffer.from("person,age\n1,71\n") } });
 *     await main();
 *     assert.deepEqual(room.events, [{ rows: 1 }]);
 *     await room.close();
 *
 * It responds with the same error codes and messages as `cgs dev`.
 */

import { type Amount, refuseIntegers } from "../amounts.js";
import { Member } from "../member.js";
import { agent } from "./agent.js";
import { billionths } from "./amounts.js";
import { Contract } from "./contract.js";
import { documents as documentRoutes } from "./documents.js";
import { proposals } from "./proposals.js";
import { type Asked, questions } from "./questions.js";
import { type Running, serve } from "./server.js";
import { sidecar } from "./sidecar.js";

/**
 * The initial contents of a `FakeCleanRoom`.
 *
 * Secrets and datasets are named `OWNER/NAME`, and their owners become the parties. If there are no secrets or
 * datasets, the only party is `ada`.
 */
export interface Brought {
  readonly secrets?: Readonly<Record<string, string>>;
  /** Datasets, each given as bytes or as the path of a file or directory. */
  readonly data?: Readonly<Record<string, Uint8Array | string>>;
  readonly budgets?: Readonly<Record<string, Amount>>;
  /** The units of the budgets that have one, keyed by budget name. */
  readonly budgetUnits?: Readonly<Record<string, "rho">>;
  /** Accepted documents, keyed by name. */
  readonly documents?: Readonly<Record<string, unknown>>;
  /** Approved analyses, keyed by name. */
  readonly analyses?: Readonly<Record<string, object>>;
  /**
   * Table descriptions that the data owners have accepted. A table called `patients` is stored as the document
   * `trial.patients`.
   */
  readonly tables?: Readonly<Record<string, object>>;
}

/**
 * An in-memory clean room that simulates a contract called `trial` and its parties.
 *
 * Until the fake is closed, `new CleanRoom()` and `new Member()` connect to it automatically, even from subprocesses.
 *
 * Tokens and signatures are well-formed but cannot be verified. Certificates are not supported.
 */
export class FakeCleanRoom {
  readonly #contract: Contract;
  readonly #questions: ReadonlyMap<string, Asked>;
  readonly #server: Running;
  readonly #earlier: ReadonlyMap<string, string | undefined>;

  private constructor(contract: Contract, asked: ReadonlyMap<string, Asked>, server: Running) {
    this.#contract = contract;
    this.#questions = asked;
    this.#server = server;
    this.#earlier = new Map(Object.keys(this.settings).map((name) => [name, process.env[name]]));
    Object.assign(process.env, this.settings);
  }

  /** Starts a fake clean room and sets the environment variables that point clients to it. */
  static async start(brought: Brought = {}): Promise<FakeCleanRoom> {
    const { secrets = {}, data = {}, budgets = {}, documents = {}, analyses = {}, tables = {} } = brought;
    const owners = [...Object.keys(secrets), ...Object.keys(data)].map((name) => parts(name)[0]);
    const contract = new Contract("trial", owners.length === 0 ? ["ada"] : [...new Set(owners)].sort());
    for (const [id, value] of Object.entries(secrets)) {
      const [owner, name] = parts(id);
      contract.store(contract.owner(owner), name, value);
    }
    for (const [id, content] of Object.entries(data)) {
      contract.addData(...parts(id), content);
    }
    refuseIntegers(budgets);
    for (const [name, amount] of Object.entries(budgets)) {
      contract.budgets.set(name, { most: billionths(amount), left: billionths(amount) });
    }
    for (const [name, unit] of Object.entries(brought.budgetUnits ?? {})) {
      if (!contract.budgets.has(name) || unit !== "rho") {
        throw new RangeError(`budgetUnits must map the name of a budget to "rho", not "${name}" to "${unit}"`);
      }
      contract.budgetUnits.set(name, unit);
    }
    for (const [id, document] of Object.entries(documents)) {
      contract.documents.set(id, document);
    }
    for (const [id, analysis] of Object.entries(analyses)) {
      contract.analyses.set(id, { ...analysis });
    }
    for (const [name, table] of Object.entries(tables)) {
      contract.addTable(name, { ...table });
    }
    const asked = new Map<string, Asked>();
    const members = [...agent(contract), ...proposals(contract), ...documentRoutes(contract)];
    const routes = [...sidecar(contract), ...members, ...questions(contract, asked)];
    return new FakeCleanRoom(contract, asked, await serve(routes));
  }

  /** Stops the fake and restores the environment variables. */
  async close(): Promise<void> {
    for (const [name, value] of this.#earlier) {
      if (value === undefined) {
        delete process.env[name];
      } else {
        process.env[name] = value;
      }
    }
    await this.#server.stop();
  }

  /** The URL to pass to `new CleanRoom(url)` or `new Member(url)`. */
  get url(): string {
    return `http://127.0.0.1:${this.#server.port}`;
  }

  /** The environment variables that point clients to the fake. */
  get settings(): Readonly<Record<string, string>> {
    return { GOVERNANCE_PORT: String(this.#server.port), CGS_AGENT_URL: this.url };
  }

  /** Returns a client that acts as one of the parties. Use it to withdraw consent, vote and review results. */
  member(party: string): Member {
    return new Member(this.url, { token: party });
  }

  /**
   * Submits a query as the first party and returns its ID.
   *
   * Invalid parameter values are refused, as they are by `Member.ask`. To process the pending queries and then stop,
   * iterate over `CleanRoom.questions({ wait: 0 })`.
   */
  async ask(analysis: string, parameters: Readonly<Record<string, string | number>> = {}, id?: string): Promise<string> {
    const [party = ""] = this.#contract.parties.keys();
    return (await this.member(party).ask(this.#contract.name, analysis, parameters, id)).id;
  }

  /** The answers that workloads have submitted, keyed by query ID. */
  get answers(): Readonly<Record<string, unknown>> {
    const answered = [...this.#questions.values()].filter(({ content }) => content !== undefined);
    return Object.fromEntries(answered.map(({ id, content }) => [id, JSON.parse(content ?? "")]));
  }

  /** The error codes of queries that workloads could not start, keyed by query ID. */
  get failures(): Readonly<Record<string, string>> {
    const failed = [...this.#questions.values()].flatMap(({ id, failure }) => (failure === undefined ? [] : [[id, failure]]));
    return Object.fromEntries(failed);
  }

  /** The secrets and datasets released to workloads, as `OWNER/NAME`, in order of release. */
  get releases(): readonly string[] {
    return [...this.#contract.releases];
  }

  /** The events that workloads have recorded. */
  get events(): readonly unknown[] {
    return this.#contract.events.map(({ about }) => about["data"]);
  }
}

/** Separates the owner from the name. */
function parts(id: string): [owner: string, name: string] {
  const at = id.indexOf("/");
  if (at < 1 || at === id.length - 1) {
    throw new TypeError(`"${id}" is not a valid secret or dataset name. Use OWNER/NAME`);
  }
  return [id.slice(0, at), id.slice(at + 1)];
}
