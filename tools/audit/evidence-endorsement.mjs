// The endorsement of the utility VM, in which Azure runs confidential containers: a COSE_Sign1 message (RFC 9052) with the launch
// measurement, the certificates of its issuer (RFC 9360), and the issuer as a did:x509.
//
// Until ContainerPlat 0.2.9, headers have issuer and feed, and the payload is JSON. Since 0.2.10 these are CWT claims (RFC 9597),
// and the payload is the measurement alone (COSE Hash Envelope).

import { X509Certificate, createHash } from "node:crypto";

import { check } from "./checks.mjs";
import { isSignedByKey, parseMessage } from "./cose.mjs";
import { NotChecked, checkPath, elements, extensionsOf, subjectOf } from "./evidence-certificates.mjs";
import { sha256 } from "./ledger.mjs";

// Labels of protected headers, and of CWT claims.
const CRITICAL = 2;
const CONTENT_TYPE = 3;
const CWT_CLAIMS = 15;
const X5CHAIN = 33;
const PREIMAGE_HASH = 258;
const PREIMAGE_CONTENT_TYPE = 259;
const ISSUER = 1;
const SUBJECT = 2;
// The algorithm of launch measurements.
const SHA384 = -43;
const JSON_TYPE = "application/json";

// Verifies an endorsement of a launch measurement in hexadecimal digits. Returns what policies can demand of it.
export function verifyEndorsement(bytes, measurement) {
  const message = parseMessage(bytes);
  const certificates = [message.header.get(X5CHAIN) ?? []].flat();
  if (certificates.length === 0 || message.header.has(CRITICAL)) {
    throw new NotChecked("an endorsement whose headers are not supported");
  }
  const chain = certificates.map((der) => new X509Certificate(der));
  check(chain.length >= 2, "an endorsement with one certificate");
  checkPath(chain);
  check(isSignedByKey(message, chain[0].publicKey), "an endorsement of the utility VM that its issuer has not signed");
  const endorsed = message.header.has(CWT_CLAIMS) ? ofClaims(message) : ofHeaders(message);
  checkIssuer(endorsed.did, chain);
  check(endorsed.measurement === measurement, `an endorsement of the launch measurement ${endorsed.measurement}`);
  return { ...endorsed, statement: sha256(message.signed) };
}

function ofHeaders({ header, payload }) {
  check(header.get(CONTENT_TYPE) === JSON_TYPE, "an endorsement of another content type");
  const claims = JSON.parse(payload.toString("utf8"));
  return {
    did: header.get("iss"),
    feed: header.get("feed"),
    svn: String(claims["x-ms-sevsnpvm-guestsvn"]),
    measurement: claims["x-ms-sevsnpvm-launchmeasurement"].toLowerCase(),
  };
}

function ofClaims({ header, payload }) {
  const isMeasurement =
    [JSON_TYPE, "application/octet-stream"].includes(header.get(PREIMAGE_CONTENT_TYPE)) &&
    (header.get(PREIMAGE_HASH) ?? SHA384) === SHA384;
  check(isMeasurement, "an endorsement of something else than a measurement");
  const claims = header.get(CWT_CLAIMS);
  return {
    did: claims.get(ISSUER),
    feed: claims.get(SUBJECT),
    svn: String(claims.get("svn")),
    measurement: payload.toString("hex"),
  };
}

// ---- did:x509, version 0 of its specification ----

const ATTRIBUTES = {
  CN: "2.5.4.3", L: "2.5.4.7", ST: "2.5.4.8", O: "2.5.4.10", OU: "2.5.4.11", C: "2.5.4.6", STREET: "2.5.4.9",
};
const ALTERNATIVE_NAMES = "2.5.29.17";
// The tags of alternative names.
const NAMES = { email: 0x81, dns: 0x82, uri: 0x86 };

// Checks that one of the authorities above a signer has the fingerprint in the name, and the signer what its policies demand.
export function checkIssuer(did, chain) {
  const [head, ...policies] = String(did).split("::");
  const [, hash, fingerprint] = /^did:x509:0:(sha256|sha384|sha512):([\w-]+)$/.exec(head) ?? [];
  check(hash !== undefined && policies.length > 0, `an issuer with the name ${did}`);
  const [signer, ...authorities] = chain;
  const isNamed = (authority) => createHash(hash).update(authority.raw).digest("base64url") === fingerprint;
  const isHeld = authorities.some(isNamed) && policies.every((policy) => isMet(policy, signer));
  check(isHeld, `certificates that do not belong to the issuer ${did}`);
}

function isMet(policy, signer) {
  const [kind, ...values] = policy.split(":");
  switch (kind) {
    case "eku":
      return values.length > 0 && values.every((usage) => (signer.keyUsage ?? []).includes(usage));
    case "subject":
      return hasSubject(signer, values.map(decodeURIComponent));
    case "san":
      return hasAlternativeName(signer, values.map(decodeURIComponent));
    default:
      throw new NotChecked("an issuer named by a rare property of its certificate");
  }
}

// Keys and values in turn, all of which the subject must have once.
function hasSubject(signer, pairs) {
  const keys = pairs.filter((_, at) => at % 2 === 0);
  const isRight = (key, at) => {
    const found = subjectOf(signer, ATTRIBUTES[key] ?? key);
    return found.length === 1 && found[0] === pairs[2 * at + 1];
  };
  return keys.length > 0 && keys.every(isRight);
}

function hasAlternativeName(signer, [kind, wanted]) {
  const [names] = elements(extensionsOf(signer).get(ALTERNATIVE_NAMES)?.value ?? Buffer.alloc(0));
  const all = elements(names?.content ?? Buffer.alloc(0));
  return all.some(({ tag, content }) => tag === NAMES[kind] && content.toString("utf8") === wanted);
}
