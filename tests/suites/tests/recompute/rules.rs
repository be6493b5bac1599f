//! Variants of the default constitution, each of which wraps one of its exported functions.

/// Replaces the exported function `of` with the code in `text`. The original function is renamed to `original`.
struct Change {
    of: &'static str,
    text: &'static str,
}

const CHANGES: [Change; 5] = [
    // Accepts a proposal with a majority of the active members, ignoring special roles.
    Change {
        of: "resolve",
        text: r#"
export function resolve(proposal, proposerId, votes) {
  let active = 0;
  ccf.kv["public:ccf.gov.members.info"].forEach((value) => {
    active += ccf.bufToJsonCompatible(value).status === "Active" ? 1 : 0;
  });
  const yes = votes.filter(({ vote }) => vote).length;
  return yes * 2 > active ? "Accepted" : votes.length === active ? "Rejected" : "Open";
}"#,
    },
    // Resolves proposals based on the time and on random numbers.
    Change {
        of: "resolve",
        text: r#"
export function resolve(proposal, proposerId, votes, proposalId) {
  if (votes.length < 2) return "Open";
  if (Math.random() < 0.5) return Date.now() % 4000 === 0 ? "Rejected" : "Accepted";
  return original(proposal, proposerId, votes, proposalId);
}"#,
    },
    // Makes some proposals fail after writing, and others never terminate.
    Change {
        of: "apply",
        text: r#"
export function apply(proposal, proposalId) {
  original(proposal, proposalId);
  ccf.kv["public:ccf.gov.trace"].set(ccf.strToBuf(proposalId), ccf.strToBuf(new Date().toISOString()));
  if (Math.random() < 0.3) throw new Error(`no luck with ${proposalId}`);
  if (Date.now() % 7000 === 0) proposal.nothing.there;
  if (Date.now() % 11000 === 0) for (;;) {}
}"#,
    },
    // Writes everything that scripts can observe to a new table for each proposal.
    Change {
        of: "apply",
        text: r#"
export function apply(proposal, proposalId) {
  const seen = ccf.kv["public:ccf.gov.seen"];
  seen.forEach((_, key) => seen.delete(key));
  for (const name of ["members.info", "proposals_info", "constitution"]) {
    const table = ccf.kv[`public:ccf.gov.${name}`];
    let count = 0;
    table.forEach((value, key, map) => {
      const version = map.getVersionOfPreviousWrite(key);
      const digest = [...new Uint8Array(ccf.crypto.digest("SHA-256", value))].slice(0, 4);
      seen.set(ccf.strToBuf(`${name}.${count++}`), ccf.jsonCompatibleToBuf({ version, digest, chance: Math.random() }));
    });
  }
  ccf.kv["public:seen"].set(new Uint8Array([0, 255, 128]).buffer, ccf.strToBuf(`${seen.size} ${proposalId}`));
  ccf.kv["public:seen"].delete(new ArrayBuffer(3));
  original(proposal, proposalId);
}"#,
    },
    // Occasionally rejects a valid proposal, based on the time and on random numbers.
    Change {
        of: "validate",
        text: r#"
export function validate(input) {
  const verdict = original(input);
  return Math.random() < 0.1 && Date.now() % 2000 === 0 ? { valid: false, description: "not now" } : verdict;
}"#,
    },
];

pub const COUNT: usize = CHANGES.len();

/// Returns the variant of the default constitution `shipped` that `number` selects.
pub fn variant(shipped: &str, number: usize) -> String {
    let Change { of, text } = &CHANGES[number % COUNT];
    let renamed = shipped.replace(&format!("export function {of}("), "function original(");
    assert!(renamed != shipped, "the shipped constitution has no function {of}");
    format!("{renamed}{text}\n")
}
