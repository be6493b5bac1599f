//! A short-lived cache of the open questions of each contract.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use protocol::api::RunStatus;

use crate::Committed;

/// How long to cache a contract's open questions if the service requires fresh evidence for every request.
pub(crate) const CACHE_TTL: Duration = Duration::from_secs(10);

/// The same for a job runner. An idle runner then attests as often as a busy runner does to renew its lease.
pub(crate) const RUNNER_CACHE_TTL: Duration = Duration::from_secs(5);

/// Maximum number of cached lists. A contract has one list for each runner and selection of languages.
const MAX_LISTS: usize = 64;

/// Caches the open questions that were fetched with fresh evidence, keyed by request path and query.
#[derive(Debug, Default)]
pub(crate) struct RunCache(Mutex<BTreeMap<String, RunCacheEntry>>);

#[derive(Debug)]
struct RunCacheEntry {
    questions: Committed<Vec<RunStatus>>,
    expiry: Instant,
}

impl RunCache {
    pub(crate) fn get(&self, path: &str) -> Option<Committed<Vec<RunStatus>>> {
        let kept = self.0.lock();
        let read = kept.get(path)?;
        (Instant::now() < read.expiry).then(|| read.questions.clone())
    }

    pub(crate) fn insert(&self, path: String, questions: Committed<Vec<RunStatus>>, ttl: Duration) {
        let mut kept = self.0.lock();
        kept.retain(|_, read| Instant::now() < read.expiry);
        if kept.len() < MAX_LISTS {
            let expiry = Instant::now() + ttl;
            kept.insert(path, RunCacheEntry { questions, expiry });
        }
    }

    /// Removes the lists for `path`, whatever their query.
    pub(crate) fn forget(&self, path: &str) {
        self.0.lock().retain(|cached, _| cached.split('?').next() != Some(path));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_are_cached_until_invalidated() {
        let kept = RunCache::default();
        let none = Committed { value: Vec::new(), transaction: None };
        kept.insert("/trial".into(), none.clone(), CACHE_TTL);
        assert_eq!(kept.get("/trial?languages=sql"), None);
        kept.insert("/trial?languages=sql".into(), none.clone(), CACHE_TTL);
        kept.insert("/study".into(), none.clone(), Duration::ZERO);
        assert_eq!(kept.get("/trial"), Some(none));
        assert_eq!(kept.get("/study"), None);
        kept.forget("/trial");
        assert_eq!(kept.get("/trial"), None);
        assert_eq!(kept.get("/trial?languages=sql"), None);
    }
}
