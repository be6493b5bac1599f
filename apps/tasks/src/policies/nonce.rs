//! Warns of proposed policies that do not require fresh evidence.

use client::{Action, Service};
use protocol::JsonFields as _;
use serde_json::Value;

use crate::{
    policies::change::PolicyChange,
    voting::check::{arguments_of, unless_refused},
};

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
