// ---------------------------------------------------------------------------------------------------------------------
// Clean room policies
//
// What a clean room must show before it is told anything that belongs to a contract. A policy is made of claims, see
// there. It concerns one kind of evidence or several; no claim has the same name in two kinds, so each tells which kind
// it is for.
// ---------------------------------------------------------------------------------------------------------------------

// What a quote of Intel TDX says.
const QUOTE_CLAIMS = [
  // The firmware with which the guest started. A policy must name it: the registers have what this firmware put there.
  "mrtd",
  "rtmr0",
  "rtmr1",
  "rtmr2",
  "rtmr3",
  "mrconfigid",
  "mrowner",
  "mrownerconfig",
  "mrseam",
  "attributes",
  "xfam",
  "reportdata",
  "model",
  // State of processor and firmware by Intel's collateral. A policy must say which states it accepts.
  "tcb-status",
  "advisories",
  // Minimums: a date as a number, such as 20270131, and the number of Intel's evaluation.
  "tcb-date",
  "tcb-evaluation",
  "collateral-date",
  // Maximum: how many days ago Intel judged.
  "collateral-age",
  "nonce-bound",
];

// What the reports of NVIDIA GPUs beside a machine say. If its GPUs differ, a claim has all values, with commas between them.
const GPU_CLAIMS = [
  "gpu-count",
  "gpu-switches",
  "gpu-model",
  "gpu-driver",
  "gpu-vbios",
  "gpu-board",
  // Which devices, by the number that NVIDIA gives them.
  "gpu-ueid",
  "gpu-mode",
  // Whether the measurements are those that NVIDIA has published ("success"), and which ones differ.
  "gpu-measres",
  "gpu-differences",
  "gpu-secboot",
  "gpu-dbgstat",
];

// What the maker of the software has signed, in place of its digest: who, which product line, the smallest version, and the
// ledgers that have registered it. Each value of the last is one ledger, or several with blanks between them. A policy for a
// release must say all four.
const RELEASE_CLAIMS = ["software-issuer", "software-feed", "software-svn", "software-ledgers"];

// Claims of one kind of evidence among others that have the same.
function named(kind, claims) {
  return claims.map((claim) => `${kind}-${claim}`);
}

function numbered(prefix, count) {
  return Array.from({ length: count }, (_, number) => `${prefix}${number}`);
}

// The claims of each kind of evidence: of confidential containers, of tokens, of confidential virtual machines, and others.
const POLICY_CLAIMS = new Map([
  [
    "snp-caci",
    [
      "x-ms-attestation-type",
      "x-ms-compliance-status",
      "x-ms-policy-hash",
      "vm-configuration-secure-boot",
      "vm-configuration-secure-boot-template-id",
      "vm-configuration-tpm-enabled",
      "vm-configuration-vmUniqueId",
      "x-ms-ver",
      "x-ms-sevsnpvm-authorkeydigest",
      "x-ms-sevsnpvm-bootloader-svn",
      "x-ms-sevsnpvm-familyId",
      "x-ms-sevsnpvm-guestsvn",
      "x-ms-sevsnpvm-hostdata",
      "x-ms-sevsnpvm-idkeydigest",
      "x-ms-sevsnpvm-imageId",
      "x-ms-sevsnpvm-is-debuggable",
      "x-ms-sevsnpvm-launchmeasurement",
      "x-ms-sevsnpvm-microcode-svn",
      "x-ms-sevsnpvm-migration-allowed",
      "x-ms-sevsnpvm-reportdata",
      "x-ms-sevsnpvm-reportid",
      "x-ms-sevsnpvm-smt-allowed",
      "x-ms-sevsnpvm-snpfw-svn",
      "x-ms-sevsnpvm-tee-svn",
      "x-ms-sevsnpvm-vmpl",
      "uvm_endorsements-did",
      "uvm_endorsements-feed",
      "uvm_endorsements-svn",
      "uvm_endorsements-ledgers",
      // That the evidence was made for this request: it binds a nonce that the service gave out.
      "container-nonce-bound",
      // That every field of the processor's report is known to the service. Of newer firmware it judges what it knows.
      "container-report-known",
      ...named("container", RELEASE_CLAIMS),
      ...named("container", GPU_CLAIMS),
      ...numbered("container-gpu-measurement", 64),
    ],
  ],
  ["jwt", ["oid", "appid", "tid", "sub", "iss"]],
  [
    "snp-cvm",
    [
      ...numbered("pcr", 24),
      // Registers say what runs if the paravisor is believed, and these say which paravisor that is.
      "paravisor-authorkeydigest",
      "paravisor-familyId",
      "paravisor-guestsvn",
      "paravisor-idkeydigest",
      "paravisor-imageId",
      "paravisor-launchmeasurement",
      // Minimums of the firmware below it.
      "processor-bootloader-svn",
      "processor-microcode-svn",
      "processor-snpfw-svn",
      "processor-tee-svn",
      // As for containers.
      "machine-nonce-bound",
      "machine-report-known",
      ...named("machine", RELEASE_CLAIMS),
      ...named("machine", GPU_CLAIMS),
      ...numbered("machine-gpu-measurement", 64),
      // Azure's names for the signed number of GPUs, and for GPUs whose measurements match NVIDIA's reference values.
      "gpuCount",
      "gpuRIMAppraisal",
      "gpuSecureBoot",
      "gpuDebugDisabled",
      "gpuDriverRIM",
      "gpuVbiosRIM",
    ],
  ],
  [
    "tdx",
    [
      ...named("tdx", QUOTE_CLAIMS),
      ...named("tdx", RELEASE_CLAIMS),
      ...named("tdx", GPU_CLAIMS),
      ...numbered("tdx-gpu-measurement", 64),
    ],
  ],
  // The registers of its virtual TPM, and the quote of the paravisor below it.
  [
    "tdx-cvm",
    [
      ...named("tdx-cvm", QUOTE_CLAIMS),
      ...numbered("tdx-cvm-pcr", 24),
      ...named("tdx-cvm", RELEASE_CLAIMS),
      ...named("tdx-cvm", GPU_CLAIMS),
      ...numbered("tdx-cvm-gpu-measurement", 64),
    ],
  ],
  [
    "nitro",
    [
      ...numbered("nitro-pcr", 32),
      "nitro-module-id",
      "nitro-public-key",
      "nitro-user-data",
      "nitro-nonce",
      // A minimum, such as 20270131, and a maximum of days since then.
      "nitro-date",
      "nitro-age",
      "nitro-nonce-bound",
      ...named("nitro", RELEASE_CLAIMS),
    ],
  ],
  // Of tokens in which a verifier says what a machine has proven to it. A policy must say which verifier it trusts.
  [
    "verifier-token",
    [
      "verifier",
      "aud",
      "hwmodel",
      "swname",
      "swversion",
      "dbgstat",
      "google_service_accounts",
      "submods.container.image_reference",
      "submods.container.image_digest",
      "submods.container.image_id",
      "submods.container.restart_policy",
      "submods.container.args",
      "submods.container.env",
      "submods.container.env_override",
      "submods.confidential_space.support_attributes",
      "submods.gce.project_id",
      "submods.gce.project_number",
      "submods.gce.zone",
      "submods.gce.instance_id",
      "submods.gce.instance_name",
      "tdx.gcp_attester_tcb_status",
      "attester_type",
      "attester_tcb_status",
      "attester_advisory_ids",
      "policy_ids_matched",
      "secboot",
      "tdx_is_debuggable",
      "submods.confidential_space.monitoring_enabled.memory",
      "verifier-nonce-bound",
      "oemid",
      "tdx_seamsvn",
      "verifier-date",
      "verifier-age",
      "tdx_td_attributes",
      "tdx_xfam",
      "tdx_mrtd",
      "tdx_rtmr0",
      "tdx_rtmr1",
      "tdx_rtmr2",
      "tdx_rtmr3",
      "tdx_mrseam",
      "tdx_mrconfigid",
      "tdx_mrowner",
      "tdx_mrownerconfig",
      ...named("verifier", RELEASE_CLAIMS),
    ],
  ],
  // Machines without a TEE, where no hardware protects the data. Each operator is one value: the SHA-256 hash of its
  // public key, a space and its name. The service always requires a nonce.
  ["trusted-host", ["trusted-host-operator", "trusted-host-nonce-bound"]],
  // Pods without protected memory, for trials. Anybody can make such evidence, and a protected service refuses it.
  ["sample", ["sample-svn"]],
  // What dstack gives keys to, as its key management service describes it.
  [
    "dstack-app",
    [
      "dstack-app-advisory-ids",
      "dstack-app-compose-hash",
      "dstack-app-device-id",
      // Chosen by the members: the only gateway that the application may use.
      "dstack-app-gateway-id",
      "dstack-app-id",
      "dstack-app-mr-aggregated",
      "dstack-app-mr-system",
      "dstack-app-os-image-hash",
      "dstack-app-tcb-status",
      "dstack-app-tee-variant",
    ],
  ],
  [
    "dstack-kms",
    [
      "dstack-kms-advisory-ids",
      "dstack-kms-device-id",
      "dstack-kms-mr-aggregated",
      "dstack-kms-mr-system",
      "dstack-kms-os-image-hash",
      "dstack-kms-tcb-status",
      "dstack-kms-tee-variant",
    ],
  ],
]);

// A policy is changed claim by claim, or replaced as a whole: then nothing of the earlier one is good any more,
// whatever kind of evidence it was for. Only an accepted contract has one.
const POLICY_CHANGES = [...CLAIM_CHANGES, "replace"];

const setCleanRoomPolicy = {
  validate(args, actions) {
    checkType(args.contractId, "string", "contractId");
    checkType(args.type, "string", "type");
    checkType(args.policyType, "string?", "policyType");
    checkType(args.claims, "object", "claims");
    check(POLICY_CHANGES.includes(args.type), `Clean Room Policy with type '${args.type}' is not supported`);
    const kind = args.policyType === undefined ? "snp-caci" : args.policyType;
    check(POLICY_CLAIMS.has(kind), `Unknown policyType '${kind}'`);
    checkClaims(args.claims, POLICY_CLAIMS.get(kind), `${kind} claim`);
    if (admitsTrustedHost(args)) {
      checkTrustedOperators(args.claims["trusted-host-operator"]);
    }
    if (args.type === "replace") {
      checkReplacement(args);
    }
    check(!isGiven(args.from) || args.type === "replace", "from: only a whole policy is replaced from a date on");
    checkAccepted(args.contractId, "Clean Room Policy", actions);
  },
  apply(args, proposalId) {
    takeOverNextPolicy(args.contractId);
    if (isGiven(args.from) && isAhead(args.from)) {
      setNextPolicy(args, proposalId);
      return;
    }
    if (args.type === "replace") {
      removePolicy(args.contractId);
    }
    const change = args.type === "remove" ? "remove" : "add";
    changeClaims(change, policyTable(args.contractId), args.claims, "clean room policy");
  },
};

function admitsTrustedHost(args) {
  return args?.policyType === "trusted-host" && args.type !== "remove";
}

// Votes, tokens and audits show the name, so it must be short and fit on one line.
function checkTrustedOperators(operators) {
  const isOperatorValue = (value) => /^[0-9a-f]{64} [^\x00-\x1f\x7f-\x9f]{1,100}$/.test(value) && value === value.trim();
  check(
    isGiven(operators) && asList(operators).every(isOperatorValue),
    "Each value of 'trusted-host-operator' must be the SHA-256 hash of the operator's public key, a space, and the " +
      "operator's name of 1 to 100 characters on one line",
  );
}

function policyTable(contractId) {
  return `policies.cleanroom-${contractId}`;
}

// The policy, and the one that would have replaced it later.
function removePolicy(contractId) {
  removeAllRecords(policyTable(contractId));
  removeRecord("next_policies", contractId);
}

// ---- Replacement from a date on ----
//
// The present policy is good until then, so that one party can still keep it. From then on the service judges clean
// rooms by the next policy; the record stays until the policy changes again.

// A misspelt date must not mean that the policy is replaced at once.
function checkReplacement(args) {
  checkFields(args, ["contractId", "type", "policyType", "claims", "from"], "args");
  check(Object.keys(args.claims).length > 0, "A policy cannot be replaced by one without claims");
  if (isGiven(args.from)) {
    checkEnd(args.from, "from");
    checkNoNextPolicy(args.contractId);
  }
}

// There is one at a time. Otherwise a vote with an early date could bring back a policy that was replaced already.
function checkNoNextPolicy(contractId) {
  const next = readRecord("next_policies", contractId);
  check(
    next === undefined || !isAhead(next.from),
    `The policy of contract '${contractId}' will be replaced at ${next?.from} already: cancel that first`,
  );
}

function setNextPolicy({ contractId, from, claims }, proposalId) {
  checkNoNextPolicy(contractId);
  const lists = Object.entries(claims).map(([name, given]) => [name, withValues(undefined, asList(given))]);
  writeRecord("next_policies", contractId, { from, claims: Object.fromEntries(lists), proposalId });
}

// The next policy becomes the present one, if its time has come.
function takeOverNextPolicy(contractId) {
  const next = readRecord("next_policies", contractId);
  if (next !== undefined && !isAhead(next.from)) {
    removePolicy(contractId);
    changeClaims("add", policyTable(contractId), next.claims, "clean room policy");
  }
}

function isAhead(time) {
  return Date.parse(time) > Date.now();
}

// The present policy stays. The service refuses this once the next one is in force by its own clock.
const keepCleanRoomPolicy = {
  validate(args) {
    checkFields(args, ["contractId"], "args");
    checkType(args.contractId, "string", "contractId");
    checkNextPolicy(args.contractId);
  },
  apply(args) {
    checkNextPolicy(args.contractId);
    removeRecord("next_policies", args.contractId);
  },
};

function checkNextPolicy(contractId) {
  const next = readRecord("next_policies", contractId);
  check(next !== undefined, `The policy of contract '${contractId}' is not about to be replaced`);
  check(isAhead(next.from), `The policy of contract '${contractId}' was replaced at ${next.from}`);
}
