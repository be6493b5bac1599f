//! Audit events and key release records of clean rooms, as paged lists and live streams.

mod event_stream;

use connection::path::{self, Range};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Pages;
use crate::{Result, Service};
pub use event_stream::{Follow, Update};

/// An audit event reported by a clean room.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// Scope that the clean room assigned to the event, or empty if it gave none.
    #[serde(default)]
    pub scope: String,
    /// Event ID chosen by the clean room. Defaults to the contract ID.
    pub id: String,
    /// Ledger sequence number of the event.
    pub seqno: u64,
    /// Timestamp reported by the clean room, as `YYYY-MM-DDTHH:MM:SS.mmmZ`. The timestamp is not verified; only the
    /// order of sequence numbers can be trusted.
    #[serde(rename = "timestampIso")]
    pub time: String,
    /// Event payload.
    #[serde(default)]
    pub data: Value,
}

/// The record of a key release: a secret, token, certificate, signature or consent delivered to a clean room. The
/// record does not contain the released value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Release {
    /// Ledger sequence number of the key release.
    pub seqno: u64,
    /// ID of the recording transaction, which can be used to fetch a receipt.
    pub transaction_id: String,
    /// Kind of item released, such as `secret`, `token`, `certificate`, `signature`, `consent` or `document-consent`.
    pub kind: String,
    /// ID of the released item.
    pub item: String,
    /// Subject of a token or certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Comma-separated subject alternative names of a released certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names: Option<String>,
    /// Issuer of a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// Audience of a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audience: Option<String>,
    /// Hex-encoded digest of the clean room's attestation evidence.
    pub evidence_digest: String,
    /// The attestation policy that the evidence satisfied: `contract`, or a delegate's type and ID.
    pub policy: String,
    /// Hex-encoded SHA-256 hash of the claims in the satisfied policy.
    pub policy_version: String,
}

/// A key release, with the fields that [`Release`] lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ReleaseDetails {
    /// The fields that every key release has.
    #[serde(flatten)]
    pub release: Release,
    /// What the clean room can access at the data owner's own services: any of `wrapped-key`, `kek` and `data`,
    /// separated by spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<String>,
    /// The operator's name, if the clean room ran on a trusted host and so without hardware protection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trusted_host: Option<String>,
}

/// Filter for the audit events of a contract.
#[derive(Debug, Clone, Copy, Default)]
pub struct Events<'a> {
    /// Event ID to match. `None` selects the contract ID.
    pub id: Option<&'a str>,
    /// Event scope to match. `None` matches any scope.
    pub scope: Option<&'a str>,
}

impl Service {
    /// Returns the audit events of a contract, oldest first.
    ///
    /// # Errors
    /// [`ClientError::Name`](crate::ClientError::Name) if the contract ID is invalid.
    pub fn events(&self, contract: &str, which: Events<'_>, range: Range) -> Result<Pages<'_, Event>> {
        let path = events_path(contract, "", which, range.from.or(Some(1)), range.to)?;
        Ok(Pages::new(self, path, "the list of events").with_open_end(range.to.is_none()))
    }

    /// Returns the key releases to a contract's clean rooms, oldest first.
    ///
    /// # Errors
    /// See [`Self::events`].
    pub fn releases(&self, contract: &str, range: Range) -> Result<Pages<'_, Release>> {
        self.release_pages(contract, range)
    }

    /// Like [`Self::releases`], but also reports which of a data owner's services each release gave access to.
    ///
    /// # Errors
    /// See [`Self::events`].
    pub fn release_details(&self, contract: &str, range: Range) -> Result<Pages<'_, ReleaseDetails>> {
        self.release_pages(contract, range)
    }

    fn release_pages<T: serde::de::DeserializeOwned>(&self, contract: &str, range: Range) -> Result<Pages<'_, T>> {
        let path = releases_path(contract, "", range.from, range.to)?;
        Ok(Pages::new(self, path, "the list of key releases").with_open_end(range.to.is_none()))
    }
}

fn events_path(contract: &str, behind: &str, which: Events<'_>, from: Option<u64>, to: Option<u64>) -> Result<String> {
    let query = path::range_query(&[("id", which.id), ("scope", which.scope)], from, to)?;
    Ok(format!("{}/events{behind}{query}", path::contract(contract)?))
}

fn releases_path(contract: &str, behind: &str, from: Option<u64>, to: Option<u64>) -> Result<String> {
    Ok(format!("{}/releases{behind}{}", path::contract(contract)?, path::range_query(&[], from, to)?))
}
