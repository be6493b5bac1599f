// Flags releases that an earlier version of the service granted under weaker attestation rules (see policies.mjs). They were correct
// at the time, so they are remarks and not differences.

import { unmetClaims, versionOfPolicy } from "./evidence.mjs";
import { POLICY_KINDS, addedClaims, isUnderEarlierRules, listedClaims } from "./policies.mjs";
import { recordsIn } from "./state.mjs";
import { CHARGES, RELEASES } from "./tables.mjs";

// `evidence` can be undefined.
export function flagEarlierRules(entry, state, report, evidence) {
  for (const [contract, record] of recordsIn(entry, RELEASES, CHARGES)) {
    const gap = isUnderEarlierRules(record) ? gapOf(record, contract, state, evidence) : undefined;
    if (gap !== undefined) {
      const policy = `policy ${JSON.stringify(record.policy)} of contract ${JSON.stringify(contract)}`;
      report.remark(entry, `${policy} admitted a clean room under earlier attestation rules: ${gap}`);
    }
  }
}

function gapOf(record, contract, state, evidence) {
  const isUsed = (kind) => versionOfPolicy(listedClaims(kind, record, contract, state)) === record.policyVersion;
  const kind = Object.keys(POLICY_KINDS).find(isUsed);
  if (kind === undefined) {
    return record.policy === "contract" ? undefined : "the delegate inherited no claims from the voted policy";
  }
  const added = addedClaims(kind, record, contract, state);
  if (added === undefined) {
    return "the current rules do not accept this delegate";
  }
  const proven = evidence?.proven(record.evidenceDigest);
  const open = proven === undefined ? added : unmetClaims(added, proven.claims);
  const names = open.map(([claim]) => claim).sort().join(", ");
  const verdict = proven === undefined ? "which the service did not check" : "which the evidence does not prove";
  return open.length === 0 ? undefined : `the current rules also require ${names}, ${verdict}`;
}
