//! Inspects the source of an analysis without fully parsing it, in order to inform its approvers.
//!
//! Only the clean room parses the language. The results here cover every parameter value that an asker could choose, so
//! they may include more than a particular question uses, but never less.

use std::collections::BTreeSet;

use protocol::JsonFields as _;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tabular::Table;

use super::{
    notes::{RowLimits, clamping_warning},
    people_1::FUNNEL_NOTE,
};

/// Maximum size of an analysis text, in bytes. The clean room applies the same limit (`language.py`).
pub const MAX_TEXT_BYTES: usize = 256 << 10;

/// Maximum number of `$name` parameter references in an analysis text. Each is replaced by a value, so their number
/// multiplies the size of the rendered page. The clean room applies the same limit.
const MAX_PARAMETER_USES: usize = 256;

/// The characters that the clean room treats as line breaks, matching Python's `str.splitlines`.
const LINE_ENDS: [char; 10] =
    ['\n', '\r', '\u{b}', '\u{c}', '\u{1c}', '\u{1d}', '\u{1e}', '\u{85}', '\u{2028}', '\u{2029}'];

/// The language of an analysis. Only `people_3` runs, and stored analyses and answers can have the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Language {
    /// Its charges were in epsilon.
    #[serde(rename = "people_1")]
    People1,
    #[serde(rename = "people_2")]
    People2,
    #[serde(rename = "people_3")]
    People3,
}

impl Language {
    /// Returns the number by which pages for people identify the language.
    pub fn version(self) -> u8 {
        match self {
            Self::People1 => 1,
            Self::People2 => 2,
            Self::People3 => 3,
        }
    }
}

/// The source text of an analysis for the query engine, with its parameter definitions.
#[derive(Debug, Clone, Copy)]
pub struct QueryText<'a> {
    language: Language,
    text: &'a str,
    parameters: Option<&'a Map<String, Value>>,
}

impl<'a> QueryText<'a> {
    /// Wraps the `language`, `text` and `parameters` fields of an analysis.
    pub fn new(language: Language, text: &'a str, parameters: &'a Map<String, Value>) -> Self {
        Self { language, text, parameters: Some(parameters) }
    }

    /// Extracts the analysis from a document's data. Returns `None` unless it is in a [`Language`] of the query
    /// engine.
    pub fn from_document(data: &'a Value) -> Option<Self> {
        let analysis = data.get("analysis")?;
        let text = analysis.text("text")?;
        let parameters = analysis.get("parameters").and_then(Value::as_object);
        let language = Language::deserialize(analysis.get("language")?).ok()?;
        Some(Self { language, text, parameters })
    }

    /// Checks the size of the analysis text and the number of parameter references in it.
    ///
    /// # Errors
    /// Returns a message that identifies the exceeded limit.
    pub fn check_size(self) -> Result<(), String> {
        let bytes = self.text.len();
        if bytes > MAX_TEXT_BYTES {
            return Err(format!(
                "The clean room cannot run this analysis, because its text is {bytes} bytes long and the limit is \
                 {MAX_TEXT_BYTES}."
            ));
        }
        let names = self.text.split('$').skip(1).filter_map(|rest| rest.split(|c| !is_name_char(c)).next());
        let uses = names.filter(|name| self.parameter(name).is_some()).count();
        if uses > MAX_PARAMETER_USES {
            return Err(format!(
                "The clean room cannot run this analysis, because it uses parameters {uses} times and the limit is \
                 {MAX_PARAMETER_USES}."
            ));
        }
        Ok(())
    }

    /// Returns the non-empty lines, split and trimmed as the clean room does.
    pub fn lines(self) -> impl Iterator<Item = &'a str> {
        let lines = self.text.split(LINE_ENDS).map(|line| line.trim_matches(is_space));
        lines.filter(|line| !line.is_empty())
    }

    /// Returns whether the analysis computes a sum for any choice of parameter values.
    pub fn has_sum(self) -> bool {
        self.sum_lines().next().is_some()
    }

    /// Says what a funnel counts, if the analysis can be a funnel and its language leaves that unsaid.
    pub fn funnel_note(self) -> Option<&'static str> {
        let is_funnel = self.lines_starting_with("then").next().is_some();
        (is_funnel && self.language == Language::People1).then_some(FUNNEL_NOTE)
    }

    /// Splits the text into the part before a line, that line, and the part after it. Lines are numbered from 1, as in
    /// the clean room's refusals.
    pub fn around_line(self, number: usize) -> [&'a str; 3] {
        let mut rest = self.text;
        for _ in 1..number.min(self.text.len() + 1) {
            rest = split_first_line(rest).1;
        }
        let before = self.text.strip_suffix(rest).unwrap_or_default();
        let (line, after) = split_first_line(rest);
        [before.trim_end_matches(LINE_ENDS), line, after]
    }

    /// Returns every word that could be a table name, for any choice of parameter values.
    pub fn possible_tables(self) -> BTreeSet<&'a str> {
        let words = self.possible_words(self.lines());
        words.into_iter().filter_map(|word| word.split('.').next()).collect()
    }

    /// Returns every word that could be a table name in a question with the given parameter values.
    pub fn tables_of_run(self, values: &'a Map<String, Value>) -> BTreeSet<&'a str> {
        let chosen = values.values().filter_map(Value::as_str);
        let all = chosen.flat_map(|value| self.words(value));
        let all = all.chain(self.lines().flat_map(|line| self.written_words(line)));
        all.filter_map(|word| word.split('.').next()).collect()
    }

    /// Describes the bounds and row limits that the text suggests. This stands in for the query engine's list of
    /// losses, if the engine cannot be asked or has no list for this language.
    pub fn presumed_limits<'t>(self, table: impl Fn(&str) -> Option<&'t Table>) -> Vec<String> {
        let sum = self.has_sum().then(|| clamping_warning(None));
        sum.into_iter().chain(self.row_cuts(table).warning()).collect()
    }

    /// Returns the row limits that can bias an answer. `table` looks up a table description by name.
    pub fn row_cuts<'t>(self, table: impl Fn(&str) -> Option<&'t Table>) -> RowLimits {
        match self.language {
            Language::People1 => self.row_cuts_of_people_1(table),
            Language::People2 | Language::People3 => self.row_cuts_of_measures(table),
        }
    }

    /// A subset can stand for any of the tables, so in a text with subsets a column counts for every table that has
    /// a column of that name.
    fn row_cuts_of_measures<'t>(self, table: impl Fn(&str) -> Option<&'t Table>) -> RowLimits {
        let mut cuts = RowLimits::default();
        let value_lines = self.lines_starting_with("by").chain(self.lines_starting_with("let"));
        let words = self.possible_words(self.sum_lines().chain(value_lines));
        let columns: Vec<(&str, &str)> = words.iter().filter_map(|word| word.split_once('.')).collect();
        let has_subsets = self.possible_words(self.lines()).contains("is");
        for name in self.possible_tables() {
            let Some(described) = table(name) else {
                continue;
            };
            cuts.add_limit(name, described);
            for (_, column_name) in columns.iter().filter(|(source, _)| has_subsets || *source == name) {
                if let Some(column) = described.columns.get(*column_name) {
                    cuts.add_bounds(&format!("{name}.{column_name}"), column);
                }
            }
        }
        cuts
    }

    fn row_cuts_of_people_1<'t>(self, table: impl Fn(&str) -> Option<&'t Table>) -> RowLimits {
        let mut cuts = RowLimits::default();
        let column = |word: &str| {
            let (name, column) = word.split_once('.')?;
            table(name)?.columns.get(column)
        };
        let value_lines = self.sum_lines().chain(self.lines_starting_with("by"));
        for word in self.possible_words(value_lines) {
            if let Some(column) = column(word) {
                cuts.add_bounds(word, column);
            }
        }
        // A funnel query, which has `then` lines, reads the date column of each step's table without mentioning that
        // column.
        let mut step_lines: Vec<&str> = self.lines_starting_with("then").collect();
        if !step_lines.is_empty() {
            step_lines.extend(self.lines().next());
        }
        let columns = self.possible_words(self.lines()).into_iter();
        let read = columns.filter_map(|word| word.split_once('.').map(|(name, _)| name));
        for name in read.chain(self.possible_words(step_lines.into_iter())) {
            if let Some(table) = table(name) {
                cuts.add_limit(name, table);
            }
        }
        cuts
    }

    fn sum_lines(self) -> impl Iterator<Item = &'a str> {
        self.lines_starting_with("sum").chain(self.lines_starting_with("mean"))
    }

    /// Returns the lines that start with `keyword` for at least one choice of parameter values.
    fn lines_starting_with(self, keyword: &'static str) -> impl Iterator<Item = &'a str> {
        let starting_with = |first: Option<&str>| -> BTreeSet<&'a str> {
            let names = self.parameters.into_iter().flat_map(Map::keys).map(String::as_str);
            names.filter(|name| self.choices(name).any(|choice| self.words(choice).next() == first)).collect()
        };
        let suppliers = starting_with(Some(keyword));
        let can_be_empty = starting_with(None);
        self.lines().filter(move |line| {
            for word in self.words(line) {
                match word.strip_prefix('$') {
                    Some(name) if suppliers.contains(name) => return true,
                    Some(name) if can_be_empty.contains(name) => {}
                    _ => return word == keyword,
                }
            }
            false
        })
    }

    /// Returns the words in `lines`, plus the words in every choice of the parameters that those lines use.
    fn possible_words(self, lines: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
        let written: BTreeSet<&str> = lines.flat_map(|line| self.written_words(line)).collect();
        let names = written.iter().filter_map(|word| word.strip_prefix('$'));
        let chosen = names.flat_map(|name| self.choices(name)).flat_map(|choice| self.words(choice));
        chosen.chain(written.iter().copied()).collect()
    }

    /// Splits text into words. A comma can follow a word, as in `count claims, up to 5`, and the parentheses of
    /// `people_3` need no spaces around them.
    fn words(self, text: &'a str) -> impl Iterator<Item = &'a str> {
        let has_parentheses = self.language == Language::People3;
        let words = text.split(move |c| is_space(c) || c == ',' || (has_parentheses && is_parenthesis(c)));
        words.filter(|word| !word.is_empty())
    }

    /// Returns a line's words, without the quoted text of `people_3`. A label that mentions a table must not cause
    /// that table's budget to be charged.
    fn written_words(self, line: &'a str) -> Vec<&'a str> {
        if self.language != Language::People3 {
            return self.words(line).collect();
        }
        let separates = |c: char| is_space(c) || is_parenthesis(c);
        let mut words = Vec::new();
        let mut rest = line;
        while !rest.is_empty() {
            rest = after_quoted_text(rest, separates).unwrap_or_else(|| {
                let (word, after) = rest.split_once(separates).unwrap_or((rest, ""));
                words.extend(self.words(word));
                after
            });
        }
        words
    }

    fn parameter(self, name: &str) -> Option<&'a Value> {
        self.parameters?.get(name)
    }

    /// Returns a parameter's permitted choices. Numeric and date ranges yield no choices.
    pub fn choices(self, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let choices = self.parameter(name).and_then(|parameter| parameter.get("choices")?.as_array());
        choices.into_iter().flatten().filter_map(Value::as_str)
    }
}

/// Returns the first line and the text after its line break.
fn split_first_line(text: &str) -> (&str, &str) {
    let (line, rest) = text.split_once(LINE_ENDS).unwrap_or((text, ""));
    let is_crlf = text.get(line.len()..).is_some_and(|end| end.starts_with("\r\n"));
    (line, if is_crlf { rest.strip_prefix('\n').unwrap_or(rest) } else { rest })
}

/// Returns what follows the quoted text at the start of `text`, in which quotation marks are doubled. The
/// quoted text must end at a separator, a comma or the end of `text`.
pub(crate) fn after_quoted_text(text: &str, separates: impl Fn(char) -> bool) -> Option<&str> {
    let mut rest = text.strip_prefix('"')?.split_once('"')?.1;
    while let Some(inside) = rest.strip_prefix('"') {
        rest = inside.split_once('"')?.1;
    }
    let ends_word = rest.chars().next().is_none_or(|c| separates(c) || c == ',');
    ends_word.then_some(rest)
}

fn is_parenthesis(c: char) -> bool {
    matches!(c, '(' | ')')
}

/// Returns whether the clean room treats `c` as a word separator, matching Python's `str.split`.
fn is_space(c: char) -> bool {
    c.is_whitespace() || ('\u{1c}'..='\u{1f}').contains(&c)
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn with_text<T>(text: &str, read: impl Fn(QueryText<'_>) -> T) -> T {
        let choices = |choices: &[&str]| json!({"type": "text", "choices": choices});
        let parameters = json!({
            "line": choices(&["by claims", "\u{1f}sum total claims.amount 0 to 9"]),
            "maybe": choices(&["with", " "]),
            "word": choices(&["summer", "a sum"]),
        });
        read(QueryText::new(Language::People1, text, parameters.as_object().unwrap()))
    }

    #[test]
    fn sum_detection_matches_clean_room_tokenisation() {
        let has_sum = |text: &str| with_text(text, |text| text.has_sum());
        for end in "\n\r\u{b}\u{c}\u{1c}\u{1d}\u{1e}\u{85}\u{2028}\u{2029}".chars() {
            assert!(has_sum(&format!("people in a{end}\u{1f}sum\u{1f}a.b 0 to 9")), "{end:?}");
        }
        for line in ["$line", "$maybe sum a.b 0 to 9", "$maybe $line"] {
            assert!(has_sum(&format!("people in a\n{line}")), "{line}");
        }
        for line in ["$word sum", "with a.b $line", "$maybe", "by a\u{1f}sum"] {
            assert!(!has_sum(&format!("people in a\n{line}")), "{line}");
        }
    }

    #[test]
    fn row_limits_cover_every_readable_column() {
        let claims = json!({
            "data": "birch/claims", "budget": "privacy", "person": {"column": "email", "kind": "email"},
            "rows": "several", "mostRows": 30,
            "columns": {"amount": {"type": "integer", "least": 0, "most": 1000, "clamp": true},
                        "nights": {"type": "integer", "least": 0, "most": 9}},
        });
        let claims: Table = serde_json::from_value(claims).unwrap();
        let limit = json!({"rowLimits": {"claims": 30}});
        let both = json!({"rowBounds": {"claims.amount": {"least": 0, "most": 1000}}, "rowLimits": {"claims": 30}});
        for (line, expected) in [
            ("sum total claims.amount 0 to 300000", &both),
            ("by total claims.amount each 50 to 5000", &both),
            ("$line", &both),
            ("sum total claims.nights 0 to 99", &limit),
            ("with claims.amount 5 to 9", &limit),
            ("then sales within 3 days", &limit),
            ("by sales", &json!({})),
        ] {
            let text = format!("people in claims\n{line}");
            let cuts = with_text(&text, |text| text.row_cuts(|name| (name == "claims").then_some(&claims)));
            assert_eq!(json!(cuts), *expected, "{line}");
        }
    }

    #[test]
    fn people_2_limits_cover_subsets_and_words_before_commas() {
        let claims = json!({
            "data": "birch/claims", "budget": "privacy", "person": {"column": "email", "kind": "email"},
            "rows": "several", "mostRows": 30,
            "columns": {"amount": {"type": "integer", "least": 0, "most": 1000, "clamp": true}},
        });
        let claims: Table = serde_json::from_value(claims).unwrap();
        let limit = json!({"rowLimits": {"claims": 30}});
        let both = json!({"rowBounds": {"claims.amount": {"least": 0, "most": 1000}}, "rowLimits": {"claims": 30}});
        for (text, expected) in [
            ("people in a\ncount claims, up to 5", &limit),
            ("people in a and claims\nsum a.amount 0 to 5", &limit),
            ("all is claims\npeople in all\nmean each all.amount 0 to 9, up to 2", &both),
        ] {
            let data = json!({"analysis": {"language": "people_2", "text": text}});
            let source = QueryText::from_document(&data).unwrap();
            assert_eq!(json!(source.row_cuts(|name| (name == "claims").then_some(&claims))), *expected, "{text}");
        }
    }

    #[test]
    fn people_3_tables_are_found_in_parentheses_but_not_in_labels() {
        for (text, expected) in [
            ("sum(total(claims.amount))0 to 9", true),
            (r#"with (a.b "x")or(claims.kind "y")"#, true),
            (r#"with (a.b 5") or (claims.size 7")"#, true),
            ("with a.b \"x\nby claims as \"y\"", true),
            (r#"count people as "All claims here""#, false),
            (r#"count people as "The ""big"" claims (all)""#, false),
        ] {
            let parameters = Map::new();
            let source = QueryText::new(Language::People3, text, &parameters);
            assert_eq!(source.possible_tables().contains("claims"), expected, "{text}");
            assert_eq!(source.tables_of_run(&parameters).contains("claims"), expected, "{text}");
        }
    }

    #[test]
    fn lines_are_numbered_as_in_the_clean_room() {
        let around = |number| with_text("a\r\n\nb\u{2028}c\rd", |text| text.around_line(number).join("|"));
        assert_eq!(around(1), "|a|\nb\u{2028}c\rd");
        assert_eq!(around(3), "a|b|c\rd");
        assert_eq!(around(5), "a\r\n\nb\u{2028}c|d|");
        assert_eq!(around(usize::MAX), "a\r\n\nb\u{2028}c\rd||");
    }

    #[test]
    fn question_tables_depend_only_on_chosen_values() {
        let values = json!({"line": "by first sales.day"});
        let parameters = json!({"line": {"type": "text", "choices": ["by claims", "by first sales.day"]}});
        let text = QueryText::new(Language::People1, "people in patients\n$line", parameters.as_object().unwrap());
        let names = text.tables_of_run(values.as_object().unwrap());
        assert_eq!(["patients", "sales", "claims"].map(|name| names.contains(name)), [true, true, false]);
    }

    #[test]
    fn analysis_text_is_refused_just_above_each_limit() {
        let check = |text: &str| with_text(text, |text| text.check_size());
        let most_uses = "$word or US$ or $5 ".repeat(256);
        assert_eq!(check(&most_uses), Ok(()));
        assert!(check(&format!("{most_uses}x$word")).unwrap_err().contains("257 times"));
        let longest = "é".repeat(131_072);
        assert_eq!(check(&longest), Ok(()));
        assert!(check(&format!("{longest}x")).unwrap_err().contains("262145 bytes"));
    }
}
