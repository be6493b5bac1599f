import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { test } from "node:test";

import { versionOfPolicy } from "./evidence.mjs";
import { OPERATOR, proveTrustedHost } from "./evidence-operator.mjs";
import { faultOf } from "./trusted-hosts.mjs";

test("a record names an operator exactly if its policy is for trusted hosts", () => {
  const listed = [[OPERATOR, [`${"ab".repeat(32)} Elm University`]]];
  const genuine = { kind: "secret", policy: "contract", policyVersion: versionOfPolicy(listed), trustedHost: "Elm University" };
  const expected = (change) => faultOf({ ...genuine, ...change }, listed)?.expected;
  assert.equal(expected({}), undefined);
  assert.equal(expected({ policyVersion: "00", trustedHost: undefined }), undefined);
  assert.equal(expected({ policyVersion: "00" }), "no operator under this policy");
  assert.equal(expected({ trustedHost: undefined }), "an operator that the policy lists");
  assert.equal(expected({ trustedHost: "Elm" }), "an operator that the policy lists");
  assert.equal(expected({ policy: "secrets/a" }), "the voted policy");
  assert.equal(expected({ kind: "certificate" }), "an attested clean room");
});

test("evidence must be signed by the operator's key for this purpose", () => {
  const [operator, other] = [0, 1].map(() => generateKeyPairSync("ec", { namedCurve: "P-256" }));
  const prove = (signer, aud) => {
    const parts = [{ alg: "ES256" }, { aud, iat: 1, eat_nonce: Buffer.alloc(64, 7).toString("base64") }];
    const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    const signature = sign("sha256", Buffer.from(signed), { key: signer.privateKey, dsaEncoding: "ieee-p1363" });
    const operatorKey = operator.publicKey.export({ format: "jwk" });
    return proveTrustedHost({ evidence: `${signed}.${signature.toString("base64url")}`, operatorKey });
  };
  assert.deepEqual(prove(operator, "urn:cgs:trusted-host").statements[1], Buffer.alloc(32, 7));
  assert.throws(() => prove(other, "urn:cgs:trusted-host"), /has not signed/);
  assert.throws(() => prove(operator, "other"), /not the evidence/);
});
