//! Previews how an uploaded file would change a draft, so that the user notices a wrong file before saving.

use askama::filters::Safe;
use serde_json::Value;

use crate::document_view::{self, Difference, TimeLimit};

/// Minimum number of clauses before the page warns that most of the text has changed.
const MIN_CLAUSES: usize = 5;

/// Maximum size of the changed clauses in the preview. Larger changes are shown on the draft page after saving.
const MAX_SHOWN_BYTES: usize = 400_000;

/// A summary of how an uploaded file would change a draft.
#[derive(Debug, Clone)]
pub(super) struct UploadPreview {
    /// A summary of the change count, such as `3 of 299 clauses changed`.
    pub(super) count: String,
    /// Whether so much has changed that the file is probably a different document.
    pub(super) is_other_text: bool,
    /// The changed clauses as HTML, or `None` if there are none or they exceed `MAX_SHOWN_BYTES`.
    changed: Option<String>,
}

impl UploadPreview {
    /// Compares the current text with the text that would be saved.
    pub(super) fn new(before: &Value, after: &Value) -> Self {
        let difference = document_view::difference(Some(before), Some(after), TimeLimit::start());
        let Difference { changes, total, ref changed, .. } = difference;
        Self {
            count: match changes {
                0 => "The file matches the current text, so nothing will change".to_owned(),
                _ => difference.summary(after),
            },
            // At least four fifths of the clauses changed.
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
    fn upload_of_unrelated_text_is_flagged() {
        let text = |word: &str, changed: usize| {
            let clause =
                |n: usize| format!("{n}. Clause {n} is about {}.\n\n", if n <= changed { word } else { "data" });
            Value::from((1..=10).map(clause).collect::<String>())
        };
        let effect = |changed: usize| UploadPreview::new(&text("data", 0), &text("leases", changed));
        assert_eq!((effect(1).count.as_str(), effect(1).is_other_text), ("1 of 10 clauses changed", false));
        assert_eq!((effect(9).count.as_str(), effect(9).is_other_text), ("9 of 10 clauses changed", true));
        assert!(effect(0).changed.is_none() && effect(0).count.starts_with("The file matches the current text"));
    }
}
