//! The outcome of a single check in an assessment, and its severity.

use serde::Serialize;

/// Name of the finding that the launch measurement of a node may not cover cgs.
pub const LAUNCH_MEASUREMENT: &str = "launch measurement";

/// Name of the finding about the attestation evidence of a node.
pub const EVIDENCE: &str = "evidence";

/// Name of the finding about private keys in public records.
pub const PRIVATE_KEYS: &str = "private keys";

/// Name of the finding that counts recovery drills.
pub const RECOVERY_DRILLS: &str = "rehearsed";

/// Name of the finding that the service certificate expires soon or has expired.
pub const SERVICE_CERTIFICATE: &str = "service certificate";

/// Name of the finding about the audiences that user tokens must have.
pub const TOKEN_AUDIENCE: &str = "token audience";

// Ends of the subjects of texts, for `Finding::subject`.
pub(super) const RENEWABLE: &str = "; the members can vote to renew it";

pub(super) const FOR_ANY_AUDIENCE: &str = " are accepted for any audience";

/// Severity of a finding, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// As expected.
    Good,
    /// Information.
    Note,
    /// Needs attention.
    Warning,
    /// Not proven by attestation evidence.
    NotVerifiable,
    /// Not as expected.
    Failure,
}

/// Result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Severity.
    pub level: Level,
    /// Name of the check.
    pub what: &'static str,
    /// Result.
    pub text: String,
}

impl Finding {
    pub(super) fn new(level: Level, what: &'static str, text: impl Into<String>) -> Self {
        Self {
            level,
            what,
            text: text.into(),
        }
    }

    /// Returns what the text names, without the advice: when a certificate ends, whose tokens are accepted, or where private keys are.
    #[must_use]
    pub fn subject(&self) -> &str {
        let subject = match self.what {
            PRIVATE_KEYS => self.text.split_once(": ").map(|(_, places)| places),
            TOKEN_AUDIENCE => self.text.split_once(FOR_ANY_AUDIENCE).map(|(tokens, _)| tokens),
            _ => self.text.strip_suffix(RENEWABLE),
        };
        subject.unwrap_or(&self.text)
    }

    pub(super) fn equal(what: &'static str, expected: &str, got: &str) -> Self {
        if expected.eq_ignore_ascii_case(got) {
            Self::new(Level::Good, what, format!("{got}, as expected"))
        } else {
            Self::new(Level::Failure, what, format!("found {got}, but expected {expected}"))
        }
    }
}
