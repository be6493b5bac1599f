//! What an analysis counts, and its margins of error and bounds. They come only from the query engine, so they match
//! the answers.

use askama::Template;
use serde_json::{Map, Value};
use tasks::queries::Accuracy;

use super::{
    catalog::DescribedTable,
    dry_run,
    query::{QueryDefinition, QueryHtml as _},
};
use crate::{QueryDryRunError, state::Site};

/// The entries of an HTML description list.
#[derive(Template)]
#[template(path = "queries/accuracy.html")]
pub(super) struct AccuracyFacts {
    pub(super) accuracy: Accuracy,
}

impl AccuracyFacts {
    /// Asks the query engine about an analysis. Only the explanation depends on the parameter `values`.
    pub(super) async fn load(
        site: &Site,
        tables: &[DescribedTable],
        analysis: &QueryDefinition,
        values: &Map<String, Value>,
    ) -> Self {
        let response = dry_run::accuracy(site, tables, analysis, values).await;
        Self::new(tables, analysis, values, response.as_ref())
    }

    fn new(
        tables: &[DescribedTable],
        analysis: &QueryDefinition,
        values: &Map<String, Value>,
        response: Result<&Value, &QueryDryRunError>,
    ) -> Self {
        let mut accuracy = Accuracy::new(tables, analysis, values, response);
        if accuracy.explanation.is_empty() {
            accuracy.explanation.push(format!("{}.", analysis.rich_summary(values).plain()));
            accuracy.explanation.extend(analysis.source().funnel_note().map(str::to_owned));
        }
        Self { accuracy }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rendered(language: &str, text: &str, response: Result<&Value, &QueryDryRunError>) -> String {
        let data = json!({"analysis": {"language": language, "text": text, "amounts": {"privacy": 500}}});
        let analysis = QueryDefinition::from_document(&data).unwrap();
        AccuracyFacts::new(&[], &analysis, &Map::new(), response).render().unwrap()
    }

    #[test]
    fn stored_people_1_analysis_is_summarised_without_the_engine() {
        let figures = json!({"refused": {"line": 1, "text": "", "wayOut": ""}});
        let text = "people in a\nthen b within 3 days\nsum total b.c 0 to 20";
        let html = rendered("people_1", text, Ok(&figures));
        for part in [
            "Count people in a, then b within 3 days, and sum total b.c 0 to 20.",
            "first row in each step opens the window",
            "Values are capped",
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
    }

    #[test]
    fn explanation_and_each_margin_and_bound_are_shown() {
        let figures = json!({
            "peopleWithin": 21, "smallestShown": 44, "explanation": ["Counts <them>."],
            "measures": [{"kind": "people", "heading": "People", "within": 21, "losses": [1]},
                         {"kind": "sum", "heading": "Sum of a.b", "label": "<Cost>", "unit": "€", "within": 120_000.0,
                          "qualifier": "at most <5>", "losses": [0, 1]},
                         {"kind": "rows", "heading": null, "within": null}, {"kind": "mean", "heading": "Mean"}],
            "notes": [{"code": "old", "text": "An old rule for `last` applies."}],
            "losses": [{"text": "Capped <here>."}, {"text": "At most 30 rows."}],
        });
        let html = rendered("people_3", "people in a", Ok(&figures));
        for part in [
            "Counts &#60;them&#62;.",
            "People [1]</bdi>: <b>±21</b>",
            "&#60;Cost&#62; (at most &#60;5&#62;) [1, 2]</bdi>: <b>±120,000 €</b>",
            "An old rule for <code>last</code> applies.",
            "asker chooses [1, 2]</bdi>: depends on the parameter values",
            "Mean [1, 2]</bdi>: an interval",
            "[1] At most 30 rows.",
            "[2] Capped &#60;here&#62;.",
            "is at least 44",
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
    }

    #[test]
    fn margin_is_shown_only_if_clean_room_provides_it() {
        for (response, why) in [
            (
                Err(QueryDryRunError::Unavailable("Install Python.".into())),
                "could not be calculated in advance. Install Python.",
            ),
            (
                Err(QueryDryRunError::TimedOut(std::time::Duration::from_secs(10))),
                "in advance. The calculation timed out after 10 seconds.",
            ),
            (Ok(json!({"peopleWithin": null})), "may depend on the parameter values"),
            (Ok(json!({"refused": {"line": 1, "text": "", "wayOut": ""}})), "would reject this analysis"),
        ] {
            for (language, line) in [("people_1", "sum"), ("people_3", "mean")] {
                let text = format!("people in a\n{line} total a.b 0 to 9");
                let html = rendered(language, &text, response.as_ref());
                assert!(html.contains(why) && !html.contains('±'), "{html}");
                assert!(html.contains("Values are capped"), "{html}");
            }
        }
    }
}
