//! Tests of pending requests when the ledger can no longer be written, and of transactions over the size limit.

use std::{path::Path, sync::Arc, time::Duration};

use disk::{Disk, SimDisk};
use kv::Tx;
use replication::{Background, PendingTransaction, Replica, SlotPurpose, SubmitError};
use tokio::time::{sleep, timeout};

use crate::{
    common::{Keys, has, write},
    panicking_disk::PanickingDisk,
};

const TIMEOUT: Duration = Duration::from_secs(5);

async fn service() -> (SimDisk, Replica) {
    let disk = SimDisk::new();
    disk.create_dir(Path::new("/node")).unwrap();
    let replica = Keys::new().start(Arc::new(disk.clone()), "/node", 1 << 20).await.unwrap();
    (disk, replica)
}

fn small_write(replica: &Replica, key: &str) -> PendingTransaction {
    write(replica.committed().state.clone(), key, b"value")
}

fn is_stopping<T>(result: Result<T, SubmitError>) -> bool {
    matches!(result, Err(SubmitError::Stopping))
}

#[tokio::test]
async fn pending_requests_fail_when_the_disk_fails() {
    let (disk, replica) = service().await;
    let last = replica.committed().state.tx_id().seqno;
    // Wait for the next seqno, as a request does whose response is based on uncommitted state. The disk failure below
    // means that this seqno is never committed.
    let waiting = tokio::spawn({
        let replica = replica.clone();
        async move { replica.wait_for_commit(last + 1).await }
    });
    disk.fail_sync_after(0);
    let submitted = timeout(TIMEOUT, replica.submit(small_write(&replica, "a"))).await.unwrap();
    assert!(is_stopping(submitted), "it was not written");
    assert!(is_stopping(timeout(TIMEOUT, waiting).await.unwrap().unwrap()));
    assert!(is_stopping(timeout(TIMEOUT, replica.submit(small_write(&replica, "b"))).await.unwrap()));
    assert!(is_stopping(
        timeout(TIMEOUT, replica.exclusive_slot(SlotPurpose::Governance, TIMEOUT)).await.unwrap().map(|_| ())
    ));
    let why = timeout(TIMEOUT, replica.stopped()).await.unwrap().unwrap_err();
    assert!(why.contains("sync"), "{why}");
    assert_eq!(replica.committed().state.tx_id().seqno, last, "nothing of it is visible");
}

/// When a disk write fails during startup, the reported error must not depend on thread scheduling.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_startup_reports_write_error() {
    for operations in (0..40).cycle().take(160) {
        let disk = SimDisk::new();
        disk.create_dir(Path::new("/node")).unwrap();
        disk.fail_after(operations);
        if let Err(why) = Keys::new().start(Arc::new(disk), "/node", 1 << 20).await {
            let why = why.to_string();
            assert!(why.contains("crashed") || why.contains("shutting down"), "{operations}: {why}");
        }
    }
}

#[tokio::test]
async fn size_limit_applies_in_exclusive_slot() {
    let (_disk, replica) = service().await;
    let large = |state| {
        let mut tx = Tx::new(state);
        tx.put("public:test.values", "large", vec![0; 70 << 20]);
        PendingTransaction::new(tx, [0; 32])
    };
    let slot = replica.exclusive_slot(SlotPurpose::Governance, TIMEOUT).await.unwrap();
    let state = slot.committed().state.clone();
    let refused = slot.submit(large(state)).await;
    assert!(matches!(refused, Err(SubmitError::TooLarge { .. })), "{refused:?}");
    let refused = replica.submit(large(replica.committed().state.clone())).await;
    assert!(matches!(refused, Err(SubmitError::TooLarge { .. })), "{refused:?}");
    let tx_id = timeout(TIMEOUT, replica.submit(small_write(&replica, "a"))).await.unwrap().unwrap();
    assert!(has(&replica.committed().state, "a", b"value", tx_id));
}

/// openraft does not detect that its state machine task has panicked.
#[tokio::test]
async fn pending_requests_fail_when_applying_a_batch_panics() {
    let disk = PanickingDisk::new();
    let replica = Keys::new().start(Arc::new(disk.clone()), "/node", 1 << 20).await.unwrap();
    replica.submit(small_write(&replica, "a").with_chunk_after()).await.unwrap();
    disk.panic_at(Some("ledger/ledger_"));
    assert!(is_stopping(timeout(TIMEOUT, replica.submit(small_write(&replica, "b"))).await.unwrap()));
    let why = timeout(TIMEOUT, replica.stopped()).await.unwrap().unwrap_err();
    assert!(why.contains("panic"), "{why}");
}

/// No acknowledged transaction depends on the snapshot thread or the index thread. After a panic, snapshots are retried
/// and historical queries fail with a reason.
#[tokio::test]
async fn panics_in_background_threads_are_handled_like_errors() {
    let disk = PanickingDisk::new();
    let mut keys = Keys::new();
    (keys.snapshots, keys.background) = (Some(1_000_000), Background::Thread);
    let replica = keys.start(Arc::new(disk.clone()), "/node", 1 << 20).await.unwrap();
    for (path, taken) in [(Some("unfinished_"), 0), (None, 1)] {
        disk.panic_at(path);
        replica.submit(small_write(&replica, "a").with_snapshot()).await.unwrap();
        let status = timeout(TIMEOUT, replica.wait_for_snapshots()).await.unwrap();
        assert_eq!((status.taken, status.failures), (taken, 1));
    }
    replica.stop().await.unwrap();

    // Panic on any path that contains `1-`, which matches the first chunk file and its index file.
    disk.panic_at(Some("1-"));
    let replica = keys.start(Arc::new(disk), "/node", 1 << 20).await.unwrap();
    let failed = async {
        while !replica.index_status().unreadable {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(TIMEOUT, failed).await.unwrap();
    replica.stop().await.unwrap();
}
