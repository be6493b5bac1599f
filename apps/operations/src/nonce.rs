//! Makes the policies that a strict profile proposes require fresh evidence, or warns that they do not.

use client::{Action, Service};
use serde_json::{Map, Value};
use toolkit::{error::Result, reporter::Reporter};
use workflows::policy_change::PolicyChange;

/// Returns the change to propose. `present` is the policy that it changes, and `is_generated` says whether cgs chose the
/// claims. The claims in a file are never altered.
pub fn secure(
    change: PolicyChange,
    is_generated: bool,
    present: &Map<String, Value>,
    service: &Service,
    reporter: &Reporter,
) -> Result<PolicyChange> {
    if !service.is_strict()? {
        return Ok(change);
    }
    let change = if is_generated {
        change.requiring_nonce(present)
    } else {
        change
    };
    if let Some(warning) = change.nonce_warning(present) {
        reporter.note(format!("warning: {warning}"));
    }
    Ok(change)
}

/// Warns about the policy changes among actions that come from a file.
pub(crate) async fn check_actions(actions: &[Action], service: &Service, reporter: &Reporter) -> Result {
    if !service.is_strict()? {
        return Ok(());
    }
    let changes = actions.iter().filter(|action| action.name == "set_clean_room_policy");
    for arguments in changes.filter_map(|action| action.args.as_ref()?.as_object()) {
        let contract = arguments.get("contractId").and_then(Value::as_str);
        let change = PolicyChange::read(arguments.clone(), attestation::EvidenceKind::of_unnamed().name);
        if let (Some(contract), Ok(change)) = (contract, change) {
            secure(
                change,
                false,
                &service.policy(contract).await?.claims,
                service,
                reporter,
            )?;
        }
    }
    Ok(())
}
