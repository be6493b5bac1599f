// @ts-nocheck
// Messages that members sign for the application, such as questions and ballots on user documents.

import { X509Certificate } from "node:crypto";
import { isDeepStrictEqual } from "node:util";

import { keyId } from "./certificates.mjs";
import { isSignedBy, parseBase64Request } from "./cose.mjs";
import { serviceInfo } from "./lookups.mjs";
import { memberNamed } from "./requests.mjs";
import { binaryOf, textOf } from "./state.mjs";
import { MEMBERS_CERTS } from "./tables.mjs";

// Whether a message, in base64, has this type and exactly this JSON payload, and is signed with the member's current key.
export function isSignedPayload(base64, { member, type, payload }, state) {
  try {
    const request = parseBase64Request(base64);
    const isOfMember = memberNamed(state, request.memberId) === member && request.type === type;
    const isSame = isDeepStrictEqual(JSON.parse(request.payload), payload);
    return isOfMember && isSame && isSignedBy(request, textOf(state.get(MEMBERS_CERTS, binaryOf(member))));
  } catch {
    return false;
  }
}

// The digest of the service's key, by which a message addresses the service. A renewed service certificate keeps it.
export function serviceKeyOf(state) {
  const { publicKey } = new X509Certificate(serviceInfo(state).cert);
  return keyId(publicKey);
}
