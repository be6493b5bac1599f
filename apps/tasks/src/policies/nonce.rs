//! Makes the policies that a member proposes require fresh evidence, or warns that they do not.

use client::{Action, Service};
use protocol::JsonFields as _;
use serde_json::{Map, Value};

use crate::{
    policies::change::PolicyChange,
    reporter::Reporter,
    voting::check::{arguments_of, unless_refused},
};

/// Returns the change to propose. `present` is the policy that it changes, and `is_generated` says whether cgs chose the
/// claims. The claims in a file are never altered.
pub fn secure(
    change: PolicyChange,
    is_generated: bool,
    present: &Map<String, Value>,
    reporter: &Reporter,
) -> PolicyChange {
    let change = if is_generated { change.requiring_nonce(present) } else { change };
    if let Some(warning) = change.nonce_warning(present) {
        reporter.note(format!("warning: {warning}"));
    }
    change
}

/// Returns the warnings that a member must see before it proposes these actions.
pub async fn warnings(actions: &[Action], service: &Service) -> client::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for arguments in arguments_of(actions, "set_clean_room_policy").filter_map(Value::as_object) {
        let contract = arguments.text("contractId");
        let change = PolicyChange::read(arguments.clone(), attestation::EvidenceKind::of_unnamed().name);
        if let (Some(contract), Ok(change)) = (contract, change) {
            let present = unless_refused(service.policy(contract).await)?;
            warnings.extend(change.nonce_warning(&present.map(|policy| policy.claims).unwrap_or_default()));
        }
    }
    warnings.dedup();
    Ok(warnings)
}
