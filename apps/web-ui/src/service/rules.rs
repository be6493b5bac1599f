//! Compares the service's constitution with the default constitution that ships with cgs.

use std::{collections::BTreeSet, time::Duration};

use askama::filters::Safe;
use serde_json::Value;

use crate::text::escape;

/// Maximum number of diff lines shown on the page.
const MAX_LINES: usize = 400;
/// Number of unchanged context lines shown around a change.
const CONTEXT_LINES: usize = 3;
/// Time limit for finding a minimal diff. Once it expires, the diff may be longer than necessary.
const TIMEOUT: Duration = Duration::from_millis(40);

/// The service's constitution, compared with the default constitution.
pub(super) struct Rules {
    /// Hex-encoded SHA-256 digest of the constitution.
    pub(super) digest: String,
    /// Diff against the default constitution, or `None` if the two are identical.
    pub(super) difference: Option<Difference>,
}

pub(crate) struct Difference {
    /// Actions that only the second (new) constitution defines.
    pub(crate) further: Vec<String>,
    /// Actions that only the first (old) constitution defines.
    pub(crate) missing: Vec<String>,
    pub(crate) added_lines: usize,
    pub(crate) removed_lines: usize,
    /// The changed lines and their context, as HTML.
    pub(crate) lines: Safe<String>,
    /// Number of diff lines omitted from the page.
    pub(crate) more: usize,
}

impl Rules {
    pub(super) fn new(constitution: &str) -> Self {
        let shipped = sandbox::DEFAULT_CONSTITUTION;
        Self {
            digest: crypto::sha256_hex(constitution),
            difference: (constitution != shipped).then(|| Difference::new(shipped, constitution)),
        }
    }
}

impl Difference {
    pub(crate) fn new(shipped: &str, constitution: &str) -> Self {
        let (before, after) = changed_part(shipped, constitution);
        let before = Value::from(before);
        let after = Value::from(after);
        let difference = text_diff::changes_within(TIMEOUT, Some(&before), Some(&after));
        let count = |mark: char| difference.lines().filter(|line| line.starts_with(mark)).count();
        let known = action_names(shipped);
        let now = action_names(constitution);
        let only = |some: &BTreeSet<&str>, others: &BTreeSet<&str>| {
            some.difference(others).map(|name| (*name).to_owned()).collect()
        };
        Self {
            further: only(&now, &known),
            missing: only(&known, &now),
            added_lines: count('+'),
            removed_lines: count('-'),
            lines: Safe(difference.lines().take(MAX_LINES).map(render_line).collect()),
            more: difference.lines().count().saturating_sub(MAX_LINES),
        }
    }
}

/// Strips the common leading and trailing lines of two documents, apart from a few context lines. This keeps it fast to
/// diff a small change in a long document, even on a busy machine.
fn changed_part<'a>(before: &'a str, after: &'a str) -> (String, String) {
    let before: Vec<&str> = before.lines().collect();
    let after: Vec<&str> = after.lines().collect();
    let same = |pair: &(&&'a str, &&'a str)| pair.0 == pair.1;
    let start = before.iter().zip(&after).take_while(same).count();
    let most = before.len().min(after.len()) - start;
    let end = before.iter().rev().zip(after.iter().rev()).take(most).take_while(same).count();
    let start = start.saturating_sub(CONTEXT_LINES);
    let end = end.saturating_sub(CONTEXT_LINES);
    let part = |lines: &[&str]| lines.get(start..lines.len() - end).unwrap_or_default().join("\n") + "\n";
    (part(&before), part(&after))
}

/// Renders one line of a unified diff as HTML.
fn render_line(line: &str) -> String {
    let (mark, text) = line.split_at_checked(1).unwrap_or(("", line));
    match mark {
        "+" => format!("<ins>{}</ins>\n", escape(text)),
        "-" => format!("<del>{}</del>\n", escape(text)),
        "@" => "…\n".into(),
        // Omit diff lines that start with a backslash, which only repeat the changed words of the preceding long line.
        "\\" => String::new(),
        _ => format!("{}\n", escape(text)),
    }
}

/// Extracts the action names from a constitution's source. The action table consists of pairs whose first element is
/// the name.
fn action_names(constitution: &str) -> BTreeSet<&str> {
    let is_name = |name: &&str| {
        name.contains('_') && name.bytes().all(|c| c == b'_' || c.is_ascii_lowercase() || c.is_ascii_digit())
    };
    let first = constitution.split('[').skip(1).filter_map(|pair| {
        let (name, rest) = pair.trim_start().strip_prefix('"')?.split_once('"')?;
        rest.trim_start().starts_with(',').then_some(name)
    });
    first.filter(is_name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_constitution_has_no_diff() {
        assert!(Rules::new(sandbox::DEFAULT_CONSTITUTION).difference.is_none());
        let actions = action_names(sandbox::DEFAULT_CONSTITUTION);
        assert!(actions.len() > 60 && actions.contains("set_member") && actions.contains("enable_ca"), "{actions:?}");
    }

    #[test]
    fn diff_lists_changed_lines_and_actions() {
        let changed = sandbox::DEFAULT_CONSTITUTION.replace("[\"remove_member\",", "[\n  \"expel_member\",");
        let difference = Rules::new(&changed).difference.unwrap();
        assert_eq!(
            (difference.further, difference.missing),
            (vec!["expel_member".into()], vec!["remove_member".into()])
        );
        assert!(difference.removed_lines > 0 && difference.more == 0);
        assert_eq!(difference.added_lines, 2 * difference.removed_lines);
        assert!(difference.lines.0.contains("<ins>  &#34;expel_member&#34;"), "{}", difference.lines.0);
    }

    #[test]
    fn changed_part_keeps_context_lines() {
        let text = |middle: &str| format!("1\n2\n3\n4\n{middle}5\n6\n7\n8\n");
        assert_eq!(
            changed_part(&text("a\n"), &text("b\nc\n")),
            ("2\n3\n4\na\n5\n6\n7\n".into(), "2\n3\n4\nb\nc\n5\n6\n7\n".into())
        );
        assert_eq!(changed_part("a\n", "a\na\n"), ("a\n".into(), "a\na\n".into()));
    }

    #[test]
    fn unrelated_constitution_diff_is_bounded_and_escaped() {
        let other: String = (0..9000).map(|number| format!("<script>{number}\n")).collect();
        let difference = Rules::new(&other).difference.unwrap();
        assert!(difference.more > 0 && !difference.lines.0.contains("<script>"));
        assert!(difference.lines.0.len() < 80_000, "{}", difference.lines.0.len());
    }
}
