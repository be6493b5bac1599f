//! Exit codes and their descriptions in the help.

use std::{fmt::Write as _, process::ExitCode};

/// Exit codes. The numbers are part of the interface: scripts depend on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "`MEANINGS` describes the variants")]
pub enum Exit {
    Failed = 1,
    Arguments = 2,
    Unreachable = 3,
    Refused = 4,
    Conflict = 5,
    NotYet = 6,
    ServiceChanged = 10,
    Forked = 11,
    NotVerifiable = 12,
    NotAsExpected = 13,
    ProofFailed = 14,
    Contradicted = 15,
    Interrupted = 130,
}

/// All exit codes and their meanings. The argument parser also exits with code 2.
pub const MEANINGS: [(u8, &str); 14] = [
    (0, "success; all checks passed"),
    (Exit::Failed as u8, "general error; see the message"),
    (Exit::Arguments as u8, "invalid or ambiguous arguments"),
    (Exit::Unreachable as u8, "the service is unreachable or did not respond"),
    (Exit::Refused as u8, "the service refused the request; the message includes the error code"),
    (Exit::Conflict as u8, "conflict: the item changed after you read it; read it again"),
    (Exit::NotYet as u8, "the service is not ready yet; try again later"),
    (Exit::ServiceChanged as u8, "the service does not match the pinned service certificate"),
    (Exit::Forked as u8, "rolled back or forked: the history conflicts with a receipt or an older ledger copy"),
    (Exit::NotVerifiable as u8, "the service is not verifiable: no attestation evidence shows which software it runs"),
    (
        Exit::NotAsExpected as u8,
        "not as expected: a mismatch with the invitation, --expect-build, a policy or the state that you \
         verified, or the service being recovered is still running",
    ),
    (Exit::ProofFailed as u8, "a receipt, a ledger or attestation evidence failed verification"),
    (Exit::Contradicted as u8, "the audit found inconsistencies in the ledger; see the report"),
    (Exit::Interrupted as u8, "interrupted"),
];

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// Returns the final section of the long help: `before`, followed by the list of exit codes.
pub fn help(before: &str) -> String {
    let mut text = format!("{before}\nExit codes:\n");
    for (code, meaning) in MEANINGS {
        let _ = writeln!(text, "  {code:>3}  {}", wrap_meaning(meaning));
    }
    text
}

/// Wraps an exit code's description that is too long for one line of help, and indents the continuation.
fn wrap_meaning(meaning: &str) -> String {
    const WIDTH: usize = 92;
    let space = meaning.get(..=WIDTH).and_then(|first| first.rfind(' '));
    match space.map(|at| meaning.split_at(at)) {
        Some((first, rest)) => format!("{first}\n      {rest}"),
        None => meaning.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_distinct_and_in_order() {
        assert!(MEANINGS.windows(2).all(|pair| pair[0].0 < pair[1].0));
        assert!(help("").contains(" 11  rolled back or forked"));
    }

    #[test]
    fn the_help_wraps_long_meanings() {
        assert!(help("").lines().all(|line| line.chars().count() <= 100), "{}", help(""));
    }
}
