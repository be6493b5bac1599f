// @ts-nocheck
// Equivalent error texts.
//
// Texts of scripts and host functions must be equal. Texts of the engine differ between V8 (here) and QuickJS (in the
// service): only these pairs are equivalent. Traces are not compared.

const SAME = [
  [/^TypeError: Cannot read properties of (\w+) \(reading '(.*)'\)$/, "TypeError: cannot read property '$2' of $1"],
  [/^TypeError: Cannot set properties of (\w+) \(setting '(.*)'\)$/, "TypeError: cannot set property '$2' of $1"],
  [/^TypeError: .* is not a function$/s, "TypeError: not a function"],
  [/^TypeError: .* is not a constructor$/s, "TypeError: not a constructor"],
  [/^TypeError: (undefined|null) is not iterable.*$/s, "TypeError: cannot read property 'Symbol.iterator' of $1"],
  [/^TypeError: .* is not iterable.*$/s, "TypeError: value is not iterable"],
  [/^TypeError: Assignment to constant variable\.$/, /^TypeError: '.*' is read-only$/],
  [/^TypeError: Cannot assign to read only property '(.*)' of object .*$/s, "TypeError: '$1' is read-only"],
  [/^TypeError: Cannot add property .*, object is not extensible$/s, "TypeError: object is not extensible"],
  [/^TypeError: Cannot destructure .*$/s, "TypeError: Cannot convert undefined or null to object"],
  [/^TypeError: Do not know how to serialize a BigInt$/, "TypeError: BigInt are forbidden in JSON.stringify"],
  [/^TypeError: Converting circular structure to JSON.*$/s, "TypeError: circular reference"],
  [/^TypeError: Cannot mix BigInt and other types.*$/, "TypeError: cannot convert BigInt to number"],
  [/^ReferenceError: Cannot access '(.*)' before initialization$/, "ReferenceError: $1 is not initialized"],
  [/^RangeError: Invalid array length$/, "RangeError: invalid array length"],
  [/^RangeError: Invalid time value$/, "RangeError: Date value is NaN"],
  [/^RangeError: Maximum call stack size exceeded$/, "InternalError: stack overflow"],
  [/^SyntaxError: .*$/s, /^SyntaxError: .*$/s],
];

// After these words the service quotes messages of its libraries, which this program does not have.
const OWN_WORDS = new RegExp(
  [
    " does not hold what it must: ",
    "^TypeError: \\w+ returned an unusable value: ",
    "^TypeError: the JWK set is not usable: ",
    " cannot be set: ",
    "Failed to make a certificate: ",
    "Failed to convert (?:pem to jwk|jwk to pem): ",
    "Failed to verify signature: ",
    "encryption key of member m\\[[0-9a-f]*\\]: ",
  ].join("|"),
);

// How the service records that a limit of time or memory ended a script.
const LIMITS = [
  /^Operation took too long to complete\.$/,
  /^InternalError: out of memory$/,
  /^the script ended its interpreter: /,
];

// How nodes before 0.4 recorded most failed allocations (D199).
const FAILED_ALLOCATION = /^(null|\[uninitialized\]|(Syntax|Internal)Error(: out of memory( in regexp execution)?)?)$/;

const APPLY_FAILED = "Failed to apply(): ";

// Whether a recorded error text is equivalent to the one found here.
export function saysTheSame(recorded, found) {
  if (recorded === found) {
    return true;
  }
  if (typeof recorded !== "string" || typeof found !== "string") {
    return false;
  }
  if (recorded.startsWith(APPLY_FAILED) && found.startsWith(APPLY_FAILED)) {
    return saysTheSame(recorded.slice(APPLY_FAILED.length), found.slice(APPLY_FAILED.length));
  }
  const own = OWN_WORDS.exec(found);
  if (own !== null && recorded.startsWith(found.slice(0, own.index + own[0].length))) {
    return true;
  }
  return SAME.some(([here, there]) => {
    if (!here.test(found)) {
      return false;
    }
    return typeof there === "string" ? found.replace(here, there) === recorded : there.test(recorded);
  });
}

// Whether a recorded reason is a limit.
export function isLimit(reason) {
  return LIMITS.some((limit) => limit.test(bare(reason)));
}

// The exception in a recorded reason, if it can stand for a failed allocation.
export function failedAllocationIn(reason) {
  return FAILED_ALLOCATION.exec(bare(reason))?.[0];
}

function bare(reason) {
  const text = String(reason);
  return text.startsWith(APPLY_FAILED) ? text.slice(APPLY_FAILED.length) : text;
}
