//! Collects the transaction IDs of write requests, for programs that keep an audit log of their actions.

use locks::Mutex;

use crate::TxId;

tokio::task_local! {
    static WRITES: Mutex<Vec<TxId>>;
}

/// Runs `requests` and also returns, in order, the transaction IDs of the requests that may have modified state.
pub async fn with_writes<T>(requests: impl Future<Output = T>) -> (T, Vec<TxId>) {
    let noting = async {
        let answer = requests.await;
        let written = WRITES.with(|writes| std::mem::take(&mut *writes.lock()));
        (answer, written)
    };
    WRITES.scope(Mutex::default(), noting).await
}

/// Records the transaction ID of a successful write request.
pub(crate) fn record(transaction: TxId) {
    // The task-local list exists only inside `with_writes`, so a failure here is expected.
    let _ = WRITES.try_with(|writes| writes.lock().push(transaction));
}
