// ---------------------------------------------------------------------------------------------------------------------
// Terms
//
// What a contract lays down beside its text, for the service to enforce: who its parties are, when it ends, how much
// its clean rooms are given and may spend, and which earlier contract it replaces. The terms that were voted stay with
// the contract. Those in force have a table of their own, since the parties can agree to more: a later end, more
// releases, or a larger budget.
// ---------------------------------------------------------------------------------------------------------------------

// The terms that these rules enforce. The service refuses all others.
const TERMS = ["parties", "sealed", "validUntil", "limits", "budgets", "results", "replaces", "privateOutputs", "spark"];
// Parts of them that earlier rules do not know. The service asks for these by name, too.
const LATER_PARTS = ["results.firstReviewers", "budgets.exactMost", "budgets.unit"];

export function features() {
  return { terms: [...TERMS, ...LATER_PARTS], renewedMembers: true };
}

// The terms in force of a contract, or undefined.
function termsInForce(contractId) {
  return readRecord("contract_terms", contractId)?.terms;
}

// ---- Checks ----

// The terms of a contract that is proposed now, if it has any.
function checkTerms(contractId, terms) {
  if (!isGiven(terms)) {
    return;
  }
  checkFields(terms, TERMS, "terms");
  const { parties, sealed, validUntil, limits, budgets, results, replaces, privateOutputs, spark } = terms;
  if (isGiven(parties)) {
    checkParties(parties);
  }
  if (isGiven(sealed)) {
    checkType(sealed, "boolean", "terms.sealed");
    check(!sealed || isGiven(parties), "terms.sealed needs terms.parties: only they read the text");
  }
  if (isGiven(validUntil)) {
    checkEnd(validUntil, "terms.validUntil");
  }
  if (isGiven(limits)) {
    checkLimits(limits, "terms.limits");
    check(isGiven(validUntil) || !limits.some(isRate), "terms.limits: perSeconds needs terms.validUntil");
  }
  if (isGiven(budgets)) {
    checkBudgets(budgets, parties ?? []);
  }
  if (isGiven(results)) {
    checkResults(results, parties ?? []);
  }
  if (isGiven(privateOutputs)) {
    checkType(privateOutputs, "boolean", "terms.privateOutputs");
    check(!privateOutputs || isGiven(results), "terms.privateOutputs needs terms.results");
  }
  if (isGiven(spark)) {
    checkType(spark, "boolean", "terms.spark");
    check(!spark || isGiven(results), "terms.spark needs terms.results");
  }
  if (isGiven(replaces)) {
    check(replaces !== contractId, "terms.replaces: a contract cannot replace itself");
    checkReplaceable(replaces);
    checkUnitsKept(budgets ?? [], replaces);
  }
}

// The value is an object that has no other fields. A misspelt end must not mean that there is none.
function checkFields(value, known, field) {
  checkType(value, "object", field);
  check(value !== null, `${field} must be an object`);
  const unknown = Object.keys(value).find((name) => !known.includes(name));
  check(unknown === undefined, `${field}.${unknown}: there is no such field. Known are ${known.join(", ")}`);
}

// Each party is a member with a vote, invited members included.
function checkParties(parties) {
  checkType(parties, "array", "terms.parties");
  checkBounds(parties.length, 1, 64, "the number of parties");
  check(new Set(parties).size === parties.length, "terms.parties has a member twice");
  for (const id of parties) {
    checkIdentifier(id, "terms.parties");
    check(isCountedMember(id), `terms.parties: ${id} is no member with a vote`);
  }
}

// An end is written in one form only, in UTC and whole seconds, and has not come yet.
function checkEnd(value, field) {
  checkType(value, "string", field);
  const time = Date.parse(value);
  const isTime = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/.test(value) && Number.isFinite(time);
  const isExact = isTime && new Date(time).toISOString() === value.replace("Z", ".000Z");
  check(isExact, `${field} must be a time in UTC, such as 2027-06-30T00:00:00Z`);
  check(time > Date.now(), `${field} is in the past: ${value}`);
}

// Results of clean rooms leave only after so many reviewers have approved them. Reviewers are parties, and at least one
// must approve. Who receives them may be anybody.
function checkResults(results, parties) {
  checkFields(results, ["reviewers", "needs", "recipients", "firstReviewers"], "terms.results");
  const { reviewers, needs, recipients, firstReviewers } = results;
  checkType(reviewers, "array", "terms.results.reviewers");
  checkBounds(reviewers.length, 1, 64, "the number of terms.results.reviewers");
  check(new Set(reviewers).size === reviewers.length, "terms.results.reviewers has a member twice");
  const stranger = reviewers.find((id) => !parties.includes(id));
  check(stranger === undefined, `terms.results.reviewers: ${stranger} is not in terms.parties`);
  checkType(needs, "integer", "terms.results.needs");
  checkBounds(needs, 1, reviewers.length, "terms.results.needs");
  checkType(recipients, "array", "terms.results.recipients");
  checkBounds(recipients.length, 1, 64, "the number of terms.results.recipients");
  recipients.forEach((recipient, at) => {
    const name = `terms.results.recipients[${at}]`;
    checkFields(recipient, ["id", "idType"], name);
    checkType(recipient.id, "string", `${name}.id`);
    checkChoice(recipient.idType, ["member", "user"], `${name}.idType`);
  });
  if (isGiven(firstReviewers)) {
    checkFirstReviewers(firstReviewers, results, "terms.results.firstReviewers");
  }
  checkReviewable(results);
}

function checkFirstReviewers(firstReviewers, { reviewers }, field) {
  checkType(firstReviewers, "array", field);
  checkBounds(firstReviewers.length, 1, 64, `the number of ${field}`);
  check(new Set(firstReviewers).size === firstReviewers.length, `${field} has a member twice`);
  const stranger = firstReviewers.find((id) => !reviewers.includes(id));
  check(stranger === undefined, `${field}: ${stranger} is not in terms.results.reviewers`);
}

// Somebody must be able to look at a result first. A reviewer that also receives results could keep one without approving
// it, so it looks only when no approval but its own is missing. All approvals but the last therefore come from reviewers
// that receive nothing, and from those that the terms name.
function isReviewable({ reviewers, needs, recipients, firstReviewers }) {
  const receives = (id) => recipients.some((one) => one.idType === "member" && one.id === id);
  const early = reviewers.filter((id) => !receives(id) || firstReviewers?.includes(id));
  return early.length >= needs - 1;
}

function checkReviewable(results) {
  check(
    isReviewable(results),
    "terms.results: nobody could look at a result first, so none could ever be approved. Name who looks first " +
      "(terms.results.firstReviewers), or a reviewer that receives nothing",
  );
}

const LIMITED_KINDS = ["secret", "token", "certificate", "signature"];
const MOST_RELEASES = 1000000000;

// Each limit counts the releases of one kind, or of one secret: in all, or in each window of so many seconds.
function checkLimits(limits, field) {
  checkType(limits, "array", field);
  checkBounds(limits.length, 0, 32, `the number of ${field}`);
  limits.forEach((limit, at) => {
    const name = `${field}[${at}]`;
    checkFields(limit, ["kind", "item", "most", "perSeconds"], name);
    checkChoice(limit.kind, LIMITED_KINDS, `${name}.kind`);
    checkType(limit.item, "string?", `${name}.item`);
    check(limit.kind === "secret" || !isGiven(limit.item), `${name}.item: only secrets are limited one by one`);
    checkType(limit.most, "integer", `${name}.most`);
    checkBounds(limit.most, 1, MOST_RELEASES, `${name}.most`);
    checkType(limit.perSeconds, "integer?", `${name}.perSeconds`);
    checkBounds(limit.perSeconds ?? undefined, 1, MOST_RELEASES, `${name}.perSeconds`);
    check(limits.findIndex((other) => isSameLimit(limit, other)) === at, `${name} repeats another limit`);
  });
}

function isRate(limit) {
  return isGiven(limit.perSeconds);
}

// Two limits count the same releases; how many they allow may differ.
function isSameLimit(one, other) {
  return ["kind", "item", "perSeconds"].every((field) => (one[field] ?? null) === (other[field] ?? null));
}

// ---- Budgets ----
//
// Workloads charge amounts to a budget before they compute, and the service adds them up. A privacy budget is measured in
// epsilon, unless its `unit` is "rho" (zero-concentrated differential privacy).
// An amount is a whole number of thousandths; where these are too coarse, `exactMost` has it as a text
// such as "0.000010", and `most` is rounded up. A budget protects the data of its owners, who are
// all parties unless it names some: an analysis charges it only if they have approved that analysis.

const MOST_BUDGETS = 32;
const LARGEST_BUDGET = 1000000000000;
const BUDGET_UNITS = ["rho"];
// The service follows a chain of replaced contracts no further than this.
const MOST_RENEWALS = 1000;

function checkBudgets(budgets, parties) {
  checkType(budgets, "array", "terms.budgets");
  checkBounds(budgets.length, 0, MOST_BUDGETS, "the number of terms.budgets");
  budgets.forEach((budget, at) => {
    const field = `terms.budgets[${at}]`;
    checkFields(budget, ["name", "most", "exactMost", "unit", "warnAt", "owners", "onlyApproved"], field);
    checkBudgetName(budget.name, `${field}.name`);
    checkMost(budget, field);
    if (isGiven(budget.unit)) {
      checkChoice(budget.unit, BUDGET_UNITS, `${field}.unit`);
    }
    checkType(budget.warnAt, "integer?", `${field}.warnAt`);
    checkBounds(budget.warnAt ?? undefined, 1, 100, `${field}.warnAt`);
    checkType(budget.onlyApproved, "boolean?", `${field}.onlyApproved`);
    if (isGiven(budget.owners)) {
      checkOwners(budget.owners, parties, `${field}.owners`);
    }
    const isFirst = budgets.findIndex(({ name }) => name === budget.name) === at;
    check(isFirst, `${field} has the name of another budget`);
  });
}

// Spending carries over to a budget of the same name, even across a version of the contract that omits the budget. Its unit
// therefore cannot change, except from epsilon to rho, for which the service converts what was spent.
function checkUnitsKept(budgets, replaces) {
  let contractId = replaces;
  for (let depth = 0; isGiven(contractId) && depth < MOST_RENEWALS; depth += 1) {
    const previous = termsInForce(contractId);
    for (const [at, budget] of budgets.entries()) {
      const known = previous?.budgets?.find(({ name }) => name === budget.name);
      if (known !== undefined && !movesToRho(known, budget)) {
        checkSameUnit(budget, known, `terms.budgets[${at}]`);
      }
    }
    contractId = previous?.replaces;
  }
}

// The service looks for this function's name before it accepts such a draft.
function movesToRho(known, budget) {
  return !isGiven(known.unit) && budget.unit === "rho";
}

function checkSameUnit(budget, known, field) {
  const unit = isGiven(known.unit) ? `the unit ${known.unit}` : "no unit (epsilon)";
  check(
    (budget.unit ?? null) === (known.unit ?? null),
    `${field}.unit: budget '${known.name}' has ${unit}. Keep the unit. Only a contract that replaces this one can change it, ` +
      "and only from epsilon to rho",
  );
}

function checkMost({ most, exactMost }, field) {
  checkType(most, "integer", `${field}.most`);
  checkBounds(most, 1, LARGEST_BUDGET, `${field}.most`);
  if (isGiven(exactMost)) {
    check(/^\d{1,10}\.\d{1,9}$/.test(exactMost), `${field}.exactMost must be a number such as "0.000010"`);
    const exact = billionthsOf({ exactMost });
    const isRounded = exact <= billionthsOf({ most }) && exact > billionthsOf({ most: most - 1 });
    check(isRounded, `${field}.most must be exactMost, in thousandths that are rounded up`);
  }
}

// The whole amount of a budget, exactly.
function billionthsOf({ most, exactMost }) {
  if (!isGiven(exactMost)) {
    return BigInt(most) * 1000000n;
  }
  const [whole, decimals] = exactMost.split(".");
  return BigInt(whole + decimals.padEnd(9, "0"));
}

// Two names that look the same would be two budgets. So there are no characters that nobody sees, and a letter with its
// accent is one character.
function checkBudgetName(name, field) {
  checkType(name, "string", field);
  checkBounds([...name].length, 1, 100, `the length of ${field}`);
  const isVisible = !/[\u0000-\u001f\u007f-\u00a0\u00ad\u200b-\u200f\u2028-\u202f\u2060-\u206f\ufeff]/.test(name);
  check(isVisible && name.trim() === name, `${field} has characters that cannot be seen, or spaces around it`);
  check(name.normalize("NFC") === name, `${field} is not in normalization form C of Unicode`);
}

function checkOwners(owners, parties, field) {
  checkType(owners, "array", field);
  checkBounds(owners.length, 1, 64, `the number of ${field}`);
  check(new Set(owners).size === owners.length, `${field} has a member twice`);
  const stranger = owners.find((id) => !parties.includes(id));
  check(stranger === undefined, `${field}: ${stranger} is not in terms.parties`);
}

// The parties agree to larger budgets. What was charged stays charged, and each budget keeps its unit.
function withLargerBudgets(budgets, larger) {
  checkType(larger, "array", "budgets");
  checkBounds(larger.length, 1, MOST_BUDGETS, "the number of budgets");
  larger.forEach((budget, at) => {
    checkFields(budget, ["name", "most", "exactMost", "unit"], `budgets[${at}]`);
    const known = budgets.find(({ name }) => name === budget.name);
    check(known !== undefined, `budgets[${at}]: the contract has no budget of this name`);
    check(larger.findIndex(({ name }) => name === budget.name) === at, `budgets[${at}] stands here twice`);
    checkMost(budget, `budgets[${at}]`);
    if (isGiven(budget.unit)) {
      checkSameUnit(budget, known, `budgets[${at}]`);
    }
    const isMore = billionthsOf(budget) > billionthsOf(known);
    check(isMore, `budgets[${at}].most must be more than ${known.exactMost ?? known.most}`);
  });
  return budgets.map((known) => {
    const { exactMost, ...rest } = known;
    const change = larger.find(({ name }) => name === known.name);
    const { unit, ...amounts } = change ?? {};
    return change === undefined ? known : { ...rest, ...amounts };
  });
}

// ---- Acceptance ----

// From now on the terms are in force. Where members with a vote are no parties, the service keeps apart what is theirs.
function putTermsInForce(contractId, terms, proposalId) {
  const isUnanimous = !isGiven(terms.parties) || countedMembers().every((id) => terms.parties.includes(id));
  writeRecord("contract_terms", contractId, { terms, unanimous: isUnanimous, proposalId });
  if (isGiven(terms.replaces)) {
    endReplaced(terms.replaces, contractId);
  }
}

// ---- Renewal ----

// An accepted contract is replaced once.
function checkReplaceable(contractId) {
  checkType(contractId, "string", "terms.replaces");
  check(hasRecord("accepted_contracts", contractId), `terms.replaces: contract '${contractId}' is not accepted`);
  const successor = readRecord("contract_terms", contractId)?.replacedBy;
  check(successor === undefined, `terms.replaces: contract '${contractId}' was replaced by '${successor}'`);
}

// The earlier contract ends. Its certificate authority goes on under the new one, and so does what parties have stopped of
// its software; the service finds its secrets, consent and keys by the name in the terms.
function endReplaced(contractId, successor) {
  checkReplaceable(contractId);
  writeRecord("contract_terms", contractId, { ...readRecord("contract_terms", contractId), replacedBy: successor });
  for (const table of ["ca", "software_rules"]) {
    const record = readRecord(table, contractId);
    if (record !== undefined) {
      writeRecord(table, successor, record);
    }
  }
}

// ---- Extension ----

// The parties agree to a later end, to more releases, to larger budgets, to who looks at results first, or to the new
// identifier of a party.
// Less takes another contract.
const extendContract = {
  validate(args) {
    checkFields(args, ["contractId", "validUntil", "limits", "budgets", "parties", "firstReviewers"], "args");
    checkType(args.contractId, "string", "contractId");
    checkAccepted(args.contractId, "An extension");
    extendedTerms(args);
  },
  apply(args, proposalId) {
    const record = readRecord("contract_terms", args.contractId);
    const formerParties = formerPartiesAfter(record.formerParties, args.parties);
    const extended = { ...record, terms: extendedTerms(args), formerParties, proposalId };
    writeRecord("contract_terms", args.contractId, extended);
  },
};

function extendedTerms({ contractId, validUntil, limits, budgets, parties, firstReviewers }) {
  const { terms, replacedBy } = readRecord("contract_terms", contractId) ?? {};
  check(terms !== undefined, `Contract '${contractId}' has no terms, so there is nothing to extend`);
  check(replacedBy === undefined, `Contract '${contractId}' was replaced by '${replacedBy}'`);
  check(
    [validUntil, limits, budgets, parties, firstReviewers].some(isGiven),
    "An extension needs a later validUntil, limits with more releases, larger budgets, parties with new identifiers, or " +
      "firstReviewers",
  );
  let extended = { ...terms };
  if (isGiven(validUntil)) {
    checkEnd(validUntil, "validUntil");
    check(isGiven(terms.validUntil), `Contract '${contractId}' has no end that could be later`);
    check(validUntil > terms.validUntil, `validUntil must be later than ${terms.validUntil}`);
    extended.validUntil = validUntil;
  }
  if (isGiven(limits)) {
    checkLimits(limits, "limits");
    limits.forEach((limit, at) => {
      const known = terms.limits?.find((other) => isSameLimit(limit, other));
      check(known !== undefined, `limits[${at}]: contract '${contractId}' has no such limit`);
      check(limit.most > known.most, `limits[${at}].most must be more than ${known.most}`);
    });
    const raised = (known) => limits.find((limit) => isSameLimit(limit, known)) ?? known;
    extended.limits = terms.limits.map(raised);
  }
  if (isGiven(budgets)) {
    extended.budgets = withLargerBudgets(terms.budgets ?? [], budgets);
  }
  if (isGiven(parties)) {
    extended = withSuccessors(extended, parties);
  }
  if (isGiven(firstReviewers)) {
    extended = withFirstReviewers(extended, firstReviewers);
  }
  // The new identifier of a reviewer may belong to a member that receives results already.
  check(
    !isGiven(terms.results) || isReviewable(extended.results) || !isReviewable(terms.results),
    "parties: nobody could look at a result first any more. Name in firstReviewers who does",
  );
  return extended;
}

// More reviewers may look at results before others have approved them. They are named as they are after the extension.
function withFirstReviewers(terms, added) {
  check(isGiven(terms.results), "firstReviewers: the terms say nothing about results");
  checkFirstReviewers(added, terms.results, "firstReviewers");
  const known = terms.results.firstReviewers ?? [];
  const repeated = added.find((id) => known.includes(id));
  check(repeated === undefined, `firstReviewers: ${repeated} looks first already`);
  const results = { ...terms.results, firstReviewers: [...known, ...added] };
  checkReviewable(results);
  return { ...terms, results };
}

// ---- New identifiers of parties ----
//
// A member with a new certificate is another member. A party goes on as that one if it agrees, as do the new member and
// all other parties. It reviews and receives results in its place, and owns its budgets; its withdrawn consent stays
// withdrawn, and its secrets and approved analyses stay in use: for these the service is told who it was.

function checkSuccessors(terms, parties) {
  checkType(parties, "array", "parties");
  checkBounds(parties.length, 1, 64, "the number of parties");
  check(isGiven(terms.parties), "parties: the contract names none, so there is none to replace");
  const known = new Set(terms.parties);
  parties.forEach((party, at) => {
    checkFields(party, ["id", "newId"], `parties[${at}]`);
    checkIdentifier(party.newId, `parties[${at}].newId`);
    check(known.delete(party.id), `parties[${at}].id: ${party.id} is no party, or stands here twice`);
    check(isCountedMember(party.newId), `parties[${at}].newId: ${party.newId} is no member with a vote`);
  });
  const isTaken = ({ newId }, at) =>
    terms.parties.includes(newId) || parties.findIndex((other) => other.newId === newId) !== at;
  const taken = parties.find(isTaken);
  check(taken === undefined, `parties: ${taken?.newId} is a party already, or stands here twice`);
}

function withSuccessors(terms, parties) {
  checkSuccessors(terms, parties);
  const current = (id) => parties.find((party) => party.id === id)?.newId ?? id;
  const replaced = { ...terms, parties: terms.parties.map(current) };
  if (isGiven(terms.budgets)) {
    const withOwners = (budget) => (isGiven(budget.owners) ? { ...budget, owners: budget.owners.map(current) } : budget);
    replaced.budgets = terms.budgets.map(withOwners);
  }
  if (isGiven(terms.results)) {
    const { reviewers, recipients, firstReviewers } = terms.results;
    const successor = (one) => (one.idType === "member" ? { ...one, id: current(one.id) } : one);
    const all = recipients.map(successor);
    const isFirst = ({ id, idType }, at) => all.findIndex((one) => one.id === id && one.idType === idType) === at;
    replaced.results = { ...terms.results, reviewers: reviewers.map(current), recipients: all.filter(isFirst) };
    if (isGiven(firstReviewers)) {
      replaced.results.firstReviewers = firstReviewers.map(current);
    }
  }
  return replaced;
}

// Every earlier identifier with the one under which that party goes on now.
function formerPartiesAfter(former, parties) {
  if (!isGiven(parties)) {
    return former;
  }
  const successors = new Map(parties.map(({ id, newId }) => [id, newId]));
  const moved = Object.entries(former ?? {}).map(([id, now]) => [id, successors.get(now) ?? now]);
  const all = new Map([...moved, ...successors]);
  // A party can return to an earlier identifier.
  successors.forEach((newId) => all.delete(newId));
  return Object.fromEntries(all);
}
