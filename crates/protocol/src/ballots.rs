//! What a member signs when it votes on a user document.

use serde::{Deserialize, Serialize};

/// The payload of a signed ballot on a user document, such as an analysis or a table description.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DocumentBallot {
    pub contract_id: String,
    pub document_id: String,
    pub proposal_id: String,
    /// Hex-encoded SHA-256 of the document's data, as serialised by the service.
    pub digest: String,
    /// `accepted` or `rejected`.
    pub ballot: String,
    /// Why the member rejects a job. No other ballot can have a reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl DocumentBallot {
    /// The message type in the header of a signed ballot.
    pub const MESSAGE_TYPE: &str = "document_ballot";

    /// Maximum size of a reason, in bytes.
    pub const MAX_REASON_BYTES: usize = 4096;
}
