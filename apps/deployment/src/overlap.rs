//! Finds the proposals that would change the meaning of a policy change, if both passed in either order (D162).

use std::fmt;

use attestation::policy::keeps_requirements;
use client::{Action, PolicyStatus, Service};
use protocol::consent::PolicyEdit;
use serde_json::{Map, Value};

/// Maximum number of open proposals to combine.
pub(crate) const MAX_PROPOSALS: usize = 16;

/// A reason not to sign a policy change while others are pending.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overlap {
    /// The ID of the other proposal, or `None` if there are too many to check.
    other: Option<String>,
}

impl fmt::Display for Overlap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.other {
            Some(id) => write!(
                f,
                "together with proposal {id:.12}, a proposed change could leave the policy without a requirement that \
                 its voters rely on. Approve only one of the two, or propose each whole policy as a replacement"
            ),
            None => write!(
                f,
                "more than {MAX_PROPOSALS} changes to the policy are open, which is too many to check how they \
                 combine. Reject those that are not needed first"
            ),
        }
    }
}

/// The changes that can still take effect on a contract's attestation policy.
#[derive(Debug, Clone, Default)]
pub struct PendingChanges {
    contract: String,
    in_force: Map<String, Value>,
    /// The ID and changes of each open proposal.
    open: Vec<(String, PolicyEdit)>,
    /// The accepted proposal that replaces the policy on a later date.
    scheduled: Option<(String, PolicyEdit)>,
    has_unread: bool,
}

impl PendingChanges {
    /// Reads the proposals that `status` lists.
    pub async fn read(contract: &str, status: &PolicyStatus, service: &Service) -> client::Result<Self> {
        let mut pending =
            Self { contract: contract.to_owned(), in_force: status.present.claims.clone(), ..Self::default() };
        let ids = &status.present.proposal_ids;
        // The vote on a contract's first policy needs no further round trip.
        if pending.in_force.is_empty() && status.next.is_none() && ids.len() <= 1 {
            return Ok(pending);
        }
        pending.has_unread = ids.len() > MAX_PROPOSALS;
        for id in ids.iter().take(MAX_PROPOSALS) {
            let actions = service.proposal_actions(id).await?;
            pending.open.push((id.clone(), PolicyEdit::new(contract, &actions)));
        }
        if let Some(next) = &status.next {
            let actions = service.proposal_actions(&next.proposal_id).await?;
            pending.scheduled = Some((next.proposal_id.clone(), PolicyEdit::new(contract, &actions)));
        }
        Ok(pending)
    }

    /// Checks a proposal's actions, which may or may not be among the open proposals.
    pub fn overlap_with(&self, actions: &[Action]) -> Option<Overlap> {
        self.overlap(&PolicyEdit::new(&self.contract, actions))
    }

    pub(crate) fn any_overlap(&self) -> Option<Overlap> {
        self.open.iter().find_map(|(_, edit)| self.overlap(edit))
    }

    fn overlap(&self, own: &PolicyEdit) -> Option<Overlap> {
        let found = |other: &String| Overlap { other: Some(other.clone()) };
        if own.is_empty() {
            return None;
        }
        if self.has_unread {
            return Some(Overlap { other: None });
        }
        let mut others = self.open.iter().filter(|(_, other)| other != own);
        // Several removals can delete a claim that no two of them would.
        let mut combined = self.in_force.clone();
        for (id, other) in others.clone().chain(&self.scheduled) {
            if other.only_removes() && !own.fails_on(&other.apply(&combined)) {
                combined = other.apply(&combined);
            }
            if self.overtakes(other, own) || loses_requirement(own, &self.in_force, &combined) {
                return Some(found(id));
            }
        }
        others.find(|(_, other)| self.overtakes(own, other)).map(|(id, _)| found(id))
    }

    fn overtakes(&self, first: &PolicyEdit, second: &PolicyEdit) -> bool {
        let changed = first.apply(&self.in_force);
        // The host's clock can make a scheduled policy appear to be in force early.
        loses_requirement(second, &self.in_force, &changed)
            || (first.is_scheduled() && loses_requirement(second, &changed, &self.in_force))
    }
}

fn loses_requirement(edit: &PolicyEdit, read: &Map<String, Value>, actual: &Map<String, Value>) -> bool {
    !edit.fails_on(actual) && !keeps_requirements(&edit.apply(read), actual, &edit.apply(actual))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn change(verb: &str, kind: &str, claims: &Value) -> Vec<Action> {
        let from = (verb == "schedule").then_some("2100-01-01T00:00:00Z");
        let verb = verb.replace("schedule", "replace");
        let args = json!({"contractId": "trial", "type": verb, "policyType": kind, "claims": claims, "from": from});
        vec![Action::new("set_clean_room_policy", args)]
    }

    fn beside(open: &[Action]) -> PendingChanges {
        PendingChanges {
            contract: "trial".into(),
            in_force: Map::from_iter([
                ("nitro-pcr0".to_owned(), json!(["x", "y"])),
                ("nitro-age".to_owned(), json!([1])),
            ]),
            open: vec![("other".into(), PolicyEdit::new("trial", open))],
            ..PendingChanges::default()
        }
    }

    #[test]
    fn d161_addition_is_checked_after_a_replacement_that_could_precede_it() {
        let hosts = json!({"trusted-host-operator": ["helio"]});
        let addition = change("add", "nitro", &json!({"nitro-nonce-bound": true}));
        let replacement = change("replace", "trusted-host", &hosts);
        assert_eq!(beside(&addition).any_overlap(), None);
        for (open, own) in [(&addition, &replacement), (&replacement, &addition)] {
            let overlap = beside(open).overlap_with(own).unwrap();
            assert_eq!(overlap.other.unwrap(), "other");
        }
        let scheduled = PendingChanges {
            scheduled: Some(("next".into(), PolicyEdit::new("trial", &change("schedule", "trusted-host", &hosts)))),
            ..beside(&addition)
        };
        assert_eq!(scheduled.any_overlap().unwrap().other.unwrap(), "next");
    }

    #[test]
    fn removals_conflict_only_if_they_delete_a_claim() {
        let image = |verb, value| change(verb, "nitro", &json!({"nitro-pcr0": value}));
        let pending = beside(&image("remove", "x"));
        assert!(pending.overlap_with(&image("remove", "y")).is_some());
        assert_eq!(pending.overlap_with(&image("add", "z")), None);
    }

    #[test]
    fn endorser_does_not_count_as_stricter_than_the_default_endorser() {
        let claims = |claims: Value| claims.as_object().unwrap().clone();
        let read = claims(json!({"x-ms-sevsnpvm-hostdata": ["a"], "x-ms-sevsnpvm-launchmeasurement": ["m"]}));
        let actual = claims(json!({"x-ms-sevsnpvm-hostdata": ["b"]}));
        let addition = change("add", "snp-caci", &json!({"uvm_endorsements-did": "other"}));
        assert!(loses_requirement(&PolicyEdit::new("trial", &addition), &read, &actual));
    }

    #[test]
    fn decoy_proposals_do_not_hide_an_overlap() {
        let pending =
            PendingChanges { has_unread: true, ..beside(&change("add", "nitro", &json!({"nitro-pcr0": "z"}))) };
        assert!(pending.any_overlap().is_some());
        assert_eq!(pending.overlap_with(&[]), None);
    }

    /// Parses a change such as `add a1=x a2=y`. A claim's letter is its kind of evidence, and `c1` is a minimum version.
    fn edit(text: &str) -> PolicyEdit {
        let name = |short: &str| match short {
            "b1" => "tdx-mrtd".to_owned(),
            "c1" => "container-software-svn".to_owned(),
            _ => short.replace('a', "nitro-pcr"),
        };
        let (verb, claims) = text.split_once(' ').unwrap();
        let claims = claims.split(' ').map(|claim| claim.split_once('=').unwrap());
        let claims = claims.map(|(short, values)| (name(short), values.split(',').collect::<Value>()));
        PolicyEdit::new("trial", &change(verb, "nitro", &claims.collect()))
    }

    #[test]
    fn d162_overtaken_edit_counts_only_if_no_requirement_is_lost() {
        let read = edit("add a1=x,y a2=x c1=1,9,10").apply(&Map::new());
        for (earlier, later, expected) in [
            ("add a1=z", "add b1=x", true),
            ("add a1=z", "remove a1=x", true),
            ("remove a1=x", "add a1=z", true),
            ("remove a1=x", "remove a1=y", false),
            ("remove a2=x", "add a1=z", false),
            ("remove a1=x,y a2=x", "add a3=x", false),
            ("add a3=x", "remove a1=x,y a2=x", false),
            ("replace b1=x", "add a3=x", false),
            ("replace b1=x", "add a1=z", false),
            ("replace b1=x", "add a1=z a2=x", true),
            ("replace a3=x", "add a3=y", false),
            ("replace a1=z a2=x a3=x", "add a1=w", true),
            ("replace a1=z a2=x", "add a2=y", false),
            ("add a1=z a2=z", "add a1=w a2=w", false),
            ("add a1=z", "add a1=w", true),
            ("replace a3=x", "add a4=x", true),
            ("remove c1=9", "remove c1=10", false),
            ("replace a1=x a2=x", "remove a1=x", false),
            ("remove a2=x", "replace a3=x", true),
        ] {
            let actual = edit(earlier).apply(&read);
            let [intended, result] = [&read, &actual].map(|policy| edit(later).apply(policy));
            let found = keeps_requirements(&intended, &actual, &result);
            assert_eq!(found, expected, "{later} after {earlier}");
        }
    }
}
