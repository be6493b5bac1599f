/** Approved analyses of a fake, and the values that a run has. */

import { createHash } from "node:crypto";

import { type Written, written } from "../amounts.js";
import { exactly, spent } from "./amounts.js";
import type { Contract } from "./contract.js";
import { type Fields, Refusal } from "./server.js";

const FIELDS = [
  "title",
  "language",
  "text",
  "tables",
  "parameters",
  "smallestGroup",
  "amounts",
  "askers",
  "until",
  "job",
];
export const NAME = /^[A-Za-z_][A-Za-z0-9_]{0,63}$/;
const DIGEST = /^[0-9a-f]{64}$/;
const TITLE = /^[^\p{Cc}\u2028\u2029]{1,100}$/u;
/** The languages that no longer run, each with the start of its cure. */
const RETIRED = new Map([
  ["people_1", "Replace the contract with one whose budget is in rho, and propose"],
  ["people_2", "Propose"],
]);
const MOST_TABLES = 32;
const MOST_ASKERS = 100;
/** Characters of a value that an error shows. */
const MOST_SHOWN = 100;

/** An approved analysis with values that its ranges allow. */
export interface Run {
  readonly language: string;
  readonly amounts: ReadonlyMap<string, bigint>;
  /** What the service records. */
  readonly about: Fields;
  /** What the program runs. */
  readonly shown: Fields;
}

/** Returns a run of an analysis, if its ranges allow the values. `asker` is the id of the member that asks, if it is a question. */
export function runOf(contract: Contract, id: string, given: unknown, asker?: string): Run {
  const analysis = contract.analyses.get(id);
  if (analysis === undefined) {
    throw new Refusal(403, "UserDocumentNotAccepted", notAccepted(id));
  }
  checkAsker(analysis, asker);
  const parameters = checked((analysis["parameters"] ?? {}) as Ranges, (given ?? {}) as Fields);
  checkLanguage(contract, analysis, 403);
  const amounts = exactly(Object.entries((analysis["amounts"] ?? {}) as Readonly<Record<string, Written>>));
  const digest = createHash("sha256").update(JSON.stringify({ analysis })).digest("hex");
  const { language, text, smallestGroup } = analysis;
  return {
    language: String(language),
    amounts,
    about: { analysis: id, digest, parameters },
    shown: { analysis: { language, text, smallestGroup }, parameters, digest, ...spent("amounts", amounts) },
  };
}

/** Refuses a run after the end of an analysis, and one for others than the members that it names. */
function checkAsker(analysis: Fields, asker: string | undefined): void {
  const askers = analysis["askers"] as readonly string[] | undefined;
  if (askers !== undefined && asker !== undefined && !askers.includes(asker)) {
    const known = [...askers].sort().map((one) => `m[${one}]`);
    const message = `Member m[${asker}] is not allowed to run this analysis. Allowed members: ${known.join(", ")}.`;
    throw new Refusal(403, "NotAsker", message);
  }
  const until = analysis["until"];
  if (until !== undefined && Date.now() >= Date.parse(String(until))) {
    const message = `The analysis expired at ${String(until)} (until). Ask its approvers to approve a new analysis.`;
    throw new Refusal(403, "AnalysisEnded", message);
  }
  if (askers !== undefined && asker === undefined) {
    const message =
      "This analysis can only run in response to a query from one of the members listed in its askers field. " +
      "One of them must submit a query first.";
    throw new Refusal(403, "QuestionNeeded", message);
  }
}

/** Refuses an analysis whose language is retired, or does not suit the unit of a budget that it charges. */
function checkLanguage(contract: Contract, { language, amounts }: Fields, status: number): void {
  const start = RETIRED.get(String(language));
  if (start !== undefined) {
    const cure = `${start} the query again in SQL or in people_3`;
    const message = `The language ${String(language)} is no longer supported. ${cure}.`;
    throw status === 400
      ? new Refusal(status, "InvalidAnalysis", `data.analysis: ${message}`)
      : new Refusal(status, "AnalysisEnded", message);
  }
  const charged = Object.keys((amounts ?? {}) as Fields).filter((name) => contract.budgets.has(name));
  for (const name of charged.sort()) {
    if (language === "people_3" && contract.budgetUnits.get(name) !== "rho") {
      const message =
        `Budget '${name}' is not measured in rho, which people_3 charges. Replace the contract with one that ` +
        "measures it in rho.";
      throw new Refusal(status, "BudgetUnitMismatch", message);
    }
  }
}

/** Returns the sentence about a document that is none, or not yet. */
export function notAccepted(id: string): string {
  return `UserDocument ${id} does not exist or has not been accepted.`;
}

/** Approved values of the parameters of an analysis, by their names. */
type Ranges = Readonly<Record<string, Fields>>;

/** Returns the parameters of a run, if the approved ranges allow them. */
function checked(agreed: Ranges, given: Fields): Fields {
  const unknown = Object.keys(given).find((name) => !(name in agreed));
  if (unknown !== undefined) {
    const known = Object.keys(agreed).join(", ") || "none";
    const message = `The analysis has no parameter named "${unknown}". Available parameters: ${known}.`;
    throw new Refusal(403, "ParameterNotApproved", message);
  }
  for (const [name, parameter] of Object.entries(agreed)) {
    const value = given[name] ?? undefined;
    const { range, isAllowed } = judged(parameter, value);
    if (!isAllowed) {
      const found = value === undefined ? "it is missing" : `it is ${JSON.stringify(value).slice(0, MOST_SHOWN)}`;
      throw new Refusal(403, "ParameterNotApproved", `Parameter '${name}' must be ${range}, but ${found}.`);
    }
  }
  return Object.fromEntries(Object.keys(agreed).map((name) => [name, given[name]]));
}

/** Describes what a parameter may be, and compares a value with that. */
function judged(parameter: Fields, value: unknown): { readonly range: string; readonly isAllowed: boolean } {
  if (parameter["type"] === "text") {
    const choices = [...(parameter["choices"] as readonly unknown[])].sort();
    const range = `one of ${choices.map((choice) => JSON.stringify(choice)).join(", ")}`;
    return { range, isAllowed: choices.includes(value) };
  }
  const least = String(parameter["least"]);
  const most = String(parameter["most"]);
  if (parameter["type"] === "integer") {
    const isWhole = typeof value === "number" && Number.isInteger(value);
    const isAllowed = isWhole && value >= Number(least) && value <= Number(most);
    return { range: `a whole number from ${least} to ${most}`, isAllowed };
  }
  const isAllowed = isDay(value) && value >= least && value <= most;
  return { range: `a date from ${least} to ${most}`, isAllowed };
}

/** Returns whether a value is a time in the form of the service. */
function isMoment(value: unknown): boolean {
  const time = typeof value === "string" ? new Date(value) : new Date(Number.NaN);
  return !Number.isNaN(time.getTime()) && time.toISOString().replace(".000", "") === value;
}

function isDay(value: unknown): value is string {
  return typeof value === "string" && isMoment(`${value}T00:00:00Z`);
}

// What members propose.

/** Refuses an analysis that the service would refuse. Without approvers, all parties decide. */
export function check(contract: Contract, analysis: Fields, approvers: readonly string[]): void {
  const refuse = (message: string): never => {
    throw new Refusal(400, "InvalidAnalysis", message);
  };
  const fault = faultOf(analysis);
  if (fault !== undefined) {
    refuse(`data.analysis: ${fault}.`);
  }
  checkLanguage(contract, analysis, 400);
  const amounts = Object.keys((analysis["amounts"] ?? {}) as Fields);
  const missing = contract.budgetMissing(amounts);
  if (missing !== undefined) {
    refuse(`data.analysis.amounts: ${missing}`);
  }
  const members = [...contract.parties.values()];
  const askers = [...((analysis["askers"] ?? []) as readonly string[])].sort();
  const other = askers.find((asker) => !members.includes(asker));
  if (other !== undefined) {
    refuse(`data.analysis: askers: "${other}" is not a party to contract "${contract.name}".`);
  }
  const absent = members.filter((member) => approvers.length > 0 && !approvers.includes(member)).sort();
  if (absent.length > 0) {
    const of =
      amounts.length === 0
        ? "An analysis that does not charge a budget must be approved by all parties to the contract"
        : "An analysis must be approved by the owners of every budget that it charges";
    const names = absent.map((member) => `m[${member}]`).join(", ");
    const advice = "Propose the analysis again with these members as approvers.";
    refuse(`data.analysis.amounts: ${of}. Missing approvers: ${names}. ${advice}`);
  }
}

/** Returns what is wrong with the form of an analysis. */
function faultOf(analysis: Fields): string | undefined {
  const { title, language, text, tables, smallestGroup, askers, until } = analysis;
  const unknown = Object.keys(analysis).find((name) => !FIELDS.includes(name));
  if (unknown !== undefined) {
    return `unknown field \`${unknown}\`, expected one of ${FIELDS.map((name) => `\`${name}\``).join(", ")}`;
  }
  if (typeof language !== "string" || typeof text !== "string") {
    return `missing field \`${typeof language === "string" ? "text" : "language"}\``;
  }
  if (until !== undefined && !isMoment(until)) {
    return `${JSON.stringify(until)} is not a valid UTC time. Use the format 2027-06-30T00:00:00Z`;
  }
  const amounts = Object.entries((analysis["amounts"] ?? {}) as Readonly<Record<string, Written>>);
  if (!amounts.every(([, amount]) => isAmount(amount))) {
    return 'an amount must be an integer (in thousandths) or a string with up to nine decimal places, such as "0.000001"';
  }
  if (!NAME.test(language)) {
    return "language must be an identifier, such as sql";
  }
  if (text.trim() === "") {
    return "text must not be empty";
  }
  if ((analysis["job"] ?? undefined) !== undefined || ["job_1", "job_2", "job_3"].some((job) => job === language)) {
    return "FakeCleanRoom does not support jobs. To test a job, use `cgs dev --jobs`";
  }
  if ((title ?? undefined) !== undefined && !(typeof title === "string" && title.trim() !== "" && TITLE.test(title))) {
    return "title must be a single line of 1 to 100 characters";
  }
  const pins = Object.entries((tables ?? {}) as Fields);
  if (pins.length > MOST_TABLES || !pins.every(([name, digest]) => NAME.test(name) && DIGEST.test(String(digest)))) {
    return `tables must map at most ${MOST_TABLES} table names to SHA-256 digests in lower-case hex`;
  }
  if (smallestGroup === 0) {
    return "smallestGroup must be at least 1";
  }
  for (const [name, parameter] of Object.entries((analysis["parameters"] ?? {}) as Ranges)) {
    if (!NAME.test(name)) {
      return `parameters: ${JSON.stringify(name)} is not a valid name. Use at most 64 letters, digits and underscores`;
    }
    const fault = faultOfParameter(parameter);
    if (fault !== undefined) {
      return `parameters.${name}: ${fault}`;
    }
  }
  if (askers !== undefined && !(Array.isArray(askers) && askers.length >= 1 && askers.length <= MOST_ASKERS)) {
    return `askers must contain 1 to ${MOST_ASKERS} member IDs`;
  }
  const nothing = amounts.find(([, amount]) => written(amount) === 0);
  return nothing && `amounts: the amount for "${nothing[0]}" must be greater than zero`;
}

function isAmount(amount: Written): boolean {
  try {
    written(amount);
    return true;
  } catch {
    return false;
  }
}

/** Returns what is wrong with the approved values of a parameter. */
function faultOfParameter({ type, least, most, choices }: Fields): string | undefined {
  if (type === "text") {
    const hasChoices = Array.isArray(choices) && choices.length > 0;
    return hasChoices ? undefined : "choices must contain 1 to 256 strings of at most 200 characters each";
  }
  if (type === "integer") {
    const isRange = Number.isSafeInteger(least) && Number.isSafeInteger(most) && Number(least) <= Number(most);
    return isRange ? undefined : "least and most must be integers below 2^53, and least must not exceed most";
  }
  if (type === "date") {
    const isRange = isDay(least) && isDay(most) && least <= most;
    return isRange ? undefined : "least and most must be dates such as 2025-01-31, and least must not be after most";
  }
  return `unknown variant \`${String(type)}\`, expected one of \`date\`, \`integer\`, \`text\``;
}
