//! Records of clean rooms, audit events and releases, as lists and as live streams.

mod event_stream;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    Pages,
    path::{self, Range},
};
use crate::{Result, Service};
pub use event_stream::{Follow, Update};

/// An audit event that a clean room has reported.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// Scope; empty if none was given.
    #[serde(default)]
    pub scope: String,
    /// Id that the clean room has given; by default the id of the contract.
    pub id: String,
    /// Seqno in the ledger.
    pub seqno: u64,
    /// Time that the clean room has given, `YYYY-MM-DDTHH:MM:SS.mmmZ`. It is not verified; only the order of the
    /// seqnos is.
    #[serde(rename = "timestampIso")]
    pub time: String,
    /// Content of the event.
    #[serde(default)]
    pub data: Value,
}

/// Record of a release: a secret, token, certificate, signature or consent that a clean room has received. It does not
/// contain the released value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Release {
    /// Seqno in the ledger.
    pub seqno: u64,
    /// Transaction id, for which a receipt exists.
    pub transaction_id: String,
    /// `secret`, `token`, `certificate`, `signature`, `consent`, `document-consent`, …
    pub kind: String,
    /// Id of the released item.
    pub item: String,
    /// Subject of a token or certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Subject alternative names of a certificate, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names: Option<String>,
    /// Issuer of a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// Audience of a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audience: Option<String>,
    /// Digest that identifies the attestation evidence of the clean room, hex.
    pub evidence_digest: String,
    /// The policy that the evidence met: `contract`, or type and id of a delegate.
    pub policy: String,
    /// SHA-256 of the claims of this policy, hex.
    pub policy_version: String,
}

/// Filter for the audit events of a contract.
#[derive(Debug, Clone, Copy, Default)]
pub struct Events<'a> {
    /// Id of the events; `None` for the id of the contract.
    pub id: Option<&'a str>,
    /// Scope of the events; `None` for any.
    pub scope: Option<&'a str>,
}

impl Service {
    /// Returns the audit events of a contract, oldest first.
    ///
    /// # Errors
    /// [`ClientError::Name`] for an invalid contract id.
    pub fn events(&self, contract: &str, which: Events<'_>, range: Range) -> Result<Pages<'_, Event>> {
        let path = events_path(contract, "", which, range.from.or(Some(1)), range.to)?;
        Ok(Pages::new(self, path, "the list of events").without_end_if(range.to.is_none()))
    }

    /// Returns the releases to clean rooms of a contract, oldest first.
    ///
    /// # Errors
    /// As [`Self::events`].
    pub fn releases(&self, contract: &str, range: Range) -> Result<Pages<'_, Release>> {
        let path = releases_path(contract, "", range.from, range.to)?;
        Ok(Pages::new(self, path, "the list of key releases").without_end_if(range.to.is_none()))
    }
}

fn events_path(contract: &str, behind: &str, which: Events<'_>, from: Option<u64>, to: Option<u64>) -> Result<String> {
    let query = path::range_query(&[("id", which.id), ("scope", which.scope)], from, to)?;
    Ok(format!("{}/events{behind}{query}", path::contract(contract)?))
}

fn releases_path(contract: &str, behind: &str, from: Option<u64>, to: Option<u64>) -> Result<String> {
    Ok(format!(
        "{}/releases{behind}{}",
        path::contract(contract)?,
        path::range_query(&[], from, to)?
    ))
}
