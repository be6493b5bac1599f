/** Budgets, charges and approved analyses. */

import { amountIn, type Amounts, amountsIn } from "./amounts.js";
import { list, member, text } from "./http.js";

/** A budget defined in the contract's terms, with its total (`most`) and remaining (`left`) amounts. */
export interface Budget {
  readonly name: string;
  readonly most: string;
  readonly left: string;
  /** The percentage of the budget that must be spent before charges start to return a warning. */
  readonly warnAt: number | undefined;
  /**
   * The unit of the amounts, which is `rho` for zero-concentrated differential privacy. A privacy budget without a unit
   * is measured in epsilon.
   */
  readonly unit?: string;
}

/** The outcome of a successful budget charge. */
export interface Charge {
  /** The amount remaining in each budget that was charged. */
  readonly left: Amounts;
  /** One warning for each budget that has reached the warning threshold set by its owners. */
  readonly warnings: readonly string[];
  /**
   * True if this call was not charged because it repeats the `request` ID of a previous call. In that case, return the
   * result that you saved from the first call and do not compute a new one.
   */
  readonly isRepeated: boolean;
}

/** An approved analysis whose cost has been charged to the budgets. The workload can run it once. */
export interface Analysis extends Charge {
  readonly language: string;
  readonly text: string;
  /**
   * The parameter values, which are within the approved ranges. Always bind them as query parameters instead of
   * interpolating them into the text.
   */
  readonly parameters: Readonly<Record<string, string | number>>;
  readonly smallestGroup: number;
  /**
   * The amounts charged for this run. Add enough noise to keep the privacy loss within these amounts. Check that the
   * budget of every dataset that you open is listed here, because only the owners of the listed budgets had to approve
   * the analysis.
   */
  readonly amounts: Amounts;
  /** The SHA-256 digest of the approved document, as shown to the parties. */
  readonly digest: string;
  readonly transaction: string;
}

/** A charge made by a clean room, as recorded by the service. */
export interface Spending {
  readonly amounts: Amounts;
  /** The amount remaining in each budget after the charge. */
  readonly left: Amounts;
  readonly time: string;
  /** The approved analysis that was run. Not set if the workload charged the budgets directly. */
  readonly analysis: string | undefined;
  readonly parameters: unknown;
  readonly purpose: string | undefined;
  readonly seqno: number;
  /** The ID of the query that the analysis was run for. */
  readonly question: string | undefined;
}

/** Takes the members of an answer. */
export function budgetsOf(found: unknown): readonly Budget[] {
  return list(found, "budgets").map(budgetOf);
}

function budgetOf(found: unknown): Budget {
  const warnAt = member(found, "warnAt");
  const unit = member(found, "unit");
  return {
    name: text(found, "name"),
    most: amountIn(found, "most"),
    left: amountIn(found, "left"),
    warnAt: typeof warnAt === "number" ? warnAt : undefined,
    ...(typeof unit === "string" ? { unit } : {}),
  };
}

/** Takes the members of an answer. */
export function chargeOf(found: unknown): Charge {
  const warnings = member(found, "warnings") === undefined ? [] : list(found, "warnings");
  return {
    left: amountsIn(found, "left"),
    warnings: warnings.map(String),
    isRepeated: member(found, "repeated") === true,
  };
}

/** Takes the members of an answer. */
export function analysisOf(found: unknown): Analysis {
  const analysis = member(found, "analysis");
  const smallestGroup = member(analysis, "smallestGroup");
  return {
    language: text(analysis, "language"),
    text: text(analysis, "text"),
    parameters: (member(found, "parameters") ?? {}) as Analysis["parameters"],
    smallestGroup: typeof smallestGroup === "number" ? smallestGroup : 1,
    amounts: amountsIn(found, "amounts"),
    ...chargeOf(found),
    digest: text(found, "digest"),
    transaction: text(found, "transactionId"),
  };
}

/** Takes the members of an answer. */
export function spendingOf(found: unknown): Spending {
  const optional = (name: string): string | undefined =>
    member(found, name) === undefined ? undefined : text(found, name);
  return {
    amounts: amountsIn(found, "amounts"),
    left: amountsIn(found, "left"),
    time: text(found, "time"),
    analysis: optional("analysis"),
    parameters: member(found, "parameters"),
    purpose: optional("purpose"),
    seqno: Number(member(found, "seqno")),
    question: optional("question"),
  };
}
