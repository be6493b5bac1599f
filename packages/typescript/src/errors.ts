/** The SDK's errors. Each error carries a code and, where possible, a suggested fix. */

// The same lines are in `packages/python/src/cgs/errors.py`.
// biome-ignore format: one line each
const ADVICE: Readonly<Record<string, string>> = {
    "AgentTokenMissing": "Pass the agent's token to `Member`.",
    "AgentUnreachable": "Start a member agent with `cgs agent serve --profile NAME`.",
    "ApiPathPrefixMissing": "Start the sidecar with --contract, or pass the contract name to `CleanRoom`.",
    "AwaitingOwner": "An owner must countersign. To see which owner, run `cgs status`.",
    "BudgetExhausted": "The parties can increase the budget with `cgs contract amend`.",
    "CANotEnabled": "The members must vote to enable a certificate authority. Run `cgs ca enable`.",
    "ContractAlreadyExists": "Fetch and update the existing draft, or choose a different name.",
    "ContractDisabled": "A party has withdrawn consent. To see which one, run `cgs consent show`.",
    "ContractEnded": "The parties can extend a contract before it expires, or replace it with a new one.",
    "ContractModified": "The draft has changed since you read it. Fetch it again.",
    "DataIncomplete": "Discard any data that you have read, and open the dataset again.",
    "DataInvalid": "The file is corrupt or was encrypted with a different key. Ask its owner to encrypt it again.",
    "DataNotFound": "Put the encrypted file in the sidecar's data directory (--data-dir).",
    "EvidenceMissing": "No attestation evidence is available. The sidecar's log lists the sources that it tried.",
    "LimitReached": "The key release limit has been reached. The parties can raise it with `cgs contract amend`.",
    "MemberNotFound": "To see the member names, run `cgs member list`.",
    "OidcIssuerNotEnabled": "The members must vote to enable the token issuer. Run `cgs oidc enable`.",
    "OwnerServiceRefused": "Only the data's owner can fix this, in its key service, its storage or its grant.",
    "OwnerServiceUnavailable": "Try again later. If the error persists, ask the data's owner to check its service.",
    "PartyMissing": "The contract cannot be used until the party is an active member again.",
    "PreconditionFailed": "The draft has changed since you read it. Fetch it again.",
    "ResultTermsMissing": "The contract's terms must list the reviewers and recipients of results.",
    "SecretNotFound": "To see the contract's secrets, run `cgs secret list`.",
    "ServiceResuming": "Members must confirm the service restart. To see which members, run `cgs status`.",
    "ServiceRolledBack": "Do not continue. A previously seen transaction is missing from the ledger.",
    "SidecarUnreachable": "Start `cgs sidecar` in the clean room, or use `cgs dev` to test locally.",
    "SigningNotEnabled": "The members must vote to enable signing. Run `cgs signing enable`.",
    "UserDocumentNotAccepted": "The approvers must accept the document. To list them, run `cgs user-document show`.",
    "VerifySnpAttestationFailed": "The evidence was refused. To compare claims, see `cgs policy explain --help`.",
};

/**
 * The base class for SDK errors. Each error carries a code, such as `ContractDisabled`, and advice on how to fix it.
 *
 * The codes are listed under "Errors and troubleshooting" in the manual. Errors never contain secrets.
 */
export class CgsError extends Error {
  /** A suggested fix. Empty if the message already includes one. */
  readonly advice: string;

  constructor(
    readonly code: string,
    /** The error message without the code and advice. */
    readonly reason: string,
    /** The HTTP status code, if a response was received. */
    readonly status?: number,
    /** The step that failed at a data owner's key service or storage, if the error arose there. */
    readonly step?: string,
  ) {
    const advice = step || reason.includes("`cgs ") ? "" : (ADVICE[code] ?? "");
    const sentence = /[.!?]$/.test(reason) ? reason : `${reason}.`;
    super(`${code}: ${sentence} ${advice}`.trimEnd());
    this.name = new.target.name;
    this.advice = advice;
  }
}

/** The request was refused. Retrying will not help until the cause is fixed. */
export class Refused extends CgsError {}

/** The requested secret, dataset, document or contract does not exist. The error code identifies what is missing. */
export class NotFound extends Refused {
  // Programs compare it, and these errors had no class of their own.
  override name = "Refused";
}

/** A party or one of the document's approvers has withdrawn consent. Nothing is released until consent is restored. */
export class ConsentMissing extends Refused {
  override name = "Refused";
}

/** The server did not respond or is not ready yet. A later request may succeed. */
export class Unavailable extends CgsError {}

/** The data ended prematurely. Discard everything that you have read from the dataset. */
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
export function refusal(code: string, reason: string, status?: number, step?: string): Refused {
  if (WITHDRAWN.has(code)) {
    return new ConsentMissing(code, reason, status, step);
  }
  // A server without this route says that it has no such resource.
  const isMissing = code.endsWith("NotFound") && code !== "ResourceNotFound";
  return new (isMissing ? NotFound : Refused)(code, reason, status, step);
}
