//! Compares a contract with the one that it replaces, so that a voter sees what the replacement changes.

use std::collections::BTreeSet;

use client::{Names, Service, TermsStatus};
use itertools::Itertools;
use protocol::{
    Principal,
    terms::{Terms, TermsDocument},
};
use serde_json::Value;

use super::{
    TermDescription, document_in_force, facts, fetch_countersigners,
    label::{END, PARTIES, PURPOSE, REPLACES, RESULTS},
    reader_name,
};
use crate::{
    Phrase,
    agreement::purpose::{Purpose, StatedText, read_recorded},
    voting::check::unless_refused,
};

/// Labels of the terms that are listed first.
const LEADING_LABELS: [&str; 3] = [PARTIES, END, RESULTS];

/// How a contract's text, purpose and terms differ from those in force for the contract that it replaces.
#[derive(Debug)]
pub struct Replacement {
    /// ID of the replaced contract.
    pub replaced: String,
    /// `None` if either contract's terms cannot be read.
    pub changes: Option<Vec<TermChange>>,
    /// The old and the new text, if the caller can read both.
    pub texts: Option<[Value; 2]>,
    /// The replaced contract's data, as the service reports that the ledger records it.
    pub recorded: Value,
    /// The reviewers and recipients that the replaced contract lacks, if its terms can be read.
    pub new_readers: Vec<Phrase>,
    /// The countersigners that the replacement inherits.
    pub countersigners: Vec<Phrase>,
    /// Whether the replacement has key release limits.
    pub has_limits: bool,
}

/// The provisions of one term that only one of two contracts contains. They can include text written by members.
#[derive(Debug)]
pub struct TermChange {
    pub label: String,
    pub removed: Vec<Phrase>,
    pub added: Vec<Phrase>,
}

impl Replacement {
    /// Compares a contract with the one that it replaces. Returns `None` if `terms` replace no contract.
    pub async fn fetch(
        service: &Service,
        terms: &Value,
        text: &StatedText,
        names: &Names,
    ) -> client::Result<Option<Self>> {
        let known = Terms::from_json_lossy(terms);
        let Some(replaced) = known.replaces.clone() else {
            return Ok(None);
        };
        let inherited = Box::pin(fetch_countersigners(service, &replaced, &known, names));
        let (status, contract, inherited) =
            tokio::join!(service.contract_terms(&replaced), service.contract(&replaced), inherited);
        let before = unless_refused(status)?.as_ref().map(document_in_force);
        let added = before.iter().flat_map(|before| &readers(&known) - &readers(&before.known));
        let new_readers = added.map(|reader| Phrase::default().quote(reader_name(&reader, names))).collect();
        let both = before.zip(TermsDocument::read(terms));
        let mut changes = both.map(|(before, after)| changes(&before, &after, names));
        let recorded = unless_refused(contract)?.map(|contract| contract.data);
        let old_text = match &recorded {
            Some(recorded) => read_recorded(service, &replaced, recorded).await?,
            None => None,
        };
        let texts = old_text.zip(text.clone()).map(|((before, old_purpose), (after, purpose))| {
            if let Some(changes) = &mut changes {
                changes.splice(..0, purpose_change(old_purpose, purpose));
            }
            [before, after]
        });
        Ok(Some(Self {
            replaced,
            changes,
            texts,
            recorded: recorded.unwrap_or_default(),
            new_readers,
            countersigners: inherited?,
            has_limits: known.limits.len() > known.countersigners().count(),
        }))
    }
}

impl TermChange {
    /// Returns the old and the new provisions, each as one text.
    pub fn texts(&self, format: impl Fn(&Phrase) -> String) -> [String; 2] {
        [&self.removed, &self.added].map(|provisions| provisions.iter().map(&format).join("; "))
    }
}

/// Returns everybody whom the terms allow to read results, as a reviewer or as a recipient.
pub(crate) fn readers(terms: &Terms) -> BTreeSet<Principal> {
    let reviewers = terms.results.iter().flat_map(|results| &results.reviewers).map(Principal::member);
    reviewers.chain(terms.results.iter().flat_map(|results| results.recipients.clone())).collect()
}

/// Like [`facts`], but starts with the parties, the end date and the review of results, even if the terms omit them.
pub fn overview(terms: &TermsDocument, status: Option<&TermsStatus>, names: &Names) -> Vec<TermDescription> {
    let mut facts = facts(terms, status, names);
    if !facts.iter().any(|fact| fact.label == RESULTS) {
        let nobody = "results do not need approval. The workloads in the clean rooms decide who receives them";
        facts.push(TermDescription::new(RESULTS, vec![Phrase::new(nobody)]));
    }
    facts.sort_by_key(|fact| {
        let position = LEADING_LABELS.iter().position(|label| *label == fact.label);
        position.unwrap_or(LEADING_LABELS.len())
    });
    facts
}

/// Pairs each new item with the matching old item, then appends the old items that were removed.
pub fn pair_up<T>(mut old: Vec<T>, new: Vec<T>, is_same: impl Fn(&T, &T) -> bool) -> Vec<(Option<T>, Option<T>)> {
    let mut pairs = Vec::new();
    for now in new {
        let earlier = old.iter().position(|candidate| is_same(candidate, &now)).map(|at| old.remove(at));
        pairs.push((earlier, Some(now)));
    }
    pairs.extend(old.into_iter().map(|gone| (Some(gone), None)));
    pairs
}

pub(crate) fn changes(before: &TermsDocument, after: &TermsDocument, names: &Names) -> Vec<TermChange> {
    let [old, new] = [before, after].map(|terms| overview(terms, None, names));
    let mut changes = Vec::new();
    for (old, new) in pair_up(old, new, |old, new| old.label == new.label) {
        let (old, new) = (old.as_ref(), new.as_ref());
        let Some(term) = new.or(old).filter(|term| term.label != REPLACES) else {
            continue;
        };
        let (removed, added) = (only_in(old, new), only_in(new, old));
        if !removed.is_empty() || !added.is_empty() {
            let label = term.label.clone();
            changes.push(TermChange { label, removed, added });
        }
    }
    changes
}

fn purpose_change(before: Option<Purpose>, after: Option<Purpose>) -> Option<TermChange> {
    let provisions =
        |purpose: Option<Purpose>| Vec::from_iter(purpose.map(|purpose| Phrase::new(&purpose.to_string())));
    (before != after).then(|| TermChange {
        label: PURPOSE.to_owned(),
        removed: provisions(before),
        added: provisions(after),
    })
}

/// Returns the provisions of `term` that `other` lacks.
fn only_in(term: Option<&TermDescription>, other: Option<&TermDescription>) -> Vec<Phrase> {
    let Some(term) = term else { return Vec::new() };
    let is_missing = |phrase: &&Phrase| other.is_none_or(|other| !other.phrases.contains(phrase));
    let raw = term.value.clone().filter(|_| other.is_none_or(|other| other.value != term.value));
    term.phrases.iter().filter(is_missing).cloned().chain(raw.map(|raw| Phrase::default().quote(raw))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn compare(before: &Value, after: &Value) -> Vec<TermChange> {
        let [before, after] = [before, after].map(|terms| TermsDocument::read(terms).unwrap());
        changes(&before, &after, &Names::default())
    }

    #[test]
    fn every_omitted_term_is_reported_as_removed() {
        let before = json!({
            "parties": ["ada"], "validUntil": "2099-07-01T00:00:00Z", "sealed": true, "moon": 1, "replaces": "a",
            "limits": [{"kind": "secret", "most": 20}], "budgets": [{"name": "people", "most": 1000}],
            "results": {"reviewers": ["ada"], "needs": 1, "recipients": [{"id": "ada", "idType": "member"}]},
        });
        assert!(compare(&before, &before).is_empty());
        let found = compare(&before, &json!({"parties": ["ada"], "replaces": "b"}));
        let labels: Vec<&str> = found.iter().map(|change| change.label.as_str()).collect();
        assert_eq!(labels, ["End", "Results", "Release limits", "Budgets", "Text", "moon"]);
        assert!(found.iter().all(|change| change.removed.len() == 1), "{found:?}");
        assert!(found[1].added[0].to_string().starts_with("results do not need approval"));
    }

    #[test]
    fn weaker_provisions_and_new_permissions_are_reported() {
        let kept = json!({"name": "hours", "most": 1000});
        let before = json!({"budgets": [kept, {"name": "people", "most": 1000, "onlyApproved": true}]});
        let after = json!({"budgets": [{"name": "people", "most": 1000}, kept], "spark": true});
        let [budgets, spark] = compare(&before, &after).try_into().unwrap();
        let texts = |phrases: &[Phrase]| phrases.iter().map(Phrase::to_string).collect::<Vec<_>>();
        assert_eq!(texts(&budgets.removed), ["people: 1; only approved analyses"]);
        assert_eq!(texts(&budgets.added), ["people: 1"]);
        assert_eq!((spark.removed.len(), spark.added.len()), (0, 1));
    }
}
