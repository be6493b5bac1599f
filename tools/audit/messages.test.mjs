import assert from "node:assert/strict";
import { test } from "node:test";

import { saysTheSame } from "./messages.mjs";

const UNRECORDED = "here, and the ledger does not say that it hit a limit";

test("a failed allocation that an older node recorded as an exception matches a limit here", () => {
  for (const found of [`it needs too much memory ${UNRECORDED}`, `it takes too long ${UNRECORDED}`]) {
    for (const recorded of ["null", "[uninitialized]", "SyntaxError", "SyntaxError: out of memory"]) {
      assert.ok(saysTheSame(recorded, found), recorded);
      assert.ok(saysTheSame(`Failed to apply(): ${recorded}`, `Failed to apply(): ${found}`), recorded);
    }
    assert.ok(!saysTheSame("Error: boom", found));
  }
  assert.ok(!saysTheSame("null", "Error: boom"));
});
