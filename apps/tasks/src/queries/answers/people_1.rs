//! Reads stored answers in the language `people_1`, which no longer runs.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::{
    figure::{Figure, MAX_DECIMALS},
    losses::{Caveat, WITHOUT_PERSON_NOTE},
    notes::{EngineNote, INTERVAL_NOTE, NOISE_NOTE, RowLimits, SumBounds, clamping_warning, describe_margins},
    report::{Cell, Column, Estimate, Grouping, GroupingKind, MAX_GROUPINGS, Report, Row, TOO_UNCERTAIN, Uncertainty},
};

/// The heading of a funnel's first grouping. No column can have it, because a column's heading contains a dot.
const STEPS_HEADING: &str = "steps";

/// Says what a `people_1` funnel counts.
pub const FUNNEL_NOTE: &str = "Each step counts the people who reached it, including those who went further. Only a \
     person's first row in each step opens the window for the next step, and the same day counts.";

/// Noisy counts of people by group, with optional sums.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Counts {
    /// The grouping dimensions, one for each component of a group's name. Empty if all people form a single group.
    #[serde(default)]
    pub by: Vec<String>,
    /// The groups, in the order given by the table descriptions.
    pub groups: Vec<Group>,
    /// The margin of error for counts, at 95% confidence.
    pub people_within: Figure,
    /// The margin of error for sums, at 95% confidence. `None` if the answer has no sums.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sum_within: Option<Figure>,
    /// The range to which each person's value is clamped in a sum. `None` if there are no sums, or if the clean room
    /// runs an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sum_bounds: Option<SumBounds>,
    /// The decimal places of the summed column, if it has any. They apply to means, since sums are rounded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sum_decimals: Option<u8>,
    /// Per-row limits that can bias the results. Empty if the clean room runs an older version.
    #[serde(flatten)]
    pub row_cuts: RowLimits,
    /// The minimum count at which a group's figures are shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smallest_shown: Option<u64>,
    /// The count below which a group that is shown is probably too high.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probably_too_high_below: Option<Figure>,
    /// The row of each funnel step that opens the next window. `people_1` always uses the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub windows_open_at: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<EngineNote>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Group {
    /// The group's name, with one component for each grouping dimension.
    pub group: Vec<String>,
    /// The noisy number of people, or `None` if there are too few to show.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub people: Option<Figure>,
    /// The noisy sum over the people in this group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sum: Option<Figure>,
    /// The mean per person with its 95% interval. Older clean rooms omit them, and so do very large answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mean: Option<Figure>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mean_low: Option<Figure>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mean_high: Option<Figure>,
}

impl Counts {
    /// Returns whether every group has one label for each grouping.
    pub(super) fn is_consistent(&self) -> bool {
        self.by.len() <= MAX_GROUPINGS && self.groups.iter().all(|group| group.group.len() == self.by.len())
    }

    pub(super) fn report(&self) -> Report {
        let mut rows: Vec<Row> = self.groups.iter().map(|group| self.row(group)).collect();
        let mut groupings = Vec::new();
        for (dimension, heading) in self.by.iter().take(MAX_GROUPINGS).enumerate() {
            let mut labels = Vec::new();
            let mut indexes = HashMap::new();
            for (row, group) in rows.iter_mut().zip(&self.groups) {
                let label = group.group.get(dimension).map_or("", String::as_str);
                row.labels.push(*indexes.entry(label).or_insert_with(|| {
                    labels.push(label.to_owned());
                    labels.len() - 1
                }));
            }
            groupings.push(Grouping {
                heading: heading.clone(),
                title: String::new(),
                unit: None,
                kind: kind_of(heading, &labels),
                labels,
                several: false,
                caveat: Caveat::default(),
            });
        }
        let mut report = Report {
            groupings,
            columns: self.columns(),
            cautions: self.notes.iter().map(|note| note.text.clone()).collect(),
            notes: self.notes(&rows),
            rows,
            ..Report::default()
        };
        report.complete_titles();
        report.add_threshold_notes(self.smallest_shown);
        report
    }

    fn mean_decimals(&self) -> u8 {
        self.sum_decimals.unwrap_or_default().saturating_add(1)
    }

    fn columns(&self) -> Vec<Column> {
        let column = |heading: &str, decimals: u8, margin| Column {
            name: heading.to_owned(),
            decimals,
            stated_decimals: decimals.min(MAX_DECIMALS),
            margin,
            ..Column::default()
        };
        let mut columns = vec![column("People", 0, Some(self.people_within))];
        if self.sum_within.is_some() {
            columns.push(Column { rank: Some(0), ..column("Sum", 0, self.sum_within) });
            columns.push(column("Mean", self.mean_decimals(), None));
        }
        columns
    }

    fn row(&self, group: &Group) -> Row {
        let with_margin = |value, margin| Estimate { value, uncertainty: Uncertainty::Margin(margin) };
        let mut cells = Vec::new();
        if let Some(people) = group.people {
            let people = with_margin(people, self.people_within);
            cells.push(Cell::Estimate(people));
            if let Some(margin) = self.sum_within {
                let sum = group.sum.map(|sum| with_margin(sum, margin));
                cells.extend([sum.into(), sum.map_or(Cell::Empty, |sum| self.mean(group, people, sum))]);
            }
        }
        let limit = match self.probably_too_high_below {
            Some(limit) => Some(limit.to_f64()),
            None => self.smallest_shown.map(|smallest| smallest as f64 + self.people_within.to_f64()),
        };
        Row {
            labels: Vec::new(),
            cells,
            is_probably_too_high: group.people.zip(limit).is_some_and(|(people, limit)| people.to_f64() < limit),
        }
    }

    /// Returns the clean room's mean of a group, or else derives one.
    fn mean(&self, group: &Group, people: Estimate, sum: Estimate) -> Cell {
        let mean = match (group.mean, group.mean_low, group.mean_high) {
            (Some(value), Some(low), Some(high)) => {
                Some(Estimate { value, uncertainty: Uncertainty::Interval(low, high) })
            }
            _ => self.derive_mean(people, sum),
        };
        let mean = mean.filter(|mean| is_informative(*mean, self.sum_bounds));
        mean.map_or(Cell::TooUncertain, Cell::Estimate)
    }

    /// Divides a sum by a count. The interval spans every quotient of a sum and a count within their margins of error.
    /// It is conservative, because it allows for both errors reaching their margins at once.
    fn derive_mean(&self, people: Estimate, sum: Estimate) -> Option<Estimate> {
        let (fewest, most) = people.range();
        let (smallest, largest) = sum.range();
        if fewest <= 0.0 || most < fewest {
            return None;
        }
        let bounded = |mean: f64| {
            let bounds = self.sum_bounds;
            Figure::Fraction(bounds.map_or(mean, |bounds| mean.max(bounds.least.to_f64()).min(bounds.most.to_f64())))
        };
        // Round outwards, so that printing does not narrow the interval.
        let scale = 10_f64.powi(self.mean_decimals().into());
        let low = ((smallest / fewest).min(smallest / most) * scale).floor() / scale;
        let high = ((largest / fewest).max(largest / most) * scale).ceil() / scale;
        let uncertainty = Uncertainty::Interval(bounded(low), bounded(high));
        // An interval that lies outside the bounds has certainly missed, and clamping would make it look exact.
        (bounded(low) != bounded(high) || low == high)
            .then(|| Estimate { value: bounded(sum.value.to_f64() / people.value.to_f64()), uncertainty })
    }

    fn notes(&self, rows: &[Row]) -> Vec<String> {
        let margin = describe_margins(self.people_within, self.sum_within);
        let mut notes = vec![format!("{margin} {NOISE_NOTE}")];
        let has_sum = self.sum_within.is_some();
        if has_sum {
            notes.push(INTERVAL_NOTE.to_owned());
            notes.push(clamping_warning(self.sum_bounds));
        }
        if rows.iter().any(|row| row.cells.contains(&Cell::TooUncertain)) {
            notes.push(format!(
                "A mean is marked \"{TOO_UNCERTAIN}\" if its interval is too wide to be useful. Narrower bounds or \
                 larger groups give a better mean."
            ));
        }
        if self.by.first().is_some_and(|first| first == STEPS_HEADING) {
            notes.push(FUNNEL_NOTE.to_owned());
        }
        notes.extend(self.row_cuts.warning());
        notes.push(WITHOUT_PERSON_NOTE.to_owned());
        if has_sum || !self.by.is_empty() {
            notes.push(
                "People without a value to group by or sum are excluded, and a missing total counts as 0.".into(),
            );
        }
        notes
    }
}

/// Returns `false` if a mean's interval spans its bounds, or is wider than the mean itself. A mean near zero is still
/// informative if its interval covers at most a tenth of the bounds.
fn is_informative(mean: Estimate, bounds: Option<SumBounds>) -> bool {
    let (low, high) = mean.range();
    let width = high - low;
    let is_narrow = width <= mean.value.to_f64().abs();
    match bounds.map(|bounds| bounds.most.to_f64() - bounds.least.to_f64()) {
        Some(range) => width <= range / 10.0 || (is_narrow && width < range),
        None => is_narrow,
    }
}

/// Infers the kind of a grouping from its labels, because these answers do not state it. It only selects the chart.
fn kind_of(heading: &str, labels: &[String]) -> GroupingKind {
    let is_month = |label: &String| {
        let parts = label.split_once('-');
        let digits = |part: &str, length| part.len() == length && part.bytes().all(|digit| digit.is_ascii_digit());
        parts.is_some_and(|(year, month)| digits(year, 4) && digits(month, 2))
    };
    // Every band starts with its lowest value, except the first, which can be open below.
    let start = |label: &String| label.split(' ').next()?.parse::<f64>().ok();
    let starts: Option<Vec<f64>> = labels.iter().skip(1).map(start).collect();
    if heading == STEPS_HEADING {
        GroupingKind::Steps
    } else if labels.iter().all(is_month) {
        GroupingKind::Dates
    } else if starts.is_some_and(|starts| starts.is_sorted()) {
        GroupingKind::Bands
    } else {
        GroupingKind::Categories
    }
}
