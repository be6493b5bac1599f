//! Reads analyses from their documents, and renders their titles and texts.
//!
//! Only the workload in the clean room interprets the text. The web UI just joins the lines and substitutes values or
//! form fields for the parameters, so that what it shows is what was signed.

use std::collections::{BTreeMap, BTreeSet};

use askama::filters::Safe;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use strict_input::amount::Amount;
use workflows::answers::{AnalysisText, Language};

use crate::{
    error_page::Refusal,
    rich_text::RichText,
    text::{count, escape, list, value},
};

/// Maximum length of a title that the service accepts.
pub(super) const MAX_TITLE_CHARS: usize = 100;

/// Maximum length of a parameter's list of choices for it to be spelled out in a sentence.
const MAX_SHOWN_CHARS: usize = 60;

/// Maximum amount of analysis text shown in a list row. A list can contain thousands of rows for the same analysis.
const MAX_SUMMARY_BYTES: usize = 1000;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Analysis {
    /// The name shown to people. Analyses from older versions of cgs have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) title: Option<String>,
    pub(super) language: Language,
    /// The analysis text, with one statement per line.
    pub(super) text: String,
    /// The digest of each table description that the analysis uses instead of the table's first description.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) tables: BTreeMap<String, String>,
    /// The parameters that a question fills in, in document order.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub(super) parameters: Map<String, Value>,
    /// The minimum size of a group that is shown in an answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) smallest_group: Option<u64>,
    /// The amount that each answer charges to each budget.
    #[serde(default)]
    pub(super) amounts: BTreeMap<String, Amount>,
    /// IDs of the members that may ask questions, or `None` for all members that vote on the contract.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) askers: Option<Vec<String>>,
    /// When the analysis expires and can no longer be run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) until: Option<String>,
}

/// The allowed values of a column or parameter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub(super) enum ValueRange {
    /// A range of dates such as `2025-01-31`.
    Date {
        least: String,
        most: String,
    },
    Integer {
        least: i64,
        most: i64,
    },
    /// One of a fixed set of strings.
    Text {
        choices: Vec<String>,
    },
}

impl Analysis {
    /// Parses a document's data. Returns `None` if it is not an analysis for the query engine, or exceeds
    /// the size limits.
    pub(super) fn from_document(data: &Value) -> Option<Self> {
        let members = data.as_object().filter(|members| members.len() == 1)?;
        let analysis = Self::deserialize(members.get("analysis")?).ok()?;
        analysis.source().check_size().is_ok().then_some(analysis)
    }

    /// Parses a document's data from a hidden form field.
    pub(super) fn from_field(field: &str) -> Result<Self, Refusal> {
        let data = serde_json::from_str::<Value>(field).ok();
        data.as_ref().and_then(Self::from_document).ok_or_else(|| {
            let why = "The form does not contain a valid analysis. Reload the page and try again.";
            Refusal::invalid("No changes were made.", why)
        })
    }

    pub(super) fn to_document(&self) -> Value {
        json!({ "analysis": self })
    }

    /// Returns the title, or the document's `name` if the analysis has no title.
    pub(super) fn title_or<'a>(&'a self, name: &'a str) -> &'a str {
        self.title.as_deref().unwrap_or(name)
    }

    /// Returns the heading of a question: the title, followed by the question's parameter values.
    pub(super) fn heading(&self, name: &str, values: &Map<String, Value>) -> RichText {
        let title = RichText::from_name(self.title_or(name));
        match self.describe_values(values).as_str() {
            "" => title,
            values => title.add_text(" (").add_name(values).add_text(")"),
        }
    }

    /// Lists parameter values in the order of the parameters, such as `youngest = 60 and group = patients.ward`.
    pub(super) fn describe_values(&self, values: &Map<String, Value>) -> String {
        let mut parts = Vec::new();
        let mut length = 0;
        for (name, value) in self.parameters.keys().filter_map(|name| values.get_key_value(name)) {
            let part = format!("{name} = {}", plain(value));
            length += part.len();
            if length > MAX_SUMMARY_BYTES {
                parts.push("other values".to_owned());
                break;
            }
            parts.push(part);
        }
        list(&parts)
    }

    /// Returns the analysis text together with its parameters.
    pub(super) fn source(&self) -> AnalysisText<'_> {
        AnalysisText::new(self.language, &self.text, &self.parameters)
    }

    /// Returns each parameter's name and allowed values.
    pub(super) fn choices(&self) -> Vec<(&str, ValueRange)> {
        let choices = self.parameters.iter();
        choices
            .filter_map(|(name, range)| Some((name.as_str(), ValueRange::deserialize(range).ok()?)))
            .collect()
    }

    /// Returns a default value for each parameter: the bounds that give the widest allowed range, or the first choice
    /// for a string.
    pub(super) fn default_values(&self) -> Map<String, Value> {
        let words = self.text.split_whitespace();
        let pairs = words.clone().zip(words.skip(1)).filter(|(before, _)| *before == "to");
        let ends: BTreeSet<&str> = pairs.filter_map(|(_, word)| word.strip_prefix('$')).collect();
        let usual = |(name, range): (&str, ValueRange)| (name.to_owned(), range.default_value(ends.contains(name)));
        self.choices().into_iter().map(usual).collect()
    }

    /// Renders the analysis as one sentence with the parameter values filled in. A parameter without a value is shown
    /// as its choices, if they are short, or as its name.
    pub(super) fn rich_sentence(&self, values: &Map<String, Value>) -> RichText {
        self.render(&self.text, |name| self.render_parameter(name, values))
    }

    /// Renders the sentence for a list row, truncating it if it is long.
    pub(super) fn summary(&self, values: &Map<String, Value>) -> Safe<String> {
        self.rich_summary(values).html()
    }

    /// Like [`Self::summary`], but returns the sentence as both HTML and plain text.
    pub(super) fn rich_summary(&self, values: &Map<String, Value>) -> RichText {
        let mut shown = self.text.as_str();
        let is_cut = shown.len() > MAX_SUMMARY_BYTES;
        if is_cut {
            // Cut at whitespace, because a truncated name or number would mean something else.
            let start = shown
                .get(..shown.floor_char_boundary(MAX_SUMMARY_BYTES))
                .unwrap_or_default();
            shown = start.rsplit_once(char::is_whitespace).unwrap_or_default().0;
        }
        let mut length = 0;
        let summary = self.render(shown, |name| {
            if length > MAX_SUMMARY_BYTES {
                return RichText::from_text("…");
            }
            let place = self.render_parameter(name, values);
            length += place.html().0.len();
            place
        });
        if is_cut { summary.add_text(" …") } else { summary }
    }

    /// Renders the sentence with a form field at each parameter's first occurrence. `field` renders a field from the
    /// parameter's name and allowed values.
    pub(super) fn sentence_with_fields(&self, field: impl Fn(&str, &ValueRange) -> String) -> Safe<String> {
        let mut without_field: BTreeMap<&str, ValueRange> = self.choices().into_iter().collect();
        let sentence = self.render(&self.text, |name| match without_field.remove(name) {
            Some(range) => RichText::from_markup(field(name, &range)),
            None => placeholder(&name.replace('_', " ")),
        });
        sentence.html()
    }

    /// Renders a parameter's value. Without a value, renders its choices if they are short, or else its name.
    fn render_parameter(&self, name: &str, values: &Map<String, Value>) -> RichText {
        if let Some(value) = values.get(name) {
            return RichText::from_text(&plain(value)).enclose("<b>", "</b>");
        }
        let mut words = String::new();
        for (index, choice) in self.source().choices(name).enumerate() {
            words += if index == 0 { "" } else { " or " };
            words += choice;
            if words.chars().count() > MAX_SHOWN_CHARS {
                words.clear();
                break;
            }
        }
        placeholder(&if words.is_empty() {
            name.replace('_', " ")
        } else {
            words
        })
    }

    /// Renders `text`, which may be truncated, as one sentence. `place` renders a parameter given its name.
    fn render(&self, text: &str, mut place: impl FnMut(&str) -> RichText) -> RichText {
        let mut lines = AnalysisText::new(self.language, text, &self.parameters)
            .lines()
            .peekable();
        let mut sentence = RichText::default();
        let mut is_first = true;
        while let Some(line) = lines.next() {
            let mut words = line.split_whitespace();
            sentence = sentence.add_text(match (words.next(), words.next()) {
                (_, Some("is")) if is_first => "Where ",
                _ if is_first => "Count ",
                (Some("people"), _) => "count ",
                (Some("sum" | "mean" | "count" | "quantiles"), _) => "and ",
                _ => "",
            });
            is_first = false;
            let end = if lines.peek().is_some() { "," } else { "" };
            sentence = sentence
                .append(&render_line(self.split_line(line), end, &mut place))
                .add_text(if end.is_empty() { "" } else { " " });
        }
        sentence
    }

    /// Splits a line into literal text and parameters. A `$` that is not followed by a parameter name is literal text.
    fn split_line<'a>(&self, line: &'a str) -> Vec<LineSegment<'a>> {
        let mut pieces = Vec::new();
        let mut start = 0;
        for (index, _) in line.match_indices('$') {
            let rest = line.get(index + 1..).unwrap_or_default();
            let name = rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next();
            if let Some(name) = name.filter(|name| self.parameters.contains_key(*name)) {
                pieces.extend([
                    LineSegment::Text(line.get(start..index).unwrap_or_default()),
                    LineSegment::Place(name),
                ]);
                start = index + 1 + name.len();
            }
        }
        pieces.push(LineSegment::Text(line.get(start..).unwrap_or_default()));
        pieces.retain(|piece| !matches!(piece, LineSegment::Text("")));
        pieces
    }
}

/// A segment of an analysis line: literal text or a parameter.
enum LineSegment<'a> {
    Text(&'a str),
    /// A parameter's name, without the `$`.
    Place(&'a str),
}

fn placeholder(words: &str) -> RichText {
    RichText::from_text(words).enclose(r#"<span class="gap">"#, "</span>")
}

/// Renders a line as HTML followed by the punctuation `end`, which is kept from wrapping away from a preceding field.
fn render_line(pieces: Vec<LineSegment<'_>>, end: &str, place: &mut impl FnMut(&str) -> RichText) -> RichText {
    let mut line = RichText::default();
    let mut pieces = pieces.into_iter().peekable();
    while let Some(piece) = pieces.next() {
        let end = if pieces.peek().is_none() { end } else { "" };
        line = line.append(&match piece {
            LineSegment::Text(text) => RichText::from_text(text).add_text(end),
            LineSegment::Place(name) if end.is_empty() => place(name),
            LineSegment::Place(name) => place(name).add_text(end).enclose(r#"<span class="kept">"#, "</span>"),
        });
    }
    line
}

/// Formats a JSON value as plain text, without quotes around strings.
pub(super) fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

impl ValueRange {
    /// Returns whether `definition` is a parameter definition that the web UI can show.
    pub(super) fn is_valid(definition: &Value) -> bool {
        Self::deserialize(definition).is_ok()
    }

    /// Returns the first allowed value, or the last if the parameter is the upper bound of a range.
    fn default_value(&self, is_end: bool) -> Value {
        match self {
            Self::Date { least, most } => if is_end { most } else { least }.as_str().into(),
            Self::Integer { least, most } => (*if is_end { most } else { least }).into(),
            Self::Text { choices } => choices.first().map_or("", String::as_str).into(),
        }
    }

    /// Returns the bounds of a date or integer range, or empty strings for a set of choices.
    pub(super) fn bounds(&self) -> (String, String) {
        match self {
            Self::Date { least, most } => (least.clone(), most.clone()),
            Self::Integer { least, most } => (least.to_string(), most.to_string()),
            Self::Text { .. } => (String::new(), String::new()),
        }
    }

    /// Returns the date or integer sub-range from `from` to `to`, or `None` if it would be empty.
    pub(super) fn between(&self, from: &Value, to: &Value) -> Option<Self> {
        match self {
            Self::Date { .. } => {
                let least = from.as_str()?.to_owned();
                let most = to.as_str()?.to_owned();
                (least <= most).then_some(Self::Date { least, most })
            }
            Self::Integer { .. } => {
                let least = from.as_i64()?;
                let most = to.as_i64()?;
                (least <= most).then_some(Self::Integer { least, most })
            }
            Self::Text { .. } => None,
        }
    }

    /// Describes the allowed values.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Date { least, most } => format!("{least} to {most}"),
            Self::Integer { least, most } => format!("{least} to {most}"),
            Self::Text { choices } => choices.join(" or "),
        }
    }

    /// Parses a form field's value and checks that it is in range.
    ///
    /// # Errors
    /// Returns a user-facing message that states the allowed range.
    pub(super) fn parse(&self, typed: &str) -> Result<Value, String> {
        let typed = typed.trim();
        let value: Option<Value> = match self {
            Self::Date { least, most } => {
                let is_day = typed.parse::<jiff::civil::Date>().is_ok() && typed.len() == least.len();
                let is_within = (least.as_str()..=most.as_str()).contains(&typed);
                (is_day && is_within).then(|| typed.into())
            }
            Self::Integer { least, most } => {
                let number: Option<i64> = typed.parse().ok();
                number
                    .filter(|number| (least..=most).contains(&number))
                    .map(Value::from)
            }
            Self::Text { choices } => choices.iter().any(|choice| choice == typed).then(|| typed.into()),
        };
        let wanted = match self {
            Self::Date { least, most } => format!("a date between {least} and {most}"),
            Self::Integer { least, most } => format!("a whole number between {least} and {most}"),
            Self::Text { choices } => format!("one of {}", choices.join(", ")),
        };
        value.ok_or_else(|| {
            let typed: String = typed.chars().take(60).collect();
            if typed.is_empty() {
                format!("choose {wanted}")
            } else {
                format!("“{typed}” is not {wanted}")
            }
        })
    }

    /// Renders an HTML input for a value in this range. `label` is for screen reader users, who cannot see the field's
    /// position in the sentence.
    pub(super) fn field(&self, name: &str, label: &str, chosen: &str) -> String {
        let name = value(name).0;
        let label = escape(label);
        let field = |kind: &str, least: &str, most: &str| {
            let (least, most, chosen) = (value(least).0, value(most).0, value(chosen).0);
            format!(
                r#"<input class="gap" id="{name}" name="{name}" type="{kind}" min="{least}" max="{most}" value="{chosen}" required aria-label="{label}">"#
            )
        };
        match self {
            Self::Date { least, most } => field("date", least, most),
            Self::Integer { least, most } => field("number", &least.to_string(), &most.to_string()),
            Self::Text { choices } => {
                let options = choices.iter().map(|choice| {
                    let selected = if choice == chosen { " selected" } else { "" };
                    format!(
                        r#"<option value="{}"{selected}>{}</option>"#,
                        value(choice).0,
                        escape(choice)
                    )
                });
                let options: String = options.collect();
                format!(r#"<select class="gap" id="{name}" name="{name}" aria-label="{label}">{options}</select>"#)
            }
        }
    }
}

/// Formats an integer with a typographic minus sign and thousands separators.
pub(super) fn number(number: i64) -> String {
    let digits = count(usize::try_from(number.unsigned_abs()).unwrap_or(usize::MAX));
    if number < 0 { format!("−{digits}") } else { digits }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn analysis(text: &str) -> Analysis {
        let data = json!({"analysis": {
            "language": "people_2", "text": text, "amounts": {"privacy": 500},
            "parameters": {"youngest": {"type": "integer", "least": 40, "most": 70},
                           "group": {"type": "text", "choices": ["patients.ward", "<b>"]}},
        }});
        Analysis::from_document(&data).unwrap()
    }

    #[test]
    fn sentence_contains_analysis_text_and_values() {
        let analysis = analysis("people in patients and claims\nwith patients.age $youngest to 99\n\nby $group");
        let values = json!({"youngest": 60, "group": "<b>"});
        let sentence = analysis.rich_sentence(values.as_object().unwrap()).html().0;
        assert_eq!(
            sentence,
            "Count people in patients and claims, with patients.age <b>60</b> to 99, by <b>&#60;b&#62;</b>"
        );
        let open = analysis.rich_sentence(&Map::new()).html().0;
        assert!(open.contains(r#"<span class="gap">youngest</span> to 99"#), "{open}");
        assert!(open.contains("patients.ward or &#60;b&#62;"), "{open}");
    }

    #[test]
    fn subsets_and_measures_fit_into_the_sentence() {
        let analysis = analysis("b is a\npeople in b\ncount b up to 5");
        let sentence = analysis.rich_sentence(&Map::new());
        assert_eq!(sentence.plain(), "Where b is a, count people in b, and count b up to 5");
    }

    #[test]
    fn heading_is_title_or_name_with_values() {
        let mut analysis = analysis("people in a");
        let values = json!({"group": "<b>", "youngest": 60});
        assert_eq!(analysis.heading("wards", &Map::new()).plain(), "wards");
        analysis.title = Some("<Wards>".into());
        assert_eq!(
            analysis.heading("wards", values.as_object().unwrap()).html().0,
            "<bdi>&#60;Wards&#62;</bdi> (<bdi>youngest = 60 and group = &#60;b&#62;</bdi>)"
        );
    }

    #[test]
    fn oversized_analysis_is_treated_as_plain_document() {
        let mut data = json!({ "analysis": analysis("people in a") });
        for text in ["$group".repeat(257), "x".repeat(262_145)] {
            data["analysis"]["text"] = text.into();
            assert_eq!(Analysis::from_document(&data), None);
        }
    }

    #[test]
    fn repeated_parameter_gets_one_field_and_stray_dollar_is_text() {
        let analysis = analysis("people in a\u{2028}with a.b $group or \"$5\" or $group");
        assert_eq!(
            analysis.sentence_with_fields(|name, _| format!("[{name}]")).0,
            r#"Count people in a, with a.b [group] or &#34;$5&#34; or <span class="gap">group</span>"#
        );
    }

    #[test]
    fn summary_length_is_bounded() {
        let values = json!({"group": "\"".repeat(200)});
        let values = values.as_object().unwrap();
        let long = analysis(&format!(
            "people in a\nwith a.b {}{}",
            "$group ".repeat(256),
            "é ".repeat(50_000)
        ));
        let summary = long.summary(values).0;
        assert!(
            summary.starts_with("Count people in a, with a.b <b>") && summary.ends_with(" …"),
            "{summary}"
        );
        assert!(summary.len() < 2000, "{summary}");
        let short = analysis("people in a\nby $group");
        assert_eq!(short.summary(values).0, short.rich_sentence(values).html().0);
    }

    #[test]
    fn out_of_range_values_are_rejected_with_range() {
        let years = ValueRange::Integer { least: 40, most: 70 };
        assert_eq!(years.parse(" 60 "), Ok(60.into()));
        assert_eq!(
            years.parse("71").unwrap_err(),
            "“71” is not a whole number between 40 and 70"
        );
        let days = ValueRange::Date {
            least: "2025-01-01".into(),
            most: "2025-12-31".into(),
        };
        assert_eq!(days.parse("2025-02-28"), Ok("2025-02-28".into()));
        assert!(days.parse("2025-02-30").is_err() && days.parse("20250228").is_err());
    }
}
