//! Lets the steps of one task share the responses to identical reads, so that each fact crosses the network once.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use locks::Mutex;
use tokio::sync::OnceCell;

use crate::{Answer, Result, custody_head, same_copy};

/// How long a response is shared. A step that follows a prompt or a long upload therefore reads the service again.
const MAX_AGE: Duration = Duration::from_secs(3);

/// Identifies a read: the connection's number, and the request's method and path.
pub(crate) type ReadKey = (u64, String);

type Reads = HashMap<ReadKey, (Instant, Arc<OnceCell<Answer>>)>;

tokio::task_local! {
    static READS: Mutex<Reads>;
}

/// Runs `requests`, and sends identical reads among them only once. A write discards all responses, and the checks
/// before a deposit always read the service. Do not poll for a change inside `requests`. Tasks that the future spawns are
/// not affected.
pub async fn with_shared_reads<T>(requests: impl Future<Output = T>) -> T {
    if READS.try_with(|_| ()).is_ok() {
        return requests.await;
    }
    READS.scope(Mutex::default(), requests).await
}

/// Returns the shared response to a read, or else sends it.
pub(crate) async fn read(key: impl FnOnce() -> ReadKey, send: impl Future<Output = Result<Answer>>) -> Result<Answer> {
    // These callers must see each response's custody head, and depend on the order of their requests.
    let is_watched = same_copy::is_watching() || custody_head::is_noting();
    let entry = (!is_watched).then(|| {
        with_reads(|reads| {
            let key = key();
            reads.retain(|_, (sent, _)| sent.elapsed() < MAX_AGE);
            let (_, response) = reads.entry(key.clone()).or_insert_with(|| (Instant::now(), Arc::default()));
            (key, response.clone())
        })
    });
    let Some((key, response)) = entry.flatten() else {
        return send.await;
    };
    let answer = response.get_or_try_init(|| send).await?.clone();
    // The caller repeats a request whose response is not ready.
    if matches!(answer.status, 202 | 302 | 500..) {
        with_reads(|reads| reads.remove(&key));
    }
    Ok(answer)
}

/// Discards all responses, because the service has changed or the caller is waiting for it to change.
pub(crate) fn discard() {
    with_reads(Reads::clear);
}

fn with_reads<T>(work: impl FnOnce(&mut Reads) -> T) -> Option<T> {
    let locked = |reads: &Mutex<Reads>| work(&mut reads.lock());
    READS.try_with(locked).ok()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use protocol::custody::CustodyHead;

    use super::*;

    #[derive(Default)]
    struct Counter(AtomicUsize);

    impl Counter {
        async fn read(&self, path: &str, status: u16) -> usize {
            let send = async {
                tokio::task::yield_now().await;
                self.0.fetch_add(1, Relaxed);
                Ok(Answer { status, tx_id: None, retry_after: None, body: Default::default() })
            };
            read(|| (1, path.to_owned()), send).await.unwrap();
            self.0.load(Relaxed)
        }
    }

    #[tokio::test]
    async fn identical_reads_are_sent_once_until_a_write() {
        let sent = Counter::default();
        with_shared_reads(async {
            assert_eq!(tokio::join!(sent.read("/a", 200), sent.read("/a", 200)), (1, 1));
            assert_eq!(with_shared_reads(sent.read("/a", 200)).await, 1);
            assert_eq!(sent.read("/b", 200).await, 2);
            discard();
            assert_eq!(sent.read("/a", 200).await, 3);
        })
        .await;
        assert_eq!(sent.read("/a", 200).await, 4);
    }

    #[tokio::test]
    async fn unready_responses_and_the_checks_before_a_deposit_are_never_shared() {
        let sent = Counter::default();
        with_shared_reads(async {
            assert_eq!([sent.read("/a", 202).await, sent.read("/a", 503).await, sent.read("/a", 200).await], [1, 2, 3]);
            assert_eq!(same_copy::watch(CustodyHead::default(), sent.read("/a", 200)).await.0, 4);
        })
        .await;
    }
}
