/** Exact budget amounts, sent as thousandths or, when more precision is needed, as a string such as "0.000001". */

import { Refused } from "./errors.js";
import { member } from "./http.js";

/** A decimal string, such as `"0.5"`. Integers are rejected as ambiguous, and other numbers as inexact. */
export type Amount = string;

/** An amount in JSON: thousandths, or a text where these are too coarse. */
export type Written = string | number;

/** Amounts keyed by budget name, such as `{ "privacy of vitals-2025": "0.500" }`. */
export type Amounts = Readonly<Record<string, string>>;

/** Returns an amount as the service takes it: thousandths, or a text where these are too coarse. */
export function written(amount: Written): Written {
  if (typeof amount === "number") {
    if (!Number.isSafeInteger(amount)) {
      throw new TypeError(`${amount} is not an exact amount. Use a decimal such as "0.5"`);
    }
    return amount;
  }
  const found = /^([0-9]+)(?:\.([0-9]{1,9})0*)?$/.exec(amount);
  if (found === null) {
    throw new RangeError(`"${amount}" is not a valid amount. Use up to nine decimal places, as in "0.5"`);
  }
  const decimals = (found[2] ?? "").replace(/0+$/, "");
  return decimals.length > 3 ? `${found[1]}.${decimals}` : Number(`${found[1]}${decimals.padEnd(3, "0")}`);
}

/** Throws a `TypeError` for an integer amount, which the service would read as thousandths instead of whole units. */
export function refuseIntegers(amounts: unknown): void {
  for (const [budget, amount] of Object.entries(amounts ?? {})) {
    if (Number.isSafeInteger(amount) && Number(amount) > 0) {
      throw new TypeError(
        `The integer amount ${amount} for the budget ${JSON.stringify(budget)} is ambiguous. ` +
          `Write "${amount}" for whole units, or "${shown(amount, undefined)}" for thousandths`,
      );
    }
  }
}

/** Returns an amount of an answer as people read it. */
export function amountIn(value: unknown, name: string): string {
  return shown(member(value, name), member(value, exact(name)));
}

/** Returns the amounts of a member of an answer. */
export function amountsIn(value: unknown, name: string): Amounts {
  const found = member(value, name);
  if (typeof found !== "object" || found === null) {
    throw new Refused("AnswerInvalid", `The response has no valid amounts in the field "${name}"`);
  }
  const finer = member(value, exact(name));
  return Object.fromEntries(Object.entries(found).map(([budget, amount]) => [budget, shown(amount, member(finer, budget))]));
}

function shown(amount: unknown, finer: unknown): string {
  if (typeof finer === "string") {
    return finer;
  }
  if (typeof amount !== "number" || !Number.isSafeInteger(amount)) {
    throw new Refused("AnswerInvalid", "The response contains an amount that is not an integer");
  }
  const digits = String(amount).padStart(4, "0");
  return `${digits.slice(0, -3)}.${digits.slice(-3)}`;
}

/** Returns the name of the member that has what is too fine for another one. */
export function exact(name: string): string {
  return `exact${name.charAt(0).toUpperCase()}${name.slice(1)}`;
}
