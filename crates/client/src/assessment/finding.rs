//! The outcome of a single check in an assessment, and its severity.

use protocol::custody::Risk;
use serde::Serialize;

use crate::Hint;

/// Name of the finding which warns that a node's launch measurement may not cover cgs.
pub const LAUNCH_MEASUREMENT: &str = "launch measurement";

/// Name of the finding that the service's program is attested.
pub const PROGRAM_ATTESTED: &str = "program attested";

/// Name of the finding that the service's memory is encrypted, but that its program is not attested.
pub const PROGRAM_NOT_ATTESTED: &str = "program not attested";

/// Name of the finding that a service has no protection, although the connected node claims to run in a TEE.
pub const NO_PROTECTION: &str = "no protection";

/// Name of the findings about a node image's manifest.
pub const IMAGE: &str = "image";

/// Name of the finding that compares a node's reported build with the manifest of its image.
pub const IMAGE_BUILD: &str = "image: build";

/// Name of the finding about the ACPI tables, which a launch measurement does not cover.
pub const ACPI: &str = "ACPI";

/// Name of the findings about what a verification cannot rule out.
pub const LIMITS: &str = "limits";

/// Name of the finding that only an audit can verify the removed nodes of this copy of the ledger.
pub const REMOVED_NODES: &str = "earlier nodes";

/// Name of the finding about the attestation evidence of a node.
pub const EVIDENCE: &str = "evidence";

/// Name of the finding about private keys in public records.
pub const PRIVATE_KEYS: &str = "private keys";

/// Name of the finding that counts recovery drills.
pub const RECOVERY_DRILLS: &str = "rehearsed";
/// The subject of the finding about how the service restarts.
pub const RESUME: &str = "resume";

/// Name of the finding that the service certificate expires soon or has expired.
pub const SERVICE_CERTIFICATE: &str = "service certificate";

/// Name of the finding about the audiences that user tokens must have.
pub const TOKEN_AUDIENCE: &str = "token audience";

/// Name of the findings that a service keeps no complete custody chain, or that its custody could not be checked.
pub const CUSTODY: &str = "custody";

/// Name of the finding about the groups that can decrypt a new deposit.
pub const QUORUMS: &str = "who can decrypt";

/// Name of the findings about the groups that can decrypt the caller's existing deposits.
pub const DEPOSITS: &str = "your deposits";

/// Name of the findings that stop deposits until they are accepted.
pub const RISK: &str = "risk";

/// Name of the finding that compares the caller's registered recovery key with its own.
pub const RECOVERY_KEY: &str = "recovery key";

/// Name of the finding that lists the constitutions that are no longer in force.
pub const EARLIER_CONSTITUTIONS: &str = "earlier rules";

/// Name of the finding that the service key may have reached another program.
pub const SERVICE_KEY: &str = "service key";

/// Name of the finding that compares the service key with the invitation. Every comparison with an invitation has it.
pub(super) const INVITED_SERVICE: &str = "invitation: service";

// Fixed parts of the findings' messages, which `Finding::subject` uses to separate the facts at the start of a message
// from the rest.
pub(super) const RENEWABLE: &str = "; the members can vote to renew it";

pub(super) const FOR_ANY_AUDIENCE: &str = " are accepted for any audience";

pub(super) fn risk_suffix(risk: Risk) -> String {
    format!(" ({risk})")
}

/// Severity of a finding, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// The check found what was expected.
    Good,
    /// The finding is informational.
    Note,
    /// The finding needs attention.
    Warning,
    /// The property is not proven by attestation evidence.
    NotVerifiable,
    /// The finding contradicts the expectations.
    Failure,
}

/// The result of one check in an assessment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Severity of the finding.
    pub level: Level,
    /// Name of the check.
    pub what: &'static str,
    /// Human-readable description of what the check found.
    pub text: String,
    /// The hints that `text` states.
    #[serde(skip)]
    pub hints: Vec<Hint>,
}

impl Finding {
    /// Creates a finding without a hint.
    pub fn new(level: Level, what: &'static str, text: impl Into<String>) -> Self {
        Self { level, what, text: text.into(), hints: Vec::new() }
    }

    /// Appends hints to the text, as further sentences.
    pub(super) fn then(mut self, hints: impl IntoIterator<Item = Hint>) -> Self {
        for hint in hints {
            self.text += &format!(". {hint}");
            self.hints.push(hint);
        }
        self
    }

    /// Returns the factual part of the message without the advice: when a certificate expires, which issuers' tokens
    /// are accepted, where private keys were found, or a risk without the name that `--accept` takes.
    pub fn subject(&self) -> &str {
        let subject = match self.what {
            PRIVATE_KEYS => self.text.split_once(": ").map(|(_, places)| places),
            TOKEN_AUDIENCE => self.text.split_once(FOR_ANY_AUDIENCE).map(|(tokens, _)| tokens),
            RISK | CUSTODY | RECOVERY_KEY => {
                Risk::ALL.into_iter().find_map(|risk| self.text.strip_suffix(&risk_suffix(risk)))
            }
            _ => self.text.strip_suffix(RENEWABLE),
        };
        subject.unwrap_or(&self.text)
    }

    pub(super) fn from_comparison(what: &'static str, expected: &str, got: &str) -> Self {
        if expected.eq_ignore_ascii_case(got) {
            Self::new(Level::Good, what, format!("{got}, as expected"))
        } else {
            Self::new(Level::Failure, what, format!("found {got}, but expected {expected}"))
        }
    }
}
