//! Collects the import report while a file is converted.

use foldhash::quality::RandomState;

use super::{MAX_TRACKED_PEOPLE, columns::ConvertedValue, counts::ColumnCounts};
use crate::{
    ConversionSummary, Reason, Rows, Table, TableWarning,
    repeats::Repeats,
    tally::{PersonHash, RowCounts},
    typed::Doubts,
};

/// Size of the sample from which the number of people is estimated, if there are too many to count.
const PEOPLE_SAMPLE: usize = 1 << 16;

#[derive(Debug, Clone)]
pub(super) enum Outcome {
    /// The person identifier is empty, the row ends before this field, or a period's end is unknown.
    Missing,
    /// The value is a person identifier.
    Person,
    /// The value does not match the description.
    Invalid { line: u64, reason: Reason },
    /// The value belongs to a date, number or text column.
    Converted(ConvertedValue),
}

pub(super) struct ConversionReport<'a> {
    table: &'a Table,
    /// Per-column counts, in the order of the table's columns.
    columns: Vec<ColumnCounts<'a>>,
    rows: RowCounts,
    people: Repeats,
    hasher: RandomState,
    /// The number of rows that are dropped as invalid, and the line and reason of the first.
    invalid_rows: Option<(u64, u64, Reason)>,
}

impl<'a> ConversionReport<'a> {
    pub(super) fn new(table: &'a Table) -> Self {
        let columns = table.columns.iter();
        Self {
            table,
            columns: columns.map(|(name, column)| ColumnCounts::new(name, column, table.columns.len())).collect(),
            rows: RowCounts::new(MAX_TRACKED_PEOPLE),
            people: Repeats::new(PEOPLE_SAMPLE),
            hasher: RandomState::default(),
            invalid_rows: None,
        }
    }

    /// Records a row that identifies no person. The first outcome says why.
    pub(super) fn add_dropped(&mut self, outcomes: &[Outcome]) {
        if let Some(Outcome::Invalid { line, reason }) = outcomes.first() {
            self.invalid_rows.get_or_insert_with(|| (0, *line, reason.clone())).0 += 1;
        }
    }

    /// Records the outcomes of a row's fields. The first outcome belongs to the person column.
    pub(super) fn add(&mut self, person: &str, outcomes: &[Outcome]) {
        let person = PersonHash::new(&self.hasher, person);
        if self.table.rows != Rows::One {
            self.rows.add(person);
            self.people.add(person);
        }
        for (counts, outcome) in self.columns.iter_mut().zip(outcomes.iter().skip(1)) {
            match outcome {
                Outcome::Person => {}
                Outcome::Missing => counts.missing += 1,
                Outcome::Invalid { line, reason } => counts.add_invalid(*line, reason),
                Outcome::Converted(value) => counts.add(value, person),
            }
        }
    }

    /// Returns a warning for each column with so many adjustments that the file probably does not match the
    /// description.
    pub(super) fn excessive_adjustments(&self) -> Vec<TableWarning> {
        let columns = self.columns.iter();
        columns.filter_map(ColumnCounts::excessive_adjustments).collect()
    }

    /// Adds the people, the columns and the warnings to a summary that contains the row counts.
    pub(super) fn complete(&mut self, summary: &mut ConversionSummary) {
        self.rows.flush();
        let is_exact = self.rows.is_exact();
        summary.is_people_estimated = !is_exact;
        summary.people = match self.table.rows {
            Rows::One => summary.rows,
            Rows::Several(_) if is_exact => self.rows.people(),
            Rows::Several(_) => self.people.distinct_count(),
        };
        summary.columns = self.columns.iter().map(ColumnCounts::summary).collect();
        let warnings = &mut summary.warnings;
        warnings.extend(self.columns.iter().flat_map(ColumnCounts::warnings));
        let most = self.table.row_limit();
        let people = self.rows.people_above(most);
        summary.questions = self.columns.iter().filter_map(|column| column.question(self.table)).collect();
        if people > 0 {
            summary.questions.extend(Doubts::about_rows(self.table, people, self.rows.most_after(0)));
            warnings.push(TableWarning::TooManyRows { people, most, is_exact });
        }
        let mut unidentified = summary.without_person;
        if let Some((rows, line, reason)) = self.invalid_rows.clone() {
            unidentified -= rows;
            warnings.push(TableWarning::InvalidRows { rows, line, reason });
        }
        if unidentified > 0 {
            warnings.push(TableWarning::WithoutPerson { rows: unidentified });
        }
        if summary.repeated > 0 {
            warnings.push(TableWarning::RepeatedPeople { rows: summary.repeated });
        }
    }
}
