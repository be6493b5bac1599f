//! Proposes the ranges of number and date columns, and the row limit. Each bound is taken from a fixed scale of round
//! values and covers the 21st most extreme person, so that the public description reveals no outlier.

use std::collections::BTreeMap;

use crate::{
    MIN_PEOPLE,
    description::{DEFAULT_ROW_LIMIT, MAX_INTEGER, MAX_ROW_LIMIT},
    tally::{PersonHash, RowCounts, Tally},
};

/// Dates that span at least this many years get a range aligned to multiples of [`YEAR_BLOCK`] years instead of single
/// years.
const LONG_SPAN: i64 = 10;
const YEAR_BLOCK: i64 = 5;
const MAX_YEAR: i64 = 9999;

/// Tallies of a column's values by bucket. The bucket is the year for a date, and the rounded [`step`] for a number.
#[derive(Debug, Clone, Default)]
pub(super) struct Histogram(BTreeMap<i64, Tally>);

impl Histogram {
    /// Returns whether the bucket has enough people to be within the range.
    pub(super) fn add(&mut self, step: i64, person: PersonHash) -> bool {
        let tally = self.0.entry(step).or_default();
        tally.add(person);
        tally.people() > MIN_PEOPLE
    }

    pub(super) fn merge(&mut self, step: i64, tally: &Tally) {
        self.0.entry(step).or_default().merge(tally);
    }

    /// Adds the tallies of another histogram, moving each to the bucket that `step` returns for it.
    pub(super) fn with(mut self, other: &Self, step: impl Fn(i64) -> i64) -> Self {
        for (bucket, tally) in &other.0 {
            self.merge(step(*bucket), tally);
        }
        self
    }

    pub(super) fn buckets(&self) -> impl Iterator<Item = i64> {
        self.0.keys().copied()
    }

    /// Returns the proposed range for a number column, or `None` if there are too few people. The range always includes
    /// 0 and 1, so that a rarely set flag is not clamped away.
    pub(super) fn numbers(&self) -> Option<(i64, i64)> {
        // Each bound ignores the most extreme people, so with few people the lower bound can exceed the upper bound.
        // Propose no range if the lower bound is then positive and the upper bound negative, because the range might
        // contain none of the values.
        let (least, most) = self.bounds().filter(|(least, most)| *least <= 0 || *most >= 0)?;
        Some((least.min(0), most.max(1)))
    }

    /// Returns the first and last year of the proposed date range, or `None` if there are too few people. The range
    /// includes the year after the data, so that the description accepts later files.
    pub(super) fn years(&self) -> Option<(i64, i64)> {
        let (first, last) = self.bounds().filter(|(first, last)| first <= last)?;
        let last = (last + 1).min(MAX_YEAR);
        if last - first + 1 < LONG_SPAN {
            return Some((first, last));
        }
        Some((first - first % YEAR_BLOCK, last - last % YEAR_BLOCK + YEAR_BLOCK - 1))
    }

    fn bounds(&self) -> Option<(i64, i64)> {
        first_common(self.0.iter()).zip(first_common(self.0.iter().rev()))
    }
}

/// Returns the first bucket at which the cumulative number of distinct people exceeds [`MIN_PEOPLE`].
fn first_common<'a>(mut steps: impl Iterator<Item = (&'a i64, &'a Tally)>) -> Option<i64> {
    let mut seen = Tally::default();
    steps.find_map(|(step, tally)| {
        seen.merge(tally);
        (seen.people() > MIN_PEOPLE).then_some(*step)
    })
}

/// Returns the round number of rows that covers the 21st busiest person, within the limits that a description allows.
pub(super) fn row_limit(counts: &RowCounts) -> u32 {
    let limit = u32::try_from(step(counts.most_after(MIN_PEOPLE).into()));
    limit.unwrap_or(MAX_ROW_LIMIT).clamp(DEFAULT_ROW_LIMIT, MAX_ROW_LIMIT)
}

/// Rounds a number away from zero to 1, 2, 5, 10, 20, 50 and so on.
pub(crate) fn step(number: i64) -> i64 {
    let Some(digits) = number.unsigned_abs().checked_ilog10() else {
        return 0;
    };
    let unit = 10_i64.saturating_pow(digits);
    let mut steps = [1, 2, 5, 10].into_iter().map(|factor| unit.saturating_mul(factor));
    let step = steps.find(|step| step.unsigned_abs() >= number.unsigned_abs());
    number.signum() * step.unwrap_or(MAX_INTEGER).min(MAX_INTEGER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_limit_covers_the_21st_busiest_person() {
        for (people, rows, limit) in [(21, 1096, 2000), (20, 1096, 1000), (21, 7, 1000), (21, 10_001, 10_000)] {
            let lines = (0..people * rows).map(|row| format!("p{}@example.org\n", row % people));
            let file = "email\n".to_owned() + &lines.collect::<String>();
            let table = crate::guess(file.as_bytes(), u64::MAX, Some("email")).unwrap().table("a/b", "c").unwrap();
            assert_eq!(table.most_rows, (limit > 1000).then_some(limit), "{people} × {rows}");
        }
    }

    #[test]
    fn step_rounds_away_from_zero_to_1_2_5_scale() {
        let numbers = [0, 1, 3, 10, 11, 201, 5000, -6, MAX_INTEGER];
        assert_eq!(numbers.map(step), [0, 1, 5, 10, 20, 500, 5000, -10, MAX_INTEGER]);
    }
}
