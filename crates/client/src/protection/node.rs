//! Determines the protection level of one node from its evidence.

use attestation::Proven;
use connection::node_attestation;
use protocol::JsonFields;
use serde::Serialize;
use serde_json::Value;
use text_diff::one_line;

use super::{
    level::Protection,
    programs::{TrustedImage, TrustedPrograms, is_microsoft_uvm},
};
use crate::{NodeRecord, Quote};

/// Host data of well-known container policies that allow any program, from Azure and CCF samples.
pub const ALLOW_ALL_HOST_DATA: [&str; 5] = [
    "4f4448c67f3c8dfc8de8a5e37125d807dadcc41f06cf23f615dbd52eec777d10",
    "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20",
    "7ec5120f0f497e22b18e59ed702ed82e2732562245c9a944f54cd41db4f491af",
    "ab6ccfea6e8c9c6233b1a4631cfd6440ecf910694b34d7e92e0236738758831e",
    "cadd74f71ebb8fbf9782baab649612520f3c416bc5ce9ac768808ddc8d9b031c",
];

/// The protection of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct NodeProtection {
    /// Hex-encoded SHA-256 hash of the node's public key.
    pub node_id: String,
    /// The node's level.
    #[serde(rename = "protection")]
    pub level: Protection,
    /// Why the node has this level, as a clause without final punctuation.
    pub reason: String,
    /// The trusted image that the node booted, if any.
    #[serde(skip)]
    pub image: Option<TrustedImage>,
}

impl NodeProtection {
    /// Verifies the evidence of the node whose key has the ID `node_id`, and determines the node's level.
    #[must_use]
    pub fn evaluate(node_id: &str, quote: &Quote, trusted: &TrustedPrograms) -> Self {
        if quote.is_virtual() {
            return Self::unprotected(node_id, "it runs on a machine without a TEE");
        }
        // Verification also rejects a guest that the host can debug or migrate.
        match node_attestation::verify_report(quote) {
            Ok(proven) => Self::from_verified(node_id, &proven, trusted),
            Err(why) => Self::unprotected(node_id, format!("its evidence is invalid: {}", one_line(&why))),
        }
    }

    /// Like [`Self::evaluate`], for the evidence in a node's governance record.
    pub fn from_record(node: &NodeRecord, trusted: &TrustedPrograms) -> Self {
        Self::from_quote_info(&node.id, &node.quote_info, trusted)
    }

    /// Like [`Self::evaluate`], for a node record's `quote_info` from the ledger or `quoteInfo` from the API.
    pub fn from_quote_info(node_id: &str, info: &Value, trusted: &TrustedPrograms) -> Self {
        let text = |name: &str| info.text(name).map(str::to_owned);
        let endorsement = text("uvm_endorsements").or_else(|| text("uvmEndorsements"));
        let quote = Quote {
            format: text("format").unwrap_or_default(),
            measurement: None,
            node_id: node_id.to_owned(),
            raw: text("quote").unwrap_or_default(),
            endorsements: text("endorsements").unwrap_or_default(),
            uvm_endorsements: endorsement.filter(|endorsement| !endorsement.is_empty()),
        };
        Self::evaluate(node_id, &quote, trusted)
    }

    /// Returns a node without protection.
    pub fn unprotected(node_id: &str, reason: impl Into<String>) -> Self {
        Self::new(node_id, Protection::None, reason)
    }

    fn new(node_id: &str, level: Protection, reason: impl Into<String>) -> Self {
        Self { node_id: node_id.to_owned(), level, reason: reason.into(), image: None }
    }

    pub(super) fn from_verified(node_id: &str, proven: &Proven, trusted: &TrustedPrograms) -> Self {
        // A node that generates its key binds the digest of the key's DER encoding, which is its ID. The recorded
        // samples, whose private keys are published, bind the digest of a PEM file. Connections accept both.
        let report = proven.snp.as_ref().map(|snp| &snp.report);
        let report =
            report.filter(|report| report.report_data().get(..32).is_some_and(|id| hex::encode(id) == node_id));
        let Some(report) = report else {
            let reason = "its evidence does not bind the node ID, so the evidence was recorded earlier or belongs to \
                          another machine";
            return Self::unprotected(node_id, reason);
        };
        let measurement = hex::encode(report.measurement());
        if let Some(image) = trusted.image(&measurement) {
            let reason = format!("it booted the image of {image}");
            return Self { image: Some(image.clone()), ..Self::new(node_id, Protection::ProgramAttested, reason) };
        }
        let encrypted = |reason: String| Self::new(node_id, Protection::MemoryEncrypted, reason);
        // The host chooses the host data. It identifies a program only if the guest is known to enforce it.
        if !proven.uvm.as_ref().is_some_and(|uvm| is_microsoft_uvm(&uvm.did, &uvm.feed)) {
            return encrypted(format!(
                "its launch measurement {measurement} was not computed from an image that you supplied"
            ));
        }
        let host_data = hex::encode(report.host_data());
        if ALLOW_ALL_HOST_DATA.contains(&host_data.as_str()) {
            encrypted(format!("its container policy {host_data} allows any program"))
        } else if trusted.host_data.contains(&host_data) {
            let reason = format!("Microsoft's utility VM enforces the container policy {host_data} that you supplied");
            Self::new(node_id, Protection::ProgramAttested, reason)
        } else {
            encrypted(format!("its container policy {host_data} is not one that you supplied"))
        }
    }
}
