// Countersigning, with which an owner sees every disclosure under a contract and its replacements, from format level 7.
//
//   cgs.countersigners      by the lineage's first contract: {member: {publicKey, request}}
//   cgs.checkpoints         by the same contract: {member: {count, digest, signature}}
//   cgs.last_links          by the same contract, from level 8: {member: {memberId, successor?, signature}}
//   cgs.disclosure_counts   by the same contract: the length of the chain
//   cgs.disclosures-ID      by count: {count, digest, heldSince?, result?, withdrawnBy?}
//
// Most links hash a random event, so the digests are not recomputed. A link needs no other record, because a request that has
// waited too long gets a second link. A withheld response is delivered by a transaction without public writes.
//
// A countersigner must have signed a `countersigner` message with its key and the lineage's first contract, and must not have left.
// From level 8, that transaction also extends the custody chain. Only a last link changes or removes a countersigner. Its own key
// signs that link, or the spare key for a departure, and a successor starts at a stored link no earlier than the checkpoint.
// From level 9, the spare key can also sign a successor whose state is a public key, and a countersigner's first lock writes the record
// unchanged, with a custody entry.
//
// Links have consecutive counts. A link is removed only with a checkpoint, and only if it precedes every countersigner's checkpoint.
// A checkpoint must match the stored link, and exceed the member's previous checkpoint. A link must accompany each key release and
// charge (except `consent`, `document-consent` and `boot`), each announced result, and each withdrawal or deletion by a
// countersigner. A result is not reviewed, approved or opened while its link is later than any countersigner's checkpoint.

import { createPublicKey, verify } from "node:crypto";
import { isDeepStrictEqual } from "node:util";

import { lineageOf, successorsOf } from "./charges.mjs";
import { rowsOf, statusesAt } from "./consent.mjs";
import { hasContinuityLevel } from "./continuity.mjs";
import { spareKeysOf } from "./key-changes.mjs";
import { acceptedDocument, formatLevel, termsRecord } from "./lookups.mjs";
import { isSignedPayload, serviceKeyOf } from "./signed-payloads.mjs";
import { binaryOf, recordsIn, textOf, valueIn, viewAfter, writesTo } from "./state.mjs";
import {
  CHARGES,
  CHECKPOINTS,
  COUNTERSIGNERS,
  DELETED_SECRETS,
  DISCLOSURES,
  DISCLOSURE_COUNTS,
  DOCUMENT_STATUS,
  EXECUTION_STATUS,
  LAST_LINKS,
  MEMBER_KEYS,
  RELEASES,
  RESULT_STEPS,
} from "./tables.mjs";

/**
 * @typedef {import("./state.mjs").Transaction} Transaction
 * @typedef {import("./state.mjs").View} View
 * @typedef {{ publicKey: string, request: string }} Countersigner
 * @typedef {{ count: number, digest: string, signature: string }} Checkpoint
 * @typedef {{ count: number, digest: string, result?: string[], withdrawnBy?: string }} Link
 * @typedef {{ position: Link, state: string, publicKey: string }} Successor
 * @typedef {{ memberId: string, successor?: Successor, signature: string }} LastLink
 * @typedef {{ contract: string, member: string }} Withdrawal
 * @typedef {{ entry: Transaction, state: View, before: Chain, after: Chain }} Change
 * @typedef {{ contract: string, member: string, signed: number, links: number }} CountersignerSummary
 */

// The service answers these requests immediately. They report whether consent is in force, or whether a dstack VM can boot.
const REPORT_KINDS = ["consent", "document-consent", "boot"];
const READING_STEPS = ["reviewed", "approved", "opened"];
const CURVE_HASHES = new Map([["prime256v1", "sha256"], ["secp384r1", "sha384"], ["secp521r1", "sha512"]]);

/**
 * @param {Transaction} entry
 * @param {import("./state.mjs").State} state
 * @param {import("./report.mjs").Report} report
 */
export function checkCountersigning(entry, state, report) {
  /** @type {(contract: string, expected: string, fault: string | undefined) => void} */
  const differ = (contract, expected, fault) => report.fault(entry, `countersigning of contract ${contract}`, expected, fault);
  for (const contract of changedLineages(entry)) {
    const change = changeOf(contract, entry, state);
    differ(contract, "a change that the countersigner has signed", (entry.tables.has(LAST_LINKS) ? faultOfLastLink : faultOfCountersigners)(change));
    differ(contract, "links that continue the chain", faultOfLinks(change));
    differ(contract, "a countersigner's next checkpoint", faultOfCheckpoints(change));
  }
  if (state.entries(COUNTERSIGNERS).length === 0) {
    return;
  }
  for (const table of [RELEASES, CHARGES, RESULT_STEPS]) {
    for (const [contract, record] of [...recordsIn(entry, table)]) {
      const change = changeOf(firstContractOf(contract, state), entry, state);
      if (change.before.countersigners.size > 0) {
        const fault = table === RESULT_STEPS ? faultOfResultStep(change, contract, record) : faultOfRelease(change, table, record);
        differ(contract, "a disclosure that its countersigners have seen", fault);
      }
    }
  }
  for (const { contract, member } of withdrawalsIn(entry, state)) {
    const change = changeOf(firstContractOf(contract, state), entry, state);
    const isHidden = change.before.signerId(member) !== undefined && !appendedLinks(change).some((link) => link?.withdrawnBy === member);
    differ(contract, "a link for a countersigner's withdrawal", isHidden ? `a withdrawal by member ${member} without its link` : undefined);
  }
}

/**
 * @param {View} state The state at the end of the ledger.
 * @returns {{ countersigners?: CountersignerSummary[] }} The report's field, sorted by contract and then by member.
 */
export function summariseCountersigners(state) {
  const countersigners = state.entries(COUNTERSIGNERS).flatMap(([key]) => countersignersOf(textOf(key), state));
  return countersigners.length === 0 ? {} : { countersigners };
}

/**
 * An unreadable record has been reported with the transaction that wrote it.
 * @param {string} contract
 * @param {View} state
 * @returns {CountersignerSummary[]}
 */
function countersignersOf(contract, state) {
  const countOf = (/** @type {number} */ recorded) => (Number.isSafeInteger(recorded) ? recorded : 0);
  try {
    const chain = new Chain(contract, state);
    const members = [...chain.countersigners.keys()].sort();
    return members.map((member) => ({ contract, member, signed: countOf(chain.signedBy(member)), links: countOf(chain.length) }));
  } catch {
    return [];
  }
}

// A lineage's records in one state.
class Chain {
  #view;

  /**
   * @param {string} contract The lineage's first contract.
   * @param {View} view
   */
  constructor(contract, view) {
    this.#view = view;
    this.contract = contract;
    this.key = binaryOf(contract);
    this.table = DISCLOSURES + this.key;
    /** @type {Map<string, Countersigner>} */
    this.countersigners = new Map(Object.entries(view.record(COUNTERSIGNERS, this.key) ?? {}));
    /** @type {Map<string, Checkpoint>} */
    this.checkpoints = new Map(Object.entries(view.record(CHECKPOINTS, this.key) ?? {}));
    /** @type {Map<string, LastLink>} */
    this.lastLinks = new Map(Object.entries(view.record(LAST_LINKS, this.key) ?? {}));
    /** @type {number} */
    this.length = view.record(DISCLOSURE_COUNTS, this.key) ?? 0;
  }

  /**
   * @param {number} count
   * @returns {Link | undefined}
   */
  link(count) {
    return this.#view.record(this.table, String(count));
  }

  /**
   * A countersigner stays recorded under the ID with which it joined. A replacement does not inherit the record of its parties'
   * earlier IDs, so each contract's changes apply in turn.
   * @param {string} member A present member ID.
   * @returns {string | undefined} The ID under which it countersigns.
   */
  signerId(member) {
    const recorded = [...this.countersigners.keys()];
    let ids = recorded;
    for (const contract of [this.contract, ...successorsOf(this.contract, this.#view)]) {
      const moved = new Map(Object.entries(termsRecord(this.#view, contract)?.formerParties ?? {}));
      ids = ids.map((id) => moved.get(id) ?? id);
    }
    return recorded[ids.indexOf(member)];
  }

  /**
   * @param {string} member
   * @returns {number}
   */
  signedBy(member) {
    return this.checkpoints.get(member)?.count ?? 0;
  }

  /** @returns {number} The count of the oldest checkpoint, which is 0 while a countersigner has signed nothing. */
  signedByAll() {
    const counts = [...this.countersigners.keys()].map((member) => this.signedBy(member));
    return counts.length === 0 ? 0 : Math.min(...counts);
  }
}

/**
 * @param {Transaction} entry
 * @returns {Set<string>} The contracts whose countersigning records the transaction writes.
 */
function changedLineages({ tables }) {
  const keys = [COUNTERSIGNERS, CHECKPOINTS, DISCLOSURE_COUNTS, LAST_LINKS].flatMap((table) => [...(tables.get(table)?.keys() ?? [])]);
  const chains = [...tables.keys()].filter((table) => table.startsWith(DISCLOSURES));
  return new Set([...keys, ...chains.map((table) => table.slice(DISCLOSURES.length))].map(textOf));
}

/**
 * @param {string} contract
 * @param {Transaction} entry
 * @param {View} state
 * @returns {Change}
 */
function changeOf(contract, entry, state) {
  return { entry, state, before: new Chain(contract, state), after: new Chain(contract, viewAfter(state, entry)) };
}

/**
 * @param {string} contract
 * @param {View} state
 * @returns {string}
 */
function firstContractOf(contract, state) {
  return lineageOf(contract, state).at(-1);
}

// ---- The chain's own records ----

/**
 * @param {Change} change
 * @returns {string | undefined}
 */
function faultOfCountersigners({ entry, state, before, after }) {
  if (!entry.tables.get(COUNTERSIGNERS)?.has(before.key)) {
    return undefined;
  }
  const changed = [...before.countersigners].find(([member, known]) => !isDeepStrictEqual(after.countersigners.get(member), known));
  if (changed !== undefined) {
    return `the record of countersigner ${changed[0]} was changed or removed`;
  }
  const added = [...after.countersigners].filter(([member]) => !before.countersigners.has(member));
  if (added.length === 0) {
    return formatLevel(state) >= 9 && before.countersigners.size > 0 ? undefined : "a write that adds no countersigner";
  }
  if (added.some(([member]) => before.lastLinks.has(member))) {
    return "a countersigner that has left";
  }
  if (!hasContinuityLevel(state)) {
    return "a countersigner before format level 7";
  }
  if (firstContractOf(before.contract, state) !== before.contract) {
    return "a countersigner that is not recorded under the lineage's first contract";
  }
  const forged = added.find(([member, countersigner]) => !isNominated(member, countersigner, before.contract, state));
  return forged === undefined ? undefined : `a key that member ${forged[0]} has not signed for this contract`;
}

/**
 * @param {Change} change
 * @returns {string | undefined}
 */
function faultOfLastLink(change) {
  const { state, before, after } = change;
  const [member, link] = [...after.lastLinks].find(([id, last]) => !isDeepStrictEqual(before.lastLinks.get(id), last)) ?? [];
  const signer = before.countersigners.get(member);
  if (formatLevel(state) < 8 || signer === undefined || (before.signerId(link.memberId) ?? link.memberId) !== member) {
    return "a last link without its countersigner, or before format level 8";
  }
  const { memberId, successor, signature } = link;
  const lines = ["cgs last link", serviceKeyOf(state), memberId, before.contract];
  const keys = [signer.publicKey];
  const remaining = new Map(before.countersigners);
  if (successor) {
    const { count, digest } = successor.position;
    if (count < before.signedBy(member) || before.link(count)?.digest !== digest || appendedLinks(change).length !== 1) {
      return "a successor that does not continue the chain";
    }
    lines.push(String(count), digest, successor.state, successor.publicKey);
    remaining.set(member, { ...signer, publicKey: successor.publicKey });
  } else {
    remaining.delete(member);
  }
  if (!successor || (successor.state.startsWith("-----BEGIN PUBLIC KEY-----") && formatLevel(state) >= 9)) {
    keys.push(spareKeysOf(memberId, state.record(MEMBER_KEYS, memberId), state).spareKey);
  }
  if (!keys.some((key) => isSignature(signature, lines, key))) {
    return `a last link that member ${member} has not signed`;
  }
  const expected = [remaining, new Map(before.lastLinks).set(member, link)];
  return isDeepStrictEqual([after.countersigners, after.lastLinks], expected) ? undefined : "another change than the signed one";
}

/**
 * @param {string} member
 * @param {Countersigner} countersigner
 * @param {string} contractId
 * @param {View} state
 * @returns {boolean}
 */
function isNominated(member, { publicKey, request }, contractId, state) {
  // The service's JSON parser also accepts the two fields as an array.
  const payloads = [{ contractId, publicKey }, [contractId, publicKey]];
  return payloads.some((payload) => isSignedPayload(request, { member, type: "countersigner", payload }, state));
}

/**
 * @param {Change} change
 * @returns {string | undefined}
 */
function faultOfLinks(change) {
  const { entry, before, after } = change;
  const links = appendedLinks(change);
  const isConsecutive = links.every((link, index) => link?.count === before.length + index + 1 && typeof link.digest === "string");
  if (!isConsecutive) {
    return `the new links do not directly follow link ${before.length}`;
  }
  if (links.length > 0 && after.countersigners.size === 0) {
    return "a link without a countersigner";
  }
  const length = valueIn(entry, DISCLOSURE_COUNTS, before.key);
  if (length !== (links.length === 0 ? undefined : String(before.length + links.length))) {
    return `the recorded length does not match the ${links.length} new links`;
  }
  const limit = entry.tables.get(CHECKPOINTS)?.has(before.key) ? after.signedByAll() : 0;
  const lost = writesTo(entry, before.table).find(([count, link]) => link === null && !(Number(count) < limit));
  return lost === undefined ? undefined : `link ${textOf(lost[0])} was removed without a later checkpoint of every countersigner`;
}

/**
 * @param {Change} change
 * @returns {(Link | undefined)[]} One item for each written link, which is undefined if that link was written elsewhere.
 */
function appendedLinks({ entry, before, after }) {
  const written = [...(entry.tables.get(before.table)?.values() ?? [])].filter((link) => link !== null);
  return written.map((_, index) => after.link(before.length + index + 1));
}

/**
 * @param {Change} change
 * @returns {string | undefined}
 */
function faultOfCheckpoints({ entry, before, after }) {
  if (!entry.tables.get(CHECKPOINTS)?.has(before.key)) {
    return undefined;
  }
  const members = [...new Set([...before.checkpoints.keys(), ...after.checkpoints.keys()])];
  const signers = members.filter((member) => !isDeepStrictEqual(before.checkpoints.get(member), after.checkpoints.get(member)));
  if (signers.length === 0) {
    return "a write that records no checkpoint";
  }
  return signers.map((member) => faultOfCheckpoint(member, after.checkpoints.get(member), before)).find((fault) => fault !== undefined);
}

/**
 * @param {string} member
 * @param {Checkpoint | undefined} checkpoint
 * @param {Chain} chain The chain before the checkpoint.
 * @returns {string | undefined}
 */
function faultOfCheckpoint(member, checkpoint, chain) {
  if (!Number.isSafeInteger(checkpoint?.count) || checkpoint.count <= chain.signedBy(member)) {
    return `the checkpoint of member ${member} was removed, or does not advance beyond link ${chain.signedBy(member)}`;
  }
  const link = chain.link(checkpoint.count);
  if (link === undefined || link.digest !== checkpoint.digest) {
    return `the checkpoint of member ${member} does not match link ${checkpoint.count}`;
  }
  const lines = ["cgs checkpoint", String(checkpoint.count), checkpoint.digest, chain.contract];
  const isSigned = isSignature(checkpoint.signature, lines, chain.countersigners.get(member)?.publicKey);
  return isSigned ? undefined : `the checkpoint is not signed with a countersigning key of member ${member}`;
}

/**
 * @param {string} signature
 * @param {string[]} lines
 * @param {string | undefined} publicKey
 * @returns {boolean}
 */
function isSignature(signature, lines, publicKey) {
  try {
    // OpenSSL is stricter about the layout of PEM than the service.
    const [, base64] = /-----BEGIN PUBLIC KEY-----([^-]*)-----END/.exec(publicKey);
    const key = createPublicKey({ key: Buffer.from(base64, "base64"), format: "der", type: "spki" });
    const hash = CURVE_HASHES.get(key.asymmetricKeyDetails.namedCurve);
    const statement = Buffer.from(lines.join("\n"));
    const isHex = /^([0-9a-f]{2})+$/i.test(signature);
    return hash !== undefined && isHex && verify(hash, statement, { key, dsaEncoding: "ieee-p1363" }, Buffer.from(signature, "hex"));
  } catch {
    return false;
  }
}

// ---- Events that need a link ----

/**
 * @param {Change} change
 * @param {string} table
 * @param {{ kind?: string }} record
 * @returns {string | undefined}
 */
function faultOfRelease(change, table, { kind }) {
  if (appendedLinks(change).length > 0 || (table === RELEASES && REPORT_KINDS.includes(kind))) {
    return undefined;
  }
  return table === RELEASES ? `a release of the kind ${kind} without a link` : "a charge without a link";
}

/**
 * @param {Change} change
 * @param {string} contract The result's own contract, which can be any in the lineage.
 * @param {{ step?: string, resultId?: string }} record
 * @returns {string | undefined}
 */
function faultOfResultStep(change, contract, { step, resultId }) {
  /** @type {(link: Link | undefined) => boolean} */
  const isForResult = (link) => isDeepStrictEqual(link?.result, [contract, resultId]);
  if (step === "announced") {
    return appendedLinks(change).some(isForResult) ? undefined : `result ${resultId} was announced without its link`;
  }
  if (!READING_STEPS.includes(step)) {
    return undefined;
  }
  const { before } = change;
  const signed = before.signedByAll();
  // A new countersigner has signed nothing, but the oldest links can have been removed before it joined.
  for (let count = before.length; count > signed && before.link(count) !== undefined; count--) {
    if (isForResult(before.link(count))) {
      return `result ${resultId} was ${step} before every countersigner had signed link ${count}`;
    }
  }
  return undefined;
}

/**
 * @param {Transaction} entry
 * @param {View} state
 * @returns {Withdrawal[]} The consents that members withdraw, and the secrets that they delete.
 */
function withdrawalsIn(entry, state) {
  const deletions = [...recordsIn(entry, DELETED_SECRETS)].filter(([, { idType }]) => idType === "member");
  const withdrawals = deletions.map(([contract, { id }]) => ({ contract, member: id }));
  for (const table of [EXECUTION_STATUS, DOCUMENT_STATUS]) {
    for (const [key, record] of [...recordsIn(entry, table)]) {
      const contract = table === EXECUTION_STATUS ? key : contractOfOption(key, state);
      const known = withdrawnMembers(statusesAt(table, key, state));
      const members = withdrawnMembers(rowsOf(record)).filter((member) => !known.includes(member));
      withdrawals.push(...members.map((member) => ({ contract, member })));
    }
  }
  return withdrawals;
}

/**
 * @param {string[][]} rows
 * @returns {string[]}
 */
function withdrawnMembers(rows) {
  return rows.filter(([, status, kind]) => status === "disabled" && kind !== "user").map(([member]) => member);
}

/**
 * @param {string} key A user document's ID, an underscore and an option, which contains no underscore.
 * @param {View} state
 * @returns {string}
 */
function contractOfOption(key, state) {
  const document = key.slice(0, key.lastIndexOf("_"));
  return acceptedDocument(state, document)?.contractId ?? "";
}
