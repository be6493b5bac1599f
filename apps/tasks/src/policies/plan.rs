//! Turns the changes that a member wants into the actions that it proposes (D242).

use client::Action;
use serde_json::{Map, Value};

use super::{
    change::{Operation, PolicyChange, SOFTWARE_PUBLISHER},
    lint::HOST_DATA,
};

/// Who has chosen the claims of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimOrigin {
    /// The member has written them, so they gain no requirement.
    File,
    /// cgs has derived them from a digest, a deployment, evidence, a statement or a key, and completes them.
    Derived,
}

/// The actions that change a contract's attestation policy.
#[derive(Debug, Default)]
pub struct PolicyPlan {
    pub actions: Vec<Action>,
    /// One for each change whose clean rooms could present recorded evidence.
    pub warnings: Vec<String>,
    /// Whether the member must agree that an addition has become a replacement. Otherwise, clean rooms would have to
    /// match both the added publisher and the policy's host data.
    pub replaces_instead: bool,
}

impl PolicyPlan {
    /// Plans the changes in order, starting from the `policy` in force.
    pub fn new(
        contract: &str,
        wanted: impl IntoIterator<Item = (PolicyChange, ClaimOrigin)>,
        mut policy: Map<String, Value>,
    ) -> Self {
        let mut plan = Self::default();
        for (mut wanted, origin) in wanted {
            if wanted.operation == Operation::Add
                && wanted.claims.contains_key(SOFTWARE_PUBLISHER)
                && policy.contains_key(HOST_DATA)
            {
                wanted.operation = Operation::Replace;
                plan.replaces_instead = true;
            }
            let admits = wanted.operation != Operation::Remove;
            for mut change in wanted.adapt_to(&policy, origin) {
                if admits && origin == ClaimOrigin::Derived {
                    change = change.requiring_nonce(&policy);
                }
                plan.warnings.extend(change.nonce_warning(&policy).filter(|_| admits));
                policy = change.apply_to(policy);
                plan.actions.push(change.action(contract));
            }
        }
        plan
    }
}

#[cfg(test)]
mod tests {
    use protocol::consent::PolicyEdit;
    use serde_json::json;

    use super::*;
    use crate::policies::lint::NO_HOST_DATA;

    fn resulting(
        change: PolicyChange,
        origin: ClaimOrigin,
        before: &Map<String, Value>,
    ) -> (Map<String, Value>, PolicyPlan) {
        let plan = PolicyPlan::new("study", [(change, origin)], before.clone());
        (PolicyEdit::new("study", &plan.actions).apply(before), plan)
    }

    #[test]
    fn only_derived_claims_are_completed() {
        for change in [PolicyChange::for_host_data("aa"), PolicyChange::for_guest("aa", "bb")] {
            let (stated, plan) = resulting(change.clone(), ClaimOrigin::File, &Map::new());
            assert_eq!((&stated, plan.warnings.len()), (&change.claims, 1));
            assert!(resulting(change, ClaimOrigin::Derived, &Map::new()).0.len() > stated.len());
        }
        let (_, plan) = resulting(PolicyChange::for_guest("aa", "bb"), ClaimOrigin::Derived, &Map::new());
        assert!(plan.warnings.is_empty(), "{plan:?}");
    }

    #[test]
    fn removing_the_last_host_data_never_admits_every_container() {
        let before = PolicyChange::for_host_data("aa").with_default_claims().claims;
        let listed = [json!(["aa"]), json!([NO_HOST_DATA, "aa"]), json!([true, "aa"])];
        for (origin, digests) in itertools::iproduct!([ClaimOrigin::File, ClaimOrigin::Derived], listed) {
            let claims = Map::from_iter([(HOST_DATA.to_owned(), digests)]);
            let removal = PolicyChange { operation: Operation::Remove, claims, ..PolicyChange::for_host_data("") };
            let (after, plan) = resulting(removal, origin, &before);
            assert_eq!((&after[HOST_DATA], plan.warnings.len()), (&json!([NO_HOST_DATA]), 0));
        }
    }

    #[test]
    fn removing_the_last_publisher_never_admits_every_container() {
        let publishers = |names: &[&str]| PolicyChange {
            claims: Map::from_iter([(SOFTWARE_PUBLISHER.to_owned(), json!(names))]),
            ..PolicyChange::for_host_data("")
        };
        let host_data_left = |before: PolicyChange| {
            let removal = PolicyChange { operation: Operation::Remove, ..publishers(&["a"]) };
            resulting(removal, ClaimOrigin::Derived, &before.claims).0.get(HOST_DATA).cloned()
        };
        assert_eq!(host_data_left(publishers(&["a"]).with_default_claims()), Some(json!([NO_HOST_DATA])));
        assert_eq!(host_data_left(publishers(&["a", "b"]).with_default_claims()), None);
        assert_eq!(host_data_left(publishers(&["a"])), None);

        let blocked = PolicyChange::for_host_data(NO_HOST_DATA).apply_to(publishers(&["a"]).claims);
        let repair = PolicyChange { operation: Operation::Remove, ..PolicyChange::for_host_data(NO_HOST_DATA) };
        assert_eq!(resulting(repair, ClaimOrigin::File, &blocked).0, publishers(&["a"]).claims);
    }

    #[test]
    fn addition_of_host_data_keeps_a_tightened_requirement() {
        let claims = |digest, fresh: Value| {
            Map::from_iter([(HOST_DATA.to_owned(), json!([digest])), ("container-nonce-bound".to_owned(), fresh)])
        };
        let change = PolicyChange { claims: claims("bb", json!([true])), ..PolicyChange::for_host_data("") };
        let (after, plan) = resulting(change, ClaimOrigin::File, &claims("aa", json!([true, false])));
        assert_eq!((&after["container-nonce-bound"], plan.warnings.len()), (&json!([true]), 0));
    }

    #[test]
    fn publisher_takes_the_place_of_host_data_only_with_agreement() {
        let claims = Map::from_iter([(SOFTWARE_PUBLISHER.to_owned(), json!(["did:x509:a"]))]);
        let publisher = PolicyChange { claims, ..PolicyChange::for_host_data("") };
        let (after, plan) =
            resulting(publisher.clone(), ClaimOrigin::Derived, &PolicyChange::for_host_data("aa").claims);
        assert!(plan.replaces_instead && !after.contains_key(HOST_DATA));
        assert!(!resulting(publisher, ClaimOrigin::Derived, &Map::new()).1.replaces_instead);
    }
}
