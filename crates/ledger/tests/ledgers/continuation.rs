//! Tests incremental verification of a ledger, one file at a time.

use std::{fs::File, io::Cursor};

use ledger::{
    chunk::{ChunkName, ChunkReader, Selection},
    files,
    verify::{Continuation, Options, verify_directory, verify_snapshot},
};

use crate::common::{EOL, EXPIRED, FLIPFLOP, PLAIN, RECOVERED, certificate, ledger, service};

fn chunks(name: &str) -> Vec<ChunkName> {
    files::chunks(&ledger(name), Selection::default()).unwrap()
}

#[test]
fn incremental_verification_matches_directory_verification() {
    check_incremental_verification(&[RECOVERED, PLAIN]);
}

#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers"]
fn ccf_ledgers_verify_incrementally() {
    check_incremental_verification(&[EXPIRED, FLIPFLOP, EOL]);
}

fn check_incremental_verification(names: &[&str]) {
    for name in names {
        let mut continuation = Continuation::new();
        for chunk in chunks(name) {
            assert_eq!(continuation.next_seqno(), chunk.start);
            continuation.add(files::open(&ledger(name), chunk).unwrap()).unwrap();
        }
        let report = continuation.report().unwrap();
        let expected = verify_directory(&ledger(name), Options::default()).unwrap();
        assert_eq!((report.verified, report.root), (expected.verified, expected.root), "{name}");
        assert_eq!(report.services, expected.services, "{name}");
    }
}

#[test]
fn rejected_chunk_leaves_continuation_unchanged() {
    let names = chunks(PLAIN);
    let other = chunks(RECOVERED);
    let mut continuation = Continuation::new();
    let error = continuation.add(files::open(&ledger(PLAIN), names[1]).unwrap()).unwrap_err().to_string();
    assert!(error.contains("first transaction in the chunk"), "{error}");
    continuation.add(files::open(&ledger(PLAIN), names[0]).unwrap()).unwrap();
    // A chunk with the expected name but modified contents.
    let next = continuation.next_seqno();
    let mut bytes = std::fs::read(ledger(PLAIN).join(names[1].to_string())).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    let changed = ChunkReader::open(names[1], Cursor::new(bytes));
    assert!(changed.is_err() || continuation.add(changed.unwrap()).is_err());
    assert!(continuation.add(files::open(&ledger(RECOVERED), other[1]).unwrap()).is_err());
    assert_eq!(continuation.next_seqno(), next);
    continuation.add(files::open(&ledger(PLAIN), names[1]).unwrap()).unwrap();
    assert!(continuation.report().unwrap().is_of(&certificate(PLAIN)));
    assert!(!continuation.report().unwrap().is_of(&certificate(RECOVERED)));
}

#[test]
fn verification_continues_after_verified_snapshot() {
    let directory = service(RECOVERED).join("snapshots");
    let name = *files::snapshots(&directory).unwrap().last().unwrap();
    let snapshot = files::read_snapshot(&directory, name).unwrap();
    verify_snapshot(&snapshot, &[certificate(RECOVERED)]).unwrap();
    assert!(verify_snapshot(&snapshot, &[certificate(PLAIN)]).is_err());
    assert!(verify_snapshot(&snapshot, &[]).is_err());
    let mut continuation = Continuation::after(&snapshot).unwrap();
    assert_eq!(continuation.next_seqno(), name.seqno + 1);
    for chunk in chunks(RECOVERED).into_iter().filter(|chunk| chunk.start > name.seqno) {
        let file = File::open(ledger(RECOVERED).join(chunk.to_string())).unwrap();
        continuation.add(ChunkReader::open(chunk, file).unwrap()).unwrap();
    }
    let expected = verify_directory(&ledger(RECOVERED), Options::default()).unwrap();
    assert_eq!(continuation.report().unwrap().root, expected.root);
}
