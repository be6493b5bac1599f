//! How the lines of a text are set apart. A word processor makes a paragraph of each line, so all clauses of a file would differ from
//! those of a text whose clauses have several lines.

use similar::{Algorithm, DiffOp, capture_diff_slices};

/// Most lines that are compared.
const MAX_LINES: usize = 20_000;

/// A line that is not empty, with what stands between it and the one before.
struct Line<'a> {
    gap: &'a str,
    text: &'a str,
}

/// Returns the lines of a text.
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

/// Returns the words of each line, however its blanks are.
pub(super) fn words(text: &str) -> Vec<String> {
    let words = lines(text)
        .into_iter()
        .map(|line| line.text.split_whitespace().collect::<Vec<_>>().join(" "));
    words.collect()
}

/// Returns the text with its lines set apart as those of an earlier one, where they have a counterpart there.
pub(super) fn set_as(earlier: &str, text: &str) -> String {
    let (before, after) = (lines(earlier), lines(text));
    if before.is_empty() || before.len().max(after.len()) > MAX_LINES {
        return text.to_owned();
    }
    let mut gaps: Vec<&str> = after.iter().map(|line| line.gap).collect();
    for op in capture_diff_slices(Algorithm::Patience, &words(earlier), &words(text)) {
        let (old, new) = match op {
            DiffOp::Equal {
                old_index,
                new_index,
                len,
            } => (old_index..old_index + len, new_index..new_index + len),
            DiffOp::Replace {
                old_index,
                old_len,
                new_index,
                new_len,
            } => (old_index..old_index + old_len, new_index..new_index + new_len),
            DiffOp::Delete { .. } => continue,
            // A new line is set apart as the one that follows.
            DiffOp::Insert {
                old_index,
                new_index,
                new_len,
            } => (old_index..old_index + 1, new_index..new_index + new_len),
        };
        let last = before
            .get(old.end.saturating_sub(1))
            .or(before.last())
            .map(|line| line.gap);
        for (place, index) in new.enumerate() {
            let gap = before.get(old.start + place).filter(|_| old.start + place < old.end);
            let gap = gap.map(|line| line.gap).or(last);
            // The first line of a text follows nothing.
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
    fn paragraphs_of_a_file_are_the_lines_of_a_clause() {
        let text = "Lease\n\n1. Data\n1.1 Ada gives them.\n(a) Without names.\n\n2. Fees\nNone.\n";
        let file = |text: &str| text.replace("\n\n", "\n").replace('\n', "\n\n");
        assert_eq!(set_as(text, &file(text)), text);
        let changed = text
            .replace("gives", "lends")
            .replace("None.\n", "None.\n2.1 Taxes are extra.\n");
        assert_eq!(set_as(text, &file(&changed)), changed);
        let shorter = text.replace("(a) Without names.\n", "");
        assert_eq!(set_as(text, &file(&shorter)), shorter);
    }

    #[test]
    fn a_text_of_paragraphs_stays_as_it_is() {
        let text = "One.\n\nTwo.\n\nThree.\n";
        for file in [text, "One.\n\nTwo and a half.\n\nThree.\n\nFour.\n"] {
            assert_eq!(set_as(text, file), file);
        }
        assert_eq!(set_as("", "a\nb"), "a\nb");
    }
}
