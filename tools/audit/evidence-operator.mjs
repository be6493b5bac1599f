// The evidence of a trusted host: a JWT in which its operator signs the clean room's request key and a nonce.

import { createPublicKey, verify } from "node:crypto";

import { keyId } from "./certificates.mjs";
import { check } from "./checks.mjs";
import { NotChecked } from "./evidence-certificates.mjs";
import { sha256 } from "./ledger.mjs";

export const OPERATOR = "trusted-host-operator";
const AUDIENCE = "urn:cgs:trusted-host";
const HASHES = { ES256: "sha256", ES384: "sha384", ES512: "sha512" };

// The key and the name in a value of the claim OPERATOR; undefined for a malformed value.
export function operatorOf(value) {
  return typeof value === "string" ? /^(?<key>[0-9a-f]{64}) (?<name>.+)$/s.exec(value)?.groups : undefined;
}

export function proveTrustedHost({ evidence, operatorKey }) {
  const [header, payload, signature, ...more] = evidence.split(".");
  const decode = (part) => JSON.parse(Buffer.from(part, "base64url").toString("utf8"));
  const { alg } = decode(header);
  if (!Object.hasOwn(HASHES, alg) || operatorKey.kty !== "EC") {
    throw new NotChecked("a key that is not a single elliptic curve key");
  }
  const key = createPublicKey({ key: operatorKey, format: "jwk" });
  const signed = Buffer.from(`${header}.${payload}`);
  const isSigned = verify(HASHES[alg], signed, { key, dsaEncoding: "ieee-p1363" }, Buffer.from(signature, "base64url"));
  check(isSigned && more.length === 0, "a token that the operator's key has not signed");
  const claims = decode(payload);
  const bound = Buffer.from(claims.eat_nonce, "base64");
  check(claims.aud === AUDIENCE && bound.length === 64, "a token that is not the evidence of a trusted host");
  const id = keyId(key);
  // The digest of the evidence covers the two keys, but not the nonce in the second half.
  return { claims: { [OPERATOR]: id }, statements: [sha256(id), bound.subarray(0, 32)] };
}
