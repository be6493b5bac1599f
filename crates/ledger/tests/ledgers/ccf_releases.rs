//! Tests ledgers in the format of every CCF version, including versions with no real sample. Each ledger must verify at
//! every one of its signatures.

use std::path::{Path, PathBuf};

use crypto::{Certificate, Curve};
use kv::TxId;
use ledger::{
    chunk::Selection,
    entry::decode,
    files,
    merkle::Tree,
    receipt::{Components, cose_receipt, verify_cose_receipt},
    signature::cose_bytes,
    tables,
    verify::{Options, Report, Validator, Voucher, verify_directories},
};
use test_support::ccf::{CcfLedger, CcfVersion, MlDsaIdentity};

use crate::common::{EOL, EXPIRED, FLIPFLOP, LedgerCopy, PLAIN, RECOVERED, ledger, service, stride};

/// Verifies a ledger and each of its prefixes that ends with a signature, since every such prefix was once the complete
/// ledger.
fn verify_at_each_signature(entries: &[Vec<u8>]) -> Report {
    let mut validator = Validator::new(Options::default());
    let mut seen = 0;
    for bytes in entries {
        let entry = decode(bytes).unwrap();
        validator.add(&entry).unwrap_or_else(|why| panic!("{}: {why}", entry.tx_id));
        let report = validator.finish().unwrap_or_else(|why| panic!("{}: {why}", entry.tx_id));
        if report.signatures > seen {
            assert_eq!(report.verified, Some(entry.tx_id));
            seen = report.signatures;
        }
    }
    validator.finish().unwrap()
}

fn entries_in(directory: &Path) -> Vec<Vec<u8>> {
    let mut entries = Vec::new();
    for chunk in files::chunks(directory, Selection::default()).unwrap() {
        let mut reader = files::open(directory, chunk).unwrap();
        entries.extend(std::iter::from_fn(|| reader.next_entry().unwrap()).map(|entry| entry.bytes));
    }
    entries
}

#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers"]
fn samples_verify_at_each_signature() {
    for (name, signatures) in [(EOL, 85), (EXPIRED, 26), (FLIPFLOP, 23)] {
        assert_eq!(verify_at_each_signature(&entries_in(&ledger(name))).signatures, signatures, "{name}");
    }
}

#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers/eol_service"]
fn ccf_1_ledger_with_four_recoveries_verifies() {
    let sample = service(EOL);
    let pem = std::fs::read_to_string(sample.join("service_cert.pem")).unwrap();
    let service = crypto::Certificate::from_pem(&pem).unwrap();
    let options = Options { service: Some(&service), ..Options::default() };
    let report =
        verify_directories(&sample.join("ledger"), &[&sample.join("snapshots")], options, &mut |_| {}).unwrap();
    assert_eq!((report.verified, report.unverified_tail(), report.signatures), (Some(TxId::new(10, 500)), 0, 85));
    assert_eq!((report.nodes_alone, report.snapshots[0].voucher), (None, Voucher::Ledger));
}

/// Asserts that the ledger verifies against its current service certificate, and that the identity chain has `links`
/// endorsements.
fn assert_verifies(ledger: &CcfLedger, links: u64) -> Report {
    let report = verify_at_each_signature(&ledger.entries);
    assert_eq!(report.endorsements, links);
    assert_eq!(report.services.last().unwrap().certificate, ledger.certificate);
    let mut validator = Validator::new(Options { service: Some(&ledger.certificate), ..Options::default() });
    ledger.entries.iter().for_each(|bytes| validator.add(&decode(bytes).unwrap()).unwrap());
    validator.finish().unwrap();
    report
}

#[test]
fn ledger_verifies_across_all_ccf_versions_and_curves() {
    for curves in [[Curve::P384, Curve::P256], [Curve::P256, Curve::P521], [Curve::P521, Curve::P384]] {
        let mut ledger = CcfLedger::create(CcfVersion::One, curves[0]);
        ledger.write("public:app", "a");
        ledger.write("private", "b");
        ledger.sign();
        ledger.open();
        ledger.write("private", "c");
        ledger.sign();
        assert!(
            verify_at_each_signature(&ledger.entries).nodes_alone.is_some(),
            "nothing ties nodes of release 1 to a service"
        );
        for (index, release) in
            [CcfVersion::One, CcfVersion::Two, CcfVersion::Three, CcfVersion::Six, CcfVersion::Seven, CcfVersion::Eight]
                .iter()
                .enumerate()
        {
            ledger.recover(*release, curves[index % 2], false);
            ledger.write("private", "d");
            ledger.open();
            ledger.write("public:app", "e");
            ledger.sign();
        }
        let report = assert_verifies(&ledger, 3);
        assert!(report.cose_signatures < report.signatures && report.cose_signatures > 5);
    }
}

#[test]
fn ledger_signed_only_by_service_verifies() {
    let mut ledger = CcfLedger::create(CcfVersion::Seven, Curve::P384);
    ledger.open();
    (0..20).for_each(|round| ledger.write("private", &round.to_string()));
    ledger.sign();
    let report = assert_verifies(&ledger, 1);
    assert_eq!((report.signatures, report.cose_signatures, report.nodes_alone), (3, 3, None));

    let mut stranger = CcfLedger::create(CcfVersion::Seven, Curve::P384);
    stranger.open();
    let options = Options { service: Some(&ledger.certificate), ..Options::default() };
    let mut validator = Validator::new(options);
    stranger.entries.iter().for_each(|bytes| validator.add(&decode(bytes).unwrap()).unwrap());
    assert!(validator.finish().is_err());
}

/// Also covers recovery under a CCF version without ML-DSA support, which drops the service's ML-DSA key.
#[test]
fn ml_dsa_signatures_verify_across_recoveries() {
    let mut ledger = CcfLedger::create(CcfVersion::Eight, Curve::P384);
    ledger.open();
    for release in [CcfVersion::Eight, CcfVersion::Seven, CcfVersion::Eight, CcfVersion::Eight] {
        ledger.recover(release, Curve::P384, false);
        ledger.write("private", "a");
        ledger.open();
        ledger.sign();
    }
    ledger.open();
    assert_verifies(&ledger, 6);
}

#[test]
fn ml_dsa_receipts_verify() {
    let ledger = CcfLedger::create(CcfVersion::Eight, Curve::P384);
    let entries: Vec<_> = ledger.entries.iter().map(|bytes| decode(bytes).unwrap()).collect();
    let first = &entries[0];
    let signed = &entries[1];
    let mut tree = Tree::new();
    tree.append(first.leaf());
    let components = Components {
        write_set_digest: first.write_set_digest(),
        commit_evidence: ledger.secrets().for_seqno(1).unwrap().commit_evidence(first.tx_id),
        claims_digest: first.claims_digest,
    };
    let signature = signed.public.get(tables::COSE_SIGNATURES, &1_u64.to_le_bytes()).flatten().unwrap();
    let receipt = cose_receipt(&cose_bytes(signature).unwrap(), &components, &tree.proof(1, 2).unwrap()).unwrap();
    let second = Certificate::from_pem(&ledger.second.as_ref().unwrap().pem).unwrap();
    let verified = verify_cose_receipt(&receipt, &second).unwrap();
    assert_eq!((verified.tx_id, verified.root), (first.tx_id, tree.root()));
    let other = Certificate::from_pem(&MlDsaIdentity::generate().pem).unwrap();
    for wrong in [&other, &ledger.certificate] {
        assert!(verify_cose_receipt(&receipt, wrong).unwrap_err().to_string().contains("kid of the COSE receipt"));
    }
}

#[test]
fn wrong_or_missing_ml_dsa_signatures_are_rejected() {
    let why = |ledger: &CcfLedger| {
        let mut validator = Validator::new(Options::default());
        let added = ledger.entries.iter().try_for_each(|bytes| validator.add(&decode(bytes).unwrap()));
        added.and_then(|()| validator.finish().map(drop)).unwrap_err().to_string()
    };
    let mut ledger = CcfLedger::create(CcfVersion::Eight, Curve::P384);
    let own = ledger.second.replace(MlDsaIdentity::generate());
    ledger.sign();
    assert!(why(&ledger).contains("kid of the COSE signature"), "{}", why(&ledger));
    ledger.entries.pop();

    // Modify the last signature, which no later signature covers.
    let mut ledger = CcfLedger::create(CcfVersion::Eight, Curve::P384);
    let last = ledger.entries.pop().unwrap();
    let entry = decode(&last).unwrap();
    let signature = entry.public.get(tables::COSE_SIGNATURES, &1_u64.to_le_bytes()).flatten().unwrap();
    let start = last.windows(signature.len()).position(|window| *window == signature[..]).unwrap();
    for at in (start + 1..start + signature.len() - 1).step_by(211) {
        let mut changed = last.clone();
        changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
        ledger.entries.push(changed);
        why(&ledger);
        ledger.entries.pop();
    }
    ledger.entries.push(last.clone());

    let second = ledger.second.take();
    ledger.sign();
    assert!(why(&ledger).contains("the signature by the service's ML-DSA key is missing"), "{}", why(&ledger));
    let mut older = CcfLedger::create(CcfVersion::Seven, Curve::P384);
    older.second = second.or(own);
    older.sign();
    assert!(why(&older).contains("but the service has no ML-DSA key"), "{}", why(&older));
}

/// A recovery can be abandoned before the service opens, and an open service can be reopened.
#[test]
fn identity_chain_allows_unopened_and_reopened_services() {
    for forgets in [false, true] {
        let mut ledger = CcfLedger::create(CcfVersion::Six, Curve::P384);
        ledger.open();
        ledger.recover(CcfVersion::Six, Curve::P384, false);
        ledger.recover(CcfVersion::Six, Curve::P384, forgets);
        ledger.open();
        assert_verifies(&ledger, 2);
        ledger.open();
        ledger.open();
        ledger.recover(CcfVersion::Seven, Curve::P384, false);
        ledger.open();
        assert_verifies(&ledger, 5);
    }
    let mut never = CcfLedger::create(CcfVersion::Six, Curve::P384);
    never.recover(CcfVersion::Six, Curve::P384, false);
    assert_verifies(&never, 0);
    never.open();
    assert_verifies(&never, 1);
}

fn directory(files: &[(&str, &[u8])]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    files.iter().for_each(|(name, bytes)| std::fs::write(directory.path().join(name), bytes).unwrap());
    directory
}

/// A node that joined from a snapshot has a ledger that starts after that snapshot.
#[test]
fn ledger_can_start_after_snapshot() {
    check_start_after_snapshot(RECOVERED);
}

#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers"]
fn ccf_ledger_can_start_after_snapshot() {
    check_start_after_snapshot(EXPIRED);
}

fn check_start_after_snapshot(name: &str) {
    let files = LedgerCopy::from_fixture(name).files;
    let later = directory(&[("ledger_62", &files["ledger_62"])]);
    let snapshots: PathBuf = service(name).join("snapshots");
    let certificate = crate::common::certificate(name);
    let options = Options { service: Some(&certificate), ..Options::default() };
    let report = verify_directories(later.path(), &[&snapshots], options, &mut |_| {}).unwrap();
    assert_eq!((report.first, report.verified), (Some(TxId::new(4, 62)), Some(TxId::new(4, 74))));
    assert_eq!(report.snapshots[0].voucher, Voucher::Ledger);

    let error = verify_directories(later.path(), &[], options, &mut |_| {}).unwrap_err().to_string();
    assert!(error.contains("first chunk is ledger_62") && error.contains("snapshot_61_"), "{error}");
    let other = crate::common::certificate(PLAIN);
    let of_other = Options { service: Some(&other), ..Options::default() };
    assert!(verify_directories(later.path(), &[&snapshots], of_other, &mut |_| {}).is_err());
    // Leave out the last transaction, which the `every_byte` tests cover.
    let mut reader = files::open(&ledger(name), "ledger_62".parse().unwrap()).unwrap();
    let end = std::iter::from_fn(|| reader.next_entry().unwrap()).last().unwrap().offset as usize;
    for offset in (0..end).step_by(stride(997)) {
        let mut changed = files["ledger_62"].clone();
        changed[offset] ^= 1 << (offset % 8);
        let changed = directory(&[("ledger_62", &changed)]);
        assert!(verify_directories(changed.path(), &[&snapshots], options, &mut |_| {}).is_err(), "{offset}");
    }
}

/// CCF adds the end seqno to a chunk's name only when the chunk is committed, so a node that stops early can leave
/// several chunks with no end seqno.
#[test]
fn consecutive_uncommitted_chunks_verify() {
    let mut copy = LedgerCopy::from_fixture(RECOVERED);
    for (committed, start) in [("ledger_47-48.committed", "ledger_47"), ("ledger_49-61.committed", "ledger_49")] {
        let bytes = copy.files.remove(committed).unwrap();
        copy.files.insert(start.into(), bytes);
    }
    let last = |copy: &LedgerCopy| copy.verify(Options::default()).map(|report| report.verified);
    assert_eq!(last(&copy).unwrap(), Some(TxId::new(4, 74)));
    // Also accept a final chunk that has just been created and has no entries yet.
    for begun in [&[0; 8][..], &[]] {
        let mut copy = copy.clone();
        copy.files.insert("ledger_75".into(), begun.to_vec());
        assert_eq!(last(&copy).unwrap(), Some(TxId::new(4, 74)));
        copy.files.remove("ledger_62");
        let error = last(&copy).unwrap_err().to_string();
        assert!(error.contains("first transaction in the chunk is 75, expected 62"), "{error}");
    }
    copy.files.remove("ledger_49");
    assert_eq!(last(&copy).unwrap_err().file, "ledger_62");
}
