//! Finds who could profit from a copy of the service, which sees neither later charges nor a withdrawal (D118, D126).
//!
//! An owner's client refuses such a copy, so results that nobody can read before the owner approves them are safe. The
//! ledger records neither who hosts the nodes nor what a workload outputs, so the findings state these as conditions.

use connection::finding::{Concern, RiskFinding};
use protocol::{
    ActionView, JsonFields as _, Principal,
    terms::{Terms, key},
};
use serde_json::Value;

use crate::{Action, Names, Result, Service};

const ABUSE: &str = "could use a copy of the service to exceed your budget and ignore your withdrawal";

impl Service {
    /// Returns who could use a copy of the service to exceed the caller's budget and ignore its withdrawal, under a
    /// contract with these terms. The finding never blocks a request.
    pub async fn copy_exposure(&self, contract: &str, terms: Option<&Value>) -> Result<Option<RiskFinding>> {
        self.copy_exposure_under(contract, terms.map(Terms::from_json_lossy)).await
    }

    /// Returns the exposure under the terms that `action` sets, or to which it adds first reviewers.
    pub(crate) async fn proposed_copy_exposure(&self, action: &Action) -> Result<Option<RiskFinding>> {
        let Some((contract, arguments)) = ActionView::from(action).contract().zip(action.args.as_ref()) else {
            return Ok(None);
        };
        match action.name.as_str() {
            "set_contract" => self.copy_exposure(contract, arguments.pointer("/contract/terms")).await,
            "extend_contract" if !arguments.list(key::FIRST_REVIEWERS).is_empty() => {
                let current = serde_json::json!(self.contract_terms(contract).await?.terms);
                let terms = extend_review(Terms::from_json_lossy(&current), arguments);
                self.copy_exposure_under(contract, Some(terms)).await
            }
            _ => Ok(None),
        }
    }

    async fn copy_exposure_under(&self, contract: &str, terms: Option<Terms>) -> Result<Option<RiskFinding>> {
        if self.countersigns(contract)? {
            return Ok(None);
        }
        let (members, quote) = tokio::try_join!(self.members(), self.quote())?;
        let names = Names::new(&members);
        Ok(exposure(contract, terms.as_ref(), self.calling_member(), &names, quote.is_virtual()))
    }
}

/// Describes the exposure of `owner`, which is `None` for a user. A contract without terms on a service without a TEE
/// promises nothing against the host, and has no finding. Nor has an owner that must countersign.
pub(super) fn exposure(
    contract: &str,
    terms: Option<&Terms>,
    owner: Option<&str>,
    names: &Names,
    is_virtual: bool,
) -> Option<RiskFinding> {
    let warning = |text: String| Some(RiskFinding::new(Concern::UnreviewedResults, text));
    if terms.map_or(is_virtual, |terms| terms.lists_countersigner(owner)) {
        return None;
    }
    let Some(review) = terms.and_then(|terms| terms.results.as_ref()) else {
        return warning(format!("the contract {contract} has no result review, so whoever hosts the nodes {ABUSE}"));
    };
    let others: Vec<&String> = review.reviewers.iter().filter(|id| Some(id.as_str()) != owner).collect();
    let needs_owner = others.len() < review.needed();
    let readers = others.iter().filter(|id| !needs_owner || review.looks_early(&Principal::member(id.as_str())));
    let readers: Vec<&str> = readers.map(|id| names.of(id)).collect();
    if readers.is_empty() {
        let text = format!(
            "you review the results of {contract} first. If its policy admits a custom workload with other outputs, \
             the nodes' host {ABUSE}"
        );
        return Some(RiskFinding::new(Concern::CustomWorkload, text));
    }
    let when = if !needs_owner {
        "without your approval"
    } else if terms.is_some_and(|terms| terms.private_outputs) {
        "before you approve them (only the recipient of private outputs reviews last)"
    } else {
        "before you approve them"
    };
    warning(format!(
        "{} can read the results of {contract} {when}. If {} hosts the nodes, it {ABUSE}. So could any host, if the \
         policy admits a custom workload",
        readers.join(" and "),
        readers.join(" or ")
    ))
}

/// Applies an extension's new member IDs and first reviewers to the review terms.
fn extend_review(mut terms: Terms, extension: &Value) -> Terms {
    if let Some(review) = &mut terms.results {
        let first = review.first_reviewers.get_or_insert_default();
        let recipients = review.recipients.iter_mut().map(|recipient| &mut recipient.id);
        for id in review.reviewers.iter_mut().chain(first.iter_mut()).chain(recipients) {
            let party = extension.list(key::PARTIES).iter().find(|party| party.text("id") == Some(id.as_str()));
            if let Some(new) = party.and_then(|party| party.text("newId")) {
                *id = new.to_owned();
            }
        }
        let added = extension.list(key::FIRST_REVIEWERS).iter().filter_map(Value::as_str);
        first.extend(added.map(str::to_owned));
    }
    terms
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn terms(reviewers: &[&str], first: &[&str], needs: u64) -> Terms {
        let recipients = ["me", "ada"].map(Principal::member);
        let review = json!({"reviewers": reviewers, "firstReviewers": first, "needs": needs, "recipients": recipients});
        Terms::from_json_lossy(&json!({ "results": review }))
    }

    fn finding(terms: &Terms) -> RiskFinding {
        let found = exposure("c", Some(terms), Some("me"), &Names::default(), false).unwrap();
        assert!(!found.is_blocking() && found.text.contains(ABUSE), "{found}");
        found
    }

    #[test]
    fn d126_everyone_who_reads_without_the_owner_is_named() {
        let both = ["me", "ada"];
        let private = Terms { private_outputs: true, ..terms(&both, &["ada"], 2) };
        for (terms, expected) in [
            (Terms::from_json_lossy(&json!({})), "no result review"),
            (terms(&both, &both, 2), "before you approve them. If ada hosts"),
            (terms(&both, &["me"], 1), "without your approval. If ada hosts"),
            (terms(&["ada"], &[], 1), "without your approval. If ada hosts"),
            (terms(&["me", "ada", "cedar"], &["me"], 3), "If cedar hosts"),
            (terms(&["me", "ada", "cedar"], &["ada"], 3), "If ada or cedar hosts"),
            (private, "private outputs reviews last). If ada hosts"),
        ] {
            let found = finding(&terms);
            assert!(found.concern == Concern::UnreviewedResults && found.text.contains(expected), "{found}");
        }
    }

    #[test]
    fn d126_only_a_custom_workload_exposes_the_only_first_reviewer() {
        for terms in [terms(&["me", "ada"], &["me"], 2), terms(&["me"], &[], 1)] {
            assert_eq!(finding(&terms).concern, Concern::CustomWorkload);
        }
    }

    #[test]
    fn d126_extension_exposes_the_owner_to_a_new_first_reviewer() {
        let extension = json!({"parties": [{"id": "ada", "newId": "ada2"}], "firstReviewers": ["ada2"]});
        let found = finding(&extend_review(terms(&["me", "ada"], &["me"], 2), &extension));
        assert!(found.text.contains("If ada2 hosts"), "{found}");
    }

    #[test]
    fn d182_only_the_listed_owner_is_safe_from_copies() {
        let terms = Terms { limits: vec![protocol::terms::Limit::for_countersigner("me")], ..Terms::default() };
        let is_exposed = |owner| exposure("c", Some(&terms), owner, &Names::default(), false).is_some();
        assert_eq!([Some("me"), Some("ada"), None].map(is_exposed), [false, true, true]);
    }

    #[test]
    fn contract_without_terms_has_a_finding_only_in_a_tee() {
        for is_virtual in [false, true] {
            assert_eq!(exposure("c", None, None, &Names::default(), is_virtual).is_none(), is_virtual);
        }
    }
}
