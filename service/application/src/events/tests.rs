use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use handler::{Query, Result};
use proptest::prelude::*;

use super::*;
use crate::{
    history::tests::{MockWriteHistory, refusal},
    stale_keys::tests::{start_chain, start_epoch},
    testing::{
        NOW, body as json_of, commit, container, input, member, refused, run_attested, run_attested_at, stored_record,
        token, user, with_policy,
    },
};

fn request(query: &str, body: &str) -> Input {
    Input { query: Query::parse(query), ..input("contractId", "c", "", body.as_bytes()) }
}

fn event(data: &str, timestamp: &Value) -> Value {
    let mut body = container().signed_request(data);
    body["timestamp"] = timestamp.clone();
    body
}

fn put(tx: &mut Tx, caller: &Caller, query: &str, body: &Value) -> Result<Output> {
    let input = request(query, &body.to_string());
    run_attested(tx, |tx, context| put_event(tx, caller, (&input).into(), context))
        .map(|outcome| outcome.into_parts().unwrap().0)
}

/// Posts an event with the request ID `id` at time `now`, and commits it. Returns the ID of the transaction that
/// recorded a previous attempt, if any.
fn post(tx: &mut Tx, now: u64, query: &str, data: &str, id: &str) -> Value {
    let mut body = event(data, &now.to_string().into());
    body["requestId"] = id.into();
    let input = request(query, &body.to_string());
    let outcome =
        run_attested_at(now, tx, |tx, context| post_event(tx, &Caller::anonymous(), (&input).into(), context));
    let answer = json_of(outcome.unwrap().output());
    *tx = commit(tx.clone());
    answer["transactionId"].clone()
}

fn list(tx: &mut Tx, query: &str) -> Value {
    let writes = MockWriteHistory(Vec::new(), 1);
    json_of(&respond(tx, &member("accepted"), &request(query, ""), &writes).unwrap())["value"].take()
}

#[test]
fn d21_events_include_iso_timestamp_under_both_field_names() {
    let mut tx = with_policy();
    assert_eq!(list(&mut tx, ""), json!([]));
    put(&mut tx, &Caller::anonymous(), "", &event(r#"{"b":1,"a":2}"#, &"5".into())).unwrap();
    let mut tx = commit(tx);
    let seqno = tx.base().tx_id().seqno;
    let iso = "1970-01-01T00:00:00.005Z";
    assert_eq!(
        list(&mut tx, "").to_string(),
        json!([{
            "scope": "", "id": "c", "seqno": seqno, "timestamp": "0000000000005", "timestamp_iso": iso,
            "timestampIso": iso, "data": {"b": 1, "a": 2},
        }])
        .to_string()
    );
}

#[test]
fn retried_event_is_recorded_once() {
    let one = "1".repeat(32);
    let two = "2".repeat(32);
    let reviewed = json!({"reviewers": ["active"], "needs": 1, "recipients": [{"id": "u", "idType": "user"}]});
    for terms in [json!({}), json!({"parties": ["active"], "results": reviewed})] {
        let mut tx = with_policy();
        tx.put("public:ccf.gov.contract_terms", "c", json!({ "terms": terms }).to_string());
        tx = commit(tx);
        assert_eq!(post(&mut tx, NOW, "", "{\"n\":1}", &one), Value::Null);
        let first = tx.base().tx_id();
        // A second event overwrites the first event's table key. A retry of the first event must still be recognised.
        assert_eq!(post(&mut tx, NOW, "", "{\"n\":2}", &two), Value::Null);
        let last = list(&mut tx, "");
        assert_eq!(post(&mut tx, NOW + 599_000, "", "{\"n\":1}", &one), first.to_string());
        assert_eq!(list(&mut tx, ""), last);
        for (now, query, data, id) in [
            (NOW, "", "{\"n\":3}", &one),
            (NOW, "id=x", "{\"n\":1}", &one),
            (NOW, "", "{\"n\":1}", &two),
            (NOW + 700_000, "", "{\"n\":1}", &one),
        ] {
            assert_eq!(post(&mut tx, now, query, data, id), Value::Null, "{now} {query} {data} {id}");
        }
    }
}

#[test]
fn times_are_formatted_as_in_javascript() {
    for (millis, text) in [
        ("0", "1970-01-01T00:00:00.000Z"),
        ("951782399999", "2000-02-28T23:59:59.999Z"),
        ("0951782400010", "2000-02-29T00:00:00.010Z"),
        ("9999999999999", "2286-11-20T17:46:39.999Z"),
        ("-1", "1969-12-31T23:59:59.999Z"),
    ] {
        assert_eq!(IsoTime::from_millis(millis).unwrap().as_str(), text);
    }
    for wrong in ["", "x", "1e3", "99999999999999999999"] {
        assert_eq!(IsoTime::from_millis(wrong), None);
    }
}

#[test]
fn d21_timestamp_must_be_digit_string_within_range() {
    for (timestamp, code) in [
        (json!(null), "TimestampMissing"),
        (json!(""), "TimestampMissing"),
        (json!("99999999999999"), "TimestampTooLarge"),
        (json!("99999999999999999999999"), "TimestampTooLarge"),
        (json!("-1"), "TimestampInvalid"),
        (json!("1e3"), "TimestampInvalid"),
        (json!("today"), "TimestampInvalid"),
        (json!(1_796_000_000_000_u64), "InvalidInput"),
    ] {
        let answer = put(&mut with_policy(), &Caller::anonymous(), "", &event("{}", &timestamp));
        assert_eq!(refused(answer), (400, code), "{timestamp}");
    }
    assert!(put(&mut with_policy(), &Caller::anonymous(), "", &event("{}", &"9999999999999".into())).is_ok());
}

#[test]
fn event_validation_errors_follow_fixed_order() {
    let mut asked = json!({});
    for (member, value, code) in [
        ("attestation", container().attestation, "AttestationMissing"),
        ("sign", json!({"publicKey": "b3RoZXI=", "signature": "AAAA"}), "SignatureMissing"),
        ("timestamp", json!("5"), "TimestampMissing"),
        ("x", json!(0), "ReportDataMismatch"),
    ] {
        assert_eq!(refused(put(&mut with_policy(), &Caller::anonymous(), "", &asked)), (400, code));
        asked[member] = value;
    }
    let mut changed = event("{}", &"5".into());
    changed["data"] = container().signed_request("[]")["data"].clone();
    assert_eq!(refused(put(&mut with_policy(), &Caller::anonymous(), "", &changed)), (400, "SignatureMismatch"));
    let text = event("no json", &"5".into());
    assert_eq!(refused(put(&mut with_policy(), &Caller::anonymous(), "", &text)), (400, "InvalidInput"));
}

#[test]
fn d10_token_that_meets_jwt_policy_can_write_events() {
    let mut tx = with_policy();
    let caller = token(
        &json!({"oid": "o", "tid": "t", "x-ms-sevsnpvm-hostdata": "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20"}),
    );
    let mut body = event("{}", &"5".into());
    body.as_object_mut().unwrap().remove("attestation");
    let why = put(&mut tx, &caller, "", &body).unwrap_err();
    assert_eq!(why.code, "VerifyJwtAttestationFailed");
    assert_eq!(why.message, "Attestation claims do not match the contract policy, or the delegated policies.");
    tx.put("public:ccf.gov.policies.cleanroom-c", "oid", r#"["o"]"#);
    put(&mut tx, &caller, "", &body).unwrap();
    let mut empty = crate::testing::world();
    let why = put(&mut empty, &caller, "", &body).unwrap_err();
    assert_eq!(why.message, "The clean room policy is missing. Please propose a new clean room policy.");
}

#[test]
fn events_are_accepted_without_consent() {
    let mut tx = with_policy();
    let off = r#"{"serializedMemberToStatusMap":"[[\"active\",\"disabled\"]]"}"#;
    tx.put("public:contracts_execution_status", "c", off);
    assert!(put(&mut tx, &Caller::anonymous(), "", &event("{}", &"5".into())).is_ok());
}

#[test]
fn d22_next_link_includes_id_and_scope() {
    let mut tx = with_policy();
    let record = Bytes::from(r#"{"timestamp":"0000000000005","data":1}"#);
    let writes = MockWriteHistory((1..10).map(|seqno| (seqno, record.clone())).collect(), usize::MAX);
    let mut ask = |query: &str| json_of(&respond(&mut tx, &member("accepted"), &request(query, ""), &writes).unwrap());
    let page = ask("from_seqno=1&max_seqno_per_page=2&id=e 1&scope=s/c");
    assert_eq!(page["value"].as_array().unwrap().len(), 2);
    assert_eq!((&page["value"][1]["seqno"], &page["value"][1]["scope"]), (&json!(2), &json!("s/c")));
    assert_eq!(
        page["nextLink"],
        "/app/contracts/c/events?from_seqno=3&to_seqno=9&max_seqno_per_page=2&id=e%201&scope=s%2Fc"
    );
    let last = ask("from_seqno=9");
    assert_eq!((last["value"].as_array().unwrap().len(), last.get("nextLink")), (1, None));
    let wrong = respond(&mut tx, &member("accepted"), &request("from_seqno=x", ""), &writes);
    assert_eq!(refusal(wrong).code, "InvalidQueryParameterValue");
    assert_eq!(refusal(respond(&mut tx, &Caller::anonymous(), &request("", ""), &writes)).status, 400);
}

#[test]
fn event_data_is_copied_from_ledger_verbatim() {
    for data in ["null", r#"{"b":[1.5,null],"a":"é\"\u0001"}"#, "1e+21"] {
        let record = format!(r#"{{"timestamp":"1796000000123","data":{data}}}"#);
        let writes = MockWriteHistory(vec![(7, record.into())], usize::MAX);
        let answer = respond(&mut with_policy(), &member("accepted"), &request("from_seqno=1", ""), &writes);
        let time = "2026-11-30T00:53:20.123Z";
        let times = format!(r#""timestamp":"1796000000123","timestamp_iso":"{time}","timestampIso":"{time}""#);
        let expected = format!(r#"{{"value":[{{"scope":"","id":"c","seqno":7,{times},"data":{data}}}]}}"#);
        assert_eq!(answer.unwrap().body, handler::Body::Json(expected));
    }
}

/// If event data were public, a clean room could bypass its reviewers by reporting a result as an event.
#[test]
fn only_parties_see_event_data_when_results_need_review() {
    let mut tx = with_policy();
    let results = json!({"reviewers": ["active"], "needs": 1, "recipients": [{"id": "u", "idType": "user"}]});
    let terms = json!({"terms": {"parties": ["active"], "results": results}});
    tx.put("public:ccf.gov.contract_terms", "c", terms.to_string());
    for _ in 0..2 {
        put(&mut tx, &Caller::anonymous(), "", &event(r#"{"patient":"patient-7"}"#, &"5".into())).unwrap();
        tx = commit(tx);
        let public: Vec<_> = tx.base().maps().filter(|(table, _)| table.starts_with("public:")).collect();
        assert!(!format!("{public:?}").contains("patient-7"), "in the clear");
    }
    let stored = tx.get("public:events-c", b"c").unwrap();
    let writes = MockWriteHistory(vec![(1, stored.clone()), (2, stored)], usize::MAX);
    let mut shown = |caller: &Caller| {
        let mut of = |query: &str| {
            json_of(&respond(&mut tx, caller, &request(query, ""), &writes).unwrap())["value"][0]["data"].take()
        };
        let last = of("");
        let first = of("from_seqno=1");
        assert_eq!(last, first);
        last
    };
    assert_eq!(shown(&member("active")), json!({"patient": "patient-7"}));
    for other in [member("accepted"), user("u"), user("active")] {
        assert_eq!(shown(&other), json!({"sealed": true}), "{other:?}");
    }
    let followed = |tx: &mut Tx, caller: &Caller| {
        let value = tx.get("public:events-c", b"c").unwrap();
        let write = Write { view: 2, seqno: 1, value, ..Write::default() };
        entry(tx, caller, &request("", ""), &write).unwrap()["data"].take()
    };
    assert_eq!(followed(&mut tx, &member("active")), json!({"patient": "patient-7"}));
    assert_eq!(followed(&mut tx, &member("accepted")), json!({"sealed": true}));
}

#[test]
fn strict_service_replaces_stale_event_key_and_still_decrypts_earlier_events() {
    let mut tx = with_policy();
    let results = json!({"reviewers": ["active"], "needs": 1, "recipients": [{"id": "u", "idType": "user"}]});
    let terms = json!({"terms": {"parties": ["active"], "results": results}});
    tx.put("public:ccf.gov.contract_terms", "c", terms.to_string());
    start_chain(&mut tx, true);
    let id = "1".repeat(32);
    post(&mut tx, NOW, "id=early", "1", &id);
    let first = tx.base().tx_id();
    let stale = tx.get("event-keys", b"c").unwrap();
    let stale = crypto::AesKey::from_bytes(stale[..].try_into().unwrap()).unwrap();
    start_epoch(&mut tx, 2, 2);
    post(&mut tx, NOW, "id=late", "2", &id);
    assert_eq!(post(&mut tx, NOW, "id=early", "1", &id), first.to_string());
    for (event, data, is_exposed) in [("early", 1, true), ("late", 2, false)] {
        let query = format!("id={event}");
        let shown = respond(&mut tx, &member("active"), &request(&query, ""), &MockWriteHistory(Vec::new(), 1));
        assert_eq!(json_of(&shown.unwrap())["value"][0]["data"], data);
        let record = stored_record(&mut tx, "public:events-c", event.as_bytes()).unwrap().unwrap();
        let sealed = STANDARD.decode(record[SEALED].as_str().unwrap()).unwrap();
        assert_eq!(stale.open_blob(b"c", &sealed).is_ok(), is_exposed);
    }
}

proptest! {
    #[test]
    fn d09_event_storage_keys_do_not_collide(
        one in ("[a-c_-]{1,3}", "[a-c_-]{0,3}", "[a-c_-]{0,3}"),
        two in ("[a-c_-]{1,3}", "[a-c_-]{0,3}", "[a-c_-]{0,3}"),
    ) {
        let key = |(contract, id, scope): &(String, String, String)| {
            let query = Query::parse(&format!("id={id}&scope={scope}"));
            location(&Input { query, ..input("contractId", contract, "", b"") })
        };
        prop_assert_eq!(key(&one) == key(&two), one == two);
    }
}
