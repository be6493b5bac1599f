//! Uses the audit log to find which portal user wrote a draft or comment. Other members see only the member's name.

use std::{
    collections::{HashMap, VecDeque},
    fs, io,
    path::Path,
    sync::Arc,
};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use web_ui::{AuthorLookup, AuthorNames};

use crate::audit_log::{AuditEntry, AuditEvent, AuditLog, LineReader, parse_entry};

/// Maximum number of recent transactions whose authors are cached.
const MAX_TRANSACTIONS: usize = 50_000;

/// Maximum number of bytes read from the end of an existing audit log on the first lookup.
const MAX_BACKFILL_BYTES: u64 = 32 << 20;

/// An index from transaction ID to author, updated by tailing the audit log.
#[derive(Debug, Clone)]
pub(crate) struct AuthorIndex {
    record: AuditLog,
    known: Arc<Mutex<AuthorCache>>,
}

#[derive(Debug, Default)]
struct AuthorCache {
    /// Offset of the end of the last line read, or `None` before the first lookup.
    read: Option<u64>,
    names: HashMap<String, String>,
    /// Transaction IDs, oldest first.
    order: VecDeque<String>,
}

impl AuthorIndex {
    pub(crate) fn new(record: AuditLog) -> Self {
        Self { record, known: Arc::default() }
    }

    /// Reads any new audit log entries, then looks up the authors of `transactions`. Performs blocking I/O.
    fn find(&self, transactions: &[String]) -> io::Result<AuthorNames> {
        let mut known = self.known.lock();
        known.catch_up(self.record.path())?;
        let named = transactions.iter().filter_map(|transaction| {
            let name = known.names.get(transaction)?;
            Some((transaction.clone(), name.clone()))
        });
        Ok(named.collect())
    }
}

impl AuthorCache {
    /// Reads the audit log lines appended since the previous call.
    fn catch_up(&mut self, path: &Path) -> io::Result<()> {
        let mut is_first = self.read.is_none();
        let mut end = match self.read {
            Some(end) => end,
            None => fs::metadata(path)?.len().saturating_sub(MAX_BACKFILL_BYTES),
        };
        let mut lines = LineReader::open_at(path, end)?;
        while let Some(line) = lines.next()? {
            let Some(whole) = line.strip_suffix(b"\n") else {
                // Stop at a line without a trailing newline, because it is still being written. A later call reads it.
                break;
            };
            let length = line.len() as u64;
            match parse_entry(whole) {
                Ok(entry) => self.add(entry),
                // Ignore a parse error in the first line, because the initial read of an existing audit log can start
                // in the middle of a line.
                Err(_) if is_first => {}
                Err(why) => return Err(why.into()),
            }
            is_first = false;
            end += length;
        }
        self.read = Some(end);
        Ok(())
    }

    fn add(&mut self, entry: AuditEntry) {
        if !matches!(entry.event, AuditEvent::Drafted | AuditEvent::Signed) {
            return;
        }
        // Under dual approval, the author is the requester rather than the approver.
        let Some(who) = entry.asked_by.or(entry.person) else {
            return;
        };
        for transaction in entry.transactions {
            if self.names.insert(transaction.clone(), who.name.clone()).is_none() {
                self.order.push_back(transaction);
            }
            if self.order.len() > MAX_TRANSACTIONS
                && let Some(oldest) = self.order.pop_front()
            {
                self.names.remove(&oldest);
            }
        }
    }
}

impl AuthorLookup for AuthorIndex {
    fn authors<'a>(&'a self, transactions: &'a [String]) -> BoxFuture<'a, AuthorNames> {
        let authors = self.clone();
        let transactions = transactions.to_vec();
        Box::pin(async move {
            let finding = tokio::task::spawn_blocking(move || authors.find(&transactions));
            let found = finding.await.unwrap_or_else(|why| Err(io::Error::other(why)));
            found.unwrap_or_else(|why| {
                tracing::warn!(%why, "failed to read the audit log; drafts will show the member's name instead of \
                    their author's");
                AuthorNames::new()
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;
    use crate::session::UserIdentity;

    fn line(number: u64, name: &str, transaction: &str) -> String {
        let who = UserIdentity { id: number.to_string(), name: name.into() };
        let entry = AuditEntry {
            number,
            transactions: vec![transaction.into()],
            ..AuditEntry::new(AuditEvent::Drafted, Some(&who))
        };
        let entry = serde_json::to_string(&entry).unwrap();
        format!("{{\"entry\":{entry},\"signature\":\"\"}}\n")
    }

    #[test]
    fn author_cache_tails_audit_log() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        let mut known = AuthorCache::default();
        let later = line(2, "Lou", "2.8");
        let (begun, rest) = later.split_at(20);
        write!(file, "{}{begun}", line(1, "Lea", "2.7")).unwrap();
        known.catch_up(file.path()).unwrap();
        assert_eq!((known.names.get("2.7").map(String::as_str), known.names.len()), (Some("Lea"), 1));
        // A partially written line is read once it is complete.
        write!(file, "{rest}").unwrap();
        known.catch_up(file.path()).unwrap();
        assert_eq!(known.names.get("2.8").map(String::as_str), Some("Lou"));
    }
}
