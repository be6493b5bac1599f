//! Tests that only the service, or a node with a service-issued certificate, can extend a ledger, whatever the ledger's
//! own records say.

use crypto::{Certificate, Curve, SigningKey, issue::self_signed};
use kv::{TxId, UNIT_KEY, WriteSet};
use ledger::{
    entry::decode,
    signature::NodeSignature,
    tables,
    verify::{Options, Report, Validator, VerifyError, verify_directory},
};
use serde_json::json;

use crate::own::{TestService, VALIDITY, single, write, write_chunks};

/// Creates a service whose first transaction is covered by a signature at seqno 2.
fn signed_service() -> TestService {
    let mut service = TestService::new();
    let genesis = service.genesis();
    service.commit(&genesis, 0);
    service.sign(0);
    service
}

/// Appends a signature from the node `id`, without the service's COSE signature.
fn sign_as(service: &mut TestService, id: &str) {
    let mut writes = WriteSet::default();
    for (table, values) in service.signature().maps().filter(|(table, _)| *table != tables::COSE_SIGNATURES) {
        values.iter().for_each(|(key, value)| writes.set(table, key.clone(), value.clone()));
    }
    let json = writes.get(tables::SIGNATURES, &UNIT_KEY).unwrap().unwrap();
    let signature = NodeSignature { node: id.to_owned(), ..NodeSignature::from_json(json).unwrap() };
    writes.put(tables::SIGNATURES, UNIT_KEY.as_slice(), signature.to_json().unwrap());
    service.signed = service.commit(&writes, 0).seqno;
}

fn sign_as_node(service: &mut TestService) {
    let id = service.node.public().id();
    sign_as(service, &id);
}

/// Switches the service to a new node with a self-signed certificate, and commits the writes that `names` builds from
/// the node's ID and certificate.
fn take_over(service: &mut TestService, names: &dyn Fn(&str, &str) -> WriteSet) {
    service.node = SigningKey::generate(Curve::P384).unwrap();
    service.node_pem = self_signed(&service.node, "CCF Node", &[], VALIDITY).unwrap().to_pem();
    let writes = names(&service.node.public().id(), &service.node_pem);
    service.commit(&writes, 0);
}

/// Returns the writes that register a node in CCF 2 and later.
fn ccf2_node_record(id: &str, pem: &str) -> WriteSet {
    let mut writes = write(tables::NODES_INFO, id, r#"{"status":"Trusted"}"#);
    writes.put(tables::NODES_ENDORSED_CERTIFICATES, id.to_owned(), pem.to_owned());
    writes
}

/// Returns the writes that register a node in CCF 1.
fn ccf1_node_record(id: &str, pem: &str) -> WriteSet {
    write(tables::NODES_INFO, id, &json!({"status": "Trusted", "cert": pem}).to_string())
}

fn report(service: &TestService, expected: Option<&Certificate>) -> Result<Report, String> {
    let mut validator = Validator::new(Options { service: expected, ..Options::default() });
    service.entries.iter().for_each(|bytes| validator.add(&decode(bytes).unwrap()).unwrap());
    validator.finish().map_err(|error| error.to_string())
}

fn verify_from_disk(service: &TestService, expected: Option<&Certificate>) -> Result<Report, VerifyError> {
    let directory = tempfile::tempdir().unwrap();
    write_chunks(service, directory.path());
    verify_directory(directory.path(), Options { service: expected, ..Options::default() })
}

#[test]
fn ledger_extended_by_unendorsed_node_is_rejected() {
    for names in [ccf2_node_record, ccf1_node_record] {
        let mut service = signed_service();
        take_over(&mut service, &names);
        service.commit(&write("public:app", "forged", "true"), 0);
        sign_as_node(&mut service);
        service.commit(&write("public:app", "forged", "again"), 0);
        sign_as_node(&mut service);
        let error = verify_from_disk(&service, Some(&service.certificate)).unwrap_err();
        assert_eq!((error.file.as_str(), error.seqno), ("ledger_1", Some(5)), "{error}");
        assert!(error.to_string().contains("a node that only the ledger itself vouches for"), "{error}");
        // If no service certificate is expected, verification succeeds and the report flags the unendorsed signature.
        assert_eq!(verify_from_disk(&service, None).unwrap().nodes_alone, Some(TxId::new(2, 5)));
    }
}

/// A service-issued certificate for a node ID must not carry over to a replacement key under that ID.
#[test]
fn replaced_node_key_loses_service_endorsement() {
    let mut service = signed_service();
    let id = service.node.public().id();
    sign_as_node(&mut service);
    assert_eq!(report(&service, Some(&service.certificate)).unwrap().nodes_alone, None);
    take_over(&mut service, &|_, pem| ccf2_node_record(&id, pem));
    sign_as(&mut service, &id);
    assert!(report(&service, Some(&service.certificate)).unwrap_err().contains("only the ledger itself vouches for"));
}

/// Old ledgers have no service COSE signatures, and CCF 1 ledgers also have no service-issued node certificates.
#[test]
fn old_ledger_verifies_with_reported_limitation() {
    let mut service = signed_service();
    service.commit(&write("public:app", "key", "value"), 0);
    sign_as_node(&mut service);
    let by_nodes = report(&service, Some(&service.certificate)).unwrap();
    assert_eq!((by_nodes.signatures, by_nodes.cose_signatures, by_nodes.nodes_alone), (2, 1, None));

    take_over(&mut service, &ccf1_node_record);
    sign_as_node(&mut service);
    assert_eq!(report(&service, None).unwrap().nodes_alone, Some(TxId::new(2, 6)));
    // A later signature of the service covers all earlier transactions.
    service.sign(0);
    assert_eq!(report(&service, Some(&service.certificate)).unwrap().nodes_alone, None);
}

#[test]
fn unsigned_service_records_are_not_reported() {
    let mut service = signed_service();
    let expected = TestService::new();
    let named = single(tables::SERVICE_INFO, expected.info("Opening"));
    service.commit(&named, 0);
    let error = report(&service, Some(&expected.certificate)).unwrap_err();
    assert!(error.contains(&service.certificate.id()), "{error}");
    let report = report(&service, Some(&service.certificate)).unwrap();
    assert_eq!((report.services.len(), report.unverified_tail()), (1, 1));
}

#[test]
fn unsigned_ledger_has_no_service_identity() {
    let mut service = TestService::new();
    let genesis = service.genesis();
    service.commit(&genesis, 0);
    assert!(report(&service, Some(&service.certificate)).unwrap_err().contains("is none"));
    assert!(report(&service, None).unwrap().services.is_empty());
}

#[test]
fn reported_root_ends_at_last_signature() {
    let mut service = signed_service();
    let root = service.tree.root();
    assert_eq!(report(&service, None).unwrap().root, Some(root));
    service.commit(&single("public:app", "unsigned"), 0);
    assert_eq!(report(&service, None).unwrap().root, Some(root));
}
