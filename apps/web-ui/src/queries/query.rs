//! Renders the titles and texts of analyses.
//!
//! Only the workload in the clean room interprets the text. The web UI just joins the lines and substitutes values or
//! form fields for the parameters, so that what it shows is what was signed.

use std::collections::BTreeMap;

use askama::filters::Safe;
use serde_json::{Map, Value};
use strict_input::json::unquoted;
pub(super) use tasks::queries::QueryDefinition;
use tasks::{
    parameters::Parameter,
    queries::answers::{Language, QueryText},
};

use super::parameters::{SelectOption, select};
use crate::{
    error_page::Refusal,
    rich_text::RichText,
    text::{escape, value},
};

/// Maximum length of a parameter's list of choices for it to be spelled out in a sentence.
const MAX_SHOWN_CHARS: usize = 60;

/// Maximum amount of analysis text shown in a list row. A list can contain thousands of rows for the same analysis.
const MAX_SUMMARY_BYTES: usize = 1000;

/// Shows an analysis in pages and forms.
pub(super) trait QueryHtml: Sized {
    /// Parses a document's data from a hidden form field.
    fn from_field(field: &str) -> Result<Self, Refusal>;

    /// Returns the heading of a question: the title, followed by the question's parameter values.
    fn heading(&self, name: &str, values: &Map<String, Value>) -> RichText;

    /// Renders the analysis as one sentence with the parameter values filled in. A parameter without a value is shown
    /// as its choices, if they are short, or as its name.
    fn rich_sentence(&self, values: &Map<String, Value>) -> RichText;

    /// Renders the sentence for a list row, truncating it if it is long.
    fn summary(&self, values: &Map<String, Value>) -> Safe<String>;

    /// Like [`Self::summary`], but returns the sentence as both HTML and plain text.
    fn rich_summary(&self, values: &Map<String, Value>) -> RichText;

    /// Renders the sentence with a form field at each parameter's first occurrence. `field` renders a field from the
    /// parameter's name and allowed values.
    fn sentence_with_fields(&self, field: impl Fn(&str, &Parameter) -> String) -> Safe<String>;
}

impl QueryHtml for QueryDefinition {
    fn from_field(field: &str) -> Result<Self, Refusal> {
        let data = serde_json::from_str::<Value>(field).ok();
        data.as_ref().and_then(Self::from_document).ok_or_else(|| {
            let why = "The form does not contain a valid analysis. Reload the page and try again.";
            Refusal::invalid("No changes were made.", why)
        })
    }

    fn heading(&self, name: &str, values: &Map<String, Value>) -> RichText {
        let title = RichText::from_name(self.title_or(name));
        match self.describe_values(values).as_str() {
            "" => title,
            values => title.add_text(" (").add_name(values).add_text(")"),
        }
    }

    fn rich_sentence(&self, values: &Map<String, Value>) -> RichText {
        render(self, &self.text, |name| render_parameter(self, name, values))
    }

    fn summary(&self, values: &Map<String, Value>) -> Safe<String> {
        self.rich_summary(values).html()
    }

    fn rich_summary(&self, values: &Map<String, Value>) -> RichText {
        let mut shown = self.text.as_str();
        let is_cut = shown.len() > MAX_SUMMARY_BYTES;
        if is_cut {
            // Cut at whitespace, because a truncated name or number would mean something else.
            let start = shown.get(..shown.floor_char_boundary(MAX_SUMMARY_BYTES)).unwrap_or_default();
            shown = start.rsplit_once(char::is_whitespace).unwrap_or_default().0;
        }
        let mut length = 0;
        let summary = render(self, shown, |name| {
            if length > MAX_SUMMARY_BYTES {
                return RichText::from_text("…");
            }
            let place = render_parameter(self, name, values);
            length += place.html().0.len();
            place
        });
        if is_cut { summary.add_text(" …") } else { summary }
    }

    fn sentence_with_fields(&self, field: impl Fn(&str, &Parameter) -> String) -> Safe<String> {
        let mut without_field: BTreeMap<&str, Parameter> = self.choices().into_iter().collect();
        let mut sentence = render(self, &self.text, |name| match without_field.remove(name) {
            Some(range) => RichText::from_markup(field(name, &range)),
            None => placeholder(&name.replace('_', " ")),
        });
        // A question must have a value for every parameter, even if the text does not use it.
        for (name, range) in without_field {
            let unused = sentence.add_text(&format!(" (unused: {name} = "));
            sentence = unused.append(&RichText::from_markup(field(name, &range))).add_text(")");
        }
        sentence.html()
    }
}

/// Renders an HTML input for a value in `range`. `label` is for screen reader users, who cannot see the field's
/// position in the sentence.
pub(super) fn range_field(range: &Parameter, name: &str, label: &str, chosen: &str) -> String {
    let name = value(name).0;
    let field = |kind: &str, least: &str, most: &str| {
        let (least, most, chosen) = (value(least).0, value(most).0, value(chosen).0);
        let label = escape(label);
        format!(
            r#"<input class="gap" id="{name}" name="{name}" type="{kind}" min="{least}" max="{most}" value="{chosen}" required aria-label="{label}">"#
        )
    };
    match range {
        Parameter::Date { least, most } => field("date", least, most),
        Parameter::Integer { least, most } => field("number", &least.to_string(), &most.to_string()),
        Parameter::Text { choices } => {
            let options: Vec<_> = choices.iter().map(|choice| SelectOption::new(choice, choice)).collect();
            select(&name, label, &options, chosen).0
        }
    }
}

/// Renders a parameter's value. Without a value, renders its choices if they are short, or else its name.
fn render_parameter(analysis: &QueryDefinition, name: &str, values: &Map<String, Value>) -> RichText {
    if let Some(value) = values.get(name) {
        return RichText::from_text(&unquoted(value)).enclose("<b>", "</b>");
    }
    let mut words = String::new();
    for (index, choice) in analysis.source().choices(name).enumerate() {
        words += if index == 0 { "" } else { " or " };
        words += choice;
        if words.chars().count() > MAX_SHOWN_CHARS {
            words.clear();
            break;
        }
    }
    placeholder(&if words.is_empty() { name.replace('_', " ") } else { words })
}

/// Renders `text`, which may be truncated, as one sentence. `place` renders a parameter given its name.
fn render(analysis: &QueryDefinition, text: &str, mut place: impl FnMut(&str) -> RichText) -> RichText {
    let mut lines = QueryText::new(analysis.language, text, &analysis.parameters).lines().peekable();
    let mut sentence = RichText::default();
    let mut is_first = true;
    while let Some(line) = lines.next() {
        let mut words = line.split_whitespace();
        sentence = sentence.add_text(match (words.next(), words.next()) {
            (Some("let"), _) => "",
            (_, Some("is")) if is_first => "Where ",
            _ if is_first => "Count ",
            (Some("people"), _) => "count ",
            (Some("sum" | "mean" | "count" | "quantiles"), _) => "and ",
            _ => "",
        });
        is_first = false;
        let end = if lines.peek().is_some() { "," } else { "" };
        sentence = sentence
            .append(&render_line(split_line(analysis, line), end, &mut place))
            .add_text(if end.is_empty() { "" } else { " " });
    }
    sentence
}

/// Splits a line into literal text and parameters. A `$` that is not followed by a parameter name is literal text.
fn split_line<'a>(analysis: &QueryDefinition, line: &'a str) -> Vec<LineSegment<'a>> {
    let mut pieces = Vec::new();
    let mut start = 0;
    let offsets: Vec<usize> = match analysis.language {
        Language::People1 | Language::People2 => line.match_indices('$').map(|(index, _)| index).collect(),
        Language::People3 => {
            tasks::queries::parameter_uses::in_query_text(line).into_iter().map(|(index, _)| index).collect()
        }
    };
    for index in offsets {
        let rest = line.get(index + 1..).unwrap_or_default();
        let name = rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next();
        if let Some(name) = name.filter(|name| analysis.parameters.contains_key(*name)) {
            pieces.extend([LineSegment::Text(line.get(start..index).unwrap_or_default()), LineSegment::Place(name)]);
            start = index + 1 + name.len();
        }
    }
    pieces.push(LineSegment::Text(line.get(start..).unwrap_or_default()));
    pieces.retain(|piece| !matches!(piece, LineSegment::Text("")));
    pieces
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn analysis(text: &str) -> QueryDefinition {
        let data = json!({"analysis": {
            "language": "people_2", "text": text, "amounts": {"privacy": 500},
            "parameters": {"youngest": {"type": "integer", "least": 40, "most": 70},
                           "group": {"type": "text", "choices": ["patients.ward", "<b>"]}},
        }});
        QueryDefinition::from_document(&data).unwrap()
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
            assert_eq!(QueryDefinition::from_document(&data), None);
        }
    }

    #[test]
    fn repeated_parameter_gets_one_field_and_stray_dollar_is_text() {
        let analysis = analysis("people in a\u{2028}with a.b $group or \"$5\" or $group");
        assert_eq!(
            analysis.sentence_with_fields(|name, _| format!("[{name}]")).0,
            r#"Count people in a, with a.b [group] or &#34;$5&#34; or <span class="gap">group</span> (unused: youngest = [youngest])"#
        );
    }

    #[test]
    fn people_3_has_fields_in_parentheses_but_not_in_labels() {
        let mut analysis = analysis("people in a\nby a.b as \"From $youngest\"\nwith (a.c above $youngest)");
        analysis.language = Language::People3;
        assert_eq!(
            analysis.sentence_with_fields(|name, _| format!("[{name}]")).0,
            "Count people in a, by a.b as &#34;From $youngest&#34;, with (a.c above [youngest]) (unused: group = [group])"
        );
    }

    #[test]
    fn summary_length_is_bounded() {
        let values = json!({"group": "\"".repeat(200)});
        let values = values.as_object().unwrap();
        let long = analysis(&format!("people in a\nwith a.b {}{}", "$group ".repeat(256), "é ".repeat(50_000)));
        let summary = long.summary(values).0;
        assert!(summary.starts_with("Count people in a, with a.b <b>") && summary.ends_with(" …"), "{summary}");
        assert!(summary.len() < 2000, "{summary}");
        let short = analysis("people in a\nby $group");
        assert_eq!(short.summary(values).0, short.rich_sentence(values).html().0);
    }
}
