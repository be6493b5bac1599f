/** Errors: each has a code, and says what to do. */

// The same lines are in `packages/python/src/cgs/errors.py`.
// biome-ignore format: one line each
const ADVICE: Readonly<Record<string, string>> = {
    "AgentTokenMissing": "Give `Member` the token of the agent.",
    "AgentUnreachable": "Start an agent: `cgs agent serve --profile NAME`.",
    "ApiPathPrefixMissing": "Start the sidecar with --contract, or give `CleanRoom` the name of the contract.",
    "BudgetExhausted": "The parties can agree on a larger budget: `cgs contract extend`.",
    "CANotEnabled": "The members have to vote for a certificate authority: `cgs ca enable`.",
    "ContractAlreadyExists": "Read the draft and change that one, or choose another name.",
    "ContractDisabled": "A party has withdrawn its consent: `cgs consent show` names it.",
    "ContractEnded": "The parties can agree to a later end before it comes, or replace the contract.",
    "ContractModified": "Read the draft again: somebody has changed it.",
    "DataIncomplete": "Discard what was read, and open the data again.",
    "DataInvalid": "The file is damaged or was encrypted with another key: its owner has to encrypt it again.",
    "DataNotFound": "Put the encrypted file into the folder that the sidecar has as --data-dir.",
    "EvidenceMissing": "The machine gives no evidence: the log of the sidecar says what was tried.",
    "LimitReached": "All releases that the terms allow were made: `cgs contract extend`.",
    "MemberNotFound": "`cgs member list` shows the names.",
    "OidcIssuerNotEnabled": "The members have to vote for an issuer of tokens: `cgs oidc enable`.",
    "PartyMissing": "The contract waits until the party is back.",
    "PreconditionFailed": "Read the draft again: somebody has changed it.",
    "ResultTermsMissing": "The contract has to name who reviews and who receives results.",
    "SecretNotFound": "`cgs secret list` shows the secrets of the contract.",
    "ServiceResuming": "Members have to confirm a restart of the service: `cgs status` names them.",
    "ServiceRolledBack": "Do not continue: the service lacks a transaction that was seen before.",
    "SidecarUnreachable": "Start `cgs sidecar` in the clean room, or `cgs dev` for a trial on this machine.",
    "SigningNotEnabled": "The members have to vote for a signing key: `cgs signing enable`.",
    "UserDocumentNotAccepted": "Its approvers have to accept it: `cgs user-document show` names them.",
    "VerifySnpAttestationFailed": "The machine does not meet the policy: `cgs policy explain` names the claim.",
};

/**
 * An error with a code, such as `ContractDisabled`, and with what to do about it.
 *
 * `docs/reference/errors.md` lists the codes. No error contains a secret.
 */
export class CgsError extends Error {
  /** What to do; empty if the message says it. */
  readonly advice: string;

  constructor(
    readonly code: string,
    /** What happened, without code and advice. */
    readonly reason: string,
    /** The HTTP status of the answer, if there was one. */
    readonly status?: number,
  ) {
    const advice = reason.includes("`cgs ") ? "" : (ADVICE[code] ?? "");
    const sentence = /[.!?]$/.test(reason) ? reason : `${reason}.`;
    super(`${code}: ${sentence} ${advice}`.trimEnd());
    this.name = new.target.name;
    this.advice = advice;
  }
}

/** The request was refused. The same one will be refused again until something changes. */
export class Refused extends CgsError {}

/** What was asked for is not there: a secret, data, a document, a contract. The code says which. */
export class NotFound extends Refused {
  // Programs compare it, and these errors had no class of their own.
  override name = "Refused";
}

/** A party, or an approver of the document, has withdrawn its consent. Nothing is released until it is back. */
export class ConsentMissing extends Refused {
  override name = "Refused";
}

/** There was no answer, or not yet. A later request may succeed. */
export class Unavailable extends CgsError {}

/** Data ended early. Discard what was read before. */
export class DataIncomplete extends CgsError {
  constructor(reason: string) {
    super("DataIncomplete", reason);
  }
}

const WITHDRAWN: ReadonlySet<string> = new Set([
  "ContractDisabled",
  "TableKeyDeleted",
  "UserDocumentRuntimeOptionDisabled",
]);

/** Returns the error of a refused request, in the class that programs catch. */
export function refusal(code: string, reason: string, status?: number): Refused {
  if (WITHDRAWN.has(code)) {
    return new ConsentMissing(code, reason, status);
  }
  // A server without this route says that it has no such resource.
  const isMissing = code.endsWith("NotFound") && code !== "ResourceNotFound";
  return new (isMissing ? NotFound : Refused)(code, reason, status);
}
