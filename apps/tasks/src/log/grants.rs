//! Adds grants to the activity log. The service builds its log from the public part of the ledger, which has no
//! secrets, so only the most recent grant of each existing secret is known.

use std::cmp::Reverse;

use client::{ChangeKind, ClientError, LogEntry, LogFilter, Names, Service, TxId};
use serde_json::json;

use crate::agreement::recent_contracts::recent_contracts;

/// Number of contracts whose grants appear in a log that is not limited to one contract.
const MAX_CONTRACTS: usize = 50;

/// The log entries for stored secrets that have not been merged into a page yet.
#[derive(Debug)]
pub struct Grants(Vec<LogEntry>);

impl Grants {
    /// Fetches the grants that match the filter's contract and start time.
    pub async fn read(service: &Service, filter: &LogFilter, names: &Names) -> client::Result<Self> {
        let contracts = match &filter.contract {
            Some(contract) => vec![contract.clone()],
            None => recent_contracts(service, MAX_CONTRACTS).await?,
        };
        let mut entries = Vec::new();
        for contract in contracts {
            let changes = match service.changes(ChangeKind::Secrets(contract.clone())).await {
                // Other clients can create contracts with IDs that this client cannot send.
                Err(ClientError::Name { .. }) => continue,
                changes => changes?,
            };
            for change in changes.into_iter().filter(|change| change.time >= filter.since) {
                let Some(owner) = change.by else { continue };
                let entry = json!({
                    "transactionId": change.transaction_id,
                    "time": change.time,
                    "kind": "secret",
                    "by": owner,
                    "byType": names.get(&owner).map(|_| "member"),
                    "contract": contract,
                    "subject": change.id,
                    "text": "stored",
                });
                entries.push(
                    serde_json::from_value(entry)
                        .map_err(|why| ClientError::Malformed { what: "the list of changes", why: why.to_string() })?,
                );
            }
        }
        entries.sort_by_cached_key(newest_first);
        Ok(Self(entries))
    }

    /// Adds the grants that are newer than the page's last entry. After the last page, pass `None` to obtain the
    /// remaining grants. Returns `None` at the end of the log.
    pub fn merge(&mut self, page: Option<Vec<LogEntry>>) -> Option<Vec<LogEntry>> {
        let Some(mut page) = page else {
            return Some(std::mem::take(&mut self.0)).filter(|rest| !rest.is_empty());
        };
        if let Some(last) = page.last().map(newest_first) {
            let newer = self.0.partition_point(|grant| newest_first(grant) <= last);
            page.extend(self.0.drain(..newer));
            page.sort_by_cached_key(newest_first);
        }
        Some(page)
    }
}

fn newest_first(entry: &LogEntry) -> Reverse<Option<u64>> {
    Reverse(entry.transaction_id.parse::<TxId>().ok().map(|id| id.seqno))
}
