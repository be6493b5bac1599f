//! A cache for the attestation documents that hardware vendors publish.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::Result;

/// The age at which a cached document is refreshed. Vendors re-sign their documents at least monthly, and immediately
/// after a vulnerability.
const REFRESH_INTERVAL: Duration = Duration::from_secs(12 * 60 * 60);

/// Maximum number of cached documents. A clean room needs only its own machine's documents, while a node fetches
/// documents for the pods that call it.
const MAX_DOCUMENTS: usize = 8;

/// A cache of documents keyed by subject. Each document is refreshed once it is too old.
#[derive(Debug)]
pub(crate) struct DocumentCache<S, D> {
    life: Duration,
    kept: Mutex<Vec<CachedDocument<S, D>>>,
}

/// A cached document and the time at which it was fetched.
#[derive(Debug, Clone)]
struct CachedDocument<S, D> {
    at: Instant,
    subject: S,
    document: D,
}

impl<S, D> Default for DocumentCache<S, D> {
    fn default() -> Self {
        Self { life: REFRESH_INTERVAL, kept: Mutex::default() }
    }
}

impl<S: Clone + PartialEq, D: Clone> DocumentCache<S, D> {
    /// Returns the document for `subject`, using `request` to fetch it from the vendor if it is missing or too old. If
    /// the request fails, the previously cached document is returned instead. That document remains usable for as long
    /// as attestation policies accept its age.
    ///
    /// # Errors
    /// Returns the request's error if no previous document is cached.
    pub(crate) async fn get(&self, subject: &S, request: impl Future<Output = Result<D>>) -> Result<D> {
        let known = self.kept.lock().iter().find(|entry| entry.subject == *subject).cloned();
        if let Some(known) = &known
            && known.at.elapsed() < self.life
        {
            return Ok(known.document.clone());
        }
        match (request.await, known) {
            (Ok(document), _) => {
                self.insert(subject.clone(), document.clone());
                Ok(document)
            }
            (Err(why), Some(earlier)) => {
                tracing::warn!(
                    %why,
                    "failed to refresh an attestation document for this machine; using the previous version"
                );
                Ok(earlier.document)
            }
            (Err(why), None) => Err(why),
        }
    }

    /// Caches a document, replacing the previous document for its subject. Evicts the oldest document if the cache is
    /// full.
    fn insert(&self, subject: S, document: D) {
        let mut kept = self.kept.lock();
        kept.retain(|entry| entry.subject != subject);
        if kept.len() >= MAX_DOCUMENTS {
            kept.remove(0);
        }
        kept.push(CachedDocument { at: Instant::now(), subject, document });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::EvidenceError;

    #[tokio::test]
    async fn stale_document_is_used_when_refresh_fails() {
        let documents = DocumentCache { life: Duration::ZERO, ..DocumentCache::default() };
        let silent = async || Err(EvidenceError::NotFound("no answer".into()));
        assert!(documents.get(&1, silent()).await.is_err());
        assert_eq!(documents.get(&1, async { Ok("first") }).await.unwrap(), "first");
        assert_eq!(documents.get(&1, async { Ok("second") }).await.unwrap(), "second");
        assert_eq!(documents.get(&1, silent()).await.unwrap(), "second");
        assert!(documents.get(&2, silent()).await.is_err());
    }

    #[tokio::test]
    async fn fresh_document_is_served_from_cache_until_evicted() {
        let documents = DocumentCache::default();
        for subject in 0..=MAX_DOCUMENTS {
            assert_eq!(documents.get(&subject, async { Ok(subject) }).await.unwrap(), subject);
        }
        assert_eq!(documents.get(&MAX_DOCUMENTS, async { Ok(0) }).await.unwrap(), MAX_DOCUMENTS);
        assert_eq!(documents.get(&0, async { Ok(7) }).await.unwrap(), 7, "the oldest has made room");
    }
}
