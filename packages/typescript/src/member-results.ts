/** Clean room results as seen by reviewers and recipients, and their decryption through the member agent. */

import { randomBytes } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, rm, stat } from "node:fs/promises";
import { basename, dirname, join } from "node:path";

import { CgsError } from "./errors.js";
import { type Endpoint, list, member, path, text } from "./http.js";
import { publish } from "./results.js";

/** A clean room's result at the time it was read. Its state is `Pending`, `Approved` or `Rejected`. */
export interface CleanRoomResult {
  readonly id: string;
  readonly contract: string;
  readonly state: string;
  /**
   * The value that reviewers sign when they approve or reject the result. It changes if the clean room resubmits the
   * result.
   */
  readonly commitment: string;
  /** The number of approvals required. */
  readonly needs: number;
  /** The names of the reviewers who have approved the result. */
  readonly approvedBy: readonly string[];
  readonly rejectedBy: string | undefined;
  /** The reasons given by reviewers, keyed by reviewer name. */
  readonly reasons: Readonly<Record<string, string>>;
  /**
   * The result's name. The `name`, `size`, `digest`, `summary` and `location` fields are set only if the caller is
   * currently allowed to read them. All of these fields except `name` are filled in only by `Member.result`.
   */
  readonly name: string | undefined;
  /** The size of the plaintext in bytes. */
  readonly size: number | undefined;
  /** The SHA-256 digest of the plaintext. */
  readonly digest: string | undefined;
  readonly summary: string | undefined;
  /** The location of the encrypted file. */
  readonly location: string | undefined;
  /** Whether the service stores the encrypted file, as it does for the answer to a query. */
  readonly hasContent: boolean;
}

/** Takes the members of an answer. */
export function resultOf(contract: string, found: unknown): CleanRoomResult {
  const names = member(found, "names");
  const nameOf = (id: string): string => textIn(names, id) ?? id;
  const about = member(found, "description");
  const size = member(about, "size");
  const rejectedBy = textIn(found, "rejectedBy");
  const reasons = Object.entries(member(found, "reasons") ?? {});
  return {
    id: text(found, "id"),
    contract,
    state: text(found, "state"),
    commitment: text(found, "commitment"),
    needs: Number(member(found, "needs")),
    approvedBy: list(found, "approvals").map((id) => nameOf(String(id))),
    rejectedBy: rejectedBy === undefined ? undefined : nameOf(rejectedBy),
    reasons: Object.fromEntries(reasons.map(([id, reason]) => [nameOf(id), String(reason)])),
    name: textIn(found, "name"),
    size: typeof size === "number" ? size : undefined,
    digest: textIn(about, "digest"),
    summary: textIn(about, "summary"),
    location: textIn(about, "location"),
    hasContent: member(found, "hasContent") === true,
  };
}

function textIn(value: unknown, name: string): string | undefined {
  const found = member(value, name);
  return typeof found === "string" ? found : undefined;
}

/** Returns the encrypted file of a result: the given one, or that of the service. */
export async function encryptedFile(
  agent: Endpoint,
  result: CleanRoomResult,
  file: Uint8Array | string | undefined,
): Promise<Uint8Array | string> {
  if (file !== undefined) {
    return file;
  }
  const { id, contract, location } = result;
  if (!result.hasContent) {
    const where = location ?? "wherever the workload stored it";
    throw new TypeError(`the service does not store result ${id}, so pass its encrypted file (${where})`);
  }
  const target = path(["contracts", contract, "results", id, "content"]);
  return Buffer.from(text((await agent.ask({ method: "GET", path: target })).value, "content"), "base64");
}

/** Yields the decrypted content of a file, piece by piece. It counts only once the last one has come. */
export async function* decrypt(
  agent: Endpoint,
  result: CleanRoomResult,
  file: Uint8Array | string,
): AsyncGenerator<Uint8Array, void, undefined> {
  if (typeof file === "string") {
    // Each opening is recorded.
    await stat(file);
  }
  const target = path(["contracts", result.contract, "results", result.id, "open"]);
  const { value: opened } = await agent.ask({ method: "POST", path: target });
  const opening = text(opened, "opening");
  let isOpen = true;
  try {
    let number = 0;
    for await (const { piece, isLast } of pieces(file, Number(member(opened, "pieceLength")))) {
      const body = { piece: Buffer.from(piece).toString("base64"), isLast };
      const decrypting = { method: "POST", path: path(["openings", opening, "pieces", String(number++)]), body } as const;
      yield Buffer.from(text((await agent.ask(decrypting)).value, "content"), "base64");
    }
  } catch (error) {
    // The agent has forgotten the file, or does not answer.
    isOpen = !(error instanceof CgsError);
    throw error;
  } finally {
    if (isOpen) {
      await agent.ask({ method: "POST", path: path(["openings", opening, "close"]) }).catch(() => undefined);
    }
  }
}

/** A part of an encrypted file. */
interface Piece {
  readonly piece: Uint8Array;
  readonly isLast: boolean;
}

async function* pieces(file: Uint8Array | string, length: number): AsyncGenerator<Piece, void, undefined> {
  const parts = typeof file === "string" ? createReadStream(file, { highWaterMark: length }) : [file];
  let waiting: Uint8Array = new Uint8Array();
  for await (const part of parts as AsyncIterable<Uint8Array> | Iterable<Uint8Array>) {
    waiting = waiting.length === 0 ? part : Buffer.concat([waiting, part]);
    for (; waiting.length > length; waiting = waiting.subarray(length)) {
      yield { piece: waiting.subarray(0, length), isLast: false };
    }
  }
  yield { piece: waiting, isLast: true };
}

/** Writes the decrypted file, which appears once it is complete, for the user only. */
export async function save(agent: Endpoint, result: CleanRoomResult, file: Uint8Array | string, to: string): Promise<void> {
  const isThere = await stat(to).then(
    () => true,
    () => false,
  );
  if (isThere) {
    throw new Error(`${to} already exists. Choose a different file name`);
  }
  const unfinished = join(dirname(to), `.${basename(to)}.${randomBytes(6).toString("hex")}`);
  const output = await open(unfinished, "wx", 0o600);
  try {
    for await (const piece of decrypt(agent, result, file)) {
      await output.writeFile(piece);
    }
    await output.close();
    await publish(unfinished, to);
  } finally {
    await output.close().catch(() => undefined);
    await rm(unfinished, { force: true });
  }
}
