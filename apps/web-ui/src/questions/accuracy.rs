//! The margins of error shown to approvers. They are computed only by the clean room's own workload, so they match the
//! margins in the answers.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use serde::Deserialize;
use serde_json::Value;
use tabular::Table;
use workflows::answers::{SumBounds, clamping_warning, margin_of_error};

use super::{analysis::Analysis, catalog::DescribedTable, dry_run};
use crate::{AnalysisDryRunError, error_page::Result, page::render, state::Site};

/// The accuracy figures shared by all answers to an analysis. A figure is `None` if it depends on the question's
/// parameter values.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AccuracyFigures {
    people_within: Option<u64>,
    sum_within: Option<u64>,
    sum_bounds: Option<SumBounds>,
    smallest_shown: Option<u64>,
}

#[derive(Template)]
#[template(path = "questions/accuracy.html")]
struct AccuracyFacts {
    /// The margin of error, or the reason why it cannot be shown.
    margin: String,
    /// A warning that summed values are clamped, or `None` if there is no sum.
    clamping: Option<String>,
    /// A warning about clamped columns and row limits, or `None` if they cannot affect an answer.
    row_cuts: Option<String>,
    smallest_group: Option<u64>,
    smallest_shown: Option<u64>,
}

/// Renders an analysis's accuracy as entries in an HTML description list.
pub(super) async fn html(site: &Site, tables: &[DescribedTable], analysis: &Analysis) -> Result<Safe<String>> {
    let response = dry_run::accuracy(site, tables, analysis).await;
    Ok(Safe(render(&AccuracyFacts::new(tables, analysis, response.as_ref()))?))
}

impl AccuracyFacts {
    fn new(tables: &[DescribedTable], analysis: &Analysis, response: Result<&Value, &AnalysisDryRunError>) -> Self {
        let has = |member: &str| response.is_ok_and(|response| response.get(member).is_some());
        let is_summed = has("sumWithin") || analysis.source().has_sum();
        let figures = response
            .ok()
            .and_then(|response| AccuracyFigures::deserialize(response).ok());
        let figures = figures.unwrap_or_default();
        let margin = match figures.people_within {
            Some(people) if is_summed && figures.sum_within.is_none() => {
                let margin = margin_of_error(people, None);
                format!("{margin} The margin of error for sums depends on the parameter values in each question.")
            }
            Some(people) => margin_of_error(people, figures.sum_within),
            None if has("refused") => {
                "No margin of error is available, because the clean room would reject this analysis.".into()
            }
            None => match response {
                Ok(_) => {
                    "The margin of error may depend on the parameter values, so it is shown with each answer.".into()
                }
                Err(why) => format!(
                    "The margin of error could not be calculated in advance. {why} Each answer will show its own \
                     margin of error."
                ),
            },
        };
        let tables: BTreeMap<&str, &Table> = tables
            .iter()
            .map(|described| (described.name.as_str(), &described.table))
            .collect();
        Self {
            margin,
            row_cuts: analysis.source().row_cuts(|name| tables.get(name).copied()).warning(),
            clamping: is_summed.then(|| clamping_warning(figures.sum_bounds)),
            smallest_group: analysis.smallest_group,
            smallest_shown: figures.smallest_shown,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rendered(text: &str, response: Result<&Value, &AnalysisDryRunError>) -> String {
        let data = json!({"analysis": {"language": "people_1", "text": text, "amounts": {"privacy": 500}}});
        render(&AccuracyFacts::new(
            &[],
            &Analysis::from_document(&data).unwrap(),
            response,
        ))
        .unwrap()
    }

    #[test]
    fn approvers_see_figures_computed_by_clean_room() {
        let figures = json!({"peopleWithin": 33, "sumWithin": 470, "sumBounds": {"least": 0, "most": 20}});
        let html = rendered("people in a\nthen b within 3 days\nsum total b.c 0 to 20", Ok(&figures));
        for part in [
            "±33 people and ±470 for sums",
            "above 20 counts as 20",
            "covers only the noise",
        ] {
            assert!(html.contains(part), "{html}");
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
            (Ok(json!({"refused": {}})), "would reject this analysis"),
        ] {
            let html = rendered("people in a\nsum total a.b 0 to 9", response.as_ref());
            assert!(html.contains(why) && !html.contains('±'), "{html}");
            assert!(html.contains("Values are capped"), "{html}");
        }
    }
}
