//! What an analysis counts, and its margins of error and bounds. They come only from the query engine, so they match
//! the answers.

use askama::Template;
use serde::Deserialize;
use serde_json::{Map, Value};
use workflows::answers::{Figure, Language, RowLimits, SumBounds, clamping_warning, describe_margins};

use super::{
    analysis::{Analysis, number},
    catalog::DescribedTable,
    dry_run::{self, AnalysisMistake},
};
use crate::{AnalysisDryRunError, state::Site};

const DEPENDS_ON_VALUES: &str =
    "The margin of error may depend on the parameter values, so it is shown with each answer.";

/// The figures shared by all answers to an analysis. A figure is `None` if it depends on the question's parameter
/// values, or if the analysis's language does not have it.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AccuracyFigures {
    refused: Option<AnalysisMistake>,
    people_within: Option<Figure>,
    smallest_shown: Option<u64>,
    sum_within: Option<Figure>,
    sum_bounds: Option<SumBounds>,
    explanation: Option<Vec<String>>,
    measures: Option<Vec<Measure>>,
    cuts: Option<Vec<Cut>>,
}

/// A column of a `people_2` answer.
#[derive(Debug, Deserialize)]
struct Measure {
    kind: String,
    heading: Option<String>,
    within: Option<Figure>,
}

/// A bound that can cut a person's contribution to a `people_2` answer.
#[derive(Debug, Deserialize)]
struct Cut {
    kind: String,
    of: Option<String>,
    bounds: Option<SumBounds>,
}

/// The entries of an HTML description list.
#[derive(Template)]
#[template(path = "questions/accuracy.html")]
pub(super) struct AccuracyFacts {
    /// Why the clean room would refuse every question.
    pub(super) refusal: Option<AnalysisMistake>,
    /// Plain sentences that say what is counted.
    explanation: Vec<String>,
    /// The parameter values that the explanation assumes, or empty if there are none.
    assumed: String,
    /// Each measure's heading and margin of error.
    margins: Vec<(String, String)>,
    /// The margin of error as a sentence, or the reason why it cannot be shown.
    margin: String,
    /// Sentences about the bounds on each person's contribution.
    bounds: Vec<String>,
    /// A warning about clamped columns and row limits, or `None` if they cannot affect an answer.
    row_cuts: Option<String>,
    smallest_group: Option<u64>,
    smallest_shown: Option<u64>,
}

impl AccuracyFacts {
    /// Asks the query engine about an analysis. Only the explanation depends on the parameter `values`.
    pub(super) async fn load(
        site: &Site,
        tables: &[DescribedTable],
        analysis: &Analysis,
        values: &Map<String, Value>,
    ) -> Self {
        let response = dry_run::accuracy(site, tables, analysis, values).await;
        Self::new(tables, analysis, values, response.as_ref())
    }

    fn new(
        tables: &[DescribedTable],
        analysis: &Analysis,
        values: &Map<String, Value>,
        response: Result<&Value, &AnalysisDryRunError>,
    ) -> Self {
        let figures = response
            .ok()
            .and_then(|response| AccuracyFigures::deserialize(response).ok());
        let figures = figures.unwrap_or_default();
        let source = analysis.source();
        let is_summed = source.has_sum() || response.is_ok_and(|response| response.get("sumWithin").is_some());
        let measures = figures.measures.as_deref().unwrap_or_default();
        let margin = match (figures.people_within, response) {
            _ if figures.refused.is_some() => {
                "No margin of error is available, because the clean room would reject this analysis.".into()
            }
            _ if !measures.is_empty() => "The noise stays within these margins in 95% of cases.".into(),
            (Some(people), _)
                if figures.sum_within.is_none() && (is_summed || analysis.language == Language::People2) =>
            {
                let margin = describe_margins(people, None);
                format!("{margin} Other margins of error depend on the parameter values in each question.")
            }
            (Some(people), _) => describe_margins(people, figures.sum_within),
            (None, Ok(_)) => DEPENDS_ON_VALUES.into(),
            (None, Err(why)) => format!(
                "The margin of error could not be calculated in advance. {why} Each answer will show its own margin of \
                 error."
            ),
        };
        let find = |name: &str| tables.iter().find(|table| table.name == name).map(|table| &table.table);
        let is_fixed = analysis.parameters.is_empty() && figures.measures.is_some();
        let exact_limits = response
            .ok()
            .filter(|_| is_fixed)
            .and_then(|response| RowLimits::deserialize(response).ok());
        let bounds = match &figures.cuts {
            Some(cuts) => describe_cuts(cuts),
            None => is_summed
                .then(|| clamping_warning(figures.sum_bounds))
                .into_iter()
                .collect(),
        };
        let in_own_words = || {
            let sentence = format!("{}.", analysis.rich_summary(values).plain());
            std::iter::once(sentence)
                .chain(source.funnel_note().map(str::to_owned))
                .collect()
        };
        Self {
            margins: measures.iter().map(Measure::margin).collect(),
            margin,
            bounds,
            row_cuts: exact_limits.unwrap_or_else(|| source.row_cuts(find)).warning(),
            explanation: figures.explanation.unwrap_or_else(in_own_words),
            assumed: analysis.describe_values(values),
            smallest_group: analysis.smallest_group,
            smallest_shown: figures.smallest_shown,
            refusal: figures.refused,
        }
    }
}

impl Measure {
    fn margin(&self) -> (String, String) {
        let margin = match (self.within, self.kind.as_str()) {
            (Some(within), _) => format!("±{}", figure(within)),
            (None, "people" | "withValue" | "rows" | "sum") => "depends on the parameter values".into(),
            (None, _) => "an interval is shown with each answer".into(),
        };
        (
            self.heading
                .clone()
                .unwrap_or_else(|| "A figure that the asker chooses".into()),
            margin,
        )
    }
}

fn describe_cuts(cuts: &[Cut]) -> Vec<String> {
    let describe = |cut: &Cut| {
        let of = cut.of.as_deref().unwrap_or("the chosen value");
        let Some(SumBounds { least, most }) = cut.bounds else {
            return format!("The parameter values set a bound on each person's {}.", cut.kind);
        };
        let least = figure(least);
        let most = figure(most);
        match cut.kind.as_str() {
            "groups" => format!("A person with rows in more groups than {most} keeps {most} of them at random."),
            "rows" => format!("For {of}, a person with more rows than {most} in a group counts as {most}."),
            _ => {
                format!("For {of}, a value above {most} counts as {most} and a value below {least} counts as {least}.")
            }
        }
    };
    let mut sentences: Vec<String> = cuts.iter().map(describe).collect();
    if !sentences.is_empty() {
        let note = "The margins of error cover only the noise, so each answer also reports how many people were cut.";
        sentences.push(note.into());
    }
    sentences
}

/// Formats a figure with thousands separators, and without trailing zeros.
fn figure(figure: Figure) -> String {
    let text = figure.to_string();
    let (whole, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
    match whole.parse::<i64>() {
        // The sign of a number between −1 and 0 would be lost.
        Ok(whole) if whole != 0 => number(whole) + fraction,
        _ => text.replace('-', "−"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rendered(language: &str, text: &str, response: Result<&Value, &AnalysisDryRunError>) -> String {
        let data = json!({"analysis": {"language": language, "text": text, "amounts": {"privacy": 500}}});
        let analysis = Analysis::from_document(&data).unwrap();
        AccuracyFacts::new(&[], &analysis, &Map::new(), response)
            .render()
            .unwrap()
    }

    #[test]
    fn people_1_shows_engine_figures_and_which_row_opens_a_window() {
        let figures = json!({"peopleWithin": 33, "sumWithin": 470, "sumBounds": {"least": 0, "most": 20}});
        let text = "people in a\nthen b within 3 days\nsum total b.c 0 to 20";
        let html = rendered("people_1", text, Ok(&figures));
        for part in [
            "Count people in a, then b within 3 days, and sum total b.c 0 to 20.",
            "first row in each step opens the window",
            "±33 people and ±470 for sums",
            "above 20 counts as 20",
            "covers only the noise",
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
    }

    #[test]
    fn people_2_shows_explanation_and_each_margin_and_bound() {
        let figures = json!({
            "peopleWithin": 21, "smallestShown": 44, "explanation": ["Counts <them>."], "rowLimits": {"a": 30},
            "measures": [{"kind": "people", "heading": "People", "within": 21},
                         {"kind": "sum", "heading": "Sum of a.b", "within": 120_000.0},
                         {"kind": "rows", "heading": null, "within": null}, {"kind": "mean", "heading": "Mean"}],
            "cuts": [{"kind": "sum", "of": "total a.b", "bounds": {"least": -0.5, "most": 6500.5}},
                     {"kind": "groups", "of": "", "bounds": {"least": 0, "most": 3}}],
        });
        let html = rendered("people_2", "people in a", Ok(&figures));
        for part in [
            "Counts &#60;them&#62;.",
            "People</bdi>: <b>±21</b>",
            "Sum of a.b</bdi>: <b>±120,000</b>",
            "asker chooses</bdi>: depends on the parameter values",
            "Mean</bdi>: an interval",
            "For total a.b, a value above 6,500.5 counts as 6,500.5 and a value below −0.5 counts",
            "more groups than 3",
            "at most 30 rows per person in a",
            "is at least 44",
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
    }

    #[test]
    fn margin_is_shown_only_if_clean_room_provides_it() {
        for (response, why) in [
            (
                Err(AnalysisDryRunError::Unavailable("Install Python.".into())),
                "could not be calculated in advance. Install Python.",
            ),
            (
                Err(AnalysisDryRunError::TimedOut(std::time::Duration::from_secs(10))),
                "in advance. The calculation timed out after 10 seconds.",
            ),
            (Ok(json!({"peopleWithin": null})), "may depend on the parameter values"),
            (
                Ok(json!({"refused": {"line": 1, "text": "", "wayOut": ""}})),
                "would reject this analysis",
            ),
        ] {
            for (language, line) in [("people_1", "sum"), ("people_2", "mean")] {
                let text = format!("people in a\n{line} total a.b 0 to 9");
                let html = rendered(language, &text, response.as_ref());
                assert!(html.contains(why) && !html.contains('±'), "{html}");
                assert!(html.contains("Values are capped"), "{html}");
            }
        }
    }
}
