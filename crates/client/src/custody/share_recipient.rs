//! Decides whether a service may receive a member's recovery share, which opens every earlier deposit (D96).

use std::collections::BTreeSet;

use protocol::custody::{CustodyChain, Program, Risk};

use super::{
    acceptance::Acceptance,
    finding::{Concern, Refusal, RiskFinding},
    keys::KeyHistory,
};
use crate::{ClientError, Profiles, Result};

/// What a profile requires of the programs that hold a service's keys. Later variants include the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RequiredProof {
    /// Only what the profile has pinned, because it is not strict or its owner trusts the hosts.
    Pinned,
    /// A bound key must be bound to a program that the owner has identified.
    CurrentProgram,
    /// Every key that the service has had must be bound to such a program.
    WholeHistory,
}

impl Profiles {
    /// Returns what a profile requires, given the risks in its own acceptances and those that are accepted `now`.
    pub(crate) fn required_proof(&self, name: &str, now: &[Risk]) -> Result<RequiredProof> {
        if !self.is_strict(name)? {
            return Ok(RequiredProof::Pinned);
        }
        let earlier = self.gate_state(name)?.accepted.unwrap_or_default().risks;
        let accepts = |risk: Risk| now.contains(&risk) || earlier.contains(risk.name());
        Ok(if accepts(Risk::VirtualPlatform) || accepts(Risk::UnattestedProgram) {
            RequiredProof::Pinned
        } else if accepts(Risk::UnprovenCustody) {
            RequiredProof::CurrentProgram
        } else {
            RequiredProof::WholeHistory
        })
    }
}

/// Refuses a service that has had a key outside the trusted programs. Its ledger may be a forgery that contains the
/// member's encrypted share from the real service.
pub(crate) fn require_bound_history(keys: &KeyHistory) -> Result<()> {
    refuse(&keys.findings(None))
}

/// Refuses a recovery onto a program that the service has left, because the members may have left it for a vulnerability.
/// `verified` is the chain that the profile knew before the recovery.
pub(crate) fn refuse_retired_program(
    verified: &CustodyChain,
    pinned: &Program,
    new: &Program,
    accepted: &[Risk],
) -> Result<()> {
    let mut bindings = verified.origins().filter_map(|(_, origin)| origin.binding.as_ref());
    if pinned.admits(new) || !bindings.any(|earlier| earlier.program.admits(new)) {
        return Ok(());
    }
    let text = format!("the recovering node runs {new}, which the members have since replaced with {pinned}");
    let mut findings = [RiskFinding::new(Concern::UnprovenKey, text)];
    Acceptance::from_risks(accepted).mark(&mut findings, &BTreeSet::new());
    refuse(&findings)
}

fn refuse(findings: &[RiskFinding]) -> Result<()> {
    Refusal::from_findings(findings).map_or(Ok(()), |refusal| Err(ClientError::Blocked { refusal }))
}
