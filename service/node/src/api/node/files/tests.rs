use handler::Query;

use super::*;

fn directories(ledger: &[&str], snapshots: &[&str]) -> (tempfile::TempDir, Directories) {
    let base = tempfile::tempdir().unwrap();
    let found = Directories {
        ledger: base.path().join("l"),
        snapshots: base.path().join("s"),
        committed: 40,
        chunks: "ledger_chunk",
    };
    for (directory, names) in [(&found.ledger, ledger), (&found.snapshots, snapshots)] {
        std::fs::create_dir(directory).unwrap();
        names.iter().for_each(|name| std::fs::write(directory.join(name), "content").unwrap());
    }
    (base, found)
}

fn find(directories: &Directories, endpoint: FileEndpoint, query: &str, name: &str) -> Result<String, ApiError> {
    let params = vec![("snapshot_name", name.to_owned()), ("chunk_name", name.to_owned())];
    let input = Input { params, query: Query::parse(query), ..Input::default() };
    directories.find(endpoint, &input).map(|found| match found {
        FileLookup::Name { status, path } => format!("{status} {path}"),
        FileLookup::File(_) => "file".into(),
    })
}

#[test]
fn chunks_are_found_by_seqno() {
    let names = ["ledger_1-14.committed", "ledger_15-20.committed", "ledger_21", "ledger_30.recovery", "lost+found"];
    let (_base, directories) = directories(&names, &[]);
    let find = |query| find(&directories, FileEndpoint::FindChunk, query, "");
    assert_eq!(find("since=1").unwrap(), "308 ledger_chunk/ledger_1-14.committed");
    assert_eq!(find("since=15").unwrap(), "308 ledger_chunk/ledger_15-20.committed");
    assert_eq!(find("since=21").unwrap_err().message, "This node has no ledger chunk including index 21");
    let prefix = "307 ledger_chunk/committed_prefix/ledger_21-40.committed_prefix";
    assert_eq!(find("since=21&include_committed_prefix=true").unwrap(), prefix);
    assert_eq!(find("since=41&include_committed_prefix=true").unwrap_err().status, 404, "not committed");
    assert_eq!(find("since=0").unwrap_err().status, 404);
    for wrong in ["", "since=-1", "since=x", "since=1&include_committed_prefix=1"] {
        assert_eq!(find(wrong).unwrap_err().code, "InvalidQueryParameterValue", "{wrong}");
    }
}

#[test]
fn latest_committed_snapshot_is_found() {
    let names = ["snapshot_5_6.committed", "snapshot_20_21.committed", "snapshot_30_31"];
    let (_base, directories) = directories(&[], &names);
    let find = |query| find(&directories, FileEndpoint::LatestSnapshot, query, "");
    assert_eq!(find("").unwrap(), "308 snapshot/snapshot_20_21.committed");
    assert_eq!(find("since=19").unwrap(), "308 snapshot/snapshot_20_21.committed");
    assert_eq!(find("since=20").unwrap_err().message, "This node has no committed snapshots since 20");
    std::fs::remove_dir_all(&directories.snapshots).unwrap();
    assert_eq!(find("").unwrap_err().message, "This node has no committed snapshots since 0");
}

#[test]
fn only_complete_files_are_served_by_name() {
    let chunks = ["ledger_1-14.committed", "ledger_15", "ledger_15-20.committed.recovery", "ledger_1-3.ignored"];
    let (_base, directories) = directories(&chunks, &["snapshot_5_6.committed", "snapshot_7_8"]);
    std::fs::write(directories.ledger.join("secret"), "x").unwrap();
    let chunk = |name| find(&directories, FileEndpoint::Chunk, "", name);
    let snapshot = |name| find(&directories, FileEndpoint::Snapshot, "", name);
    assert_eq!(chunk("ledger_1-14.committed").unwrap(), "file");
    assert_eq!(snapshot("snapshot_5_6.committed").unwrap(), "file");
    let others = ["secret", "../l/secret", "..%2Fl%2Fsecret", "ledger_01-14.committed", "ledger_2-9.committed", "."];
    for name in chunks[1..].iter().chain(&others) {
        let refused = chunk(name).unwrap_err();
        assert_eq!((refused.status, refused.code), (404, "ResourceNotFound"), "{name}");
        assert_eq!(snapshot(name).unwrap_err().status, 404, "{name}");
    }
    assert_eq!(snapshot("snapshot_7_8").unwrap_err().status, 404);
    for name in ["ledger_15", "ledger_15-20.committed", "../x.committed_prefix", "ledger_15.committed_prefix"] {
        let refused = find(&directories, FileEndpoint::ChunkPrefix, "", name).unwrap_err();
        assert_eq!(refused.code, "InvalidResourceName", "{name}");
    }
}
