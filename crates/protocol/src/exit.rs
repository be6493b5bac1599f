//! The exit codes on which scripts can rely.

use std::process::ExitCode;

/// Exit codes. The numbers are part of the interface: scripts depend on them.
/// The reason why a command failed.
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
/// Each exit code with its description.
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
