/** The workload API, which gives access to a contract's secrets, data and other resources through the sidecar. */

import { randomBytes } from "node:crypto";
import { basename } from "node:path";

import { type Amount, refuseIntegers, written } from "./amounts.js";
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

/** The result of a consent check. `isGiven` is true if all parties consent. */
export interface Consent {
  readonly isGiven: boolean;
  readonly reason: string | undefined;
}

/** A result that has been submitted for review. Its state is `Pending`, `Approved` or `Rejected`. */
export interface Result {
  readonly id: string;
  readonly state: string;
}

/** The details of a result that is submitted for review. */
export interface Submission {
  /** The path to write the encrypted result to. The file must not exist yet. */
  readonly to: string;
  /** A short description, which is the first thing that the reviewers see. */
  readonly summary: string;
  /** The name of the result. Defaults to the name of the source file. */
  readonly name?: string;
  /** The location from which reviewers and recipients can download the encrypted file. */
  readonly location?: string;
}

/** Options that set the claims and signing algorithm of an ID token. */
export interface TokenOptions {
  /** The token's subject. Defaults to the contract. */
  readonly subject?: string;
  readonly tenant?: string;
  readonly issuer?: string;
  readonly algorithm?: "RS256" | "PS256";
}

/** Options that apply to every request made by the client. */
export interface CleanRoomOptions {
  /** The contract to use if the sidecar was started without one. */
  readonly contract?: string;
  /** How long to wait, in seconds, for a sidecar or service that is not responding yet. Defaults to 60. */
  readonly wait?: number;
  /** A signal that aborts all requests and streams. They then fail with the signal's reason. */
  readonly signal?: AbortSignal;
}

/**
 * A client for the clean room's sidecar. Start the sidecar with `cgs sidecar`, or with `cgs dev` for local testing.
 *
 * By default, the client connects to the local port given by `GOVERNANCE_PORT`, or to port 8300 if that variable is not
 * set. It does not connect until the first request. If the sidecar or the service is not responding yet, each request
 * waits for up to `wait` seconds.
 */
export class CleanRoom {
  #sidecar: Endpoint;
  #unanswered = new Unanswered();

  constructor(url?: string, options: CleanRoomOptions = {}) {
    const port = process.env["GOVERNANCE_PORT"] || DEFAULT_PORT;
    if (url === undefined && !/^\d+$/.test(port)) {
      throw new TypeError(`GOVERNANCE_PORT must be a port number such as ${DEFAULT_PORT}, but is "${port}"`);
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
   * Returns a copy of the client that applies a timeout to each call.
   *
   * For example, `room.withTimeout(5).secret("ada/password")` throws `Unavailable` after five seconds. The error's code
   * is either `Timeout` or the code from the last response. When you read data, the timeout applies separately to
   * opening the file and to each chunk. For `submit`, the timeout applies to each request.
   */
  withTimeout(seconds: number): CleanRoom {
    const other = new CleanRoom(this.#sidecar.url);
    other.#sidecar = this.#sidecar.limited(seconds);
    other.#unanswered = this.#unanswered;
    return other;
  }

  // What the parties have stored.

  /**
   * Returns the secret identified by `OWNER/NAME`, or by the ID that `cgs secret put` printed.
   *
   * A secret that was stored with `--base64` is returned in encoded form, so decode it with
   * `Buffer.from(await room.secret(…), "base64")`.
   *
   * Throws `NotFound` if the secret does not exist. As with every key release, the call throws `ConsentMissing` if a
   * party has withdrawn consent.
   */
  async secret(name: string): Promise<string> {
    return text(await this.#post(["secrets", ...parts(name)]), "value");
  }

  /** Stores a secret for the contract's clean rooms and returns its ID. */
  async storeSecret(name: string, value: string): Promise<string> {
    const answer = await this.#sidecar.ask({ method: "PUT", path: path(["secrets", name]), body: { value } });
    return text(answer.value, "secretId");
  }

  /**
   * Opens a dataset that a member has encrypted and granted to the contract.
   *
   * `name` is either `OWNER/NAME` or the ID of the data key. If several files in the sidecar's data directory match the
   * name, use `file` to select one. An encrypted directory is returned as a tar archive, which you can unpack with the
   * `files` method.
   *
   * Iterate over the result to stream the decrypted bytes, or pass it to a Parquet reader for random access.
   *
   * Interrupted transfers resume automatically. Reading throws `DataIncomplete` if the data ends prematurely, or
   * `Refused` with the code `DataDamaged` if the file is corrupt.
   *
   * If the owner's key service or storage fails, the error is `Refused` with the code `OwnerServiceRefused`,
   * `NotFound` with the code `DataNotFound`, or `Unavailable` with the code `OwnerServiceUnavailable`. The error's
   * `step` identifies what failed, and its message says how the owner can fix it.
   */
  async open(name: string, file?: string): Promise<OpenData> {
    return await this.#open(name, file);
  }

  async #open(name: string, file: string | undefined): Promise<Opened> {
    const opening = randomBytes(16).toString("hex");
    return await opened(this.#sidecar, path(["data", ...parts(name)], { file, open: opening }));
  }

  /** Reads an entire dataset into memory. The arguments are the same as for `open`. */
  async read(name: string, file?: string): Promise<Uint8Array> {
    return await (await this.#open(name, file)).whole();
  }

  /** Reads an entire dataset into memory and decodes it as UTF-8. */
  async text(name: string, file?: string): Promise<string> {
    return new TextDecoder("utf-8", { fatal: true }).decode(await this.read(name, file));
  }

  /** Yields the path and content of each file in an encrypted directory. */
  async *files(name: string, file?: string): AsyncGenerator<DataFile, void, undefined> {
    yield* filesOf(await this.open(name, file));
  }

  /** Returns an accepted member document. */
  async document(name: string): Promise<unknown> {
    return await this.#post(["memberdocuments", name]);
  }

  /** Returns a user document that its approvers have accepted. */
  async userDocument(name: string): Promise<unknown> {
    return await this.#post(["userdocuments", name]);
  }

  /** Returns the contract's sealed text, which only the parties and their clean rooms can read. */
  async contractText(): Promise<unknown> {
    return await this.#post(["contracttext"]);
  }

  /** Returns the list of consortium members. */
  async members(): Promise<readonly unknown[]> {
    return list(await this.#post(["members"]), "value");
  }

  // What the parties allow, and what they see.

  /**
   * Checks whether the parties currently consent. If you pass `document`, the method checks that document's approvers
   * instead.
   *
   * Consent is tracked separately for `execution`, `logging` and `telemetry`.
   */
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
   * Records an audit event and returns its transaction ID.
   *
   * `data` can be any JSON value, and the parties can read it with `cgs event list`.
   *
   * If the response is lost, the call throws `Unavailable` with the code `OutcomeUnknown`, and the event may or may not
   * have been recorded. Retrying the same event within ten minutes does not create a duplicate, unless the sidecar is
   * too old to deduplicate events.
   */
  async event(data: unknown, about: { readonly id?: string; readonly scope?: string } = {}): Promise<string | undefined> {
    const content = JSON.stringify(data) as string | undefined;
    if (content === undefined) {
      throw new TypeError(`an event must be a JSON value, not ${typeof data}`);
    }
    const { id, scope } = about;
    return await this.#unanswered.send(JSON.stringify(["events", id, scope, content]), async (requestId) => {
      const target = path(["events"], { id, scope, requestId });
      const known = { isRepeatable: false, hasId: true, look: "`cgs event list`" };
      return (await this.#sidecar.ask({ method: "PUT", path: target, body: data, ...known })).transaction;
    });
  }

  // What the program spends.

  /** Returns the contract's budgets. */
  async budgets(): Promise<readonly Budget[]> {
    return budgetsOf((await this.#sidecar.ask({ method: "GET", path: path(["budgets"]) })).value);
  }

  /**
   * Charges one or more budgets atomically, as in `room.charge({"privacy of vitals-2025": "0.5"})`.
   *
   * Always charge the budgets before you run the computation. Charges are never refunded. Every call is charged, unless
   * it repeats the `request` ID of a call made in the last ten minutes. For a repeated call, `isRepeated` is true. The
   * parties can read `purpose`, except in contracts that require results to be approved before they leave the clean
   * room.
   *
   * If the response is lost, the call throws `Unavailable` with the code `OutcomeUnknown`. The charge may or may not
   * have been made, so do not start computing. If you retry with the same amounts and purpose within ten minutes, the
   * budgets are charged only once.
   */
  async charge(amounts: Readonly<Record<string, Amount>>, purpose?: string, request?: string): Promise<Charge> {
    refuseIntegers(amounts);
    const exact = Object.fromEntries(Object.entries(amounts).map(([name, amount]) => [name, written(amount)]));
    return chargeOf(await this.#charge(["budgets", "charge"], { amounts: exact, purpose }, request));
  }

  /**
   * Charges the budgets for one run of an approved analysis and returns the analysis to run.
   *
   * The request is refused unless the budget owners have approved the analysis and the parameters are within the
   * approved ranges. Run the returned analysis only once, and call this method again for each additional run. The
   * `request` argument works the same way as in `charge`.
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
   * Yields the parties' queries as they arrive, as in `for await (const question of room.questions()) …`.
   *
   * For each query, call `question.begin()` to get the analysis to run, and then `question.answer(…)` to complete
   * it. An unanswered query is delivered again, even if another workload process has already started on it. The
   * first redelivery happens after ten seconds.
   *
   * The iterator polls every two seconds and resumes after an outage. On SIGTERM, it stops once the current query
   * has been handled. If `wait` is set, the iterator also stops when no query has arrived for that many seconds.
   *
   * If you list the analysis `languages` that the workload understands, it receives only queries in those languages.
   * Otherwise, it receives all queries except those in `people_3` and the runs of jobs.
   */
  questions(
    options: { readonly wait?: number; readonly languages?: readonly string[] } = {},
  ): AsyncGenerator<Question, void, undefined> {
    return questions(this.#sidecar, options.wait, options.languages ?? []);
  }

  // What identifies the clean room to others.

  /** Returns an ID token for a cloud provider or another relying party. The token is valid for five minutes. */
  async token(audience: string, options: TokenOptions = {}): Promise<string> {
    const { subject: sub, tenant: tenantId, issuer: iss, algorithm: alg } = options;
    const target = path(["oauth", "token"], { aud: audience, sub, tenantId, iss, alg });
    return text((await this.#sidecar.ask({ method: "GET", path: target })).value, "value");
  }

  /**
   * Requests a certificate for a public key from the contract's certificate authority.
   *
   * The key and the certificate are both PEM-encoded. `subject` is a distinguished name such as `CN=room`, and `names`
   * lists the subject alternative names for TLS, such as `dNSName:room.example`.
   */
  async certificate(
    publicKey: string,
    about: { readonly subject: string; readonly names?: readonly string[]; readonly days?: number },
  ): Promise<string> {
    const { subject: subjectName, names: subjectAlternateNames = [], days: validityPeriodDays } = about;
    const wanted = { publicKey, subjectName, subjectAlternateNames, validityPeriodDays };
    return text(await this.#post(["ca", "generateEndorsedCert"], wanted), "cert");
  }

  /** Signs a payload with a key held by the service (RSASSA-PSS with SHA-256) and returns the signature. */
  async sign(payload: Uint8Array): Promise<Uint8Array> {
    const wanted = { payload: Buffer.from(payload).toString("base64") };
    return Buffer.from(text(await this.#post(["signing", "sign"], wanted), "value"), "base64");
  }

  // Results that leave by approval.

  /**
   * Submits a result for review and writes an encrypted copy to a new file.
   *
   * `result` is either the content as bytes or a file path. The decryption key is released only to the reviewers and,
   * once they approve, to the recipients. Store the encrypted file where they can download it.
   */
  async submit(result: Source, about: Submission): Promise<Result> {
    const { to, summary, location } = about;
    const name = about.name ?? (typeof result === "string" ? basename(result) : undefined);
    if (name === undefined) {
      throw new TypeError("`name` is required when the result is passed as bytes");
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
        throw new Refused("ResultAlreadyAnnounced", "The result was resubmitted with a different key. Submit it again");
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

  /** Returns the review state of a submitted result. */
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
