use coset::cbor::{Value, ser::into_writer};
use proptest::prelude::*;

use super::{framing, *};
use crate::testing::Consortium;

const NOW: i64 = 1_760_000_000;

fn proposal(consortium: &Consortium, body: &Bytes, policy: Policy) -> Result<SignedRequest, ApiError> {
    authenticate(&mut consortium.tx(), body, Some(CONTENT_TYPE), policy, MessageType::Proposal)
}

fn detail(error: &ApiError) -> &str {
    assert_eq!((error.status, error.code), (401, "InvalidAuthenticationInfo"));
    &error.details[0].message
}

/// Returns the four COSE_Sign1 items of a proposal signed by member 0, so that tests can modify and reassemble them.
fn parts(consortium: &Consortium) -> Vec<Value> {
    let message = consortium.message(0, "proposal", NOW, b"{}");
    let Value::Tag(18, inner) = coset::cbor::de::from_reader(message.as_ref()).unwrap() else { panic!() };
    inner.into_array().unwrap()
}

fn encode(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    into_writer(value, &mut bytes).unwrap();
    bytes
}

fn tagged(tag: u64, parts: Vec<Value>) -> Bytes {
    encode(&Value::Tag(tag, Box::new(Value::Array(parts)))).into()
}

/// Returns a message whose protected header was modified after signing, which invalidates the signature.
fn with_header(consortium: &Consortium, change: impl Fn(&mut Vec<(Value, Value)>)) -> Bytes {
    let mut parts = parts(consortium);
    let header = parts[0].as_bytes().unwrap().clone();
    let Value::Map(mut fields) = coset::cbor::de::from_reader(header.as_slice()).unwrap() else { panic!() };
    change(&mut fields);
    parts[0] = Value::Bytes(encode(&Value::Map(fields)));
    tagged(18, parts)
}

fn set(fields: &mut Vec<(Value, Value)>, key: impl Into<Value>, value: impl Into<Value>) {
    let key = key.into();
    fields.retain(|(name, _)| *name != key);
    fields.push((key, value.into()));
}

fn drop_field(fields: &mut Vec<(Value, Value)>, key: impl Into<Value>) {
    let key = key.into();
    fields.retain(|(name, _)| *name != key);
}

#[test]
fn active_member_request_is_authenticated() {
    let consortium = Consortium::active(2);
    let message = consortium.message(1, "proposal", NOW, b"payload");
    let signed = proposal(&consortium, &message, Policy::ACTIVE).unwrap();
    assert_eq!(signed.member_id, consortium.member(1).id);
    assert_eq!((signed.created_at, signed.proposal_id), (NOW, None));
    assert_eq!((&signed.payload[..], signed.signature.len()), (&b"payload"[..], 96));
    assert_eq!(signed.raw, message);
}

#[test]
fn rejection_matches_ccf_body_and_header() {
    let consortium = Consortium::accepted(1);
    let error = proposal(&consortium, &consortium.message(0, "proposal", NOW, b""), Policy::ACTIVE).unwrap_err();
    assert_eq!(
        error.body(),
        r#"{"error":{"code":"InvalidAuthenticationInfo","details":[{"auth_policy":"active_member_cose_sign1","code":"InvalidAuthenticationInfo","message":"Signer is not an ACTIVE member"}],"message":"Invalid authentication credentials."}}"#
    );
    assert_eq!(error.headers, [("www-authenticate", "COSE-SIGN1 realm=\"Signed request access\"".to_owned())]);
}

#[test]
fn accepted_members_may_sign_state_digests_only() {
    let consortium = Consortium::accepted(1);
    let message = consortium.message(0, "ack", NOW, b"");
    let mut tx = consortium.tx();
    assert!(authenticate(&mut tx, &message, Some(CONTENT_TYPE), Policy::ANY, MessageType::Ack).is_ok());
    let error = authenticate(&mut tx, &message, Some(CONTENT_TYPE), Policy::ACTIVE, MessageType::Ack).unwrap_err();
    assert_eq!(detail(&error), "Signer is not an ACTIVE member");
}

/// Against a different state, a verified envelope must give the same result and read the same records as a full
/// authentication.
#[test]
fn verified_envelope_authenticates_against_later_states() {
    let consortium = Consortium::active(2);
    let id = consortium.member(0).id.clone();
    let other = consortium.member(1);
    let message = consortium.message(0, "proposal", NOW, b"{}");
    let verify =
        |tx: &mut Tx| VerifiedEnvelope::verify(tx, &message, Some(CONTENT_TYPE), Policy::ACTIVE, MessageType::Proposal);
    let envelope = verify(&mut consortium.tx()).unwrap();
    let certificate = |pem: String| vec![(tables::MEMBERS_CERTS, Some(pem))];
    let info = |status: &str| vec![(tables::MEMBERS_INFO, Some(format!(r#"{{"status":"{status}"}}"#)))];
    for (changes, expected) in [
        (Vec::new(), None),
        (certificate(format!("\n{}", consortium.member(0).certificate)), None),
        (certificate(other.certificate.clone()), Some("Failed to validate COSE Sign1")),
        (certificate("damaged".into()), Some("invalid certificate for member")),
        (info("Accepted"), Some("Signer is not an ACTIVE member")),
        (info("Retired"), Some("members.info")),
        (vec![(tables::MEMBERS_CERTS, None), (tables::MEMBERS_INFO, None)], Some("Signer is not a known member")),
    ] {
        let mut state = consortium.state.clone();
        let mut writes = kv::WriteSet::default();
        for (table, value) in changes {
            match value {
                Some(value) => writes.put(table, id.clone(), value),
                None => writes.remove(table, id.clone()),
            }
        }
        state.apply(kv::TxId::new(2, state.tx_id().seqno + 1), &writes);
        let mut cheap = Tx::new(state.clone());
        let mut full = Tx::new(state);
        let answer = envelope.authenticate(&mut cheap).cloned();
        assert_eq!(answer, verify(&mut full).map(|envelope| envelope.signed));
        assert_eq!(format!("{:?}", cheap.into_parts().0), format!("{:?}", full.into_parts().0));
        let text = answer.err().map(|error| error.body());
        assert_eq!(text.is_some(), expected.is_some(), "{text:?}");
        assert!(text.unwrap_or_default().contains(expected.unwrap_or_default()), "{expected:?}");
    }
}

#[test]
fn content_type_must_match_exactly() {
    let consortium = Consortium::active(1);
    let message = consortium.message(0, "proposal", NOW, b"");
    for (content_type, text) in [
        (None, "Missing content-type header"),
        (Some("application/json"), "Content type is not set to application/cose"),
        (Some("application/cose; charset=utf-8"), "Content type is not set to application/cose"),
    ] {
        let result = authenticate(&mut consortium.tx(), &message, content_type, Policy::ACTIVE, MessageType::Proposal);
        assert_eq!(detail(&result.unwrap_err()), text);
    }
}

#[test]
fn signature_must_come_from_known_member() {
    let ours = Consortium::active(2);
    let theirs = Consortium::active(1);
    let error = proposal(&ours, &theirs.message(0, "proposal", NOW, b""), Policy::ACTIVE).unwrap_err();
    assert_eq!(detail(&error), "Signer is not a known member");
    let other = ours.member(1).id.clone().into_bytes();
    let message = with_header(&ours, |fields| set(fields, 4, Value::Bytes(other.clone())));
    assert_eq!(detail(&proposal(&ours, &message, Policy::ACTIVE).unwrap_err()), "Failed to validate COSE Sign1");
    let mut changed = parts(&ours);
    changed[2] = Value::Bytes(b"{} ".to_vec());
    let error = proposal(&ours, &tagged(18, changed), Policy::ACTIVE).unwrap_err();
    assert_eq!(detail(&error), "Failed to validate COSE Sign1");
}

#[test]
fn algorithm_must_match_key() {
    let consortium = Consortium::active(1);
    let es256 = with_header(&consortium, |fields| set(fields, 1, -7));
    let error = proposal(&consortium, &es256, Policy::ACTIVE).unwrap_err();
    assert_eq!(detail(&error), "Failed to validate COSE Sign1");
    let unknown = with_header(&consortium, |fields| set(fields, 1, -999));
    let error = proposal(&consortium, &unknown, Policy::ACTIVE).unwrap_err();
    assert_eq!(detail(&error), "Unsupported algorithm: -999");
}

/// Newer CCF tools use algorithm IDs that also specify the curve (RFC 9864).
#[test]
fn fully_specified_algorithms_are_accepted() {
    let consortium = Consortium::active(1);
    let sign = |alg: i64| {
        let mut parts = parts(&consortium);
        let Value::Map(mut fields) = coset::cbor::de::from_reader(parts[0].as_bytes().unwrap().as_slice()).unwrap()
        else {
            panic!()
        };
        set(&mut fields, 1, alg);
        let header = encode(&Value::Map(fields));
        let context = Value::from("Signature1");
        let signed = [context, Value::Bytes(header.clone()), Value::Bytes(Vec::new()), parts[2].clone()];
        parts[0] = Value::Bytes(header);
        parts[3] = Value::Bytes(consortium.member(0).key.sign(&encode(&Value::Array(signed.to_vec()))).unwrap());
        proposal(&consortium, &tagged(18, parts), Policy::ACTIVE)
    };
    assert!(sign(-35).is_ok() && sign(-51).is_ok());
    for of_another_curve in [-9, -52] {
        assert_eq!(detail(&sign(of_another_curve).unwrap_err()), "Failed to validate COSE Sign1");
    }
}

#[test]
fn unknown_critical_header_is_rejected() {
    const CRIT: i64 = 2;
    let consortium = Consortium::active(1);
    let critical = |labels: Vec<Value>| {
        check_critical(&with_header(&consortium, |fields| {
            set(fields, "ccf.gov.msg.other", "x");
            set(fields, CRIT, Value::Array(labels.clone()));
        }))
    };
    assert_eq!(critical(vec![1.into(), 4.into(), "ccf.gov.msg.type".into(), "ccf.gov.msg.created_at".into()]), Ok(()));
    for (labels, part) in [
        (vec![1.into(), "ccf.gov.msg.other".into()], "\"ccf.gov.msg.other\" is not supported"),
        (vec![33.into()], "33 is not supported"),
        (vec!["cgs.reason".into()], "\"cgs.reason\" is missing"),
        (Vec::new(), "non-empty list of labels"),
    ] {
        let error = critical(labels).unwrap_err();
        assert_eq!((error.status, error.code), (400, "InvalidInput"));
        assert!(error.message.contains(part), "{error}");
    }
    let mut unprotected = parts(&consortium);
    unprotected[1] = Value::Map(vec![(CRIT.into(), Value::Array(vec![1.into()]))]);
    assert!(check_critical(&tagged(18, unprotected)).unwrap_err().message.contains("protected"));
    assert_eq!(check_critical(b"hello"), Ok(()));
}

#[test]
fn message_type_must_match_expected_type() {
    let consortium = Consortium::active(1);
    let error = proposal(&consortium, &consortium.message(0, "ballot", NOW, b""), Policy::ACTIVE).unwrap_err();
    assert_eq!(detail(&error), "Found ccf.gov.msg.type set to ballot, expected ccf.gov.msg.type to be proposal");
    assert_eq!(
        check_type(None, MessageType::Proposal).unwrap_err(),
        "Missing ccf.gov.msg.type, expected ccf.gov.msg.type to be proposal"
    );
}

#[test]
fn d04_undecodable_messages_are_bad_requests() {
    let consortium = Consortium::active(1);
    let good = consortium.message(0, "proposal", NOW, b"{}");
    let untagged = Bytes::from(encode(&Value::Array(parts(&consortium))));
    for body in [
        Bytes::new(),
        Bytes::from_static(b"\xff\x00garbage"),
        Bytes::from_static(b"hello"),
        good.slice(..good.len() - 5),
        [&good[..], &[0, 0]].concat().into(),
        untagged,
        tagged(98, parts(&consortium)),
        tagged(18, parts(&consortium)[..3].to_vec()),
    ] {
        let error = proposal(&consortium, &body, Policy::ACTIVE).unwrap_err();
        assert_eq!((error.status, error.code), (400, "InvalidInput"), "{error}");
        assert!(error.headers.is_empty());
    }
}

type Change = Box<dyn Fn(&mut Vec<(Value, Value)>)>;

#[test]
fn d04_errors_identify_invalid_header() {
    let consortium = Consortium::active(1);
    const TYPE: &str = "ccf.gov.msg.type";
    const CREATED_AT: &str = "ccf.gov.msg.created_at";
    let cases: Vec<(&str, Change)> = vec![
        ("alg", Box::new(|fields| drop_field(fields, 1))),
        ("alg", Box::new(|fields| set(fields, 1, "ES384"))),
        ("kid", Box::new(|fields| drop_field(fields, 4))),
        ("kid", Box::new(|fields| set(fields, 4, "text"))),
        ("msg.type", Box::new(|fields| set(fields, TYPE, 5))),
        ("created_at", Box::new(|fields| drop_field(fields, CREATED_AT))),
        ("created_at", Box::new(|fields| set(fields, CREATED_AT, "today"))),
        ("created_at", Box::new(|fields| set(fields, CREATED_AT, 1.5))),
        ("created_at", Box::new(|fields| set(fields, CREATED_AT, -1))),
        ("created_at", Box::new(|fields| set(fields, CREATED_AT, u64::MAX))),
        ("created_at", Box::new(|fields| set(fields, CREATED_AT, Value::Tag(1, Box::new(Value::from(NOW)))))),
        ("proposal_id", Box::new(|fields| set(fields, "ccf.gov.msg.proposal_id", 5))),
        ("cgs.reason", Box::new(|fields| set(fields, "cgs.reason", 5))),
        ("cgs.reason", Box::new(|fields| set(fields, "cgs.reason", ""))),
        ("cgs.reason", Box::new(|fields| set(fields, "cgs.reason", "one\ntwo"))),
        ("cgs.reason", Box::new(|fields| set(fields, "cgs.reason", "é".repeat(1001)))),
    ];
    for (name, change) in cases {
        let error = proposal(&consortium, &with_header(&consortium, change), Policy::ACTIVE).unwrap_err();
        assert_eq!((error.status, error.code), (400, "InvalidInput"));
        assert!(error.message.contains(name), "{name}: {error}");
    }
}

#[test]
fn malformed_signatures_are_refused() {
    let consortium = Consortium::active(1);
    for (index, value) in [(3, Value::Bytes(Vec::new())), (3, Value::Bytes(vec![1; 95])), (2, Value::Null)] {
        let mut parts = parts(&consortium);
        parts[index] = value;
        let error = proposal(&consortium, &tagged(18, parts), Policy::ACTIVE).unwrap_err();
        assert_eq!(detail(&error), "Failed to validate COSE Sign1");
    }
}

#[test]
fn unknown_headers_are_ignored() {
    let consortium = Consortium::active(1);
    let message = with_header(&consortium, |fields| set(fields, "ccf.gov.msg.other", "x"));
    let header = framing::parse(&message).unwrap();
    assert_eq!((header.alg, header.msg_type.as_deref()), (-35, Some("proposal")));
}

#[test]
fn reason_of_1000_characters_is_accepted() {
    let consortium = Consortium::active(1);
    let message = with_header(&consortium, |fields| set(fields, "cgs.reason", "é".repeat(1000)));
    assert!(framing::parse(&message).is_ok());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn random_bytes_are_refused(body in proptest::collection::vec(any::<u8>(), 0..200)) {
        let consortium = Consortium::active(1);
        let error = proposal(&consortium, &body.into(), Policy::ACTIVE).unwrap_err();
        prop_assert!(matches!(error.status, 400 | 401));
    }
}
