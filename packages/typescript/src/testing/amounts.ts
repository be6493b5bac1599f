/** Amounts of a fake, in billionths. */

import { type Written, exact, written } from "../amounts.js";
import { type Fields, invalid } from "./server.js";

const THOUSANDTH = 1_000_000n;
const PLACES = 9;
const MAX_AMOUNT = 1_000_000_000n * 1000n * THOUSANDTH;

/** Takes an amount as programs and parties write it. */
export function billionths(amount: Written): bigint {
  const exactly = written(amount);
  if (typeof exactly === "number") {
    return BigInt(exactly) * THOUSANDTH;
  }
  const [whole = "", decimals = ""] = exactly.split(".");
  return BigInt(whole + decimals.padEnd(PLACES, "0"));
}

/** Takes the amounts of a charge, by the names of budgets. */
export function exactly(amounts: readonly (readonly [string, Written])[]): ReadonlyMap<string, bigint> {
  return new Map(amounts.map(([name, amount]) => [name, amountOf(name, amount)]));
}

function amountOf(name: string, amount: Written): bigint {
  try {
    const found = billionths(amount);
    if (found > 0n && found <= MAX_AMOUNT) {
      return found;
    }
  } catch {
    // Refused below.
  }
  throw invalid(`The amount for "${name}" must be greater than zero.`);
}

/** Formats an amount with at least three decimal places. */
export function shown(amount: bigint): string {
  const digits = String(amount).padStart(PLACES + 1, "0");
  const decimals = digits.slice(-PLACES).replace(/0+$/, "");
  return `${digits.slice(0, -PLACES)}.${decimals.padEnd(3, "0")}`;
}

/** Returns the members of an answer that say what is spent. Thousandths are rounded up. */
export function spent(name: string, amounts: ReadonlyMap<string, bigint>): Fields {
  return members(name, amounts, (amount) => (amount + THOUSANDTH - 1n) / THOUSANDTH);
}

/** Returns the members of an answer that say what is left. Thousandths are rounded down. */
export function left(name: string, amounts: ReadonlyMap<string, bigint>): Fields {
  return members(name, amounts, (amount) => amount / THOUSANDTH);
}

function members(name: string, amounts: ReadonlyMap<string, bigint>, rounded: (amount: bigint) => bigint): Fields {
  const finer = [...amounts].filter(([, amount]) => amount % THOUSANDTH !== 0n);
  return {
    [name]: Object.fromEntries([...amounts].map(([budget, amount]) => [budget, Number(rounded(amount))])),
    ...(finer.length > 0 ? { [exact(name)]: Object.fromEntries(finer.map(([budget, amount]) => [budget, shown(amount)])) } : {}),
  };
}
