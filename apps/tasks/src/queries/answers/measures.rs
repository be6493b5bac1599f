//! Answers in `people_3`, and stored ones in `people_2`. The query engine computes every figure, so this module only
//! arranges them.

use serde::{Deserialize, de::Error as _};

use super::{
    figure::{Figure, MAX_DECIMALS, percentage},
    listing::Listing,
    losses::{Caveat, Loss, MAX_LOSSES, WITHOUT_PERSON_NOTE},
    notes::{EngineNote, INTERVAL_NOTE, NOISE_NOTE, RowLimits, SumBounds},
    report::{
        Cell, Column, Estimate, Grouping, MAX_GROUPINGS, MAX_GROUPS, PROBABLY_TOO_HIGH, Quantile, QuantileBand, Report,
        Row, Uncertainty,
    },
};

/// Most measures, quantiles or cuts in an answer.
const MAX_LIST_LENGTH: usize = 32;
/// Decimal places of a share, before it is turned into a percentage.
const SHARE_DECIMALS: u8 = 4;

const FUNNEL_NOTE: &str = "Each step counts the people who reached it, including those who went further. \"After \
     first\" opens one window, from a person's earliest row in the previous step. \"After any\" opens a window from \
     each of those rows.";

const MARGIN_NOTE: &str = "Margin of error: the noise is within the ± of a figure, at 95% confidence.";

const AT_LEAST_NOTE: &str = "\"At least\" gives the lower end of the 95% interval. A bound has lowered these figures, \
     so the upper end is unknown.";

/// An answer whose lists all match its number of groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Measures(Box<Content>);

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Content {
    language: Language,
    #[serde(default)]
    by: Vec<Grouping>,
    measures: Vec<Measure>,
    #[serde(default)]
    quantiles: Vec<Quantiles>,
    #[serde(default)]
    cuts: Vec<Cut>,
    #[serde(default)]
    notes: Vec<EngineNote>,
    /// Empty if an older engine has written the answer.
    #[serde(default)]
    losses: Vec<Loss>,
    listed: Option<Listing>,
    smallest_shown: Option<u64>,
    probably_too_high_below: Option<Figure>,
    /// When the owners encrypted the tables' files.
    #[serde(default)]
    input_dates: std::collections::BTreeMap<String, String>,
    #[serde(flatten)]
    row_limits: RowLimits,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
enum Language {
    #[serde(rename = "people_2")]
    People2,
    #[serde(rename = "people_3")]
    People3,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Measure {
    kind: String,
    #[serde(default)]
    label: String,
    unit: Option<String>,
    rank: Option<usize>,
    decimals: u8,
    bounds: Option<SumBounds>,
    #[serde(flatten)]
    series: Series,
    total: Option<Total>,
    shares: Option<Series>,
    #[serde(default)]
    is_cut: bool,
    #[serde(default)]
    is_at_least: bool,
    #[serde(flatten)]
    caveat: Caveat,
}

/// One figure for each group, with either a common margin or an interval for each figure.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct Series {
    heading: String,
    values: Vec<Option<Figure>>,
    within: Option<Figure>,
    #[serde(default)]
    low: Vec<Option<Figure>>,
    #[serde(default)]
    high: Vec<Option<Figure>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
struct Total {
    value: Option<Figure>,
    within: Option<Figure>,
    low: Option<Figure>,
    high: Option<Figure>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct Quantiles {
    heading: String,
    decimals: u8,
    values: Vec<Option<String>>,
    #[serde(flatten)]
    caveat: Caveat,
    low: Vec<Option<Figure>>,
    high: Vec<Option<Figure>>,
}

/// The noisy number of people whom a bound has cut.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Cut {
    kind: String,
    #[serde(default)]
    of: String,
    bounds: SumBounds,
    within: Figure,
    is_clear: bool,
    people: Option<Figure>,
    share: Option<Figure>,
    share_low: Option<Figure>,
    share_high: Option<Figure>,
}

impl<'de> Deserialize<'de> for Measures {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let content = Box::<Content>::deserialize(deserializer)?;
        if content.is_consistent() {
            Ok(Self(content))
        } else {
            Err(D::Error::custom("the answer's lists do not match its groups"))
        }
    }
}

impl Content {
    fn is_consistent(&self) -> bool {
        let mut sizes = self.by.iter().map(|grouping| grouping.labels.len());
        let groups = sizes.try_fold(1, usize::checked_mul);
        let Some(groups) = groups.filter(|groups| (1..=MAX_GROUPS).contains(groups)) else {
            return false;
        };
        let lines = groups / self.by.last().map_or(1, |last| last.labels.len());
        let fits =
            |quantiles: &Quantiles| [quantiles.values.len(), quantiles.low.len(), quantiles.high.len()] == [lines; 3];
        let lengths = [self.measures.len(), self.quantiles.len(), self.cuts.len()];
        let mut series = self.measures.iter().flat_map(Measure::all_series);
        let mut totals = self.measures.iter().filter_map(|measure| measure.total);
        self.by.len() <= MAX_GROUPINGS
            && lengths.iter().all(|length| *length <= MAX_LIST_LENGTH)
            && self.measures.first().is_some_and(|first| first.kind == "people")
            && series.all(|series| series.fits(groups))
            && totals.all(|total| total.value.is_none() || total.estimate().is_some())
            && self.quantiles.iter().all(fits)
            && self.losses.len() <= MAX_LOSSES
            && self.listed.as_ref().is_none_or(|listing| listing.fits(groups))
    }

    fn row(&self, group: usize) -> Row {
        let mut rest = group;
        let mut labels = Vec::new();
        for grouping in self.by.iter().rev() {
            labels.push(rest % grouping.labels.len());
            rest /= grouping.labels.len();
        }
        labels.reverse();
        let series = self.measures.iter().flat_map(Measure::all_series);
        let mut cells: Vec<Cell> = series.map(|series| series.estimate(group).into()).collect();
        let people = self.measures.first().and_then(|people| people.series.estimate(group));
        // A reviewer must see every figure that a recipient could read, so a group is hidden only if it has none.
        if cells.iter().all(|cell| *cell == Cell::Empty) {
            cells.clear();
        }
        let kinds = self.measures.iter().flat_map(|measure| measure.all_series().map(|_| &measure.kind));
        for (cell, kind) in cells.iter_mut().zip(kinds) {
            if *cell == Cell::Empty && kind == "derived" {
                *cell = Cell::TooUncertain;
            }
        }
        let compared = people.zip(self.probably_too_high_below);
        Row {
            labels,
            cells,
            is_probably_too_high: compared.is_some_and(|(people, limit)| people.value.to_f64() < limit.to_f64()),
        }
    }

    fn notes(&self, report: &Report) -> Vec<String> {
        let columns = &report.columns;
        let mut notes = vec![format!("{MARGIN_NOTE} {NOISE_NOTE}")];
        if !self.quantiles.is_empty() || columns.iter().any(|column| column.margin.is_none()) {
            notes.push(INTERVAL_NOTE.to_owned());
        }
        if columns.iter().any(|column| column.is_at_least) {
            notes.push(AT_LEAST_NOTE.to_owned());
        }
        if report.is_funnel() {
            notes.push(FUNNEL_NOTE.to_owned());
        }
        notes.extend(report.groupings.iter().filter(|grouping| grouping.several).map(|grouping| {
            format!(
                "A person can count in several groups of {}, so these groups do not add up to a number of people.",
                grouping.title
            )
        }));
        if self.losses.is_empty() {
            notes.extend(self.cuts.iter().filter(|cut| !cut.is_clear).map(Cut::describe));
            notes.extend(self.row_limits.warning());
            notes.push(WITHOUT_PERSON_NOTE.to_owned());
        }
        notes
    }

    fn columns(&self) -> Vec<Column> {
        let presumed = self.presumed_request();
        let mut columns = Vec::new();
        for (index, measure) in self.measures.iter().enumerate() {
            let rank = measure.rank.or((presumed == Some(index)).then_some(0));
            let mut caveat = measure.caveat.clone();
            if self.losses.is_empty() && !self.cuts.is_empty() {
                let describe = |SumBounds { least, most }| format!("with the bounds {least} to {most}");
                caveat.qualifier = measure.bounds.map(describe);
            }
            columns.extend(measure.columns(rank, columns.len(), caveat));
        }
        columns
    }

    /// Picks the leading measure of an answer from an engine that wrote neither labels nor ranks. It lists a sum and a
    /// mean for either request. The sum of a value such as an age is meaningless, so only a sum of totals leads.
    fn presumed_request(&self) -> Option<usize> {
        if self.measures.iter().any(|measure| measure.rank.is_some() || !measure.label.is_empty()) {
            return None;
        }
        let of_kind = |kind: &str| self.measures.iter().position(|measure| measure.kind == kind);
        // Everybody has a total, so only other sums come with their own count of values.
        let has_counts = of_kind("withValue").or_else(|| of_kind("rows")).is_some();
        let total = of_kind("sum").filter(|_| !has_counts);
        total.or_else(|| ["mean", "sum", "rows"].into_iter().find_map(of_kind))
    }
}

impl Measures {
    pub(super) fn report(&self) -> Report {
        let content = &self.0;
        let groups = content.measures.first().map_or(0, |people| people.series.values.len());
        let mut totals: Vec<Option<Estimate>> = content.measures.iter().flat_map(Measure::totals).collect();
        if totals.iter().all(Option::is_none) {
            totals.clear();
        }
        let mut report = Report {
            groupings: content.by.clone(),
            rows: (0..groups).map(|group| content.row(group)).collect(),
            totals,
            quantiles: content.quantiles.iter().map(Quantiles::arrange).collect(),
            columns: content.columns(),
            cuts: content.cuts.iter().filter(|cut| cut.is_clear).map(Cut::describe).collect(),
            cautions: content.notes.iter().map(|note| note.text.clone()).collect(),
            losses: content.losses.clone(),
            listing: content.listed.clone(),
            can_fold: content.measures.iter().any(|measure| measure.rank.is_some()),
            ..Report::default()
        };
        report.complete_titles();
        report.number_footnotes();
        report.notes = content.notes(&report);
        report.add_threshold_notes(content.smallest_shown);
        report.notes.extend(crate::format::describe_input_dates(&content.input_dates));
        report
    }
}

impl Measure {
    /// Returns the measure's own figures, and then its shares if it has any.
    fn all_series(&self) -> impl Iterator<Item = &Series> {
        [&self.series].into_iter().chain(&self.shares)
    }

    /// Returns the number of decimal places that gives the smallest uncertainty three significant digits. Further places
    /// would show only noise.
    fn meaningful_decimals(&self) -> u8 {
        let estimates = (0..self.series.values.len()).filter_map(|group| self.series.estimate(group));
        let (clamped, free): (Vec<Estimate>, Vec<Estimate>) =
            estimates.chain(self.total.and_then(Total::estimate)).partition(is_clamped);
        // A clamped interval can be far narrower than the noise. If there are no others, show four significant digits.
        let smallest = if free.is_empty() && !clamped.is_empty() {
            let ranges = clamped.into_iter().map(Estimate::range);
            ranges.map(|(low, high)| low.abs().max(high.abs()) / 10.0).fold(0.0, f64::max)
        } else {
            let ranges = free.into_iter().map(Estimate::range);
            ranges.map(|(low, high)| (high - low) / 2.0).fold(f64::INFINITY, f64::min)
        };
        let is_enough = |decimals: &u8| smallest * 10_f64.powi((*decimals).into()) >= 100.0;
        (0..self.decimals).find(is_enough).unwrap_or(self.decimals)
    }

    /// Returns the measure's column, which has this `index` in the report, and the column of its shares.
    fn columns(&self, rank: Option<usize>, index: usize, caveat: Caveat) -> impl Iterator<Item = Column> {
        let is_share = self.kind == "conversion";
        let own = Column {
            title: self.label.clone(),
            unit: self.unit.clone(),
            rank,
            share_of: None,
            stated_decimals: self.decimals.min(MAX_DECIMALS),
            can_be_negative: self
                .bounds
                .map_or(matches!(self.kind.as_str(), "sum" | "mean"), |bounds| bounds.least.to_f64() < 0.0),
            name: self.series.heading.clone(),
            decimals: if is_share { self.decimals } else { self.meaningful_decimals() },
            is_share,
            margin: self.series.within,
            is_cut: self.is_cut,
            is_at_least: self.is_at_least,
            caveat,
            is_folded: false,
        };
        let shares = self.shares.as_ref().map(|shares| Column {
            rank,
            share_of: Some(index),
            stated_decimals: SHARE_DECIMALS,
            name: format!("{} ({})", shares.heading, self.series.heading),
            decimals: SHARE_DECIMALS,
            is_share: true,
            margin: shares.within,
            caveat: Caveat { qualifier: None, ..self.caveat.clone() },
            ..Column::default()
        });
        [own].into_iter().chain(shares)
    }

    /// Returns one entry for each of the measure's columns.
    fn totals(&self) -> impl Iterator<Item = Option<Estimate>> {
        [self.total.and_then(Total::estimate)].into_iter().chain(self.shares.as_ref().map(|_| None))
    }
}

/// Returns whether a figure is at an end of its interval, as a mean is when it reaches a bound of its sum.
fn is_clamped(estimate: &Estimate) -> bool {
    let (low, high) = estimate.range();
    let value = estimate.value.to_f64();
    matches!(estimate.uncertainty, Uncertainty::Interval(..)) && (value <= low || value >= high)
}

impl Series {
    /// Returns whether each group has an entry, and each figure has an uncertainty. A figure without one would be
    /// hidden from reviewers, although recipients can read it.
    fn fits(&self, groups: usize) -> bool {
        let mut values = self.values.iter().enumerate();
        self.values.len() == groups
            && (self.within.is_some() || [self.low.len(), self.high.len()] == [groups; 2])
            && values.all(|(group, value)| value.is_none() || self.estimate(group).is_some())
    }

    fn estimate(&self, group: usize) -> Option<Estimate> {
        let of_group = |list: &[Option<Figure>]| list.get(group).copied().flatten();
        let figures = Total {
            value: of_group(&self.values),
            within: self.within,
            low: of_group(&self.low),
            high: of_group(&self.high),
        };
        figures.estimate()
    }
}

impl Total {
    /// Returns `None` for a figure without an uncertainty, which would look exact.
    fn estimate(self) -> Option<Estimate> {
        let uncertainty = match self.within {
            Some(margin) => Uncertainty::Margin(margin),
            None => Uncertainty::Interval(self.low?, self.high?),
        };
        Some(Estimate { value: self.value?, uncertainty })
    }
}

impl Quantiles {
    fn arrange(&self) -> Quantile {
        let entries = self.values.iter().zip(&self.low).zip(&self.high);
        let values = entries
            .map(|((label, low), high)| label.clone().map(|label| QuantileBand { label, low: *low, high: *high }));
        Quantile {
            heading: self.heading.clone(),
            title: self.heading.clone(),
            decimals: self.decimals,
            values: values.collect(),
            caveat: self.caveat.clone(),
        }
    }
}

impl Cut {
    fn describe(&self) -> String {
        let SumBounds { least, most } = self.bounds;
        let of = &self.of;
        let bound = match self.kind.as_str() {
            "groups" => format!("The limit of {most} on a person's groups"),
            "rows" => format!("The limit of {most} on a person's {of}"),
            _ => format!("Capping {of} to the range {least} to {most}"),
        };
        let within = self.within;
        if !self.is_clear {
            return format!("{bound} can bias the figures, even if it affects too few people to count.");
        }
        let Some(people) = self.people else {
            return format!("{bound} has cut some people, but too few to show.");
        };
        let (Some(share), Some(low), Some(high)) = (self.share, self.share_low, self.share_high) else {
            return format!("{bound} has cut about {people} people ({PROBABLY_TOO_HIGH}).");
        };
        // The engine rounds a share to two digits.
        let percentage = |share: Figure| percentage(share, u8::from(share.to_f64() < 0.1));
        let interval = Uncertainty::Interval(low, high).describe(percentage);
        format!("{bound} has cut {people} ± {within} people, a share of {} {interval}.", percentage(share))
    }
}
