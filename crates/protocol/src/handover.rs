//! The messages with which members approve a new service key, in a handover or a recovery (D81, D82).

use std::collections::BTreeSet;

use crypto::cose::{Sign1, UPGRADE};
use kv::{State, UNIT_KEY};
use serde::{Deserialize, Serialize};

use crate::{
    custody::{AttestedOrigin, CustodyHead, Origin},
    tables::HANDOVER,
};

/// The format level from which nodes bind keys and take part in a handover.
pub const LEVEL: u64 = 4;

/// The response header in which a node that has handed over gives its successor's URL.
pub const SUCCESSOR_HEADER: &str = "x-cgs-successor";

/// The type of the signed message whose payload is a [`KeyApproval`].
pub const APPROVAL_TYPE: &str = "service_key";

/// A member's approval of a new service key and its program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyApproval {
    pub origin: Origin,
    /// For a handover, the custody chain of the copy that is to hand over.
    pub custody: Option<CustodyHead>,
}

/// What a member's approval of a successor also decides (D150). The terms are in a protected header, because released
/// clients do not follow an approval whose payload has further fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UpgradeTerms {
    /// The IDs of the other waiting nodes that may join the successor without a vote.
    pub nodes: BTreeSet<String>,
    /// Whether the current program has a vulnerability, so that clean rooms must stop trusting its key.
    pub retire_anchors: bool,
}

impl UpgradeTerms {
    /// Returns the terms in a signed approval, if it has any.
    ///
    /// # Errors
    /// Fails if the header is malformed.
    pub fn of_message(message: &Sign1) -> serde_json::Result<Option<Self>> {
        message.text_header(UPGRADE).map(serde_json::from_str).transpose()
    }
}

/// A node that offers to take over the service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub key: AttestedOrigin,
    /// The URL at which the node will serve clients. It is not attested, and confers no trust.
    pub url: String,
}

/// A successor, and what it waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingSuccessor {
    pub offer: Offer,
    /// The IDs of the voting members that have not approved it.
    pub awaited: Vec<String>,
    /// The reason why the service cannot hand over to it at present.
    pub obstacle: Option<String>,
}

/// An element of the response to `GET /node/handover`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedSuccessor {
    #[serde(flatten)]
    pub waiting: WaitingSuccessor,
    /// `None` if the service ignores [`UpgradeTerms`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<UpgradeStatus>,
}

/// What the members have decided about a successor so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UpgradeStatus {
    /// Whether the join policy or a member's terms admit the successor's program. Anybody can offer another program.
    pub is_admitted: bool,
    /// Whether an approval retires the anchors.
    pub retires_anchors: bool,
}

/// The response to `GET /node/handover`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Successors {
    pub successors: Vec<ListedSuccessor>,
}

/// Returns whether the service has committed its final transaction.
pub fn has_handed_over(state: &State) -> bool {
    state.get(HANDOVER, &UNIT_KEY).is_some()
}
