//! Renders and diffs JSON documents with syntax highlighting, one object member per line.

use std::time::Duration;

use askama::filters::Safe;
use itertools::Itertools;
use serde_json::Value;
use similar::{Algorithm, DiffOp, capture_diff_slices_deadline};
use strict_input::visible::shorten;
use tasks::voting::decisions::SignedFile;

use super::{
    Difference, SheetFrame, TimeLimit,
    word_diff::{inline, side_by_side},
};
use crate::text::escape;

/// Time limit for the line-level diff of two documents.
const TIMEOUT: Duration = Duration::from_millis(50);
/// Number of unchanged context lines shown around a change.
const CONTEXT_LINES: usize = 3;
/// Maximum length of a context line, in characters. Longer lines are truncated, since the full document follows the
/// diff.
const MAX_CONTEXT_CHARS: usize = 120;

/// Renders a JSON document as syntax-highlighted HTML.
pub(super) fn sheet(data: &Value) -> String {
    sheet_with_frame(data, SheetFrame::Own)
}

/// Like [`sheet`], but `frame` selects whether the document itself or an enclosing element is styled as a sheet of
/// paper.
pub(super) fn sheet_with_frame(data: &Value, frame: SheetFrame) -> String {
    if let Some(SignedFile { name, sha256 }) = SignedFile::from_data(data) {
        return format!(
            "<div{}><p>The file <b><bdi>{}</bdi></b>, which cgs neither stores nor displays.</p>\
             <p>SHA-256: <code>{}</code></p></div>",
            frame.class(),
            escape(&text_diff::one_line(&name)),
            escape(&text_diff::one_line(&sha256))
        );
    }
    let lines = lines(Some(data)).iter().map(|line| highlight_line(line)).join("\n");
    wrap_in_sheet(&lines, frame)
}

fn wrap_in_sheet(html: &str, frame: SheetFrame) -> String {
    let class = frame.class();
    // `lang` is empty because keys and values can be in different languages.
    format!(r#"<pre{class} lang="" translate="no">{html}</pre>"#)
}

fn lines(data: Option<&Value>) -> Vec<String> {
    match data {
        None => Vec::new(),
        // Keep a string quoted and on one line, so that a diff never confuses it with structured JSON.
        Some(text @ Value::String(_)) => vec![text.to_string()],
        Some(data) => text_diff::lines(data).lines().map(str::to_owned).collect(),
    }
}

/// Highlights the strings and numbers in a line of JSON. Object keys keep the default text colour.
fn highlight_line(line: &str) -> String {
    let mut html = String::new();
    let mut rest = line;
    if line.trim_start().starts_with('|') {
        // This line is part of a multi-line string value.
        return highlight_string(line);
    }
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '"' => end_of_string(rest),
            c if c.is_ascii_alphanumeric() || c == '-' => {
                rest.find(|c: char| !(c.is_ascii_alphanumeric() || "+-.".contains(c))).unwrap_or(rest.len())
            }
            c => c.len_utf8(),
        };
        let (token, after) = rest.split_at_checked(length).unwrap_or((rest, ""));
        html += &match first {
            '"' if !after.starts_with(':') => highlight_string(token),
            c if c.is_ascii_alphanumeric() || c == '-' => format!("<b>{}</b>", escape(token)),
            _ => escape(token),
        };
        rest = after;
    }
    html
}

/// Highlights a JSON string. A right-to-left string is isolated so that it does not reorder the surrounding tokens.
fn highlight_string(token: &str) -> String {
    let direction = if text_diff::is_right_to_left(token) == Some(true) { r#" dir="rtl""# } else { "" };
    format!("<i{direction}>{}</i>", escape(token))
}

/// Returns the byte length of the JSON string literal at the start of `text`.
fn end_of_string(text: &str) -> usize {
    let mut is_escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => return at + 1,
            _ => {}
        }
    }
    text.len()
}

fn compare(before: &[String], after: &[String], limit: TimeLimit) -> Vec<DiffOp> {
    capture_diff_slices_deadline(Algorithm::Myers, before, after, Some(limit.within(TIMEOUT)))
}

/// Renders a line-by-line diff of two JSON documents.
pub(super) fn difference(before: Option<&Value>, after: Option<&Value>, limit: TimeLimit) -> Difference {
    let old = lines(before);
    let new = lines(after);
    let mut html = Vec::new();
    let mut changes = 0;
    let mut hidden = false;
    let ops = compare(&old, &new, limit);
    for (at, op) in ops.iter().enumerate() {
        let old = old.get(op.old_range()).unwrap_or_default();
        let new = new.get(op.new_range()).unwrap_or_default();
        if matches!(op, DiffOp::Equal { .. }) {
            let first = if at == 0 { 0 } else { CONTEXT_LINES };
            let last = if at + 1 == ops.len() { 0 } else { CONTEXT_LINES };
            let mut same = |lines: &[String]| {
                hidden |= lines.iter().any(|line| line.chars().count() > MAX_CONTEXT_CHARS);
                // A long context line would push the changed lines off the screen.
                html.extend(lines.iter().map(|line| highlight_line(&shorten(line, MAX_CONTEXT_CHARS))));
            };
            if new.len() > first + last + 1 {
                same(new.get(..first).unwrap_or_default());
                same(&["  …".to_owned()]);
                same(new.get(new.len() - last..).unwrap_or_default());
                hidden = true;
            } else {
                same(new);
            }
            continue;
        }
        changes += old.len().max(new.len());
        html.extend(mark_changed_lines(old, new, limit));
    }
    Difference {
        changed: Safe(wrap_in_sheet(&html.join("\n"), SheetFrame::Own)),
        is_partial: hidden,
        changes,
        total: new.len().max(old.len()),
    }
}

/// Marks changed words if the old and new lines pair up one to one. Otherwise, marks whole lines.
fn mark_changed_lines(old: &[String], new: &[String], limit: TimeLimit) -> Vec<String> {
    if old.len() == new.len() {
        let lines = old.iter().zip(new);
        return lines.map(|(old, new)| inline(old, new, limit)).collect();
    }
    let whole = |tag: &str, line: &String| {
        let text = line.trim_start();
        format!("{}<{tag}>{}</{tag}>", " ".repeat(line.len() - text.len()), escape(text))
    };
    old.iter().map(|line| whole("del", line)).chain(new.iter().map(|line| whole("ins", line))).collect()
}

/// Shows two documents side by side.
pub(super) fn sides(left: (&str, &Value), right: (&str, &Value), limit: TimeLimit) -> String {
    let one = lines(Some(left.1));
    let other = lines(Some(right.1));
    let mut marked_one = Vec::new();
    let mut marked_other = Vec::new();
    for op in compare(&one, &other, limit) {
        let one = one.get(op.old_range()).unwrap_or_default();
        let other = other.get(op.new_range()).unwrap_or_default();
        if matches!(op, DiffOp::Equal { .. }) {
            marked_one.extend(one.iter().map(|line| highlight_line(line)));
            marked_other.extend(other.iter().map(|line| highlight_line(line)));
            continue;
        }
        // Pad the shorter side with empty lines to keep both sides aligned.
        for at in 0..one.len().max(other.len()) {
            let [one, other] = match (one.get(at), other.get(at)) {
                (Some(one), Some(other)) => side_by_side(one, other, limit),
                (one, other) => [one, other]
                    .map(|line| line.map(|line| format!("<mark>{}</mark>", escape(line))).unwrap_or_default()),
            };
            marked_one.push(one);
            marked_other.push(other);
        }
    }
    let side = |name: &str, lines: Vec<String>| {
        format!("<div><small>{}</small> <pre lang=\"\" translate=\"no\">{}</pre></div>", escape(name), lines.join("\n"))
    };
    format!(r#"<div class="sheet sides">{}{}</div>"#, side(left.0, marked_one), side(right.0, marked_other))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn difference(before: Option<&Value>, after: Option<&Value>) -> Difference {
        super::difference(before, after, TimeLimit::start())
    }

    #[test]
    fn values_are_highlighted_but_keys_are_not() {
        let html = sheet(&json!({"a\"b": "x: \"1\"", "n": -1.5, "t": true, "l": ["<b>"]}));
        for part in [
            "&#34;a\\&#34;b&#34;: <i>&#34;x: \\&#34;1\\&#34;&#34;</i>",
            "<b>-1.5</b>",
            "<b>true</b>",
            "<i>&#34;&#60;b&#62;&#34;</i>",
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
    }

    #[test]
    fn changed_value_is_marked_inline() {
        let text =
            |days: u32| json!({"purpose": "train", "deletedAfterDays": days, "list": (0..20).collect::<Vec<_>>()});
        let found = difference(Some(&text(90)), Some(&text(30)));
        assert_eq!(found.changes, 1);
        let changed = found.changed.0;
        assert!(changed.contains("<del>90,</del> <ins>30,</ins>"), "{changed}");
        assert!(changed.contains('…') && found.is_partial, "{changed}");
    }

    #[test]
    fn long_context_lines_are_truncated_then_shown_in_full() {
        let text = |program: &str| json!({"policy": "ö".repeat(500), "program": program});
        let found = difference(Some(&text("1.4")), Some(&text("1.5")));
        assert!(found.changed.0.len() < 600 && found.changed.0.contains("ö…"), "{}", found.changed.0);
        assert!(found.is_partial && sheet(&text("1.5")).contains(&"ö".repeat(500)));
    }

    #[test]
    fn new_document_is_marked_as_inserted() {
        let found = difference(None, Some(&json!({"a": 1})));
        assert_eq!((found.changes, found.is_partial), (3, false));
        assert!(found.changed.0.contains("  <ins>&#34;a&#34;: 1</ins>"), "{}", found.changed.0);
    }

    #[test]
    fn string_differs_from_identical_looking_json() {
        assert!(difference(Some(&json!({"a": 1})), Some(&json!("{\n  \"a\": 1\n}"))).changes > 0);
    }
}
