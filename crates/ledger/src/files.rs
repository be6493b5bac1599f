//! Read-only access to ledger directories. This is the only module in the crate that accesses the file system directly.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::Path,
};

use crate::{
    LedgerError, Result,
    chunk::{ChunkName, ChunkReader, Selection, sequence, strays, without_strays},
    snapshot::{Snapshot, SnapshotName},
};

/// Returns the ledger's chunks in `directory`, in order. [Stray files](strays) are ignored.
///
/// # Errors
/// Fails if the directory cannot be read or its files do not form a ledger ([`sequence`]).
pub fn chunks(directory: &Path, selection: Selection) -> Result<Vec<ChunkName>> {
    sequence(without_strays(&names(directory)?), selection)
}

/// Checks that `directory` contains chunk files.
///
/// # Errors
/// Returns [`LedgerError::Io`] if it does not. If the `ledger` subdirectory contains chunk files, the message suggests
/// that subdirectory.
pub fn check_ledger(directory: &Path) -> Result {
    if !is_ledger(directory)? {
        let below = directory.join("ledger");
        let hint = if is_ledger(&below).is_ok_and(|found| found) {
            format!(", but {} does", below.display())
        } else {
            String::new()
        };
        let text = format!("this directory does not contain ledger chunk files (ledger_1…){hint}");
        return Err(LedgerError::io(directory.display(), io::Error::new(ErrorKind::NotFound, text)));
    }
    Ok(())
}

fn is_ledger(directory: &Path) -> Result<bool> {
    Ok(without_strays(&names(directory)?).into_iter().any(ChunkName::is_chunk))
}

/// Returns the sorted names of the files in a ledger directory that are neither chunks nor snapshots.
pub fn others(directory: &Path) -> Result<Vec<String>> {
    let names = names(directory)?;
    let strays = strays(&names.iter().map(String::as_str).collect::<Vec<_>>());
    let is_snapshot = |name: &str| name.trim_end_matches(".ignored").parse::<SnapshotName>().is_ok();
    let mut others: Vec<String> = strays.into_iter().filter(|name| !is_snapshot(name)).map(str::to_owned).collect();
    others.sort_unstable();
    Ok(others)
}

/// Returns the names of all files in a directory. Non-UTF-8 names are omitted, because no ledger file has such a name.
pub fn names(directory: &Path) -> Result<Vec<String>> {
    let io = |error| LedgerError::io(directory.display(), error);
    let mut names = Vec::new();
    for file in fs::read_dir(directory).map_err(io)? {
        names.extend(file.map_err(io)?.file_name().into_string());
    }
    Ok(names)
}

/// Returns the snapshots in a directory, oldest first. Files with malformed names are ignored.
pub fn snapshots(directory: &Path) -> Result<Vec<SnapshotName>> {
    let names = names(directory)?;
    let names = names.iter().filter(|name| SnapshotName::is_snapshot(name));
    let mut snapshots: Vec<SnapshotName> = names.filter_map(|name| name.parse().ok()).collect();
    snapshots.sort_unstable();
    Ok(snapshots)
}

/// Reads and checks the snapshot file `name` in `directory`.
///
/// # Errors
/// Fails if the file cannot be read or is malformed ([`Snapshot::read`]).
pub fn read_snapshot(directory: &Path, name: SnapshotName) -> Result<Snapshot> {
    let file = File::open(directory.join(name.to_string())).map_err(|error| LedgerError::io(name, error))?;
    Snapshot::read(name, file)
}

/// Opens the chunk file `name` in `directory`. A running node renames its last chunk on completion, in which case the
/// chunk is opened under its new name.
///
/// # Errors
/// Fails if the file cannot be read or is malformed.
pub fn open(directory: &Path, name: ChunkName) -> Result<ChunkReader<File>> {
    let open = |name: ChunkName| File::open(directory.join(name.to_string()));
    match open(name) {
        Err(error) if error.kind() == ErrorKind::NotFound => match find_renamed(directory, name)? {
            Some(name) => ChunkReader::open(name, open(name).map_err(|error| LedgerError::io(name, error))?),
            None => Err(LedgerError::io(name, error)),
        },
        file => ChunkReader::open(name, file.map_err(|error| LedgerError::io(name, error))?),
    }
}

/// Returns the committed name of a chunk that was still open or uncommitted when it was listed as `earlier`.
fn find_renamed(directory: &Path, earlier: ChunkName) -> Result<Option<ChunkName>> {
    let names = names(directory)?;
    let is_it = |name: &ChunkName| {
        let is_complete = name.committed && !earlier.committed;
        is_complete && (name.start, name.recovery, name.ignored) == (earlier.start, earlier.recovery, false)
    };
    Ok(names.iter().filter_map(|name| name.parse().ok()).find(is_it))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory(names: &[&str]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for name in names {
            fs::write(directory.path().join(name), "").unwrap();
        }
        directory
    }

    #[test]
    fn chunk_completed_after_listing_is_found() {
        let directory = directory(&["ledger_1-9.committed", "ledger_10-20.committed"]);
        let found = |name| find_renamed(directory.path(), name).unwrap();
        assert_eq!(found(ChunkName::open(10)), Some(ChunkName::committed(10, 20)));
        assert_eq!((found(ChunkName::open(5)), found(ChunkName::committed(1, 8))), (None, None));
    }

    #[test]
    fn stray_files_are_ignored_and_listed() {
        let names = [
            "ledger_1-9.committed",
            "ledger_10",
            "snapshot_9_10.committed",
            "snapshot_3_4.committed.ignored",
            "snapshot_9_10 (copy).committed",
            "ledger_1-9.committed.bak",
            "ledger_1",
            ".DS_Store",
        ];
        let directory = directory(&names);
        fs::create_dir(directory.path().join("lost+found")).unwrap();
        let chunks = chunks(directory.path(), Selection::default()).unwrap();
        assert_eq!(chunks, [ChunkName::committed(1, 9), ChunkName::open(10)]);
        assert_eq!(snapshots(directory.path()).unwrap().len(), 1);
        let expected =
            [".DS_Store", "ledger_1", "ledger_1-9.committed.bak", "lost+found", "snapshot_9_10 (copy).committed"];
        assert_eq!(others(directory.path()).unwrap(), expected);
    }

    #[test]
    fn directory_without_chunk_files_is_rejected() {
        let directory = directory(&["ledger_notes.txt", "node.json"]);
        let message = |directory: &Path| check_ledger(directory).unwrap_err().to_string();
        assert!(message(directory.path()).ends_with("this directory does not contain ledger chunk files (ledger_1…)"));
        let below = directory.path().join("ledger");
        fs::create_dir(&below).unwrap();
        fs::write(below.join("ledger_1"), "").unwrap();
        assert!(message(directory.path()).ends_with(&format!(", but {} does", below.display())));
        check_ledger(&below).unwrap();
    }
}
