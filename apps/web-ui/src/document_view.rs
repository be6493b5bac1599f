//! Renders a document as a "sheet" of numbered clauses, and shows word-level differences between two versions.

mod clauses;
mod full_page;
mod json;
mod language;
mod typeset;
mod word_diff;

use askama::filters::Safe;
use serde_json::Value;
pub(crate) use text_diff::{TimeLimit, identities};

use crate::{
    signatures::{self, Signature},
    text::escape,
};
pub(crate) use clauses::{MarkedDocument, excerpt_list, mark_new_clauses};
pub(crate) use full_page::{
    ClauseAnnotations, ComparisonBaseline, DocumentView, clause_id, format_change_count, headings,
};
pub(crate) use language::language;
pub(crate) use word_diff::words;

/// A rendered diff of two documents.
pub(crate) struct Difference {
    /// The changed clauses and their neighbouring clauses, as HTML.
    pub(crate) changed: Safe<String>,
    /// Whether `changed` omits or shortens anything.
    pub(crate) is_partial: bool,
    /// Number of changed clauses.
    pub(crate) changes: usize,
    /// Total number of clauses, or of lines for a JSON document.
    pub(crate) total: usize,
}

impl Difference {
    /// Returns a summary such as "2 of 8 clauses changed". JSON documents are counted in lines.
    pub(crate) fn summary(&self, after: &Value) -> String {
        let units = if after.is_string() { "clauses" } else { "lines" };
        format!("{} of {} {units} changed", self.changes, self.total)
    }
}

/// Renders a document as HTML: a string as numbered clauses, and any other JSON value with syntax highlighting.
pub(crate) fn document(data: &Value) -> Safe<String> {
    Safe(match data {
        Value::String(text) => clauses::sheet(text),
        other => json::sheet(other),
    })
}

/// Selects which HTML element around a rendered document is styled as a sheet of paper.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SheetFrame {
    /// The document's own HTML element is styled as the sheet of paper.
    Own,
    /// An enclosing HTML element, which also contains the signatures, is styled as the sheet of paper.
    Shared,
}

impl SheetFrame {
    fn class(self) -> &'static str {
        if self == Self::Own { r#" class="sheet""# } else { "" }
    }

    fn for_signatures(signatures: &[Signature]) -> Self {
        if signatures.is_empty() { Self::Own } else { Self::Shared }
    }
}

/// Adds signatures below a document that was rendered with [`SheetFrame::for_signatures`].
fn with_signatures(Safe(text): Safe<String>, signatures: &[Signature]) -> Safe<String> {
    if signatures.is_empty() {
        return Safe(text);
    }
    Safe(format!(r#"<div class="sheet">{text}{}</div>"#, signatures::html(signatures).0))
}

/// Diffs two documents. `None` represents a document that does not exist.
pub(crate) fn difference(before: Option<&Value>, after: Option<&Value>, limit: TimeLimit) -> Difference {
    match (before, after) {
        (None | Some(Value::String(_)), Some(Value::String(after))) => {
            clauses::difference(before.and_then(Value::as_str).unwrap_or_default(), after, limit)
        }
        (Some(Value::String(before)), None) => clauses::difference(before, "", limit),
        _ => json::difference(before, after, limit),
    }
}

/// Renders two labelled documents side by side, using one column where they agree and two where they differ.
pub(crate) fn sides(left: (&str, &Value), right: (&str, &Value), limit: TimeLimit) -> Safe<String> {
    Safe(match (left.1, right.1) {
        (Value::String(one), Value::String(other)) => full_page::sides((left.0, one), (right.0, other), limit),
        _ => json::sides(left, right, limit),
    })
}

/// Renders a list with its added and removed items marked.
pub(crate) fn changed_list(before: &[String], now: &[String]) -> Safe<String> {
    let gone = before.iter().filter(|item| !now.contains(item));
    let gone = gone.map(|item| format!("<li><del>{}</del></li>", escape(item)));
    let items = now.iter().map(|item| match before.contains(item) {
        true => format!("<li>{}</li>", escape(item)),
        false => format!("<li><ins>{}</ins></li>", escape(item)),
    });
    Safe(format!("<ul>{}</ul>", gone.chain(items).collect::<String>()))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use serde_json::json;

    use super::*;

    #[test]
    fn diffs_on_one_page_share_time_limit() {
        let [one, other] = ["The fee is ten euros.", "The fee is two euros."].map(Value::from);
        let compares_words = |limit| {
            let Safe(beside) = sides(("", &one), ("", &other), limit);
            let Safe(inline) = difference(Some(&one), Some(&other), limit).changed;
            [beside.contains("<mark>two</mark>"), inline.contains("<ins>two</ins>")]
        };
        let hour = Duration::from_secs(3600);
        assert_eq!(compares_words(TimeLimit(Instant::now() + hour)), [true; 2]);
        // No diff starts a time limit of its own after previous diffs have used up the page's limit.
        assert_eq!(compares_words(TimeLimit(Instant::now())), [false; 2]);
        let limit = TimeLimit::start();
        assert!(limit.0 <= Instant::now() + Duration::from_millis(400));
        assert_eq!(limit.within(hour), limit.0);
        assert_eq!(words("a b c", "a b d", TimeLimit(Instant::now())).0, "<del>a b c</del> <ins>a b d</ins>");
    }

    #[test]
    fn signatures_are_rendered_inside_sheet() {
        let ada = [Signature { name: "ada".into(), vote: Some(true), ..Signature::default() }];
        for (data, text) in [(json!("One"), "<ol class=\"clauses\" lang="), (json!({"a": 1}), "<pre lang=")] {
            let render = |signatures: &[Signature]| {
                DocumentView::new(&data, &ComparisonBaseline::Nothing, &ClauseAnnotations::default(), signatures).html.0
            };
            let html = render(&ada);
            assert!(html.starts_with(&format!("<div class=\"sheet\">{text}")), "{html}");
            assert!(html.ends_with("</ol></div>") && html.contains("<ol class=\"signatures\">"), "{html}");
            assert_eq!(render(&[]).replace(r#" id="clause-0""#, ""), document(&data).0);
        }
    }

    #[test]
    fn list_diff_marks_added_and_removed_items() {
        let list = |items: &[&str]| items.iter().map(|&item| item.to_owned()).collect::<Vec<_>>();
        assert_eq!(
            changed_list(&list(&["a", "<b>"]), &list(&["a", "c"])).0,
            "<ul><li><del>&#60;b&#62;</del></li><li>a</li><li><ins>c</ins></li></ul>"
        );
    }
}
