//! Signed software versions and their withdrawals.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// A publisher-signed software version that became the current version for a contract's clean rooms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "SignedRelease"))]
pub struct SoftwareRelease {
    /// The publisher, as a did:x509 identifier.
    pub issuer: String,
    /// The product line that the version belongs to.
    pub feed: String,
    /// The security version number.
    pub svn: u64,
    /// Hex-encoded digest of the software.
    pub digest: String,
    /// A space-separated list of the trusted ledgers that registered this version.
    pub ledgers: String,
    /// Unix time, in seconds, at which one of the contract's clean rooms first ran the version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<i64>,
    /// Whether a party has withdrawn this version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub withdrawn: bool,
}

impl SoftwareRelease {
    /// Returns whether both versions have the same publisher and product line.
    pub fn is_same_product_line(&self, other: &Self) -> bool {
        (&self.issuer, &self.feed) == (&other.issuer, &other.feed)
    }

    /// Returns whether both are the same build of the same version.
    pub fn is_same_version(&self, other: &Self) -> bool {
        self.is_same_product_line(other) && (self.svn, &self.digest) == (other.svn, &other.digest)
    }
}

/// Software that a party has withdrawn, identified either by digest or by the publisher's signed claims.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Withdrawal {
    /// Hex-encoded digest of the software.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The publisher, as a did:x509 identifier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The product line of the withdrawn software.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub feed: Option<String>,
    /// The security version number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub svn: Option<u64>,
    /// Whether the withdrawal also covers all lower version numbers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub and_earlier: Option<bool>,
    /// ID of the proposal that withdrew the software.
    pub proposal_id: String,
    /// The member who withdrew the software.
    #[serde(skip_serializing)]
    #[cfg_attr(feature = "schema", schemars(skip))]
    pub proposer: Option<String>,
}

/// A contract's software versions and withdrawals.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SoftwareStatus {
    /// Software versions that have become current, newest first.
    #[serde(rename = "value")]
    pub releases: Vec<SoftwareRelease>,
    /// Software that parties have withdrawn.
    pub withdrawn: Vec<Withdrawal>,
    /// ID of the proposal that put new software versions on hold, so that they require a vote.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_by: Option<String>,
}

/// A transparency ledger whose receipts the service trusts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TrustedLedger {
    /// The issuer name that appears in the ledger's receipts.
    pub name: String,
    /// The ledger's public keys, as JSON Web Keys.
    pub keys: Vec<Map<String, Value>>,
}
