/** HTTP to a sidecar or an agent: time limits, repetitions, no redirects, and no proxies. */

import type { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

import { connect, exchange, reasonOf } from "./connection.js";
import { CgsError, Refused, refusal, Unavailable } from "./errors.js";
import type { Response } from "./message.js";

/** Longer than a sidecar takes, which answers within two minutes. */
const ANSWER_TIMEOUT_MS = 130_000;
const FORGET_TIMEOUT_SECONDS = 1;
const MAX_ANSWER_BYTES = 64 << 20;
export const FIRST_PAUSE_MS = 50;
export const LONGEST_PAUSE_MS = 2_000;
const NOTICE_AFTER_MS = 1_000;
/** Time after which a server is asked whether it is ready before it gets a request that cannot be repeated. */
const IDLE_MS = 2_000;
const TRANSACTION = "x-ms-ccf-transaction-id";
/** Names the sidecar that has received locked data. It is sent back, so that a restarted one refuses this program. */
const SIDECAR_PROCESS = "x-cgs-sidecar-process";
/** That header for each port. All clients share it, because one can submit what another has read. */
const attachments = new Map<string, Record<string, string>>();
/** Codes after which a later request may succeed. */
const TRANSIENT: ReadonlySet<string> = new Set(["EventsNotLoaded", "ServiceNotReady", "ServiceUnreachable"]);
/** Codes of requests that were not carried out, or that a repeat does not carry out again. */
const UNDONE: ReadonlySet<string> = new Set([
  "AwaitingOwner",
  "EvidenceMissing",
  "NodeBehind",
  "NotReady",
  "PrimaryNotFound",
  "RecoveryNotConfirmed",
  "ServiceNotReady",
  "ServiceResuming",
  "SessionCapExhausted",
  "TooManyPendingTransactions",
  "TooManyReleases",
  "TooManyRequests",
  "TransactionCommitAttemptsExceedLimit",
]);
/** Code of a request that may have been carried out. */
export const OUTCOME_UNKNOWN = "OutcomeUnknown";

/** The JSON of an answer, and the transaction that recorded the request. */
export interface Answer {
  readonly value: unknown;
  readonly transaction: string | undefined;
}

/** A request. */
export interface Request {
  readonly method: "GET" | "POST" | "PUT" | "DELETE";
  readonly path: string;
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  /** Whether it may be sent again if the server may have received it. */
  readonly isRepeatable?: boolean;
  /** Whether it has an id by which the server recognises it. */
  readonly hasId?: boolean;
  /** Where its effect can be seen. */
  readonly look?: string;
}

/** Settings of all requests to a server. */
export interface Settings {
  /** Code of the error if the server does not answer. */
  readonly unreachable: string;
  readonly headers: Readonly<Record<string, string>>;
  /** Longest time to wait in seconds. */
  readonly wait: number;
  /** Ends all requests. */
  readonly signal: AbortSignal | undefined;
  /** Longest time that a call takes, in seconds. */
  readonly limit?: number;
  /** Path at which the server says whether it is ready. */
  readonly ready?: string;
}

/** An attempt that has failed for now. */
interface Failure {
  readonly why: Unavailable;
  /** Whether it may have been carried out. */
  readonly isSent: boolean;
  /** Whether the server recognises a repeated event. */
  readonly knowsIds?: boolean;
  readonly retryAfterMs: number;
}

/** Joins segments to a path, each encoded, with the parameters that are given. */
export function path(segments: readonly string[], query: Readonly<Record<string, string | undefined>> = {}): string {
  const odd = segments.find((segment) => ["", ".", ".."].includes(segment));
  if (odd !== undefined) {
    throw new TypeError(`"${odd}" is not a valid name`);
  }
  const given = Object.entries(query).filter((one): one is [string, string] => one[1] !== undefined);
  const joined = segments.map((segment) => `/${encodeURIComponent(segment)}`).join("");
  const parameters = given.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join("&");
  return parameters === "" ? joined : `${joined}?${parameters}`;
}

/** Returns a member of an answer that must be an object. */
export function member(value: unknown, name: string): unknown {
  return typeof value === "object" && value !== null ? (value as Record<string, unknown>)[name] : undefined;
}

/** Returns a member that must be a text. */
export function text(value: unknown, name: string): string {
  const found = member(value, name);
  if (typeof found !== "string") {
    throw new Refused("AnswerInvalid", `The response field "${name}" is missing or is not a string`);
  }
  return found;
}

/** Returns a member that must be a list. */
export function list(value: unknown, name: string): readonly unknown[] {
  const found = member(value, name);
  if (!Array.isArray(found)) {
    throw new Refused("AnswerInvalid", `The response field "${name}" is missing or is not a list`);
  }
  return found;
}

/** An HTTP server. */
export class Endpoint {
  readonly url: string;
  readonly #settings: Settings;
  #answered = -IDLE_MS;
  #knowsIds = false;

  constructor(url: string, settings: Settings) {
    const parts = URL.canParse(url) ? new URL(url) : undefined;
    if (parts === undefined || !/^https?:$/.test(parts.protocol) || parts.pathname !== "/" || parts.search !== "") {
      throw new TypeError(`${url} is not a valid server URL. Use a URL such as http://127.0.0.1:8300`);
    }
    this.url = parts.origin;
    this.#settings = { ...settings, headers: sendable(settings.headers) };
  }

  /** Longest time in seconds to wait for a server that does not answer yet. */
  get wait(): number {
    return Math.min(this.#settings.wait, this.#settings.limit ?? Number.POSITIVE_INFINITY);
  }

  /** Returns the same server, whose calls take this time at most. */
  limited(seconds: number): Endpoint {
    if (!(seconds > 0)) {
      throw new RangeError(`the timeout must be a positive number of seconds, not ${seconds}`);
    }
    return new Endpoint(this.url, { ...this.#settings, limit: seconds });
  }

  /** Returns the same server, whose requests this signal ends as well. */
  until(signal: AbortSignal): Endpoint {
    const { signal: first } = this.#settings;
    return new Endpoint(this.url, {
      ...this.#settings,
      signal: first === undefined ? signal : AbortSignal.any([first, signal]),
    });
  }

  /** Fails with the reason of the signal, if that has ended all requests. */
  throwIfStopped(): void {
    this.#settings.signal?.throwIfAborted();
  }

  /** Waits, unless the signal ends all requests. */
  async pause(ms: number): Promise<void> {
    const { signal } = this.#settings;
    await sleep(ms, undefined, signal === undefined ? {} : { signal }).catch(() => signal?.throwIfAborted());
  }

  /** Sends a request until it is answered, or the time to wait is over. */
  async ask(request: Request): Promise<Answer> {
    const { ready } = this.#settings;
    const started = performance.now();
    if (request.isRepeatable === false && ready !== undefined && started - this.#answered > IDLE_MS) {
      await this.#send({ method: "GET", path: ready }, started, (response) => this.#whole(response));
    }
    return await this.#send(request, started, (response) => this.#whole(response));
  }

  /** Returns an answer whose body is read as it comes. */
  async fetch(target: string, headers: Settings["headers"] = {}): Promise<Response> {
    return await this.#send({ method: "GET", path: target, headers }, performance.now(), async (response) => response);
  }

  /** Sends a request once whose answer does not matter. */
  async tell(method: "DELETE", target: string): Promise<void> {
    const server = new Endpoint(this.url, { ...this.#settings, wait: 0, limit: FORGET_TIMEOUT_SECONDS });
    await server.ask({ method, path: target }).catch(() => undefined);
  }

  /** Returns what `take` makes of the answer, if that is a success. */
  async #send<T>(request: Request, started: number, take: (response: Response) => Promise<T>): Promise<T> {
    let pause = FIRST_PAUSE_MS;
    let isNoticed = false;
    let lost: Unavailable | undefined;
    for (;;) {
      const answer = await this.#once(request, started, take).catch((error: unknown) => {
        throw lost !== undefined && error instanceof Refused ? withDoubt(error, request, lost) : error;
      });
      if ("taken" in answer) {
        this.#answered = performance.now();
        return answer.taken;
      }
      const { why, isSent, retryAfterMs } = answer;
      lost = isSent ? why : lost;
      this.#knowsIds ||= answer.knowsIds === true;
      const mayRepeat = !isSent || request.isRepeatable !== false || (request.hasId === true && this.#knowsIds);
      const waited = performance.now() - started;
      const delay = Math.max(pause, retryAfterMs);
      if (waited + delay > this.wait * 1000 || !mayRepeat) {
        const countsOnce = request.hasId === true && (request.isRepeatable !== false || this.#knowsIds);
        throw lost !== undefined && request.look !== undefined ? unknown(why, request.look, countsOnce) : why;
      }
      if (waited > NOTICE_AFTER_MS && !isNoticed) {
        process.emitWarning(`waiting up to ${this.wait} s: ${why.message}`, "cgs");
        isNoticed = true;
      }
      await this.pause(delay);
      pause = Math.min(2 * pause, LONGEST_PAUSE_MS);
    }
  }

  async #once<T>(
    request: Request,
    started: number,
    take: (response: Response) => Promise<T>,
  ): Promise<{ readonly taken: T } | Failure> {
    const { signal, headers, limit } = this.#settings;
    signal?.throwIfAborted();
    const content = JSON.stringify(request.body) as string | undefined;
    const kind: Settings["headers"] = content === undefined ? {} : { "content-type": "application/json" };
    const url = new URL(this.url + request.path);
    const message = {
      method: request.method,
      headers: { ...headers, ...attachments.get(url.port), ...request.headers, ...kind },
      body: Buffer.from(content ?? ""),
    };
    const late = new AbortController();
    const left = limit === undefined ? ANSWER_TIMEOUT_MS : started + limit * 1000 - performance.now();
    const timer = setTimeout(() => late.abort(), Math.min(Math.max(left, 1), ANSWER_TIMEOUT_MS));
    const stop = signal === undefined ? late.signal : AbortSignal.any([late.signal, signal]);
    let connection: Socket | undefined;
    try {
      connection = await connect(url, stop);
      const response = await exchange(connection, url, message, limit === undefined ? undefined : limit * 1000);
      const sidecar = response.headers.get(SIDECAR_PROCESS);
      if (sidecar && !attachments.has(url.port)) {
        attachments.set(url.port, { [SIDECAR_PROCESS]: sidecar });
      }
      const isSuccess = response.status === 200 || response.status === 206;
      return isSuccess ? { taken: await take(response) } : await this.#refusal(response);
    } catch (error) {
      connection?.destroy();
      signal?.throwIfAborted();
      if (error instanceof Refused) {
        throw error;
      }
      const why =
        late.signal.aborted && limit !== undefined
          ? new Unavailable("Timeout", `${this.url} did not respond within ${limit} s`)
          : new Unavailable(
              this.#settings.unreachable,
              `${this.url} is unreachable (${error instanceof CgsError ? error.reason : reasonOf(error)})`,
            );
      return { why, isSent: connection !== undefined, retryAfterMs: 0 };
    } finally {
      clearTimeout(timer);
    }
  }

  /** Makes an error of an answer. Redirects are not followed: secrets come from the server that was asked. */
  async #refusal(response: Response): Promise<Failure> {
    const { status } = response;
    let code = "AnswerInvalid";
    let reason = `${this.url} responded with status ${status}`;
    let isUnsent = false;
    let step: string | undefined;
    try {
      const error = member(JSON.parse((await this.#read(response)).toString()), "error");
      [code, reason] = [text(error, "code"), text(error, "message")];
      isUnsent = member(error, "isSent") === false;
      const failed = member(error, "step");
      step = typeof failed === "string" ? failed : undefined;
    } catch (error) {
      if (!(error instanceof SyntaxError || error instanceof CgsError)) {
        throw error;
      }
    }
    if (status !== 503 && status !== 504 && !TRANSIENT.has(code)) {
      throw refusal(code, reason, status, step);
    }
    const seconds = Number(response.headers.get("retry-after") ?? 0);
    return {
      why: new Unavailable(code, reason, status, step),
      isSent: !isUnsent && !UNDONE.has(code),
      // Earlier sidecars say neither, and ignore the ids of events.
      knowsIds: isUnsent || code === OUTCOME_UNKNOWN,
      retryAfterMs: Number.isFinite(seconds) ? seconds * 1000 : 0,
    };
  }

  async #whole(response: Response): Promise<Answer> {
    const content = await this.#read(response);
    const transaction = response.headers.get(TRANSACTION);
    if (content.length === 0) {
      return { value: undefined, transaction };
    }
    try {
      return { value: JSON.parse(content.toString()), transaction };
    } catch {
      // The parser's error could quote a secret.
      throw new Refused("AnswerInvalid", `${this.url} did not respond with JSON`, response.status);
    }
  }

  async #read(response: Response): Promise<Buffer> {
    const found: Uint8Array[] = [];
    let length = 0;
    for await (const piece of response.body) {
      found.push(piece);
      length += piece.length;
      if (length > MAX_ANSWER_BYTES) {
        throw new Refused("AnswerInvalid", `The response from ${this.url} is longer than ${MAX_ANSWER_BYTES} bytes`);
      }
    }
    return Buffer.concat(found);
  }
}

/** Returns the error of a request that may have been carried out, whatever the last attempt was told. */
function unknown(why: CgsError, look: string, countsOnce: boolean): Unavailable {
  const reason = why.reason.replace(/\.$/, "");
  if (why.code === OUTCOME_UNKNOWN) {
    // The sidecar has said what that means.
    return new Unavailable(why.code, `${reason}. To check, run ${look}`, why.status);
  }
  const again = countsOnce ? "It is safe to retry within ten minutes" : "Do not retry until you have checked";
  const text = `${reason}. The request may have succeeded. To check, run ${look}. ${again}`;
  return new Unavailable(OUTCOME_UNKNOWN, text, why.status);
}

/** Returns a refusal that also says what may have become of an earlier attempt, which is its cause. */
function withDoubt(why: Refused, request: Request, lost: Unavailable): Refused {
  if (request.look === undefined) {
    return why;
  }
  const text = `${why.reason.replace(/\.$/, "")}. A previous attempt received no response and may have succeeded`;
  const error = refusal(why.code, `${text}. To check, run ${request.look}`, why.status);
  error.cause = lost;
  return error;
}

/** Returns headers as they are sent, without spaces and line breaks around their values. */
function sendable(headers: Settings["headers"]): Settings["headers"] {
  try {
    return Object.fromEntries(new Headers(headers));
  } catch {
    // The error of the runtime quotes the value, which can be the token of an agent.
    const names = Object.keys(headers).join(", ");
    throw new TypeError(`${names}: the value contains characters that are not allowed in an HTTP header`);
  }
}
