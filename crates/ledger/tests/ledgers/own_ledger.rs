//! Verifies ledgers written by this crate under the same rules as CCF's ledgers.

use crypto::{
    AesKey, Curve, SigningKey,
    issue::{node_certificate, self_signed, service_certificate},
};
use kv::{TxId, UNIT_KEY, WriteSet};
use ledger::{
    LedgerError,
    entry::{EntryInput, decode, encode},
    merkle::Tree,
    receipt::{
        Components, Receipt, attach_to_cose, attached_to_cose, cose_components, cose_receipt, verify,
        verify_cose_receipt,
    },
    secrets::LedgerSecrets,
    signature::{NodeSignature, cose_bytes},
    tables,
    verify::{Options, verify_and_read, verify_directory},
};

use crate::own::{TestService, VALIDITY, build, single, write};

#[test]
fn written_ledger_verifies() {
    let directory = tempfile::tempdir().unwrap();
    let service = build(directory.path());
    let options =
        Options { service: Some(&service.certificate), secrets: Some(&service.secrets), ..Options::default() };
    let report = verify_directory(directory.path(), options).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!((report.chunks, report.signatures, report.cose_signatures, report.private), (3, 41, 41, 80));
    assert_eq!((report.verified, report.last), (Some(TxId::new(5, 162)), Some(TxId::new(5, 162))));
}

#[test]
fn verify_and_read_yields_every_transaction() {
    let directory = tempfile::tempdir().unwrap();
    let service = build(directory.path());
    let mut leaves = Vec::new();
    let report = verify_and_read(directory.path(), Options::default(), &mut |seen| {
        leaves.extend(seen.iter().map(|seen| (seen.entry.tx_id.seqno, seen.leaf)));
    });
    assert_eq!(report.unwrap(), verify_directory(directory.path(), Options::default()).unwrap());
    let expected = (1..service.tree.size()).map(|seqno| (seqno, *service.tree.leaf(seqno).unwrap()));
    assert_eq!(leaves, expected.collect::<Vec<_>>());
}

#[test]
fn receipts_with_parts_of_another_transaction_are_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let service = build(directory.path());
    let signature = |seqno: u64| {
        let later = service.entries.iter().skip(seqno as usize).map(|bytes| decode(bytes).unwrap());
        let json = later.filter_map(|entry| entry.public.get(tables::SIGNATURES, &UNIT_KEY).flatten().cloned()).next();
        NodeSignature::from_json(&json.unwrap()).unwrap()
    };
    for seqno in 1..160 {
        let entry = decode(&service.entries[seqno as usize - 1]).unwrap();
        let components = Components {
            write_set_digest: entry.write_set_digest(),
            commit_evidence: service.secrets.for_seqno(seqno).unwrap().commit_evidence(entry.tx_id),
            claims_digest: entry.claims_digest,
        };
        let receipt =
            Receipt::of_transaction(seqno, &components, &service.tree, &signature(seqno), Vec::new()).unwrap();
        let verified = verify(&receipt, &service.certificate).unwrap();
        let claims = entry.claims_digest.filter(|digest| *digest != [0; 32]);
        assert_eq!((verified.tx_id, verified.claims_digest), (Some(entry.tx_id), claims));
        assert_eq!(receipt.components().unwrap(), Some(components.clone()));
        assert_eq!(components.read_entry(entry.bytes()).unwrap().public, entry.public);
        let another = components.read_entry(&service.entries[seqno as usize]).unwrap_err().to_string();
        assert!(another.starts_with("SHA-256 of the ledger entry is "), "{another}");
        let other = Receipt::of_transaction(seqno + 1, &components, &service.tree, &signature(seqno + 1), Vec::new());
        assert!(other.is_err());
    }
}

/// An entry must match the receipt in every input of the Merkle leaf, not just in its write set digest.
#[test]
fn entry_with_wrong_claims_or_evidence_is_rejected() {
    let service = build(tempfile::tempdir().unwrap().path());
    let entry = decode(&service.entries[9]).unwrap();
    let evidence = |tx_id| service.secrets.for_seqno(10).unwrap().commit_evidence(tx_id);
    let components = Components {
        write_set_digest: entry.write_set_digest(),
        commit_evidence: evidence(entry.tx_id),
        claims_digest: entry.claims_digest,
    };
    components.read_entry(entry.bytes()).unwrap();
    let other_claims = Components { claims_digest: Some([9; 32]), ..components.clone() };
    let other_evidence = Components { commit_evidence: evidence(TxId::new(2, 11)), ..components };
    for other in [other_claims, other_evidence] {
        let error = other.read_entry(entry.bytes()).unwrap_err().to_string();
        assert!(error.starts_with("leaf of the ledger entry is "), "{error}");
    }
}

/// Attachments do not affect a COSE receipt's proof, and a new attachment replaces an existing attachment with the same
/// name.
#[test]
fn cose_receipt_carries_attachments() {
    let service = build(tempfile::tempdir().unwrap().path());
    let seqno = 10;
    let entries = service.entries.iter().map(|bytes| decode(bytes).unwrap()).collect::<Vec<_>>();
    let mut later = entries.iter().skip(seqno as usize);
    let signed = later.find(|entry| entry.public.get(tables::COSE_SIGNATURES, &UNIT_KEY).is_some()).unwrap();
    let signature = cose_bytes(signed.public.get(tables::COSE_SIGNATURES, &UNIT_KEY).flatten().unwrap()).unwrap();
    let entry = &entries[seqno as usize - 1];
    let components = Components {
        write_set_digest: entry.write_set_digest(),
        commit_evidence: service.secrets.for_seqno(seqno).unwrap().commit_evidence(entry.tx_id),
        claims_digest: entry.claims_digest,
    };
    let proof = service.tree.proof(seqno, signed.tx_id.seqno).unwrap();
    let receipt = cose_receipt(&signature, &components, &proof).unwrap();
    assert_eq!(cose_components(&receipt).unwrap(), components);
    assert_eq!(attached_to_cose(&receipt, "x").unwrap(), Vec::<Vec<u8>>::new());
    let items = [entry.bytes().to_vec(), b"other".to_vec()];
    let once = attach_to_cose(&receipt, "x", &[b"old".to_vec()]).unwrap();
    let twice = attach_to_cose(&once, "x", &items).unwrap();
    assert_eq!(attached_to_cose(&twice, "x").unwrap(), items);
    let [before, after] = [&receipt, &twice].map(|encoded| verify_cose_receipt(encoded, &service.certificate).unwrap());
    assert_eq!((&before, before.tx_id), (&after, entry.tx_id));
    assert!(cose_components(&signature).unwrap_err().to_string().contains("a signature transaction has none"));
}

/// Uses a receipt signed under a previous service identity, which the current identity has endorsed.
#[test]
fn receipt_verifies_through_endorsements_to_current_service() {
    let service = TestService::new();
    let signature =
        NodeSignature::sign(TxId::new(2, 2), &service.tree.root(), &service.node, &service.node_pem).unwrap();
    let current = SigningKey::generate(Curve::P384).unwrap();
    let certificate = service_certificate(&current, "CCF Service", VALIDITY).unwrap();
    let names = [];
    let endorsement = node_certificate(service.key.public(), "CCF Service", &names, VALIDITY, &current, &certificate);
    let endorsement = endorsement.unwrap().to_pem();
    let receipt = |endorsements| Receipt::of_signature(&signature, endorsements).unwrap();
    verify(&receipt(Vec::new()), &service.certificate).unwrap();
    verify(&receipt(vec![endorsement.clone()]), &certificate).unwrap();
    assert!(verify(&receipt(Vec::new()), &certificate).is_err());
    // The receipt also verifies for a client that knows only the previous identity.
    verify(&receipt(vec![endorsement.clone()]), &service.certificate).unwrap();
    assert!(verify(&receipt(vec![endorsement.clone(), endorsement]), &certificate).is_err());
}

/// Asserts that a correctly signed ledger is rejected with the `expected` error after `act` has violated a rule.
fn assert_rejected(expected: &str, act: &dyn Fn(&mut TestService)) {
    let mut service = TestService::new();
    let genesis = service.genesis();
    service.commit(&genesis, 0);
    service.sign(0);
    service.validate().unwrap();
    act(&mut service);
    let error = service.validate().unwrap_err().to_string();
    assert!(error.contains(expected), "expected {expected}, got {error}");
}

#[test]
fn only_endorsed_and_trusted_nodes_can_sign() {
    assert_rejected("signing node", &|s| {
        s.node = SigningKey::generate(Curve::P384).unwrap();
        s.sign(0);
    });
    assert_rejected("status of the signing node is Pending", &|s| {
        s.commit(&write(tables::NODES_INFO, &s.node.public().id(), r#"{"status":"Pending"}"#), 0);
        s.sign(0);
    });
    assert_rejected("key in the signature certificate", &|s| {
        let other = SigningKey::generate(Curve::P384).unwrap();
        s.node_pem = self_signed(&other, "CCF Node", &[], VALIDITY).unwrap().to_pem();
        s.sign(0);
    });
    assert_rejected("node certificate", &|s| {
        let id = s.node.public().id();
        let legacy = serde_json::json!({"status": "Trusted", "cert": s.node_pem}).to_string();
        let mut writes = write(tables::NODES_INFO, &id, &legacy);
        writes.put(tables::NODES_ENDORSED_CERTIFICATES, id, s.node_pem.clone());
        s.commit(&writes, 0);
    });
    // A node that is removed before being trusted has no certificate, but CCF still removes its certificate record.
    let mut service = TestService::new();
    let genesis = service.genesis();
    service.commit(&genesis, 0);
    let mut writes = WriteSet::default();
    writes.remove(tables::NODES_ENDORSED_CERTIFICATES, "pending");
    service.commit(&writes, 0);
    service.sign(0);
    service.validate().unwrap();
}

#[test]
fn invalid_service_status_changes_are_rejected() {
    assert_rejected("kid of the COSE signature", &|s| {
        s.key = SigningKey::generate(Curve::P384).unwrap();
        s.sign(0);
    });
    assert_rejected("service status", &|s| {
        for status in ["WaitingForRecoveryShares", "Recovering"] {
            let info = s.info(status);
            s.commit(&single(tables::SERVICE_INFO, info), 0);
        }
    });
    assert_rejected("version of the previous ledger secret is 2, expected 1", &|s| {
        let table = tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET;
        s.commit(&single(table, r#"{"next_version":1}"#), 0);
        s.commit(&single(table, r#"{"previous_ledger_secret":{"encrypted_data":"","version":2}}"#), 0);
    });
    assert_rejected("entry view", &|s| {
        s.view = 1;
        s.commit(&write("public:app", "key", "value"), 0);
    });
    assert_rejected("cannot be decrypted", &|s| {
        s.secrets = LedgerSecrets::from_keys([(1, AesKey::from_bytes([9; 32]).unwrap())]).unwrap();
    });
}

#[test]
fn signature_transaction_must_write_only_its_three_tables() {
    for map in ["public:app", "private"] {
        assert_rejected("tables in a signature transaction", &|s| {
            let mut writes = s.signature();
            writes.put(map, "key", "value");
            s.commit(&writes, 0);
        });
    }
    let without = |s: &TestService, left_out: &str| {
        let mut writes = WriteSet::default();
        for (table, values) in s.signature().maps().filter(|(table, _)| *table != left_out) {
            values.iter().for_each(|(key, value)| writes.set(table, key.clone(), value.clone()));
        }
        writes
    };
    // Some CCF 7 ledgers are signed only by the service. Such a signature must still have no claims.
    assert_rejected("claims digest of a signature", &|s| {
        let writes = without(s, tables::SIGNATURES);
        s.commit(&writes, 0);
    });
    assert_rejected("the tree is missing from a signature transaction", &|s| {
        let writes = without(s, tables::TREE);
        s.commit(&writes, 0);
    });
    assert_rejected("tree stored with the signature", &|s| {
        let mut writes = s.signature();
        let mut other = Tree::new();
        other.append([1; 32]);
        other.append([2; 32]);
        writes.put(tables::TREE, UNIT_KEY.as_slice(), other.serialise(0, 3).unwrap());
        s.commit(&writes, 0);
    });
    assert_rejected("transaction ID in the signature is 2.3, expected 2.4", &|s| {
        let signature = s.signature();
        s.commit(&write("public:app", "key", "value"), 0);
        s.commit(&signature, 0);
    });
}

/// If a replaced transaction is revealed only by the signed root, the error must still identify that transaction.
#[test]
fn error_identifies_replaced_transaction() {
    let mut service = TestService::new();
    let genesis = service.genesis();
    service.commit(&genesis, 0);
    service.sign(0);
    for key in ["a", "b", "c"] {
        service.commit(&write("public:app", key, "true"), 0);
    }
    service.sign(0);
    let replaced = write("public:app", "b", "false");
    let tx_id = TxId::new(2, 4);
    let secrets = &service.secrets;
    let input = EntryInput { tx_id, flags: 0, writes: &replaced, claims_digest: [0; 32], secrets };
    service.entries[3] = encode(input).unwrap().bytes;
    assert!(matches!(service.validate(), Err(LedgerError::Changed { seqno: 4, .. })));
}
