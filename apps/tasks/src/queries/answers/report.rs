//! The display model of an answer. The terminal, the web UI and the exports all render this model, so reviewers and
//! recipients see the same figures and caveats in every query language.

use itertools::Itertools;
use serde::Deserialize;
use strict_input::visible::shorten;

use super::{
    figure::Figure,
    listing::Listing,
    losses::{Caveat, LOSSES_NOTE, Loss},
};

/// Limits on the shape of an answer, which bound the size of what is rendered. The query languages stay below them.
pub(super) const MAX_GROUPINGS: usize = 17;
pub(super) const MAX_GROUPS: usize = 10_000;
const MAX_LABEL_CHARS: usize = 300;

/// The label of the group for missing values.
const NO_VALUE: &str = "no value";

/// Shown in place of the figures of a group that is below the threshold.
pub const TOO_FEW: &str = "too few to show";
/// Shown beside a group that has only just passed the threshold.
pub const PROBABLY_TOO_HIGH: &str = "probably too high";
/// The same mark, where it does not stand beside the count of people.
pub const COUNT_TOO_HIGH: &str = "count probably too high";
/// Shown in place of a mean whose interval is too wide to be useful.
pub const TOO_UNCERTAIN: &str = "too uncertain";

/// An answer as a table with caveats. All text in it comes from other parties, so renderers must escape it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Report {
    pub groupings: Vec<Grouping>,
    /// The columns of figures, in the engine's order. The first counts people.
    pub columns: Vec<Column>,
    pub rows: Vec<Row>,
    /// The total of each column over the groups that are shown. Empty if the answer has no totals.
    pub totals: Vec<Option<Estimate>>,
    /// Quantiles of the last grouping.
    pub quantiles: Vec<Quantile>,
    /// For a reviewer, the columns and groups that recipients are shown, if these are not all.
    pub requested: Option<Box<Report>>,
    /// Says how many people each bound has clearly cut.
    pub(super) cuts: Vec<String>,
    /// The other [`Self::warnings`].
    pub(super) cautions: Vec<String>,
    /// Explanations that must accompany the figures wherever they are shown.
    pub notes: Vec<String>,
    pub(super) losses: Vec<Loss>,
    /// The numbered notes to which the headings of the columns refer.
    pub(super) footnotes: Vec<String>,
    pub(super) listing: Option<Listing>,
    /// Whether the answer says which measures the analysis asks for.
    pub(super) can_fold: bool,
    /// Whether a recipient gets the requested measures and nothing else.
    pub(super) is_plain: bool,
}

/// One dimension by which people are grouped.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Grouping {
    /// The engine's name for the value that people are grouped by.
    pub heading: String,
    /// The heading for readers, including the unit.
    #[serde(default, rename = "label")]
    pub title: String,
    pub(super) unit: Option<String>,
    pub kind: GroupingKind,
    /// The labels in their natural order.
    pub labels: Vec<String>,
    /// Whether a person can count under several labels.
    #[serde(default)]
    pub several: bool,
    #[serde(flatten)]
    pub caveat: Caveat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum GroupingKind {
    /// Consecutive ranges of a number.
    Bands,
    /// Consecutive periods.
    Dates,
    /// The steps of a funnel.
    Steps,
    /// Labels without an order.
    #[serde(other)]
    Categories,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Column {
    /// The heading for readers, including the unit.
    pub title: String,
    /// The engine's name for what was computed.
    pub name: String,
    pub(super) unit: Option<String>,
    /// The position among the measures that the analysis asks for.
    pub(super) rank: Option<usize>,
    /// The index of the column whose shares this column has.
    pub(super) share_of: Option<usize>,
    /// The decimal places that can show more than noise.
    pub decimals: u8,
    /// The decimal places in the answer.
    pub(super) stated_decimals: u8,
    pub(super) can_be_negative: bool,
    /// Whether the figures are shares between 0 and 1.
    pub is_share: bool,
    /// The margin of error of every group, or `None` if each group has its own interval.
    pub margin: Option<Figure>,
    /// Whether a bound has clearly cut people.
    pub(super) is_cut: bool,
    /// Whether a bound has cut people, and can only have lowered the figures.
    pub is_at_least: bool,
    pub caveat: Caveat,
    /// Whether the column is left out for this reader.
    pub(super) is_folded: bool,
}

/// One group of people.
#[derive(Debug, Clone, PartialEq)]
pub struct Row {
    /// For each grouping, the index of the group's label.
    pub labels: Vec<usize>,
    /// One entry for each column, or nothing if the group is too small to show.
    pub cells: Vec<Cell>,
    /// Whether the group is so near the threshold that it is probably shown only because noise raised its count.
    pub is_probably_too_high: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Cell {
    Estimate(Estimate),
    /// The noise is too large for the figure to mean anything.
    TooUncertain,
    Empty,
}

/// A noisy figure.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Estimate {
    pub value: Figure,
    pub uncertainty: Uncertainty,
}

/// How far the noise can have moved a figure, at 95% confidence.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Uncertainty {
    Margin(Figure),
    Interval(Figure, Figure),
}

/// A quantile of the last grouping, with one entry for each combination of the other groupings.
#[derive(Debug, Clone, PartialEq)]
pub struct Quantile {
    pub heading: String,
    pub title: String,
    pub decimals: u8,
    pub values: Vec<Option<QuantileBand>>,
    pub caveat: Caveat,
}

/// The band that contains a quantile, and the quantile's 95% interval. `None` is an open end.
#[derive(Debug, Clone, PartialEq)]
pub struct QuantileBand {
    pub label: String,
    pub low: Option<Figure>,
    pub high: Option<Figure>,
}

impl Report {
    /// Returns the columns with their indexes, in the order for readers: the requested measures, the other measures,
    /// and then the shares.
    pub fn ordered_columns(&self) -> impl Iterator<Item = (usize, &Column)> {
        self.columns
            .iter()
            .enumerate()
            .filter(|(_, column)| !column.is_folded)
            .sorted_by_key(|(_, column)| (column.share_of.is_some(), column.rank.is_none(), column.rank))
    }

    /// Returns the index of the first of the [`Self::ordered_columns`] that has any figure.
    pub fn leading_column(&self) -> usize {
        let mut indexes = self.ordered_columns().map(|(index, _)| index);
        let found = indexes.find(|index| self.rows.iter().any(|row| row.estimate(*index).is_some()));
        found.unwrap_or(0)
    }

    pub fn total(&self, column: usize) -> Cell {
        self.totals.get(column).copied().flatten().into()
    }

    /// Returns the components of a group's name.
    pub fn labels<'a>(&'a self, row: &'a Row) -> impl Iterator<Item = &'a str> {
        let labels = self.groupings.iter().zip(&row.labels);
        labels.map(|(grouping, index)| grouping.label(*index))
    }

    /// Returns the lines of the footnotes after their introduction, or nothing if there are none.
    pub fn loss_notes(&self) -> impl Iterator<Item = &str> {
        let introduction = self.footnotes.first().map(|_| LOSSES_NOTE);
        introduction.into_iter().chain(self.footnotes.iter().map(String::as_str))
    }

    /// Returns the name of the row of totals.
    pub fn total_label(&self) -> &'static str {
        let shown = self.rows.iter().filter(|row| !row.is_hidden()).count();
        if self.listing.as_ref().is_some_and(|listing| listing.groups.len() < shown) {
            "Total of all groups large enough to show"
        } else if shown < self.rows.len() {
            "Total of the groups shown"
        } else {
            "Total"
        }
    }

    /// Returns the number of consecutive rows that each entry of a [`Quantile`] summarises.
    pub fn rows_per_quantile(&self) -> usize {
        self.groupings.last().map_or(1, |last| last.labels.len().max(1))
    }

    /// Returns the quantiles as a table of text, starting with its headings and without the lines that have no
    /// quantile. It is empty if no line is left.
    pub fn quantile_table(&self) -> Vec<Vec<String>> {
        let others = self.groupings.len().saturating_sub(1);
        let groupings = self.groupings.iter().take(others).map(Grouping::full_title);
        let headings = groupings.chain(self.quantiles.iter().map(|one| one.caveat.heading(&one.title)));
        let mut table = vec![headings.collect()];
        for (index, row) in self.rows.iter().step_by(self.rows_per_quantile()).enumerate() {
            if !self.quantiles.iter().any(|quantile| matches!(quantile.values.get(index), Some(Some(_)))) {
                continue;
            }
            let labels = self.labels(row).take(others).map(str::to_owned);
            let values = self.quantiles.iter().map(|quantile| quantile.describe(index));
            table.push(labels.chain(values).collect());
        }
        if table.len() > 1 { table } else { Vec::new() }
    }

    /// Explains the threshold for small groups, as far as it affects this answer.
    pub(super) fn add_threshold_notes(&mut self, smallest_shown: Option<u64>) {
        if let Some(smallest) = smallest_shown.filter(|_| self.rows.iter().any(Row::is_hidden)) {
            self.notes.push(format!("A group is shown only if its count, including noise, is at least {smallest}."));
        }
        if self.rows.iter().all(Row::is_hidden) {
            self.notes.push("To get larger groups, group by fewer columns or include more people.".into());
        }
        if self.rows.iter().any(|row| row.is_probably_too_high) {
            self.notes.push(format!(
                "Groups marked \"{PROBABLY_TOO_HIGH}\" only just reach the smallest count that is shown. Such groups \
                 tend to appear when the noise has raised their count, so they miss the margin of error more often."
            ));
        }
    }

    /// Shortens overlong labels and headings, because they are repeated for each group.
    pub(super) fn shorten_labels(&mut self) {
        for grouping in &mut self.groupings {
            shorten_label(&mut grouping.heading);
            shorten_label(&mut grouping.title);
            grouping.caveat.qualifier.iter_mut().for_each(shorten_label);
            grouping.labels.iter_mut().for_each(shorten_label);
        }
        for column in &mut self.columns {
            shorten_label(&mut column.title);
            shorten_label(&mut column.name);
            column.caveat.qualifier.iter_mut().for_each(shorten_label);
        }
        for quantile in &mut self.quantiles {
            shorten_label(&mut quantile.heading);
            shorten_label(&mut quantile.title);
            quantile.caveat.qualifier.iter_mut().for_each(shorten_label);
            for band in quantile.values.iter_mut().flatten() {
                shorten_label(&mut band.label);
            }
        }
    }
}

pub(super) fn shorten_label(text: &mut String) {
    *text = shorten(text, MAX_LABEL_CHARS);
}

impl Column {
    /// Returns the title with its qualifier and the numbers of its footnotes.
    pub fn full_title(&self) -> String {
        self.caveat.heading(&self.title)
    }
}

impl Grouping {
    /// Returns the title with its qualifier.
    pub fn full_title(&self) -> String {
        self.caveat.heading(&self.title)
    }
    /// Returns the labels that form an axis of dates or numbers. Missing values and categories have no place on one.
    pub fn axis(&self) -> &[String] {
        match (self.kind, self.labels.split_last()) {
            (GroupingKind::Steps | GroupingKind::Categories, _) => &[],
            (_, Some((last, others))) if last == NO_VALUE => others,
            _ => &self.labels,
        }
    }

    pub(super) fn label(&self, index: usize) -> &str {
        self.labels.get(index).map_or("", String::as_str)
    }
}

impl Row {
    pub fn cell(&self, column: usize) -> Cell {
        self.cells.get(column).copied().unwrap_or(Cell::Empty)
    }

    pub fn is_hidden(&self) -> bool {
        self.cells.is_empty()
    }

    pub fn estimate(&self, column: usize) -> Option<Estimate> {
        match self.cells.get(column)? {
            Cell::Estimate(estimate) => Some(*estimate),
            Cell::TooUncertain | Cell::Empty => None,
        }
    }
}

impl From<Option<Estimate>> for Cell {
    fn from(estimate: Option<Estimate>) -> Self {
        estimate.map_or(Self::Empty, Self::Estimate)
    }
}

impl Estimate {
    /// Returns both ends of the 95% interval.
    pub fn range(self) -> (f64, f64) {
        let value = self.value.to_f64();
        match self.uncertainty {
            Uncertainty::Margin(margin) => (value - margin.to_f64(), value + margin.to_f64()),
            Uncertainty::Interval(low, high) => (low.to_f64(), high.to_f64()),
        }
    }
}

impl Uncertainty {
    /// Returns `± 14` or `(290.1 to 330.0)`, with each figure written by `format`.
    pub fn describe(self, format: impl Fn(Figure) -> String) -> String {
        match self {
            Self::Margin(margin) => format!("± {}", format(margin)),
            Self::Interval(low, high) => format!("({} to {})", format(low), format(high)),
        }
    }
}

impl Quantile {
    fn describe(&self, index: usize) -> String {
        let Some(Some(band)) = self.values.get(index) else {
            return TOO_FEW.to_owned();
        };
        let plain = |end: Option<Figure>| end.map(|end| end.plain(self.decimals));
        let interval = match (plain(band.low), plain(band.high)) {
            (Some(low), Some(high)) => format!("{low} to {high}"),
            (Some(low), None) => format!("{low} or more"),
            (None, Some(high)) => format!("{high} or less"),
            (None, None) => "any value".to_owned(),
        };
        format!("{} ({interval})", band.label)
    }
}
