//! Restores a draft's line spacing after a round trip through a word processor. Word processors turn every line into a
//! paragraph, which would otherwise make every multi-line clause appear changed.

use similar::{Algorithm, DiffOp, capture_diff_slices};
use strict_input::visible::collapse_whitespace;

/// Maximum number of lines to compare.
const MAX_LINES: usize = 20_000;

/// A non-empty line and the whitespace that separates it from the previous line.
struct Line<'a> {
    gap: &'a str,
    text: &'a str,
}

/// Splits `text` into its non-empty lines.
fn lines(text: &str) -> Vec<Line<'_>> {
    let mut lines = Vec::new();
    let mut start = 0;
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        let end = at + line.trim_end().len();
        if !line.trim().is_empty() {
            lines.push(Line {
                gap: text.get(start..at).unwrap_or_default(),
                text: text.get(at..end).unwrap_or_default(),
            });
            start = end;
        }
        at += line.len();
    }
    lines
}

/// Returns each non-empty line with its whitespace normalised.
pub(super) fn normalized_lines(text: &str) -> Vec<String> {
    let words = lines(text).into_iter().map(|line| collapse_whitespace(line.text));
    words.collect()
}

/// Returns `text` with the line spacing of `earlier`, wherever the lines correspond.
pub(super) fn restore_spacing(earlier: &str, text: &str) -> String {
    let (before, after) = (lines(earlier), lines(text));
    if before.is_empty() || before.len().max(after.len()) > MAX_LINES {
        return text.to_owned();
    }
    let mut gaps: Vec<&str> = after.iter().map(|line| line.gap).collect();
    for op in capture_diff_slices(Algorithm::Patience, &normalized_lines(earlier), &normalized_lines(text)) {
        let (old, new) = match op {
            DiffOp::Equal { old_index, new_index, len } => (old_index..old_index + len, new_index..new_index + len),
            DiffOp::Replace { old_index, old_len, new_index, new_len } => {
                (old_index..old_index + old_len, new_index..new_index + new_len)
            }
            DiffOp::Delete { .. } => continue,
            // An inserted line takes the spacing of the line that follows it.
            DiffOp::Insert { old_index, new_index, new_len } => {
                (old_index..old_index + 1, new_index..new_index + new_len)
            }
        };
        let last = before.get(old.end.saturating_sub(1)).or(before.last()).map(|line| line.gap);
        for (place, index) in new.enumerate() {
            let gap = before.get(old.start + place).filter(|_| old.start + place < old.end);
            let gap = gap.map(|line| line.gap).or(last);
            // The first line has no preceding gap to restore.
            if let Some((own, gap)) = gaps.get_mut(index).zip(gap.filter(|gap| !gap.is_empty() && index > 0)) {
                *own = gap;
            }
        }
    }
    let parts = gaps.into_iter().zip(&after).flat_map(|(gap, line)| [gap, line.text]);
    let end = if text.ends_with('\n') { "\n" } else { "" };
    parts.chain([end]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_paragraphs_become_clause_lines_again() {
        let text = "Lease\n\n1. Data\n1.1 Ada gives them.\n(a) Without names.\n\n2. Fees\nNone.\n";
        let file = |text: &str| text.replace("\n\n", "\n").replace('\n', "\n\n");
        assert_eq!(restore_spacing(text, &file(text)), text);
        let changed = text.replace("gives", "lends").replace("None.\n", "None.\n2.1 Taxes are extra.\n");
        assert_eq!(restore_spacing(text, &file(&changed)), changed);
        let shorter = text.replace("(a) Without names.\n", "");
        assert_eq!(restore_spacing(text, &file(&shorter)), shorter);
    }

    #[test]
    fn text_made_of_paragraphs_is_unchanged() {
        let text = "One.\n\nTwo.\n\nThree.\n";
        for file in [text, "One.\n\nTwo and a half.\n\nThree.\n\nFour.\n"] {
            assert_eq!(restore_spacing(text, file), file);
        }
        assert_eq!(restore_spacing("", "a\nb"), "a\nb");
    }
}
