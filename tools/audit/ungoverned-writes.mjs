// Transactions without a decision must not write tables that only decisions may change.
//
// Governance tables that such a transaction may write, and the reason:
//
//   members.accepted_rollbacks     the member has accepted a rollback, or confirmed its consents after one (rollbacks.mjs)
//   members.acks                   a member asked for a digest, or confirmed it
//   members.info                   the member who confirmed it is active now
//   members.unconfirmed_recovery   the member has confirmed the state of a recovered service (recovery-confirmations.mjs)
//   service.config                 one more member holds a recovery share, and the threshold follows their number
//   jwt.public_signing_keys_…      the service fetched the keys of an issuer that was voted with auto_refresh
//   nodes.info, .endorsed_certificates, .claims
//                                  a node asked to join, started again, or got a new certificate (nodes.mjs)
//
// Everything else below public:ccf.gov. is written by decisions, by the first transaction of a service, and by the steps of
// a recovery (recoveries.mjs); and so are the lists that the service keeps for decisions. Members replace their own keys by
// transactions of another kind (key-changes.mjs). A few settings never change after the first transaction. The custody
// chain, departures, confirmations and the records about service keys are guarded by custody-writes.mjs, as is the threshold from
// format level 3.

import { isDeepStrictEqual } from "node:util";

import {
  APPLICATION, BUDGETS, CHARGES, MEMBERS_ACKS, MEMBERS_INFO, MEMBER_CERTIFICATES, NODES_CERTIFICATES, NODES_CLAIMS, NODES_INFO,
  MEMBERS_KEYS, OPEN_PROPOSALS, OPEN_SUBJECTS, RECENT_PROPOSERS, RECOVERY_REQUESTS, RELEASES, RESUME_WITNESSES,
  SERVICE_CONFIG, SIGNATURES, SIGNED_TIME, THRESHOLD_FOLLOWS, UNCONFIRMED_RECOVERY, WAITS, ACCEPTED_ROLLBACKS, POLICY_VOTES,
} from "./tables.mjs";
import { hasCustodyLevel } from "./custody-chain.mjs";
import { checkTrustedNodes } from "./nodes.mjs";
import { checkConfirmations } from "./recovery-confirmations.mjs";
import { readRequest } from "./requests.mjs";
import { Resumes, decides } from "./resumes.mjs";
import { faultOfStatement, statementOf } from "./rollbacks.mjs";
import { checkRunningTime } from "./running-time.mjs";
import { ONLY, binaryOf, jsonOf, sortedJson, textOf, valueIn, writesTo } from "./state.mjs";
import { ISSUERS, TOKEN_KEYS } from "./tokens.mjs";
import { faultOfWait } from "./waits.mjs";

const GOVERNANCE = "public:ccf.gov.";
const LISTS = [OPEN_PROPOSALS, OPEN_SUBJECTS, RECENT_PROPOSERS, RECOVERY_REQUESTS, MEMBER_CERTIFICATES];
const OF_NODES = [NODES_INFO, NODES_CERTIFICATES, NODES_CLAIMS];

export class Outside {
  // All signed roots so far, with the last transaction that each covers: a state digest must be one of them.
  #roots = new Map();
  #resumes = new Resumes();

  check(entry, state, report) {
    const signature = valueIn(entry, SIGNATURES, ONLY);
    if (signature) {
      this.#roots.set(jsonOf(signature).root, entry.seqno - 1);
    }
    const isSigned = [MEMBERS_ACKS, RESUME_WITNESSES].some((table) => entry.tables.has(table));
    if (entry.tables.has(SIGNED_TIME) && !isSigned) {
      report.difference(entry, SIGNED_TIME, "a signed request that raises it", "none");
    }
    const signers = signersOf(entry, state);
    for (const [id, value] of writesTo(entry, WAITS)) {
      report.fault(entry, `${WAITS}[${textOf(id)}]`, "a decision that waits, or its end", faultOfWait(id, value, signers, state));
    }
    if (entry.tables.has(BUDGETS) && !entry.tables.has(RELEASES) && !entry.tables.has(CHARGES)) {
      report.difference(entry, BUDGETS, "a release or charge that is counted", "none");
    }
    checkConfirmations(entry, state, report);
    checkRunningTime(entry, state, report);
    checkTrustedNodes(entry, state, report);
    this.#resumes.check(entry, state, report);
    for (const [table, writes] of entry.tables) {
      const isGoverned = [GOVERNANCE, POLICY_VOTES].some((prefix) => table.startsWith(prefix)) || [...LISTS, APPLICATION].includes(table);
      if (!isGoverned || [...OF_NODES, UNCONFIRMED_RECOVERY, ACCEPTED_ROLLBACKS].includes(table)) {
        continue;
      }
      for (const [key, value] of writes) {
        const fault = this.#faultOf(table, key, value, entry, state, report);
        report.fault(entry, `${table}[${textOf(key)}]`, "a decision that writes it", fault);
      }
    }
  }

  #faultOf(table, key, value, entry, state, report) {
    switch (table) {
      case MEMBERS_ACKS:
        return this.#faultOfAck(key, value, state, report);
      case MEMBERS_INFO:
        return faultOfActivation(key, value, entry, state);
      case SERVICE_CONFIG:
        return hasCustodyLevel(state) ? undefined : faultOfThreshold(value, entry, state);
      case TOKEN_KEYS:
        return faultOfTokenKeys(key, value, state);
      default:
        return "a transaction that decides nothing";
    }
  }

  #faultOfAck(key, value, state, report) {
    const before = state.record(MEMBERS_ACKS, key) ?? { state_digest: "" };
    const after = value === null ? undefined : jsonOf(value);
    if (after === undefined || !state.has(MEMBERS_INFO, key)) {
      return "a record that is removed, or of nobody";
    }
    if (after.cose_sign1_req === before.cose_sign1_req) {
      return this.#roots.has(after.state_digest) ? undefined : `a digest that was never signed: ${after.state_digest}`;
    }
    const { request, fault } = readRequest(binaryOf(JSON.stringify(after.cose_sign1_req)), textOf(key), state);
    if (fault !== undefined) {
      return fault;
    }
    const refusal = faultOfStatement(value, decides(state.record(MEMBERS_INFO, key)), state);
    if (refusal !== undefined) {
      return refusal;
    }
    const confirmed = request.type === "ack" ? statementOf(request.payload).digest : undefined;
    const isRight = confirmed === before.state_digest && after.state_digest === before.state_digest && confirmed !== "";
    if (isRight) {
      report.signedByMembers = Math.max(report.signedByMembers, this.#roots.get(confirmed) ?? 0);
    }
    return isRight ? undefined : `an acknowledgement of ${confirmed} where ${before.state_digest} was asked for`;
  }
}

// The members whose signed requests a transaction records outside a decision.
function signersOf(entry, state) {
  const requestIn = (binary, name) => jsonOf(binary ?? undefined)?.[name];
  const isSigned = (table, name) => ([id, value]) =>
    requestIn(value, name) !== undefined && requestIn(value, name) !== requestIn(state.get(table, id), name);
  const acknowledged = writesTo(entry, MEMBERS_ACKS).filter(isSigned(MEMBERS_ACKS, "cose_sign1_req"));
  const confirmed = writesTo(entry, RESUME_WITNESSES).filter(isSigned(RESUME_WITNESSES, "request"));
  return [...acknowledged, ...confirmed].map(([id]) => textOf(id));
}

function faultOfActivation(key, value, entry, state) {
  const before = state.record(MEMBERS_INFO, key);
  const isAcknowledged = Boolean(valueIn(entry, MEMBERS_ACKS, key));
  const expected = binaryOf(sortedJson({ ...before, status: "Active" }));
  return before !== undefined && isAcknowledged && value === expected ? undefined : "no activation of this member";
}

// Nobody has named a recovery threshold: a majority of the holders is needed, the member who becomes active included.
function faultOfThreshold(value, entry, state) {
  const activated = entry.tables.get(MEMBERS_INFO) ?? new Map();
  const holders = state.entries(MEMBERS_INFO).filter(([id, before]) => {
    const { status, recovery_role: role } = jsonOf(activated.get(id) ?? before);
    return status === "Active" && (role ?? "Participant") === "Participant" && state.has(MEMBERS_KEYS, id);
  });
  const before = state.record(SERVICE_CONFIG, ONLY) ?? {};
  const majority = Math.floor(holders.length / 2) + 1;
  const follows = activated.size > 0 && state.has(THRESHOLD_FOLLOWS, ONLY);
  const isRaised = majority > before.recovery_threshold && value !== null;
  const isRight = follows && isRaised && isDeepStrictEqual(jsonOf(value), { ...before, recovery_threshold: majority });
  return isRight ? undefined : "another recovery threshold than the number of holders asks for";
}

// Keys of issuers that are not refreshed stay as they are.
function faultOfTokenKeys(key, value, state) {
  const isFixed = ({ issuer }) => state.record(ISSUERS, binaryOf(issuer))?.auto_refresh !== true;
  const fixed = (binary) => (jsonOf(binary ?? undefined) ?? []).filter(isFixed);
  const isKept = isDeepStrictEqual(fixed(state.get(TOKEN_KEYS, key)), fixed(value));
  return isKept ? undefined : "other keys of an issuer whose keys are not fetched by the service";
}
