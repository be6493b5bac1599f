// What programs of clean rooms have charged to the budgets of contracts (terms.budgets).
//
// The service keeps a sum for each budget. Here the amounts in the records are added up, apart from that sum, and both are
// compared. A contract that replaces another one goes on with the sums of budgets of the same names. A run of an approved
// analysis charges what its document says, with parameters in the ranges of the document, and only budgets whose owners have
// accepted it.

import { isDeepStrictEqual } from "node:util";

import { jobOf, ownersOf } from "./jobs.mjs";
import { sha256Hex } from "./ledger.mjs";
import { acceptedDocument, formatLevel, termsRecord } from "./lookups.mjs";
import { decides } from "./resumes.mjs";
import { BUDGETS, CHARGES, CONTRACT_TERMS, MEMBERS_INFO, NEXT_POLICIES } from "./tables.mjs";
import { binaryOf, jsonOf, recordIn, recordsIn, textOf, writesTo } from "./state.mjs";

// Followed by the id of the contract.
export const POLICIES = "public:ccf.gov.policies.cleanroom-";
const DAY = 86_400_000;
// No chain of contracts that replace each other is longer, unless a constitution accepts a circle.
const MOST_RENEWALS = 1000;
// In billionths, in which sums are kept.
const THOUSANDTH = 1_000_000n;

export class Charges {
  // By contract and budget.
  #sums = new Map();
  // The number of charges, by contract and budget.
  #counts = new Map();

  check(entry, state, report) {
    this.#checkCharges(entry, state, report);
    for (const [key, value] of writesTo(entry, BUDGETS)) {
      const spent = jsonOf(value ?? undefined)?.spent;
      const sum = this.#sums.get(key) ?? 0n;
      const isSum = spent !== undefined || this.#sums.has(key);
      if (isSum && billionths(spent) !== sum) {
        report.difference(entry, `${BUDGETS}[${textOf(key)}]`, `the sum ${shown(sum)}`, `${spent}`);
      }
    }
  }

  #checkCharges(entry, state, report) {
    for (const [contract, record] of recordsIn(entry, CHARGES)) {
      const fault = this.#faultOf(contract, record, entry, state);
      const expected = "a charge that the terms allow, added to those before it";
      report.fault(entry, `budgets of contract ${contract}`, expected, fault);
    }
  }

  #faultOf(contract, record, entry, state) {
    const { terms, formerParties } = termsRecord(state, contract) ?? {};
    const { amounts = {}, exactAmounts = {}, left = {}, exactLeft = {} } = record;
    if (Object.keys(amounts).length === 0 && record.analysis === undefined) {
      return "a record without amounts";
    }
    for (const [name, amount] of Object.entries(amounts)) {
      const budget = terms?.budgets?.find((one) => one.name === name);
      const exact = billionths(exactAmounts[name] ?? amount);
      if (budget === undefined || !(exact > 0n) || amount !== Number((exact + THOUSANDTH - 1n) / THOUSANDTH)) {
        return `${exactAmounts[name] ?? amount} of budget ${name}, which cannot be charged`;
      }
      if (budget.onlyApproved && record.analysis === undefined) {
        return `budget ${name} was charged without an approved analysis`;
      }
      if (hasChangedUnit(contract, budget, state)) {
        return `budget ${name} has another unit than in a contract that ${contract} replaced`;
      }
      const key = sumKey(contract, name);
      const sum = this.#sumBefore(contract, name, state) + exact;
      this.#sums.set(key, sum);
      this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1);
      const stored = recordIn(entry, BUDGETS, key)?.spent;
      const most = billionths(budget.exactMost ?? budget.most);
      const rest = most - sum;
      const recorded = billionths(exactLeft[name] ?? left[name]);
      if (rest < 0n || recorded !== rest || left[name] !== Number(rest / THOUSANDTH) || billionths(stored) !== sum) {
        return `the charges to budget ${name} add up to ${shown(sum)} of ${shown(most)}; recorded are ${stored}, and ${left[name]} left`;
      }
    }
    const fault = record.analysis === undefined ? undefined : faultOfRun(contract, record, { terms, formerParties }, state);
    return fault ?? faultOfAge(contract, record, state);
  }

  // The budgets of all contracts, and what was spent of them.
  budgets(state) {
    return state.entries(CONTRACT_TERMS).flatMap(([id, value]) => {
      const contract = textOf(id);
      return (jsonOf(value).terms?.budgets ?? []).map((budget) => {
        const agreed = billionths(budget.exactMost ?? budget.most);
        const spent = this.#sumBefore(contract, budget.name, state);
        const left = spent > agreed ? 0n : agreed - spent;
        const charges = this.#counts.get(sumKey(contract, budget.name)) ?? 0;
        const amounts = { agreed: shown(agreed), spent: shown(spent), left: shown(left) };
        return { contract, name: budget.name, unit: budget.unit ?? undefined, ...amounts, charges };
      });
    });
  }

  // That of the latest contract which has one, since it includes those that were replaced.
  #sumBefore(contract, name, state) {
    const latest = lineageOf(contract, state).find((id) => this.#sums.has(sumKey(id, name)));
    if (latest === undefined) {
      return 0n;
    }
    const sum = this.#sums.get(sumKey(latest, name));
    const unitIn = (id) => termsRecord(state, id)?.terms?.budgets?.find((one) => one.name === name)?.unit;
    return movesToRho(unitIn(latest), unitIn(contract)) ? asRho(sum) : sum;
  }
}

function movesToRho(previous, unit) {
  return (previous ?? null) === null && unit === "rho";
}

// Charges that add up to epsilon satisfy zCDP with the smaller of epsilon and epsilon² / 2, rounded up.
/** @param {bigint} epsilon */
function asRho(epsilon) {
  const two = 2000n * THOUSANDTH;
  const half = (epsilon * epsilon + two - 1n) / two;
  return half < epsilon ? half : epsilon;
}

// An amount is a whole number of thousandths, or a text such as "0.000001" where these are too coarse.
function billionths(amount) {
  if (Number.isSafeInteger(amount)) {
    return BigInt(amount) * THOUSANDTH;
  }
  const [, whole, decimals] = /^(\d+)\.(\d{1,9})$/.exec(String(amount)) ?? [];
  return whole === undefined ? undefined : BigInt(whole + decimals.padEnd(9, "0"));
}

function exactly(amounts) {
  return Object.fromEntries(Object.entries(amounts).map(([name, amount]) => [name, billionths(amount)]));
}

function shown(sum) {
  const digits = String(sum).padStart(10, "0");
  return `${digits.slice(0, -9)}.${digits.slice(-9).replace(/0{1,6}$/, "")}`;
}

// The contract and those that it has replaced, the latest first.
export function lineageOf(contract, state) {
  const ids = [];
  let id = contract;
  while (id !== undefined && ids.length < MOST_RENEWALS) {
    ids.push(id);
    id = termsRecord(state, id)?.terms?.replaces ?? undefined;
  }
  return ids;
}

/**
 * @param {string} contract
 * @param {import("./state.mjs").View} state
 * @returns {string[]} The contracts that have replaced a contract, oldest first.
 */
export function successorsOf(contract, state) {
  const ids = [];
  const successorOf = (/** @type {string} */ id) => termsRecord(state, id)?.replacedBy;
  for (let id = successorOf(contract); typeof id === "string" && ids.length < MOST_RENEWALS; id = successorOf(id)) {
    ids.push(id);
  }
  return ids;
}

// Spending carries over by name, so a budget must have the same unit in every version of its contract. From format level
// 9, it can move from epsilon to rho.
function hasChangedUnit(contract, { name, unit }, state) {
  const budgetsOf = (id) => termsRecord(state, id)?.terms?.budgets ?? [];
  const versions = lineageOf(contract, state).flatMap(budgetsOf);
  const mayFollow = (previous) => (previous ?? null) === (unit ?? null) || (movesToRho(previous, unit) && formatLevel(state) >= 9);
  return versions.some((other) => other.name === name && !mayFollow(other.unit));
}

// The languages that charge rho, each with the format level from which the service enforces that. people_1 charges epsilon.
const RHO_SINCE_LEVEL = new Map([
  ["people_2", 2],
  ["people_3", 5],
]);

function suitsUnit(language, { unit }, state) {
  if (RHO_SINCE_LEVEL.has(language)) {
    return unit === "rho" || formatLevel(state) < RHO_SINCE_LEVEL.get(language);
  }
  return language !== "people_1" || (unit ?? null) === null;
}

// A policy can limit the age of evidence, for each kind of evidence by another claim. A record has the date, and not the kind,
// so the longest age counts; `cgs audit report` knows the kind by the version of the policy.
function faultOfAge(contract, { evidenceDate: date, time }, state) {
  if (date === undefined) {
    return undefined;
  }
  const claims = policyAt(contract, time, state).filter(([name]) => name.endsWith("-age"));
  const most = Math.max(...claims.map(([, values]) => Math.min(...values)));
  const day = String(date).replace(/^(\d{4})(\d\d)(\d\d)$/, "$1-$2-$3");
  const age = (Date.parse(time.slice(0, 10)) - Date.parse(day)) / DAY;
  return age <= most ? undefined : `evidence of ${date}, which was older than the policy allows`;
}

// The claims of the policy that was in force at a time, with their values.
export function policyAt(contract, time, state) {
  const next = state.record(NEXT_POLICIES, binaryOf(contract));
  if (next !== undefined && next.from <= time) {
    return Object.entries(next.claims);
  }
  return state.entries(POLICIES + binaryOf(contract)).map(([name, values]) => [textOf(name), jsonOf(values)]);
}

// The key of a sum: the length of the contract's id in four bytes, the id, and JSON that names the budget.
function sumKey(contract, name) {
  const id = Buffer.from(contract, "utf8");
  const length = Buffer.alloc(4);
  length.writeUInt32BE(id.length);
  return Buffer.concat([length, id, Buffer.from(JSON.stringify(["budget", name]), "utf8")]).toString("latin1");
}

function faultOfRun(contract, record, { terms, formerParties }, state) {
  const document = acceptedDocument(state, record.analysis);
  const analysis = document?.data?.analysis;
  if (analysis === undefined || document.contractId !== contract) {
    return `${record.analysis} is no accepted analysis of the contract`;
  }
  const digest = sha256Hex(JSON.stringify(document.data));
  const charged = exactly({ ...record.amounts, ...record.exactAmounts });
  if (digest !== record.digest || !isDeepStrictEqual(charged, exactly(analysis.amounts ?? {}))) {
    return `another text or other amounts than those of analysis ${record.analysis}`;
  }
  const fault = faultOfValues(analysis, record);
  if (fault !== undefined) {
    return fault;
  }
  if (["people_1", "people_2"].includes(analysis.language) && formatLevel(state) >= 9) {
    return `the language ${analysis.language} can no longer run`;
  }
  const job = jobOf(document);
  if ((analysis.askers !== undefined || job !== undefined) && record.question === undefined) {
    return `analysis ${record.analysis} was run without a question`;
  }
  const now = (id) => formerParties?.[id] ?? id;
  const accepted = membersWhoAccepted(document).map(now);
  const budgets = terms?.budgets?.filter(({ name }) => name in record.amounts) ?? [];
  const unsuitable = budgets.find((budget) => !suitsUnit(analysis.language, budget, state));
  if (unsuitable !== undefined) {
    return `an analysis in ${analysis.language} cannot charge the unit of budget ${unsuitable.name}`;
  }
  // A job declares its inputs. Any other analysis without a budget could read any party's data.
  const everybody = job === undefined ? (terms?.parties ?? membersWhoDecide(state)) : ownersOf(job).map(now);
  // The rules of earlier releases know no owners, and leave them as they were when a party goes on under a new id.
  const asked = (budgets.length > 0 ? budgets : [{}]).flatMap(({ owners }) => owners?.map(now) ?? everybody);
  const missing = asked.find((id) => !accepted.includes(id));
  return missing === undefined ? undefined : `member ${missing} was not asked about analysis ${record.analysis}`;
}

export function membersWhoDecide(state) {
  const members = state.entries(MEMBERS_INFO).filter(([, info]) => decides(jsonOf(info)));
  return members.map(([id]) => textOf(id));
}

// What is wrong with a run of an analysis, or a question about it: its values, or its time.
export function faultOfValues({ parameters: agreed = {}, until }, { analysis, parameters, time }) {
  const isComplete = isDeepStrictEqual(Object.keys(parameters).sort(), Object.keys(agreed).sort());
  if (!isComplete || !Object.entries(agreed).every(([name, range]) => isApproved(range, parameters[name]))) {
    return `parameters that analysis ${analysis} does not approve`;
  }
  // Times have the order of their texts.
  return until !== undefined && time >= until ? `analysis ${analysis} had ended` : undefined;
}

function isApproved({ type, least, most, choices }, value) {
  switch (type) {
    case "integer":
      return Number.isInteger(value) && value >= least && value <= most;
    case "date":
      return /^\d{4}-\d\d-\d\d$/.test(value) && value >= least && value <= most;
    default:
      return choices.includes(value);
  }
}

// Votes do not tell a member from a user of the same id, so both must have voted.
function membersWhoAccepted({ approvers = [], finalVotes = [] }) {
  const kindsOf = (id) => new Set(approvers.filter((one) => one.approverId === id).map((one) => one.approverIdType)).size;
  const votesOf = (id) => finalVotes.filter((vote) => vote.approverId === id && vote.ballot === "accepted").length;
  const members = approvers.filter(({ approverIdType }) => approverIdType === "member").map(({ approverId }) => approverId);
  return members.filter((id) => votesOf(id) === kindsOf(id));
}
