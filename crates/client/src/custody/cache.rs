//! What the gate keeps in memory between deposits.

use std::{collections::BTreeMap, sync::Arc};

use connection::finding::RiskFinding;
use parking_lot::Mutex;
use protocol::custody::{CustodyChain, CustodyHead};
use serde::{Deserialize, Serialize};

use crate::Profiles;

/// The gate's part of a [`Service`](crate::Service).
#[derive(Debug, Clone, Default)]
pub(crate) struct GateContext {
    /// The profile that applies to a service which was not opened from it.
    pub(super) profile: Option<(Profiles, String)>,
    pub(super) cache: Arc<Mutex<GateCache>>,
}

/// The results that need not be fetched again for each deposit.
#[derive(Debug, Default)]
pub(super) struct GateCache {
    pub(super) chain: CustodyChain,
    /// What each examined proposal has decided, by proposal ID.
    pub(super) decisions: BTreeMap<String, Decision>,
    /// The findings about the nodes and the service's options, with the state for which they hold.
    pub(super) setup: Option<(SetupVersion, Vec<RiskFinding>)>,
}

/// The parts of an accepted proposal that concern the gate.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Decision {
    /// The digests of the constitutions that the proposal set.
    pub(super) constitutions: Vec<String>,
    /// The contracts for which the proposal changed the admitted software.
    pub(super) policies: Vec<String>,
}

/// Identifies a state of the nodes and the options. Only a restart, which extends the chain, or an accepted proposal
/// can change them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SetupVersion {
    pub(super) head: CustodyHead,
    pub(super) accepted_proposals: usize,
    /// The trusted programs, as JSON.
    pub(super) trusted: serde_json::Value,
    /// The fingerprint of the connected node's certificate.
    pub(super) node: Option<String>,
}
