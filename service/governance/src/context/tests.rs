use kv::UNIT_KEY;
use ledger::tables;

use super::*;
use crate::testing::{Consortium, TestIssuer, service_certificate};

const FROM: &str = "2026-11-24 03:47:50";

fn network(days: u32) -> CertificateRequest {
    CertificateRequest::Network { valid_from: FROM.into(), days }
}

fn endorsed(key: &SigningKey, days: u32) -> CertificateRequest {
    let names = ["dNSName:localhost".to_owned()];
    let request = issue::signing_request(key, "CN=CCF Node", &names).unwrap();
    CertificateRequest::Endorsed { request, valid_from: FROM.into(), days }
}

#[test]
fn node_and_service_certificates_are_issued() {
    let mut tx = Consortium::active(1).tx();
    let service = Certificate::from_pem(service_certificate()).unwrap();
    let renewed = Certificate::from_pem(&issue_certificate(&mut tx, &network(10), &TestIssuer).unwrap()).unwrap();
    assert_eq!((renewed.subject(), renewed.public_key()), (service.subject(), service.public_key()));
    let key = SigningKey::generate(Curve::P384).unwrap();
    let node = Certificate::from_pem(&issue_certificate(&mut tx, &endorsed(&key, 365), &TestIssuer).unwrap()).unwrap();
    node.verify_issued_by(&renewed).unwrap();
    assert_eq!(&node.public_key().unwrap(), key.public());
    assert_eq!(node.not_before(), 1_795_492_070);
    assert_eq!(node.not_after() - node.not_before(), 365 * 86_400 - 1);
}

#[test]
fn certificates_respect_configured_maximum_validity() {
    let mut tx = Consortium::active(1).tx();
    let key = SigningKey::generate(Curve::P384).unwrap();
    let refusal = |tx: &mut Tx, wanted: &CertificateRequest| {
        issue_certificate(tx, wanted, &TestIssuer).map(|_| ()).map_err(|why| why.to_string())
    };
    let text = "a certificate of a node may be valid for at most 365 days, not for 366";
    assert_eq!(refusal(&mut tx, &endorsed(&key, 366)), Err(text.into()));
    let config = r#"{"maximum_node_certificate_validity_days":7,"maximum_service_certificate_validity_days":400}"#;
    tx.put(tables::SERVICE_CONFIG, UNIT_KEY.to_vec(), config);
    assert_eq!(refusal(&mut tx, &endorsed(&key, 7)), Ok(()));
    assert!(refusal(&mut tx, &endorsed(&key, 8)).is_err());
    assert_eq!(refusal(&mut tx, &network(400)), Ok(()));
    let text = "a certificate of the service may be valid for at most 400 days, not for 401";
    assert_eq!(refusal(&mut tx, &network(401)), Err(text.into()));
}

#[test]
fn invalid_certificate_requests_are_refused() {
    let mut tx = Consortium::active(1).tx();
    for (request, valid_from) in [("no", FROM), ("no", "now"), (service_certificate(), FROM)] {
        let wanted = CertificateRequest::Endorsed { request: request.into(), valid_from: valid_from.into(), days: 1 };
        let error = issue_certificate(&mut tx, &wanted, &TestIssuer).unwrap_err().to_string();
        assert!(error.starts_with("Failed to make a certificate: "), "{error}");
    }
}

const VALIDITY: Validity = Validity { from: 1_700_000_000, days: 2 };

#[test]
fn placeholder_certificates_are_well_formed_but_untrusted() {
    let service = SigningKey::generate(Curve::P384).unwrap();
    let service = issue::service_certificate(&service, "CCF Service", VALIDITY).unwrap();
    let node = SigningKey::generate(Curve::P384).unwrap();
    let request = issue::signing_request(&node, "CN=CCF Node", &[]).unwrap();
    let stand_in = PlaceholderIssuer::new().unwrap();
    let made = stand_in.endorse(&request, VALIDITY, &service).unwrap();
    assert_eq!((made.subject(), &made.public_key().unwrap()), ("CN=CCF Node", node.public()));
    let later = Validity { from: VALIDITY.from + 86_400, days: 30 };
    let renewed = stand_in.renew(&service, later).unwrap();
    assert_eq!((renewed.subject(), renewed.public_key()), (service.subject(), service.public_key()));
    assert_eq!((renewed.not_before(), renewed.not_after()), (later.from, later.from + 30 * 86_400 - 1));
    for proof in [made.verify_issued_by(&service), renewed.verify_issued_by(&service)] {
        assert!(proof.is_err());
    }
}
