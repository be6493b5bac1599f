/** The clean room's side: what the contract grants to a program, from the sidecar that runs beside it. */

import { randomBytes } from "node:crypto";
import { basename } from "node:path";

import { type Amount, warnAboutIntegers, written } from "./amounts.js";
import { type Analysis, analysisOf, type Budget, budgetsOf, type Charge, chargeOf } from "./budgets.js";
import { type DataFile, filesOf, type OpenData } from "./data.js";
import { Refused, Unavailable } from "./errors.js";
import { Endpoint, list, member, OUTCOME_UNKNOWN, path, text } from "./http.js";
import { Unanswered } from "./once.js";
import { opened, type Opened } from "./opened.js";
import { type Question, questions } from "./questions.js";
import { checkFiles, Draft, measure, type Source } from "./results.js";

const DEFAULT_PORT = "8300";
const WAIT_SECONDS = 60;
const PREFIX_HEADER = "x-ms-ccr-governance-api-path-prefix";

/** Whether all parties consent. */
export interface Consent {
  readonly isGiven: boolean;
  readonly reason: string | undefined;
}

/** A result for its reviewers: `Pending`, `Approved` or `Rejected`. */
export interface Result {
  readonly id: string;
  readonly state: string;
}

/** What is said about a result. */
export interface Submission {
  /** The new file for the encrypted result. */
  readonly to: string;
  /** What reviewers read first. */
  readonly summary: string;
  /** The name of the result; that of its file unless it is given. */
  readonly name?: string;
  /** Where reviewers and recipients find the encrypted file. */
  readonly location?: string;
}

/** Claims and algorithm of a token. */
export interface TokenOptions {
  /** The subject; the contract unless another is named. */
  readonly subject?: string;
  readonly tenant?: string;
  readonly issuer?: string;
  readonly algorithm?: "RS256" | "PS256";
}

/** Settings of all requests. */
export interface CleanRoomOptions {
  /** The contract, if the sidecar has none of its own. */
  readonly contract?: string;
  /** Seconds to wait for a sidecar or service that does not answer yet; 60 unless it is given. */
  readonly wait?: number;
  /** Ends the requests and streams. They fail with the reason of the signal. */
  readonly signal?: AbortSignal;
}

/**
 * The sidecar of this clean room, as `cgs sidecar` serves it, or `cgs dev` for a trial.
 *
 * Without a URL it is at the port that `GOVERNANCE_PORT` names on this machine, or else at 8300. Nothing is sent before the first
 * request. A request waits up to `wait` seconds for a sidecar or service that does not answer yet.
 */
export class CleanRoom {
  #sidecar: Endpoint;
  #unanswered = new Unanswered();

  constructor(url?: string, options: CleanRoomOptions = {}) {
    const port = process.env["GOVERNANCE_PORT"] || DEFAULT_PORT;
    if (url === undefined && !/^\d+$/.test(port)) {
      throw new TypeError(`GOVERNANCE_PORT is "${port}", and no port, such as ${DEFAULT_PORT}`);
    }
    const { contract, wait = WAIT_SECONDS, signal } = options;
    this.#sidecar = new Endpoint(url ?? `http://127.0.0.1:${port}`, {
      unreachable: "SidecarUnreachable",
      headers: contract === undefined ? {} : { [PREFIX_HEADER]: path(["app", "contracts", contract]) },
      wait,
      signal,
      ready: path(["ready"]),
    });
  }

  /**
   * Returns this clean room with a time limit for each call, in seconds: `room.withTimeout(5).secret("ada/password")`.
   *
   * A call that takes longer fails with `Unavailable`, with the code `Timeout` or that of the last answer. For data, the limit is that
   * of opening them and of the wait for each piece, for `submit` that of each request.
   */
  withTimeout(seconds: number): CleanRoom {
    const other = new CleanRoom(this.#sidecar.url);
    other.#sidecar = this.#sidecar.limited(seconds);
    other.#unanswered = this.#unanswered;
    return other;
  }

  // What the parties have stored.

  /**
   * Returns a secret: `OWNER/NAME`, or the id that `cgs secret put` has printed.
   *
   * One that was stored with `--base64` comes as that text: `Buffer.from(await room.secret(…), "base64")`. Fails with `NotFound` if there
   * is none, and with `ConsentMissing` if a party has withdrawn its consent, as all releases do.
   */
  async secret(name: string): Promise<string> {
    return text(await this.#post(["secrets", ...parts(name)]), "value");
  }

  /** Stores a secret for the clean rooms of the contract, and returns its id. */
  async storeSecret(name: string, value: string): Promise<string> {
    const answer = await this.#sidecar.ask({ method: "PUT", path: path(["secrets", name]), body: { value } });
    return text(answer.value, "secretId");
  }

  /**
   * Opens data that a member has encrypted and granted: `OWNER/NAME`, or the id of their key.
   *
   * Iterate over the result for all bytes in their order, decrypted as they come, or give it to a reader of Parquet, which takes parts.
   * Where several files have the name, `file` is the one in the folder of the sidecar. A folder is a tar archive: see `files`.
   *
   * A transfer that is interrupted continues. Reading fails with `DataIncomplete` if the data end early, and with `Refused` and the code
   * `DataDamaged` if the file is damaged.
   */
  async open(name: string, file?: string): Promise<OpenData> {
    return await this.#open(name, file);
  }

  async #open(name: string, file: string | undefined): Promise<Opened> {
    const opening = randomBytes(16).toString("hex");
    return await opened(this.#sidecar, path(["data", ...parts(name)], { file, open: opening }));
  }

  /** Returns data as `open` does, as a whole. */
  async read(name: string, file?: string): Promise<Uint8Array> {
    return await (await this.#open(name, file)).whole();
  }

  /** Returns data that are a text in UTF-8, as a whole. */
  async text(name: string, file?: string): Promise<string> {
    return new TextDecoder("utf-8", { fatal: true }).decode(await this.read(name, file));
  }

  /** Yields the files of an encrypted folder. */
  async *files(name: string, file?: string): AsyncGenerator<DataFile, void, undefined> {
    yield* filesOf(await this.open(name, file));
  }

  /** Returns a document that the members have accepted. */
  async document(name: string): Promise<unknown> {
    return await this.#post(["memberdocuments", name]);
  }

  /** Returns a document that its approvers have accepted. */
  async userDocument(name: string): Promise<unknown> {
    return await this.#post(["userdocuments", name]);
  }

  /** Returns the text of a contract that only its parties and their clean rooms read. */
  async contractText(): Promise<unknown> {
    return await this.#post(["contracttext"]);
  }

  /** Returns the members of the service. */
  async members(): Promise<readonly unknown[]> {
    return list(await this.#post(["members"]), "value");
  }

  // What the parties allow, and what they see.

  /** Returns whether the parties, or the approvers of a document, consent. */
  async consent(to: "execution" | "logging" | "telemetry" = "execution", document?: string): Promise<Consent> {
    const check = ["consentcheck", to];
    const value = await this.#post(document === undefined ? check : ["userdocuments", document, ...check]);
    const reason = member(value, "reason");
    const message = member(reason, "message") ?? reason;
    return {
      isGiven: text(value, "status") === "enabled",
      reason: typeof message === "string" ? message : undefined,
    };
  }

  /**
   * Records an event, any JSON, which the parties read with `cgs event list`. Returns the id of its transaction.
   *
   * If the answer is lost, the event may have been recorded, and `Unavailable` has the code `OutcomeUnknown`. The same event, recorded
   * again within ten minutes, then counts once. Sidecars of earlier releases record it twice.
   */
  async event(data: unknown, about: { readonly id?: string; readonly scope?: string } = {}): Promise<string | undefined> {
    const content = JSON.stringify(data) as string | undefined;
    if (content === undefined) {
      throw new TypeError(`an event is any JSON, and not ${typeof data}`);
    }
    const { id, scope } = about;
    return await this.#unanswered.send(JSON.stringify(["events", id, scope, content]), async (requestId) => {
      const target = path(["events"], { id, scope, requestId });
      const known = { isRepeatable: false, hasId: true, look: "`cgs event list`" };
      return (await this.#sidecar.ask({ method: "PUT", path: target, body: data, ...known })).transaction;
    });
  }

  // What the program spends.

  /** Returns the budgets of the contract. */
  async budgets(): Promise<readonly Budget[]> {
    return budgetsOf((await this.#sidecar.ask({ method: "GET", path: path(["budgets"]) })).value);
  }

  /**
   * Charges budgets, all or none: `room.charge({ "privacy of vitals-2025": "0.5" })`.
   *
   * Charge before you compute: nothing is given back. Each call counts, unless both name the same `request` within ten minutes: then
   * read `isRepeated`. The parties read the purpose, unless results of the contract leave by approval only.
   *
   * If the answer is lost, the charge may have been made, and `Unavailable` has the code `OutcomeUnknown`. Compute nothing then. The next
   * call with the same amounts and purpose within ten minutes counts once with the lost one.
   */
  async charge(amounts: Readonly<Record<string, Amount>>, purpose?: string, request?: string): Promise<Charge> {
    warnAboutIntegers(amounts);
    const exact = Object.fromEntries(Object.entries(amounts).map(([name, amount]) => [name, written(amount)]));
    return chargeOf(await this.#charge(["budgets", "charge"], { amounts: exact, purpose }, request));
  }

  /**
   * Charges the budgets for a run of an approved analysis, and returns what to run.
   *
   * It is refused unless the owners of these budgets have approved the analysis, and the parameters are in its ranges. Run the text
   * that is returned, once: another run is another call. `request` is as for `charge`.
   */
  async runAnalysis(
    id: string,
    parameters: Readonly<Record<string, string | number>> = {},
    request?: string,
  ): Promise<Analysis> {
    return analysisOf(await this.#charge(["analyses", id, "run"], { parameters }, request));
  }

  /** Sends a request that counts once, however often the connection is lost. */
  async #charge(segments: readonly string[], body: object, request: string | undefined): Promise<unknown> {
    const send = async (requestId: string): Promise<unknown> => {
      const known = { hasId: true, look: "`cgs contract spending`" };
      const asked = { ...body, requestId };
      return (await this.#sidecar.ask({ method: "POST", path: path(segments), body: asked, ...known })).value;
    };
    if (request) {
      return await send(request);
    }
    const answer = await this.#unanswered.send(JSON.stringify([segments, body]), send);
    // Nobody has seen the answer to an earlier attempt.
    return { ...(answer as object), repeated: false };
  }

  /**
   * Yields the questions of the parties as they come: `for await (const question of room.questions()) …`.
   *
   * `question.begin()` returns what to run, and `question.answer(…)` ends it. One that is left without an answer comes again, first after
   * ten seconds, also if another program had begun with it. It asks every two seconds, and goes on after an outage. SIGTERM ends it once
   * the present question is done. With `wait`, it ends when no question has come for so many seconds.
   */
  questions(options: { readonly wait?: number } = {}): AsyncGenerator<Question, void, undefined> {
    return questions(this.#sidecar, options.wait);
  }

  // What identifies the clean room to others.

  /** Returns an ID token for a cloud or another relying party, valid for five minutes. */
  async token(audience: string, options: TokenOptions = {}): Promise<string> {
    const { subject: sub, tenant: tenantId, issuer: iss, algorithm: alg } = options;
    const target = path(["oauth", "token"], { aud: audience, sub, tenantId, iss, alg });
    return text((await this.#sidecar.ask({ method: "GET", path: target })).value, "value");
  }

  /**
   * Returns a certificate of the contract's authority for a public key, both in PEM.
   *
   * `subject` is such as `CN=room`, and `names` has those for TLS, such as `dNSName:room.example`.
   */
  async certificate(
    publicKey: string,
    about: { readonly subject: string; readonly names?: readonly string[]; readonly days?: number },
  ): Promise<string> {
    const { subject: subjectName, names: subjectAlternateNames = [], days: validityPeriodDays } = about;
    const wanted = { publicKey, subjectName, subjectAlternateNames, validityPeriodDays };
    return text(await this.#post(["ca", "generateEndorsedCert"], wanted), "cert");
  }

  /** Returns a signature with the key of the service (RSASSA-PSS with SHA-256). */
  async sign(payload: Uint8Array): Promise<Uint8Array> {
    const wanted = { payload: Buffer.from(payload).toString("base64") };
    return Buffer.from(text(await this.#post(["signing", "sign"], wanted), "value"), "base64");
  }

  // Results that leave by approval.

  /**
   * Announces a result, its content or the path of its file, to its reviewers, and writes it encrypted to a new file.
   *
   * Only the reviewers, and after their approval the recipients, get the key: store the file where they can fetch it.
   */
  async submit(result: Source, about: Submission): Promise<Result> {
    const { to, summary, location } = about;
    const name = about.name ?? (typeof result === "string" ? basename(result) : undefined);
    if (name === undefined) {
      throw new TypeError("name the result: a content has no file name");
    }
    await checkFiles(result, to);
    const measured = await measure(result);
    // Nothing is announced that cannot be written.
    const draft = await Draft.create(to, measured.size);
    try {
      const announced = await this.#announce(draft, { name, ...measured, summary, location });
      await draft.write(Buffer.from(text(announced, "key"), "base64"), result, measured);
      const state = await this.#post(["results", draft.id]);
      if (text(state, "commitment") !== text(announced, "commitment")) {
        draft.isAnnounced = false;
        throw new Refused("ResultAlreadyAnnounced", "The result was announced again with another key: submit it again");
      }
      await draft.publish();
      return { id: draft.id, state: text(state, "state") };
    } finally {
      await draft.end();
    }
  }

  /** Announces a result. With an id of its own, that can be repeated. */
  async #announce(draft: Draft, body: object): Promise<unknown> {
    draft.isAnnounced = true;
    try {
      const known = { hasId: true, look: "`cgs result list`" };
      return (await this.#sidecar.ask({ method: "PUT", path: path(["results", draft.id]), body, ...known })).value;
    } catch (error) {
      if (error instanceof Unavailable) {
        draft.isAnnounced = error.code === OUTCOME_UNKNOWN;
      }
      if (!(error instanceof Refused)) {
        throw error;
      }
      // The cause is an earlier attempt without an answer.
      draft.isAnnounced = error.cause !== undefined;
      if (error.code !== "ResultAlreadyAnnounced" || !draft.isInherited) {
        throw error;
      }
    }
    // The id is that of another result.
    await draft.renew();
    return await this.#announce(draft, body);
  }

  /** Returns the state of a result. */
  async result(id: string): Promise<Result> {
    return { id, state: text(await this.#post(["results", id]), "state") };
  }

  async #post(segments: readonly string[], body?: unknown): Promise<unknown> {
    return (await this.#sidecar.ask({ method: "POST", path: path(segments), body })).value;
  }
}

/** Separates the owner from the name, which may contain further slashes. */
function parts(name: string): string[] {
  const at = name.indexOf("/");
  return at < 0 ? [name] : [name.slice(0, at), name.slice(at + 1)];
}
