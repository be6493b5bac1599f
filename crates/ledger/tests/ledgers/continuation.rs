//! Tests incremental verification of a ledger, one file at a time.

use std::{fs::File, io::Cursor};

use ledger::{
    chunk::{ChunkName, ChunkReader, Selection},
    files,
    verify::{Continuation, Options, verify_directory, verify_snapshot},
};

use crate::common::{EOL, EXPIRED, FLIPFLOP, certificate, ledger, service};

fn chunks(name: &str) -> Vec<ChunkName> {
    files::chunks(&ledger(name), Selection::default()).unwrap()
}

#[test]
fn incremental_verification_matches_directory_verification() {
    for name in [EXPIRED, FLIPFLOP, EOL] {
        let mut continuation = Continuation::new();
        for chunk in chunks(name) {
            assert_eq!(continuation.next_seqno(), chunk.start);
            continuation.add(files::open(&ledger(name), chunk).unwrap()).unwrap();
        }
        let report = continuation.report().unwrap();
        let expected = verify_directory(&ledger(name), Options::default()).unwrap();
        assert_eq!(
            (report.verified, report.root),
            (expected.verified, expected.root),
            "{name}"
        );
        assert_eq!(report.services, expected.services, "{name}");
    }
}

#[test]
fn rejected_chunk_leaves_continuation_unchanged() {
    let names = chunks(FLIPFLOP);
    let other = chunks(EXPIRED);
    let mut continuation = Continuation::new();
    let error = continuation
        .add(files::open(&ledger(FLIPFLOP), names[1]).unwrap())
        .unwrap_err()
        .to_string();
    assert!(error.contains("first transaction in the chunk"), "{error}");
    continuation
        .add(files::open(&ledger(FLIPFLOP), names[0]).unwrap())
        .unwrap();
    // A chunk with the expected name but modified contents.
    let next = continuation.next_seqno();
    let mut bytes = std::fs::read(ledger(FLIPFLOP).join(names[1].to_string())).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    let changed = ChunkReader::open(names[1], Cursor::new(bytes));
    assert!(changed.is_err() || continuation.add(changed.unwrap()).is_err());
    assert!(
        continuation
            .add(files::open(&ledger(EXPIRED), other[1]).unwrap())
            .is_err()
    );
    assert_eq!(continuation.next_seqno(), next);
    continuation
        .add(files::open(&ledger(FLIPFLOP), names[1]).unwrap())
        .unwrap();
    assert!(continuation.report().unwrap().is_of(&certificate(FLIPFLOP)));
    assert!(!continuation.report().unwrap().is_of(&certificate(EXPIRED)));
}

#[test]
fn verification_continues_after_verified_snapshot() {
    let directory = service(EXPIRED).join("snapshots");
    let name = *files::snapshots(&directory).unwrap().last().unwrap();
    let snapshot = files::read_snapshot(&directory, name).unwrap();
    verify_snapshot(&snapshot, &[certificate(EXPIRED)]).unwrap();
    assert!(verify_snapshot(&snapshot, &[certificate(FLIPFLOP)]).is_err());
    assert!(verify_snapshot(&snapshot, &[]).is_err());
    let mut continuation = Continuation::after(&snapshot).unwrap();
    assert_eq!(continuation.next_seqno(), name.seqno + 1);
    for chunk in chunks(EXPIRED).into_iter().filter(|chunk| chunk.start > name.seqno) {
        let file = File::open(ledger(EXPIRED).join(chunk.to_string())).unwrap();
        continuation.add(ChunkReader::open(chunk, file).unwrap()).unwrap();
    }
    let expected = verify_directory(&ledger(EXPIRED), Options::default()).unwrap();
    assert_eq!(continuation.report().unwrap().root, expected.root);
}
