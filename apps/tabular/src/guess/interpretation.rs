//! Tests whether all of a column's values can be parsed in one particular format.

use super::ranges::Histogram;
use crate::{Reason, tally::PersonHash};

/// Number of values that can always fail to parse in a candidate format without ruling that format out. This covers the
/// start of a file, before enough rows have been read to judge the proportion of failures.
const INITIAL_ODD_ALLOWANCE: u64 = 10;

/// The result of parsing all of a column's values in one particular format.
#[derive(Debug, Clone, Default)]
pub(super) struct ColumnInterpretation {
    pub(super) histogram: Histogram,
    has_values: bool,
    /// Number of values that cannot be parsed in this format.
    odd: u64,
    /// Whether this format is ruled out, because too many values fail to parse or a value is ambiguous.
    is_ruled_out: bool,
}

impl ColumnInterpretation {
    /// Adds a value. `filled` is the number of non-empty values so far, including this value. `read` parses the value
    /// and returns its histogram bucket.
    pub(super) fn add(&mut self, filled: u64, person: Option<PersonHash>, read: impl FnOnce() -> Result<i64, Reason>) {
        if self.is_ruled_out {
            return;
        }
        match read() {
            Ok(step) => {
                self.has_values = true;
                if let Some(person) = person {
                    self.histogram.add(step, person);
                }
            }
            Err(Reason::DayTwoWays | Reason::NumberTwoWays | Reason::Decimals(_)) => self.is_ruled_out = true,
            Err(_) => {
                self.odd += 1;
                self.is_ruled_out = self.odd > INITIAL_ODD_ALLOWANCE.max(max_odd_values(filled));
            }
        }
    }

    /// Returns the number of unparseable values, or `None` if this format does not fit the column.
    pub(super) fn odd(&self, filled: u64) -> Option<u64> {
        (self.has_values && !self.is_ruled_out && self.odd <= max_odd_values(filled)).then_some(self.odd)
    }

    /// Returns, for each candidate format, whether it fits the column and no other candidate parses more values.
    pub(super) fn best<const N: usize>(readings: [&Self; N], filled: u64) -> [bool; N] {
        let fewest = readings.iter().filter_map(|reading| reading.odd(filled)).min();
        readings.map(|reading| fewest.is_some() && reading.odd(filled) == fewest)
    }
}

/// Returns how many unparseable values are tolerated among `filled` values. For example, ten dates and one `unknown`
/// still count as a date column.
pub(super) fn max_odd_values(filled: u64) -> u64 {
    filled / 100 + u64::from(filled > 10)
}

/// What is known about a column apart from its values.
pub(super) struct SourceColumn<'a> {
    /// The column's header in the file.
    pub(super) header: &'a str,
    /// The column's name in the description.
    pub(super) name: &'a str,
    /// The file's field separator.
    pub(super) separator: u8,
    /// The current year, against which two-digit years and Unix times are judged.
    pub(super) this_year: i64,
}

impl SourceColumn<'_> {
    /// Returns the `from` field of the column's description.
    pub(super) fn from(&self) -> Option<String> {
        (self.header != self.name).then(|| self.header.to_owned())
    }
}
