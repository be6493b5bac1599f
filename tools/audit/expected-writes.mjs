// Compares a transaction with the writes that follow from repeating its request.

import { isDeepStrictEqual } from "node:util";

import { check } from "./checks.mjs";
import { textOf } from "./state.mjs";

// Compares the writes to `tables`, which are by default all that the transaction or the draft writes.
export function compareWrites(entry, draft, report, tables = [...entry.tables.keys(), ...draft.writes.keys()]) {
  for (const table of new Set(tables)) {
    const [recorded, expected] = [entry.tables, draft.writes].map((writes) => new Map([...(writes.get(table) ?? [])].sort()));
    if (!isDeepStrictEqual(recorded, expected)) {
      const [wanted, found] = [expected, recorded].map((rows) => [...rows].map((row) => row.map(shown).join(": ")).join());
      report.difference(entry, undefined, table, wanted || "nothing", found || "nothing");
    }
  }
}

// Adds a value of the ledger to the expected writes, if it passes its checks.
export function take(entry, draft, table, key, faultOf, { isOptional = false } = {}) {
  const value = entry.tables.get(table)?.get(key);
  if (value === undefined && isOptional) {
    return;
  }
  const fault = value === undefined || value === null ? "nothing" : faultOf(value);
  check(fault === undefined, `in ${table}: ${fault}`);
  draft.put(table, key, value);
}

function shown(binary) {
  return binary === null ? "a removal" : textOf(binary);
}
