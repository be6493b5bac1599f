//! Describes the attestation policies that a proposal changes.

use std::collections::BTreeMap;

use client::{Service, Write};
use protocol::{
    JsonFields as _,
    tables::{NEXT_POLICIES, POLICIES},
};
use serde_json::{Map, Value};

use super::{Content, ProposalDetails, Section};
use crate::{
    policies::description::{alternatives, compare},
    voting::{
        changes::key_of,
        check::{arguments_of, unless_refused},
    },
};

pub(super) const ACTION: &str = "set_clean_room_policy";
const TITLE: &str = "Attestation policy";

/// A contract's attestation policy before and after a proposal.
#[derive(Default)]
struct ChangedPolicy {
    before: Map<String, Value>,
    after: Map<String, Value>,
    /// When the policy takes effect, if not immediately on acceptance.
    from: Option<String>,
}

impl Section {
    /// Describes the difference between two policies for a contract. Returns `None` if they are identical.
    pub fn of_policy(contract: &str, before: &Map<String, Value>, after: &Map<String, Value>) -> Option<Self> {
        let groups = compare(before, after);
        let lines = || groups.iter().flat_map(|group| &group.lines);
        let changes = lines().filter(|(before, after)| before != after).count();
        let count = match before.is_empty() {
            true => String::new(),
            false => format!("This changes {changes} of {} requirements. ", lines().count()),
        };
        let rule = match alternatives(after).len() {
            0 => format!("Clean rooms for {contract} will no longer receive keys."),
            1 => {
                format!("A clean room for {contract} receives keys only if it proves that it meets every requirement.")
            }
            lists => format!(
                "A clean room for {contract} receives keys only if it meets every requirement in at least one of these \
                 {lists} lists."
            ),
        };
        (before != after).then(|| Self::new(TITLE, Content::Policy(groups)).with_note(count + &rule))
    }
}

/// Returns the contract whose policy a write changes or schedules.
pub(super) fn contract_of(write: &Write) -> Option<&str> {
    let scheduled = key_of(write).filter(|_| write.table == NEXT_POLICIES && write.after.is_some());
    write.table.strip_prefix(POLICIES).or(scheduled)
}

pub(super) async fn sections(details: &ProposalDetails, service: &Service) -> client::Result<Vec<Section>> {
    let mut policies: BTreeMap<&str, ChangedPolicy> = BTreeMap::new();
    for write in details.writes() {
        let Some(contract) = contract_of(write) else { continue };
        if !policies.contains_key(contract) {
            // A contract that is proposed together with its policy has no current policy.
            let before =
                unless_refused(service.policy(contract).await)?.map(|policy| policy.claims).unwrap_or_default();
            policies.insert(contract, ChangedPolicy { after: before.clone(), before, from: None });
        }
        policies.entry(contract).or_default().apply(write);
    }
    policies.retain(|_, policy| policy.before != policy.after);
    let changed = policies.iter().filter_map(|(contract, policy)| {
        let mut section = Section::of_policy(contract, &policy.before, &policy.after)?;
        if let Some(from) = &policy.from {
            section.note += &format!(" The policy takes effect on {}.", crate::format_moment(from));
        }
        Some(section)
    });
    let others = arguments_of(&details.actions, ACTION);
    let others = others.filter(|arguments| !policies.contains_key(arguments.text("contractId").unwrap_or_default()));
    Ok(changed.chain(others.map(|arguments| without_effect(arguments, details))).collect())
}

/// Describes an action that has been decided, or that is not known to change anything now. Such an action still matters:
/// if another proposal removes its claims first, the action restores them.
fn without_effect(arguments: &Value, details: &ProposalDetails) -> Section {
    let contract = arguments.text("contractId").unwrap_or_default();
    let claims = arguments.get("claims").and_then(Value::as_object).cloned().unwrap_or_default();
    let mut note = match arguments.text("type") {
        Some("add") => format!("Adds these claims to the policy for {contract}."),
        Some("remove") => format!("Removes these claims from the policy for {contract}."),
        _ => format!("Replaces the policy for {contract}."),
    };
    if details.successful_effect().is_some() {
        note += " This does not change the current policy.";
    }
    Section::new(TITLE, Content::Policy(compare(&Map::new(), &claims))).with_note(note)
}

impl ChangedPolicy {
    fn apply(&mut self, write: &Write) {
        match (&write.after, key_of(write)) {
            (Some(next), _) if write.table == NEXT_POLICIES => {
                self.after = next.get("claims").and_then(Value::as_object).cloned().unwrap_or_default();
                self.from = next.text("from").map(str::to_owned);
            }
            (Some(values), Some(claim)) => drop(self.after.insert(claim.to_owned(), values.clone())),
            (None, Some(claim)) => drop(self.after.shift_remove(claim)),
            _ => {}
        }
    }
}
