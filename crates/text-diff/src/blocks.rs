//! What a reader sees of a clause: its headings, paragraphs, list items, table rows and code, without Markdown's signs.

use std::ops::Range;

use strict_input::visible::collapse_whitespace;

use crate::{
    markdown::{Layout, Line},
    outline::{Mark, indent, is_headline, mark},
};

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Block {
    pub kind: BlockKind,
    pub is_quoted: bool,
    /// A row's cells, or an item's marker and its words. Every other block has one cell.
    pub cells: Vec<StyledText>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum BlockKind {
    Text,
    /// A Markdown heading. `#` has level 1.
    Heading {
        level: usize,
    },
    /// A sub-clause or a list item, which keeps the marker that its author wrote.
    Item {
        /// 0 for sections such as `1.1`, 1 for `(a)`, `2)` and `–`, and 2 for `(iv)` and indented bullets.
        level: usize,
        indent: usize,
    },
    Row,
    Code,
    Rule,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StyledText {
    pub text: String,
    /// One for each byte.
    styles: Vec<Style>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Style {
    pub is_emphasised: bool,
    pub is_strong: bool,
    pub is_code: bool,
}

impl StyledText {
    /// Splits a range of the text wherever the style changes.
    pub fn runs(&self, range: Range<usize>) -> impl Iterator<Item = (Style, &str)> {
        let mut end = range.start;
        self.styles.get(range).unwrap_or_default().chunk_by(|one, other| one == other).filter_map(move |run| {
            end += run.len();
            Some((*run.first()?, self.text.get(end - run.len()..end)?))
        })
    }

    pub(crate) fn push(&mut self, c: char, style: Style) {
        self.text.push(c);
        self.styles.resize(self.text.len(), style);
    }

    fn split_off(&mut self, at: usize) -> Self {
        Self { text: self.text.split_off(at), styles: self.styles.split_off(at) }
    }

    fn trim_end(&mut self) {
        self.split_off(self.text.trim_end().len());
    }

    fn trimmed(mut self) -> Self {
        self.trim_end();
        self.split_off(self.text.len() - self.text.trim_start().len())
    }
}

/// Reads the blocks of a document's clauses, in order.
pub(crate) struct BlockReader<'a> {
    layout: &'a Layout<'a>,
    /// Letter of the previous sub-clause. `(i)` is a letter after `(h)`, and a Roman numeral otherwise.
    letter: Option<char>,
}

impl<'a> BlockReader<'a> {
    pub(crate) fn new(layout: &'a Layout<'a>) -> Self {
        Self { layout, letter: None }
    }

    pub(crate) fn read(&mut self, clause: Range<usize>) -> Vec<Block> {
        let layout = self.layout;
        let source = layout.source(clause.clone());
        // A line that can be a plain heading gets a block of its own.
        let has_headline = is_headline(source) && mark(source).is_none_or(|mark| mark.level == 0);
        let mut blocks: Vec<Block> = Vec::new();
        for (index, line) in layout.lines.get(layout.line_indexes(&clause)).unwrap_or_default().iter().enumerate() {
            let range = line.range.start.max(clause.start)..line.range.end.min(clause.end);
            let mut words = layout.styled(range.clone());
            if words.text.is_empty() {
                continue;
            }
            let marker = mark(&words.text).filter(|_| line.kind == BlockKind::Text);
            let is_continued = |last: &&mut Block| match (last.kind, line.kind) {
                _ if last.is_quoted != line.is_quoted => false,
                (BlockKind::Text | BlockKind::Item { .. }, BlockKind::Text) => {
                    marker.is_none() && !(has_headline && index == 1)
                }
                (BlockKind::Code | BlockKind::Heading { .. }, kind) => kind == last.kind,
                _ => false,
            };
            if let Some(last) = blocks.last_mut().filter(is_continued).and_then(|last| last.cells.last_mut()) {
                last.text += &words.text;
                last.styles.append(&mut words.styles);
                continue;
            }
            let (kind, cells) = match marker {
                Some(marker) => {
                    let rest = words.split_off(marker.length);
                    let level = self.level(marker, &words.text);
                    (BlockKind::Item { level, indent: indent(&words.text) }, vec![words, rest])
                }
                None if line.kind == BlockKind::Row => (line.kind, self.cells(line, range)),
                None => (line.kind, vec![words]),
            };
            blocks.push(Block { kind, is_quoted: line.is_quoted, cells });
        }
        blocks.iter_mut().filter_map(|block| block.cells.last_mut()).for_each(StyledText::trim_end);
        // Thousands of empty quotations or code blocks would push the following words out of sight.
        let is_blank = |block: &Block| block.cells.iter().all(|cell| cell.text.trim().is_empty());
        blocks.retain(|block| block.kind == BlockKind::Row || !is_blank(block));
        blocks.dedup_by(|row, above| is_blank(row) && is_blank(above));
        if blocks.iter().all(is_blank) && !source.trim().is_empty() {
            let text = collapse_whitespace(source);
            let signs = StyledText { styles: vec![Style::default(); text.len()], text };
            return vec![Block { kind: BlockKind::Text, is_quoted: false, cells: vec![signs] }];
        }
        blocks
    }

    /// Splits a row at its bars. Whatever follows the table's last column becomes another cell.
    fn cells(&self, line: &Line, row: Range<usize>) -> Vec<StyledText> {
        let mut start = row.start;
        let ends = line.bars.iter().copied().filter(|bar| row.contains(bar)).chain([row.end]);
        let mut cells: Vec<StyledText> =
            ends.map(|end| self.layout.styled(std::mem::replace(&mut start, end)..end).trimmed()).collect();
        cells.pop_if(|rest| rest.text.is_empty());
        cells
    }

    fn level(&mut self, marker: Mark, sign: &str) -> usize {
        let mut letters = sign.chars().filter(char::is_ascii_alphabetic);
        let letter = letters.next().filter(|_| letters.next().is_none());
        let is_next = self.letter.zip(letter).is_some_and(|(before, own)| u32::from(before) + 1 == u32::from(own));
        match marker.level {
            2 if !is_next => 2,
            0 => 0,
            _ => {
                self.letter = letter;
                1
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clauses;

    fn blocks(text: &str) -> Vec<Block> {
        clauses(text).into_iter().flat_map(|clause| clause.blocks).collect()
    }

    #[test]
    fn markdown_table_shows_every_cell() {
        let rows = |text: &str| -> Vec<String> {
            let row = |block: Block| block.cells.into_iter().map(|cell| cell.text + "¦").collect();
            blocks(text).into_iter().map(row).collect()
        };
        assert_eq!(rows("Fee | Due\n--- | ---\n**10** | May | or never"), ["Fee¦Due¦", "10¦May¦or never¦"]);
        assert_eq!(rows("|a|b|\n|-|-|\n||1 \\| 2|\n|x\n|y|z|"), ["a¦b¦", "¦1 | 2¦", "x¦", "y¦z¦"]);
    }

    #[test]
    fn code_below_a_heading_is_no_part_of_it() {
        let kinds: Vec<BlockKind> = blocks("A.\n\n## B\n```\nc\n```").iter().map(|block| block.kind).collect();
        assert_eq!(kinds, [BlockKind::Text, BlockKind::Heading { level: 2 }, BlockKind::Code]);
    }

    #[test]
    fn empty_markdown_takes_no_blank_space() {
        for filler in [">\n\n", "```\n```\n\n", "```\n \n```\n>\n>\n"] {
            let all = blocks(&format!("No sale\n\n{}unless", filler.repeat(20)));
            assert!(all.iter().all(|block| !block.cells[0].text.trim().is_empty()), "{filler:?}: {all:?}");
        }
        let table = blocks(&format!("| Sale |\n|-|\n| No |\n{}| unless |", "| |\n".repeat(20)));
        assert!(table.iter().filter(|row| row.cells.iter().all(|cell| cell.text.is_empty())).count() <= 1, "{table:?}");
        let quoted = blocks(&format!("No sale\n\n{}\nunless", ">\n".repeat(20)));
        assert!(quoted.iter().all(|block| !block.cells[0].text.contains('\n')), "{quoted:?}");
    }

    #[test]
    fn letters_are_distinguished_from_roman_numerals() {
        let all = blocks("(g) one\n(h) two\n(i) three\n(i) four\n(j) five");
        let kinds: Vec<BlockKind> = all.iter().map(|block| block.kind).collect();
        assert_eq!(kinds, [1, 1, 1, 2, 1].map(|level| BlockKind::Item { level, indent: 0 }));
    }

    #[test]
    fn any_mix_of_markdown_keeps_every_word_in_order() {
        let pieces = [
            "\n", "\n", "\n\n", " ", "    ", "\r", "# ", "> ", "- ", "1. ", "(a) ", "*", "**", "_", "`", "```", "|",
            "|-|-|\n", "---", "===", "\\", "[", "]: ", "](", ")", "![", "<!--", "-->", "<b ", "&", ";", "ä", "b", "7",
        ];
        let mut state = 1_usize;
        let mut random = || {
            state = state.wrapping_mul(1_103_515_245).wrapping_add(12_345);
            pieces[(state >> 16) % pieces.len()]
        };
        let words = |text: &str| text.replace(|c: char| !c.is_alphanumeric(), "");
        for _ in 0..3000 {
            let text: String = (0..24).map(|_| random()).collect();
            let mut shown = String::new();
            for clause in clauses(&text) {
                shown += clause.mark;
                for cell in clause.blocks.iter().flat_map(|block| &block.cells) {
                    shown.extend(cell.runs(0..cell.text.len()).map(|(_, run)| run));
                }
            }
            assert_eq!(words(&shown), words(&text), "{text:?}");
        }
    }
}
