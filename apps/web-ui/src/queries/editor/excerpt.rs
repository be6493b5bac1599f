//! Locates a mistake in the query that the author has typed.

use std::ops::Range;

use askama::Template;
use tasks::queries::{QueryDefinition, QueryMistake};

/// The line that contains a mistake, divided at the part to which the mistake refers.
#[derive(Template)]
#[template(path = "queries/excerpt.html")]
pub(super) struct Excerpt<'a> {
    before: &'a str,
    marked: &'a str,
    after: &'a str,
    /// The start of the marked part in the text box, which counts UTF-16 code units.
    start: usize,
    mistake: QueryMistake,
    /// The further mistakes in the same query.
    others: Vec<Self>,
}

impl<'a> Excerpt<'a> {
    /// Marks the word or sign at the mistake's line and column.
    pub(super) fn in_sql(sql: &'a str, mut mistake: QueryMistake) -> Self {
        let mut lines = sql.split_inclusive('\n');
        let line_start: usize = lines.by_ref().take(mistake.line.saturating_sub(1)).map(str::len).sum();
        let mut chars = lines.next().unwrap_or_default().trim_end().chars();
        let skipped = chars.by_ref().take(mistake.column.unwrap_or(1).saturating_sub(1));
        let start = line_start + skipped.map(char::len_utf8).sum::<usize>();
        let rest = chars.as_str();
        let is_word = |c: char| c.is_alphanumeric() || "_.$".contains(c);
        let length = match chars.next() {
            Some(quote @ ('\'' | '"')) => chars.as_str().find(quote).map(|inside| inside + 2),
            Some(sign) if !is_word(sign) => Some(sign.len_utf8()),
            _ => rest.find(|c| !is_word(c)),
        };
        let others = std::mem::take(&mut mistake.others);
        Self {
            others: others.into_iter().map(|other| Self::in_sql(sql, other)).collect(),
            ..Self::new(sql, start..start + length.unwrap_or(rest.len()), mistake)
        }
    }

    /// Marks the mistake's line. The text of `analysis` is `typed` without the surrounding white space.
    pub(super) fn in_query_text(typed: &'a str, analysis: &QueryDefinition, mut mistake: QueryMistake) -> Self {
        let leading = typed.strip_suffix(typed.trim_start()).unwrap_or_default();
        let [before, line, _] = analysis.source().around_line(mistake.line);
        let from = leading.len() + before.len();
        let start = from + typed.get(from..).and_then(|rest| rest.find(line)).unwrap_or_default();
        mistake.line += leading.matches('\n').count();
        Self::new(typed, start..start + line.len(), mistake)
    }

    fn new(text: &'a str, marked: Range<usize>, mistake: QueryMistake) -> Self {
        let before = text.get(..marked.start).unwrap_or_default();
        let after = text.get(marked.end..).unwrap_or_default();
        Self {
            before: before.rsplit('\n').next().unwrap_or_default(),
            marked: text.get(marked).unwrap_or_default(),
            after: after.lines().next().unwrap_or_default(),
            start: before.encode_utf16().count(),
            mistake,
            others: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn mistake(line: usize, column: Option<usize>) -> QueryMistake {
        serde_json::from_value(json!({"line": line, "column": column, "text": "", "wayOut": ""})).unwrap()
    }

    #[test]
    fn sql_positions_count_characters() {
        for (line, column, marked, start) in
            [(2, 1, "'😀 ä'", 7), (2, 6, ",", 13), (2, 8, "a.wadr", 15), (9, 9, "", 28)]
        {
            let excerpt = Excerpt::in_sql("SELECT\n'😀 ä', a.wadr\nFROM a", mistake(line, Some(column)));
            assert_eq!((excerpt.marked, excerpt.start), (marked, start));
        }
    }

    #[test]
    fn line_numbers_include_leading_blank_lines() {
        let typed = "\n people in a\nby b\n\nby b\n";
        let data = json!({"analysis": {"language": "people_3", "text": typed.trim()}});
        let excerpt = Excerpt::in_query_text(typed, &QueryDefinition::from_document(&data).unwrap(), mistake(4, None));
        assert_eq!((excerpt.marked, excerpt.start, excerpt.mistake.line), ("by b", 20, 5));
    }
}
