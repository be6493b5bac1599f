//! Highlights changes in sealed text. The service keeps only its latest version, so the member agent stores digests of
//! the clauses that each viewer has seen. Any new, changed or moved clause is highlighted in full.

use std::collections::BTreeSet;

use serde_json::Value;
use similar::{Algorithm, ChangeTag, capture_diff_slices_deadline};

use super::shown;
use crate::{
    context::PartContext,
    document_view::{self, MarkedDocument, TimeLimit},
};

/// Length of a truncated clause digest, which is enough to distinguish the clauses of one contract.
const DIGEST_BYTES: usize = 12;

/// The clause digests of the sealed text that a page shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SealedClauses {
    /// The key under which the member agent stores the digests.
    thing: String,
    digests: Vec<String>,
}

/// The changes in sealed text since the viewer last saw it.
pub(crate) struct SealedChanges {
    /// The rendered text, with new clauses highlighted.
    pub(crate) text: MarkedDocument,
    /// Number of clauses that have been removed.
    pub(crate) removed: usize,
    /// Digests of the clauses that the viewer has already seen.
    known: BTreeSet<String>,
    /// Whether the content is plain text with clauses. Other formats cannot be highlighted.
    has_clauses: bool,
}

fn digest(clause: &str) -> String {
    let digest = crypto::sha256(clause.as_bytes());
    hex::encode(digest.get(..DIGEST_BYTES).unwrap_or_default())
}

impl SealedClauses {
    /// Computes the clause digests of a contract's text.
    pub(crate) fn new(contract: &str, text: &Value) -> Self {
        let clauses = document_view::identities(text);
        Self { thing: format!("sealed/{contract}"), digests: clauses.iter().map(|clause| digest(clause)).collect() }
    }

    /// Compares the text with what the viewer saw previously. Returns `None` on the first viewing.
    pub(crate) fn unread(&self, context: &PartContext, text: &Value) -> Option<SealedChanges> {
        let (known, _) = shown::previous_state(context, &self.thing, &self.digests)?;
        Some(self.compare_with(&known, text))
    }

    fn compare_with(&self, earlier: &[String], text: &Value) -> SealedChanges {
        let now: BTreeSet<String> = self.digests.iter().cloned().collect();
        let mut known: BTreeSet<String> = earlier.iter().cloned().collect();
        let removed = known.difference(&now).count();
        // A clause in another place can have another meaning, so it counts as new.
        let deadline = Some(TimeLimit::start().0);
        for run in capture_diff_slices_deadline(Algorithm::Patience, earlier, self.digests.as_slice(), deadline) {
            for change in run.iter_changes(earlier, self.digests.as_slice()) {
                if change.tag() == ChangeTag::Insert {
                    known.remove(change.value_ref());
                }
            }
        }
        SealedChanges {
            text: document_view::mark_new_clauses(text, |clause| !known.contains(&digest(clause))),
            removed,
            known,
            has_clauses: text.is_string(),
        }
    }

    /// Records that the viewer has been shown this text.
    pub(crate) fn mark_shown(&self, context: &PartContext) {
        shown::mark_shown(context, &self.thing, self.digests.clone());
    }
}

impl SealedChanges {
    /// Returns whether a clause, given by its [identity](document_view::identities), is new to the viewer.
    pub(crate) fn is_new(&self, clause: &str) -> bool {
        !self.known.contains(&digest(clause))
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.text.changes + self.removed > 0
    }

    /// Summarises the changes in a sentence.
    pub(crate) fn summary(&self) -> String {
        if !self.has_clauses && self.is_changed() {
            return "The text has changed since you last read it. Previous versions of a sealed text are not kept"
                .to_owned();
        }
        // A changed clause counts as both a new clause and a removed clause, because only clause digests are compared.
        let changed = match (self.text.changes, self.removed) {
            (0, 0) => return "Unchanged since you last read it".to_owned(),
            (0, 1) => return "1 clause has been removed since you last read the text".to_owned(),
            (0, removed) => return format!("{removed} clauses have been removed since you last read the text"),
            (1, _) => "1 clause has changed".to_owned(),
            (changes, _) => format!("{changes} clauses have changed"),
        };
        format!("{changed} since you last read the text (highlighted). Previous versions of a sealed text are not kept")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn moved_clause_of_a_sealed_text_is_highlighted() {
        let known = SealedClauses::new("trial", &json!("May:\n\nMust not:\n\nSell.\n\nIdentify.\n\nKeep.")).digests;
        let now = json!("May:\n\nSell.\n\nIdentify.\n\nMust not:\n\nKeep.");
        let changed = SealedClauses::new("trial", &now).compare_with(&known, &now);
        assert!(changed.is_changed() && changed.text.html.0.contains("<ins>Must not:</ins>"));
    }

    #[test]
    fn sealed_text_changes_are_detected_from_digests() {
        let text = |days: &str| json!(format!("Purpose.\n\nData stay {days} days.\n\nLaw."));
        let known = SealedClauses::new("trial", &text("30")).digests;
        let compared = |now: &Value| SealedClauses::new("trial", now).compare_with(&known, now);
        assert!(!compared(&text("30")).is_changed());
        let changed = compared(&text("3"));
        assert!(changed.is_changed() && changed.text.html.0.contains("<ins>Data stay 3 days.</ins>"));
        assert!(changed.summary().contains("1 clause has changed"), "{}", changed.summary());
        let shorter = compared(&json!("Purpose.\n\nLaw."));
        assert_eq!((shorter.text.changes, shorter.removed), (0, 1));
        assert!(shorter.summary().starts_with("1 clause has been removed"), "{}", shorter.summary());

        let known = SealedClauses::new("trial", &json!({"days": 30})).digests;
        let now = json!({"days": 3});
        let changed = SealedClauses::new("trial", &now).compare_with(&known, &now);
        assert!(changed.summary().starts_with("The text has changed"), "{}", changed.summary());
    }
}
