//! Tests of unrelated files in a node's directories.

use super::*;

const LEDGER: &str = "chunks/ledger";

impl Fixture {
    /// Creates a service whose ledger has a complete chunk, and returns the chunk's file name.
    async fn with_complete_chunk(&self) -> String {
        let started = self.start().await.unwrap();
        let mut tx = Tx::new(started.replica.state());
        tx.put("public:test.values", "k", "v");
        started.replica.submit(PendingTransaction::new(tx, [0; 32]).with_chunk_after()).await.unwrap();
        started.replica.stop().await.unwrap();
        let names = RealDisk.list(&self.path(LEDGER)).unwrap();
        names.into_iter().find(|name| name.ends_with(".committed")).unwrap()
    }
}

#[tokio::test]
async fn volume_with_unrelated_files_counts_as_empty() {
    let fixture = Fixture::new();
    for directory in [LEDGER, "data/ledger.state", "snapshots"] {
        fs::create_dir_all(fixture.path(directory).join("lost+found")).unwrap();
        for name in [".DS_Store", "ledger_notes.txt", ".nfs0000001"] {
            fs::write(fixture.path(directory).join(name), "x").unwrap();
        }
    }
    let founded = fixture.run().await;
    assert_eq!(fixture.run().await, founded);
    assert_eq!(fs::read(fixture.path(LEDGER).join("ledger_notes.txt")).unwrap(), b"x");
}

#[tokio::test]
async fn chunk_copies_in_ledger_directory_are_left_alone() {
    let fixture = Fixture::new();
    let chunk = fixture.with_complete_chunk().await;
    let founded = fixture.run().await;
    let whole = fs::read(fixture.path(LEDGER).join(&chunk)).unwrap();
    let copies = [
        chunk.replace(".committed", " (copy).committed"),
        format!("{chunk}.bak"),
        format!("{chunk}~"),
        format!(".{chunk}.Xa81Jq"),
        // An unfinished chunk, as restored from a backup that was taken during a write.
        "ledger_1".into(),
    ];
    for copy in &copies {
        fs::write(fixture.path(LEDGER).join(copy), &whole[..whole.len() / 2]).unwrap();
    }
    assert_eq!(fixture.run().await, founded);
    for copy in &copies {
        assert_eq!(fs::read(fixture.path(LEDGER).join(copy)).unwrap(), whole[..whole.len() / 2], "{copy}");
    }
}

#[tokio::test]
async fn renamed_chunk_is_reported_by_name() {
    let fixture = Fixture::new();
    let chunk = fixture.path(LEDGER).join(fixture.with_complete_chunk().await);
    fixture.run().await;
    let renamed = chunk.with_extension("commited");
    fs::rename(&chunk, &renamed).unwrap();
    let why = fixture.start_error().await;
    assert!(why.contains(renamed.file_name().unwrap().to_str().unwrap()), "{why}");
    assert!(why.contains("under its original name") && !why.contains("copy"), "{why}");
    fs::remove_file(&renamed).unwrap();
    assert!(fixture.start_error().await.contains("chunk"));
}

#[tokio::test]
async fn unusable_directories_are_reported_before_anything_is_written() {
    let fixture = Fixture::new();
    fs::create_dir_all(fixture.path("chunks")).unwrap();
    for (setting, directory) in [("ledger.directory: ", LEDGER), ("snapshots.directory: ", "snapshots")] {
        fs::write(fixture.path(directory), "").unwrap();
        let why = fixture.start_error().await;
        assert!(why.starts_with(setting) && why.contains("Not a directory"), "{why}");
        fs::remove_file(fixture.path(directory)).unwrap();
    }
}

#[tokio::test]
#[ignore = "needs a non-root user"]
async fn unwritable_ledger_directory_is_reported_with_the_fix() {
    let fixture = Fixture::new();
    fs::create_dir_all(fixture.path("chunks")).unwrap();
    let closed = fixture.path(LEDGER);
    fs::create_dir(&closed).unwrap();
    fs::set_permissions(&closed, std::os::unix::fs::PermissionsExt::from_mode(0o500)).unwrap();
    let why = fixture.start_error().await;
    assert!(why.contains(&format!("`chmod u+rwx {}`", closed.display())), "{why}");
}
