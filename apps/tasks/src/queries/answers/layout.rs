//! Arranges an answer's groups as a list or a cross table, and summarises those that are too small to show.

use std::collections::{BTreeSet, HashMap};

use itertools::Itertools;

use super::{
    report::{Column, Grouping, GroupingKind, MAX_GROUPS, Report, Row},
    rounding::Detail,
    titles::quoted,
};
use crate::format_number;

/// Most labels or ranges of a grouping that the summary of hidden groups lists.
const MAX_HIDDEN_LABELS: usize = 12;

/// An answer with two groupings, without the labels under which every group is hidden.
#[derive(Debug, PartialEq)]
pub struct CrossTable<'a> {
    pub down: &'a Grouping,
    pub across: &'a Grouping,
    /// The labels of `across`.
    pub headings: Vec<&'a str>,
    /// The labels of `down`, each with one group for each heading.
    pub lines: Vec<(&'a str, Vec<&'a Row>)>,
}

impl CrossTable<'_> {
    /// Says what the cells of the table for one column are.
    pub fn caption(&self, column: &Column) -> String {
        let [down, across] = [self.down, self.across].map(Grouping::full_title);
        format!("{}, by {down} and {across}", column.full_title())
    }
}

impl Report {
    pub fn is_funnel(&self) -> bool {
        self.groupings.iter().any(|grouping| grouping.kind == GroupingKind::Steps)
    }

    /// Returns whether the analysis selects or orders its groups.
    pub fn has_listing(&self) -> bool {
        self.listing.is_some()
    }

    /// Returns the groups for a list. A summary must be accompanied by [`Self::hidden_note`] and
    /// [`Self::listing_note`].
    pub fn listed_rows(&self, detail: Detail) -> Vec<&Row> {
        if let (Some(listing), Detail::Summary) = (&self.listing, detail) {
            return listing.groups.iter().filter_map(|group| self.rows.get(*group)).collect();
        }
        // The step at which a funnel runs dry is part of its result.
        let reached = self.rows.iter().filter(|row| self.is_funnel() && !row.is_hidden());
        let funnels: BTreeSet<_> = reached.map(|row| row.labels.get(1..)).collect();
        let lists_all = detail == Detail::Full || self.groupings.is_empty();
        let is_listed = |row: &&Row| lists_all || !row.is_hidden() || funnels.contains(&row.labels.get(1..));
        let mut rows: Vec<&Row> = self.rows.iter().filter(is_listed).collect();
        if self.is_funnel() {
            // The steps are the first grouping. Keep each funnel's steps together instead.
            rows.sort_by(|first, second| first.labels.get(1..).cmp(&second.labels.get(1..)));
        }
        rows
    }

    /// Returns a cross table, if the answer has two groupings and one of them fits into `max_columns`.
    pub fn cross_table(&self, max_columns: usize) -> Option<CrossTable<'_>> {
        let [first, second] = self.groupings.as_slice() else {
            return None;
        };
        let mut axes = [(first, self.shown_labels(0)), (second, self.shown_labels(1))];
        let is_transposed = axes[0].1.len() < axes[1].1.len();
        if is_transposed {
            axes.reverse();
        }
        let [(down, lines), (across, columns)] = axes;
        let groups: HashMap<&[usize], &Row> = self.rows.iter().map(|row| (row.labels.as_slice(), row)).collect();
        // A `people_1` answer could repeat a group, and only a list would show both entries.
        let fits = (2..=max_columns).contains(&columns.len()) && groups.len() == self.rows.len();
        if !fits || self.is_funnel() || self.has_listing() || groups.len() > MAX_GROUPS {
            return None;
        }
        let lines = lines.iter().map(|&line| {
            let cells = columns.iter().map(|&column| {
                let labels = if is_transposed { [column, line] } else { [line, column] };
                groups.get(labels.as_slice()).copied()
            });
            Some((down.label(line), cells.collect::<Option<_>>()?))
        });
        Some(CrossTable {
            down,
            across,
            headings: columns.iter().map(|&column| across.label(column)).collect(),
            lines: lines.collect::<Option<_>>()?,
        })
    }

    /// Says how many groups are too small to show, and under which labels all of them are.
    pub fn hidden_note(&self) -> Option<String> {
        let hidden = self.rows.iter().filter(|row| row.is_hidden()).count();
        if hidden == 0 || self.groupings.is_empty() {
            return None;
        }
        let labels = self.groupings.iter().enumerate().filter_map(|(index, grouping)| {
            let labels = hidden_labels(grouping, &self.shown_labels(index))?;
            Some((&grouping.title, labels))
        });
        let labels: Vec<_> = labels.collect();
        let [hidden, all] = [hidden, self.rows.len()].map(format_number);
        Some(match (labels.as_slice(), self.groupings.len()) {
            ([], _) => format!("Too few to show: {hidden} of {all} groups."),
            ([(_, labels)], 1) => format!("Too few to show: {labels}."),
            _ => {
                let parts = labels.iter().map(|(title, labels)| format!("{title}: {labels}")).join("; ");
                format!("Too few to show: {hidden} of {all} groups, including all under {parts}.")
            }
        })
    }

    fn shown_labels(&self, grouping: usize) -> BTreeSet<usize> {
        let shown = self.rows.iter().filter(|row| !row.is_hidden());
        shown.filter_map(|row| row.labels.get(grouping).copied()).collect()
    }
}

/// Lists the labels that are not `shown`, with consecutive periods and bands as one range.
fn hidden_labels(grouping: &Grouping, shown: &BTreeSet<usize>) -> Option<String> {
    let hidden: Vec<usize> = (0..grouping.labels.len()).filter(|index| !shown.contains(index)).collect();
    let name = |index: &usize| match grouping.label(*index) {
        label if label.contains([',', ';', '"']) => quoted(label),
        label => label.to_owned(),
    };
    let mut runs = hidden.chunk_by(|previous, next| previous + 1 == *next && *next < grouping.axis().len());
    let mut listed = runs.by_ref().take(MAX_HIDDEN_LABELS).flat_map(|run| match run {
        [first, _, .., last] => vec![format!("{} … {}", name(first), name(last))],
        _ => run.iter().map(name).collect(),
    });
    let mut text = listed.join(", ");
    let others: usize = runs.map(<[usize]>::len).sum();
    if others > 0 {
        text += &format!(" and {} more", format_number(others));
    }
    (!hidden.is_empty()).then_some(text)
}
