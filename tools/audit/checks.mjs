// Validation of untrusted values.

export function check(holds, otherwise) {
  if (!holds) {
    throw new Error(otherwise);
  }
}

export function isObject(value) {
  return value !== null && typeof value === "object" && !Array.isArray(value);
}
