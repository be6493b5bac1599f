//! States a change as the whole resulting policy, which a deposit always follows (D180).

use attestation::{EvidenceKind, policy::weakens};
use client::{Action, DryRunStep, PolicyStatus, Service};
use protocol::{
    JsonFields as _,
    action_names::{ASSERT_SERVICE_IDENTITY, SET_CLEAN_ROOM_POLICY, SET_CONTRACT},
    consent::PolicyEdit,
};
use serde_json::json;

use super::{Operation, PolicyChange};
use crate::{
    status::caller,
    voting::check::{ProposalFinding, ServiceState, arguments_of, has_action},
};

/// Returns the actions to propose instead of `actions`, which change at most one contract's policy. They fail
/// if that policy changes first. A first policy stays as it is, and so does any change on a service
/// that cannot enforce this condition.
pub async fn as_whole_policy(actions: &[Action], service: &Service) -> client::Result<Vec<Action>> {
    let unchanged = Ok(actions.to_vec());
    let contract = arguments_of(actions, SET_CLEAN_ROOM_POLICY).find_map(|args| args.text("contractId"));
    let (Some(contract), Some(me)) = (contract, caller(service)) else { return unchanged };
    if has_action(actions, &[SET_CONTRACT]) {
        return unchanged;
    }
    let status = service.policy_details(contract).await?;
    let Some(digest) = status.digest.as_ref().filter(|_| !status.present.claims.is_empty()) else { return unchanged };
    let (changes, others): (Vec<_>, Vec<_>) =
        actions.iter().cloned().partition(|action| action.name == SET_CLEAN_ROOM_POLICY);
    let identity = service.service_info().await?.certificate;
    let condition = json!({ "service_identity": identity, "policyOf": contract, "policyDigest": digest });
    let mut whole = restate(contract, &changes, &status).unwrap_or_else(|| changes.clone());
    whole.push(Action::new(ASSERT_SERVICE_IDENTITY, condition));
    // Restating must neither hide a mistake in the change, nor let a flaw in the rest of the policy block it.
    let policies = [(contract.to_owned(), status.present.claims)].into();
    let state = ServiceState { policies, ..ServiceState::default() };
    for candidate in [&changes, &whole] {
        let has_error = state.check(candidate).iter().any(ProposalFinding::is_error);
        if has_error || service.dry_run(&[DryRunStep::propose(me, candidate)?]).await?.is_some() {
            return unchanged;
        }
    }
    Ok([others, whole].concat())
}

/// Returns the replacement that has the same effect as `changes`, unless it would cancel a scheduled one. The proposer
/// may have read an older policy, so a change that loses a requirement or admits any software is not restated either.
fn restate(contract: &str, changes: &[Action], status: &PolicyStatus) -> Option<Vec<Action>> {
    let edit = PolicyEdit::new(contract, changes);
    let before = &status.present.claims;
    let claims = edit.apply(before);
    let admits_any_software = |kind: &EvidenceKind| {
        let part = kind.part(&claims);
        !part.is_empty() && kind.part(before).is_empty() && !part.keys().any(|claim| kind.identifies_software(claim))
    };
    if edit.replaces()
        || status.next.is_some()
        || weakens(before, &claims)
        || EvidenceKind::of_policies().any(admits_any_software)
    {
        return None;
    }
    let mut parts = PolicyChange { claims, ..PolicyChange::for_host_data("") }.by_kind();
    parts.first_mut()?.operation = Operation::Replace;
    Some(parts.into_iter().map(|part| part.action(contract)).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::policies::lint::HOST_DATA;

    /// Returns the type, kind and claims of each action that restates a change.
    fn restated(status: &Value, change: &str, claims: &Value) -> Option<Value> {
        let action = Action::new(SET_CLEAN_ROOM_POLICY, json!({"contractId": "c", "type": change, "claims": claims}));
        let actions = restate("c", &[action], &serde_json::from_value(status.clone()).unwrap())?;
        let arguments = actions.into_iter().filter_map(|action| action.args);
        Some(arguments.map(|args| json!([args["type"], args["policyType"], args["claims"]])).collect())
    }

    #[test]
    fn d180_change_is_restated_with_every_kind_of_evidence() {
        let status = json!({"policy": {HOST_DATA: ["a", "b"], "nitro-pcr0": ["x"]}});
        let enclave = json!(["add", "nitro", {"nitro-pcr0": ["x"]}]);
        let with = |images: &[&str]| json!([["replace", "snp-caci", {HOST_DATA: images}], enclave]);
        assert_eq!(restated(&status, "add", &json!({HOST_DATA: "c"})), Some(with(&["a", "b", "c"])));
        assert_eq!(restated(&status, "remove", &json!({HOST_DATA: "a"})), Some(with(&["b"])));
        assert!(restated(&status, "add", &json!({"tdx-mrtd": "y"})).is_some());
    }

    #[test]
    fn d180_change_is_not_restated_if_that_would_do_or_approve_more() {
        let policy = json!({"nitro-pcr0": ["x"], "nitro-age": [5]});
        let status = json!({"policy": policy});
        for (change, claims) in [
            ("remove", json!({"nitro-pcr0": "x"})),
            ("remove", policy.clone()),
            ("add", json!({"x-ms-sevsnpvm-is-debuggable": false})),
            ("replace", policy.clone()),
        ] {
            assert_eq!(restated(&status, change, &claims), None, "{change} {claims}");
        }
        let image = json!({"nitro-pcr0": "y"});
        assert!(restated(&status, "add", &image).is_some());
        let scheduled = json!({"policy": policy, "next": {"from": "2099-01-01T00:00:00Z"}});
        assert_eq!(restated(&scheduled, "add", &image), None);
    }
}
