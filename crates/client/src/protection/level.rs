//! Protection levels.

use std::fmt;

use serde::Serialize;

/// How well a node or service is protected from its host, in ascending order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Protection {
    /// No valid evidence shows that the keys are in a TEE, so the host may be able to read and modify everything.
    #[default]
    None,
    /// The keys are in an SEV-SNP guest, but the evidence does not identify the guest's program. The hypervisor cannot
    /// read the keys, but whoever administers the guest may be able to.
    MemoryEncrypted,
    /// The keys are in an SEV-SNP guest that runs a program which the caller trusts.
    ProgramAttested,
}

impl Protection {
    /// Returns the level's name, as shown to people.
    pub fn label(self) -> &'static str {
        match self {
            Self::None => "no protection",
            Self::MemoryEncrypted => "memory encrypted, program not attested",
            Self::ProgramAttested => "program attested",
        }
    }
}

impl fmt::Display for Protection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.label())
    }
}

/// An upper bound on a service's level that does not come from a known node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ProtectionLimit {
    /// The highest level that the service can have.
    #[serde(rename = "protection")]
    pub level: Protection,
    /// The cause, as a clause without final punctuation.
    pub reason: String,
}

impl ProtectionLimit {
    /// Creates a limit.
    pub fn new(level: Protection, reason: impl Into<String>) -> Self {
        Self { level, reason: reason.into() }
    }
}
