//! Renders a script with line numbers, and the difference between two scripts.

use std::time::{Duration, Instant};

use askama::filters::Safe;
use similar::{Algorithm, ChangeTag, capture_diff_slices_deadline, group_diff_ops};
use tasks::jobs::visible_script;

use crate::text::escape;

/// Number of unchanged lines shown around each change.
const CONTEXT_LINES: usize = 3;

/// Time limit for finding a minimal diff. After that, the diff is still complete, but longer than necessary.
const DIFF_TIMEOUT: Duration = Duration::from_millis(500);

/// Renders every line of a script.
pub(super) fn whole(script: &str) -> Safe<String> {
    let lines = script.lines().zip(1..);
    list(&lines.map(|(text, number)| line(ChangeTag::Equal, number, text)).collect::<String>())
}

/// Renders the changed lines with their context, or returns `None` if the scripts have the same lines. A removed line
/// keeps its old number.
pub(super) fn difference(old: &str, new: &str) -> Option<Safe<String>> {
    let old: Vec<&str> = old.lines().collect();
    let new: Vec<&str> = new.lines().collect();
    if old == new {
        return None;
    }
    let operations = capture_diff_slices_deadline(Algorithm::Myers, &old, &new, Some(Instant::now() + DIFF_TIMEOUT));
    let groups = group_diff_ops(operations, CONTEXT_LINES).into_iter().map(|group| {
        let changes = group.iter().flat_map(|operation| operation.iter_changes(&old, &new));
        let lines = changes.map(|change| {
            let index = change.new_index().or(change.old_index()).unwrap_or_default();
            line(change.tag(), index + 1, change.value())
        });
        lines.collect::<String>()
    });
    let groups: Vec<String> = groups.collect();
    Some(list(&groups.join(r#"<li class="skipped">Unchanged lines</li>"#)))
}

fn list(lines: &str) -> Safe<String> {
    Safe(format!(r#"<ol class="sheet script" translate="no">{lines}</ol>"#))
}

fn line(change: ChangeTag, number: usize, text: &str) -> String {
    let (class, element) = match change {
        ChangeTag::Equal => ("", "code"),
        ChangeTag::Insert => (r#" class="added""#, "ins"),
        ChangeTag::Delete => (r#" class="removed""#, "del"),
    };
    format!(r#"<li data-n="{number}"{class}><{element}>{}</{element}></li>"#, highlighted(text))
}

/// Escapes a line, and highlights its characters outside ASCII. They can imitate ASCII characters, and the highlight
/// also distinguishes a revealed hidden character from an escape sequence that the author typed.
fn highlighted(text: &str) -> String {
    let mut html = String::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (ascii, after) = rest.split_at(rest.find(|c: char| !c.is_ascii()).unwrap_or(rest.len()));
        let (other, after) = after.split_at(after.find(|c: char| c.is_ascii()).unwrap_or(after.len()));
        html += &escape(ascii);
        if !other.is_empty() {
            html += &format!("<mark>{}</mark>", escape(&visible_script(other)));
        }
        rest = after;
    }
    html
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_is_numbered_and_stays_text() {
        let html = whole("a = '<b>'\r\n\nad\u{ad}min = '\u{202e}' + 'а'\n").0;
        let lines = [
            r#"<li data-n="1"><code>a = &#39;&#60;b&#62;&#39;</code></li>"#,
            r#"<li data-n="2"><code></code></li>"#,
            r#"<li data-n="3"><code>ad<mark>\u{ad}</mark>min = &#39;<mark>\u{202e}</mark>&#39; + &#39;<mark>а</mark>"#,
        ];
        assert!(html.contains(&lines.concat()), "{html}");
        assert_eq!(html.matches("<li").count(), 3);
    }

    #[test]
    fn difference_shows_changed_lines_with_their_numbers() {
        let old: String = (1..=20).map(|number| format!("line {number}\n")).collect();
        let new = old.replace("line 2\n", "").replace("line 19\n", "  line 19\n");
        let html = difference(&old, &new).unwrap().0;
        for expected in [
            r#"<li data-n="2" class="removed"><del>line 2</del></li><li data-n="2"><code>line 3</code></li>"#,
            r#"<code>line 5</code></li><li class="skipped">Unchanged lines</li><li data-n="15"><code>line 16</code>"#,
            r#"<li data-n="18" class="added"><ins>  line 19</ins></li>"#,
        ] {
            assert!(html.contains(expected), "{html}");
        }
        assert!(difference(&old, &old).is_none());
    }
}
