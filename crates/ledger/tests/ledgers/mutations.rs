//! Corrupts generated ledgers and checks that every change is detected and located.

use std::io::Cursor;

use ledger::{
    chunk::{ChunkName, ChunkReader, Positioned},
    entry::decode,
    receipt::verify_cose_receipt,
    signature::NodeSignature,
    verify::{Options, VerifyError},
};
use proptest::prelude::*;

use crate::common::{LedgerCopy, PLAIN, RECOVERED, cases, certificate, decoded, entries, secrets, stride};

const OPEN: &str = "ledger_62";

/// Returns the entries of a chunk with their positions.
fn positioned(copy: &LedgerCopy, name: &str) -> Vec<Positioned> {
    let name: ChunkName = name.parse().unwrap();
    let mut reader = ChunkReader::open(name, Cursor::new(&copy.files[&name.to_string()])).unwrap();
    std::iter::from_fn(|| reader.next_entry().unwrap()).collect()
}

/// Builds a chunk with these entries and a matching position table.
fn chunk(entries: &[Vec<u8>], complete: bool) -> Vec<u8> {
    let mut bytes = vec![0; 8];
    let mut table = Vec::new();
    for entry in entries {
        table.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
        bytes.extend_from_slice(entry);
    }
    if complete {
        let at = (bytes.len() as u64).to_le_bytes();
        bytes[..8].copy_from_slice(&at);
        bytes.extend(table);
    }
    bytes
}

/// Returns the seqno of the transaction at a file offset, or `None` if the offset is in the file header or position
/// table.
fn seqno_at(copy: &LedgerCopy, name: &str, offset: usize) -> Option<u64> {
    let within =
        |entry: &Positioned| (entry.offset..entry.offset + entry.bytes.len() as u64).contains(&(offset as u64));
    positioned(copy, name).iter().find(|entry| within(entry)).map(|entry| entry.seqno)
}

fn last_seqno(name: &str) -> u64 {
    if name == RECOVERED { 74 } else { 46 }
}

/// Modifies one byte of a ledger and asserts that the change is reported at the right position.
///
/// No signature covers the last entry, so some changes to it can only be detected with the ledger secret.
fn flip(name: &str, at: usize, with: u8, options: Options<'_>) {
    let original = LedgerCopy::from_fixture(name);
    let mut copy = original.clone();
    let mut offset = at % copy.files.values().map(Vec::len).sum::<usize>();
    let (file, bytes) = copy
        .files
        .iter_mut()
        .find(|(_, bytes)| {
            let here = offset < bytes.len();
            offset -= if here { 0 } else { bytes.len() };
            here
        })
        .unwrap();
    let file = file.clone();
    bytes[offset] ^= with;
    let seqno = seqno_at(&original, &file, offset);
    let what = format!("{name} {file} offset {offset} (seqno {seqno:?}) ^ {with}");
    match copy.verify(options) {
        Err(error) => assert_error_location(&error, &file, seqno, &what),
        Ok(report) => {
            assert_eq!(seqno, Some(last_seqno(name)), "{what}: not found");
            assert!(report.verified.unwrap().seqno <= last_seqno(name));
            let entry = positioned(&original, &file).pop().unwrap();
            assert!(options.secrets.is_none() || offset as u64 == entry.offset + 1, "{what}: not found with secrets");
        }
    }
}

/// Asserts that the error reports the expected file and seqno. A corrupted entry size may be detected only at the next
/// entry.
fn assert_error_location(error: &VerifyError, file: &str, seqno: Option<u64>, what: &str) {
    assert_eq!(error.file, file, "{what}: {error}");
    if let Some(seqno) = seqno {
        let found = error.seqno.unwrap_or_else(|| panic!("{what}: {error}"));
        assert!(found == seqno || found == seqno + 1, "{what}: {error}");
    }
}

#[test]
fn every_modified_byte_is_located() {
    let mut runner = proptest::test_runner::TestRunner::new(cases(60));
    for name in [RECOVERED, PLAIN] {
        let bytes = entries(name);
        let secrets = secrets(name, &decoded(&bytes));
        let with_secrets = Options { secrets: Some(&secrets), ..Options::default() };
        runner
            .run(&(any::<usize>(), 1u8.., any::<bool>()), |(at, with, secret)| {
                flip(name, at, with, if secret { with_secrets } else { Options::default() });
                Ok(())
            })
            .unwrap();
    }
}

/// Covers the whole last entry, and the last chunk's header and position table.
#[test]
fn bit_flips_at_end_of_ledger_are_detected() {
    for (name, file) in [(RECOVERED, OPEN), (PLAIN, "ledger_15-46.committed")] {
        let copy = LedgerCopy::from_fixture(name);
        let before: usize = copy.files.iter().take_while(|(name, _)| name.as_str() != file).map(|(_, b)| b.len()).sum();
        let from = positioned(&copy, file).pop().unwrap().offset as usize;
        let bytes = entries(name);
        let secrets = secrets(name, &decoded(&bytes));
        let options = Options { secrets: Some(&secrets), ..Options::default() };
        for offset in (0..8).chain((from..copy.files[file].len()).step_by(stride(127))) {
            flip(name, before + offset, 1 << (offset % 8), options);
        }
    }
}

#[test]
fn ledger_prefix_verifies_up_to_its_end() {
    let mut copy = LedgerCopy::from_fixture(RECOVERED);
    copy.files.remove(OPEN);
    let report = copy.verify(Options::default()).unwrap();
    assert_eq!(report.verified.unwrap().seqno, 61);

    let entries: Vec<Vec<u8>> =
        positioned(&LedgerCopy::from_fixture(RECOVERED), OPEN).into_iter().map(|entry| entry.bytes).collect();
    // Try every prefix of the open chunk, starting with no entries.
    for count in 0..entries.len() {
        copy.files.insert(OPEN.into(), chunk(&entries[..count], false));
        let report = copy.verify(Options::default()).unwrap();
        assert_eq!(report.last.unwrap().seqno, 61 + count as u64);
        assert!(report.verified.unwrap().seqno >= 61);
        assert_eq!(report.verified.unwrap().seqno + report.unverified_tail(), report.last.unwrap().seqno);
    }
}

#[test]
fn incomplete_tail_is_accepted_only_when_allowed() {
    let mut copy = LedgerCopy::from_fixture(RECOVERED);
    let bytes = copy.files.get_mut(OPEN).unwrap();
    bytes.truncate(bytes.len() - 100);
    let error = copy.verify(Options::default()).unwrap_err();
    assert_eq!((error.file.as_str(), error.seqno), (OPEN, Some(74)));
    let report = copy.verify(Options { incomplete_tail: true, ..Options::default() }).unwrap();
    assert_eq!((report.verified.unwrap().seqno, report.last.unwrap().seqno), (72, 73));
    assert!(report.incomplete_tail > 100);

    let committed = copy.files.get_mut("ledger_1-4.committed").unwrap();
    committed.truncate(committed.len() - 100);
    assert!(copy.verify(Options { incomplete_tail: true, ..Options::default() }).is_err());
}

#[test]
fn ledger_without_transactions_is_rejected() {
    let options = Options { incomplete_tail: true, ..Options::default() };
    // The second input parses as the start of a long, incomplete transaction.
    for rubbish in [vec![0; 8], [vec![0; 8], vec![1, 0], vec![b'x'; 1014]].concat()] {
        let mut copy = LedgerCopy::from_fixture(RECOVERED);
        copy.files = [("ledger_1".to_owned(), rubbish)].into();
        let error = copy.verify(options).unwrap_err();
        assert_eq!(error.file, "ledger_1");
        assert!(error.to_string().contains("no complete transaction"), "{error}");
    }
}

#[test]
fn removed_added_or_reordered_transactions_are_rejected() {
    let name = "ledger_15-46.committed";
    let original = LedgerCopy::from_fixture(PLAIN);
    let entries: Vec<Vec<u8>> = positioned(&original, name).into_iter().map(|entry| entry.bytes).collect();
    let fails = |change: &dyn Fn(&mut Vec<Vec<u8>>), file: &str, expected: &str| {
        let mut entries = entries.clone();
        change(&mut entries);
        let mut copy = original.clone();
        copy.files.remove(name);
        copy.files.insert(file.into(), chunk(&entries, true));
        let error = copy.verify(Options::default()).unwrap_err().to_string();
        assert!(error.contains(file) && error.contains(expected), "{error}");
    };
    let at = entries.iter().take(3).map(Vec::len).sum::<usize>() + 8;
    let fault = format!("seqno 18, offset {at}: entry seqno is 19, expected 18");
    fails(&|e| drop(e.remove(3)), "ledger_15-45.committed", &fault);
    fails(&|e| drop(e.remove(3)), name, "number of positions is 31, expected 32");
    fails(&|e| e.swap(2, 3), name, "entry seqno is 18, expected 17");
    fails(&|e| e.insert(3, e[2].clone()), "ledger_15-47.committed", "entry seqno is 17, expected 18");
    fails(&|e| e.truncate(31), "ledger_15-45.committed", "seqno 45: last entry in a committed chunk is a regular");
}

#[test]
fn missing_or_misnamed_files_are_rejected() {
    let fails = |change: &dyn Fn(&mut LedgerCopy), expected: &str| {
        let mut copy = LedgerCopy::from_fixture(RECOVERED);
        change(&mut copy);
        let error = copy.verify(Options::default()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    };
    let rename = |copy: &mut LedgerCopy, from: &str, to: &str| {
        let bytes = copy.files.remove(from).unwrap();
        copy.files.insert(to.into(), bytes);
    };
    fails(&|c| drop(c.files.remove("ledger_5-15.committed")), "ledger_5… after ledger_1-4.committed");
    fails(&|c| drop(c.files.remove("ledger_1-4.committed")), "first chunk is ledger_5-15.committed");
    fails(&|c| c.files.clear(), "first chunk is nothing");
    fails(&|c| rename(c, OPEN, "ledger_62.commited"), "chunk file name");
    fails(&|c| rename(c, OPEN, "ledger_62-74"), "position table offset is 0");
    fails(&|c| rename(c, "ledger_29-46.committed", "ledger_29-45.committed"), "chunk is ledger_47-48.committed");
    fails(&|c| drop(c.files.insert(OPEN.into(), vec![0; 7])), "the file ends 7 bytes into the entry at offset 0");
}

proptest! {
    #[test]
    fn mutated_entry_never_panics(
        pick in any::<usize>(),
        flips in prop::collection::vec((any::<usize>(), any::<u8>()), 1..4),
        cut in any::<usize>(),
    ) {
        thread_local!(static ENTRIES: Vec<Vec<u8>> = [entries(RECOVERED), entries(PLAIN)].concat());
        let mut bytes = ENTRIES.with(|entries| entries[pick % entries.len()].clone());
        for (at, with) in flips {
            // Mutate only the first kilobyte, which holds the entry's structure. The rest is mostly one large value.
            let at = at % bytes.len().min(1024);
            bytes[at] ^= with;
        }
        if cut % 3 == 0 {
            bytes.truncate(cut / 3 % bytes.len());
        }
        if let Ok(entry) = decode(&bytes) {
            let _ = entry.leaf();
        }
        let _ = ChunkReader::open(ChunkName::open(1), Cursor::new(&bytes)).map(|mut reader| reader.next_entry());
    }

    #[test]
    fn reading_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let _ = decode(&bytes);
        let _ = NodeSignature::from_json(&bytes);
        let _ = verify_cose_receipt(&bytes, &certificate(PLAIN));
        let mut reader = ChunkReader::open(ChunkName::open(1), Cursor::new(&bytes));
        while let Ok(Ok(Some(_))) = reader.as_mut().map(ChunkReader::next_entry) {}
    }
}
