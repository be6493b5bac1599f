use std::collections::VecDeque;
use std::ops::{Bound, RangeBounds};

use super::record::{Record, Summary};
use super::{LogEntry, LogError, LogId, Result, Vote};

/// The Raft log's in-memory state, obtained by applying all records. Writing and reopening apply the same records, so
/// both produce the same state.
///
/// Invariant: the indexes in `entries` are contiguous and start right after the last purged entry.
#[derive(Debug, Default)]
pub(super) struct LogMemory {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    /// Index of the last entry in the segment files that have already been deleted. Used while the log is being opened,
    /// when a later purge record must cover this index.
    absent: Option<u64>,
    entries: VecDeque<LogEntry>,
}

impl LogMemory {
    pub(super) fn at_segment(summary: Summary) -> Self {
        let absent = summary.last.filter(|last| summary.purged.is_none_or(|purged| *last > purged.index));
        Self { vote: summary.vote, purged: summary.purged, absent, ..Self::default() }
    }

    pub(super) fn summary(&self) -> Summary {
        Summary { vote: self.vote, purged: self.purged, last: self.last_index() }
    }

    /// Returns the first and last index of any entries that are missing without having been purged.
    pub(super) fn missing(&self) -> Option<(u64, u64)> {
        self.absent.map(|last| (self.purged.map_or(0, |purged| purged.index + 1), last))
    }

    pub(super) fn vote(&self) -> Option<Vote> {
        self.vote
    }

    pub(super) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    pub(super) fn committed(&self) -> Option<LogId> {
        self.committed
    }

    pub(super) fn set_committed(&mut self, committed: Option<LogId>) {
        self.committed = committed;
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.entries.back().map(|entry| entry.log_id).or(self.purged)
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn last_index(&self) -> Option<u64> {
        let present = self.entries.back().map(|entry| entry.log_id.index);
        present.or(self.absent).or(self.purged.map(|purged| purged.index))
    }

    /// Returns the entries in an index range. Batch payloads are shared, not copied.
    pub(super) fn range(&self, range: &impl RangeBounds<u64>) -> Vec<LogEntry> {
        self.slice(range).cloned().collect()
    }

    /// Like [`LogMemory::range`], but stops at `limit` total bytes. The first entry is always included.
    pub(super) fn range_limited(&self, range: &impl RangeBounds<u64>, limit: usize) -> Vec<LogEntry> {
        let mut bytes = 0;
        let within = |entry: &&LogEntry| {
            let first = bytes == 0;
            bytes += super::record::size_hint(entry);
            first || bytes <= limit
        };
        self.slice(range).take_while(within).cloned().collect()
    }

    fn slice(&self, range: &impl RangeBounds<u64>) -> impl Iterator<Item = &LogEntry> {
        let first = self.entries.front().map_or(0, |entry| entry.log_id.index);
        let from = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let position = |index: u64| usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX);
        let to = position(to).min(self.entries.len());
        self.entries.range(position(from).min(to)..to)
    }

    /// Checks that `entries` continue the log without a gap. An empty log that has never been purged accepts any first
    /// index.
    pub(super) fn check_entries<'a>(&self, entries: impl IntoIterator<Item = &'a LogEntry>) -> Result {
        let mut last = self.last_index();
        for entry in entries {
            let found = entry.log_id.index;
            match last.map(|last| last + 1) {
                Some(expected) if expected != found => return Err(LogError::IndexGap { expected, found }),
                _ => last = Some(found),
            }
        }
        Ok(())
    }

    /// Returns whether truncating from index `since` onwards would remove any entries.
    pub(super) fn truncates(&self, since: u64) -> Result<bool> {
        match self.purged {
            Some(purged) if purged.index >= since => Err(LogError::TruncatesPurged { since, purged: purged.index }),
            _ => Ok(self.last_index().is_some_and(|last| last >= since)),
        }
    }

    /// Checks that a record read from a segment file is consistent with the preceding records.
    pub(super) fn check(&self, record: &Record) -> Result<(), &'static str> {
        let fits = match record {
            Record::Entry(entry) => self.check_entries([entry]).is_ok(),
            Record::Truncate { since } => self.truncates(*since).is_ok(),
            Record::Segment { .. } | Record::Vote(_) | Record::Purge { .. } => true,
        };
        if fits { Ok(()) } else { Err("its log entries are not contiguous") }
    }

    pub(super) fn apply(&mut self, record: Record) {
        match record {
            Record::Segment { .. } => {}
            Record::Entry(entry) => self.entries.push_back(entry),
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Truncate { since } => self.truncate(since),
            Record::Purge { upto } => self.purge(upto),
        }
    }

    fn truncate(&mut self, since: u64) {
        while self.entries.back().is_some_and(|entry| entry.log_id.index >= since) {
            self.entries.pop_back();
        }
        if self.absent.is_some_and(|absent| absent >= since) {
            self.absent = since.checked_sub(1).filter(|last| self.purged.is_none_or(|purged| *last > purged.index));
        }
    }

    fn purge(&mut self, upto: LogId) {
        while self.entries.front().is_some_and(|entry| entry.log_id.index <= upto.index) {
            self.entries.pop_front();
        }
        self.absent = self.absent.filter(|absent| *absent > upto.index);
        self.purged = Some(upto);
    }
}
