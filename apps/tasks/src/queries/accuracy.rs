//! What an analysis counts, and its margins of error and bounds. They come only from the query engine, so they match
//! the answers.

use std::fmt::Display;

use serde::Deserialize;
use serde_json::{Map, Value};
use tabular::Table;

use super::{
    dry_run::{DryRun, QueryMistake},
    query::QueryDefinition,
    tables::DescribedTable,
};
use crate::queries::answers::{Caveat, Figure, LOSSES_NOTE, Loss, WITHOUT_PERSON_NOTE, describe_margins, footnotes};

const DEPENDS_ON_VALUES: &str =
    "The margin of error may depend on the parameter values, so it is shown with each answer.";

/// The figures shared by all answers to an analysis. A figure is `None` if it depends on the question's parameter
/// values.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AccuracyFigures {
    refused: Option<QueryMistake>,
    people_within: Option<Figure>,
    smallest_shown: Option<u64>,
    explanation: Option<Vec<String>>,
    measures: Option<Vec<Measure>>,
    losses: Option<Vec<Loss>>,
    notes: Option<Vec<Note>>,
}

/// A column of an answer.
#[derive(Debug, Deserialize)]
struct Measure {
    kind: String,
    heading: Option<String>,
    label: Option<String>,
    unit: Option<String>,
    /// The position among the measures that the query asks for.
    rank: Option<usize>,
    within: Option<Figure>,
    #[serde(flatten)]
    caveat: Caveat,
}

#[derive(Debug, Deserialize)]
struct Note {
    text: String,
}

/// What the author and the approvers of an analysis must know about its answers.
#[derive(Debug, Clone)]
pub struct Accuracy {
    /// Why the clean room would refuse every question.
    pub refusal: Option<QueryMistake>,
    /// Plain sentences that say what is counted, or none if the engine gave no explanation.
    pub explanation: Vec<String>,
    /// Caveats that apply to every answer.
    pub notes: Vec<String>,
    /// The parameter values that the explanation assumes, or empty if there are none.
    pub assumed: String,
    /// Each measure's heading and margin of error.
    pub margins: Vec<(String, String)>,
    /// The margin of error as a sentence, or the reason why it cannot be shown.
    pub margin: String,
    /// How the figures can differ from the owners' files. The headings in `margins` refer to these notes.
    pub losses: Vec<String>,
    pub smallest_group: Option<u64>,
    pub smallest_shown: Option<u64>,
}

impl Accuracy {
    /// Reads the response of the engine's command `accuracy`. Only the explanation depends on the parameter `values`.
    pub fn new(
        tables: &[DescribedTable],
        analysis: &QueryDefinition,
        values: &Map<String, Value>,
        response: Result<&Value, &impl Display>,
    ) -> Self {
        let find = |name: &str| tables.iter().find(|table| table.name == name).map(|table| &table.table);
        Self::with_lookup(find, analysis, values, response)
    }

    /// Like [`Self::new`], with a function that finds a table's description by name.
    pub fn with_lookup<'t>(
        find: impl Fn(&str) -> Option<&'t Table>,
        analysis: &QueryDefinition,
        values: &Map<String, Value>,
        response: Result<&Value, &impl Display>,
    ) -> Self {
        let figures = response.ok().and_then(|response| AccuracyFigures::deserialize(response).ok());
        let mut figures = figures.unwrap_or_default();
        let source = analysis.source();
        let mut measures = figures.measures.take().unwrap_or_default();
        measures.sort_by_key(|measure| measure.rank.unwrap_or(usize::MAX));
        let margin = match (figures.people_within, response) {
            _ if figures.refused.is_some() => {
                "No margin of error is available, because the clean room would reject this analysis.".into()
            }
            _ if !measures.is_empty() => "The noise stays within these margins in 95% of cases.".into(),
            (Some(people), _) => {
                let margin = describe_margins(people, None);
                format!("{margin} Other margins of error depend on the parameter values in each query.")
            }
            (None, Ok(_)) => DEPENDS_ON_VALUES.into(),
            (None, Err(why)) => format!(
                "The margin of error could not be calculated in advance. {why} Each answer will show its own margin of \
                 error."
            ),
        };
        let mut losses = if let Some(losses) = &figures.losses {
            let columns = measures.iter_mut().map(|measure| &mut measure.caveat);
            [vec![LOSSES_NOTE.to_owned()], footnotes(losses, columns.collect())].concat()
        } else {
            [source.presumed_limits(find), vec![WITHOUT_PERSON_NOTE.to_owned()]].concat()
        };
        if !analysis.parameters.is_empty() {
            losses.push("Each answer lists the differences that apply to its parameter values.".into());
        }
        Self {
            margins: measures.iter().map(Measure::margin).collect(),
            margin,
            losses,
            explanation: figures.explanation.unwrap_or_default(),
            notes: figures.notes.into_iter().flatten().map(|note| note.text).collect(),
            assumed: analysis.describe_values(values),
            smallest_group: analysis.smallest_group,
            smallest_shown: figures.smallest_shown,
            refusal: figures.refused,
        }
    }

    /// Returns the reason why the analysis must not be proposed, given the outcome of its run on synthetic data.
    pub fn mistake<'a>(&'a self, preview: &'a DryRun) -> Option<&'a QueryMistake> {
        match preview {
            DryRun::Answer(_) => None,
            DryRun::Refused(mistake) => Some(mistake),
            DryRun::Missing(_) => self.refusal.as_ref(),
        }
    }
}

impl Measure {
    fn margin(&self) -> (String, String) {
        let margin = match (self.within, self.kind.as_str()) {
            (Some(within), _) => match &self.unit {
                Some(unit) => format!("±{} {unit}", figure(within)),
                None => format!("±{}", figure(within)),
            },
            (None, "people" | "withValue" | "rows" | "sum") => "depends on the parameter values".into(),
            (None, _) => "an interval is shown with each answer".into(),
        };
        let title = self.label.as_ref().or(self.heading.as_ref());
        let title = title.map_or("A figure that the asker chooses", String::as_str);
        (self.caveat.heading(title), margin)
    }
}

/// Formats a figure with thousands separators, and without trailing zeros.
fn figure(figure: Figure) -> String {
    crate::format_number(figure).replace('-', "−")
}
