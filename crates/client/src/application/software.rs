//! Software versions that a contract's clean rooms run, and the transparency ledgers that register them.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::path;
use crate::{Result, Service};

/// A publisher-signed software version that became the current version for a contract's clean rooms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SoftwareRelease {
    /// The publisher's did:x509 identifier.
    pub issuer: String,
    /// The product line that the version belongs to.
    pub feed: String,
    /// The security version number.
    pub svn: u64,
    /// Hex-encoded digest of the software.
    pub digest: String,
    /// Space-separated names of the trusted ledgers that registered the version.
    pub ledgers: String,
    /// Unix time, in seconds, at which one of the contract's clean rooms first ran the version.
    #[serde(default)]
    pub since: i64,
    /// Whether a party has withdrawn the version.
    #[serde(default)]
    pub withdrawn: bool,
}

/// Software that a party has withdrawn, identified either by digest or by the publisher's signed claims.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Withdrawal {
    /// Hex-encoded digest of the software.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The publisher's did:x509 identifier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The product line of the withdrawn software.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feed: Option<String>,
    /// The security version number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub svn: Option<u64>,
    /// Whether the withdrawal also covers all lower version numbers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub and_earlier: Option<bool>,
    /// ID of the proposal that withdrew the software.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub proposal_id: String,
}

/// A contract's software versions and withdrawals.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SoftwareStatus {
    /// Software versions that have become current, newest first.
    #[serde(rename = "value")]
    pub releases: Vec<SoftwareRelease>,
    /// Software that parties have withdrawn.
    pub withdrawn: Vec<Withdrawal>,
    /// ID of the proposal that put new software versions on hold, so that they require a vote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_by: Option<String>,
}

/// A transparency ledger whose receipts the service trusts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TrustedLedger {
    /// The issuer name that appears in the ledger's receipts.
    pub name: String,
    /// The ledger's public keys, as JSON Web Keys.
    pub keys: Vec<Map<String, Value>>,
}

impl Service {
    /// Returns the software versions that have become current for a contract's clean rooms, and the software that
    /// parties have withdrawn.
    pub async fn software(&self, contract: &str) -> Result<SoftwareStatus> {
        let path = path::contract(contract)? + "/software";
        self.fetch(&path, "the software versions").await
    }

    /// Returns the transparency ledgers whose receipts the service trusts.
    ///
    /// # Errors
    /// See [`Self::software`].
    pub async fn trusted_ledgers(&self) -> Result<Vec<TrustedLedger>> {
        self.connection().get("/app/ledgers").await?.list("the trusted ledgers")
    }
}
