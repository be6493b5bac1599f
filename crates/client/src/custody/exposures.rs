//! What a profile has risked for good under each contract, which the service may not show any more (D183).

use std::collections::BTreeSet;

use connection::finding::RiskFinding;
use protocol::custody::Risk;
use serde::{Deserialize, Serialize};

use crate::{Result, Service};

const EXPOSURES_FILE: &str = "countersigning-exposures.json";

/// Stands for all contracts in that file.
pub(crate) const EVERY_CONTRACT: &str = "";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Exposure {
    /// The owner has accepted custom rules.
    Service,
    /// The owner has accepted a clean room that it has not identified.
    CleanRoom,
    /// Stored by version 0.4, if the owner accepted that another member could decrypt the ledger alone.
    Quorum,
    /// A key was sent without a lock.
    Countersigning,
    /// A key was sent for trusted hosts too.
    Policy,
}

impl Exposure {
    /// Returns what a vote or a deposit risks for good if it is sent despite these findings.
    pub(crate) fn caused_by(findings: &[RiskFinding]) -> Vec<Self> {
        let exposure = |finding: &RiskFinding| match finding.concern.risk()? {
            _ if finding.concern.is_about_clean_rooms() => Some(Self::CleanRoom),
            Risk::CustomRules => Some(Self::Service),
            _ => None,
        };
        findings.iter().filter_map(exposure).collect()
    }
}

impl Service {
    /// Records an exposure before the request that causes it. The host could keep the request in one copy, and show the
    /// owner another.
    pub(crate) fn note_exposure(&self, contract: &str, exposure: Exposure) -> Result<()> {
        let Some((profiles, name)) = self.gate_profile() else {
            return Ok(());
        };
        let _lock = profiles.lock(name)?;
        let mut all = self.all_exposures()?;
        if all.insert((contract.to_owned(), exposure)) { profiles.remember(name, EXPOSURES_FILE, &all) } else { Ok(()) }
    }

    /// Returns the profile's exposures under any of these contracts.
    pub(crate) fn exposures<'a>(&self, contracts: impl Iterator<Item = &'a String>) -> Result<BTreeSet<Exposure>> {
        let contracts: BTreeSet<&String> = contracts.collect();
        let own = self.all_exposures()?.into_iter().filter(|(id, _)| id == EVERY_CONTRACT || contracts.contains(id));
        Ok(own.map(|(_, exposure)| exposure).collect())
    }

    fn all_exposures(&self) -> Result<BTreeSet<(String, Exposure)>> {
        let stored = self.gate_profile().map(|(profiles, name)| profiles.recall(name, EXPOSURES_FILE));
        Ok(stored.transpose()?.flatten().unwrap_or_default())
    }
}
