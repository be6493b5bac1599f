//! Modifies every byte of a ledger and checks that each change is detected at the right position. The few bytes that no
//! signature covers are listed as exceptions.
//!
//! By default, only a sample of the offsets is tested. Set `EVERY_BYTE=1` to test them all.

use std::{collections::BTreeSet, io::Cursor, path::Path};

use crypto::Curve;
use ledger::{
    LedgerError,
    chunk::{ChunkName, ChunkReader},
    entry::{Entry, HEADER_LEN, decode},
    secrets::LedgerSecrets,
    snapshot::Snapshot,
    tables,
    verify::{Options, Validator, Voucher, verify_directories},
};
use test_support::ccf::{CcfLedger, CcfVersion};

use crate::common::{
    EOL, EXPIRED, FLIPFLOP, LedgerCopy, PLAIN, RECOVERED, decoded, entries, ledger, secrets, service, stride,
};

/// The number of transactions at the start of [`EOL`] that these tests modify. They include two recoveries.
const EOL_PREFIX: u64 = 93;

/// Feeds a modified transaction and the transactions after it to `validator`. Returns the reported seqno and error, or
/// `None` if the change goes undetected.
fn detect_change(
    mut validator: Validator<'_>,
    changed: &[u8],
    behind: &[Vec<u8>],
    seqno: u64,
) -> Option<(u64, LedgerError)> {
    let entries = [changed].into_iter().chain(behind.iter().map(Vec::as_slice));
    for (at, bytes) in (seqno..).zip(entries) {
        match decode(bytes).and_then(|entry| validator.add(&entry)) {
            Ok(()) => {}
            Err(LedgerError::Changed { seqno, expected, got }) => {
                return Some((seqno, LedgerError::Changed { seqno, expected, got }));
            }
            Err(error) => return Some((at, error)),
        }
    }
    // `finish` checks the parts of the last signature transaction that no signature covers.
    let report = match validator.finish() {
        Ok(report) => report,
        Err(error) => return Some((seqno + behind.len() as u64, error)),
    };
    // If the modification makes the last signature transaction unrecognisable as a signature, the report shows it as an
    // unverified transaction at the end of the ledger. That counts as detected.
    let tail = report.unverified_tail();
    (tail > 0).then_some((seqno, LedgerError::Truncated { field: "the last signature" }))
}

/// Flips a bit in each sampled byte of every transaction. Returns the offsets in the last transaction at which the
/// change went undetected.
fn flip_all(name: &str, entries: &[Vec<u8>], secrets: Option<&LedgerSecrets>, step: usize) -> BTreeSet<usize> {
    let mut validator = Validator::new(Options { secrets, ..Options::default() });
    let mut unfound = BTreeSet::new();
    let mut phase = 0;
    for (seqno, bytes) in (1..).zip(entries) {
        let is_last = seqno as usize == entries.len();
        let mut offset = if is_last { 0 } else { phase % step };
        while offset < bytes.len() {
            let mut changed = bytes.clone();
            changed[offset] ^= 1 << (offset % 8);
            let what = format!("{name} seqno {seqno} offset {offset} of {}", bytes.len());
            match detect_change(validator.clone(), &changed, &entries[seqno as usize..], seqno) {
                // Two changes are detected one transaction late. An increased view is detected when the view drops
                // again. An unrecognisable final signature is detected by the recovery that follows it (or, when
                // reading files, at the end of its chunk).
                Some((at, error)) => {
                    let text = error.to_string();
                    let late = ["entry view", tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT];
                    let next = at == seqno + 1 && late.iter().any(|late| text.starts_with(late));
                    assert!(at == seqno || next, "{what}: {error} at {at}");
                }
                None => {
                    assert!(is_last, "{what}: not found");
                    unfound.insert(offset);
                }
            }
            // Test the start of the last entry exhaustively, since all undetectable bytes are there (see `uncovered_offsets`).
            offset += if !is_last {
                step
            } else if offset < 128 {
                1
            } else {
                stride(11)
            };
        }
        phase += bytes.len() + 1;
        validator.add(&decode(bytes).unwrap()).unwrap();
    }
    unfound
}

/// Returns the offsets in the final signature transaction that no signature covers: the end-of-chunk flag, and the GCM
/// tag and commit evidence digest, which can only be verified with the ledger secret.
fn uncovered_offsets(entry: &Entry<'_>, with_secrets: bool) -> BTreeSet<usize> {
    assert!(entry.public.map(tables::TREE).is_some());
    let flags = [1].into_iter().filter(|_| entry.header.flags == 0 || entry.header.flags == 1);
    if with_secrets {
        return flags.collect();
    }
    let tag = HEADER_LEN..HEADER_LEN + 16;
    if entry.commit_evidence_digest.is_none() {
        return flags.chain(tag).collect();
    }
    // The commit evidence digest follows the header, tag, IV, public domain length, entry type, seqno and claims
    // digest.
    let evidence = HEADER_LEN + 16 + 12 + 8 + 1 + 8 + 32;
    flags.chain(tag).chain(evidence..evidence + 32).collect()
}

#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers"]
fn modified_bytes_are_detected_in_ccf_ledgers() {
    for name in [EXPIRED, FLIPFLOP] {
        let bytes = entries(name);
        let entries = decoded(&bytes);
        let secrets = secrets(name, &entries);
        for (secrets, step) in [(None, stride(499)), (Some(&secrets), stride(1499))] {
            let unfound = flip_all(name, &bytes, secrets, step);
            let allowed = uncovered_offsets(entries.last().unwrap(), secrets.is_some());
            assert!(unfound.is_subset(&allowed), "{name}: {:?}", unfound.difference(&allowed));
        }
    }
}

/// The sample is verified without its ledger secrets.
#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers"]
fn modified_bytes_are_detected_in_ccf_1_ledger() {
    let mut bytes = entries(EOL);
    bytes.truncate(EOL_PREFIX as usize);
    let unfound = flip_all(EOL, &bytes, None, stride(997));
    let allowed = uncovered_offsets(&decode(bytes.last().unwrap()).unwrap(), false);
    assert!(unfound.is_subset(&allowed), "{:?}", unfound.difference(&allowed));
}

#[test]
fn modified_bytes_are_detected_in_each_ccf_format() {
    for release in [CcfVersion::One, CcfVersion::Two, CcfVersion::Three, CcfVersion::Six, CcfVersion::Seven] {
        let mut ledger = CcfLedger::create(release, Curve::P384);
        ledger.open();
        ledger.write("private", "a");
        ledger.write("public:app", "b");
        ledger.sign();
        ledger.recover(release, Curve::P384, false);
        ledger.open();
        for (secrets, step) in [(None, stride(293)), (Some(&ledger.secrets()), stride(997))] {
            let unfound = flip_all(&format!("{release:?}"), &ledger.entries, secrets, step);
            let entry = decode(ledger.entries.last().unwrap()).unwrap();
            let allowed = uncovered_offsets(&entry, secrets.is_some());
            assert!(unfound.is_subset(&allowed), "{release:?}: {:?}", unfound.difference(&allowed));
        }
    }
}

#[test]
fn modified_bytes_are_detected_in_cgs_ledger() {
    let directory = tempfile::tempdir().unwrap();
    let service = crate::own::build(directory.path());
    for (secrets, step) in [(None, stride(293)), (Some(&service.secrets), stride(499))] {
        let unfound = flip_all("our own", &service.entries, secrets, step);
        let last = service.entries.last().unwrap();
        assert_eq!(unfound, uncovered_offsets(&decode(last).unwrap(), secrets.is_some()));
    }
}

/// Returns the offsets of a chunk file's structural bytes: the file header, the entry headers and the position table.
fn structural_offsets(name: &str, bytes: &[u8]) -> Vec<usize> {
    let name: ChunkName = name.parse().unwrap();
    let mut reader = ChunkReader::open(name, Cursor::new(bytes)).unwrap();
    let mut offsets: Vec<usize> = (0..8).collect();
    while let Some(entry) = reader.next_entry().unwrap() {
        offsets.extend((0..HEADER_LEN).map(|at| at + entry.offset as usize));
    }
    offsets.extend(reader.offset() as usize..bytes.len());
    offsets
}

/// Checks that changes to file headers, position tables and entry headers are detected.
fn flip_structure(original: &LedgerCopy, step: usize) {
    let last_file = original.files.keys().max_by_key(|name| name.parse::<ChunkName>().unwrap().start).unwrap();
    for (file, bytes) in &original.files {
        let offsets = structural_offsets(file, bytes);
        for (index, offset) in offsets.iter().enumerate().filter(|(index, _)| index % step == 0 || *index < 8) {
            let mut copy = original.clone();
            copy.files.get_mut(file).unwrap()[*offset] ^= 1 << (index / step % 8);
            let what = format!("{file} offset {offset}");
            match copy.verify(Options::default()) {
                Err(error) => assert_eq!(error.file, *file, "{what}: {error}"),
                // Only the last transaction's flags may change undetected (see `uncovered_offsets`).
                Ok(_) => {
                    let last = bytes.len() - 4 * table_len(bytes) - last_entry(file, bytes);
                    assert_eq!((file, *offset), (last_file, last + 1), "{what}: not found");
                }
            }
        }
    }
}

fn table_len(bytes: &[u8]) -> usize {
    let table = u64::from_le_bytes(bytes[..8].try_into().unwrap()) as usize;
    if table == 0 { 0 } else { (bytes.len() - table) / 4 }
}

fn last_entry(file: &str, bytes: &[u8]) -> usize {
    let mut reader = ChunkReader::open(file.parse().unwrap(), Cursor::new(bytes)).unwrap();
    std::iter::from_fn(|| reader.next_entry().unwrap()).last().unwrap().bytes.len()
}

#[test]
fn modified_chunk_structure_is_detected() {
    flip_structure(&LedgerCopy::from_fixture(RECOVERED), stride(127));
    flip_structure(&LedgerCopy::from_fixture(PLAIN), stride(89));
    let directory = tempfile::tempdir().unwrap();
    crate::own::build(directory.path());
    flip_structure(&LedgerCopy::read(directory.path()), stride(199));
}

/// Truncates each ledger file at every length, and checks that the file is rejected or, if it is an open chunk,
/// reported as incomplete.
fn truncate(original: &LedgerCopy, step: usize) {
    let last = original.verify(Options::default()).unwrap().last;
    for (file, bytes) in &original.files {
        let name: ChunkName = file.parse().unwrap();
        for length in 0..bytes.len() {
            let what = format!("{file} with {length} of {} bytes", bytes.len());
            // If opening the truncated chunk already fails, most lengths can skip the slower verification of the whole
            // ledger.
            let by_itself = ChunkReader::open(name, Cursor::new(&bytes[..length])).is_err();
            assert!(by_itself || name.end.is_none(), "{what}: not found");
            if (by_itself && length % (50 * step) != 0) || length % step != 0 {
                continue;
            }
            let mut copy = original.clone();
            copy.files.get_mut(file).unwrap().truncate(length);
            match copy.verify(Options::default()) {
                Err(error) => assert_eq!(error.file, *file, "{what}: {error}"),
                Ok(report) => {
                    assert!(name.end.is_none(), "{what}: not found");
                    assert_eq!(report.incomplete_tail, 0);
                    assert!(report.last < last, "{what}");
                }
            }
        }
    }
}

#[test]
fn truncated_files_are_detected() {
    truncate(&LedgerCopy::from_fixture(RECOVERED), stride(3001));
    truncate(&LedgerCopy::from_fixture(PLAIN), stride(4001));
    let directory = tempfile::tempdir().unwrap();
    crate::own::build(directory.path());
    truncate(&LedgerCopy::read(directory.path()), stride(1801));
}

#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers"]
fn modified_or_truncated_ccf_chunks_are_detected() {
    for (name, flip_step, truncate_step) in [(EXPIRED, 127, 3001), (FLIPFLOP, 89, 4001), (EOL, 613, 40009)] {
        let mut copy = LedgerCopy::from_fixture(name);
        copy.files.retain(|file, _| file.parse::<ChunkName>().unwrap().start <= EOL_PREFIX);
        flip_structure(&copy, stride(flip_step));
        truncate(&copy, stride(truncate_step));
    }
}

#[test]
fn duplicated_or_renamed_files_are_rejected() {
    let original = LedgerCopy::from_fixture(RECOVERED);
    for file in original.files.keys() {
        let name: ChunkName = file.parse().unwrap();
        let fails = |other: String, keep: bool| {
            let mut copy = original.clone();
            let bytes = if keep { copy.files[file].clone() } else { copy.files.remove(file).unwrap() };
            copy.files.insert(other.clone(), bytes);
            assert!(copy.verify(Options::default()).is_err(), "{file} {} {other}", if keep { "and" } else { "as" });
        };
        let end = name.end.unwrap_or(74);
        fails(format!("ledger_{}-{end}", name.start), true);
        fails(format!("ledger_{}-{end}.committed", name.start + 1), false);
        fails(format!("ledger_{}-{end}.committed", name.start + 1), true);
        fails(format!("ledger_{}-{}.committed", name.start, end + 1), false);
        if name.end.is_some() {
            fails(format!("ledger_{}", name.start), true);
            fails(format!("ledger_{}-{end}.committed.bak", name.start), true);
            // With these suffixes the chunk file is skipped, so verification fails because its transactions are
            // missing.
            fails(format!("ledger_{}-{end}.committed.ignored", name.start), false);
            fails(format!("ledger_{}-{end}.committed.recovery", name.start), false);
        }
        // Replace the file's contents with each other file's contents.
        for (other, bytes) in original.files.iter().filter(|(other, _)| *other != file) {
            let mut copy = original.clone();
            copy.files.insert(file.clone(), bytes.clone());
            assert!(copy.verify(Options::default()).is_err(), "{other} as {file}");
        }
    }
}

const SNAPSHOT: &str = "snapshot_61_62.committed";

/// Writes a snapshot to a temporary directory and verifies it against `ledger`.
fn verify_with_snapshot(ledger: &Path, snapshot: &[u8], name: &str) -> Result<Voucher, (String, String)> {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join(name), snapshot).unwrap();
    let report = verify_directories(ledger, &[directory.path()], Options::default(), &mut |_| {});
    report.map(|report| report.snapshots[0].voucher).map_err(|error| (error.file.clone(), error.to_string()))
}

#[test]
fn snapshot_verifies_with_and_without_later_transactions() {
    check_snapshot_against_ledger(RECOVERED);
}

#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers"]
fn ccf_snapshot_verifies_with_and_without_later_transactions() {
    check_snapshot_against_ledger(EXPIRED);
}

fn check_snapshot_against_ledger(fixture: &str) {
    let bytes = std::fs::read(service(fixture).join("snapshots").join(SNAPSHOT)).unwrap();
    assert_eq!(verify_with_snapshot(&ledger(fixture), &bytes, SNAPSHOT), Ok(Voucher::Ledger));
    let shorter = tempfile::tempdir().unwrap();
    for (file, bytes) in LedgerCopy::from_fixture(fixture).files.iter().filter(|(file, _)| *file != "ledger_62") {
        std::fs::write(shorter.path().join(file), bytes).unwrap();
    }
    assert_eq!(verify_with_snapshot(shorter.path(), &bytes, SNAPSHOT), Ok(Voucher::Receipt));

    let (file, error) = verify_with_snapshot(&ledger(PLAIN), &bytes, SNAPSHOT).unwrap_err();
    assert!(file == SNAPSHOT && error.contains("was not issued by the service"), "another's: {error}");
    let entry =
        HEADER_LEN + u64::from_le_bytes([bytes[2], bytes[3], bytes[4], bytes[5], bytes[6], bytes[7], 0, 0]) as usize;
    let body = &bytes[..entry];
    assert_eq!(verify_with_snapshot(&ledger(fixture), body, "snapshot_61_62"), Ok(Voucher::Ledger));
    assert_eq!(verify_with_snapshot(shorter.path(), body, "snapshot_61_62"), Ok(Voucher::Nothing));
    for (bytes, name) in [
        (body, SNAPSHOT),
        (&bytes, "snapshot_61_62"),
        (&bytes, "snapshot_61_63.committed"),
        (&bytes, "snapshot_60_62.committed"),
        (body, "snapshot_61_63"),
    ] {
        assert!(verify_with_snapshot(&ledger(fixture), bytes, name).is_err(), "{name}");
    }
    // A wrong evidence seqno in the file name is detected through the receipt, even if the ledger lacks the evidence
    // transaction.
    assert!(verify_with_snapshot(shorter.path(), &bytes, "snapshot_61_63.committed").is_err());
}

#[test]
fn modified_snapshot_bytes_are_detected() {
    let bytes = std::fs::read(service(RECOVERED).join("snapshots").join(SNAPSHOT)).unwrap();
    let name = SNAPSHOT.parse().unwrap();
    let receipt = bytes.iter().position(|byte| *byte == b'{').unwrap();
    let body_end = bytes.windows(9).rposition(|part| part == b"{\"cert\":\"").unwrap();
    assert!(receipt <= body_end);
    let shorter = tempfile::tempdir().unwrap();
    for (file, bytes) in LedgerCopy::from_fixture(RECOVERED).files.iter().filter(|(file, _)| *file != "ledger_62") {
        std::fs::write(shorter.path().join(file), bytes).unwrap();
    }
    let front = (0..200).step_by(stride(3));
    for offset in front.chain((200..body_end).step_by(stride(1499))) {
        let mut changed = bytes.clone();
        changed[offset] ^= 1 << (offset % 8);
        assert!(Snapshot::read(name, changed.as_slice()).is_err(), "offset {offset} of the body");
    }
    for length in (0..bytes.len()).step_by(stride(5981)).chain([body_end, body_end + 1, bytes.len() - 1]) {
        assert!(Snapshot::read(name, &bytes[..length]).is_err(), "cut off at {length}");
    }
    for (index, offset) in (body_end..bytes.len()).enumerate().step_by(stride(83)) {
        let mut changed = bytes.clone();
        changed[offset] ^= 1 << (index % 8);
        for ledger in [&ledger(RECOVERED), &shorter.path().to_owned()] {
            let found = verify_with_snapshot(ledger, &changed, SNAPSHOT);
            assert!(
                found.as_ref().is_err_and(|(file, _)| file == SNAPSHOT),
                "offset {offset} of the receipt: {found:?}"
            );
        }
    }
}

/// An unfinished recovery leaves its chunks with a `.recovery` suffix.
#[test]
fn recovery_chunks_are_read_only_when_selected() {
    let mut copy = LedgerCopy::from_fixture(RECOVERED);
    for (from, to) in [
        ("ledger_29-46.committed", "ledger_29-46.committed.recovery"),
        ("ledger_47-48.committed", "ledger_47-48.committed.recovery"),
        ("ledger_49-61.committed", "ledger_49-61.committed.recovery"),
        ("ledger_62", "ledger_62.recovery"),
    ] {
        let bytes = copy.files.remove(from).unwrap();
        copy.files.insert(to.into(), bytes);
    }
    let verified = |recovery| {
        let selection = ledger::chunk::Selection { recovery, ..Default::default() };
        copy.verify(Options { selection, ..Options::default() }).unwrap().verified.unwrap().seqno
    };
    assert_eq!((verified(false), verified(true)), (28, 74));
}
