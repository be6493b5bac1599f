// Jobs: scripts that read raw rows. Each owner of an input must sign the job and review every output, and the approval
// allows a fixed number of runs.
//
// A job is an accepted user document, and a run is a question. document-ballots.mjs verifies the signatures behind a
// document's `signedBy`, and questions.mjs and charges.mjs apply the rules that hold for every question. Grants are private,
// so the inputs' versions cannot be checked here.
//
// A run must start within seven days, and be answered within another seven. The signed result terms must match the contract's terms
// both when the run is requested and when it starts.

import { isDeepStrictEqual } from "node:util";

import { sha256Hex, transactionIdOf } from "./ledger.mjs";
import { acceptedDocument, formatLevel, termsRecord } from "./lookups.mjs";
import { binaryOf, jsonOf, recordIn, recordsIn, textOf } from "./state.mjs";
import { ACCEPTED_USER_DOCUMENTS, CHARGES, LEASES, QUESTIONS, RESULTS } from "./tables.mjs";

const LANGUAGE = "job_1";
const PROJECT_LANGUAGE = "job_2";
const SPARK_LANGUAGE = "job_3";
const SPARK_KINDS = ["spark-sql", "pyspark"];
const MAX_WORKERS = 128;
// A run can wait this long to be started, and then as long again to be answered.
const SECONDS_TO_WAIT = 7 * 86_400;

// Returns the `job` field of a user document, or undefined if the document is not a job.
export function jobOf(document) {
  const analysis = document?.data?.analysis;
  // The service marks the projects that were proposed once it supported their language. No other project can run.
  const isProject = [PROJECT_LANGUAGE, SPARK_LANGUAGE].includes(analysis?.language) && document.isProject === true;
  return analysis?.language === LANGUAGE || isProject ? (analysis.job ?? undefined) : undefined;
}

// Whether the service supports projects, leases and cancellation.
export function hasProjects(state) {
  return formatLevel(state) >= 5;
}

export function ownersOf({ inputs }) {
  return [...new Set(Object.values(inputs).map(({ owner }) => owner))].sort();
}

export function faultOfSpark(job, { terms }) {
  return SPARK_KINDS.includes(job.kind) && terms?.spark !== true ? "the contract does not allow Spark" : undefined;
}

export class Jobs {
  // By document ID: the accepting transaction, and the IDs of the runs that were requested and started.
  #jobs = new Map();

  check(entry, state, report) {
    for (const [id, document] of recordsIn(entry, ACCEPTED_USER_DOCUMENTS)) {
      // Before format level 2, a document could have this form without being a job.
      if (jobOf(document) !== undefined && hasJobs(state)) {
        this.#historyOf(id).accepted ??= transactionIdOf(entry);
        const fault = faultOfApproval(document) ?? faultOfLanguage(document, state) ?? faultOfErrors(jobOf(document), state);
        report.fault(entry, `job ${id}`, "a job that its owners can approve, and have signed", fault);
      }
    }
    for (const [table, writes] of entry.tables) {
      for (const [key, value] of table.startsWith(QUESTIONS) ? writes : []) {
        const contract = textOf(table.slice(QUESTIONS.length));
        const run = { contract, id: textOf(key), before: state.record(table, key), after: jsonOf(value ?? undefined) };
        const fault = run.after === undefined ? undefined : this.#faultOfStep(run, entry, state);
        report.fault(entry, `run ${run.id} of contract ${contract}`, "a run that its job allows", fault);
      }
    }
  }

  // Lists the jobs with their approvals and runs, as of the end of the ledger.
  summary(state) {
    return [...this.#jobs].flatMap(([id, history]) => {
      const document = acceptedDocument(state, id);
      return isListable(document) ? [describeJob(id, document, history, state)] : [];
    });
  }

  #historyOf(id) {
    if (!this.#jobs.has(id)) {
      this.#jobs.set(id, { accepted: undefined, requested: new Set(), started: new Set() });
    }
    return this.#jobs.get(id);
  }

  #faultOfStep({ contract, id, before, after }, entry, state) {
    const document = acceptedDocument(state, after.analysis ?? "");
    const job = jobOf(document);
    if (job === undefined) {
      return after.job === undefined ? undefined : `it is marked as a run, but ${after.analysis} is not a job`;
    }
    const { requested, started } = this.#historyOf(after.analysis);
    const startedBefore = started.size;
    requested.add(id);
    if (after.state === "Begun") {
      started.add(id);
    }
    if (after.job !== true || !hasJobs(state)) {
      return "it is not marked as a run, or the service did not support jobs yet";
    }
    const late = before === undefined ? undefined : faultOfDelay(before, after, chargeIn(entry, contract));
    if (late !== undefined || !["Asked", "Begun", "Answered"].includes(after.state)) {
      return late;
    }
    const inForce = termsRecord(state, contract) ?? {};
    const exposed = faultOfSpark(job, inForce) ?? faultOfPrivateOutputs(job, inForce);
    if (exposed !== undefined || after.state === "Answered") {
      return exposed;
    }
    if (formatLevel(state) >= 9 && inForce.terms?.budgets?.length > 0) {
      return "the contract has a budget, which a job would bypass";
    }
    if (!(startedBefore < job.runs)) {
      return `the approval of job ${after.analysis} allows ${job.runs} runs, and ${startedBefore} had been started`;
    }
    return faultOfApproval(document) ?? faultOfTerms(job, inForce);
  }
}

function hasJobs(state) {
  return formatLevel(state) >= 2;
}

function chargeIn(entry, contract) {
  return recordIn(entry, CHARGES, binaryOf(contract));
}

// The job's own content: each owner has signed it, and the result terms that they signed require each owner's review.
function faultOfApproval(document) {
  const job = jobOf(document);
  const owners = ownersOf(job);
  if (owners.length === 0) {
    return "the job has no inputs, so no owner approved it";
  }
  const unsigned = owners.find((owner) => !document.signedBy?.includes(owner));
  if (unsigned !== undefined) {
    return `member ${unsigned} owns an input, but has not signed the job`;
  }
  const { reviewers, needs } = job.results;
  const excluded = owners.find((owner) => !reviewers.includes(owner));
  if (excluded !== undefined) {
    return `member ${excluded} owns an input, but does not review the results`;
  }
  return needs >= reviewers.length ? undefined : `a result needs only ${needs} of ${reviewers.length} approvals`;
}

function faultOfLanguage(document, state) {
  const { language, job } = document.data.analysis;
  if (language === SPARK_LANGUAGE) {
    const hasWorkers = Number.isInteger(job.workers) && job.workers >= 1 && job.workers <= MAX_WORKERS;
    const isValid = SPARK_KINDS.includes(job.kind) && hasWorkers && job.environment && formatLevel(state) >= 6;
    return isValid ? undefined : `${SPARK_LANGUAGE} needs a Spark script, workers, an environment and format level 6`;
  }
  if (SPARK_KINDS.includes(job.kind) || "workers" in job) {
    return `Spark needs the language ${SPARK_LANGUAGE}`;
  }
  if (language === LANGUAGE) {
    const field = ["environment", "main", "files", "privateOutputs"].find((name) => name in job);
    return field && `${field} needs the language ${PROJECT_LANGUAGE}`;
  }
  return job.environment && hasProjects(state) ? undefined : `${PROJECT_LANGUAGE} needs an environment and format level 5`;
}

// `errors` says whether a failed run shows the error's message.
function faultOfErrors(job, state) {
  const isValid = ["summary", "details"].includes(job.errors) && formatLevel(state) >= 7;
  return (job.errors ?? undefined) === undefined || isValid ? undefined : "errors must be summary or details, and needs format level 7";
}

// The contract allows private outputs, and each goes to an owner that can read it only after the other reviewers approve.
function faultOfPrivateOutputs(job, { terms, formerParties }) {
  const outputs = Object.values(job.privateOutputs ?? {});
  if (outputs.length > 0 && terms?.privateOutputs !== true) {
    return "the contract does not allow private outputs";
  }
  const mayReceive = ({ recipient }) =>
    ownersOf(job).includes(recipient) &&
    job.results.recipients.some(({ id, idType }) => idType === "member" && id === recipient) &&
    !terms.results?.firstReviewers?.includes(recipient) &&
    (formerParties?.[recipient] ?? recipient) === recipient;
  const wrong = outputs.find((output) => !mayReceive(output));
  return wrong && `member ${wrong.recipient} may not receive a private output`;
}

// The contract's result terms are the ones that the owners signed. A party's new member ID takes its former ID's place.
function faultOfTerms(job, { terms, formerParties }) {
  const current = (id) => formerParties?.[id] ?? id;
  const normalised = ({ reviewers = [], needs = reviewers.length, recipients = [], firstReviewers }) => ({
    reviewers: new Set(reviewers.map(current)),
    firstReviewers: new Set((firstReviewers ?? []).map(current)),
    recipients: new Set(recipients.map(({ id, idType }) => `${idType} ${idType === "member" ? current(id) : id}`)),
    needs,
  });
  const signed = normalised(job.results);
  const inForce = normalised(terms?.results ?? {});
  const different = Object.keys(signed).find((name) => !isDeepStrictEqual(signed[name], inForce[name]));
  return different && `the contract's result terms differ in ${different} from the terms that the owners signed`;
}

function faultOfDelay(before, after, charge) {
  const ended = after.cancelled ?? after.room;
  if (before.state === "Asked") {
    const now = after.state === "Begun" ? { time: after.begun, uptime: charge?.uptime } : ended;
    return isInTime(before, now) ? undefined : "it had expired, because it had waited for seven days";
  }
  const isLate = before.state === "Begun" && !isInTime({ time: before.begun }, ended);
  return isLate ? "it had expired, because it was started seven days earlier" : undefined;
}

function isInTime(earlier, later) {
  return secondsBetween(earlier, later) < SECONDS_TO_WAIT;
}

// Within one boot of a machine, its uptime counts instead of the date, which the host can set. An uptime is `BOOT SECONDS`.
export function secondsBetween(earlier, later) {
  const [earlierBoot, earlierSeconds] = earlier.uptime?.split(" ") ?? [];
  const [laterBoot, laterSeconds] = later?.uptime?.split(" ") ?? [];
  const isSameBoot = earlierBoot !== undefined && earlierBoot === laterBoot;
  const byDate = (Date.parse(later?.time) - Date.parse(earlier.time)) / 1000;
  return Math.abs(isSameBoot ? Number(laterSeconds) - Number(earlierSeconds) : byDate);
}

// A malformed job has been reported as a difference, and must not prevent the report.
function isListable(document) {
  const inputs = jobOf(document)?.inputs;
  const hasInputs = Boolean(inputs) && Object.values(inputs).every((input) => typeof input?.owner === "string");
  return hasInputs && typeof document.contractId === "string" && Array.isArray(document.signedBy ?? []);
}

function describeJob(id, document, { accepted, requested, started }, state) {
  const job = jobOf(document);
  const recordOf = (prefix, run) => state.record(prefix + binaryOf(document.contractId), binaryOf(run));
  const runs = [...requested].map((run) => {
    const { by, parameters, state: progress } = recordOf(QUESTIONS, run) ?? {};
    const { executions } = recordOf(LEASES, run) ?? {};
    return { id: run, by, parameters, state: progress, result: recordOf(RESULTS, run)?.state, ...(executions && { executions }) };
  });
  return {
    contract: document.contractId,
    id,
    digest: sha256Hex(JSON.stringify(document.data)),
    accepted,
    inputs: job.inputs,
    ...(job.environment && describeProject(job)),
    ...(job.workers && { workers: job.workers }),
    ...(job.errors && { errors: job.errors }),
    signedBy: document.signedBy ?? [],
    runsApproved: job.runs,
    runsStarted: started.size,
    runs,
  };
}

function describeProject({ main, files, environment, privateOutputs }) {
  return { files: [...(main ? [main] : []), ...Object.keys(files ?? {})], environment, privateOutputs: privateOutputs ?? {} };
}
