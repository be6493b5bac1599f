use super::*;
use crate::testing::{NOW, body, container, input, member, refused, run_attested, run_attested_at, token, with_policy};

fn with_ca_enabled() -> Tx {
    let mut tx = with_policy();
    tx.put(SETTINGS.name, "c", r#"{"enabled":"true","requestId":"1"}"#);
    tx
}

fn contract_input(contract: &str, body: &str) -> Input {
    input("contractId", contract, "", body.as_bytes())
}

fn generate(tx: &mut Tx, contract: &str) -> Result<Value> {
    let caller = member("active");
    let input = contract_input(contract, "");
    run_attested(tx, |tx, context| generate_key(tx, &caller, &input, context)).map(|outcome| body(outcome.output()))
}

fn status(tx: &mut Tx) -> Value {
    status_at(NOW, tx)
}

fn status_at(now: u64, tx: &mut Tx) -> Value {
    let input = Input { now, ..contract_input("c", "") };
    body(&get_status(tx, &member("accepted"), &input).unwrap())
}

/// Returns the PEM certificates in the CA bundle that the status endpoint reports.
fn ca_bundle(now: u64, tx: &mut Tx) -> Vec<String> {
    let status = status_at(now, tx);
    let bundle = crypto::certificates_from_pem(status["caCert"].as_str().unwrap()).unwrap();
    bundle.iter().map(Certificate::to_pem).collect()
}

fn request() -> Value {
    json!({
        "publicKey": container().public, "subjectName": "CN=Test",
        "subjectAlternateNames": ["dNSName:x.example.com"], "validityPeriodDays": 90,
    })
}

fn request_certificate(now: u64, tx: &mut Tx, asked: &Value) -> Result<Certificate> {
    let clean_room = container();
    let input = contract_input("c", &clean_room.signed_request(&asked.to_string()).to_string());
    let outcome = run_attested_at(now, tx, |tx, context| endorse(tx, &Caller::anonymous(), (&input).into(), context))?;
    let answer: Value = serde_json::from_str(&clean_room.unwrap_response(outcome)).unwrap();
    Ok(Certificate::from_pem(answer["cert"].as_str().unwrap()).unwrap())
}

#[test]
fn ca_is_generated_once_per_vote() {
    let mut tx = with_ca_enabled();
    assert_eq!(refused(generate(&mut tx, "other")), (405, "CANotEnabled"));
    assert_eq!(status(&mut tx), json!({"enabled": true, "proposalIds": []}));
    assert_eq!(generate(&mut tx, "c").unwrap(), json!({"requestId": "1"}));
    let first = status(&mut tx);
    assert_eq!(generate(&mut tx, "c").unwrap(), json!({"requestId": "1"}));
    assert_eq!(status(&mut tx), first);
    tx.put(SETTINGS.name, "c", r#"{"enabled":"true","requestId":"2"}"#);
    assert_eq!(generate(&mut tx, "c").unwrap(), json!({"requestId": "2"}));
    assert_ne!(status(&mut tx)["caCert"], first["caCert"]);
}

#[test]
fn replaced_ca_is_trusted_until_its_last_certificate_expires() {
    const DAYS: u64 = 86_400_000;
    let mut tx = with_ca_enabled();
    generate(&mut tx, "c").unwrap();
    let first = ca_bundle(NOW, &mut tx).remove(0);
    let mut long = request();
    long["validityPeriodDays"] = 700.into();
    let leaf = request_certificate(NOW, &mut tx, &long).unwrap();
    tx.put(SETTINGS.name, "c", r#"{"enabled":"true","requestId":"2"}"#);
    generate(&mut tx, "c").unwrap();
    let both = ca_bundle(NOW + 699 * DAYS, &mut tx);
    assert_eq!(both.len(), 2);
    assert_eq!(both[1], first, "programs that read one certificate get the new one");
    leaf.verify_issued_by(&Certificate::from_pem(&both[1]).unwrap()).unwrap();
    let new = request_certificate(NOW, &mut tx, &request()).unwrap();
    new.verify_issued_by(&Certificate::from_pem(&both[0]).unwrap()).unwrap();
    assert_eq!(ca_bundle(NOW + 731 * DAYS, &mut tx), both[..1]);

    tx.put(SETTINGS.name, "c", r#"{"enabled":"true","requestId":"3"}"#);
    generate(&mut tx, "c").unwrap();
    assert_eq!(ca_bundle(NOW, &mut tx)[1..], both[..]);
}

#[test]
fn replaced_ca_without_issued_until_is_trusted_until_it_expires() {
    let mut tx = with_ca_enabled();
    generate(&mut tx, "c").unwrap();
    let mut record: Value = serde_json::from_slice(&tx.get("ca.signing_keys", b"c").unwrap()).unwrap();
    record.as_object_mut().unwrap().remove("issuedUntil");
    tx.put("ca.signing_keys", "c", record.to_string());
    request_certificate(NOW, &mut tx, &request()).unwrap();
    tx.put(SETTINGS.name, "c", r#"{"enabled":"true","requestId":"2"}"#);
    generate(&mut tx, "c").unwrap();
    let years = |years: u64| NOW + years * 365 * 86_400_000;
    assert_eq!(ca_bundle(years(4), &mut tx).len(), 2);
    assert_eq!(ca_bundle(years(5), &mut tx).len(), 1);
}

#[test]
fn compromised_ca_is_revoked_as_soon_as_vote_passes() {
    let mut tx = with_ca_enabled();
    generate(&mut tx, "c").unwrap();
    tx.put(SETTINGS.name, "c", r#"{"compromisedBefore":"2","enabled":"true","requestId":"2"}"#);
    assert_eq!(status(&mut tx), json!({"enabled": true, "proposalIds": []}));
    assert_eq!(refused(request_certificate(NOW, &mut tx, &request())), (404, "NoCASigningKey"));
    generate(&mut tx, "c").unwrap();
    assert_eq!(ca_bundle(NOW, &mut tx).len(), 1);
    tx.put(SETTINGS.name, "c", r#"{"compromisedBefore":"2","enabled":"true","requestId":"3"}"#);
    generate(&mut tx, "c").unwrap();
    assert_eq!(ca_bundle(NOW, &mut tx).len(), 2, "the second one was not compromised");
}

#[test]
fn unreadable_compromise_record_stops_ca_until_it_is_replaced() {
    let mut tx = with_ca_enabled();
    generate(&mut tx, "c").unwrap();
    let mut issue_after = |compromised: Value| {
        let settings = json!({"compromisedBefore": compromised, "enabled": "true", "requestId": "2"});
        tx.put(SETTINGS.name, "c", settings.to_string());
        refused(request_certificate(NOW, &mut tx, &request()))
    };
    assert_eq!(issue_after(json!(2)), (500, "InternalError"));
    assert_eq!(issue_after(json!("NaN")), (500, "InternalError"));
    assert_eq!(issue_after(json!("2")), (404, "NoCASigningKey"));
}

#[test]
fn d11_ca_status_requires_authorisation() {
    let answer = get_status(&mut with_ca_enabled(), &token(&json!({"oid": "u", "tid": "t"})), &contract_input("c", ""));
    assert_eq!(refused(answer), (403, "CallerNotAuthorized"));
}

#[test]
fn d25_leaf_certificate_never_outlives_its_ca() {
    let mut tx = with_ca_enabled();
    assert_eq!(refused(request_certificate(NOW, &mut tx, &request())), (404, "NoCASigningKey"));
    generate(&mut tx, "c").unwrap();
    let authority = Certificate::from_pem(status(&mut tx)["caCert"].as_str().unwrap()).unwrap();
    let now = i64::try_from(NOW / 1000).unwrap();
    assert_eq!(authority.not_before(), now - DAY);
    assert_eq!(authority.not_after(), now + 5 * 365 * DAY - 1);
    let leaf = request_certificate(NOW, &mut tx, &request()).unwrap();
    leaf.verify_issued_by(&authority).unwrap();
    assert_eq!((leaf.not_before(), leaf.not_after()), (now - DAY, now + 90 * DAY - 1));
    let record: Value = serde_json::from_slice(&tx.get("public:cgs.releases", b"c").unwrap()).unwrap();
    assert_eq!([&record["kind"], &record["subject"]], ["certificate", "CN=Test"]);
    let names: Vec<&str> = record["names"].as_str().unwrap().split(", ").collect();
    assert_eq!(json!(names), request()["subjectAlternateNames"]);
    let parsed = hex::decode(record["item"].as_str().unwrap()).unwrap();
    assert!(leaf.der().windows(16).any(|part| part == parsed), "the record names the serial number");
    let mut long = request();
    long["validityPeriodDays"] = 3650.into();
    assert_eq!(request_certificate(NOW, &mut tx, &long).unwrap().not_after(), authority.not_after());
    let mut usual = request();
    usual.as_object_mut().unwrap().remove("validityPeriodDays");
    assert_eq!(request_certificate(NOW, &mut tx, &usual).unwrap().not_after(), now + 398 * DAY - 1);
    usual["validityPeriodDays"] = Value::Null;
    assert_eq!(request_certificate(NOW, &mut tx, &usual).unwrap().not_after(), now + 398 * DAY - 1);
    let later = NOW + 6 * 365 * 86_400_000;
    assert_eq!(refused(request_certificate(later, &mut tx, &request())), (405, "CACertificateExpired"));
    let mut none = request();
    none.as_object_mut().unwrap().remove("subjectAlternateNames");
    request_certificate(NOW, &mut tx, &none).unwrap();
}

#[test]
fn d04_invalid_certificate_request_error_identifies_field() {
    let mut tx = with_ca_enabled();
    generate(&mut tx, "c").unwrap();
    for (name, value) in [
        ("publicKey", json!("no key")),
        ("publicKey", json!(null)),
        ("subjectName", json!("Test")),
        ("subjectName", json!(5)),
        ("subjectAlternateNames", json!(["x"])),
        ("subjectAlternateNames", json!("dNSName:x")),
        ("validityPeriodDays", json!(0)),
        ("validityPeriodDays", json!("5")),
        ("validityPeriodDays", json!(100_000)),
    ] {
        let mut asked = request();
        asked[name] = value;
        let why = request_certificate(NOW, &mut tx, &asked).unwrap_err();
        assert_eq!((why.status, why.code), (400, "InvalidInput"));
        assert!(why.message.contains(name), "{name}: {why}");
    }
}
