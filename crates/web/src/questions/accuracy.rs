//! The margins of error that approvers are shown. Only the program of the clean room computes them, so they equal those of the answers.

use askama::{Template, filters::Safe};
use member::answers::{SumBounds, clamping_warning, has_sum, margin_of_error};
use serde::Deserialize;
use serde_json::Value;

use super::{analysis::Analysis, described::Described, tried};
use crate::{page::render, refusal::Result, site::Site};

/// The figures that all answers to an analysis share. A figure that depends on the asker's values is `None`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Figures {
    people_within: Option<u64>,
    sum_within: Option<u64>,
    sum_bounds: Option<SumBounds>,
    smallest_shown: Option<u64>,
}

#[derive(Template)]
#[template(path = "questions/accuracy.html")]
struct AccuracyFacts {
    /// The margin of error, or why it is not shown.
    margin: String,
    /// The warning about the bounds of a sum; `None` without a sum.
    clamping: Option<String>,
    smallest_group: Option<u64>,
    smallest_shown: Option<u64>,
}

/// Renders the accuracy of an analysis as entries of a description list.
pub(super) async fn html(site: &Site, tables: &[Described], analysis: &Analysis) -> Result<Safe<String>> {
    let response = tried::accuracy(site, tables, analysis).await;
    Ok(Safe(render(&AccuracyFacts::new(analysis, response.ok().as_ref()))?))
}

impl AccuracyFacts {
    /// Takes the response of the program; `None` if the program did not run.
    fn new(analysis: &Analysis, response: Option<&Value>) -> Self {
        let has = |member: &str| response.is_some_and(|response| response.get(member).is_some());
        let is_summed = has("sumWithin") || has_sum(&analysis.text);
        let figures = response.and_then(|response| Figures::deserialize(response).ok());
        let figures = figures.unwrap_or_default();
        let margin = match figures.people_within {
            Some(people) if is_summed && figures.sum_within.is_none() => {
                let margin = margin_of_error(people, None);
                format!("{margin} The margin for sums depends on the values that the asker chooses.")
            }
            Some(people) => margin_of_error(people, figures.sum_within),
            None if has("refused") => "There is no margin of error, because the clean room refuses this analysis.".into(),
            None if has("peopleWithin") => {
                "The margin of error can depend on the values that the asker chooses. Each answer states its margin.".into()
            }
            None => "The margin of error could not be computed on this machine, which needs python3 (3.10 or later) for it. \
                     Each answer states its margin."
                .into(),
        };
        Self {
            margin,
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

    fn rendered(text: &str, response: Option<&Value>) -> String {
        let data = json!({"analysis": {"language": "people_1", "text": text, "amounts": {"privacy": 500}}});
        render(&AccuracyFacts::new(&Analysis::of(&data).unwrap(), response)).unwrap()
    }

    #[test]
    fn approvers_see_the_figures_of_the_clean_room() {
        let figures = json!({"peopleWithin": 33, "sumWithin": 470, "sumBounds": {"least": 0, "most": 20}});
        let html = rendered("people in a\nthen b within 3 days\nsum total b.c 0 to 20", Some(&figures));
        for part in ["±33 people and ±470 for sums", "above 20 counts as 20", "covers noise only"] {
            assert!(html.contains(part), "{html}");
        }
    }

    #[test]
    fn no_margin_is_shown_unless_the_clean_room_gives_one() {
        for (response, why) in [
            (None, "could not be computed"),
            (Some(json!({"peopleWithin": null})), "the asker chooses"),
            (Some(json!({"refused": {}})), "refuses this analysis"),
        ] {
            let html = rendered("people in a\nsum total a.b 0 to 9", response.as_ref());
            assert!(html.contains(why) && !html.contains('±'), "{html}");
            assert!(html.contains("Larger values are cut"), "{html}");
        }
    }
}
