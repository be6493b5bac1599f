//! Tests that private keys in public tables are reported with their table and transaction.

use ledger::{chunk::Selection, entry::FLAG_CHUNK_AFTER, exposure::private_keys, tables};

use crate::own::{TestService, build, write, write_chunks};

#[test]
fn private_key_scan_covers_all_chunks_but_only_public_tables() {
    let directory = tempfile::tempdir().unwrap();
    build(directory.path());
    assert_eq!(private_keys(directory.path(), Selection::default()).unwrap(), []);

    let directory = tempfile::tempdir().unwrap();
    let mut service = TestService::new();
    let genesis = service.genesis();
    service.commit(&genesis, 0);
    let key = service.node.to_pem().unwrap();
    let certificate = service.certificate.to_pem();
    let first = service.commit(&write(tables::MEMBERS_CERTS, "ada", &format!("{certificate}{}", &*key)), 0);
    service.commit(&write("private", "key", &key), 0);
    service.sign(FLAG_CHUNK_AFTER);
    let bundle = serde_json::json!(format!("{}{certificate}", &*key)).to_string();
    let second = service.commit(&write(tables::TLS_CA_CERT_BUNDLES, "corp", &bundle), 0);
    service.commit(&write(tables::MEMBERS_CERTS, "ada", &certificate), 0);
    service.sign(0);
    write_chunks(&service, directory.path());
    let found = private_keys(directory.path(), Selection::default()).unwrap();
    let named: Vec<_> =
        found.iter().map(|record| (record.tx_id, record.table.as_str(), record.key.to_string())).collect();
    let expected = [(first, tables::MEMBERS_CERTS, "ada".into()), (second, tables::TLS_CA_CERT_BUNDLES, "corp".into())];
    assert_eq!(named, expected);
    assert!(!format!("{found:?}").contains(key.lines().nth(1).unwrap()), "and not repeated");
}
