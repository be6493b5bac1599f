// How well the service was protected from its hosts. Nodes share their keys, so the service has the level of the weakest node that
// this copy of the ledger admitted, or that the final join policy would admit.

import { X509Certificate } from "node:crypto";

import { keyId } from "./certificates.mjs";
import { verifyEndorsement } from "./evidence-endorsement.mjs";
import { verifyReport } from "./evidence-report.mjs";
import { transactionIdOf } from "./ledger.mjs";
import { AZURE_FEED, AZURE_ISSUER } from "./policies.mjs";
import { ONLY, jsonIfValid, textOf, writesTo } from "./state.mjs";
import { COSE_SIGNATURES, NODES_CERTIFICATES, NODES_INFO, SIGNATURES } from "./tables.mjs";

const [NONE, ENCRYPTED, ATTESTED] = ["none", "memory-encrypted", "program-attested"];
// In ascending order.
export const LABELS = {
  [NONE]: "no protection",
  [ENCRYPTED]: "memory encrypted, program not attested",
  [ATTESTED]: "program attested",
};
const rank = (level) => Object.keys(LABELS).indexOf(level);

const JOIN_POLICY = "public:ccf.gov.nodes.";
const ALLOWED = '"AllowedToJoin"';

// Host data of well-known container policies that allow any program, from Azure and CCF samples.
const ALLOW_ALL = [
  "4f4448c67f3c8dfc8de8a5e37125d807dadcc41f06cf23f615dbd52eec777d10",
  "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20",
  "7ec5120f0f497e22b18e59ed702ed82e2732562245c9a944f54cd41db4f491af",
  "ab6ccfea6e8c9c6233b1a4631cfd6440ecf910694b34d7e92e0236738758831e",
  "cadd74f71ebb8fbf9782baab649612520f3c416bc5ce9ac768808ddc8d9b031c",
];

export class Protection {
  #images;
  #hostData;
  // The weakest result for each node, by node ID. A node presents new evidence whenever it restarts.
  #nodes = new Map();
  // The images that nodes have booted.
  #booted = new Set();
  // The first signature transaction that no node signed.
  #signedWithoutNode;

  // `images` come from node-image.mjs, and `hostData` lists the digests of trusted container policies.
  constructor({ images, hostData }) {
    this.#images = new Map(images.map((image) => [image.measurement, image]));
    this.#hostData = hostData;
  }

  take(entry) {
    // Evidence binds node keys, but not the service key, so anyone can sign copies of genuine nodes' records as a service.
    if (entry.tables.has(COSE_SIGNATURES) && !entry.tables.has(SIGNATURES)) {
      this.#signedWithoutNode ??= transactionIdOf(entry);
    }
    for (const [id, value] of writesTo(entry, NODES_INFO)) {
      const record = jsonIfValid(value);
      // Every node except a pending one can sign the ledger, even if its record was never `Trusted`.
      if (value !== null && record?.status !== "Pending") {
        this.#lower(textOf(id), this.#evaluate(textOf(id), record?.quote_info));
      }
      // A pending node's certificate still verifies signatures after the node's status has changed.
      if (typeof record?.cert === "string") {
        this.#checkCertificate(textOf(id), record.cert);
      }
    }
    for (const [id, value] of writesTo(entry, NODES_CERTIFICATES)) {
      if (value !== null) {
        this.#checkCertificate(textOf(id), textOf(value));
      }
    }
  }

  // The fields for the report. `state` is the state after the last transaction.
  summary(state, agrees) {
    const nodes = [...this.#nodes].map(([nodeId, result]) => ({ nodeId, ...result }));
    const protectionLimits = this.#joinPolicyLimits(state);
    if (this.#signedWithoutNode !== undefined) {
      const reason = `no node signed transaction ${this.#signedWithoutNode}, so the listed nodes may not have written the ledger`;
      protectionLimits.push(result(NONE, reason));
    }
    if (!agrees) {
      protectionLimits.push(result(NONE, "the ledger contains differences, so its node records cannot be relied on"));
    }
    const levels = [...nodes, ...protectionLimits].map(({ protection }) => protection);
    const protection = nodes.length === 0 ? NONE : levels.reduce((one, other) => (rank(one) <= rank(other) ? one : other));
    return { protection, nodes, protectionLimits };
  }

  // What the level "program attested" depends on.
  caveats() {
    const ofImage = ({ version, manifestDigest, runsAml }) => [
      `the manifest of cgs ${version} (SHA-256 ${manifestDigest}) is only as trustworthy as its source. Build the image ` +
        "yourself, or compare this digest with somebody who did",
      `the host supplies ACPI tables, which are not measured. The kernel of cgs ${version} parses them, ` +
        (runsAml ? "and runs their AML code, which can access the node's memory" : "but does not run their AML code"),
    ];
    return [...new Set([...this.#booted].flatMap(ofImage))];
  }

  // The level of a guest with a verified report that binds the node's key. `endorsed` is its verified endorsement, if any.
  levelOf({ measurement, hostData }, endorsed) {
    const image = this.#images.get(measurement);
    if (image !== undefined) {
      this.#booted.add(image);
      return result(ATTESTED, `it booted the image of cgs ${image.version} (vCPUs: ${image.processors})`);
    }
    if (!isMicrosoft(endorsed?.did, endorsed?.feed)) {
      return result(ENCRYPTED, `its launch measurement ${measurement} was not computed from an image that you supplied`);
    }
    const fault = this.#containerPolicyFault(hostData);
    return fault === undefined
      ? result(ATTESTED, `Microsoft's utility VM enforces the container policy ${hostData} that you supplied`)
      : result(ENCRYPTED, `its container policy ${hostData} ${fault}`);
  }

  trustedImage(measurement) {
    return this.#images.get(measurement);
  }

  trustsContainer(hostData) {
    return this.#containerPolicyFault(hostData) === undefined;
  }

  #containerPolicyFault(hostData) {
    if (ALLOW_ALL.includes(hostData)) {
      return "allows any program";
    }
    return this.#hostData.includes(hostData) ? undefined : "is not one that you supplied";
  }

  #evaluate(id, quote) {
    if (quote?.format !== "AMD_SEV_SNP_v1") {
      return result(NONE, "it has no SEV-SNP evidence");
    }
    try {
      const bytes = (name) => Buffer.from(quote[name], "base64");
      // This also rejects a guest that the host can debug or migrate.
      const report = verifyReport(bytes("quote"), bytes("endorsements").toString("utf8"));
      const endorsed = quote.uvm_endorsements ? verifyEndorsement(bytes("uvm_endorsements"), report.measurement) : undefined;
      // The recorded samples, whose private keys are published, bind the digest of a PEM file instead.
      if (report.reportData.slice(0, 64) !== id) {
        return result(NONE, "its evidence does not bind the node ID, so it was recorded earlier or belongs to another machine");
      }
      return this.levelOf(report, endorsed);
    } catch (error) {
      return result(NONE, `its evidence cannot be verified: ${JSON.stringify(error.message)}`);
    }
  }

  // Evidence is public, so a forger could copy another node's ID and evidence, and sign with a key of its own.
  #checkCertificate(id, pem) {
    if (keyIdOf(pem) !== id) {
      this.#lower(id, result(NONE, "its certificate is not for the key that its evidence must bind"));
    }
  }

  #lower(id, found) {
    const known = this.#nodes.get(id);
    if (known === undefined || rank(found.protection) < rank(known.protection)) {
      this.#nodes.set(id, found);
    }
  }

  #joinPolicyLimits(state) {
    const rows = (table) => state.entries(JOIN_POLICY + table).map(([key, value]) => [textOf(key), value]);
    const allowed = (table) => rows(table).flatMap(([key, value]) => (value === ALLOWED ? [key] : []));
    const endorsers = rows("snp.uvm_endorsements").flatMap(([did, feeds]) =>
      Object.keys(jsonIfValid(feeds) ?? {}).map((feed) => [did, feed]),
    );
    const unattested = [
      ...allowed("snp.measurements")
        .filter((measurement) => !this.#images.has(measurement))
        .map((measurement) => `the launch measurement ${JSON.stringify(measurement)}, which matches no image that you supplied`),
      ...endorsers.filter((endorser) => !isMicrosoft(...endorser)).map((endorser) => `the endorser ${JSON.stringify(endorser)}`),
    ];
    // A node image runs the same program with any host data, so host data matters only for utility VMs.
    if (endorsers.some((endorser) => isMicrosoft(...endorser))) {
      for (const [hostData] of rows("snp.host_data")) {
        const fault = this.#containerPolicyFault(hostData);
        unattested.push(...(fault === undefined ? [] : [`the container policy ${JSON.stringify(hostData)}, which ${fault}`]));
      }
      if (state.has(`${JOIN_POLICY}node_join_policy`, ONLY)) {
        unattested.push("any container policy that the members' join program accepts");
      }
    }
    return [
      ...(allowed("virtual.measurements").length > 0 ? [result(NONE, "the join policy admits nodes without a TEE")] : []),
      ...unattested.map((nodes) => result(ENCRYPTED, `the join policy admits ${nodes}`)),
    ];
  }
}

const result = (protection, reason) => ({ protection, reason });

const isMicrosoft = (did, feed) => did === AZURE_ISSUER && feed === AZURE_FEED;

function keyIdOf(pem) {
  try {
    return keyId(new X509Certificate(pem).publicKey);
  } catch {
    return undefined;
  }
}
