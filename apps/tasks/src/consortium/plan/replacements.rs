//! Blocks the contract replacements that cannot all be accepted. The dry run does not find these conflicts, because it
//! evaluates each entry separately.

use std::collections::BTreeMap;

use protocol::terms::TermsDocument;

use super::{Obstacle, PlannedEntry, Step};
use crate::voting::check::{ProposalFinding, Severity, arguments_of};

/// Blocks the contracts that replace the same contract, and the contracts whose replacements form a cycle.
pub(super) fn block_conflicts(entries: &mut [PlannedEntry]) {
    let replaced: BTreeMap<String, String> =
        entries.iter().filter_map(|entry| Some((entry.name.clone(), replaced_contract(entry)?))).collect();
    for entry in entries {
        if let Some(old) = replaced_contract(entry)
            && let Some(text) = conflict(&entry.name, &old, &replaced)
        {
            entry.step = Step::Blocked(Obstacle::Invalid);
            entry.findings.push(ProposalFinding::new(Severity::Error, text));
        }
    }
}

/// Returns the contract that an entry replaces, if the members have yet to decide on the entry.
fn replaced_contract(entry: &PlannedEntry) -> Option<String> {
    if !entry.step.is_pending() {
        return None;
    }
    let terms = arguments_of(&entry.actions, "set_contract").next()?.pointer("/contract/terms")?;
    TermsDocument::read(terms).unwrap_or_default().known.replaces
}

/// Explains why `new` cannot replace `old`. `replaced` maps each planned contract to the contract that it replaces.
fn conflict(new: &str, old: &str, replaced: &BTreeMap<String, String>) -> Option<String> {
    if new == old {
        return Some(format!("{new} cannot replace itself"));
    }
    let chain = std::iter::successors(replaced.get(old), |id| replaced.get(*id));
    if chain.take(replaced.len()).any(|id| id == new) {
        return Some(format!("{new} cannot replace {old}, because {old} can only be accepted after {new}"));
    }
    let (other, _) = replaced.iter().find(|(id, target)| *id != new && *target == old)?;
    Some(format!("{other} also replaces {old}, but a contract can be replaced only once"))
}
