//! Keys that the service holds, and that a group which is no longer a recovery quorum could read.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Maximum number of [names](StaleKey::names) in one report.
pub const MAX_NAMES: usize = 16;

/// The name of the CA bundle with which members vote for a new pod CA. The service switches to the CA that it has
/// prepared once this bundle contains that CA's certificate.
pub const POD_AUTHORITY_BUNDLE: &str = "cgs-pod-authority";

/// The stale keys of one kind, for one contract or for the whole service, that are still used or trusted.
///
/// A strict service stops using stale token, signing and event keys with the rekey itself, so it never reports them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct StaleKey {
    pub kind: StaleKeyKind,
    /// The contract that uses the keys, which it may have inherited. Absent if all contracts share them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract: Option<String>,
    /// The contracts that `contract` has replaced, and the drafts that would inherit the keys from it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub related: Vec<String>,
    /// The key IDs or secret IDs, if the keys have any. At most 16 are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// The sequence number of the transaction that first stored the oldest of the keys, or 0 if that is unknown.
    pub seqno: u64,
}

/// The purpose of a stale key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum StaleKeyKind {
    /// A published key for ID tokens, which owners' key stores and storage trust.
    TokenKey,
    /// The key that signs payloads for clean rooms.
    SigningKey,
    /// The key that encrypts a contract's events.
    EventKey,
    /// The key of a contract's certificate authority, or of a previous authority that is still trusted.
    ContractCa,
    /// The key of the certificate authority that pods trust.
    PodCa,
    /// A secret that a clean room stored.
    CleanRoomSecret,
    /// A kind that a later cgs version has introduced.
    #[serde(other)]
    Unknown,
}

impl StaleKey {
    /// Creates a report without names.
    pub fn new(kind: StaleKeyKind, contract: Option<&str>, seqno: u64) -> Self {
        Self { kind, contract: contract.map(str::to_owned), related: Vec::new(), names: Vec::new(), seqno }
    }

    /// Returns whether the clean rooms that receive the deposits of `contract` can depend on the keys.
    pub fn is_relevant_to(&self, contract: &str) -> bool {
        self.contract.as_deref().is_none_or(|own| own == contract) || self.related.iter().any(|other| other == contract)
    }
}

/// Formats a noun phrase, such as "the event key of contract study".
impl fmt::Display for StaleKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self.kind {
            StaleKeyKind::TokenKey => "the token key",
            StaleKeyKind::SigningKey => "the signing key",
            StaleKeyKind::EventKey => "the event key",
            StaleKeyKind::ContractCa => "the CA key",
            StaleKeyKind::PodCa => "the pod CA key",
            StaleKeyKind::CleanRoomSecret => "a secret stored by a clean room",
            StaleKeyKind::Unknown => "a key of an unknown kind",
        })?;
        match &self.contract {
            Some(contract) => write!(formatter, " of contract {contract}"),
            None => Ok(()),
        }
    }
}
