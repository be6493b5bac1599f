//! Word-level diffs within a line or clause.

use askama::filters::Safe;
use similar::ChangeTag;
use text_diff::diff_segments;

use super::TimeLimit;
use crate::text::escape;

/// Renders a word-level diff, with removed words struck through and added words underlined.
pub(crate) fn words(before: &str, after: &str, limit: TimeLimit) -> Safe<String> {
    Safe(inline(before, after, limit))
}

/// Renders deletions and insertions inline, in a single run of text.
pub(super) fn inline(before: &str, after: &str, limit: TimeLimit) -> String {
    inline_with(before, after, limit, escape)
}

/// Like [`inline`], but `render` writes the HTML for the consecutive parts of `after`.
pub(super) fn inline_with(
    before: &str,
    after: &str,
    limit: TimeLimit,
    mut render: impl FnMut(&str) -> String,
) -> String {
    let Some(pieces) = diff_segments(before, after, limit) else {
        return format!("{} {}", mark("del", before), mark_html("ins", &render(after))).trim().to_owned();
    };
    let mut html = String::new();
    for (tag, text) in pieces {
        match tag {
            ChangeTag::Equal => html += &render(&text),
            // Indentation decides what a line belongs to, so a changed line break gets a sign.
            ChangeTag::Insert if text.contains('\n') && text.trim().is_empty() => {
                html += &format!("<ins>¶</ins>{}", render(&text));
            }
            ChangeTag::Insert => html += &mark_html("ins", &render(&text)),
            ChangeTag::Delete => {
                html += &mark("del", &text);
                // Separate the deleted word from the inserted word, which would otherwise run together.
                if !text.ends_with(char::is_whitespace) {
                    html.push(' ');
                }
            }
        }
    }
    html
}

/// Renders both strings, highlighting in each the words that the other lacks.
pub(super) fn side_by_side(left: &str, right: &str, limit: TimeLimit) -> [String; 2] {
    let Some(pieces) = diff_segments(left, right, limit) else {
        return [left, right].map(|text| mark("mark", text));
    };
    let side = |other: ChangeTag| {
        let own = pieces.iter().filter(|(tag, _)| *tag != other);
        own.map(|(tag, text)| if *tag == ChangeTag::Equal { escape(text) } else { mark("mark", text) }).collect()
    };
    [side(ChangeTag::Insert), side(ChangeTag::Delete)]
}

fn mark(tag: &str, text: &str) -> String {
    mark_html(tag, &escape(text))
}

/// Wraps `html` in `tag`, leaving leading and trailing whitespace outside the element.
pub(super) fn mark_html(tag: &str, html: &str) -> String {
    let words = html.trim();
    match html.split_once(words).filter(|_| !words.is_empty()) {
        Some((before, after)) => format!("{before}<{tag}>{words}</{tag}>{after}"),
        None => html.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inline(before: &str, after: &str) -> String {
        super::inline(before, after, TimeLimit::start())
    }

    #[test]
    fn only_changed_words_are_marked() {
        assert_eq!(
            inline(
                "The clean room runs trainer 1.4 and nothing else.",
                "The clean room runs trainer 1.5 and nothing else."
            ),
            "The clean room runs trainer <del>1.4</del> <ins>1.5</ins> and nothing else."
        );
        assert_eq!(inline("a b c d", "a x y d"), "a <del>b c</del> <ins>x y</ins> d");
        assert_eq!(inline("a b c", "a b c d"), "a b c<ins>d</ins>".replace("c<ins>", "c <ins>"));
        assert_eq!(inline("same", "same"), "same");
    }

    #[test]
    fn unrelated_strings_are_replaced_in_full() {
        assert_eq!(inline("one two three", "vier fünf"), "<del>one two three</del> <ins>vier fünf</ins>");
        assert_eq!((inline("", "new"), inline("old", "")), ("<ins>new</ins>".into(), "<del>old</del>".into()));
    }

    #[test]
    fn side_by_side_marks_words_unique_to_each_side() {
        let [left, right] = side_by_side("fewer than 10 people.", "fewer than 20 people.", TimeLimit::start());
        assert_eq!((&*left, &*right), ("fewer than <mark>10</mark> people.", "fewer than <mark>20</mark> people."));
    }

    #[test]
    fn html_in_input_is_escaped() {
        assert!(!inline("<b>a</b> x y", "<i>a</i> x y").replace("<del>", "").replace("<ins>", "").contains("<b>"));
    }
}
