// Calls that interrupt, overload or end the process of scripts leave the next ones as they are.
//
//     node --test tools/audit/

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { run, stop } from "./script-process.mjs";

const TABLE = "public:ccf.gov.members.info";
const request = { createdAt: 1_700_000_000n, seed: Buffer.alloc(32) };
const draft = { get: (table, key) => `${table} ${key}`, entries: () => [["a", "1"]], written: () => 7 };

/**
 * @param {string} body
 * @param {number} [heapMiB]
 */
function vote(body, heapMiB) {
  return run({ text: `export function vote() { ${body} }`, name: "vote", parameters: [], draft, request }, heapMiB);
}

after(stop);

const READ = `ccf.bufToStr(ccf.kv["${TABLE}"].get(ccf.strToBuf("ä\\u2028")))`;

async function isUsable() {
  const { value } = await vote(`return ${READ}`);
  assert.equal(value, `${TABLE} ä\u2028`);
}

test("tables are read as they are", async () => {
  await isUsable();
  const { value } = await vote(`const rows = []; ccf.kv["${TABLE}"].forEach((v, k) => rows.push(ccf.bufToStr(k))); return rows`);
  assert.deepEqual(value, ["a"]);
});

test("a script without stack can read no table, and the next one can", async () => {
  const { value } = await vote(`let depth = 0; const dig = () => { depth++; try { dig() } catch { ${READ} } }; 
    try { dig() } catch {} return depth > 100`);
  assert.equal(value, true);
  await isUsable();
});

test("a call can be interrupted while it reads a table", async () => {
  const outcome = await vote(`for (let i = 0; ; i++) { try { ccf.kv["${TABLE}"].get(ccf.strToBuf(String(i))) } catch {} }`);
  assert.deepEqual(outcome, { late: true });
  await isUsable();
});

test("a script that needs all memory ends alone", async () => {
  // On a busy machine, a script can reach the time limit before it has filled a heap of the usual size.
  const heapMiB = 64;
  await stop();
  await vote("return true", heapMiB);
  const outcome = await vote("const all = []; for (;;) { all.push(new Array(1e6).fill(all.length + 0.5)) }", heapMiB);
  assert.deepEqual(outcome, { ended: true });
  await isUsable();
});

test("no global of a call is left for the next one", async () => {
  await vote("globalThis.left = 1; Array.prototype.left = 1; return true");
  const { value } = await vote("return [typeof left, [].left === undefined]");
  assert.deepEqual(value, ["undefined", true]);
});

test("a module cannot pretend that it has run out of time", async () => {
  const text = `throw { code: "ERR_SCRIPT_EXECUTION_TIMEOUT" }; export function vote() {}`;
  assert.deepEqual(await run({ text, name: "vote", parameters: [], draft, request }), { threw: "[object Object]" });
});
