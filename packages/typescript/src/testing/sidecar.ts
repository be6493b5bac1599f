/** What the sidecar of a fake answers to programs. */

import { createHash, randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";

import { exactly } from "./amounts.js";
import { notAccepted, runOf } from "./analyses.js";
import type { Contract, Granted } from "./contract.js";
import { type Answer, type Fields, fields, invalid, json, Refusal, type Request, type Route } from "./server.js";
import { archive } from "./tar.js";

/** Owner of the secrets that programs store. */
const CLEAN_ROOM = "cleanroom";
const ISSUER = "https://cgs.example/oidc";
const TOKEN_SECONDS = 300;
const SIGNATURE = Buffer.alloc(256);
const BYTES = { "content-type": "application/octet-stream", "accept-ranges": "bytes" };

/** Returns the routes of a sidecar. */
export function sidecar(contract: Contract): readonly Route[] {
  return [
    ["GET", "ready", () => ({ value: { status: "up" } })],
    ...secrets(contract),
    ...data(contract),
    ...documents(contract),
    ...consent(contract),
    ...budgets(contract),
    ...identity(contract),
    ...results(contract),
  ];
}

/** Returns the id of the secret that a path names: by its owner and name, or by itself. */
function idIn(contract: Contract, request: Request): string {
  const owner = request.parameter("owner");
  return owner === "" ? request.parameter("id") : `${contract.owner(owner)}_${request.parameter("name")}`;
}

function secrets(contract: Contract): readonly Route[] {
  const secret = (request: Request): Answer => ({ value: { value: contract.release(idIn(contract, request)) } });
  const store = (request: Request): Answer => {
    const { value } = fields(request);
    return { value: { secretId: contract.store(CLEAN_ROOM, request.parameter("id"), value) } };
  };
  return [
    ["POST", "secrets/{id}", secret],
    ["POST", "secrets/{owner}/{name}", secret],
    ["PUT", "secrets/{id}", store],
  ];
}

function data(contract: Contract): readonly Route[] {
  const open = new Map<string, Uint8Array>();
  const read = (request: Request): Answer => {
    const opening = request.query.get("open");
    if (opening !== null && !/^[A-Za-z0-9_-]{1,64}$/.test(opening)) {
      throw invalid("The open parameter must consist of 1 to 64 letters, digits, hyphens or underscores.");
    }
    const key = `${request.path} ${opening}`;
    const content = open.get(key) ?? contentOf(released(contract, request));
    if (opening !== null) {
      open.set(key, content);
    }
    return partOf(content, request.headers.range);
  };
  const close = (request: Request): Answer => {
    open.delete(`${request.path} ${request.query.get("open")}`);
    return { value: {} };
  };
  return [
    ["GET", "data/{id}", read],
    ["GET", "data/{owner}/{name}", read],
    ["DELETE", "data/{id}", close],
    ["DELETE", "data/{owner}/{name}", close],
  ];
}

function released(contract: Contract, request: Request): Granted {
  const name = request.parameter("name") || request.parameter("id").replace(/^[^_]*_?/, "");
  const wanted = request.query.get("file");
  const files = [...contract.data.values()].map(({ file }) => file);
  if (wanted !== null && !files.includes(wanted)) {
    throw new Refusal(404, "DataNotFound", `The sidecar's data directory contains no file named ${wanted}.`);
  }
  if (wanted === null && name === "") {
    const message = "A data name must have the form OWNER/NAME, such as ada/patients, or be a secret ID.";
    throw new Refusal(404, "DataNotFound", message);
  }
  if (wanted === null && ![`${name}.age`, `${name}.tar.age`].some((file) => files.includes(file))) {
    const message = `The sidecar's data directory contains no file named ${name}.age or ${name}.*.age.`;
    throw new Refusal(404, "DataNotFound", message);
  }
  const id = idIn(contract, request);
  contract.release(id);
  const found = contract.data.get(id);
  if (found === undefined || (wanted !== null && wanted !== found.file)) {
    throw new Refusal(400, "DataInvalid", `${wanted ?? name} cannot be decrypted: the file is encrypted to a different key.`);
  }
  return found;
}

function contentOf({ file, content }: Granted): Uint8Array {
  if (typeof content !== "string") {
    return content;
  }
  return file.endsWith(".tar.age") ? archive(content) : readFileSync(content);
}

/** Answers with content, or with the range of a request. */
function partOf(content: Uint8Array, wanted: string | undefined): Answer {
  const version = createHash("sha256").update(content).digest("hex").slice(0, 32);
  const about = { ...BYTES, etag: `"${version}"` };
  const found = /^bytes=(\d+)-(\d*)$/.exec(wanted ?? "");
  if (found === null) {
    return { content, headers: about };
  }
  const start = Number(found[1]);
  if (start >= content.length) {
    return { status: 416, headers: { ...about, "content-range": `bytes */${content.length}` } };
  }
  const end = Math.min(Number(found[2] || content.length - 1), content.length - 1);
  const headers = { ...about, "content-range": `bytes ${start}-${end}/${content.length}` };
  return { status: 206, content: content.subarray(start, end + 1), headers };
}

function documents(contract: Contract): readonly Route[] {
  const accepted = (id: string, code: string, content: unknown, about: Fields = {}): Answer => {
    if (content === undefined) {
      const message = "A document with the specified id was not found or has not been accepted.";
      throw new Refusal(404, code, message);
    }
    return { value: { id, version: "2.1", state: "Accepted", contractId: contract.name, data: content, ...about } };
  };
  const ofMembers = (request: Request): Answer => {
    const id = request.parameter("id");
    return accepted(id, "DocumentNotFound", contract.documents.get(id));
  };
  const ofUsers = (request: Request): Answer => {
    const id = request.parameter("id");
    const members = contract.approvers.get(id) ?? [...contract.parties.values()];
    const approvers = members.map((approverId) => ({ approverId, approverIdType: "member" }));
    const finalVotes = members.map((approverId) => ({ approverId, ballot: "accepted" }));
    return accepted(id, "UserDocumentNotFound", contract.userDocument(id), { approvers, finalVotes, signedBy: members });
  };
  const text = (): Answer => {
    const { name } = contract;
    const message = `Contract '${name}' has no sealed text. To read the contract, use POST /app/contracts/${name}.`;
    throw new Refusal(404, "ContractNotSealed", message);
  };
  const members = (): Answer => {
    const shown = ([identifier, memberId]: [string, string]) => ({
      memberId,
      memberData: { identifier },
      status: "Active",
    });
    return { value: { value: [...contract.parties].map(shown) } };
  };
  return [
    ["POST", "memberdocuments/{id}", ofMembers],
    ["POST", "userdocuments/{id}", ofUsers],
    ["POST", "contracttext", text],
    ["POST", "members", members],
  ];
}

function consent(contract: Contract): readonly Route[] {
  const disabled = (code: string, message: string): Answer => ({
    value: { status: "disabled", reason: { code, message } },
  });
  const ofContract = (request: Request): Answer => {
    const option = request.parameter("option");
    if (!["execution", "logging", "telemetry"].includes(option)) {
      const message = `The option value ${option} is invalid. Valid values are 'execution', 'logging' and 'telemetry'.`;
      throw new Refusal(400, "InvalidOption", message);
    }
    if (option !== "execution") {
      return { value: { status: "disabled" } };
    }
    const why = contract.obstacle();
    return why === undefined ? { value: { status: "enabled" } } : disabled("ContractDisabled", why);
  };
  const ofDocument = (request: Request): Answer => {
    const id = request.parameter("id");
    return contract.userDocument(id) !== undefined
      ? { value: { status: "enabled" } }
      : disabled("UserDocumentNotAccepted", notAccepted(id));
  };
  const event = (request: Request): Answer => {
    const content = json(request);
    const { query } = request;
    const about = { id: query.get("id") || contract.name, scope: query.get("scope") ?? "", data: content };
    const earlier = contract.earlier("event", query.get("requestId"), about);
    const seqno = earlier ?? contract.record();
    if (earlier === undefined) {
      contract.events.push({ seqno, time: new Date(), about });
      contract.remember("event", query.get("requestId"), about, seqno);
    }
    return { headers: { "x-ms-ccf-transaction-id": `2.${seqno}` } };
  };
  return [
    ["POST", "consentcheck/{option}", ofContract],
    ["POST", "userdocuments/{id}/consentcheck/{option}", ofDocument],
    ["PUT", "events", event],
  ];
}

function budgets(contract: Contract): readonly Route[] {
  const charge = (request: Request): Answer => {
    const { amounts, requestId } = fields(request);
    return { value: contract.charge(amountsIn(amounts), requestId, {}) };
  };
  const run = (request: Request): Answer => {
    const { parameters, requestId } = fields(request);
    const run = runOf(contract, request.parameter("id"), parameters);
    return { value: { ...run.shown, ...contract.charge(run.amounts, requestId, run.about) } };
  };
  return [
    ["GET", "budgets", () => ({ value: contract.shownBudgets() })],
    ["POST", "budgets/charge", charge],
    ["POST", "analyses/{id}/run", run],
  ];
}

/** Returns the amounts of a charge. */
function amountsIn(wanted: unknown): ReadonlyMap<string, bigint> {
  if (typeof wanted !== "object" || wanted === null) {
    throw invalid("The request must contain amounts, keyed by budget name.");
  }
  const amounts = Object.entries(wanted);
  if (amounts.length === 0) {
    throw invalid("amounts is empty. Specify at least one budget and the amount to charge.");
  }
  return exactly(amounts);
}

// Nobody else takes any of these.

function identity(contract: Contract): readonly Route[] {
  const token = ({ query }: Request): Answer => {
    const aud = query.get("aud");
    if (aud === null) {
      throw invalid("Failed to deserialize query string: missing field `aud`");
    }
    const alg = query.get("alg") || "RS256";
    if (alg !== "RS256" && alg !== "PS256") {
      throw invalid(`"${alg}" is not a valid alg. Use PS256 or RS256.`);
    }
    contract.requireConsent();
    const iat = Math.floor(Date.now() / 1000);
    const sub = query.get("sub") || contract.name;
    const jti = randomBytes(16).toString("hex");
    const claims = { aud, exp: iat + TOKEN_SECONDS, iss: query.get("iss") || ISSUER, jti, nbf: iat, sub, iat };
    const parts = [{ alg, typ: "JWT", kid: "tokens-1" }, claims].map((part) => Buffer.from(JSON.stringify(part)));
    return { value: { value: [...parts, SIGNATURE].map((part) => part.toString("base64url")).join(".") } };
  };
  const sign = (request: Request): Answer => {
    if (!fields(request)["payload"]) {
      throw new Refusal(400, "PayloadMissing", "Payload to sign must be supplied.");
    }
    contract.requireConsent();
    return { value: { value: SIGNATURE.toString("base64") } };
  };
  const certificate = (): Answer => {
    throw new Refusal(405, "CANotEnabled", "CA support has not been enabled for this contract.");
  };
  return [
    ["GET", "oauth/token", token],
    ["POST", "oauth/token", token],
    ["POST", "signing/sign", sign],
    ["POST", "ca/generateEndorsedCert", certificate],
  ];
}

function results(contract: Contract): readonly Route[] {
  const announce = (request: Request): Answer => {
    const id = request.parameter("id") || randomBytes(8).toString("hex");
    const { key, commitment } = contract.announce(id, fields(request));
    return { value: { resultId: id, key: key.toString("base64"), commitment } };
  };
  const show = (request: Request): Answer => {
    const { id, state, commitment } = contract.result(request.parameter("id"));
    return { value: { id, state, commitment } };
  };
  return [
    ["POST", "results", announce],
    ["PUT", "results/{id}", announce],
    ["POST", "results/{id}", show],
  ];
}
