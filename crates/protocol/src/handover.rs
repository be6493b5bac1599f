//! The messages with which members approve a new service key, in a handover or a recovery (D81, D82).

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

/// A node that offers to take over the service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub key: AttestedOrigin,
    /// The URL at which the node will serve clients. It is not attested, and confers no trust.
    pub url: String,
}

/// An element of the response to `GET /node/handover`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingSuccessor {
    pub offer: Offer,
    /// The IDs of the voting members that have not approved it.
    pub awaited: Vec<String>,
    /// The reason why the service cannot hand over to it at present.
    pub obstacle: Option<String>,
}

/// The response to `GET /node/handover`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Successors {
    pub successors: Vec<WaitingSuccessor>,
}

/// Returns whether the service has committed its final transaction.
#[must_use]
pub fn has_handed_over(state: &State) -> bool {
    state.get(HANDOVER, &UNIT_KEY).is_some()
}
