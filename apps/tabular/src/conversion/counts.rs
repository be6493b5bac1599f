//! Counts what a conversion does to the values of one column, for the import report.

use super::{adjustments::Adjustments, columns::ConvertedValue};
use crate::{
    Assumption, Column, ColumnSummary, DateForm, MIN_PEOPLE, Reason, StatedAssumption, Table, TableWarning,
    tally::{PersonHash, Tally},
    typed::{Doubts, Question},
    values::{Clock, ClockCensus},
    wording::pluralise,
};

/// Fewer values than this can have the same time of day by chance.
const MIN_VALUES_IN_PATTERN: u64 = 10;

pub(super) struct ColumnCounts<'a> {
    name: &'a str,
    column: &'a Column,
    filled: u64,
    pub(super) missing: u64,
    rounded: u64,
    invalid: u64,
    /// The line of the first invalid value, and the reason why it is invalid.
    first_invalid: Option<(u64, Reason)>,
    adjusted: Adjustments,
    choices: Vec<Tally>,
    moved_days: u64,
    doubts: Doubts,
    /// The times of day of the values that have a UTC offset.
    instants: ClockCensus,
    /// The number of values for each assumption, in order of first occurrence.
    assumptions: Vec<(Assumption, u64)>,
}

impl<'a> ColumnCounts<'a> {
    /// Creates empty counters for one of a table's `columns`.
    pub(super) fn new(name: &'a str, column: &'a Column, columns: usize) -> Self {
        Self {
            name,
            column,
            filled: 0,
            missing: 0,
            rounded: 0,
            invalid: 0,
            first_invalid: None,
            adjusted: Adjustments::new(columns),
            choices: match column {
                Column::Text { choices, .. } => vec![Tally::default(); choices.len()],
                Column::Date { .. } | Column::Integer { .. } => Vec::new(),
            },
            moved_days: 0,
            doubts: Doubts::default(),
            instants: ClockCensus::default(),
            assumptions: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, value: &ConvertedValue, person: PersonHash) {
        self.missing += u64::from(value.is_missing);
        self.filled += u64::from(!value.is_missing);
        self.rounded += u64::from(value.is_rounded);
        if let Some(adjustment) = value.adjustment {
            self.adjusted.add(adjustment, person);
        }
        if let Some(tally) = value.choice.and_then(|at| self.choices.get_mut(at)) {
            tally.add(person);
            self.adjusted.add_listed(person);
        }
        if let (Some((number, has_symbol)), Column::Integer { least, most, .. }) = (value.number, self.column) {
            self.doubts.add(number, has_symbol, (*least, *most));
        }
        self.moved_days += u64::from(value.is_day_moved);
        let open = (value.is_missing && self.column.is_open_ended()).then_some(Assumption::StillOpen);
        for assumption in value.assumptions.into_iter().flatten().chain(open) {
            if let (Assumption::TimeZoneConverted | Assumption::OffsetIgnored, Some(clock)) = (assumption, value.clock)
            {
                self.instants.add(clock);
            }
            match self.assumptions.iter_mut().find(|(known, _)| *known == assumption) {
                Some((_, values)) => *values += 1,
                None => self.assumptions.push((assumption, 1)),
            }
        }
    }

    pub(super) fn add_invalid(&mut self, line: u64, reason: &Reason) {
        self.invalid += 1;
        self.first_invalid.get_or_insert_with(|| (line, reason.clone()));
    }

    /// Returns a warning if the column has so many adjustments that the file probably does not match the description.
    pub(super) fn excessive_adjustments(&self) -> Option<TableWarning> {
        let is_number = matches!(self.column, Column::Integer { .. });
        self.adjustment_warning().filter(|_| self.adjusted.are_excessive(self.filled, is_number))
    }

    pub(super) fn summary(&self) -> ColumnSummary {
        let state = |&(assumption, values): &(Assumption, u64)| StatedAssumption {
            assumption,
            values,
            text: format!(
                "Column {:?}: {} {}.",
                self.header(),
                pluralise(values, "value", "values"),
                assumption.explain(self.column)
            ),
        };
        ColumnSummary {
            name: self.name.to_owned(),
            missing: self.missing,
            invalid: self.invalid,
            out_of_range: self.adjusted.values - self.adjusted.folded,
            rounded: self.rounded,
            folded: self.adjusted.folded,
            assumptions: self.assumptions.iter().map(state).collect(),
        }
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = TableWarning> {
        let column = || self.header().to_owned();
        let invalid = self.first_invalid.clone().map(|(line, reason)| TableWarning::InvalidValues {
            column: column(),
            values: self.invalid,
            line,
            reason,
        });
        let common = self.adjusted.common_unlisted_values();
        let new_values = (common > 0).then(|| TableWarning::NewValues { column: column(), values: common });
        let rounded = match *self.column {
            Column::Integer { decimals, .. } if self.rounded > 0 => {
                Some(TableWarning::Rounded { column: column(), values: self.rounded, decimals })
            }
            _ => None,
        };
        let mixed_order = [DateForm::DayFirst, DateForm::MonthFirst]
            .iter()
            .all(|&written| self.count_assumptions(|known| known == Assumption::DateFormat { written }) > 0);
        let warnings = [
            invalid,
            self.adjustment_warning(),
            new_values,
            rounded,
            mixed_order.then(|| TableWarning::MixedDateOrder { column: column() }),
            self.rare_choices(),
        ];
        warnings.into_iter().flatten()
    }

    pub(super) fn question(&self, table: &Table) -> Option<Question> {
        let units =
            self.count_assumptions(|known| matches!(known, Assumption::Currency { .. } | Assumption::Percentage));
        let has_plain_shares = self
            .assumptions
            .iter()
            .any(|(known, count)| *known == Assumption::Percentage && *count < self.doubts.nonzero);
        self.doubts.question(table, self.name, units > 1 || has_plain_shares, self.seems_shifted())
    }

    fn header(&self) -> &str {
        self.column.header(self.name)
    }

    fn count_assumptions(&self, is_wanted: impl Fn(Assumption) -> bool) -> usize {
        self.assumptions.iter().filter(|(known, _)| is_wanted(*known)).count()
    }

    /// Returns the warning that values were clamped, emptied or replaced by the `other` choice, if any were.
    fn adjustment_warning(&self) -> Option<TableWarning> {
        let values = self.adjusted.values;
        let column = (values > 0).then(|| self.header().to_owned())?;
        match self.column {
            Column::Text { other, .. } => other.clone().map(|other| TableWarning::Folded { column, values, other }),
            Column::Date { least, most, .. } => {
                let range = format!("{least} to {most}");
                Some(TableWarning::DatesDropped { column, values, range })
            }
            Column::Integer { least, most, .. } => {
                let range = format!("{least} to {most}");
                Some(TableWarning::Clamped { column, values, range })
            }
        }
    }

    /// Returns whether the column's time zone probably puts its dates on the wrong day.
    fn seems_shifted(&self) -> bool {
        let is_midnight_elsewhere = self.instants.values() >= MIN_VALUES_IN_PATTERN
            && self.instants.fixed_in_some_zone().is_some_and(Clock::is_midnight_further_east);
        // Midnights show that the time zone is right, even if the file has them in UTC on the day before.
        self.instants.fixed() != Some(Clock::MIDNIGHT) && (self.moved_days * 2 > self.filled || is_midnight_elsewhere)
    }

    fn rare_choices(&self) -> Option<TableWarning> {
        let Column::Text { choices, other, .. } = self.column else {
            return None;
        };
        let rare = choices
            .iter()
            .zip(&self.choices)
            .filter(|(choice, tally)| (1..MIN_PEOPLE).contains(&tally.people()) && Some(*choice) != other.as_ref());
        let choices: Vec<String> = rare.map(|(choice, _)| choice.clone()).collect();
        let column = self.header().to_owned();
        (!choices.is_empty()).then_some(TableWarning::RareChoices { column, choices })
    }
}
