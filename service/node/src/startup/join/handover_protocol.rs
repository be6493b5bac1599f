//! The messages exchanged between a successor and the service that hands over to it.

use protocol::custody::AttestedOrigin;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Path to which a successor repeatedly sends its offer.
pub(crate) const OFFER_PATH: &str = "/node/handover";
/// Path from which an approved successor copies the ledger.
pub(crate) const LEDGER_PATH: &str = "/node/handover/ledger";

/// The body of `POST /node/handover`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct OfferRequest {
    /// The request with which the node would join, whose evidence must meet the join policy.
    pub(crate) node: Value,
    pub(crate) key: AttestedOrigin,
    /// Whether the successor has verified its copy of the ledger, and asks for the final transaction.
    pub(crate) ready: bool,
}

/// The response to `POST /node/handover`. It does not implement `Debug`, because it can contain a ledger secret.
#[derive(Serialize, Deserialize)]
#[serde(tag = "state")]
pub(crate) enum OfferResponse {
    Waiting {
        why: String,
    },
    /// Every voting member has approved the successor, which can now copy the ledger.
    Approved,
    HandedOver {
        /// The seqno of the final transaction.
        seqno: u64,
        /// The last ledger secret, hex-encoded.
        secret: String,
    },
    /// Another node has taken over, and the members have approved this node with it.
    Join(ApprovedJoin),
}

/// The successor that a waiting node can join without a vote.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ApprovedJoin {
    /// The successor's `host:port`.
    pub(crate) address: String,
    /// The ID of the successor's service key.
    pub(crate) service_key: String,
}

/// The response to `GET /node/handover/ledger`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct LedgerPart {
    /// The last seqno of the complete chunk that starts at the requested seqno, or `None` if there is no such chunk yet.
    pub(crate) last: Option<u64>,
    /// The size of the chunk file, in bytes.
    pub(crate) size: u64,
    /// The file's content from the requested offset onwards, in base64. It can end before the file does.
    pub(crate) bytes: String,
}
