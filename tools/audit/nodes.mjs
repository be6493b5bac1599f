// Nodes that become trusted without a decision: only while the service has never been open, and only with evidence of an
// SEV-SNP processor whose claims the join policy allows.

import { sha256 } from "./ledger.mjs";
import { ONLY, binaryOf, jsonOf, textOf } from "./state.mjs";
import { NODES_CLAIMS, NODES_INFO, SERVICE_INFO } from "./tables.mjs";
import { meetsTcb } from "./tcb.mjs";

const POLICY = "public:ccf.gov.nodes.snp.";
const JOIN_PROGRAM = "public:ccf.gov.nodes.node_join_policy";
const ALLOWED = '"AllowedToJoin"';

export function checkTrustedNodes(entry, state, report) {
  for (const [id, record] of entry.tables.get(NODES_INFO) ?? []) {
    if (isTrusted(record) && !isTrusted(state.get(NODES_INFO, id)) && !isAdmitted(id, entry, state)) {
      const what = `${NODES_INFO}[${textOf(id)}]`;
      report.difference(entry, undefined, what, "a decision of the members to trust this node", "none");
    }
  }
}

function isTrusted(record) {
  return jsonOf(record ?? undefined)?.status === "Trusted";
}

function isAdmitted(id, entry, state) {
  const claims = jsonOf(entry.tables.get(NODES_CLAIMS)?.get(id) ?? undefined);
  const isNew = jsonOf(state.get(SERVICE_INFO, ONLY)).status === "Opening";
  return isNew && claims?.platform === "snp" && isAllowed(claims, state);
}

function isAllowed(claims, state) {
  const { cpuid, host_data: hostData, measurement, tcb_version: version, uvm_endorsement: utility } = claims;
  const rule = (table, key) => state.get(POLICY + table, binaryOf(key ?? ""));
  const isMeasured = rule("measurements", measurement) === ALLOWED || isEndorsed(utility, rule);
  const least = jsonOf(rule("tcb_versions", cpuid))?.hexstring;
  const isKnown = rule("host_data", hostData) !== undefined || isVouchedFor(claims.host_data_statement, state);
  return isMeasured && isKnown && meetsTcb(version, least);
}

// The program of the members that stands has accepted a signed statement about the host data.
function isVouchedFor(statement, state) {
  const program = jsonOf(state.get(JOIN_PROGRAM, ONLY));
  return program !== undefined && statement?.policy === sha256(program).toString("hex");
}

function isEndorsed(utility, rule) {
  const least = jsonOf(rule("uvm_endorsements", utility?.did))?.[utility?.feed]?.svn;
  return least !== undefined && Number(utility.svn) >= Number(least);
}
