use serde_json::json;

use super::*;
use crate::{Caci, Cvm, Virtual};

#[test]
fn openapi_schema_lists_clean_room_evidence_kinds() {
    let components = include_str!("../../../../service/node/src/api/openapi/components.json");
    let components: Value = serde_json::from_str(components).unwrap();
    let listed = &components["schemas"]["Evidence"]["properties"]["platform"]["enum"];
    let names: Vec<&str> = EvidenceKind::of_clean_rooms().map(|kind| kind.name).collect();
    assert_eq!(*listed, json!(names));
}

#[test]
fn identity_depends_on_platform_and_statement_order() {
    let all = [
        identity(Platform::SnpCaci, &[[1; 32], [2; 32]]),
        identity(Platform::SnpCaci, &[[2; 32], [1; 32]]),
        identity(Platform::SnpCvm, &[[1; 32], [2; 32]]),
        identity(Platform::SnpCaci, &[[1; 32]]),
    ];
    for (at, one) in all.iter().enumerate() {
        assert!(all.iter().skip(at + 1).all(|other| other != one), "{at}");
    }
    assert_eq!(all[3], crypto::sha256(&[b"snp-caci\0".as_slice(), &[1; 32]].concat()));
}

fn rejection_reason(json: &Value) -> String {
    EvidenceKind::parse_any(json.to_string().as_bytes()).unwrap_err().found
}

#[test]
fn errors_identify_invalid_field() {
    let container = |name: &str, value: Value| {
        let mut json = json!({"evidence": "AA==", "endorsements": "AA=="});
        json[name] = value;
        rejection_reason(&json)
    };
    for (name, value, expected) in [
        ("evidence", json!("A"), "invalid base64 in evidence"),
        ("evidence", json!("AB=="), "invalid base64 in evidence"),
        ("evidence", json!("AA"), "invalid base64 in evidence"),
        ("evidence", json!("_w=="), "invalid base64 in evidence"),
        ("evidence", json!("AA==\n"), "invalid base64 in evidence"),
        ("evidence", json!(1), "invalid type: integer"),
        ("endorsements", json!("/w=="), "endorsements that are not text"),
        ("endorsements", json!("?"), "invalid base64 in endorsements"),
        ("uvm_endorsements", json!("?"), "invalid base64 in uvm_endorsements"),
        ("attestation", json!("AA=="), "duplicate field `evidence`"),
        ("endorsed_tcb", json!(1), "invalid type: integer"),
    ] {
        let found = container(name, value);
        assert!(found.contains(expected), "{name}: {found}");
    }
}

#[test]
fn malformed_documents_without_platform_are_rejected() {
    for (json, expected) in [
        (json!([]), "not an object"),
        (json!({}), "missing field `evidence`"),
        (json!({"report": []}), "a report that is not an object"),
        (json!({"report": {}}), "does not contain exactly one of"),
        (json!({"report": {"snpCACI": {}, "snpCvm": {}}}), "does not contain exactly one of"),
        (json!({"report": {"snpCACI": {}}}), "missing field `evidence`"),
        (json!({"evidence": {}}), "missing field `tpmQuote`"),
        (json!({"host_data": "00"}), "missing field `measurement`"),
    ] {
        let found = rejection_reason(&json);
        assert!(found.contains(expected), "{json}: {found}");
    }
}

#[test]
fn virtual_evidence_fields_are_parsed_and_validated() {
    let json = |host_data: &str, report_data: &[u8]| json!({"measurement": "m", "host_data": host_data, "report_data": BASE64_STANDARD.encode(report_data)});
    let read = |json: &Value| EvidenceKind::parse_any(json.to_string().as_bytes());
    let expected = Virtual { measurement: "m".into(), host_data: [0xab; 32], report_data: vec![7; 64] };
    assert_eq!(read(&json(&"ab".repeat(32), &[7; 64])).unwrap().downcast(), Some(expected));
    assert!(rejection_reason(&json("ab", &[])).contains("host_data"));
    assert!(rejection_reason(&json(&"ab".repeat(32), &[7; 65])).contains("report_data of 65 bytes"));
}

#[test]
fn duplicate_json_fields_are_rejected() {
    for text in [
        r#"{"evidence":"AA==","endorsements":"AA==","evidence":"AA=="}"#,
        r#"{"evidence":"AA==","endorsements":"AA==","other":1,"other":2}"#,
        r#"{"evidence":{"pcrs":{"0":"","0":""}}}"#,
    ] {
        assert!(EvidenceKind::parse_any(text.as_bytes()).unwrap_err().found.contains("duplicate member"), "{text}");
    }
}

#[test]
fn platform_rejects_evidence_from_other_platforms() {
    use crate::Platform::{SnpCaci, SnpCvm, Virtual};
    let container = json!({"evidence": "AA==", "endorsements": ""});
    assert!(SnpCaci.kind().parse(container.clone()).is_ok());
    assert!(SnpCvm.kind().parse(container.clone()).is_err());
    assert!(Virtual.kind().parse(container).is_err());
}

#[test]
fn document_size_is_limited() {
    let json = |bytes: usize| format!("{{\"x\":\"{}\"}}", "a".repeat(bytes - 8));
    let found = |bytes| EvidenceKind::parse_any(json(bytes).as_bytes()).unwrap_err().found;
    assert!(found(256 * 1024 + 1).contains("262145 bytes"));
    assert!(found(256 * 1024).contains("missing field"));
}

fn assert_round_trip<T: ParsedEvidence + PartialEq>(evidence: &T) {
    let parsed = evidence.platform().kind().parse(evidence.to_json()).unwrap();
    assert_eq!(parsed.downcast::<T>().as_ref(), Some(evidence));
}

#[test]
fn documents_round_trip() {
    let read = |name| {
        let file = outside_samples::evidence(name).join("encryption/attestation.json");
        EvidenceKind::parse_any(&std::fs::read(file).unwrap()).unwrap()
    };
    assert_round_trip(&read("caci").downcast::<Caci>().unwrap());
    assert_round_trip(&read("simulated/cvm").downcast::<Cvm>().unwrap());
    let endorsed_tcb = Some("0300000000000004".into());
    assert_round_trip(&Caci { report: vec![1], chain: "c".into(), uvm_endorsements: None, endorsed_tcb });
    assert_round_trip(&Virtual { measurement: "m".into(), host_data: [1; 32], report_data: vec![2] });
}
