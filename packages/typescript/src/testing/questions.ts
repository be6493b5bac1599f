/** Questions of a fake: its parties ask, and the program answers. */

import { randomBytes } from "node:crypto";

import { encrypt, measure } from "../results.js";
import { partyOf } from "./agent.js";
import { left } from "./amounts.js";
import { NAME, type Run, runOf } from "./analyses.js";
import { type Contract, submitted, type Submitted } from "./contract.js";
import { type Answer, fields, type Fields, invalid, Refusal, type Request, type Route } from "./server.js";

/** Lengths of answers: they are filled up with spaces, so that the length tells nothing. */
const SIZES = [1 << 10, 4 << 10, 16 << 10, 64 << 10, 256 << 10, 512 << 10];
/** The languages whose questions go only to clean rooms that ask for them. */
const OPT_IN = ["people_3", "job_1", "job_2", "job_3"];
const FAILURES = [
  "DataMissing",
  "KeyDoesNotOpen",
  "ConsentMissing",
  "TableNotAccepted",
  "AnalysisNotUnderstood",
  "BudgetNotCharged",
  "InputReplaced",
];

/** A question, and what became of it. */
export interface Asked {
  readonly id: string;
  readonly by: string;
  readonly run: Run;
  readonly time: string;
  state: string;
  begun?: string;
  failure?: string;
  /** What the program was told when it began. */
  charged?: Fields;
  /** The answer as JSON. */
  content?: string;
}

/** Returns the routes about questions, of the agents and of the sidecar. */
export function questions(contract: Contract, all: Map<string, Asked>): readonly Route[] {
  return [...ofParties(contract, all), ...ofPrograms(contract, all)];
}

function shown({ id, state, by, run, time, begun, failure }: Asked): Fields {
  return { id, state, by, ...run.about, time, begun, failure };
}

function sorted(all: ReadonlyMap<string, Asked>): readonly Asked[] {
  return [...all.values()].sort((one, other) => (one.id < other.id ? -1 : 1));
}

/** Returns the time as the service writes it. */
function now(): string {
  return new Date().toISOString().replace(/\.\d+/, "");
}

function ofParties(contract: Contract, all: Map<string, Asked>): readonly Route[] {
  const named = (asked: Asked): Fields => {
    const byName = [...contract.parties].find(([, id]) => id === asked.by)?.[0];
    return { ...shown(asked), byName };
  };
  const ask = (request: Request): Answer => {
    const id = request.parameter("question");
    const { analysis, parameters } = fields(request);
    if (typeof analysis === "string" && !contract.analyses.has(analysis)) {
      throw new Refusal(404, "UserDocumentNotFound", "A document with the specified id was not found.");
    }
    if (request.parameter("id") !== contract.name) {
      throw new Refusal(403, "ContractNotAccepted", "Contract does not exist or has not been accepted.");
    }
    if (!/^[A-Za-z0-9_-]{1,64}$/.test(id)) {
      throw invalid("A result or query ID must be 1 to 64 characters long and contain only letters, digits, '-' and '_'.");
    }
    if (typeof analysis !== "string") {
      throw invalid("The analysis field is missing. Specify the ID of the analysis document.");
    }
    const by = contract.owner(partyOf(contract, request));
    const run = runOf(contract, analysis, parameters, by);
    const known = all.get(id);
    if (known?.by === by && JSON.stringify(known.run.about) === JSON.stringify(run.about)) {
      return { value: named(known) };
    }
    if (known !== undefined || contract.results.has(id)) {
      const message = `Contract ${contract.name} already has a query or result with ID '${id}'. Choose a different ID.`;
      throw new Refusal(409, "QuestionAlreadyAsked", message);
    }
    contract.requireConsent();
    const waiting = [...all.values()].filter(({ state }) => state === "Asked");
    contract.requireLeft(
      run.amounts,
      waiting.map((other) => other.run.amounts),
    );
    contract.record();
    const asked = { id, by, run, time: now(), state: "Asked" };
    all.set(id, asked);
    return { value: named(asked) };
  };
  const list = (request: Request): Answer => {
    contract.require(request.parameter("id"));
    return { value: { value: sorted(all).map(named) } };
  };
  return [
    ["PUT", "contracts/{id}/questions/{question}", ask],
    ["GET", "contracts/{id}/questions", list],
  ];
}

function ofPrograms(contract: Contract, all: ReadonlyMap<string, Asked>): readonly Route[] {
  const open = (request: Request): Answer => {
    const listed = request.query.get("languages");
    const languages = listed ? listed.replace(/,$/, "").split(",") : [];
    if (!languages.every((language) => NAME.test(language))) {
      const message = "languages must be a comma-separated list of language names, such as people_3,job_2";
      throw new Refusal(400, "InvalidQueryParameterValue", message);
    }
    const isOffered = ({ language }: Run): boolean =>
      languages.length > 0 ? languages.includes(language) : !OPT_IN.includes(language);
    const found = sorted(all).filter(({ state, run }) => (state === "Asked" || state === "Begun") && isOffered(run));
    return { value: { value: found.map((asked) => ({ ...shown(asked), contractId: contract.name })) } };
  };
  /** Returns a question that is open, or that has this outcome already. */
  const find = (request: Request, outcome?: string): Asked => {
    const id = request.parameter("id");
    const asked = all.get(id);
    if (asked === undefined) {
      const message = `Contract ${contract.name} has no query with ID '${id}'.`;
      throw new Refusal(404, "QuestionNotFound", message);
    }
    if (asked.state === "Answered" && outcome !== asked.content) {
      throw new Refusal(409, "QuestionAnswered", `Query ${id} has already been answered.`);
    }
    if (asked.state === "Failed" && outcome !== asked.failure) {
      throw new Refusal(409, "QuestionFailed", `Query ${id} has already failed.`);
    }
    return asked;
  };
  const begin = (request: Request): Answer => {
    const asked = find(request);
    const { amounts, about, shown: analysis } = asked.run;
    contract.requireConsent();
    if (asked.charged !== undefined) {
      const rest = new Map([...amounts.keys()].map((name) => [name, contract.budgets.get(name)?.left ?? 0n]));
      return { value: { ...asked.charged, ...left("left", rest), repeated: true } };
    }
    asked.charged = { ...analysis, ...contract.charge(amounts, undefined, { ...about, question: asked.id }) };
    asked.state = "Begun";
    asked.begun = now();
    return { value: asked.charged };
  };
  const fail = (request: Request): Answer => {
    const code = String(fields(request)["code"]);
    if (!FAILURES.includes(code)) {
      const known = FAILURES.map((one) => `\`${one}\``).join(", ");
      throw invalid(`code is not a known failure code: unknown variant \`${code}\`, expected one of ${known}.`);
    }
    const asked = find(request, code);
    if (asked.state === "Begun") {
      const advice = "Submit an answer that describes the failure instead.";
      const message = `Query ${asked.id} has already been started and its budgets charged. ${advice}`;
      throw new Refusal(409, "QuestionBegun", message);
    }
    asked.state = "Failed";
    asked.failure = code;
    return {};
  };
  const answer = async (request: Request): Promise<Answer> => {
    const body = fields(request);
    if (!("answer" in body)) {
      throw invalid("The answer field is required. It can be any JSON value.");
    }
    const content = JSON.stringify(body["answer"]);
    const length = Buffer.byteLength(content);
    const size = SIZES.find((one) => length <= one);
    if (size === undefined) {
      const message = `The answer is ${length} bytes long, but the limit is ${SIZES.at(-1)}. Return fewer groups.`;
      throw new Refusal(400, "AnswerTooLong", message);
    }
    const asked = find(request, content);
    if (asked.state === "Asked") {
      const message = `Query ${asked.id} has not been started. Start it first, which charges its budgets.`;
      throw new Refusal(409, "QuestionNotBegun", message);
    }
    if (asked.state === "Begun") {
      contract.requireConsent();
      const padded = Buffer.alloc(size, " ");
      padded.write(content);
      const result = await resultOf(asked.id, padded);
      contract.record();
      contract.results.set(asked.id, result);
      asked.state = "Answered";
      asked.content = content;
    }
    return {};
  };
  return [
    ["GET", "questions", open],
    ["POST", "questions/{id}/begin", begin],
    ["POST", "questions/{id}/fail", fail],
    ["POST", "questions/{id}/answer", answer],
  ];
}

/** Returns the result that answers a question. */
async function resultOf(id: string, content: Buffer): Promise<Submitted> {
  const key = randomBytes(32);
  const pieces: Uint8Array[] = [];
  await encrypt(key, content, { write: async (piece) => pieces.push(piece) });
  const about = { name: `${id}.json`, ...(await measure(content)), summary: "The answer to a question" };
  return { ...submitted(id, about, key), content: Buffer.concat(pieces) };
}
