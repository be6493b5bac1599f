//! Finds out which files a contract's clean rooms have read.

use std::collections::BTreeMap;

use client::{Events, Range, Service};
use protocol::JsonFields as _;

use crate::questions::catalog;

/// ID of the event with which the query engine reports that it has opened a table's file (`opened.py`).
const OPENED_EVENT: &str = "answers-table";

/// Maximum number of event pages that are read.
const MAX_EVENT_PAGES: usize = 20;

/// The ID of the file that a clean room opened last, by table name.
#[derive(Debug, Default)]
pub(super) struct OpenedFiles(BTreeMap<String, String>);

impl OpenedFiles {
    /// Reads the clean rooms' reports. None are returned while the service is indexing its ledger.
    pub(super) async fn read(service: &Service, contract: &str) -> Self {
        let which = Events {
            id: Some(OPENED_EVENT),
            scope: None,
        };
        let mut files = BTreeMap::new();
        let Ok(mut pages) = service.events(contract, which, Range::default()) else {
            return Self(files);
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
        Self(files)
    }

    /// Returns whether the last file that a clean room opened for `table` has the ID `file`, or `None` if no clean room
    /// has reported one. Older versions of the query engine send no reports.
    pub(super) fn is_last(&self, table: &str, file: &str) -> Option<bool> {
        self.0.get(table).map(|last| last == file)
    }

    /// Returns whether a clean room has read any file of `table`.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub(super) async fn has_any(&self, service: &Service, contract: &str, table: &str) -> client::Result<bool> {
        Ok(self.0.contains_key(table) || catalog::was_read_since(service, contract, table, 0).await?)
    }
}
