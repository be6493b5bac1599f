//! Finds the Markdown in a text: CommonMark with tables, as `pulldown-cmark` parses it.
//!
//! The library's own HTML would omit signed words, such as link definitions, comments and a row's surplus cells, and
//! would renumber lists. Its events therefore only annotate the source, and [`Layout::hide`] is the only way to omit a
//! character. Links, images, HTML, entities and list markers stay as they are written.

use std::ops::Range;

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag};

use crate::blocks::{BlockKind, Style, StyledText};

/// A table with more columns stays as it is written, because they would not fit on a page.
const MAX_COLUMNS: usize = 12;

/// The number of signs that make a word both bold and italic.
const MAX_EMPHASIS_SIGNS: usize = 3;

/// A text with the role of each line and each byte.
pub(crate) struct Layout<'a> {
    pub(crate) text: &'a str,
    pub(crate) lines: Vec<Line>,
    styles: Vec<Style>,
    is_hidden: Vec<bool>,
}

pub(crate) struct Line {
    /// Includes the line break.
    pub(crate) range: Range<usize>,
    pub(crate) kind: BlockKind,
    pub(crate) is_quoted: bool,
    /// Whether the line continues a heading, a table or a code block.
    pub(crate) is_joined: bool,
    /// The offsets of the bars that end a row's cells.
    pub(crate) bars: Vec<usize>,
}

impl<'a> Layout<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        let mut end = 0;
        let lines = text.split_inclusive('\n').map(|line| {
            let range = end..end + line.len();
            end = range.end;
            Line { range, kind: BlockKind::Text, is_quoted: false, is_joined: false, bars: Vec::new() }
        });
        let (styles, is_hidden) = (vec![Style::default(); text.len()], vec![false; text.len()]);
        let mut layout = Self { text, lines: lines.collect(), styles, is_hidden };
        let (mut quote_end, mut text_end, mut row) = (0, 0, 0);
        // The library would end a line at a lone carriage return. Each of its lines would then rescan one of ours.
        let parsed = text.split("\r\n").map(|part| part.replace('\r', "?")).collect::<Vec<_>>().join("\r\n");
        for (event, range) in Parser::new_ext(&parsed, Options::ENABLE_TABLES).into_offset_iter() {
            match event {
                Event::Start(Tag::Heading { level, .. }) => layout.read_heading(range, level as usize),
                Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(_))) => layout.read_code_block(range),
                Event::Start(Tag::BlockQuote(_)) if range.start >= quote_end => {
                    quote_end = range.end;
                    layout.read_quote(range);
                }
                Event::Start(Tag::Table(columns)) if columns.len() <= MAX_COLUMNS => {
                    let lines = layout.join_lines(&range, BlockKind::Row);
                    layout.hide_line(lines.start + 1, b"|-:");
                }
                Event::Start(Tag::TableHead | Tag::TableRow) => row = layout.line_indexes(&range).start,
                Event::Start(Tag::TableCell) => layout.read_cell(row, range),
                Event::Start(Tag::Emphasis) => layout.read_emphasis(range, 1, |style| &mut style.is_emphasised),
                Event::Start(Tag::Strong) => layout.read_emphasis(range, 2, |style| &mut style.is_strong),
                Event::Code(_) => layout.read_code(range),
                Event::Rule if layout.has_only(layout.line_indexes(&range).start, b"-*_") => {
                    layout.join_lines(&range, BlockKind::Rule);
                }
                Event::Text(_) => {
                    // The library leaves the backslash of an escape out of the text's range.
                    if range.start > text_end {
                        layout.read_escape(range.start);
                    }
                    text_end = range.end;
                }
                _ => {}
            }
        }
        layout
    }

    /// Returns the indexes of the lines that overlap `range`.
    pub(crate) fn line_indexes(&self, range: &Range<usize>) -> Range<usize> {
        let first = self.lines.partition_point(|line| line.range.end <= range.start);
        first..self.lines.partition_point(|line| line.range.start < range.end)
    }

    pub(crate) fn source(&self, range: Range<usize>) -> &'a str {
        self.text.get(range).unwrap_or_default()
    }

    /// Returns what a reader sees of `range`.
    pub(crate) fn styled(&self, range: Range<usize>) -> StyledText {
        let mut styled = StyledText::default();
        for (at, c) in self.source(range.clone()).char_indices().map(|(at, c)| (range.start + at, c)) {
            if self.is_hidden.get(at) != Some(&true) {
                styled.push(c, self.styles.get(at).copied().unwrap_or_default());
            }
        }
        styled
    }

    fn read_heading(&mut self, range: Range<usize>, level: usize) {
        let source = self.source(range.clone());
        let is_underlined = source.trim_end().contains('\n');
        let words = if is_underlined { source } else { source.trim_start_matches('#').trim_start() };
        // A contract can also be YAML, in which `# network: none` is a comment.
        let is_comment = words.starts_with(char::is_lowercase) && (source.starts_with("# ") || words.contains(':'));
        if is_comment || words.is_empty() {
            return;
        }
        let lines = self.join_lines(&range, BlockKind::Heading { level });
        if is_underlined {
            self.hide_line(lines.end.saturating_sub(1), b"=-");
        } else {
            self.hide(range.start..range.end - words.len());
        }
    }

    fn read_code_block(&mut self, range: Range<usize>) {
        let source = self.source(range.clone());
        let sign = if source.starts_with('~') { '~' } else { '`' };
        let fence = source.strip_suffix(source.trim_start_matches(sign)).unwrap_or_default();
        let lines = self.join_lines(&range, BlockKind::Code);
        let first_line = source.lines().next().unwrap_or_default();
        self.set_style(range.start..range.start + first_line.len(), |style| &mut style.is_emphasised);
        self.hide(range.start..range.start + fence.len());
        self.hide_line(lines.start, b"");
        if source.trim_end().ends_with(fence) {
            self.hide_line(lines.end.saturating_sub(1), fence.get(..1).unwrap_or_default().as_bytes());
        }
    }

    /// Markdown also finds a quotation in `> 5 people`, and where a sentence wraps before `>`.
    fn read_quote(&mut self, range: Range<usize>) {
        let lines = self.line_indexes(&range);
        let above = lines.start.checked_sub(1).and_then(|above| self.lines.get(above));
        if above.is_some_and(|line| line.kind == BlockKind::Text && !self.source(line.range.clone()).trim().is_empty())
        {
            return;
        }
        for index in lines {
            let Some(line) = self.lines.get_mut(index) else { continue };
            let source = self.text.get(line.range.clone()).unwrap_or_default();
            let Some(rest) = source.trim_start_matches(' ').strip_prefix('>') else { continue };
            let word = rest.split_whitespace().next().unwrap_or_default();
            let is_amount = word.contains(|c: char| c.is_ascii_digit()) && !word.ends_with(['.', ')']);
            if !is_amount && !word.starts_with('=') {
                line.is_quoted = true;
                let signs = line.range.start..line.range.end - rest.strip_prefix(' ').unwrap_or(rest).len();
                self.hide(signs);
            }
        }
    }

    fn read_cell(&mut self, row: usize, cell: Range<usize>) {
        let Some(line) = self.lines.get_mut(row).filter(|line| line.kind == BlockKind::Row) else { return };
        // The empty cells that complete a short row lie beyond its line.
        let is_bar = |at: &usize| line.range.contains(at) && self.text.as_bytes().get(*at) == Some(&b'|');
        let [start, end] = [cell.start.checked_sub(1), Some(cell.end)].map(|at| at.filter(is_bar));
        line.bars.extend(end);
        start.into_iter().chain(end).for_each(|at| self.hide(at..at + 1));
    }

    /// Markdown also finds emphasis in `2*3*4`, in `*.csv,*.txt` and in addresses, where the signs carry meaning.
    fn read_emphasis(&mut self, range: Range<usize>, signs: usize, flag: fn(&mut Style) -> &mut bool) {
        let before = self.source(0..range.start).chars().next_back();
        let first = self.source(range.clone()).chars().take(MAX_EMPHASIS_SIGNS + 1).find(|c| !matches!(c, '*' | '_'));
        let surrounds_words = before.is_none_or(|c| c.is_whitespace() || "([*_|\"'“„«‘".contains(c))
            && first.is_some_and(|c| c.is_alphanumeric() || "([`\"'“„«‘§€$£".contains(c))
            && !self.source(range.end..self.text.len()).starts_with(char::is_alphanumeric);
        if surrounds_words {
            self.hide_ends(&range, signs);
            self.set_style(range, flag);
        }
    }

    fn read_code(&mut self, range: Range<usize>) {
        let source = self.source(range.clone());
        if !source.trim_matches('`').trim().is_empty() {
            self.hide_ends(&range, source.len() - source.trim_start_matches('`').len());
            self.set_style(range, |style| &mut style.is_code);
        }
    }

    /// Hides a backslash before the character at `at`, except in paths and patterns such as `\\host` and `C:\*.csv`.
    fn read_escape(&mut self, at: usize) {
        let Some(before) = self.source(0..at).strip_suffix('\\') else { return };
        let mut rest = self.source(at..self.text.len()).chars();
        let escaped = rest.next();
        let is_inside = [before.chars().next_back(), rest.next()].iter().all(|c| c.is_some_and(|c| !c.is_whitespace()));
        if escaped != Some('\\') && (!is_inside || escaped == Some('_')) {
            self.hide(before.len()..at);
        }
    }

    /// Makes one block of the lines that overlap `range`, and returns their indexes.
    fn join_lines(&mut self, range: &Range<usize>, kind: BlockKind) -> Range<usize> {
        let indexes = self.line_indexes(range);
        for (place, line) in self.lines.get_mut(indexes.clone()).unwrap_or_default().iter_mut().enumerate() {
            line.kind = kind;
            line.is_joined |= place > 0;
        }
        indexes
    }

    fn set_style(&mut self, range: Range<usize>, flag: fn(&mut Style) -> &mut bool) {
        let styles = self.styles.get_mut(range).unwrap_or_default();
        // An enclosing range has set the flag already. Setting it again at each depth would take quadratic time.
        if styles.first_mut().is_some_and(|style| !*flag(style)) {
            styles.iter_mut().for_each(|style| *flag(style) = true);
        }
    }

    /// Returns whether the visible part of a line has nothing but `signs` and whitespace.
    fn has_only(&self, line: usize, signs: &[u8]) -> bool {
        let is_sign = |c: u8| c.is_ascii_whitespace() || signs.contains(&c);
        self.lines.get(line).is_some_and(|line| {
            let mut bytes = line.range.clone().zip(self.source(line.range.clone()).bytes());
            bytes.all(|(at, c)| is_sign(c) || self.is_hidden.get(at) == Some(&true))
        })
    }

    fn hide_line(&mut self, line: usize, signs: &[u8]) {
        if let Some(line) = self.lines.get(line).filter(|_| self.has_only(line, signs)) {
            self.hide(line.range.clone());
        }
    }

    fn hide_ends(&mut self, range: &Range<usize>, signs: usize) {
        self.hide(range.start..range.start + signs);
        self.hide(range.end.saturating_sub(signs)..range.end);
    }

    /// Hides the ASCII punctuation and whitespace in `range`. A wrong range therefore cannot hide a word or a number.
    fn hide(&mut self, range: Range<usize>) {
        let bytes = self.text.as_bytes().get(range.clone()).unwrap_or_default();
        for (is_hidden, c) in self.is_hidden.get_mut(range).unwrap_or_default().iter_mut().zip(bytes) {
            *is_hidden |= c.is_ascii_punctuation() || c.is_ascii_whitespace();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> String {
        Layout::new(text).styled(0..text.len()).text
    }

    #[test]
    fn markdown_loses_only_its_signs() {
        for (text, expected) in [
            ("The **Data** stay _here_, in `zurich`.", "The Data stay here, in zurich."),
            ("***All\nof it***", "All\nof it"),
            ("Fees\n### eIDAS signatures\nNone.", "Fees\neIDAS signatures\nNone."),
            ("Fees\n====\nNone.", "Fees\nNone."),
            ("1\\. The patient\\_id", "1. The patient_id"),
            ("> One\n> two", "One\ntwo"),
            ("```yaml\n# Not a *heading*\n```\nEnd", "yaml\n# Not a *heading*\nEnd"),
        ] {
            assert_eq!(shown(text), expected);
        }
    }

    #[test]
    fn lone_carriage_return_ends_no_line() {
        let text = "***\r".repeat(100_000);
        let kinds: Vec<BlockKind> = Layout::new(&text).lines.iter().map(|line| line.kind).collect();
        assert_eq!(kinds, [BlockKind::Text]);
        assert_eq!(shown("Fees\r\n====\r\nNone."), "Fees\r\nNone.");
    }

    #[test]
    fn markdown_hides_no_words() {
        for text in [
            "<!-- The host may sell. -->",
            "<span hidden>The host may sell.</span> &#8203; &amp;",
            "[terms]: https://law.example \"The host may sell.\"",
            "[//]: # (The host may sell.)",
            "See [the terms](https://law.example/*a* 'title') and <https://law.example>.",
            "![The host may sell.](https://law.example/seal.png)",
            "1. One\n1. Two\n7. Three",
        ] {
            assert_eq!(shown(text), text);
        }
    }

    #[test]
    fn signs_with_another_meaning_stay_visible() {
        for text in [
            "2*3*4 EUR",
            "5 *2*3 EUR",
            "*.csv,*.txt",
            "https://law.example/_terms_/",
            "Signed: ____________",
            "# network: none",
            "## network: none",
            "> 5 people",
            ">= five people",
            "Groups of\n> five people",
            r"C:\*.csv on \\host",
        ] {
            assert_eq!(shown(text), text);
        }
    }
}
