//! Tests of the exclusive slot's time limit.

use std::{path::Path, sync::Arc, time::Duration};

use disk::{Disk, SimDisk};
use replication::{PendingTransaction, Replica, SlotPurpose, SubmitError};
use tokio::time::{sleep, timeout};

use crate::common::{Keys, write};

async fn service() -> Replica {
    let disk = SimDisk::new();
    disk.create_dir(Path::new("/node")).unwrap();
    Keys::new().start(Arc::new(disk), "/node", 1 << 20).await.unwrap()
}

fn small_write(replica: &Replica, key: &str) -> PendingTransaction {
    write(replica.committed().state.clone(), key, b"value")
}

#[tokio::test]
async fn slot_lasts_for_requested_time() {
    let replica = service().await;
    // Request a longer slot than the production default.
    let slot = replica.exclusive_slot(SlotPurpose::Governance, Duration::from_secs(30)).await.unwrap();
    let mine = small_write(&replica, "a");
    let other = tokio::spawn({
        let replica = replica.clone();
        async move { replica.submit(small_write(&replica, "b")).await }
    });
    sleep(Duration::from_millis(1800)).await;
    assert!(!other.is_finished());
    let first = slot.submit(mine).await.unwrap();
    // The queued transaction's read set is still valid, because the slot's transaction wrote a different key.
    assert_eq!(other.await.unwrap().unwrap().seqno, first.seqno + 2, "after the first and its signature");
}

#[tokio::test]
async fn expired_slot_is_released() {
    let replica = service().await;
    let slot = replica.exclusive_slot(SlotPurpose::Governance, Duration::from_millis(50)).await.unwrap();
    let late = small_write(&replica, "a");
    timeout(Duration::from_secs(5), replica.submit(small_write(&replica, "b"))).await.unwrap().unwrap();
    assert!(matches!(slot.submit(late).await, Err(SubmitError::Conflict { .. })));
}
