// The claims that evidence must meet beyond those that a policy lists. A policy for containers implies an endorser of the utility VM,
// and a delegate inherits every voted claim except the identity of the workload. Records of earlier versions of the service have no
// `policyRules`: those versions compared only the listed claims.
//
// A policy is a list of claims with their accepted values. A claim can occur twice, and evidence must then meet both entries.

import { policyAt } from "./charges.mjs";
import { policyOf } from "./software.mjs";

export const AZURE_ISSUER = "did:x509:0:sha256:I__iuL25oXEVFdTP_aBLx_eT1RPHbCQ_ECBQfYZpt9s::eku:1.3.6.1.4.1.311.76.59.1.2";
export const AZURE_FEED = "ContainerPlat-AMD-UVM";
const ISSUER = "uvm_endorsements-did";
const FEED = "uvm_endorsements-feed";
const MEASUREMENT = "x-ms-sevsnpvm-launchmeasurement";

// For each kind of evidence that this audit verifies:
// - `claims` matches the names of its claims;
// - `stages` measure the workload, in boot order. A delegate replaces the first one that it names, and all later ones;
// - `settings` matches the claims that a delegate replaces one by one.
export const POLICY_KINDS = {
  "snp-caci": {
    claims: /^(?:x-ms|vm-configuration|uvm_endorsements|container)-/,
    stages: ["x-ms-sevsnpvm-hostdata"],
    settings: /^x-ms-sevsnpvm-report(?:data|id)$/,
  },
  "snp-cvm": {
    claims: /^(?:pcr\d+$|paravisor-|processor-|machine-|gpu[A-Z])/,
    stages: ["pcr4", "pcr9", "pcr11"],
    settings: /^pcr(?:5|8|10|1[2-9]|2\d)$/,
  },
  // Its evidence identifies no workload, and it cannot be a delegate.
  "trusted-host": { claims: /^trusted-host-/, stages: [], settings: /^$/ },
};

export const isUnderEarlierRules = (record) => record.policyRules === undefined;

// The claims for a kind of evidence that the policy named in a record lists.
export function listedClaims(kind, record, contract, state) {
  return partOf(kind, policyOf(record, contract, state));
}

// The claims that the current rules add to the listed ones; undefined for a delegate of a kind without a voted policy.
export function addedClaims(kind, record, contract, state) {
  const listed = listedClaims(kind, record, contract, state);
  if (record.policy === "contract") {
    return defaultsOf(kind, listed);
  }
  const voted = partOf(kind, policyAt(contract, record.time, state));
  if (voted.length === 0) {
    return undefined;
  }
  const inherited = inheritedOf(kind, [...voted, ...defaultsOf(kind, voted)], listed);
  const added = [...inherited, ...defaultsOf(kind, [...inherited, ...listed])];
  const isListed = (entry) => listed.some((own) => JSON.stringify(own) === JSON.stringify(entry));
  return added.filter((entry) => !isListed(entry));
}

const partOf = (kind, policy) => policy.filter(([claim]) => POLICY_KINDS[kind].claims.test(claim));
const has = (policy, name) => policy.some(([claim]) => claim === name);
const isByRelease = (policy) => policy.some(([claim]) => claim.endsWith("-software-issuer"));

function defaultsOf(kind, policy) {
  const lacksIssuer = !has(policy, ISSUER) && policy.some(([claim]) => claim.startsWith("uvm_endorsements-"));
  if (kind !== "snp-caci" || policy.length === 0 || (has(policy, MEASUREMENT) && !lacksIssuer)) {
    return [];
  }
  const issuer = has(policy, ISSUER) ? [] : [[ISSUER, [AZURE_ISSUER]]];
  const isOnlyAzure = ([claim, values]) => claim === ISSUER && values.length === 1 && values[0] === AZURE_ISSUER;
  const needsFeed = [...policy, ...issuer].some(isOnlyAzure) && !has(policy, FEED);
  return needsFeed ? [...issuer, [FEED, [AZURE_FEED]]] : issuer;
}

// Claims about signed releases are left out, because the evidence alone cannot prove them.
function inheritedOf(kind, voted, delegate) {
  const { stages, settings } = POLICY_KINDS[kind];
  const first = isByRelease(delegate) ? 0 : stages.findIndex((claim) => has(delegate, claim));
  const replacedStages = first < 0 ? [] : stages.slice(first);
  // The launch measurement is the workload only if the voted policy names no software on top of it.
  const votedSoftware = isByRelease(voted) || stages.some((claim) => has(voted, claim));
  const isSetting = (claim) => settings.test(claim) || (claim === MEASUREMENT && !votedSoftware);
  const isReplaced = (claim) => replacedStages.includes(claim) || (isSetting(claim) && has(delegate, claim));
  return voted.filter(([claim]) => !isReplaced(claim) && !claim.includes("-software-"));
}
