//! The identity of a node and its attestation.

use std::sync::{Arc, atomic::AtomicBool};

use base64::prelude::*;
use crypto::PublicKey;
use governance::genesis::ResumeMode;
use serde_json::json;

use crate::{
    config::Config,
    keys::{certificates::Certificates, encryption_key::EncryptionKey},
    startup::join::protocol::QuoteInfo,
};

/// The measurement that nodes on the virtual platform claim (CCF).
pub const VIRTUAL_MEASUREMENT: &str = "Insecure hard-coded virtual measurement v1";
/// The host data that nodes on the virtual platform claim: SHA-256 of the empty string, since no policy is enforced.
pub const VIRTUAL_HOST_DATA: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// The attestation of a node, as CCF's endpoints return it.
#[derive(Debug, Clone)]
pub struct Quote {
    /// `Insecure_Virtual` or `AMD_SEV_SNP_v1`.
    pub format: &'static str,
    /// The evidence: an attestation report.
    pub raw: Vec<u8>,
    /// The certificate chain that endorses the evidence; empty on `virtual`.
    pub endorsements: Vec<u8>,
    /// The endorsement of the container's utility VM (`COSE_Sign1`).
    pub uvm_endorsements: Option<Vec<u8>>,
    /// The TCB version of the endorsements, in hexadecimal.
    pub endorsed_tcb: Option<String>,
    /// The launch measurement, in hexadecimal.
    pub measurement: String,
    /// Whether the private key that the evidence binds is published.
    pub is_canned: bool,
}

impl Quote {
    /// The quote of a node without hardware protection, which proves nothing.
    #[must_use]
    pub fn of_virtual(node: &PublicKey) -> Self {
        let evidence = json!({
            "host_data": VIRTUAL_HOST_DATA,
            "measurement": VIRTUAL_MEASUREMENT,
            "report_data": BASE64_STANDARD.encode(crypto::sha256(node.spki_der())),
        });
        Self {
            format: "Insecure_Virtual",
            raw: evidence.to_string().into_bytes(),
            endorsements: Vec::new(),
            uvm_endorsements: None,
            endorsed_tcb: None,
            measurement: hex::encode(VIRTUAL_MEASUREMENT),
            is_canned: false,
        }
    }

    /// Returns the `quote_info` member of the node's record in `nodes.info`.
    pub(crate) fn record(&self) -> QuoteInfo {
        let text = |bytes: &Vec<u8>| BASE64_STANDARD.encode(bytes);
        QuoteInfo {
            endorsed_tcb: self.endorsed_tcb.clone(),
            endorsements: text(&self.endorsements),
            format: self.format.into(),
            quote: text(&self.raw),
            uvm_endorsements: self.uvm_endorsements.as_ref().map(text),
        }
    }
}

/// Describes this node.
#[derive(Debug, Clone)]
pub struct NodeInfo {
    /// SHA-256 of the node's public key, in hexadecimal.
    pub node_id: String,
    /// The current certificates of the service and the node.
    pub certificates: Arc<Certificates>,
    /// The node's attestation.
    pub quote: Quote,
    /// How the service resumes after a restart, as configured when it was created (D31).
    pub resume: ResumeMode,
    /// SHA-256 of the running binary, in hexadecimal.
    pub build_digest: String,
    /// The last seqno when the node started; 0 for a new service.
    pub startup_seqno: u64,
    /// The configuration that the node was started with.
    pub config: Arc<Config>,
    /// The key to which other nodes encrypt ledger secrets.
    pub encryption_key: Arc<EncryptionKey>,
    /// Whether the node was notified of its shutdown.
    pub stop_notice: Arc<AtomicBool>,
}

/// The name of the application in `GET /app/version` and in the ledger.
pub const APPLICATION_NAME: &str = "cgs";
