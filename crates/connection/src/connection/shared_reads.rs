//! Lets the steps of one task share the responses to identical reads, so that each fact crosses the network once.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::{Answer, Result};

/// How long a response is shared. A step that follows a prompt or a long upload therefore reads the service again.
const MAX_AGE: Duration = Duration::from_secs(3);

/// Identifies a read: the number of changes that the connection has seen, and the request's method and path.
type ReadKey = (u64, String);

/// The time at which a read was sent, and its response once that has arrived.
type SharedRead = (Instant, Arc<OnceCell<Answer>>);

#[derive(Default, derive_more::Debug)]
#[debug("SharedReads")]
pub(super) struct SharedReads(Mutex<HashMap<ReadKey, SharedRead>>);

impl SharedReads {
    /// Returns the shared response to a read, or else sends it.
    pub(super) async fn read(&self, key: ReadKey, send: impl Future<Output = Result<Answer>>) -> Result<Answer> {
        let response = {
            let mut reads = self.0.lock();
            reads.retain(|_, (sent, _)| sent.elapsed() < MAX_AGE);
            let (_, response) = reads.entry(key.clone()).or_insert_with(|| (Instant::now(), Arc::default()));
            response.clone()
        };
        let answer = response.get_or_try_init(|| send).await?.clone();
        // The caller repeats a request whose response is not ready.
        if matches!(answer.status, 202 | 302 | 500..) {
            self.0.lock().remove(&key);
        }
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use super::*;

    #[derive(Default)]
    struct Counter {
        reads: SharedReads,
        sent: AtomicUsize,
    }

    impl Counter {
        async fn read(&self, changes: u64, path: &str, status: u16) -> usize {
            let send = async {
                tokio::task::yield_now().await;
                self.sent.fetch_add(1, Relaxed);
                Ok(Answer::new(status, ""))
            };
            self.reads.read((changes, path.to_owned()), send).await.unwrap();
            self.sent.load(Relaxed)
        }
    }

    #[tokio::test]
    async fn identical_reads_are_sent_once_until_a_change() {
        let sent = Counter::default();
        assert_eq!(tokio::join!(sent.read(0, "/a", 200), sent.read(0, "/a", 200)), (1, 1));
        assert_eq!(sent.read(0, "/b", 200).await, 2);
        assert_eq!(sent.read(1, "/a", 200).await, 3);
    }

    #[tokio::test]
    async fn unready_responses_are_never_shared() {
        let sent = Counter::default();
        for (status, count) in [(202, 1), (503, 2), (200, 3), (200, 3)] {
            assert_eq!(sent.read(0, "/a", status).await, count);
        }
    }
}
