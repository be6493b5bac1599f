//! Finds the tables that the query engine reads for a question. A pause can apply to every word that could be a table
//! name, but a removal is final, so it must spare the answers that have the name only in a label or a value.
//!
//! **Invariant:** for a text that the engine accepts, the result contains every table that the engine reads. Lines and
//! words are therefore split as in the engine's `words.py`.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::languages::{PEOPLE_1, PEOPLE_2, PEOPLE_3};

/// Outside the `people in` line, a table without a column follows one of these words, or starts a condition.
const BEFORE_TABLE: [&str; 10] = ["after", "any", "before", "by", "count", "first", "is", "last", "then", "with"];

/// The characters at which Python's `splitlines` splits.
const LINE_BREAKS: [char; 10] = ['\n', '\r', '\x0b', '\x0c', '\x1c', '\x1d', '\x1e', '\u{85}', '\u{2028}', '\u{2029}'];

/// Returns the words that stand where the language can have a table. Some of them are keywords. The result is empty
/// for a language that the engine does not run.
pub(super) fn read_tables<'a>((language, text): (&str, &'a str), parameters: &'a Map<String, Value>) -> Vec<&'a str> {
    let mut names = BTreeSet::new();
    let mut defined = BTreeSet::new();
    for line in text.split(LINE_BREAKS).filter(|_| [PEOPLE_1, PEOPLE_2, PEOPLE_3].contains(&language)) {
        let mut words = split_words(line, parameters);
        match words[..] {
            ["people", "in", ..] => names.extend(words.drain(2..)),
            // A subset or a value hides a table of the same name.
            [name, "is", ..] | ["let", name, "be", ..] if !BEFORE_TABLE.contains(&name) => defined.extend([name]),
            ["count", "people", ..] if language == PEOPLE_3 => words = words.split_off(1),
            ["show", ..] => continue,
            _ => {}
        }
        words.push("");
        for three in words.windows(3) {
            let &[before, word, after] = three else { continue };
            // A parameter that is still in the text is a number.
            let is_number = after.starts_with(|c: char| c.is_numeric() || matches!(c, '$' | '-' | '+'));
            let starts_window = is_number || matches!(after, "not" | "to" | "overlaps");
            let starts_condition = starts_window && matches!(before, "(" | "and" | "or" | "if");
            let table = word.split_once('.').map(|(table, _column)| table);
            names.extend(table.or((starts_condition || BEFORE_TABLE.contains(&before)).then_some(word)));
        }
    }
    names.difference(&defined).copied().collect()
}

/// Splits a line into words, without commas and with the words of each parameter's value. Quoted text is one word.
fn split_words<'a>(line: &'a str, parameters: &'a Map<String, Value>) -> Vec<&'a str> {
    let mut words = Vec::new();
    let mut rest = line.trim_start_matches(is_space);
    while !rest.is_empty() {
        // A parenthesis is a word of its own.
        let length = quoted_length(rest).or_else(|| rest.find(ends_word)).unwrap_or(rest.len()).max(1);
        let (word, after) = rest.split_at(length);
        match word.strip_prefix('$').and_then(|name| parameters.get(name.trim_end_matches(','))?.as_str()) {
            Some(value) => words.extend(value.split(is_space)),
            None => words.push(word),
        }
        rest = after.trim_start_matches(is_space);
    }
    words.into_iter().map(|word| word.trim_end_matches(',')).filter(|word| !word.is_empty()).collect()
}

/// Returns the length of the quoted word at the start of `text`, within which quotation marks are doubled.
fn quoted_length(text: &str) -> Option<usize> {
    let mut rest = text;
    while let Some(inner) = rest.strip_prefix('"') {
        rest = inner.split_once('"')?.1;
    }
    let is_whole_word = rest.chars().next().is_none_or(|next| ends_word(next) || next == ',');
    Some(text.len() - rest.len()).filter(|length| is_whole_word && *length > 0)
}

fn ends_word(c: char) -> bool {
    is_space(c) || matches!(c, '(' | ')')
}

/// Python also treats the four separator characters as spaces.
fn is_space(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\x1c'..='\x1f')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn reads_visits(language: &str, text: &str) -> bool {
        let parameters =
            json!({"name": "visits", "step": "after any\x1fvisits", "line": "people in visits", "least": 1});
        read_tables((language, text), parameters.as_object().unwrap()).contains(&"visits")
    }

    #[test]
    fn d172_table_is_found_wherever_the_engine_reads_one() {
        for text in [
            "people in a and not visits",
            "some is visits\npeople in some",
            "some is a\rpeople in visits",
            "some is a\u{2028}people\x1fin visits",
            "$line",
            "show is visits",
            "let spend be (a.price)times(visits.factor)",
            "by visits",
            "by each a.day and visits.day, up to 3",
            "count visits, up to 3",
            "count $name, up to 3",
            "count people with count visits 0",
            "with visits 1 to 3 days after any a",
            "with (a.kind x) or (visits 1 to 3 days after any a)",
            "with (a.kind x) or visits not 1 to 3 days after any a",
            "count people with (visits $least to 30 days after any a)",
            "with (a.kind x) and visits overlaps any a",
            "by if visits 1 to 3 days after any a then 1",
            "with a 1 to 3 days $step",
            "with a 1 to 3 days before last visits",
            "then visits 1 to 3 days after first a",
            "then a 1 to 3 days after first visits",
            "sum total count a 1 to 3 days before visits 0 to 9",
            "by first nearest a.kind 1 to 3 days after visits",
            r#"with (a.kind "x) and (visits.age 1) and (a.kind y"z)"#,
            r#"with (a.kind x"y) and (visits.age 1) and (a.kind z")"#,
            r#"with (a.kind "x""") and (visits.age 1) and (a.kind "y")"#,
            "with a.kind \"x\rby visits as y\"",
        ] {
            assert!(reads_visits(PEOPLE_3, text), "{text:?}");
        }
    }

    #[test]
    fn d172_labels_values_and_defined_names_are_not_tables() {
        for text in [
            r#"count a as "count visits" in "visits""#,
            r#"with (a.kind "first visits.day ""x"" by visits")"#,
            "with a.kind visits",
            "with a.kind not home visits or $name",
            "by a.visits",
            "visits is a with a.kind x\npeople in visits\nby first visits.day",
            "let visits be count a\nby visits",
            "show groups ordered by visits",
        ] {
            assert!(!reads_visits(PEOPLE_3, text), "{text:?}");
        }
        assert!(!reads_visits("sql", "people in visits"));
        for (language, is_table) in [(PEOPLE_2, true), (PEOPLE_3, false)] {
            assert_eq!(read_tables((language, "count people"), &Map::new()).contains(&"people"), is_table);
        }
    }
}
