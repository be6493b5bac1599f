//! Collects statistics on how a conversion changes the rows, in order to warn the data owner.

use std::hash::RandomState;

use super::{
    MAX_TRACKED_PEOPLE,
    adjustments::{Adjustment, Adjustments},
};
use crate::{
    Column, MIN_PEOPLE, Rows, Table, TableWarning,
    tally::{PersonHash, RowCounts, Tally},
};

#[derive(Debug, Clone, Copy)]
pub(super) enum Outcome {
    /// The field is empty, or its value does not match the description.
    Missing,
    /// The value is a person identifier or a date, and was written unchanged.
    Unchanged,
    /// The value is the listed choice with this index.
    Choice(usize),
    /// The value is a number, which may have been clamped or rounded.
    Number {
        clamped: Option<Adjustment>,
        is_rounded: bool,
    },
    /// The value was emptied or replaced by the `other` choice.
    Adjusted(Adjustment),
}

pub(super) struct ConversionReport<'a> {
    table: &'a Table,
    /// Per-column counts, in the order of the table's columns.
    columns: Vec<ColumnCounts>,
    rows: RowCounts,
    hasher: RandomState,
}

struct ColumnCounts {
    filled: u64,
    rounded: u64,
    adjusted: Adjustments,
    choices: Vec<Tally>,
}

impl<'a> ConversionReport<'a> {
    pub(super) fn new(table: &'a Table) -> Self {
        let counts = |column: &Column| ColumnCounts {
            filled: 0,
            rounded: 0,
            adjusted: Adjustments::new(table.columns.len()),
            choices: match column {
                Column::Text { choices, .. } => vec![Tally::default(); choices.len()],
                Column::Date { .. } | Column::Integer { .. } => Vec::new(),
            },
        };
        Self {
            table,
            columns: table.columns.values().map(counts).collect(),
            rows: RowCounts::new(MAX_TRACKED_PEOPLE),
            hasher: RandomState::new(),
        }
    }

    /// Records the outcomes of a row's fields. The first outcome belongs to the person column.
    pub(super) fn add(&mut self, person: &str, outcomes: &[Outcome]) {
        let person = PersonHash::new(&self.hasher, person);
        if self.table.rows != Rows::One {
            self.rows.add(person);
        }
        for (counts, outcome) in self.columns.iter_mut().zip(outcomes.iter().skip(1)) {
            counts.filled += u64::from(!matches!(outcome, Outcome::Missing));
            match outcome {
                Outcome::Missing | Outcome::Unchanged => {}
                Outcome::Adjusted(adjustment) => counts.adjusted.add(*adjustment, person),
                Outcome::Number { clamped, is_rounded } => {
                    counts.rounded += u64::from(*is_rounded);
                    if let Some(adjustment) = clamped {
                        counts.adjusted.add(*adjustment, person);
                    }
                }
                Outcome::Choice(at) => {
                    counts.adjusted.add_listed(person);
                    if let Some(tally) = counts.choices.get_mut(*at) {
                        tally.add(person);
                    }
                }
            }
        }
    }

    /// Returns a warning for each column with so many adjustments that the file probably does not match the
    /// description.
    pub(super) fn excessive_adjustments(&self) -> Vec<TableWarning> {
        let columns = self.table.columns.iter().zip(&self.columns);
        columns
            .filter(|(_, counts)| counts.adjusted.are_excessive(counts.filled))
            .filter_map(|((name, column), counts)| {
                column.adjustment_warning(column.header(name), counts.adjusted.values)
            })
            .collect()
    }

    pub(super) fn warnings(&self, without_person: u64) -> Vec<TableWarning> {
        let mut warnings = Vec::new();
        for ((name, column), counts) in self.table.columns.iter().zip(&self.columns) {
            let header = column.header(name);
            warnings.extend(column.adjustment_warning(header, counts.adjusted.values));
            warnings.extend(TableWarning::rounded(header, counts.rounded));
            let Column::Text { choices, other, .. } = column else {
                continue;
            };
            let rare = choices
                .iter()
                .zip(&counts.choices)
                .filter(|(choice, tally)| (1..MIN_PEOPLE).contains(&tally.people()) && Some(*choice) != other.as_ref());
            let choices: Vec<String> = rare.map(|(choice, _)| choice.clone()).collect();
            if !choices.is_empty() {
                let column = header.to_owned();
                warnings.push(TableWarning::RareChoices { column, choices });
            }
        }
        let most = self.table.row_limit();
        let people = self.rows.people_above(most);
        if people > 0 {
            let is_exact = self.rows.is_exact();
            warnings.push(TableWarning::TooManyRows { people, most, is_exact });
        }
        if without_person > 0 {
            warnings.push(TableWarning::WithoutPerson { rows: without_person });
        }
        warnings
    }
}
