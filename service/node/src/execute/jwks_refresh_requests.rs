//! Token issuers whose keys are wanted before their next refresh, because a token names a key that is not known.
//!
//! Anybody can invent such a token. So an issuer is asked at most once a minute for this reason, however many tokens come, and the
//! number of requests that wait for it is limited.

use std::{collections::BTreeMap, time::Duration};

use supervisor::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

/// Shortest time between two requests to an issuer for this reason.
const PAUSE: Duration = Duration::from_secs(60);

/// How long a request waits for the keys of the issuers.
const WAIT: Duration = Duration::from_secs(5);

/// Maximum number of requests that wait for an issuer. Others are answered with the keys that are known.
const MAX_WAITING: usize = 256;

/// The wanted keys of a service. Only the primary asks issuers.
#[derive(Default)]
pub(crate) struct WantedKeys {
    issuers: Mutex<BTreeMap<String, Wanted>>,
    added: Notify,
}

struct Wanted {
    since: Instant,
    is_taken: bool,
    is_fetched: watch::Sender<bool>,
}

impl WantedKeys {
    /// Has the keys of these issuers fetched, and waits for them for a limited time.
    pub(crate) async fn fetched(&self, issuers: &[String]) {
        let now = Instant::now();
        let waits: Vec<_> = issuers.iter().filter_map(|issuer| self.add(issuer, now)).collect();
        let all = async {
            for mut wait in waits {
                // The sender is kept for longer than this waits.
                let _ = wait.wait_for(|is_fetched| *is_fetched).await;
            }
        };
        // The caller reads the keys that are known by then.
        let _ = timeout(WAIT, all).await;
    }

    /// Returns a value that tells when the keys of an issuer are fetched; `None` if there is nothing to wait for.
    fn add(&self, issuer: &str, now: Instant) -> Option<watch::Receiver<bool>> {
        let mut issuers = self.issuers.lock();
        issuers.retain(|_, wanted| now.saturating_duration_since(wanted.since) < PAUSE);
        let wanted = issuers.entry(issuer.to_owned()).or_insert_with(|| {
            self.added.notify_one();
            Wanted {
                since: now,
                is_taken: false,
                is_fetched: watch::Sender::new(false),
            }
        });
        let is_over = *wanted.is_fetched.borrow() || wanted.is_fetched.receiver_count() >= MAX_WAITING;
        (!is_over).then(|| wanted.is_fetched.subscribe())
    }

    /// Returns once [`Self::take`] may have issuers.
    pub(crate) async fn added(&self) {
        self.added.notified().await;
    }

    /// Returns the issuers to ask, each once.
    pub(crate) fn take(&self) -> Vec<String> {
        let mut issuers = self.issuers.lock();
        let new = issuers.iter_mut().filter(|(_, wanted)| !wanted.is_taken);
        new.map(|(issuer, wanted)| {
            wanted.is_taken = true;
            issuer.clone()
        })
        .collect()
    }

    /// Ends the waits for an issuer.
    pub(crate) fn end(&self, issuer: &str) {
        if let Some(wanted) = self.issuers.lock().get(issuer) {
            wanted.is_fetched.send_replace(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_is_asked_once_a_minute_for_any_number_of_tokens() {
        let wanted = WantedKeys::default();
        let now = Instant::now();
        let waits: Vec<_> = (0..1000).map(|_| wanted.add("a", now)).collect();
        assert_eq!(waits.iter().flatten().count(), MAX_WAITING);
        assert_eq!(wanted.take(), ["a"]);
        assert_eq!(wanted.take(), [""; 0]);
        wanted.end("a");
        assert!(waits.iter().flatten().all(|wait| *wait.borrow()));
        let soon = now + PAUSE / 2;
        assert!(wanted.add("a", soon).is_none(), "there is nothing to wait for");
        assert_eq!(wanted.take(), [""; 0]);
        wanted.add("a", now + PAUSE).unwrap();
        assert_eq!(wanted.take(), ["a"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_waits_for_a_silent_issuer_for_a_limited_time() {
        let wanted = WantedKeys::default();
        let begun = Instant::now();
        wanted.fetched(&["a".into(), "b".into()]).await;
        assert_eq!(begun.elapsed(), WAIT);
    }
}
