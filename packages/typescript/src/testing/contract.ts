/** A contract in memory: what its parties bring, allow and decide, with the refusals of the service. */

import { createHash, randomBytes } from "node:crypto";
import { statSync } from "node:fs";

import { left, shown, spent } from "./amounts.js";
import { type Fields, invalid, Refusal } from "./server.js";

const MAX_SECRET = 25_600;
/** Time for which a request with an id counts once. */
const REMEMBERED_MS = 600_000;

/** What a program has recorded: an event, or a charge. */
export interface Recorded {
  readonly seqno: number;
  readonly time: Date;
  readonly about: Fields;
}

/** Data, and the name of their encrypted file. */
export interface Granted {
  readonly file: string;
  /** The bytes, or the path of a file or folder. */
  readonly content: Uint8Array | string;
}

/** A result, with the key of its file. */
export interface Submitted {
  readonly id: string;
  readonly about: Fields;
  readonly key: Buffer;
  readonly commitment: string;
  readonly reasons: Record<string, string>;
  approvals: readonly string[];
  state: string;
  rejectedBy: string | undefined;
  isReviewed: boolean;
  /** The encrypted file, if the service keeps it: that of an answer. */
  readonly content?: Buffer;
}

/** The contract, and all that clean rooms and members do with it. */
export class Contract {
  /** Ids of the parties by their names. */
  readonly parties: ReadonlyMap<string, string>;
  readonly secrets = new Map<string, string>();
  /** By the id of their key. */
  readonly data = new Map<string, Granted>();
  /** The agreed amount, and what is left of it. */
  readonly budgets = new Map<string, { readonly most: bigint; left: bigint }>();
  readonly budgetUnits = new Map<string, string>();
  readonly documents = new Map<string, unknown>();
  readonly analyses = new Map<string, Fields>();
  readonly tables = new Map<string, Fields>();
  /** Who has accepted an analysis or table, by its id, if that were not all parties. */
  readonly approvers = new Map<string, readonly string[]>();
  readonly releases: string[] = [];
  readonly events: Recorded[] = [];
  readonly charges: Recorded[] = [];
  readonly results = new Map<string, Submitted>();
  withdrawn: readonly string[] = [];
  readonly #requests = new Map<string, { readonly at: number; readonly seqno: number }>();
  #seqno = 0;

  constructor(
    readonly name: string,
    parties: readonly string[],
  ) {
    this.parties = new Map(parties.map((party) => [party, createHash("sha256").update(party).digest("hex")]));
  }

  /** Returns the sequence number of a new transaction. */
  record(): number {
    return ++this.#seqno;
  }

  /** Fails for another contract. */
  require(name: string): void {
    if (name !== this.name) {
      throw new Refusal(404, "ContractNotFound", "A contract with the specified id was not found.");
    }
  }

  // Consent.

  /** Returns who has withdrawn the consent. */
  obstacle(): string | undefined {
    const members = this.withdrawn.map((party) => `m[${this.parties.get(party)}]`).join(", ");
    return members === "" ? undefined : `Contract has been disabled by the following member(s): ${members}.`;
  }

  /** Fails unless all parties consent. */
  requireConsent(): void {
    const message = this.obstacle();
    if (message !== undefined) {
      throw new Refusal(403, "ContractDisabled", message);
    }
  }

  // Secrets, and the keys of data.

  /** Returns the id of a party. */
  owner(name: string): string {
    const id = this.parties.get(name);
    if (id === undefined) {
      const message =
        `No member is named "${name}". If the owner has left, the service withholds its data. ` +
        "Otherwise, use the secret ID instead.";
      throw new Refusal(400, "MemberNotFound", message);
    }
    return id;
  }

  /** Stores a secret, and returns its id. */
  store(owner: string, name: string, value: unknown): string {
    if (typeof value !== "string") {
      throw new Refusal(400, "ValueMissing", "value must be a string.");
    }
    if (value === "") {
      throw new Refusal(400, "ValueMissing", "Value must be supplied.");
    }
    if (value.length > MAX_SECRET) {
      const message = `Length of the value should not exceed ${MAX_SECRET} characters. Input is ${value.length} characters.`;
      throw new Refusal(400, "ValueTooLarge", message);
    }
    const id = `${owner}_${name}`;
    this.secrets.set(id, value);
    return id;
  }

  /** Returns a secret, and records that. */
  release(id: string): string {
    const value = this.secrets.get(id);
    if (value === undefined) {
      throw new Refusal(404, "SecretNotFound", `A secret with the specified id '${id}' was not found.`);
    }
    this.requireConsent();
    this.record();
    const at = id.indexOf("_");
    const owner = [...this.parties].find(([, member]) => member === id.slice(0, at));
    this.releases.push(`${owner?.[0] ?? id.slice(0, at)}/${id.slice(at + 1)}`);
    return value;
  }

  /** Grants data, whose file has a name of its own. */
  addData(owner: string, name: string, content: Uint8Array | string): void {
    if ([...this.data.keys()].some((id) => id.slice(id.indexOf("_") + 1) === name)) {
      throw new TypeError(`two datasets are named ${name}. The clean room looks up files by name, so rename one`);
    }
    const isFolder = typeof content === "string" && statSync(content).isDirectory();
    const id = this.store(this.owner(owner), name, randomBytes(32).toString("hex"));
    this.data.set(id, { file: isFolder ? `${name}.tar.age` : `${name}.age`, content });
  }

  /** Describes data, whose owner has accepted that. */
  addTable(name: string, table: Fields): void {
    const owner = String(table["data"]).replace(/\/.*$/, "");
    const member = this.parties.get(owner);
    if (member === undefined) {
      throw new TypeError(`the table ${name} does not refer to a party's dataset. Set its data to OWNER/NAME`);
    }
    this.tables.set(`${this.name}.${name}`, table);
    this.approvers.set(`${this.name}.${name}`, [member]);
  }

  /** Returns an accepted analysis or table as the document that it is. */
  userDocument(id: string): Fields | undefined {
    const analysis = this.analyses.get(id);
    const table = this.tables.get(id);
    return analysis === undefined ? table && { table } : { analysis };
  }

  // Budgets.

  /** Returns the budgets as the service does. */
  shownBudgets(): Fields {
    const budgets = [...this.budgets].map(([name, { most, left }]) => ({
      ...shownBudget(name, most, left),
      unit: this.budgetUnits.get(name),
    }));
    return { budgets };
  }

  /** Charges all amounts, or none. */
  charge(amounts: ReadonlyMap<string, bigint>, request: unknown, about: Fields): Fields {
    this.requireConsent();
    const budgets = [...amounts].map(([name, amount]) => ({ name, amount, budget: this.#budget(name) }));
    const shownLeft = (): Fields => left("left", new Map(budgets.map(({ name, budget }) => [name, budget.left])));
    const charged = spent("amounts", amounts);
    const earlier = this.earlier("charge", request, [about, charged]);
    if (earlier !== undefined) {
      return { ...shownLeft(), transactionId: `2.${earlier}`, repeated: true };
    }
    this.requireLeft(amounts, []);
    for (const { amount, budget } of budgets) {
      budget.left -= amount;
    }
    const rest = shownLeft();
    const seqno = this.record();
    this.charges.push({ seqno, time: new Date(), about: { ...about, ...charged, ...rest } });
    this.remember("charge", request, [about, charged], seqno);
    return { ...rest, transactionId: `2.${seqno}` };
  }

  /** Fails unless the budgets are enough for these amounts, and for those that waiting questions will take. */
  requireLeft(amounts: ReadonlyMap<string, bigint>, waiting: readonly ReadonlyMap<string, bigint>[]): void {
    for (const [name, amount] of amounts) {
      const { most, left: found } = this.#budget(name);
      const rest = waiting.reduce((sum, other) => sum - (other.get(name) ?? 0n), found);
      if (amount > rest) {
        const has = `Budget '${name}' in contract '${this.name}' has ${shown(rest)} left out of ${shown(most)}`;
        const advice = "Increasing the budget requires the approval of all parties.";
        const message = `${has}, but this request needs ${shown(amount)}. ${advice}`;
        throw new Refusal(403, "BudgetExhausted", message);
      }
    }
  }

  /** Says which of these budgets the contract does not have. */
  budgetMissing(names: readonly string[]): string | undefined {
    const unknown = names.find((name) => !this.budgets.has(name));
    if (unknown === undefined) {
      return undefined;
    }
    const known = [...this.budgets.keys()].map((one) => `'${one}'`).join(", ");
    const sentence = known === "" ? "The contract has no budgets (terms.budgets)." : `Available budgets: ${known}.`;
    return `Contract '${this.name}' has no budget '${unknown}'. ${sentence}`;
  }

  #budget(name: string): { readonly most: bigint; left: bigint } {
    const budget = this.budgets.get(name);
    if (budget === undefined) {
      throw new Refusal(404, "BudgetNotFound", this.budgetMissing([name]) ?? "");
    }
    return budget;
  }

  // Requests that are repeated.

  /** Returns the transaction that has counted the same request, if it was in the last ten minutes. */
  earlier(kind: string, request: unknown, content: unknown): number | undefined {
    if (request === undefined || request === null) {
      return undefined;
    }
    if (typeof request !== "string") {
      throw invalid("requestId must be a string.");
    }
    const counted = this.#requests.get(JSON.stringify([kind, request, content]));
    return counted !== undefined && Date.now() - counted.at < REMEMBERED_MS ? counted.seqno : undefined;
  }

  /** Remembers a request that has an id. */
  remember(kind: string, request: unknown, content: unknown, seqno: number): void {
    if (typeof request === "string") {
      this.#requests.set(JSON.stringify([kind, request, content]), { at: Date.now(), seqno });
    }
  }

  // Results.

  /** Announces a result, again with another key. */
  announce(id: string, about: Fields): Submitted {
    const missing = ["name", "digest", "size", "summary"].find((name) => about[name] === undefined);
    if (missing !== undefined) {
      throw invalid(`data is missing the field ${missing}.`);
    }
    this.requireConsent();
    const known = this.results.get(id);
    if (known !== undefined && (known.state !== "Pending" || JSON.stringify(known.about) !== JSON.stringify(about))) {
      const message = `Contract ${this.name} already has a result with ID '${id}'. Choose a different ID.`;
      throw new Refusal(409, "ResultAlreadyAnnounced", message);
    }
    this.record();
    const result = submitted(id, about, randomBytes(32));
    this.results.set(id, result);
    return result;
  }

  /** Returns a result. */
  result(id: string): Submitted {
    const found = this.results.get(id);
    if (found === undefined) {
      throw new Refusal(404, "ResultNotFound", `Contract ${this.name} has no result with ID '${id}'.`);
    }
    return found;
  }
}

/** Returns a result that nobody has reviewed. */
export function submitted(id: string, about: Fields, key: Buffer): Submitted {
  return {
    id,
    about,
    key,
    commitment: randomBytes(32).toString("hex"),
    reasons: {},
    approvals: [],
    state: "Pending",
    rejectedBy: undefined,
    isReviewed: false,
  };
}

function shownBudget(name: string, most: bigint, rest: bigint): Fields {
  const amounts = { ...spent("most", new Map([[name, most]])), ...left("left", new Map([[name, rest]])) };
  return { name, ...Object.fromEntries(Object.entries(amounts).map(([member, amount]) => [member, (amount as Fields)[name]])) };
}
