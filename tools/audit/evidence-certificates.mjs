// Certificates in attestation evidence (X.509, RFC 5280): paths from a signer to an authority, and the fields that Node.js does
// not show.
//
// Dates are not checked, as in the service: processors sign for years, and policies name the oldest firmware that they accept.

import { check } from "./checks.mjs";

const EXTENSIONS = 0xa3;
const [BOOLEAN, INTEGER, BMP_STRING] = [0x01, 0x02, 0x1e];
const BASIC_CONSTRAINTS = "2.5.29.19";
// Critical extensions that this program or Node.js respects: basic constraints, key usage, extended key usage, alternative names,
// and certificate policies, which matter only where an authority demands some.
const RESPECTED = [BASIC_CONSTRAINTS, "2.5.29.15", "2.5.29.37", "2.5.29.17", "2.5.29.32"];
// Name constraints and policy constraints.
const CONSTRAINTS = ["2.5.29.30", "2.5.29.36"];

// Evidence that this program cannot judge, which says nothing about the evidence. The message names the part that is the reason.
export class NotChecked extends Error {}

// Checks that each certificate was issued by the next one, which is an authority that may do so. Whether the last one is trusted is
// for the caller to decide.
export function checkPath(chain) {
  chain.forEach(checkExtensions);
  chain.slice(1).forEach((issuer, below) => {
    const certificate = chain[below];
    const isSigned = certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
    const isAllowed = issuer.ca && below <= mostAuthoritiesBelow(issuer);
    check(isSigned && isAllowed, `a certificate that ${nameOf(issuer)} has not issued`);
  });
}

function checkExtensions(certificate) {
  for (const [id, { isCritical }] of extensionsOf(certificate)) {
    if (CONSTRAINTS.includes(id)) {
      throw new NotChecked("constraints in certificates");
    }
    check(!isCritical || RESPECTED.includes(id), `a certificate with the unknown critical extension ${id}`);
  }
}

function mostAuthoritiesBelow(issuer) {
  const [constraints] = elements(extensionsOf(issuer).get(BASIC_CONSTRAINTS)?.value ?? Buffer.alloc(0));
  const length = elements(constraints?.content ?? Buffer.alloc(0)).find(({ tag }) => tag === INTEGER);
  return length === undefined ? Infinity : numberOf(length);
}

const nameOf = (certificate) => certificate.subject.replaceAll("\n", ", ");

// The extensions of a certificate by their object identifiers.
export function extensionsOf(certificate) {
  const [list] = elements(fieldsOf(certificate).find(({ tag }) => tag === EXTENSIONS)?.content ?? Buffer.alloc(0));
  const found = new Map();
  for (const { content } of elements(list?.content ?? Buffer.alloc(0))) {
    const [id, ...rest] = elements(content);
    const name = identifierOf(id);
    check(!found.has(name), `a certificate with the extension ${name} twice`);
    found.set(name, { isCritical: rest[0].tag === BOOLEAN && rest[0].content[0] !== 0, value: rest.at(-1).content });
  }
  return found;
}

// The values in the subject of a certificate that have this object identifier.
export function subjectOf(certificate, wanted) {
  const subject = fieldsOf(certificate)[5];
  const attributes = elements(subject.content).flatMap(({ content }) => elements(content));
  const pairs = attributes.map(({ content }) => elements(content));
  return pairs.filter(([id]) => identifierOf(id) === wanted).map(([, value]) => textOf(value));
}

// TBSCertificate of version 3: version, serial number, algorithm, issuer, validity, subject, key, and optional fields.
function fieldsOf(certificate) {
  const [whole] = elements(certificate.raw);
  const [signed] = elements(whole.content);
  return elements(signed.content);
}

// ---- DER (ITU-T X.690) ----

// The elements that follow each other in these bytes.
export function elements(bytes) {
  const found = [];
  for (let at = 0; at < bytes.length; ) {
    const [length, start] = lengthAt(bytes, at + 1);
    check(start + length <= bytes.length, "a certificate with incomplete DER");
    found.push({ tag: bytes[at], content: bytes.subarray(start, start + length) });
    at = start + length;
  }
  return found;
}

// A length, and where the content begins.
function lengthAt(bytes, at) {
  const first = bytes[at];
  if (first < 0x80) {
    return [first, at + 1];
  }
  const size = first & 0x7f;
  check(size >= 1 && size <= 4 && at + 1 + size <= bytes.length, "a certificate with incomplete DER");
  return [bytes.readUIntBE(at + 1, size), at + 1 + size];
}

// A number of at most six bytes that is not negative.
export function numberOf({ tag, content }) {
  const isNumber = tag === INTEGER && content.length >= 1 && content.length <= 6 && content[0] < 0x80;
  check(isNumber, "a certificate with an invalid number");
  return content.readUIntBE(0, content.length);
}

function textOf({ tag, content }) {
  return tag === BMP_STRING ? undefined : content.toString("utf8");
}

// An object identifier with dots. Each number is in base 128, and the first has two.
export function identifierOf({ content }) {
  const numbers = [];
  let number = 0;
  for (const byte of content) {
    number = number * 128 + (byte & 0x7f);
    if (byte < 0x80) {
      numbers.push(number);
      number = 0;
    }
  }
  const [both, ...rest] = numbers;
  const first = Math.min(Math.floor(both / 40), 2);
  return [first, both - 40 * first, ...rest].join(".");
}
