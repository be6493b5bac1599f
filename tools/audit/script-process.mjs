// @ts-nocheck
// Runs scripts of the ledger in another process, which is replaced once it has become large: Node.js never frees a module
// that was evaluated in a realm of its own.
//
// That process holds no data of the audit. It can read this folder, write no file and start no process, and asks here for
// each table that a script reads. Both sides send JSON, a line each: a call, then questions and their answers, then the
// outcome (script-host.mjs).

import { spawn } from "node:child_process";
import { realpathSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const HERE = realpathSync(dirname(fileURLToPath(import.meta.url)));
const LINE_FEED = 10;
const MOST_ERROR_LENGTH = 500;

// Size at which a process is replaced. A new one has some 60 MiB, and each call leaves about 0.3 MiB.
const MOST_RESIDENT_BYTES = 160 << 20;
// Scripts of a service have 256 MiB.
const MOST_HEAP_MIB = 1024;

// A failure of this machine, which says nothing about the ledger.
export class NotFinished extends Error {}

/**
 * What a script is called with; see scripts.mjs.
 *
 * @typedef {object} Call
 * @property {string} text the module
 * @property {string} name the exported function
 * @property {unknown[]} parameters
 * @property {{get: Function, entries: Function, written: Function}} draft the tables
 * @property {{createdAt: number | bigint, seed: Buffer}} request
 * @property {boolean} [applies]
 * @property {(wanted: object) => string} [certify]
 */

/** @type {ScriptProcess | undefined} */
let current;

/**
 * Calls a function of a module, see `run` in scripts.mjs. The outcome is {ended} if the script ends its process.
 *
 * @param {Call} call
 * @param {number} [heapMiB] the memory limit, if the call starts a new process
 * @returns {Promise<any>}
 */
export async function run(call, heapMiB = MOST_HEAP_MIB) {
  const isNew = current === undefined;
  current ??= new ScriptProcess(heapMiB);
  const outcome = await current.run(call);
  if (current.isFull || outcome.ended) {
    await stop();
  }
  // The process may have been full of earlier modules.
  return outcome.ended && !isNew ? run(call, heapMiB) : outcome;
}

/** Ends the process, if there is one. */
export async function stop() {
  const last = current;
  current = undefined;
  await last?.stop();
}

class ScriptProcess {
  isFull = false;
  #child;
  #messages;
  #end;
  // The beginning of its error output.
  #errors = "";
  // The modules that the process has, by their number: a constitution is long.
  #texts = new Map();

  /** @param {number} heapMiB */
  constructor(heapMiB) {
    const isStable = process.allowedNodeEnvironmentFlags.has("--permission");
    const flags = [
      "--no-warnings",
      "--experimental-vm-modules",
      `--max-old-space-size=${heapMiB}`,
      isStable ? "--permission" : "--experimental-permission",
      `--allow-fs-read=${HERE}/*`,
    ];
    const program = [...flags, join(HERE, "script-host.mjs")];
    this.#child = spawn(process.execPath, program, { stdio: "pipe", env: { TZ: "UTC" } });
    this.#end = new Promise((resolve) => {
      this.#child.on("error", (error) => resolve(error.message));
      this.#child.on("close", (code, signal) => resolve(signal ?? `exit code ${code}`));
    });
    this.#child.stderr.on("data", (bytes) => (this.#errors = `${this.#errors}${bytes}`.slice(0, MOST_ERROR_LENGTH)));
    // A process that has ended reads no more, which `#end` tells.
    this.#child.stdin.on("error", () => {});
    this.#messages = messagesOf(this.#child.stdout);
  }

  /** @param {Call} call */
  async run({ text, name, parameters, draft, request, applies, certify }) {
    const isKnown = this.#texts.has(text);
    const number = isKnown ? this.#texts.get(text) : this.#texts.size;
    this.#texts.set(text, number);
    const decided = { createdAt: String(request.createdAt), seed: request.seed.toString("hex") };
    this.#send({ text: isKnown ? undefined : text, number, name, parameters, applies, ...decided });
    for (;;) {
      const { value: message, done } = await this.#messages.next();
      if (done) {
        return ended(await this.#end, this.#errors);
      }
      if (message.outcome !== undefined) {
        this.isFull = message.isInterrupted || message.residentBytes > MOST_RESIDENT_BYTES;
        return message.outcome;
      }
      this.#send(answerTo(message.question, draft, certify));
    }
  }

  async stop() {
    this.#child.kill("SIGKILL");
    await this.#end;
  }

  /** @param {object} message */
  #send(message) {
    this.#child.stdin.write(`${JSON.stringify(message)}\n`);
  }
}

/**
 * The outcome of a call whose process has ended. V8 aborts a process that has no more memory for a script; everything else
 * is the machine's fault.
 *
 * @param {string} how
 * @param {string} errors
 */
function ended(how, errors) {
  if (how === "SIGABRT") {
    return { ended: true };
  }
  throw new NotFinished(`no verdict: the process for the scripts of the ledger has ended (${how}). ${errors}`.trimEnd());
}

/**
 * @param {unknown[]} question
 * @param {Call["draft"]} draft
 * @param {Call["certify"]} certify
 */
function answerTo([name, ...details], draft, certify) {
  try {
    switch (name) {
      case "get":
        return { value: draft.get(...details) };
      case "entries":
        return { value: draft.entries(...details) };
      case "written":
        return { value: draft.written(...details) };
      case "certify":
        return { value: certify(...details) };
      default:
        throw new Error(`no question ${name}`);
    }
  } catch (error) {
    return { threw: error.message };
  }
}

/** @param {import("node:stream").Readable} stream */
async function* messagesOf(stream) {
  let parts = [];
  for await (const chunk of stream) {
    let rest = chunk;
    for (let end = rest.indexOf(LINE_FEED); end >= 0; end = rest.indexOf(LINE_FEED)) {
      yield JSON.parse(Buffer.concat([...parts, rest.subarray(0, end)]).toString());
      parts = [];
      rest = rest.subarray(end + 1);
    }
    parts.push(rest);
  }
}
