//! What the text of a file changes in a draft. The page says it before anybody saves: the file can be the wrong one.

use askama::filters::Safe;
use serde_json::Value;

use crate::document_view::{self, Difference, TimeLimit};

/// Smallest text in which many changes are a warning, in clauses.
const MIN_CLAUSES: usize = 5;

/// Most bytes of the changed clauses that are shown: those of a longer change are on the page of the draft, once it is saved.
const MAX_SHOWN_BYTES: usize = 400_000;

/// The changes of a text.
#[derive(Debug, Clone)]
pub(super) struct Effect {
    /// Such as `3 of 299 clauses change`.
    pub(super) count: String,
    /// Whether hardly anything stays as it is.
    pub(super) is_other_text: bool,
    /// The changed clauses, as a sheet; `None` if there are none.
    changed: Option<String>,
}

impl Effect {
    /// Compares the present text with the one that would be saved.
    pub(super) fn new(before: &Value, after: &Value) -> Self {
        let difference = document_view::difference(Some(before), Some(after), TimeLimit::new());
        let Difference {
            changes,
            total,
            ref changed,
            ..
        } = difference;
        Self {
            count: match changes {
                0 => "The file matches the current text, so nothing will change".to_owned(),
                _ => difference.count(after),
            },
            // Four of five.
            is_other_text: total >= MIN_CLAUSES && changes * 5 >= total * 4,
            changed: (changes > 0 && changed.0.len() <= MAX_SHOWN_BYTES).then(|| changed.0.clone()),
        }
    }

    pub(super) fn changed(&self) -> Option<Safe<&str>> {
        self.changed.as_deref().map(Safe)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_another_text_is_noticed() {
        let text = |word: &str, changed: usize| {
            let clause = |n: usize| {
                format!(
                    "{n}. Clause {n} is about {}.\n\n",
                    if n <= changed { word } else { "data" }
                )
            };
            Value::from((1..=10).map(clause).collect::<String>())
        };
        let effect = |changed: usize| Effect::new(&text("data", 0), &text("leases", changed));
        assert_eq!(
            (effect(1).count.as_str(), effect(1).is_other_text),
            ("1 of 10 clauses changed", false)
        );
        assert_eq!(
            (effect(9).count.as_str(), effect(9).is_other_text),
            ("9 of 10 clauses changed", true)
        );
        assert!(effect(0).changed.is_none() && effect(0).count.starts_with("The file matches the current text"));
    }
}
