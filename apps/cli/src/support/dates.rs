//! Last-modified times and authors of the records that list commands show.

use std::{cmp::Reverse, collections::HashMap, io::IsTerminal};

use client::{Change, ChangeKind, ClientError, Names, TxId};
use serde::Serialize;
use serde_json::{Value, json};
use tasks::{error::Result, files::extend, format_minute, format_timestamp};

use crate::{
    context::{Context, Session},
    output::Table,
};

/// The most recent change to each record in a list.
#[derive(Debug, Default)]
pub(crate) struct ChangeDates {
    /// Maps a record ID to the change's rank in ledger order (0 is the most recent) and the change itself.
    changes: HashMap<String, (usize, Change)>,
}

impl ChangeDates {
    /// Fetches the most recent changes to records of one kind. The result is empty if the caller can see the list
    /// but not its changes.
    pub(crate) async fn fetch(session: &Session, kind: ChangeKind) -> Result<Self> {
        Ok(Self::new(changes(session, kind).await?))
    }

    /// Like [`Self::fetch`], but only for the records with the given IDs.
    pub(crate) async fn fetch_for(session: &Session, kind: &ChangeKind, ids: &[&str]) -> Result<Self> {
        match session.changes_to(kind, ids).await {
            Err(ClientError::Refused { .. }) => Ok(Self::default()),
            changes => Ok(Self::from_unsorted(changes?)),
        }
    }

    /// Fetches and merges the most recent changes of two kinds, for records that start as drafts and later become
    /// another kind.
    pub(crate) async fn fetch_merged(session: &Session, one: ChangeKind, other: ChangeKind) -> Result<Self> {
        let (one, other) = tokio::join!(changes(session, one), changes(session, other));
        Ok(Self::from_unsorted([one?, other?].concat()))
    }

    fn from_unsorted(mut changes: Vec<Change>) -> Self {
        changes.sort_by_key(|change| Reverse(change.transaction_id.parse::<TxId>().ok()));
        Self::new(changes)
    }

    fn new(newest_first: Vec<Change>) -> Self {
        let mut changes = HashMap::new();
        for (rank, change) in newest_first.into_iter().enumerate() {
            changes.entry(change.id.clone()).or_insert((rank, change));
        }
        Self { changes }
    }

    /// Sorts records so that the most recently changed comes first.
    pub(crate) fn sort<T>(&self, records: &mut [T], id: impl Fn(&T) -> &str) {
        records.sort_by_key(|record| self.rank(id(record)));
    }

    /// Returns a record's rank, with 0 for the most recently changed. Records without a known change rank last.
    pub(crate) fn rank(&self, id: &str) -> usize {
        self.changes.get(id).map_or(usize::MAX, |(rank, _)| *rank)
    }

    /// Formats a record's last-modified time for a table cell, or returns `-` if it is unknown.
    pub(crate) fn format_time(&self, id: &str) -> String {
        self.time(id).map_or_else(|| "-".into(), format_minute)
    }

    /// Returns the name of the last change's author, or `-` if the ledger does not record an author.
    pub(crate) fn author(&self, id: &str, names: &Names) -> String {
        self.author_id(id).map_or_else(|| "-".into(), |by| names.of(by).to_owned())
    }

    /// Formats a list of IDs as a table on a terminal, and otherwise as one ID per line for scripts.
    pub(crate) fn format_ids(&self, head: &str, ids: &[String], names: &Names) -> String {
        if !std::io::stdout().is_terminal() {
            return ids.join("\n");
        }
        let mut table = Table::new([head, "CHANGED", "BY"]);
        ids.iter().for_each(|id| table.row([id.clone(), self.format_time(id), self.author(id, names)]));
        table.to_string()
    }

    fn author_id(&self, id: &str) -> Option<&str> {
        self.changes.get(id)?.1.by.as_deref()
    }

    fn time(&self, id: &str) -> Option<i64> {
        self.changes.get(id)?.1.time
    }

    /// Serialises a record to JSON, adding the time and author of its last change.
    pub(crate) fn with_change<T: Serialize>(&self, record: &T, id: &str) -> Value {
        let mut record = self.with_time(record, id, "changedAt");
        if let Some(by) = self.author_id(id) {
            extend(&mut record, "", json!({ "changedBy": by }));
        }
        record
    }

    /// Serialises a record to JSON, adding the time of its last change in the field `name`.
    pub(crate) fn with_time<T: Serialize>(&self, record: &T, id: &str, name: &str) -> Value {
        let mut record = serde_json::to_value(record).unwrap_or_default();
        if let Some(time) = self.time(id) {
            extend(&mut record, "", json!({ name: format_timestamp(time) }));
        }
        record
    }
}

/// Describes how to list one kind of record, most recently changed first.
pub(crate) struct RecordList<T, const N: usize> {
    pub(crate) kind: ChangeKind,
    pub(crate) id: fn(&T) -> &str,
    /// The message for an empty list, including the command that creates a record.
    pub(crate) none: &'static str,
    pub(crate) head: [&'static str; N],
    /// Returns the cells for a record and the date of its last change.
    pub(crate) row: fn(&T, String) -> [String; N],
}

impl<T: Serialize, const N: usize> RecordList<T, N> {
    /// Fetches the records and prints them as a table, or as JSON with the time and author of their last change.
    pub(crate) async fn show(
        self,
        records: impl Future<Output = client::Result<Vec<T>>>,
        session: &Session,
        context: &Context,
    ) -> Result {
        let (records, dates) = tokio::join!(records, ChangeDates::fetch(session, self.kind));
        let mut records = records?;
        let dates = dates?;
        dates.sort(&mut records, self.id);
        let with_change = |record: &T| dates.with_change(record, (self.id)(record));
        context.show(&records.iter().map(with_change).collect::<Vec<_>>(), || {
            let rows = records.iter().map(|record| (self.row)(record, dates.format_time((self.id)(record))));
            Table::list(self.head, rows, &context.complete(self.none))
        })
    }
}

/// Fetches the most recent changes of one kind. The result is empty if the service refuses to list them.
pub(crate) async fn changes(session: &Session, kind: ChangeKind) -> Result<Vec<Change>> {
    match session.changes(kind).await {
        Err(ClientError::Refused { .. }) => Ok(Vec::new()),
        changes => Ok(changes?),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn records_are_dated_and_ranked_by_their_last_change() {
        let change = |id: &str, time: Option<i64>| {
            serde_json::from_value::<Change>(json!({"id": id, "transactionId": "2.1", "time": time})).unwrap()
        };
        let dates =
            ChangeDates::new(vec![change("new", Some(1_700_000_000)), change("old", None), change("new", None)]);
        assert_eq!((dates.rank("new"), dates.rank("old"), dates.rank("x")), (0, 1, usize::MAX));
        assert_eq!((dates.format_time("new").as_str(), dates.format_time("old").as_str()), ("2023-11-14 22:13", "-"));
        let record = json!({"id": "new"});
        let dated = json!({"id": "new", "changedAt": "2023-11-14T22:13:20Z"});
        assert_eq!(dates.with_time(&record, "new", "changedAt"), dated);
        assert_eq!(dates.with_time(&record, "old", "changedAt"), record);
    }
}
