/** Questions, which are requests to run an approved analysis, as seen by members and by the workload. */

import { type Analysis, analysisOf } from "./budgets.js";
import { type CgsError, ConsentMissing, Refused, Unavailable } from "./errors.js";
import { type Endpoint, list, member, path, text } from "./http.js";

const POLL_MS = 2_000;
const FIRST_PAUSE_MS = 10_000;
const LONGEST_PAUSE_MS = 640_000;
const PASSING_CODES = [
  "PartyMissing",
  "AnswerInvalid",
  "ServiceAnswerInvalid",
  "NonceUnknown",
  // A restart, handover, recovery or missing countersignature, as in `packages/python/src/cgs/errors.py`.
  "AwaitingOwner",
  "FrontendNotOpen",
  "NodeRetired",
  "RecoveryNotConfirmed",
  "ServiceHandedOver",
  "ServiceNotProven",
  "ServiceNotReady",
  "ServiceRecovering",
  "ServiceResuming",
  "ServiceRolledBack",
];
const ALREADY_BEGUN = "QuestionBegun";

/**
 * A query as seen by a member.
 *
 * Its state is `Asked`, `Begun`, `Answered`, `Failed` or `Expired`. A job's run can also be `Cancelled`.
 */
export interface AskedQuestion {
  /** The query's ID, which is also the ID of the result that answers it. */
  readonly id: string;
  readonly contract: string;
  readonly state: string;
  /** The ID of the analysis document. */
  readonly analysis: string;
  readonly parameters: Readonly<Record<string, string | number>>;
  /** The SHA-256 digest of the analysis document at the time the query was submitted. */
  readonly digest: string;
  /** The name of the member that submitted the query. */
  readonly askedBy: string;
  readonly time: string;
  /** The time at which a clean room started on the query and charged the budgets. */
  readonly begun: string | undefined;
  /** An error code, such as `DataMissing`, if the clean room could not start. In that case, nothing was charged. */
  readonly failure: string | undefined;
}

/** Takes the members of an answer. */
export function askedQuestionOf(contract: string, found: unknown): AskedQuestion {
  const optional = (name: string): string | undefined =>
    member(found, name) === undefined ? undefined : text(found, name);
  return {
    id: text(found, "id"),
    contract,
    state: text(found, "state"),
    analysis: text(found, "analysis"),
    parameters: parametersIn(found),
    digest: text(found, "digest"),
    askedBy: optional("byName") ?? text(found, "by"),
    time: text(found, "time"),
    begun: optional("begun"),
    failure: optional("failure"),
  };
}

function parametersIn(found: unknown): AskedQuestion["parameters"] {
  return (member(found, "parameters") ?? {}) as AskedQuestion["parameters"];
}

/** A query as seen by the workload: an approved analysis and the parameter values that a party chose. */
export class Question {
  /** The query's ID, which is also the ID of the result that answers it. */
  readonly id: string;
  readonly contract: string;
  /** The ID of the analysis document. */
  readonly analysis: string;
  /** The SHA-256 digest of the analysis document at the time the query was submitted. */
  readonly digest: string;
  readonly parameters: Readonly<Record<string, string | number>>;
  /** The ID of the member that submitted the query. */
  readonly askedBy: string;
  readonly time: string;
  readonly #sidecar: Endpoint;
  #isBegun: boolean;

  /** Takes the members of an answer. `CleanRoom.questions` does this. */
  constructor(sidecar: Endpoint, found: unknown) {
    this.#sidecar = sidecar;
    this.id = text(found, "id");
    this.contract = text(found, "contractId");
    this.analysis = text(found, "analysis");
    this.digest = text(found, "digest");
    this.parameters = parametersIn(found);
    this.askedBy = text(found, "by");
    this.time = text(found, "time");
    this.#isBegun = text(found, "state") === "Begun";
  }

  /** Whether the budgets have been charged, either by this process or by another that stopped before answering. */
  get isBegun(): boolean {
    return this.#isBegun;
  }

  /**
   * Charges the budgets and returns the analysis to run. Call this method before you read any rows.
   *
   * A query is charged only once and has only one answer, so a workload that was interrupted can safely call `begin`
   * again and repeat the computation.
   */
  async begin(): Promise<Analysis> {
    const analysis = analysisOf(await this.#tell("begin", {}));
    this.#isBegun = true;
    return { ...analysis, isRepeated: false };
  }

  /**
   * Submits the answer for review. The answer can be any JSON value of up to 512 KiB.
   *
   * Only the first answer is accepted. Any later answer that differs from it is refused with the code
   * `QuestionAnswered`.
   */
  async answer(content: unknown): Promise<void> {
    if ((JSON.stringify(content) as string | undefined) === undefined) {
      throw new TypeError(`an answer must be a JSON value, not ${typeof content}`);
    }
    await this.#tell("answer", { answer: content });
  }

  /**
   * Reports that the query cannot be answered.
   *
   * If you have not called `begin`, the `why` argument must be an error code such as `DataMissing`. In that case, no
   * budget is charged. The error code is visible to everyone. After you call `begin`, the `why` argument can be any
   * message. The message is submitted as the answer `{"failure": why}`, which only the reviewers can distinguish from a
   * successful answer.
   */
  async fail(why: string): Promise<void> {
    if (!this.#isBegun) {
      try {
        await this.#tell("fail", { code: why });
        return;
      } catch (error) {
        if (!(error instanceof Refused && error.code === ALREADY_BEGUN)) {
          throw error;
        }
        // The answer to `begin` was lost.
        this.#isBegun = true;
      }
    }
    await this.answer({ failure: why });
  }

  /** Sends a request about the question. The service recognises each, so all can be repeated. */
  async #tell(what: string, body: object): Promise<unknown> {
    return (await this.#sidecar.ask({ method: "POST", path: path(["questions", this.id, what]), body })).value;
  }
}

/** Yields open questions as they come, until none has come for `wait` seconds. */
export async function* questions(
  sidecar: Endpoint,
  wait: number | undefined,
  languages: readonly string[],
): AsyncGenerator<Question, void, undefined> {
  // The first process of a container ignores the signal unless somebody listens. A second one ends the program.
  const stop = new AbortController();
  const tell = (): void => stop.abort();
  if (process.listenerCount("SIGTERM") === 0) {
    process.once("SIGTERM", tell);
  }
  try {
    const inbox = new Inbox(sidecar, sidecar.until(stop.signal), wait, languages);
    while (!stop.signal.aborted) {
      const question = await inbox.next().catch((error: unknown) => {
        if (stop.signal.aborted) {
          return undefined;
        }
        throw error;
      });
      if (question === undefined) {
        return;
      }
      yield question;
      inbox.postpone(question);
    }
  } finally {
    process.off("SIGTERM", tell);
  }
}

/** The pause of a question that was left without an answer. */
interface Left {
  readonly pause: number;
  readonly until: number;
}

/** The open questions of a clean room. One that was left without an answer comes again, each time later. */
class Inbox {
  readonly #sidecar: Endpoint;
  readonly #asking: Endpoint;
  readonly #waitMs: number;
  readonly #path: string;
  #since = performance.now();
  #left = new Map<string, Left>();
  #obstacle: CgsError | undefined;

  /** `asking` is the sidecar for the requests that a signal may end, unlike those about a question. */
  constructor(sidecar: Endpoint, asking: Endpoint, wait: number | undefined, languages: readonly string[]) {
    this.#path = path(["questions"], { languages: languages.join(",") || undefined });
    this.#sidecar = sidecar;
    this.#asking = asking;
    this.#waitMs = wait === undefined ? Number.POSITIVE_INFINITY : wait * 1000;
  }

  /** Returns the next question, or nothing if none comes in time. */
  async next(): Promise<Question | undefined> {
    for (;;) {
      const question = await this.#take();
      const left = this.#since + this.#waitMs - performance.now();
      if (question !== undefined) {
        return question;
      }
      if (left <= 0) {
        if (this.#obstacle !== undefined) {
          throw this.#obstacle;
        }
        return undefined;
      }
      await this.#asking.pause(Math.min(left, POLL_MS));
    }
  }

  /** Asks once, and returns the earliest question that is due. */
  async #take(): Promise<Question | undefined> {
    let found: readonly Question[];
    try {
      const { value } = await this.#asking.ask({ method: "GET", path: this.#path });
      found = list(value, "value").map((one) => new Question(this.#sidecar, one));
    } catch (error) {
      if (!isPassing(error)) {
        throw error;
      }
      if (this.#obstacle?.code !== error.code) {
        process.emitWarning(`waiting for queries: ${error.message}`, "cgs");
      }
      this.#obstacle = error;
      return undefined;
    }
    this.#obstacle = undefined;
    const open = new Set(found.map(({ id }) => id));
    this.#left = new Map([...this.#left].filter(([id]) => open.has(id)));
    const now = performance.now();
    const due = found.filter(({ id }) => (this.#left.get(id)?.until ?? now) <= now);
    return due.sort((one, other) => (one.time < other.time ? -1 : Number(one.time > other.time)))[0];
  }

  /** Has a question wait that the program has had, if it is still open. */
  postpone({ id }: Question): void {
    const earlier = this.#left.get(id);
    const pause = earlier === undefined ? FIRST_PAUSE_MS : Math.min(2 * earlier.pause, LONGEST_PAUSE_MS);
    this.#since = performance.now();
    this.#left.set(id, { pause, until: this.#since + pause });
  }
}

/** Returns whether questions may come later although they cannot be read now. */
function isPassing(error: unknown): error is CgsError {
  const isFault = error instanceof Refused && (error.status === 500 || PASSING_CODES.includes(error.code));
  return error instanceof Unavailable || error instanceof ConsentMissing || isFault;
}
