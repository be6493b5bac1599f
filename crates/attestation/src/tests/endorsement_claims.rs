//! Tests for UVM endorsements that use CWT claims and carry the measurement as their payload, and for security version
//! encodings.

use coset::{Label, cbor::value::Value};

use super::{
    makers::{TestUvmVendor, verify},
    samples::{external_sample, one_in},
};
use crate::{Check, uvm};

/// Creates an endorsement builder for the format that ContainerPlat has used since 0.2.10.
fn maker() -> TestUvmVendor {
    let mut maker = TestUvmVendor::new();
    let iss = maker.iss.take().unwrap();
    let claims = vec![(1.into(), iss), (2.into(), "feed".into()), (6.into(), 1_766_437_887.into())];
    maker.feed = None;
    maker.content_type = None;
    maker.more = vec![
        (Label::Int(258), (-43).into()),
        (Label::Int(259), "application/octet-stream".into()),
        (Label::Int(15), Value::Map([claims, vec![("svn".into(), 104.into())]].concat())),
    ];
    maker.payload = vec![0xab; 48];
    maker
}

/// Returns the CWT claims that `maker` will put in its next endorsement.
fn claims(maker: &mut TestUvmVendor) -> &mut Vec<(Value, Value)> {
    maker.more[2].1.as_map_mut().unwrap()
}

#[test]
#[ignore = "needs $CGS_SAMPLES/attestation/uvm"]
fn genuine_cwt_endorsement_is_accepted() {
    let message = external_sample("uvm/uvm_0.2.10.cose");
    let endorsement = verify(&message).unwrap();
    assert_eq!((endorsement.did.as_str(), endorsement.feed.as_str()), (uvm::AZURE_ISSUER, uvm::AZURE_FEED));
    assert_eq!(endorsement.svn, "104");
    assert!(hex::encode(endorsement.measurement).starts_with("4904167aa9102a75"));
    for at in (0..message.len()).step_by(97) {
        let mut changed = message.clone();
        changed[at] ^= 1;
        // A bit flip can go unnoticed in the unprotected headers, which hold a receipt that verification ignores. It
        // must not change the verified endorsement.
        if let Ok(found) = verify(&changed) {
            assert_eq!(found, endorsement, "byte {at}");
        }
    }
}

#[test]
fn modified_endorsement_with_claims_is_rejected() {
    let message = maker().sign();
    verify(&message).unwrap();
    for offset in (0..message.len()).step_by(one_in(7)) {
        let mut modified = message.clone();
        modified[offset] ^= 1;
        assert!(verify(&modified).is_err(), "byte {offset}");
    }
}

#[test]
fn cwt_claims_provide_issuer_feed_and_version() {
    let endorsement = maker().verify().unwrap();
    assert_eq!((endorsement.feed.as_str(), endorsement.svn.as_str()), ("feed", "104"));
    assert_eq!(endorsement.measurement, [0xab; 48]);
    let mut json = maker();
    json.more[1].1 = "application/json".into();
    json.more.remove(0);
    assert_eq!(json.verify().unwrap().svn, "104", "of the hash algorithm nothing need be said");
}

#[test]
fn cwt_claims_and_payload_are_validated() {
    for (what, change, check) in [
        ("no content type", (|maker| drop(maker.more.remove(1))) as fn(&mut TestUvmVendor), Check::UvmFormat),
        ("another content type", |maker| maker.more[1].1 = "text/plain".into(), Check::UvmFormat),
        ("another hash", |maker| maker.more[0].1 = (-16).into(), Check::UvmFormat),
        ("claims that are none", |maker| maker.more[2].1 = 1.into(), Check::UvmFormat),
        ("no issuer", |maker| drop(claims(maker).remove(0)), Check::UvmFormat),
        ("an issuer of bytes", |maker| claims(maker)[0].1 = Value::Bytes(vec![1]), Check::UvmFormat),
        ("no feed", |maker| drop(claims(maker).remove(1)), Check::UvmFormat),
        ("a long feed", |maker| claims(maker)[1].1 = "f".repeat(257).into(), Check::UvmFormat),
        ("no version", |maker| drop(claims(maker).remove(3)), Check::UvmFormat),
        ("a version as text", |maker| claims(maker)[3].1 = "104".into(), Check::UvmFormat),
        ("a negative version", |maker| claims(maker)[3].1 = (-1).into(), Check::UvmFormat),
        ("two versions", |maker| claims(maker).push(("svn".into(), 105.into())), Check::UvmFormat),
        ("another issuer", |maker| claims(maker)[0].1 = uvm::AZURE_ISSUER.into(), Check::UvmIssuer),
        ("a short measurement", |maker| maker.payload.truncate(47), Check::UvmPayload),
        ("a long measurement", |maker| maker.payload.push(0), Check::UvmPayload),
        ("a critical header", |maker| maker.critical = true, Check::UvmFormat),
    ] {
        let mut maker = maker();
        change(&mut maker);
        assert_eq!(maker.verify(), Err(check), "{what}");
    }
}

#[test]
fn payload_version_can_be_string_or_number() {
    let measurement = "ab".repeat(48);
    for (svn, expected) in [
        ("\"7\"", Some("7")),
        ("7", Some("7")),
        ("18446744073709551615", Some("18446744073709551615")),
        ("18446744073709551616", None),
        ("-7", None),
        ("7.0", None),
        ("true", None),
        ("null", None),
    ] {
        let payload =
            format!(r#"{{"x-ms-sevsnpvm-launchmeasurement":"{measurement}","x-ms-sevsnpvm-guestsvn":{svn}}}"#);
        let maker = TestUvmVendor { payload: payload.into_bytes(), ..TestUvmVendor::new() };
        let found = maker.verify();
        assert_eq!(found.as_ref().map(|endorsement| endorsement.svn.as_str()).ok(), expected, "{svn}: {found:?}");
    }
}
