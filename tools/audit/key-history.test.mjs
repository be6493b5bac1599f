// Origins must form a chain, and a service is reported with the custody of its least protected key.

import assert from "node:assert/strict";
import { test } from "node:test";

import { assessKeys } from "./key-custody.mjs";
import { KeyHistory } from "./key-history.mjs";
import { Protection } from "./protection.mjs";
import {
  BINDING, FIRST, FOUNDING, SECOND, SUCCESSOR, commit, differencesOf, entryWithEvents, originEvent, serviceRow,
} from "./service-keys.fixture.mjs";
import { State } from "./state.mjs";

const [START, RECOVERY] = [{ kind: "start", strict: true, upgraded: false }, { kind: "recovery" }];
const [POLICY, ALLOW_ALL] = ["cd".repeat(32), "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20"];
const IMAGE = { measurement: BINDING.program.measurement, version: "1.0.0", processors: 2 };
const TRUSTED = new Protection({ images: [IMAGE], hostData: [POLICY, ALLOW_ALL] });

// Each transaction is the service's identity followed by custody events. Returns the differences.
function trace(...transactions) {
  const [state, history] = [new State(), new KeyHistory()];
  let found = "";
  transactions.forEach(([identity, ...events], index) => {
    const entry = entryWithEvents(state, [serviceRow(identity)], events, index + 1);
    found += differencesOf((...given) => history.check(...given), entry, state);
    commit(state, entry);
  });
  assert.equal(history.summary(TRUSTED).serviceKey === "invalid", found !== "");
  return found;
}

test("copied, misplaced and unlinked origins are invalid", () => {
  const [founding, successor] = [FOUNDING, SUCCESSOR].map(originEvent);
  const founded = [FIRST, START, founding];
  assert.equal(trace(founded, [SECOND, RECOVERY, successor]), "");
  assert.equal(trace([FIRST, START], [SECOND, RECOVERY, successor]), "");
  assert.match(trace([SECOND, START, founding]), /entry 1 .* another key than the service's/);
  assert.match(trace(founded, [SECOND]), /another key than the service's/);
  assert.match(trace([FIRST, START], [FIRST, founding]), /introduced no key/);
  assert.match(trace([...founded, founding]), /introduced no key/);
  assert.match(trace([FIRST, { ...START, upgraded: true }, founding]), /existed before/);
  assert.match(trace([SECOND, START], [FIRST, RECOVERY, founding]), /existed before/);
  assert.match(trace([SECOND, START, successor]), /missing from the chain/);
  assert.match(trace(founded, [SECOND, RECOVERY, originEvent({ ...SUCCESSOR, previousKey: "other" })]), /entry 3 .* missing/);
  assert.match(trace([FIRST, START, originEvent({ ...FOUNDING, binding: BINDING })]), /both a program and evidence/);
});

test("a key counts as bound only for a trusted program on recent firmware", () => {
  const container = (hostData) => ({ program: { kind: "container", hostData, minimumSvn: 100 } });
  /** @type {[object, string][]} */
  const cases = [
    [{}, "bound"],
    [container(POLICY), "bound"],
    [container(ALLOW_ALL), "unproven"],
    [{ program: { ...BINDING.program, measurement: "other", hostData: POLICY } }, "unproven"],
    [{ minimumTcb: { "00a00f11": "dc17000000000004" } }, "unproven"],
    [{ minimumTcb: { ...BINDING.minimumTcb, "00000000": "ffffffffffffffff" } }, "unproven"],
  ];
  for (const [changes, expected] of cases) {
    const key = { entry: 2, origin: { ...FOUNDING, binding: { ...BINDING, ...changes } } };
    assert.equal(assessKeys([key], TRUSTED).serviceKey, expected, JSON.stringify(changes));
  }
});

test("a handover does not prove the custody of earlier keys", () => {
  const { serviceKey, keys } = assessKeys([{ entry: 0 }, { entry: 3 }, { entry: 6, origin: { ...SUCCESSOR, binding: BINDING } }], TRUSTED);
  assert.equal(serviceKey, "transferable");
  assert.deepEqual(keys.map(({ entry, custody }) => [entry, custody]), [[0, "transferable"], [6, "bound"]]);
  assert.equal(assessKeys([], TRUSTED).serviceKey, "transferable");
});
