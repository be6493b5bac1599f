use std::time::Duration;

use serde_json::Value;
use similar::TextDiff;

/// Time limit for finding a minimal diff. Any member can propose a completely unrelated document, for which the search
/// would take hours. Once the limit is reached, the diff is longer than necessary.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a unified diff of two strings with three lines of context, or an empty string if they are equal. A changed
/// long line is followed by lines starting with `\` that show the changed words.
pub fn texts(old_name: &str, new_name: &str, old: &str, new: &str) -> String {
    if old == new {
        return String::new();
    }
    with_changed_words(
        &diff(DIFF_TIMEOUT, old, new).unified_diff().context_radius(3).header(old_name, new_name).to_string(),
    )
}

/// Returns a diff of two records, without a file header. `None` means that the record does not exist.
pub fn changes(before: Option<&Value>, after: Option<&Value>) -> String {
    changes_within(DIFF_TIMEOUT, before, after)
}

/// Like [`changes`], but with a custom time limit for finding a minimal diff.
pub fn changes_within(timeout: Duration, before: Option<&Value>, after: Option<&Value>) -> String {
    let [before, after] = render_both(before, after);
    with_changed_words(&diff(timeout, &before, &after).unified_diff().context_radius(3).to_string())
}

fn diff<'a>(timeout: Duration, old: &'a str, new: &'a str) -> TextDiff<'a, 'a, 'a, str> {
    TextDiff::configure().timeout(timeout).diff_lines(old, new)
}

/// Returns a diff of two documents, each rendered by [`lines`](crate::lines()).
pub fn documents(old_name: &str, new_name: &str, old: &Value, new: &Value) -> String {
    let [old, new] = render_both(Some(old), Some(new));
    texts(old_name, new_name, &old, &new)
}

/// Renders the old and new documents in the same layout for diffing. Strings are shown as plain text only if neither
/// document is another kind of JSON value, so that the string `"42"` never looks identical to the number `42`.
fn render_both(old: Option<&Value>, new: Option<&Value>) -> [String; 2] {
    let are_texts = [old, new].into_iter().flatten().all(Value::is_string);
    [old, new].map(|document| match document {
        None => String::new(),
        Some(document) if are_texts => lines(document),
        Some(document) => render_nested(document) + "\n",
    })
}

// Highlights changes within long lines. Word processors save each paragraph as one line, in which a changed word is
// hard to spot.

/// Length in bytes at which a line counts as long. Also the maximum length of the changed part that is highlighted.
const LONG_LINE_BYTES: usize = 160;

/// Number of context words shown on each side of a change.
const CONTEXT_WORDS: usize = 4;

/// Annotates a diff by appending the changed words to each pair of long lines that differ in only a few words.
pub(crate) fn with_changed_words(difference: &str) -> String {
    let mut marked = String::with_capacity(difference.len());
    let mut removed = Vec::new();
    let mut added = Vec::new();
    let mut is_in_hunk = false;
    for line in difference.split_inclusive('\n') {
        let begins_group = match line.chars().next() {
            Some('+' | '\\') => false,
            Some('-') => !added.is_empty(),
            _ => true,
        };
        if begins_group {
            marked += &changed_words(&removed, &added).unwrap_or_default();
            removed.clear();
            added.clear();
        }
        // Lines before the first hunk belong to the diff header.
        is_in_hunk |= line.starts_with("@@");
        match line.chars().next() {
            Some('-') if is_in_hunk => removed.push(line),
            Some('+') if is_in_hunk => added.push(line),
            _ => {}
        }
        marked += line;
    }
    marked + &changed_words(&removed, &added).unwrap_or_default()
}

/// Returns the words that differ between a removed line and an added line, or `None` if the lines are short or differ
/// too much.
fn changed_words(removed: &[&str], added: &[&str]) -> Option<String> {
    let ([old], [new]) = (removed, added) else { return None };
    if old.len().max(new.len()) < LONG_LINE_BYTES {
        return None;
    }
    let [old, new] = [old, new].map(|line| {
        let text = line.get(1..).unwrap_or_default();
        text.trim_end_matches('\n').split(' ').collect::<Vec<_>>()
    });
    if old == new {
        return None;
    }
    let (begin, end) = common_ends(&old, &new);
    let part = |words: &[&str]| {
        let from = begin.saturating_sub(CONTEXT_WORDS);
        let to = (words.len() - end + CONTEXT_WORDS).min(words.len());
        let text = words.get(from..to)?.join(" ");
        let before = if from > 0 { "… " } else { "" };
        let after = if to < words.len() { " …" } else { "" };
        (text.len() <= LONG_LINE_BYTES).then(|| format!("{before}{text}{after}"))
    };
    Some(format!("\\ before: {}\n\\ now:    {}\n", part(&old)?, part(&new)?))
}

/// Returns the lengths of the common prefix and the common suffix of two lists.
pub(crate) fn common_ends(one: &[&str], other: &[&str]) -> (usize, usize) {
    let begin = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    let rest = one.len().min(other.len()) - begin;
    let ends = one.iter().rev().zip(other.iter().rev()).take(rest);
    (begin, ends.take_while(|(one, other)| one == other).count())
}

const INDENT: usize = 2;
/// Maximum indentation, in spaces. Without a limit, rendering a deeply nested list would increase its size more than a
/// hundredfold.
const MAX_INDENT: usize = 16 * INDENT;

/// Renders a document for display: a string as plain text, and any other value as JSON with one field per line.
///
/// A multi-line string inside JSON is printed below its field name, with each line prefixed by `|` so that it cannot be
/// mistaken for a field. The output is meant for people and is not valid JSON.
pub fn lines(document: &Value) -> String {
    match document {
        Value::String(text) => text.clone(),
        other => render_nested(other),
    }
}

/// Returns a document in editable form, and whether that form is plain text rather than JSON.
pub fn editable(document: &Value) -> (String, bool) {
    match document {
        Value::String(text) => (text.clone(), true),
        other => (serde_json::to_string_pretty(other).unwrap_or_default() + "\n", false),
    }
}

/// Renders a value as it would appear inside another document, so that plain text is shown as a JSON string.
pub(crate) fn render_nested(document: &Value) -> String {
    let mut text = String::new();
    write_value(&mut text, document, 0);
    text
}

fn write_value(out: &mut String, value: &Value, indent: usize) {
    match value {
        Value::String(text) if is_multiline(value) => write_block(out, text, indent + INDENT),
        Value::Array(items) if !items.is_empty() => {
            let items = items.iter().map(|item| (None, item));
            write_list(out, ('[', ']'), items, indent);
        }
        Value::Object(members) if !members.is_empty() => {
            let members = members.iter().map(|(name, item)| (Some(name), item));
            write_list(out, ('{', '}'), members, indent);
        }
        other => *out += &other.to_string(),
    }
}

fn is_multiline(value: &Value) -> bool {
    value.as_str().is_some_and(|text| text.trim_end_matches('\n').contains('\n'))
}

fn write_list<'a>(
    out: &mut String,
    (open, close): (char, char),
    items: impl ExactSizeIterator<Item = (Option<&'a String>, &'a Value)>,
    indent: usize,
) {
    let last = items.len();
    out.push(open);
    for (number, (name, item)) in (1..).zip(items) {
        start_line(out, indent + INDENT);
        if let Some(name) = name {
            *out += &format!("{}: ", Value::from(name.as_str()));
        }
        write_value(out, item, indent + INDENT);
        // Omit the comma after a multi-line string, where it would look like part of the string.
        if number < last && !is_multiline(item) {
            out.push(',');
        }
    }
    start_line(out, indent);
    out.push(close);
}

/// Appends a multi-line string as `|`-prefixed lines, plus a note if it lacks a trailing newline.
fn write_block(out: &mut String, text: &str, indent: usize) {
    out.push('|');
    let whole = text.strip_suffix('\n');
    for part in whole.unwrap_or(text).split('\n') {
        start_line(out, indent);
        out.push('|');
        if !part.is_empty() {
            out.push(' ');
            *out += part;
        }
    }
    if whole.is_none() {
        start_line(out, indent);
        *out += "\\ no trailing newline";
    }
}

fn start_line(out: &mut String, indent: usize) {
    out.push('\n');
    out.extend(std::iter::repeat_n(' ', indent.min(MAX_INDENT)));
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn deep_nesting_does_not_inflate_rendered_size() {
        let text = format!("{}{}0{}", "[".repeat(120), "0,".repeat(1000), "]".repeat(120));
        let document: Value = serde_json::from_str(&text).unwrap();
        let rendered = lines(&document);
        assert!(rendered.len() < 20 * text.len(), "{} bytes", rendered.len());
        assert_eq!(serde_json::from_str::<Value>(&rendered).unwrap(), document);
    }
    use crate::texts;

    #[test]
    fn equal_texts_have_no_difference() {
        assert_eq!(texts("a", "b", "x\n", "x\n"), "");
        assert_eq!(documents("a", "b", &json!({"x": 1}), &json!({"x": 1})), "");
    }

    #[test]
    fn diff_of_unrelated_texts_finishes_in_bounded_time() {
        let text = |step: u64| (0..120_000).map(|n: u64| format!("{}\n", n * step % 120_011)).collect::<String>();
        let old = text(7);
        let new = text(48_611);
        let started = std::time::Instant::now();
        let difference = texts("a", "b", &old, &new);
        assert!(difference.lines().count() > 100_000);
        assert!(started.elapsed() < 20 * DIFF_TIMEOUT, "{:?}", started.elapsed());
    }

    #[test]
    fn changed_field_diffs_as_one_line() {
        let diff = documents("service", "file", &json!({"a": 1, "b": 2}), &json!({"a": 1, "b": 3}));
        assert!(diff.starts_with("--- service\n+++ file\n@@"), "{diff}");
        assert!(diff.contains("\n-  \"b\": 2\n+  \"b\": 3\n"), "{diff}");
        assert!(diff.contains("\n   \"a\": 1,\n"), "{diff}");
    }

    #[test]
    fn changed_line_in_string_diffs_as_one_line() {
        let text =
            |number: u32| (1..300).map(|at| format!("§ {at}  {}\n", if at == 10 { number } else { at })).collect();
        let old: String = text(70);
        let new: String = text(7000);
        let plain = documents("service", "file", &json!(old), &json!(new));
        let nested = documents("service", "file", &json!({"text": old, "x": 1}), &json!({"text": new, "x": 1}));
        for (difference, change) in
            [(&plain, "\n-§ 10  70\n+§ 10  7000\n"), (&nested, "\n-    | § 10  70\n+    | § 10  7000\n")]
        {
            assert!(difference.contains(change), "{difference}");
            assert_eq!(difference.lines().count(), 11, "{difference}");
        }
    }

    #[test]
    fn string_differs_from_lookalike_json() {
        for (text, value) in [("5", json!(5)), ("{\n  \"a\": 1\n}", json!({"a": 1})), ("{}", json!({}))] {
            assert!(documents("a", "b", &json!(text), &value).contains("\n-"), "{text}");
        }
        assert!(documents("a", "b", &json!("x"), &json!("x\n")).contains("\n-x\n"));
    }

    #[test]
    fn added_and_removed_records_are_shown() {
        let text = json!("a\nb\n");
        let record = json!({"data": "a\nb\n"});
        assert!(changes(Some(&text), Some(&json!("a\nc\n"))).ends_with(" a\n-b\n+c\n"));
        assert!(changes(None, Some(&text)).ends_with("\n+a\n+b\n"));
        assert!(changes(Some(&record), None).contains("\n-  \"data\": |\n-    | a\n"));
    }

    fn paragraph(most: u32) -> String {
        let clause = |at: u32| {
            format!("§ {at} The hospital sends group {at}, at most {} people. ", if at == 9 { most } else { 7 })
        };
        (1..20).map(clause).collect()
    }

    #[test]
    fn changed_words_in_long_line_are_highlighted() {
        let marked = |label: &str, most: u32| format!("\\ {label} … group 9, at most {most} people. § 10 The …\n");
        let expected = marked("before:", 70) + &marked("now:   ", 7000);
        let old = paragraph(70);
        let new = paragraph(7000);
        assert!(texts("a", "b", &old, &new).ends_with(&expected));
        let between = |line: &str| format!("first\n{line}\nlast\n");
        let difference = texts("a", "b", &between(&old), &between(&new));
        assert!(difference.ends_with(&format!("{expected} last\n")), "{difference}");
    }

    #[test]
    fn other_diffs_get_no_word_highlights() {
        let long = paragraph(70);
        let ended = format!("{long}\n");
        for (old, new) in [
            ("at most 70\n", "at most 7000\n"),
            (long.as_str(), "something else"),
            (long.as_str(), ended.as_str()),
            ("", long.as_str()),
        ] {
            let difference = texts(&long, &long.to_uppercase(), old, new);
            assert!(!difference.contains("\\ before"), "{difference}");
        }
    }

    #[test]

    fn json_without_multiline_strings_is_pretty_printed() {
        for value in [
            json!({"a": {"b": [1, 2.5, "x\n", {}], "é\"": []}, "c": null}),
            json!([[], [true, "a\tb"]]),
            json!({}),
            json!(7),
        ] {
            assert_eq!(lines(&value), serde_json::to_string_pretty(&value).unwrap());
        }
    }

    #[test]

    fn multiline_string_renders_as_plain_lines() {
        assert_eq!(lines(&json!("§ 1 \"a\"\n§ 2\n")), "§ 1 \"a\"\n§ 2\n");
        let value = json!({"data": "§ 1 \"a\"\n\n\"state\": 1\n", "list": ["a\nb", 1], "z": 0});
        let expected = r#"{
  "data": |
    | § 1 "a"
    |
    | "state": 1
  "list": [
    |
      | a
      | b
      \ no trailing newline
    1
  ],
  "z": 0
}"#;
        assert_eq!(lines(&value), expected);
    }
}
