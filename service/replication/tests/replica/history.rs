//! Tests of paging and receipts on long histories.

use std::{path::Path, sync::Arc};

use disk::{Disk, RealDisk, SimDisk};
use kv::{Tx, TxId};
use ledger::{receipt, tables};
use replication::{HistoryRange, IndexStatus, PendingTransaction, Replica, ScanOrder};

use crate::common::Keys;

const CHUNK: u64 = 32 * 1024;
const WRITES: u64 = 6_000;
const CONCURRENT_WRITES: u64 = 250;

/// Writes key `p` many times and key `q` occasionally. Returns the IDs of the transactions that wrote `p`.
async fn fill(replica: &Replica) -> Vec<TxId> {
    let mut written = Vec::new();
    for begin in (0..WRITES).step_by(CONCURRENT_WRITES as usize) {
        let state = replica.committed().state.clone();
        let one = |number: u64| {
            let mut tx = Tx::new(state.clone());
            tx.put(tables::PROPOSALS_INFO, "p", number.to_le_bytes().to_vec());
            if number.is_multiple_of(10) {
                tx.put(tables::PROPOSALS_INFO, "q", number.to_le_bytes().to_vec());
            }
            let replica = replica.clone();
            tokio::spawn(async move { replica.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap() })
        };
        for one in (begin..begin + CONCURRENT_WRITES).map(one).collect::<Vec<_>>() {
            written.push(one.await.unwrap());
        }
    }
    written
}

/// Reads all writes to `key`, page by page.
fn read_all_pages(replica: &Replica, key: &str, limit: usize, order: ScanOrder) -> Vec<(u64, u64)> {
    let last = replica.committed().state.tx_id().seqno;
    let mut range = HistoryRange { from: 1, to: last, limit, order };
    let mut found = Vec::new();
    loop {
        let page = replica.writes_to(tables::PROPOSALS_INFO, key.as_bytes(), &range).unwrap();
        assert!(page.writes.len() == limit || page.next.is_none(), "a page is full unless it is the last");
        let number = |value: &[u8]| u64::from_le_bytes(value.try_into().unwrap());
        found.extend(page.writes.iter().map(|write| (write.tx_id.seqno, number(write.value.as_ref().unwrap()))));
        match (page.next, order) {
            (None, _) => return found,
            (Some(next), ScanOrder::OldestFirst) => range.from = next,
            (Some(next), ScanOrder::NewestFirst) => range.to = next,
        }
    }
}

fn check(replica: &Replica, keys: &Keys, written: &[TxId]) {
    let mut expected: Vec<_> = written.iter().zip(0..).map(|(tx_id, number)| (tx_id.seqno, number)).collect();
    // Sort the writes by seqno, because transactions that were submitted concurrently are ordered arbitrarily.
    expected.sort_unstable();
    assert!(read_all_pages(replica, "p", 100, ScanOrder::OldestFirst) == expected);
    let newest_first: Vec<_> = expected.iter().rev().copied().collect();
    assert!(read_all_pages(replica, "p", 333, ScanOrder::NewestFirst) == newest_first);
    let others: Vec<_> = expected.iter().filter(|(_, number)| number % 10 == 0).copied().collect();
    assert!(read_all_pages(replica, "q", 7, ScanOrder::OldestFirst) == others);
    for tx_id in written.iter().step_by(997) {
        let found = receipt::verify(&replica.receipt(*tx_id).unwrap(), keys.service_certificate()).unwrap();
        assert_eq!(found.tx_id, Some(*tx_id));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d22_long_history_supports_paging_and_receipts() {
    let disk = SimDisk::new();
    let mut keys = Keys::new();
    disk.create_dir(Path::new("/node")).unwrap();
    let replica = keys.start(Arc::new(disk.clone()), "/node", CHUNK).await.unwrap();
    let written = fill(&replica).await;
    check(&replica, &keys, &written);
    replica.stop().await.unwrap();
    let names = disk.list(Path::new("/node/ledger")).unwrap();
    // Count the complete chunks by their suffix. The last batch may have completed its chunk, in which case there is no
    // open chunk file.
    let complete = names.iter().filter(|name| name.ends_with(".committed")).count();
    let indexed = disk.list(Path::new("/node/ledger.state/index")).unwrap();
    assert!(complete >= 10 && indexed.len() == complete, "{names:?}, {indexed:?}");

    // The next startup reads the whole ledger and rewrites the missing index files.
    for name in indexed.iter().step_by(2) {
        disk.remove(&Path::new("/node/ledger.state/index").join(name)).unwrap();
    }
    let replica = keys.start(Arc::new(disk.clone()), "/node", CHUNK).await.unwrap();
    check(&replica, &keys, &written);
    let all = replica.committed().state.tx_id().seqno;
    assert_eq!(replica.index_status(), IndexStatus { indexed: all, missing: 0, unreadable: false });
    replica.stop().await.unwrap();
    let again = disk.list(Path::new("/node/ledger.state/index")).unwrap();
    assert!(indexed.iter().all(|name| again.contains(name)), "{again:?}");
}

#[tokio::test]
async fn damaged_chunk_is_reported_until_repaired() {
    let directory = tempfile::tempdir().unwrap();
    let mut keys = Keys::new();
    let replica = keys.start(Arc::new(RealDisk), directory.path().to_str().unwrap(), CHUNK).await.unwrap();
    let mut tx = Tx::new(replica.committed().state.clone());
    tx.put(tables::PROPOSALS_INFO, "p", "value");
    let written = replica.submit(PendingTransaction::new(tx, [0; 32]).with_chunk_after()).await.unwrap();
    let files = std::fs::read_dir(directory.path().join("ledger")).unwrap().map(|file| file.unwrap().path());
    let file = files.into_iter().find(|file| file.extension().is_some_and(|end| end == "committed")).unwrap();
    let whole = std::fs::read(&file).unwrap();
    std::fs::write(&file, "").unwrap();
    assert!(!replica.index_status().unreadable, "nobody has read it");
    assert!(replica.entry(written).is_err());
    assert!(replica.index_status().unreadable && replica.index_status().unreadable);
    std::fs::write(&file, whole).unwrap();
    assert!(!replica.index_status().unreadable);
    replica.entry(written).unwrap();
    replica.stop().await.unwrap();
}

/// A page of large values is cut short, regardless of the requested limit.
#[tokio::test]
async fn page_memory_is_bounded() {
    let disk = SimDisk::new();
    let mut keys = Keys::new();
    disk.create_dir(Path::new("/node")).unwrap();
    let replica = keys.start(Arc::new(disk), "/node", 1 << 30).await.unwrap();
    for number in 0..6 {
        let mut tx = Tx::new(replica.committed().state.clone());
        tx.put(tables::PROPOSALS_INFO, "p", vec![number; 3 << 20]);
        replica.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
    }
    let mut range = HistoryRange { from: 1, to: u64::MAX, limit: 100, order: ScanOrder::OldestFirst };
    let mut pages = Vec::new();
    loop {
        let page = replica.writes_to(tables::PROPOSALS_INFO, b"p", &range).unwrap();
        pages.push(page.writes.len());
        let Some(next) = page.next else { break };
        range.from = next;
    }
    assert_eq!(pages, [3, 3]);
    replica.stop().await.unwrap();
}
