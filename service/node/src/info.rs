//! A node's identity and attestation evidence.

use std::sync::{Arc, atomic::AtomicBool};

use base64::prelude::*;
use crypto::PublicKey;
use governance::genesis::ResumeMode;
use serde_json::json;

use crate::{
    cluster::reachability::Reachability,
    config::Config,
    keys::{certificates::Certificates, encryption_key::EncryptionKey},
    startup::join::protocol::QuoteInfo,
};

/// The measurement that nodes on the virtual platform report, as in CCF.
pub const VIRTUAL_MEASUREMENT: &str = "Insecure hard-coded virtual measurement v1";
/// The host data that nodes on the virtual platform report. It is the SHA-256 hash of the empty string, because no
/// policy is enforced.
pub const VIRTUAL_HOST_DATA: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// A node's attestation evidence, in the form that CCF's endpoints return.
#[derive(Debug, Clone)]
pub struct Quote {
    /// The evidence format: `Insecure_Virtual` or `AMD_SEV_SNP_v1`.
    pub format: &'static str,
    /// The raw attestation report.
    pub raw: Vec<u8>,
    /// The certificate chain that endorses the evidence. Empty on the virtual platform.
    pub endorsements: Vec<u8>,
    /// The endorsement of the container's utility VM (`COSE_Sign1`).
    pub uvm_endorsements: Option<Vec<u8>>,
    /// The hex-encoded TCB version that the endorsements cover.
    pub endorsed_tcb: Option<String>,
    /// The hex-encoded launch measurement.
    pub measurement: String,
    /// Whether this is recorded test evidence, which binds a key whose private half is published.
    pub is_canned: bool,
}

impl Quote {
    /// Creates the quote for a node without a TEE. Such a quote proves nothing.
    pub fn for_virtual_platform(node: &PublicKey) -> Self {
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

    /// Returns the `quote_info` field of the node's record in `nodes.info`.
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

/// This node's identity, configuration and attestation evidence.
#[derive(Debug, Clone)]
pub struct NodeInfo {
    /// The hex-encoded SHA-256 hash of the node's public key.
    pub node_id: String,
    /// The current service and node certificates.
    pub certificates: Arc<Certificates>,
    pub quote: Quote,
    /// The resume mode (D31) when the node started. The ledger's mode can since have switched from `auto` (D215).
    pub resume: ResumeMode,
    /// The hex-encoded SHA-256 hash of the running binary.
    pub build_digest: String,
    /// The last seqno in the ledger when the node started, or 0 for a new service.
    pub startup_seqno: u64,
    pub config: Arc<Config>,
    /// The key to which other nodes encrypt ledger secrets.
    pub encryption_key: Arc<EncryptionKey>,
    /// Whether the node has received advance notice of its shutdown.
    pub stop_notice: Arc<AtomicBool>,
    /// Whether the nodes can connect to the primary.
    pub(crate) reachability: Arc<Reachability>,
}

/// The application name reported by `GET /app/version` and recorded in the ledger.
pub const APPLICATION_NAME: &str = "cgs";
