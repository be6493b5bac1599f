// From format level 7, the service keeps each renewal that the replaced certificate's key has signed.

import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { test } from "node:test";

import { idOf } from "./certificates.mjs";
import { checkKeyChange } from "./key-changes.mjs";
import { FIRST, SECOND, differencesOf, entryOf, serviceAt, signApproval } from "./service-keys.fixture.mjs";
import { ONLY } from "./state.mjs";
import { MEMBERS_CERTS, MEMBER_CERTIFICATES, MEMBER_KEYS, RENEWALS, SERVICE_INFO } from "./tables.mjs";

const SPARE = generateKeyPairSync("ed25519");

/**
 * @param {{ level?: number, signedBy?: string, isRecorded?: boolean, replaced?: string, changes?: object }} options
 * @returns {string} The differences in a renewal of ada's certificate.
 */
function renew({ level = 7, signedBy = "certificate", isRecorded = true, replaced, changes }) {
  const spareKey = SPARE.publicKey.export({ type: "spki", format: "pem" });
  // A service that is not yet open starts no epoch.
  const opening = [SERVICE_INFO, ONLY, { cert: FIRST.cert, status: "Opening" }];
  const state = serviceAt(level, [opening, [MEMBER_KEYS, "ada", { change: 1, spareKey }]]);
  const statement = { memberId: "ada", change: 2, service: FIRST.id, certificate: SECOND.cert };
  const inner = Buffer.from(signApproval("ada", statement, { type: "certificate", key: SECOND.privateKey }), "base64");
  const request = signApproval("ada", inner, { type: "certificate", key: signedBy === "spare" ? SPARE.privateKey : undefined });
  const certificate = idOf(SECOND.cert);
  const renewal = [RENEWALS, `ada.${replaced ?? idOf(state.get(MEMBERS_CERTS, "ada"))}`, { certificate, request, ...changes }];
  const rows = [
    [MEMBER_KEYS, "ada", { certificate, change: 2, request, signedBy, spareKey }], [MEMBERS_CERTS, "ada", SECOND.cert],
    [MEMBER_CERTIFICATES, "ada", '"ada"'], [MEMBER_CERTIFICATES, certificate, '"ada"'], ...(isRecorded ? [renewal] : []),
  ];
  return differencesOf((entry, _, report) => checkKeyChange({ entry, state, report }), entryOf(rows), state);
}

test("a renewal is recorded under the certificate that signed it", () => {
  assert.equal(renew({}), "");
  for (const forged of [{ isRecorded: false }, { replaced: "ab" }, { changes: { certificate: "ab" } }, { changes: { request: "" } }]) {
    assert.match(renew(forged), /cgs.renewals/);
  }
});

test("no renewal is recorded for a spare key, or below level 7", () => {
  for (const options of [{ signedBy: "spare" }, { level: 6 }]) {
    assert.equal(renew({ ...options, isRecorded: false }), "");
    assert.match(renew(options), /cgs.renewals/);
  }
});
