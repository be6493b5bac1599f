//! The clean room programs that a profile trusts, and the policies that admit any other (D179).

use std::collections::BTreeSet;

use attestation::{
    EvidenceKind, Platform,
    claims::{HOST_DATA, LAUNCH_MEASUREMENT, NO_HOST_DATA, UVM_FEED, UVM_ISSUER},
    policy::{Kind, delegated, with_defaults},
    uvm::{AZURE_FEED, AZURE_ISSUER},
};
use connection::finding::{Concern, RiskFinding};
use protocol::{
    ActionView,
    action_names::{SET_CLEAN_ROOM_POLICY, SET_CONTRACT},
    consent::{PolicyEdit, ReleasePolicy, claims_digest},
};
use serde_json::{Map, Value};
use strict_input::json::as_list;

use super::{state::GateState, votes::Supported};
use crate::{
    Action, Hint, Profiles, Result, Service,
    protection::{ALLOW_ALL_HOST_DATA, RELEASED_IMAGES},
};

type Claims = Map<String, Value>;

const MEASUREMENT_CHARS: usize = 96;

impl Profiles {
    /// Replaces the launch measurements of the clean room images that a profile trusts.
    ///
    /// # Errors
    /// See [`Self::remember`].
    pub fn set_clean_room_images(&self, name: &str, measurements: Vec<String>) -> Result<()> {
        self.update_gate_state(name, |state| {
            state.clean_rooms.retain(|value| value.len() != MEASUREMENT_CHARS || value.contains('/'));
            state.clean_rooms.extend(measurements);
        })
    }
}

impl Service {
    /// Returns whether the profile trusts a clean room's launch measurement.
    ///
    /// # Errors
    /// See [`Profiles::recall`].
    pub fn trusts_clean_room(&self, measurement: &str) -> Result<bool> {
        Ok(self.gate_state()?.trusts(measurement))
    }

    /// Trusts launch measurements and host data that the caller has computed itself, for one contract or for all.
    ///
    /// # Errors
    /// See [`Profiles::remember`].
    pub fn trust_clean_rooms(&self, contract: Option<&str>, mut values: Vec<String>) -> Result<()> {
        values.retain(|value| !ALLOW_ALL_HOST_DATA.contains(&value.as_str()));
        let scope = contract.map(|id| format!("/{id}")).unwrap_or_default();
        let values: BTreeSet<String> = values.iter().map(|value| format!("{value}{scope}")).collect();
        if values.is_subset(&self.gate_state()?.clean_rooms) {
            return Ok(());
        }
        self.update_gate_state(|state| state.clean_rooms.extend(values))
    }

    /// Checks the policies that would result if `actions` passed now. A deposit follows no weaker result (D162).
    pub(crate) async fn clean_room_risks(&self, actions: &[Action]) -> Result<Vec<RiskFinding>> {
        let edits = Vec::from_iter(proposed_policies(actions));
        let mut findings = Vec::new();
        if edits.is_empty() || self.quote().await?.is_virtual() {
            return Ok(findings);
        }
        for (id, edit) in edits {
            let policy = self.release_policy(id).await?.unwrap_or_default();
            let id = replaced_in(actions, id).unwrap_or(id);
            let result = [edit.apply(&policy.claims)];
            findings.extend(self.gate_state()?.unidentified("this proposal", id, &policy, &result));
        }
        Ok(findings)
    }
}

impl GateState {
    /// Checks every policy under which a deposit could be released without a further vote of its owner.
    pub(super) fn check_clean_rooms(&self, policy: &ReleasePolicy, supported: &[Supported]) -> Option<RiskFinding> {
        let id = policy.contract_id.as_str();
        let mut admitted = Vec::new();
        for voted in policy.scheduled.iter().map(|next| &next.claims).chain([&policy.claims]) {
            admitted.push(voted.clone());
            admitted.extend(policy.delegates.iter().map(|delegate| delegated(voted, &delegate.claims)));
        }
        for proposal in supported {
            for (contract, edit) in proposed_policies(&proposal.actions) {
                if contract == id {
                    admitted.push(edit.apply(&policy.claims));
                } else if replaced_in(&proposal.actions, contract) == Some(id) {
                    admitted.push(edit.apply(&Claims::new()));
                }
            }
        }
        self.unidentified(&format!("a policy for contract {id}"), id, policy, &admitted)
    }

    fn unidentified(&self, subject: &str, id: &str, policy: &ReleasePolicy, all: &[Claims]) -> Option<RiskFinding> {
        let replaced = policy.terms.as_ref().and_then(|terms| terms.get("replaces")?.as_str());
        let others = all.iter().filter(|claims| !self.identifies([id, replaced.unwrap_or(id)], claims));
        let causes: BTreeSet<String> =
            others.map(|claims| format!("clean-room:{id}:{}", claims_digest(claims))).collect();
        let hint = Hint::IdentifyCleanRoom { contract: id.to_owned() };
        let text = format!(
            "{subject} admits a clean room whose program you have not identified. {hint}, or have the policy replaced"
        );
        (!causes.is_empty())
            .then(|| RiskFinding::caused_by(Concern::UnidentifiedCleanRoom, text, causes).stating([hint]))
    }

    fn identifies(&self, contracts: [&str; 2], policy: &Claims) -> bool {
        let guests = with_defaults(Kind::Caci.part(policy));
        let has = |claim: &str| guests.contains_key(claim);
        let is_trusted = |value: &str| {
            [NO_HOST_DATA, AZURE_ISSUER, AZURE_FEED].contains(&value)
                || self.trusts(value)
                || contracts.iter().any(|contract| self.trusts(&format!("{value}/{contract}")))
        };
        let lists = [HOST_DATA, LAUNCH_MEASUREMENT, UVM_ISSUER, UVM_FEED].map(|claim| guests.get(claim));
        let is_known = has(HOST_DATA)
            && (has(LAUNCH_MEASUREMENT) || has(UVM_FEED))
            && lists.into_iter().flatten().flat_map(as_list).all(|value| value.as_str().is_some_and(is_trusted));
        // cgs cannot compute the measurements of the other TEEs.
        let is_other_tee = |kind: &'static EvidenceKind| {
            ![Platform::SnpCaci.kind(), Platform::TrustedHost.kind()].contains(&kind)
                && EvidenceKind::of_clean_rooms().any(|other| other == kind)
        };
        (guests.is_empty() || is_known)
            && !policy.keys().any(|claim| EvidenceKind::of_claim(claim).is_none_or(is_other_tee))
    }

    fn trusts(&self, value: &str) -> bool {
        self.clean_rooms.contains(value) || RELEASED_IMAGES.clean_rooms.iter().any(|image| image.measurement == value)
    }
}

/// Returns what `actions` do to each contract's policy.
pub(crate) fn proposed_policies(actions: &[Action]) -> impl Iterator<Item = (&str, PolicyEdit)> {
    let changes = actions.iter().map(ActionView::from).filter(|action| action.name == SET_CLEAN_ROOM_POLICY);
    let contracts: BTreeSet<&str> = changes.filter_map(|action| action.text("contractId")).collect();
    contracts.into_iter().map(move |id| (id, PolicyEdit::new(id, actions)))
}

/// Returns the contract whose deposits `actions` pass on to the new contract `id`.
pub(crate) fn replaced_in<'a>(actions: &'a [Action], id: &str) -> Option<&'a str> {
    let mut actions = actions.iter().map(ActionView::from);
    let new = actions.find(|action| action.name == SET_CONTRACT && action.text("contractId") == Some(id))?;
    new.arguments.pointer("/contract/terms/replaces")?.as_str()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn state() -> GateState {
        let clean_rooms = ["image", "bound", "custom/study"].map(str::to_owned).into();
        GateState { clean_rooms, ..GateState::default() }
    }

    #[test]
    fn d179_policy_is_identified_only_if_every_program_that_it_admits_is_trusted() {
        for (policy, is_identified) in [
            (json!({}), true),
            (json!({LAUNCH_MEASUREMENT: ["image"], HOST_DATA: ["bound"]}), true),
            (json!({LAUNCH_MEASUREMENT: "image", HOST_DATA: ["bound", NO_HOST_DATA]}), true),
            (json!({LAUNCH_MEASUREMENT: ["image", "other"], HOST_DATA: ["bound"]}), false),
            // The trusted image would obey another service.
            (json!({LAUNCH_MEASUREMENT: ["image"], HOST_DATA: ["bound", "other"]}), false),
            (json!({LAUNCH_MEASUREMENT: ["image"]}), false),
            (json!({HOST_DATA: ["custom"]}), true),
            (json!({HOST_DATA: ["custom"], UVM_ISSUER: [AZURE_ISSUER], UVM_FEED: [AZURE_FEED]}), true),
            (json!({HOST_DATA: ["custom"], UVM_ISSUER: ["did:own"]}), false),
            (json!({HOST_DATA: ["custom"], UVM_FEED: ["other"]}), false),
            // A second endorser switches off the default feed.
            (json!({HOST_DATA: ["custom"], UVM_ISSUER: [AZURE_ISSUER, NO_HOST_DATA]}), false),
            (json!({"x-ms-sevsnpvm-is-debuggable": [false]}), false),
            (json!({"container-software-issuer": ["did:publisher"]}), false),
            (json!({HOST_DATA: ["custom"], "pcr4": ["custom"]}), false),
            (json!({"tdx-mrtd": ["image"]}), false),
            (json!({"nitro-pcr0": ["image"]}), false),
            (json!({"verifier": ["google-confidential-space"]}), false),
            (json!({"claim-of-a-later-version": ["image"]}), false),
            // A trusted host has its own question, and the others receive no deposits.
            (json!({(attestation::TrustedOperator::CLAIM): ["key"], "oid": ["user"], "dstack-app-id": ["app"]}), true),
        ] {
            assert_eq!(state().identifies(["study"; 2], policy.as_object().unwrap()), is_identified, "{policy}");
        }
    }

    fn policy(id: &str, terms: Option<Value>, host_data: &str) -> ReleasePolicy {
        let claims = Claims::from_iter([
            (HOST_DATA.to_owned(), json!([host_data])),
            ("x-ms-sevsnpvm-is-debuggable".to_owned(), json!([false])),
        ]);
        ReleasePolicy { contract_id: id.into(), terms, claims, ..ReleasePolicy::default() }
    }

    fn change(contract: &str, change: &str, claims: &Value) -> Action {
        Action::new(SET_CLEAN_ROOM_POLICY, json!({"contractId": contract, "type": change, "claims": claims}))
    }

    /// Returns the causes that a vote for `actions` adds to a deposit under an identified policy.
    fn causes(actions: &[Action]) -> Option<Vec<String>> {
        let supported = [Supported { id: "p".into(), actions: actions.to_vec() }];
        state().check_clean_rooms(&policy("study", None, "custom"), &supported).map(|finding| finding.causes)
    }

    #[test]
    fn d179_change_is_judged_by_its_result() {
        let [custom, other, none] = ["custom", "other", NO_HOST_DATA].map(|value| json!({HOST_DATA: [value]}));
        let fresh = json!({"container-nonce-bound": true});
        for (changes, is_identified) in [
            (vec![("add", &fresh)], true),
            (vec![("replace", &fresh)], false),
            (vec![("add", &other)], false),
            (vec![("add", &none), ("remove", &custom)], true),
            // Without the claim, any host data matches.
            (vec![("remove", &custom)], false),
            (vec![("replace", &custom), ("add", &fresh), ("remove", &custom)], false),
        ] {
            let actions = Vec::from_iter(changes.iter().map(|(verb, claims)| change("study", verb, claims)));
            assert_eq!(causes(&actions).is_none(), is_identified, "{changes:?}");
        }
        assert_ne!(causes(&[change("study", "add", &other)]), causes(&[change("study", "replace", &other)]));
    }

    #[test]
    fn d179_supported_replacement_counts_for_the_contract_whose_deposits_it_inherits() {
        let is_reported = |replaced: &str, host_data: &str| {
            let arguments = json!({"contractId": "new", "contract": {"terms": {"replaces": replaced}}});
            let policy = change("new", "add", &json!({HOST_DATA: [host_data]}));
            causes(&[Action::new(SET_CONTRACT, arguments), policy]).is_some()
        };
        assert!(is_reported("study", "other") && !is_reported("study", "custom") && !is_reported("third", "other"));
    }

    #[test]
    fn d179_custom_workload_is_trusted_only_for_its_contract_and_the_replacement() {
        let check = |terms: Option<Value>| state().check_clean_rooms(&policy("new", terms, "custom"), &[]);
        assert!(check(Some(json!({"replaces": "study"}))).is_none());
        assert_eq!(check(None).unwrap().hints, [Hint::IdentifyCleanRoom { contract: "new".into() }]);
    }

    #[test]
    fn d179_new_images_end_the_trust_in_earlier_ones_but_not_in_host_data() {
        let directory = tempfile::tempdir().unwrap();
        let profiles = Profiles::in_directory(directory.path().into());
        profiles.create_directory("a").unwrap();
        let [old, new] = ["a", "b"].map(|digit| digit.repeat(MEASUREMENT_CHARS));
        let scoped = format!("{}/{}", "c".repeat(64), "d".repeat(MEASUREMENT_CHARS - 65));
        let values = [old.clone(), "bound".to_owned(), scoped.clone()];
        profiles.update_gate_state("a", |state| state.clean_rooms.extend(values)).unwrap();
        profiles.set_clean_room_images("a", vec![new.clone()]).unwrap();
        let state = profiles.gate_state("a").unwrap();
        assert!(!state.trusts(&old) && state.trusts(&new) && state.trusts("bound") && state.trusts(&scoped));
    }
}
