//! Finds out which files a contract's clean rooms have read.

use std::collections::BTreeMap;

use client::{Events, Range, Service};
use protocol::JsonFields as _;
use tasks::data::tables::read_terms;

use crate::queries::catalog;

/// ID of the event with which the query engine reports that it has opened a table's file (`opened.py`).
const OPENED_EVENT: &str = "answers-table";

/// Maximum number of event pages that are read.
const MAX_EVENT_PAGES: usize = 20;

/// The ID of the file that a clean room opened last, by table name.
#[derive(Debug, Default)]
pub(super) struct OpenedFiles {
    own: BTreeMap<String, String>,
    /// The reports under the contract that this contract replaced, whose files a table keeps when it is carried over.
    inherited: BTreeMap<String, String>,
}

impl OpenedFiles {
    /// Reads the clean rooms' reports. None are returned while the service is indexing its ledger.
    pub(super) async fn read(service: &Service, contract: &str) -> Self {
        let (own, terms) = tokio::join!(read_reports(service, contract), read_terms(service, contract));
        let inherited = match terms.ok().and_then(|terms| terms.replaces) {
            Some(replaced) => read_reports(service, &replaced).await,
            None => BTreeMap::new(),
        };
        Self { own, inherited }
    }

    /// Returns whether the last file that a clean room opened for `table` has the ID `file`, or `None` if no clean room
    /// has reported one. Older versions of the query engine send no reports.
    pub(super) fn is_last(&self, table: &str, file: &str) -> Option<bool> {
        match self.own.get(table) {
            Some(last) => Some(last == file),
            None => self.inherited.get(table).filter(|last| *last == file).map(|_| true),
        }
    }

    /// Returns whether one of the contract's own clean rooms has read any file of `table`.
    pub(super) async fn has_any(&self, service: &Service, contract: &str, table: &str) -> client::Result<bool> {
        Ok(self.own.contains_key(table) || catalog::was_read_since(service, contract, table, 0).await?)
    }
}

async fn read_reports(service: &Service, contract: &str) -> BTreeMap<String, String> {
    let which = Events { id: Some(OPENED_EVENT), scope: None };
    let mut files = BTreeMap::new();
    let Ok(mut pages) = service.events(contract, which, Range::default()) else {
        return files;
    };
    for _ in 0..MAX_EVENT_PAGES {
        let Ok(Some(events)) = pages.next().await else {
            break;
        };
        for event in events {
            if let Some((table, file)) = event.data.text("table").zip(event.data.text("file")) {
                files.insert(table.to_owned(), file.to_owned());
            }
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_report_takes_precedence_over_an_inherited_one() {
        let reports =
            |tables: &[&str], file: &str| tables.iter().map(|table| (table.to_string(), file.into())).collect();
        let opened =
            OpenedFiles { own: reports(&["claims"], "new"), inherited: reports(&["claims", "patients"], "old") };
        assert_eq!(opened.is_last("claims", "new"), Some(true));
        assert_eq!(opened.is_last("claims", "old"), Some(false));
        assert_eq!(opened.is_last("patients", "old"), Some(true));
        assert_eq!(opened.is_last("patients", "new"), None);
    }
}
