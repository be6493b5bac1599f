//! Estimates what a recovery from a ledger copy would lose.

use std::time::Duration;

use tasks::pluralise;

use super::{live_service::Comparison, remains::is_past};

/// The data that would be lost by recovering from the ledger copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataLoss {
    /// Number of lost transactions, or `None` if it is unknown.
    pub transactions: Option<u64>,
    /// Maximum age of a lost transaction in seconds, or `None` if it is unknown. It is 0 if nothing would be lost.
    pub seconds: Option<u64>,
}

impl DataLoss {
    /// `complete_at` is the last time at which the copy had every committed transaction, and `signed_at` is the time of
    /// its last signature. All times are in Unix seconds.
    pub fn estimate(comparison: Comparison, complete_at: Option<i64>, signed_at: Option<i64>, now: i64) -> Self {
        let usable = |time: Option<i64>| time.filter(|time| is_past(*time, now));
        let first_missing = comparison.first_missing().and_then(|first| first.signed_at);
        // The last signature is only a fallback, because a quiet service signs nothing for days without losing data.
        let since = usable(first_missing).max(usable(complete_at)).or(usable(signed_at));
        let age = since.map(|since| u64::try_from(now.saturating_sub(since)).unwrap_or(0));
        let (transactions, seconds) = match comparison {
            Comparison::Contained { missing: 0, .. } => (Some(0), Some(0)),
            Comparison::Contained { missing, .. } => (Some(missing), age),
            Comparison::Unknown { .. } => (None, age),
            Comparison::Diverged { .. } => (None, None),
        };
        Self { transactions, seconds }
    }

    /// Returns the fault to report unless the loss is known to be at most `most`.
    pub fn excess(&self, most: Duration) -> Option<&'static str> {
        match self.seconds.map(Duration::from_secs) {
            Some(lost) if lost <= most => None,
            Some(_) => Some("the data loss would exceed --max-loss. Take backups more often"),
            None => Some(
                "--max-loss cannot be checked, because the copy has no usable date. Check the clocks of the nodes \
                 and of this machine, and take a new backup",
            ),
        }
    }

    pub fn text(&self, comparison: Comparison) -> String {
        let age = self.seconds.map(|seconds| format!(" from the last {}", format_duration(seconds)));
        let age = age.unwrap_or_default();
        match comparison {
            Comparison::Contained { missing: 0, .. } => "nothing".to_owned(),
            Comparison::Contained { missing, .. } => format!("{}{age}", pluralise(missing, "transaction")),
            Comparison::Diverged { .. } => "every transaction since the two histories diverged".to_owned(),
            Comparison::Unknown { last } => {
                let why = match last {
                    None => "no node responded as this service at a known address",
                    Some(_) => "no node could confirm the service's current state",
                };
                format!("any transactions{age} that are not in the backup ({why}, so their number is unknown)")
            }
        }
    }
}

/// Formats a duration in the largest unit that gives a count of at least two, for example `2 hours`.
fn format_duration(seconds: u64) -> String {
    let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let (number, unit) = units
        .into_iter()
        .find(|(length, _)| seconds >= 2 * length)
        .map_or((seconds, "second"), |(length, unit)| (seconds / length, unit));
    pluralise(number, unit)
}

#[cfg(test)]
mod tests {
    use client::TxId;

    use super::{super::live_service::MissingTransaction, *};

    const NOW: i64 = 1_800_000_000;
    const DAY: i64 = 86_400;
    const UNREACHABLE: Comparison = Comparison::Unknown { last: None };

    fn one_write_at(time: i64) -> Comparison {
        Comparison::Contained {
            last: TxId::new(2, 12),
            missing: 2,
            first_missing: Some(MissingTransaction { id: TxId::new(2, 11), signed_at: Some(time) }),
        }
    }

    fn seconds(comparison: Comparison, complete_at: Option<i64>, signed_at: i64) -> Option<u64> {
        DataLoss::estimate(comparison, complete_at, Some(signed_at), NOW).seconds
    }

    #[test]
    fn quiet_time_before_the_first_missing_transaction_is_not_lost() {
        let friday = NOW - 3 * DAY;
        assert_eq!(seconds(one_write_at(NOW - 60), None, friday), Some(60));
        assert_eq!(seconds(one_write_at(NOW - 60), Some(NOW - 1800), friday), Some(60));
        assert_eq!(seconds(UNREACHABLE, Some(NOW - 1800), friday), Some(1800));
        assert_eq!(seconds(UNREACHABLE, None, friday), Some(3 * 86_400));
        assert_eq!(seconds(one_write_at(friday), Some(friday), friday), Some(3 * 86_400));
    }

    #[test]
    fn times_in_the_future_never_satisfy_max_loss() {
        for future in [NOW + 60, NOW + 400 * DAY] {
            assert_eq!(seconds(one_write_at(future), Some(NOW - DAY), future), Some(86_400));
            assert_eq!(seconds(one_write_at(future), Some(future), NOW - DAY), Some(86_400));
            for comparison in [UNREACHABLE, one_write_at(future)] {
                let loss = DataLoss::estimate(comparison, None, Some(future), NOW);
                assert!(loss.excess(Duration::MAX).is_some(), "{loss:?}");
            }
        }
        assert_eq!(seconds(one_write_at(NOW + 1), None, NOW - DAY), Some(0), "normal skew");
    }

    #[test]
    fn durations_are_formatted_with_units() {
        assert_eq!([1, 7300].map(format_duration), ["1 second", "2 hours"]);
    }
}
