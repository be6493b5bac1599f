//! Breaks text into lines that fit a terminal.

use itertools::Itertools as _;
use text_diff::{indent_continuation_lines, one_line, visible};
use textwrap::{Options, WordSplitter};
use unicode_width::UnicodeWidthStr;

/// The width of wrapped output. It is fixed, so that everybody who reads a text sees the same lines.
pub(crate) const PAGE_WIDTH: usize = 100;

/// Returns the number of terminal columns in the widest line.
pub(crate) fn width(text: &str) -> usize {
    text.lines().map(UnicodeWidthStr::width).max().unwrap_or(0)
}

/// Replaces spaces with line breaks, so that only a single word can exceed `limit` columns.
pub(crate) fn wrap(text: &str, limit: usize) -> String {
    let options = Options::new(limit).break_words(false).word_splitter(WordSplitter::NoHyphenation);
    text.lines().map(|line| textwrap::fill(line, &options)).join("\n")
}

/// Wraps sentences to the [`PAGE_WIDTH`]. Further lines are indented, so that another party's text cannot imitate the
/// start of a paragraph.
pub(crate) fn paragraph(text: &str) -> String {
    const INDENT: usize = 4;
    indent_continuation_lines(&wrap(&visible(&one_line(text)), PAGE_WIDTH - INDENT), INDENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapping_keeps_indentation_and_long_words() {
        assert_eq!(wrap("  a  b 銀行 c\n\nunbreakable d", 6), "  a  b\n銀行 c\n\nunbreakable\nd");
        assert_eq!(wrap("use --dry-run", 10), "use\n--dry-run");
    }

    #[test]
    fn paragraph_fits_after_escaping_and_cannot_start_another() {
        let text = paragraph(&"warning: \u{1b}\n ".repeat(40));
        assert!(width(&text) <= PAGE_WIDTH && text.lines().skip(1).all(|line| line.starts_with("    ")), "{text}");
    }
}
