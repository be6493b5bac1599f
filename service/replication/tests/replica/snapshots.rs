//! Tests of writing snapshots, starting from them, and rejecting invalid snapshots with an error that identifies the
//! file.

use std::{
    num::NonZeroUsize,
    path::{Path, PathBuf},
    sync::Arc,
};

use disk::{Disk, DiskFault, SimDisk};
use kv::TxId;
use ledger::snapshot::SnapshotName;
use replication::Replica;

use crate::common::{Keys, has, write};

const CHUNK: u64 = 1 << 20;
const DIRECTORY: &str = "/node";

fn new() -> (SimDisk, Keys) {
    let disk = SimDisk::new();
    disk.create_dir(Path::new(DIRECTORY)).unwrap();
    disk.sync_dir(Path::new("/"), "test").unwrap();
    let mut keys = Keys::new();
    keys.snapshots = Some(1_000_000);
    (disk, keys)
}

async fn start(keys: &mut Keys, disk: &SimDisk) -> Replica {
    keys.start(Arc::new(disk.clone()), DIRECTORY, CHUNK).await.unwrap()
}

/// Writes a value and requests a snapshot.
async fn snapshot(replica: &Replica, key: &str) -> TxId {
    let at = replica.submit(write(replica.committed().state.clone(), key, b"v").with_snapshot()).await.unwrap();
    let status = replica.wait_for_snapshots().await;
    assert_eq!((status.last.unwrap().seqno, status.failures), (at.seqno + 1, 0));
    at
}

fn files(disk: &SimDisk) -> Vec<PathBuf> {
    let directory = Path::new(DIRECTORY).join("snapshots");
    disk.list(&directory).unwrap().iter().map(|name| directory.join(name)).collect()
}

/// Returns the seqno in the name of a snapshot file.
fn seqno(file: &Path) -> u64 {
    let name: SnapshotName = file.file_name().unwrap().to_str().unwrap().parse().unwrap();
    name.seqno
}

fn open_error(keys: &Keys, disk: &SimDisk) -> String {
    keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).map(|opened| opened.last()).unwrap_err().to_string()
}

#[tokio::test]
async fn startup_uses_newest_snapshot() {
    let (disk, mut keys) = new();
    let replica = start(&mut keys, &disk).await;
    let first = snapshot(&replica, "first").await;
    let rekeyed = replica.submit(keys.rekey(&replica)).await.unwrap();
    let second = snapshot(&replica, "second").await;
    let third = replica.submit(write(replica.committed().state.clone(), "third", b"v")).await.unwrap();
    replica.stop().await.unwrap();
    let opened = keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).unwrap();
    assert_eq!(opened.snapshot().unwrap().seqno, second.seqno + 1);
    assert!(opened.secrets().of_version(rekeyed.seqno + 1).is_some(), "the secret in waiting got its place");
    for (key, at) in [("first", first), ("second", second), ("third", third)] {
        assert!(has(opened.state(), key, b"v", at), "{key}");
    }
    let root = opened.committed().root;
    drop(opened);
    let mut without = keys.copy();
    without.snapshots = None;
    let whole = without.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).unwrap();
    assert_eq!((whole.committed().root, whole.snapshot()), (root, None), "the whole ledger says the same");
    drop(whole);
    let replica = start(&mut keys, &disk).await;
    snapshot(&replica, "fourth").await;
    assert_eq!(files(&disk).len(), 3);
    replica.stop().await.unwrap();
}

#[tokio::test]
async fn startup_accepts_snapshot_with_json_or_cose_receipt() {
    let (disk, mut keys) = new();
    for (key, cose_receipts) in [("json", false), ("cose", true)] {
        keys.cose_receipts = cose_receipts;
        let replica = start(&mut keys, &disk).await;
        let at = snapshot(&replica, key).await;
        replica.stop().await.unwrap();
        let opened = keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).unwrap();
        assert_eq!(opened.snapshot().unwrap().seqno, at.seqno + 1, "{key}");
        assert!(has(opened.state(), key, b"v", at), "{key}");
    }
}

#[tokio::test]
async fn old_snapshots_are_removed_beyond_max_files() {
    let (disk, mut keys) = new();
    let replica = start(&mut keys, &disk).await;
    for key in ["a", "b", "c", "d"] {
        snapshot(&replica, key).await;
    }
    replica.stop().await.unwrap();
    let seqnos = || {
        let mut seqnos: Vec<u64> = files(&disk).iter().map(|file| seqno(file)).collect();
        seqnos.sort_unstable();
        seqnos
    };
    let all = seqnos();
    assert_eq!(all.len(), 4);

    keys.max_snapshots = NonZeroUsize::new(2);
    let replica = start(&mut keys, &disk).await;
    assert_eq!(seqnos(), all[2..], "a start removes them, too");
    let newest = snapshot(&replica, "e").await;
    assert_eq!(seqnos(), [all[3], newest.seqno + 1]);
    replica.stop().await.unwrap();
    let opened = keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).unwrap();
    assert_eq!(opened.snapshot().unwrap().seqno, newest.seqno + 1);
}

#[tokio::test]
async fn modified_snapshot_is_reported_and_can_be_removed() {
    let (disk, mut keys) = new();
    let replica = start(&mut keys, &disk).await;
    let at = snapshot(&replica, "a").await;
    replica.stop().await.unwrap();
    let file = files(&disk).pop().unwrap();
    let mut bytes = disk.read(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    disk.open(&file).unwrap().write_at(0, &bytes).unwrap();
    assert!(open_error(&keys, &disk).starts_with(file.to_str().unwrap()));
    disk.remove(&file).unwrap();
    let opened = keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).unwrap();
    assert!(opened.snapshot().is_none() && has(opened.state(), "a", b"v", at));
}

#[tokio::test]
async fn d34_snapshots_are_written_automatically() {
    let (disk, mut keys) = new();
    keys.snapshots = Some(12);
    let replica = start(&mut keys, &disk).await;
    for number in 0..60 {
        let transaction = write(replica.committed().state.clone(), &format!("{}", number % 3), &[b'v'; 500]);
        replica.submit(transaction).await.unwrap();
    }
    let status = replica.wait_for_snapshots().await;
    assert!((2..=12).contains(&status.taken) && status.failures == 0, "{status:?}");
    replica.stop().await.unwrap();
}

/// The host truncates the ledger but leaves the snapshot, which reveals the rollback.
#[tokio::test]
async fn newer_snapshot_reveals_ledger_rollback() {
    let (disk, mut keys) = new();
    let replica = start(&mut keys, &disk).await;
    let yesterday = disk.copy();
    let older = keys.copy();
    snapshot(&replica, "later").await;
    replica.stop().await.unwrap();
    let file = files(&disk).pop().unwrap();
    yesterday.create_new(&file).unwrap().append(&disk.read(&file).unwrap()).unwrap();
    assert!(open_error(&older, &yesterday).contains("no chunk file begins at seqno 1"));
}

fn only_snapshot(disk: &SimDisk) -> PathBuf {
    let mut all = files(disk);
    assert_eq!(all.len(), 1, "{all:?}");
    all.remove(0)
}

fn put(disk: &SimDisk, file: &Path, bytes: &[u8]) {
    if disk.exists(file).unwrap() {
        disk.remove(file).unwrap();
    }
    disk.create_new(file).unwrap().append(bytes).unwrap();
}

/// Opens the ledger, and returns its Merkle root and the seqno of the snapshot that was used.
fn open_root_and_snapshot(keys: &Keys, disk: &SimDisk) -> Result<([u8; 32], Option<u64>), String> {
    let opened = keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).map_err(|why| why.to_string())?;
    Ok((opened.committed().root, opened.snapshot().map(|name| name.seqno)))
}

/// Runs a process that writes `value` `times` times, requests a snapshot, and writes once more.
async fn run_with_snapshot(keys: &mut Keys, disk: &SimDisk, value: &str, times: usize) {
    let replica = start(keys, disk).await;
    for _ in 0..times {
        replica.submit(write(replica.committed().state.clone(), "key", value.as_bytes())).await.unwrap();
    }
    snapshot(&replica, value).await;
    replica.submit(write(replica.committed().state.clone(), "after", value.as_bytes())).await.unwrap();
    replica.stop().await.unwrap();
}

/// A clone of the node diverges, and its snapshot is placed in the original's directory. The clone is either a disk
/// copy with its own ledger secret (`same_secret` is false) or a memory copy that shares the original's secret.
#[tokio::test]
async fn snapshot_from_fork_is_rejected_with_file_name() {
    for (same_secret, times) in [(false, 1), (true, 1), (true, 2)] {
        let (disk, mut keys) = new();
        start(&mut keys, &disk).await.stop().await.unwrap();
        let fork = disk.copy();
        let mut fork_keys = keys.copy();
        let drawn = crypto::AesKey::generate().unwrap();
        keys.next_secret = Some(drawn.clone());
        fork_keys.next_secret = same_secret.then_some(drawn);
        run_with_snapshot(&mut keys, &disk, "ours", 1).await;
        run_with_snapshot(&mut fork_keys, &fork, "theirs", times).await;
        let good = open_root_and_snapshot(&keys, &disk).unwrap();
        assert!(open_root_and_snapshot(&fork_keys, &fork).unwrap().1 >= good.1, "it is the newest one");
        let ours = only_snapshot(&disk);
        let theirs = only_snapshot(&fork);
        assert_eq!(ours == theirs, times == 1);
        let genuine = disk.read(&ours).unwrap();
        put(&disk, &theirs, &fork.read(&theirs).unwrap());
        let why = open_error(&keys, &disk);
        assert!(why.contains(theirs.file_name().unwrap().to_str().unwrap()), "{why}");
        let expected = match (same_secret, times) {
            (false, _) => "the ledger secret that starts at seqno 3 is unknown",
            (true, 1) => "evidence of the snapshot",
            (true, _) => "no complete chunk file ends at seqno",
        };
        assert!(why.contains(expected), "{why}");
        disk.remove(&theirs).unwrap();
        put(&disk, &ours, &genuine);
        assert_eq!(open_root_and_snapshot(&keys, &disk).unwrap(), good);
    }
}

#[tokio::test]
async fn state_does_not_depend_on_snapshot_used() {
    let (disk, mut keys) = new();
    let replica = start(&mut keys, &disk).await;
    let first = snapshot(&replica, "first").await;
    let older = only_snapshot(&disk);
    let second = snapshot(&replica, "second").await;
    let third = replica.submit(write(replica.committed().state.clone(), "third", b"v")).await.unwrap();
    replica.stop().await.unwrap();
    let (root, begins) = open_root_and_snapshot(&keys, &disk).unwrap();
    assert_eq!(begins, Some(second.seqno + 1));
    for expected in [Some(first.seqno + 1), None] {
        let newest = files(&disk).into_iter().rfind(|file| expected.is_none() || *file != older).unwrap();
        disk.remove(&newest).unwrap();
        let opened = keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).unwrap();
        assert_eq!(opened.snapshot().map(|name| name.seqno), expected);
        assert_eq!(opened.committed().root, root);
        for (key, at) in [("first", first), ("second", second), ("third", third)] {
            assert!(has(opened.state(), key, b"v", at), "{key} from {expected:?}");
        }
    }
    let replica = start(&mut keys, &disk).await;
    snapshot(&replica, "fourth").await;
    replica.stop().await.unwrap();
    assert!(open_root_and_snapshot(&keys, &disk).unwrap().1.is_some(), "snapshots are taken again");
}

/// The new ledger secret is stored only as a rekey candidate. The rekey precedes the snapshot and is not replayed, so
/// only the rekey record in the snapshot's state identifies the candidate as the right secret.
#[tokio::test]
async fn snapshot_after_rekey_opens_only_with_prepared_secret() {
    let (disk, mut keys) = new();
    let replica = start(&mut keys, &disk).await;
    let rekeyed = replica.submit(keys.rekey(&replica)).await.unwrap();
    let at = snapshot(&replica, "after").await;
    replica.stop().await.unwrap();
    assert!(keys.secrets.of_version(rekeyed.seqno + 1).is_none(), "only a candidate");
    let opened = keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).unwrap();
    assert_eq!(opened.snapshot().unwrap().seqno, at.seqno + 1);
    assert!(has(opened.state(), "after", b"v", at) && opened.secrets().of_version(rekeyed.seqno + 1).is_some());
    drop(opened);
    let mut others = keys.copy();
    for waiting in [None, Some(crypto::AesKey::generate().unwrap())] {
        others.prepared_secret = waiting;
        assert!(open_error(&others, &disk).contains("secret"), "{}", open_error(&others, &disk));
    }
}

/// A ledger that is about to write a snapshot.
struct SnapshotFixture {
    disk: SimDisk,
    replica: Replica,
    keys: Keys,
    before: TxId,
}

impl SnapshotFixture {
    async fn new() -> Self {
        let (disk, mut keys) = new();
        let replica = start(&mut keys, &disk).await;
        let before = replica.submit(write(replica.committed().state.clone(), "before", b"v")).await.unwrap();
        Self { disk, replica, keys, before }
    }

    /// Requests a snapshot, and returns the acknowledged transactions.
    async fn request_snapshot(&self) -> Vec<(&'static str, TxId)> {
        let transaction = write(self.replica.committed().state.clone(), "asked", b"v").with_snapshot();
        let answered = self.replica.submit(transaction).await.ok();
        [("before", self.before)].into_iter().chain(answered.map(|at| ("asked", at))).collect()
    }

    /// Opens the disk `left` after a crash, and checks the acknowledged transactions. Returns the seqno of the snapshot
    /// that was used, or the error.
    fn check(&self, left: &SimDisk, answered: &[(&str, TxId)]) -> Result<Option<u64>, String> {
        let opened = self.keys.open(Arc::new(left.clone()), DIRECTORY, CHUNK).map_err(|why| why.to_string())?;
        for (key, at) in answered {
            assert!(has(opened.state(), key, b"v", *at), "{key}");
        }
        let found = opened.snapshot().map(|name| name.seqno);
        let root = opened.committed().root;
        drop(opened);
        let mut without = self.keys.copy();
        without.snapshots = None;
        let whole = without.open(Arc::new(left.clone()), DIRECTORY, CHUNK).unwrap();
        assert_eq!(whole.committed().root, root, "the whole ledger says the same");
        Ok(found)
    }
}

/// Returns the index and description of each disk operation involved in writing a snapshot.
async fn steps() -> Vec<(u64, String)> {
    let scene = SnapshotFixture::new().await;
    let before = scene.disk.operations();
    scene.request_snapshot().await;
    assert_eq!(scene.replica.wait_for_snapshots().await.taken, 1);
    let trace = scene.disk.trace();
    scene.replica.stop().await.unwrap();
    let place = Path::new(DIRECTORY).join("snapshots");
    let after = trace.into_iter().enumerate().skip(before as usize);
    let ours = after.filter(|(_, (_, path))| path.starts_with(&place));
    ours.map(|(at, (what, path))| (at as u64 - before, format!("{what} {}", path.display()))).collect()
}

#[tokio::test]
async fn snapshots_reserve_disk_space_for_the_ledger() {
    let scene = SnapshotFixture::new().await;
    scene.disk.set_free_bytes(64 << 20);
    scene.request_snapshot().await;
    let status = scene.replica.wait_for_snapshots().await;
    assert_eq!((status.taken, status.failures), (0, 1));
    assert!(scene.disk.trace().iter().all(|(_, path)| path.parent() != Some(Path::new("/node/snapshots"))));
    scene.disk.set_free_bytes(65 << 20);
    let again = write(scene.replica.committed().state.clone(), "after", b"v").with_snapshot();
    scene.replica.submit(again).await.unwrap();
    assert_eq!(scene.replica.wait_for_snapshots().await.taken, 1);
}

#[tokio::test]
async fn disk_errors_while_writing_a_snapshot_do_not_stop_the_node() {
    for (at, step) in steps().await {
        for fault in [DiskFault::InputOutput, DiskFault::ShortWrite, DiskFault::NoSpace] {
            let scene = SnapshotFixture::new().await;
            scene.disk.fail_operation(at, fault);
            let mut answered = scene.request_snapshot().await;
            let status = scene.replica.wait_for_snapshots().await;
            let failures = scene.disk.failures();
            assert!(failures.iter().all(|(_, path)| path.starts_with("/node/snapshots")), "{step}: {failures:?}");
            assert_eq!(status.failures, u64::from(!failures.is_empty()), "{fault:?} at {step}");
            assert!(fault == DiskFault::NoSpace || status.failures == 1, "{fault:?} at {step}");
            scene.disk.clear_no_space();
            if !scene.disk.is_read_only() {
                let go_on = write(scene.replica.committed().state.clone(), "after", b"v").with_snapshot();
                answered.push(("after", scene.replica.submit(go_on).await.unwrap()));
                let after = scene.replica.wait_for_snapshots().await;
                assert_eq!((after.failures, after.taken), (status.failures, status.taken + 1), "{fault:?} at {step}");
            }
            for seed in 0..4 {
                scene.check(&scene.disk.copy().crash(seed), &answered).unwrap();
            }
        }
    }
}

/// Injects a power loss at every operation of a snapshot, and repeats this with each of the snapshot's syncs omitted.
#[tokio::test]
async fn crash_while_writing_snapshot_never_corrupts_restart() {
    let steps = steps().await;
    for omitted in [None, Some("content of a snapshot"), Some("name of a snapshot")] {
        let mut refused = 0;
        let mut found = 0;
        let mut lost = 0;
        for at in steps.iter().map(|(at, _)| *at).chain([u64::MAX]) {
            let scene = SnapshotFixture::new().await;
            if let Some(what) = omitted {
                scene.disk.ignore_syncs(what);
            }
            let answered = if at == u64::MAX {
                let answered = scene.request_snapshot().await;
                assert_eq!(scene.replica.wait_for_snapshots().await.taken, 1);
                answered
            } else {
                scene.disk.fail_after(at);
                let answered = scene.request_snapshot().await;
                let _ = scene.replica.stop().await;
                answered
            };
            for seed in 0..24 {
                match scene.check(&scene.disk.copy().crash(seed), &answered) {
                    Ok(Some(_)) => found += 1,
                    Ok(None) => lost += usize::from(at == u64::MAX),
                    Err(why) => {
                        assert!(why.starts_with("/node/snapshots/snapshot_"), "{omitted:?}: {why}");
                        refused += 1;
                    }
                }
            }
        }
        assert!(found > 0);
        assert_eq!(refused > 0, omitted == Some("content of a snapshot"), "{omitted:?}: {refused} refused");
        assert_eq!(lost > 0, omitted == Some("name of a snapshot"), "{omitted:?}: {lost} lost");
    }
}

#[tokio::test]
async fn incomplete_snapshot_with_final_name_is_rejected() {
    let mut refused = 0;
    let mut whole = 0;
    for (at, step) in steps().await {
        let mut scene = SnapshotFixture::new().await;
        scene.disk.fail_after(at);
        let answered = scene.request_snapshot().await;
        let _ = scene.replica.stop().await;
        let left = scene.disk.restart();
        let is_unfinished = |file: &PathBuf| file.to_str().unwrap().contains("unfinished_");
        let Some(unfinished) = files(&left).into_iter().find(is_unfinished) else {
            continue;
        };
        let renamed = left.copy();
        let seqno = unfinished.to_str().unwrap().rsplit_once('_').unwrap().1.parse::<u64>().unwrap();
        let name = format!("/node/snapshots/snapshot_{seqno}_{}.committed", seqno + 1);
        renamed.rename(&unfinished, Path::new(&name)).unwrap();
        match scene.check(&renamed, &answered) {
            Err(why) => {
                assert!(why.starts_with(&name), "{step}: {why}");
                refused += 1;
            }
            // Startup succeeds only if the whole snapshot file, including its receipt, survived.
            Ok(found) => {
                assert_eq!(found, Some(seqno), "{step}");
                whole += 1;
            }
        }
        assert_eq!(scene.check(&left, &answered).unwrap(), None, "{step}");
        let replica = start(&mut scene.keys, &left).await;
        assert!(files(&left).is_empty(), "the start removes it");
        replica.stop().await.unwrap();
    }
    assert!(refused >= 2 && whole >= 1, "{refused} refused, {whole} whole");
}
