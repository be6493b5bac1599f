//! The geometry of an answer's chart. The content security policy forbids inline styles, so charts are SVG shapes that
//! stretch to their container, and all of their text is ordinary HTML around them.
//!
//! A grouping by dates is drawn as a line and a grouping by bands as a histogram, with one panel for each combination
//! of the other groupings. All other answers get a bar in each row of the table, which is centred for a funnel.

use std::collections::BTreeMap;

use tasks::queries::answers::{Estimate, Figure, GroupingKind, Report, Row};

use super::with_minus;

/// The width and height of a chart in its own coordinates.
const SIZE: f64 = 1000.0;

/// Maximum number of panels. The table has the figures of the others.
const MAX_PANELS: usize = 12;

/// Maps figures to coordinates from 0 to [`SIZE`]. The range includes zero and every interval.
#[derive(Debug, Clone, Copy)]
struct Scale {
    least: f64,
    most: f64,
}

impl Scale {
    fn covering(estimates: impl Iterator<Item = Estimate>) -> Option<Self> {
        let scales =
            estimates.map(Estimate::range).map(|(low, high)| Self { least: low.min(0.0), most: high.max(0.0) });
        let scale = scales.reduce(|all, next| Self { least: all.least.min(next.least), most: all.most.max(next.most) });
        scale.filter(|scale| (scale.most - scale.least).is_normal())
    }

    /// Widens the scale to ends with two significant digits, and returns the decimal places that they need.
    fn with_round_ends(self) -> (Self, u8) {
        let place = (self.most - self.least).log10().floor() as i32 - 1;
        let scale = Self {
            least: Figure::Fraction(self.least).rounded(place, f64::floor).to_f64(),
            most: Figure::Fraction(self.most).rounded(place, f64::ceil).to_f64(),
        };
        let is_finite = (scale.most - scale.least).is_normal();
        (if is_finite { scale } else { self }, u8::try_from(-place).unwrap_or(0))
    }

    fn position(self, figure: f64) -> f64 {
        ((figure - self.least) / (self.most - self.least) * SIZE).clamp(0.0, SIZE).round()
    }
}

/// The common scale of the bars in a table.
pub(super) struct BarScale {
    scale: Scale,
    is_funnel: bool,
}

/// A bar as two spans, each with its start and length. The pale span is behind the solid span, and is visible where
/// the figure is uncertain.
#[derive(Debug, PartialEq)]
pub(super) struct Bar {
    pub(super) pale: (f64, f64),
    pub(super) solid: (f64, f64),
}

impl BarScale {
    /// Returns `None` if there is nothing to compare.
    pub(super) fn new(report: &Report, column: usize) -> Option<Self> {
        let scale = Scale::covering(report.rows.iter().filter_map(|row| row.estimate(column)));
        scale.filter(|_| report.rows.len() > 1).map(|scale| Self { scale, is_funnel: report.is_funnel() })
    }

    pub(super) fn bar(&self, estimate: Estimate) -> Bar {
        let (low, high) = estimate.range();
        let span = |from: f64, to: f64| {
            let start = self.scale.position(from.min(0.0));
            let length = self.scale.position(to.max(0.0)) - start;
            (if self.is_funnel { (SIZE - length) / 2.0 } else { start }, length)
        };
        Bar { pale: span(low, high), solid: span(high, low) }
    }
}

/// A line chart or histogram, in panels that share their axes.
pub(super) struct Plot<'a> {
    pub(super) is_line: bool,
    /// Says what the chart shows.
    pub(super) caption: String,
    /// The figures at the top and bottom of the vertical axis.
    pub(super) top: String,
    pub(super) bottom: String,
    /// The labels at both ends of the horizontal axis, and in its middle if there is one.
    pub(super) ticks: Vec<&'a str>,
    /// The width of the chart in its own coordinates, in which each label takes [`STEP`].
    pub(super) width: usize,
    pub(super) panels: Vec<Panel<'a>>,
}

/// The width of one period or band.
const STEP: usize = 10;

/// The chart for one combination of the other groupings, as SVG path data.
pub(super) struct Panel<'a> {
    pub(super) labels: Vec<&'a str>,
    pub(super) figures: String,
    pub(super) intervals: String,
}

/// The estimates of one panel, by their position on the horizontal axis.
type Points = BTreeMap<usize, Point>;

struct Point {
    estimate: Estimate,
    /// A group near the threshold may be shown only by chance, so a line to it would suggest a false trend.
    is_isolated: bool,
}

impl<'a> Plot<'a> {
    /// Returns `None` unless the answer has a grouping by dates or bands and a figure to draw.
    pub(super) fn new(report: &'a Report, column: usize) -> Option<Self> {
        let of_kind = |kind| report.groupings.iter().rposition(|grouping| grouping.kind == kind);
        let axis = of_kind(GroupingKind::Dates).or_else(|| of_kind(GroupingKind::Bands));
        let axis = axis.filter(|_| !report.is_funnel())?;
        let grouping = report.groupings.get(axis)?;
        let mut series = series(report, column, axis, grouping.axis().len());
        let all = series.len();
        keep_largest(&mut series);
        let positions = || series.iter().flat_map(|(_, points)| points.keys().copied());
        let first = positions().min()?;
        let labels = grouping.axis().get(first..=positions().max()?)?;
        if labels.len() < 2 {
            return None;
        }
        let points = series.iter().flat_map(|(_, points)| points.values());
        let (scale, decimals) = Scale::covering(points.map(|point| point.estimate))?.with_round_ends();
        let is_line = grouping.kind == GroupingKind::Dates;
        let column = report.columns.get(column)?;
        let mut caption = format!(
            "{}, by {}. The pale areas are 95% intervals, and groups that are too small to show are left blank.",
            column.full_title(),
            grouping.full_title()
        );
        if all > series.len() {
            caption += &format!(" These are the {MAX_PANELS} charts with the highest figures, out of {all}.");
        }
        let middle = (labels.len() % 2 == 1 || labels.len() > 20).then_some(labels.len() / 2);
        let ticks = [Some(0), middle, Some(labels.len() - 1)].into_iter().flatten();
        let panels = series.iter().map(|(row, points)| {
            let others = report.labels(row).enumerate().filter(|(index, _)| *index != axis);
            Panel::new(others.map(|(_, label)| label).collect(), points, first, scale, is_line)
        });
        Some(Self {
            is_line,
            caption,
            top: with_minus(&column.readable(Figure::Fraction(scale.most), decimals)),
            bottom: with_minus(&column.readable(Figure::Fraction(scale.least), decimals)),
            ticks: ticks.filter_map(|index| labels.get(index)).map(String::as_str).collect(),
            width: labels.len() * STEP,
            panels: panels.collect(),
        })
    }
}

/// Collects the points of each panel, with a row that supplies the panel's labels.
fn series(report: &Report, column: usize, axis: usize, positions: usize) -> Vec<(&Row, Points)> {
    let mut series: BTreeMap<Vec<usize>, (&Row, Points)> = BTreeMap::new();
    for row in &report.rows {
        let position = row.labels.get(axis).filter(|position| **position < positions);
        if let Some((position, estimate)) = position.zip(row.estimate(column)) {
            let mut others = row.labels.clone();
            others.remove(axis);
            let (_, points) = series.entry(others).or_insert_with(|| (row, Points::new()));
            let is_isolated = row.is_probably_too_high;
            points.insert(*position, Point { estimate, is_isolated });
        }
    }
    series.into_values().collect()
}

/// Keeps the panels with the highest peaks, if there are too many.
fn keep_largest(series: &mut Vec<(&Row, Points)>) {
    if series.len() > MAX_PANELS {
        let peak =
            |points: &Points| points.values().map(|point| point.estimate.value.to_f64()).fold(f64::MIN, f64::max);
        series.sort_by(|(_, first), (_, second)| peak(second).total_cmp(&peak(first)));
        series.truncate(MAX_PANELS);
    }
}

impl<'a> Panel<'a> {
    /// Draws the points on an axis that starts at the position `first`.
    fn new(labels: Vec<&'a str>, points: &Points, first: usize, scale: Scale, is_line: bool) -> Self {
        let y = |figure: f64| SIZE - scale.position(figure);
        let block = |position: usize, from: f64, to: f64| {
            format!("M{} {}h{}V{}h-{2}z", (position - first) * STEP + 1, y(from), STEP - 2, y(to))
        };
        let mut figures = String::new();
        let mut intervals = String::new();
        for (position, point) in points {
            let (low, high) = point.estimate.range();
            if !is_line {
                intervals += &block(*position, low.min(0.0), high.max(0.0));
                figures += &block(*position, high.min(0.0), low.max(0.0));
                continue;
            }
            let x = (position - first) * STEP + STEP / 2;
            let value = y(point.estimate.value.to_f64());
            let joined = |other: usize| points.get(&other).filter(|other| !other.is_isolated && !point.is_isolated);
            let has_previous = position.checked_sub(1).and_then(joined).is_some();
            // A segment of length zero is drawn as a dot, so a period between two gaps is visible.
            figures += &if has_previous { format!("L{x} {value}") } else { format!("M{x} {value}h0") };
            match joined(position + 1).map(|next| next.estimate.range()) {
                Some((next_low, next_high)) => {
                    intervals +=
                        &format!("M{x} {}L{} {}V{}L{x} {}z", y(low), x + STEP, y(next_low), y(next_high), y(high));
                }
                None if !has_previous => intervals += &block(*position, low, high),
                None => {}
            }
        }
        Self { labels, figures, intervals }
    }
}
