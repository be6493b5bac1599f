//! Marks a position in a line of source text.

use text_diff::{one_line, visible};
use unicode_width::UnicodeWidthStr as _;

/// Maximum number of characters that are shown on each side of the position.
const CONTEXT_CHARS: usize = 100;

/// Returns the printable form of a line, and a second line with a caret under the character number `column`, counted
/// from 1. Without a column, the whole line is marked.
pub(crate) fn point_at(line: &str, column: Option<usize>) -> [String; 2] {
    let part = |start: usize, count: usize| {
        let text: String = line.chars().skip(start).take(count).collect();
        visible(&one_line(&text.replace('\t', "    "))).into_owned()
    };
    let ellipsis = |is_cut| if is_cut { "…" } else { "" };
    let index = column.unwrap_or(1).saturating_sub(1);
    let start = index.saturating_sub(CONTEXT_CHARS);
    let before = ellipsis(start > 0).to_owned() + &part(start, index - start);
    let after = part(index, CONTEXT_CHARS) + ellipsis(line.chars().skip(index).count() > CONTEXT_CHARS);
    let carets = if column.is_some() { 1 } else { after.width().max(1) };
    let marker = " ".repeat(before.width()) + &"^".repeat(carets);
    [before + &after, marker]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caret_is_under_its_character() {
        assert_eq!(point_at("\t契 x", Some(4)), ["    契 x", "       ^"]);
        assert_eq!(point_at("by x", None), ["by x", "^^^^"]);
        let [line, marker] = point_at(&format!("{0}\u{1b}X{0}", "a".repeat(500)), Some(502));
        assert_eq!(line.chars().position(|c| c == 'X'), marker.find('^'));
        assert!(line.len() < 250 && !line.contains('\u{1b}'), "{line}");
    }
}
