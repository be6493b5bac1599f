// Decides whether only programs that the auditor trusts can have held the service's keys, in any copy of the service.

import { describeProgram } from "./origin-evidence.mjs";
import { isHandover } from "./origins.mjs";
import { meetsTcb } from "./tcb.mjs";

const WORST_FIRST = ["transferable", "unproven", "bound"];
const TRANSFERABLE =
  "transferable: a founder that kept an old disk could have given it to another program, which could then impersonate the " +
  "service. An audit does not cover this, because it would have happened in another copy of the ledger";

// The TCB versions that fix AMD-SB-3019, by processor model. Under earlier versions, a host can load its own microcode.
const MINIMUM_TCB = new Map([
  ["00a00f10", "db18000000000000"], // Milan's first stepping, which is held to the same versions
  ["00a00f11", "db18000000000000"], // Milan
  ["00a00f12", "4418000000000000"], // Milan-X
  ["00a10f11", "5417000000000000"], // Genoa
  ["00a10f12", "4f17000000000000"], // Genoa-X
  ["00aa0f02", "1917000000000000"], // Bergamo and Siena
  ["00b00f21", "4700000000000000"], // Turin
]);

/**
 * Returns the custody of the least protected key, and of each key. Consecutive transferable keys are listed once.
 * @param {Omit<import("./key-history.mjs").ServiceKey, "seqno">[]} history Keys with verified origins, oldest first.
 * @param {import("./protection.mjs").Protection} protection
 */
export function assessKeys(history, protection) {
  const hasBinding = (key) => Boolean(key.origin?.binding);
  const listed = history.filter((key, index) => index === 0 || hasBinding(key) || hasBinding(history[index - 1]));
  const keys = listed.some(hasBinding)
    ? listed.map((key) => assessKey(key, protection))
    : [{ entry: 0, custody: "transferable", binding: null, text: `the service key is ${TRANSFERABLE}` }];
  return { serviceKey: WORST_FIRST.find((custody) => keys.some((key) => key.custody === custody)), keys };
}

/**
 * Returns whether a binding lists a Milan processor, whose evidence can be forged.
 * @param {{minimumTcb: Record<string, string>}} binding
 */
export function admitsMilan({ minimumTcb }) {
  return Object.keys(minimumTcb).some((model) => model.startsWith("00a00f"));
}

function assessKey(key, protection) {
  const binding = key.origin?.binding ?? null;
  const [custody, reason] = binding === null ? ["transferable", `was ${TRANSFERABLE}`] : assessBinding(binding, protection);
  return { entry: key.entry, custody, binding, text: `the key from ${describeEvent(key)} (custody entry ${key.entry}) ${reason}` };
}

function describeEvent({ entry, origin }) {
  if (isHandover(origin)) {
    return "a handover";
  }
  if (origin?.previousKey === null) {
    return "the founding";
  }
  return entry === 0 ? "the start" : "a recovery";
}

function assessBinding({ program, minimumTcb }, protection) {
  const image = program.kind === "image" ? protection.trustedImage(program.measurement) : undefined;
  if (image === undefined && !(program.kind === "container" && protection.trustsContainer(program.hostData))) {
    return ["unproven", `is bound to ${describeProgram(program)}, which you did not supply with --image or --expect-host-data`];
  }
  const versions = Object.entries(minimumTcb);
  const outdated = versions.find(([model, version]) => !meetsTcb(version, MINIMUM_TCB.get(model)));
  if (outdated !== undefined) {
    return ["unproven", `can have reached ${describeOutdatedFirmware(...outdated)}`];
  }
  const name = image === undefined ? describeProgram(program) : describeImage(image);
  const firmware = versions.map(([model, version]) => `${version} on ${model}`).join(", ");
  const proviso = admitsMilan({ minimumTcb }) ? ", unless Milan's evidence was forged" : "";
  return ["bound", `has never left ${name}, with a TCB version of at least ${firmware}${proviso}`];
}

function describeImage({ version, processors }) {
  return `the image of cgs ${version} with ${processors} vCPU${processors === 1 ? "" : "s"}`;
}

function describeOutdatedFirmware(model, version) {
  return MINIMUM_TCB.has(model)
    ? `TCB version ${version} on processor model ${model}, which is below the minimum of ${MINIMUM_TCB.get(model)}`
    : `processor model ${model}, for which this cgs version knows no minimum firmware`;
}
