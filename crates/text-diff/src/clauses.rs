//! Splits a document into clauses, which are the units that people number and edit independently.

mod matching;

pub(crate) use matching::{ClauseAlignment, InsertedClause, are_alike, sorted_words};

use crate::{Block, BlockKind, Role, blocks::BlockReader, citation::assign_citations, markdown::Layout, outline};

/// A paragraph, or a part of a paragraph that starts with its own number.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Clause<'a> {
    /// The clause number as written, such as `3`, `3.1` or `§ 3`. If no clause in the document is numbered, this is the
    /// clause's position.
    pub number: String,
    /// The clause text that follows the number.
    pub text: &'a str,
    /// What a reader sees of [`Self::text`].
    pub blocks: Vec<Block>,
    pub role: Role,
    /// What follows the word "clause" in a reference, such as `3`, `3.2 under “2. Duties”` or `“3. Fees”`. A paragraph
    /// without a number has the citation of the clause or section that contains it, or else an empty one.
    pub citation: String,
    /// The level of the Markdown heading that starts the clause, if any.
    pub(crate) heading: Option<usize>,
    /// The number exactly as written, including the surrounding punctuation and whitespace.
    pub(crate) mark: &'a str,
    /// Line breaks and other whitespace after the clause.
    pub(crate) gap: &'a str,
}

impl Clause<'_> {
    /// Returns the number written in front of the clause. Returns `None` if the number was derived from the clause's
    /// position, or is part of [`Self::text`].
    pub fn own_number(&self) -> Option<&str> {
        (!self.mark.is_empty()).then_some(self.number.as_str())
    }

    /// Returns the width of the whitespace in front of the clause's own number.
    pub fn indent(&self) -> usize {
        outline::indent(self.mark)
    }

    /// Returns whether the clause starts with a number in any form, such as `3.`, `3.1` or `Article 3`.
    pub fn is_numbered(&self) -> bool {
        outline::number(self).is_some()
    }

    /// Returns the first line after the clause's own number, without Markdown's signs.
    pub fn opening(&self) -> String {
        let cells = self.blocks.first().into_iter().flat_map(|block| &block.cells);
        cells.map(|cell| outline::first_line(&cell.text)).collect::<Vec<_>>().join(" ")
    }
}

/// Splits a document into clauses at blank lines, Markdown headings and lines that start with a number. If the document
/// has no blank lines and no numbers, each line is a clause. A table or a code block is never split.
pub fn clauses(text: &str) -> Vec<Clause<'_>> {
    let layout = Layout::new(text);
    let mut reader = BlockReader::new(&layout);
    let starts = clause_offsets(&layout);
    let has_numbers = starts.iter().any(|start| text.get(*start..).is_some_and(|rest| first_number(rest).is_some()));
    let ends = starts.iter().skip(1).copied().chain([text.len()]);
    let clause = |(at, (start, end)): (usize, (&usize, usize))| {
        let block = text.get(*start..end)?;
        let whole = block.trim_end();
        let (number, length) = match first_number(whole) {
            Some((number, length)) => (number.to_owned(), length),
            None => (if has_numbers { String::new() } else { (at + 1).to_string() }, 0),
        };
        let (mark, text) = whole.split_at_checked(length)?;
        let gap = block.get(whole.len()..)?;
        let blocks = reader.read(start + length..start + whole.len());
        let heading = match blocks.first().map(|block| block.kind) {
            Some(BlockKind::Heading { level }) => Some(level),
            _ => None,
        };
        Some(Clause { number, text, blocks, role: Role::Clause, citation: String::new(), heading, mark, gap })
    };
    let mut clauses: Vec<Clause<'_>> = starts.iter().zip(ends).enumerate().filter_map(clause).collect();
    outline::assign_roles(&mut clauses);
    assign_citations(&mut clauses);
    clauses
}

/// Returns whether two passages share enough words for one to be an edit of the other.
pub fn is_rewording(one: &str, other: &str) -> bool {
    are_alike(&sorted_words(one), &sorted_words(other))
}

fn clause_offsets(layout: &Layout<'_>) -> Vec<usize> {
    let has_gaps = layout.text.trim().lines().any(|line| line.trim().is_empty());
    let is_list = !has_gaps && !layout.text.lines().any(|line| leading_number(line).is_some());
    let mut starts = Vec::new();
    let mut is_after_gap = true;
    for line in &layout.lines {
        let source = layout.source(line.range.clone());
        let is_empty = source.trim().is_empty();
        let is_heading = matches!(line.kind, BlockKind::Heading { .. });
        let is_start = is_after_gap || is_list || is_heading || leading_number(source).is_some();
        if !is_empty && (starts.is_empty() || (is_start && !line.is_joined)) {
            starts.push(line.range.start);
        }
        is_after_gap = is_empty;
    }
    starts
}

fn first_number(clause: &str) -> Option<(&str, usize)> {
    clause.lines().next().and_then(leading_number)
}

/// Lower-case words that can precede the number in a clause heading.
const HEADING_KEYWORDS: [&str; 14] = [
    "article",
    "art.",
    "artikel",
    "articolo",
    "artículo",
    "artigo",
    "section",
    "sec.",
    "clause",
    "clausula",
    "cláusula",
    "ziffer",
    "abschnitt",
    "paragraph",
];

/// Maximum length of a heading, in characters.
const MAX_HEADING_CHARS: usize = 120;

/// Returns the number in a heading such as `Article 1 – Purpose`. Returns `None` for a sentence that refers to another
/// clause, such as `Article 5 applies.`
pub(crate) fn heading_number(line: &str) -> Option<&str> {
    let line = line.trim();
    let (word, rest) = line.split_once(char::is_whitespace)?;
    let word = word.to_lowercase();
    if !HEADING_KEYWORDS.contains(&word.as_str()) || line.chars().count() > MAX_HEADING_CHARS {
        return None;
    }
    let rest = rest.trim_start();
    let length = rest.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(rest.len());
    let number = rest.get(..length)?.trim_end_matches('.');
    let after = rest.get(number.len()..)?.trim_start();
    let is_number = !number.is_empty() && number.split('.').all(|part| (1..=3).contains(&part.len()));
    let is_title = after.starts_with(['.', ':', '–', '—', '-', ')', '(']) && !after.ends_with([';', ','])
        || (after.starts_with(char::is_uppercase) && !after.ends_with(['.', ';', ',']));
    (is_number && (after.is_empty() || is_title)).then_some(number)
}

/// Returns the clause number at the start of a line, and the length of the whole prefix including whitespace (such as
/// `3. `, `3.1) ` or `§ 3 `). For a heading the length is 0, because the heading remains part of the clause text.
fn leading_number(line: &str) -> Option<(&str, usize)> {
    if let Some(number) = heading_number(line) {
        return Some((number, 0));
    }
    let blank = line.len() - line.trim_start().len();
    let rest = line.get(blank..)?;
    let sign = rest.strip_prefix('§').map_or(0, |after| rest.len() - after.trim_start().len());
    let digits = rest.get(sign..)?;
    let length = digits.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(digits.len());
    let number = digits.get(..length)?;
    let after = digits.get(length..)?;
    let is_closed = number.ends_with('.') || after.starts_with(')') || sign > 0;
    let bare = number.trim_end_matches('.');
    let is_short = bare.split('.').all(|part| (1..=3).contains(&part.len()));
    let after = after.strip_prefix(')').unwrap_or(after);
    let text = after.trim_start();
    if !is_closed || !is_short || text.is_empty() || text.len() == after.len() {
        return None;
    }
    Some((rest.get(..sign + bare.len())?, line.len() - text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(text: &str) -> Vec<String> {
        clauses(text).into_iter().map(|clause| format!("{}|{}", clause.number, clause.text)).collect()
    }

    #[test]
    fn clauses_split_at_paragraphs_and_numbers() {
        assert_eq!(numbered("One\nmore\n\n\nTwo\n"), ["1|One\nmore", "2|Two"]);
        let text =
            "Contract\n\n1. Purpose. We\n   train.\n2) Data\n§ 3 Ends 2027. 5 people\n4.2. Rest\n2027 is later\n";
        assert_eq!(
            numbered(text),
            ["|Contract", "1|Purpose. We\n   train.", "2|Data", "§ 3|Ends 2027. 5 people", "4.2|Rest\n2027 is later"]
        );
        assert!(clauses("\n \n").is_empty());
    }

    #[test]
    fn markdown_heading_starts_a_clause_and_code_is_not_split() {
        assert_eq!(numbered("1. Use\n## Law\n\n```\na\n\n2. b\n```"), ["1|Use", "|## Law", "|```\na\n\n2. b\n```"]);
    }

    #[test]
    fn heading_provides_clause_number() {
        let text = "Article 1 – Purpose\n\nWe train.\n\nArticle 2: Data\n\nArticle 1 applies to them.\n\nSection 4.1 Ends\n\nRest";
        assert_eq!(
            numbered(text),
            [
                "1|Article 1 – Purpose",
                "|We train.",
                "2|Article 2: Data",
                "|Article 1 applies to them.",
                "4.1|Section 4.1 Ends",
                "|Rest"
            ]
        );
    }

    #[test]
    fn each_line_is_clause_without_blank_lines_or_numbers() {
        assert_eq!(numbered("3.5 million people\n12.\n"), ["1|3.5 million people", "2|12."]);
    }

    #[test]
    fn splitting_preserves_text_from_first_clause_on() {
        for text in ["a\n b\n\n\n§ 2 c\n\n", "x", "a\r\nb\n", "3. ä \n \n\u{a0}4) ö 1\n"] {
            let whole: String =
                clauses(text).iter().map(|clause| [clause.mark, clause.text, clause.gap].concat()).collect();
            assert_eq!(whole, text);
        }
    }
}
