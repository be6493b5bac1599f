//! Tracks the token issuers whose keys must be fetched ahead of the next scheduled refresh, because a token refers to
//! an unknown key.
//!
//! Anyone can forge such a token. Each issuer is therefore fetched on demand at most once a minute, regardless of how
//! many tokens arrive, and the number of requests that wait for the fetch is limited.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

/// Minimum interval between on-demand key fetches from one issuer.
const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(60);

/// Maximum time that a request waits for issuer keys to be fetched.
const FETCH_WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of requests that wait for one issuer's keys. Further requests are handled with the keys that are
/// already known.
const MAX_WAITING: usize = 256;

/// The pending on-demand fetches of token issuer keys. Only the primary contacts issuers.
#[derive(Default)]
pub(crate) struct IssuerKeyFetches {
    issuers: Mutex<BTreeMap<String, IssuerFetchState>>,
    added: Notify,
}

struct IssuerFetchState {
    since: Instant,
    is_taken: bool,
    is_fetched: watch::Sender<bool>,
}

impl IssuerKeyFetches {
    /// Requests a fetch of these issuers' keys, and waits a limited time for it to finish.
    pub(crate) async fn request_and_wait(&self, issuers: &[String]) {
        let now = Instant::now();
        let waits: Vec<_> = issuers.iter().filter_map(|issuer| self.add(issuer, now)).collect();
        let all = async {
            for mut wait in waits {
                // Waiting for the fetch cannot fail, because the watch channel's sender outlives the timeout.
                let _ = wait.wait_for(|is_fetched| *is_fetched).await;
            }
        };
        // If the fetch times out, the request is authenticated with whichever issuer keys are available.
        let _ = timeout(FETCH_WAIT_TIMEOUT, all).await;
    }

    /// Requests a fetch of an issuer's keys, and returns a receiver that becomes `true` when the fetch finishes.
    /// Returns `None` if the caller should not wait.
    fn add(&self, issuer: &str, now: Instant) -> Option<watch::Receiver<bool>> {
        let mut issuers = self.issuers.lock();
        issuers.retain(|_, wanted| now.saturating_duration_since(wanted.since) < MIN_FETCH_INTERVAL);
        let wanted = issuers.entry(issuer.to_owned()).or_insert_with(|| {
            self.added.notify_one();
            IssuerFetchState { since: now, is_taken: false, is_fetched: watch::Sender::new(false) }
        });
        let is_over = *wanted.is_fetched.borrow() || wanted.is_fetched.receiver_count() >= MAX_WAITING;
        (!is_over).then(|| wanted.is_fetched.subscribe())
    }

    /// Waits until [`Self::take`] may have new issuers to return.
    pub(crate) async fn wait_for_requests(&self) {
        self.added.notified().await;
    }

    /// Returns the issuers whose keys need fetching. Each requested fetch is returned only once.
    pub(crate) fn take(&self) -> Vec<String> {
        let mut issuers = self.issuers.lock();
        let new = issuers.iter_mut().filter(|(_, wanted)| !wanted.is_taken);
        new.map(|(issuer, wanted)| {
            wanted.is_taken = true;
            issuer.clone()
        })
        .collect()
    }

    /// Marks an issuer's fetch as finished, which wakes the requests that are waiting for it.
    pub(crate) fn mark_finished(&self, issuer: &str) {
        if let Some(wanted) = self.issuers.lock().get(issuer) {
            wanted.is_fetched.send_replace(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn issuer_is_fetched_at_most_once_per_minute() {
        let wanted = IssuerKeyFetches::default();
        let now = Instant::now();
        let waits: Vec<_> = (0..1000).map(|_| wanted.add("a", now)).collect();
        assert_eq!(waits.iter().flatten().count(), MAX_WAITING);
        assert_eq!(wanted.take(), ["a"]);
        assert_eq!(wanted.take(), [""; 0]);
        wanted.mark_finished("a");
        assert!(waits.iter().flatten().all(|wait| *wait.borrow()));
        let soon = now + MIN_FETCH_INTERVAL / 2;
        assert!(wanted.add("a", soon).is_none(), "there is nothing to wait for");
        assert_eq!(wanted.take(), [""; 0]);
        wanted.add("a", now + MIN_FETCH_INTERVAL).unwrap();
        assert_eq!(wanted.take(), ["a"]);
    }

    #[tokio::test(start_paused = true)]
    async fn wait_for_unresponsive_issuer_times_out() {
        let wanted = IssuerKeyFetches::default();
        let begun = Instant::now();
        wanted.request_and_wait(&["a".into(), "b".into()]).await;
        assert_eq!(begun.elapsed(), FETCH_WAIT_TIMEOUT);
    }
}
