//! Tests for UVM endorsements, using modified copies of a genuine endorsement and endorsements from a test vendor.

use coset::{CborSerializable as _, CoseSign1, Label, TaggedCborSerializable as _, cbor::value::Value};
use outside_samples::{Origin, test_each_origin};
use rcgen::{BasicConstraints, CustomExtension, IsCa, KeyUsagePurpose};

use super::{
    forge::{Authority, authority, params_with_common_name},
    makers::{TestUvmVendor, USAGE, payload, signer, verify},
    samples::{bare, container, failed_caci_check},
};
use crate::{Check, Trail, policy::Policy, uvm};

fn genuine() -> Vec<u8> {
    container("encryption").uvm_endorsements.unwrap()
}

/// Returns the byte range of the first occurrence of `part` in `message`.
fn find_range(message: &[u8], part: &[u8]) -> std::ops::Range<usize> {
    let at = message.windows(part.len()).position(|window| window == part).unwrap();
    at..at + part.len()
}

#[test]
fn every_modified_endorsement_is_rejected() {
    use Check::{UvmChain, UvmFormat, UvmIssuer, UvmPayload, UvmSignature};
    let message = genuine();
    let parsed = CoseSign1::from_tagged_slice(&message).unwrap();
    let certificates = crypto::cose::Sign1::from_bytes(&message)
        .unwrap()
        .x5chain()
        .unwrap()
        .into_iter()
        .map(<[u8]>::to_vec)
        .collect::<Vec<_>>();
    let protected = find_range(&message, parsed.protected.original_data.as_ref().unwrap());
    let certificate = |at: usize| find_range(&message, &certificates[at]);
    let text = |text: &str| find_range(&message, text.as_bytes());
    let mut random = fastrand::Rng::with_seed(3);
    for (part, place, allowed) in [
        ("tag", 0..1, &[UvmFormat][..]),
        ("payload", find_range(&message, parsed.payload.as_ref().unwrap()), &[UvmSignature, UvmPayload]),
        ("signature", find_range(&message, &parsed.signature), &[UvmSignature]),
        ("algorithm", protected.start + 1..protected.start + 4, &[UvmFormat, UvmSignature]),
        ("content type", text("application/json"), &[UvmFormat]),
        ("issuer", text("did:x509:0:sha256:I__iuL25oXEVFdTP_aBLx_eT1RPHbCQ_ECBQfYZpt9s"), &[UvmFormat, UvmIssuer]),
        ("issuer's policy", text("eku:1.3.6.1.4.1.311.76.59.1.2"), &[UvmFormat, UvmIssuer, UvmSignature]),
        ("feed", text("ContainerPlat-AMD-UVM"), &[UvmFormat, UvmSignature]),
        ("time of signing", text("signingtime"), &[UvmFormat, UvmSignature]),
        ("signer", certificate(0), &[UvmFormat, UvmChain]),
        ("authority", certificate(1), &[UvmFormat, UvmChain]),
        ("root", certificate(2), &[UvmFormat, UvmChain, UvmIssuer]),
    ] {
        for _ in 0..24.min(8 * place.len()) {
            let at = place.start + random.usize(..place.len());
            let bit = random.usize(..8);
            let mut changed = message.clone();
            changed[at] ^= 1 << bit;
            let found = verify(&changed).expect_err(part);
            assert!(allowed.contains(&found), "{part}, byte {at}, bit {bit}: {found}");
        }
    }
}

#[test]
fn corrupt_signature_on_any_certificate_is_rejected() {
    let message = genuine();
    for der in crypto::cose::Sign1::from_bytes(&message).unwrap().x5chain().unwrap() {
        let mut changed = message.clone();
        changed[find_range(&message, der).end - 1] ^= 1;
        assert_eq!(verify(&changed), Err(Check::UvmChain));
    }
}

#[test]
fn endorsement_cache_is_keyed_by_exact_message() {
    let message = genuine();
    let mut cache = uvm::EndorsementCache::new(1);
    let mut judge = |message: &[u8]| cache.verify(message, &mut Trail::new());
    let endorsed = judge(&message).unwrap();
    for at in (0..message.len()).step_by(101) {
        let mut changed = message.clone();
        changed[at] ^= 1;
        assert_eq!(judge(&changed), uvm::verify(&changed, &mut Trail::new()), "byte {at}");
        assert_eq!(judge(&message).as_ref(), Ok(&endorsed));
    }
}

#[test]
fn unprotected_headers_are_ignored() {
    let message = genuine();
    let mut parsed = CoseSign1::from_tagged_slice(&message).unwrap();
    let expected = verify(&message).unwrap();
    for (label, value) in parsed.unprotected.rest.iter_mut() {
        assert_eq!(*label, Label::Text("timestamp".into()));
        *value = Value::from("another");
    }
    parsed.unprotected.rest.push((Label::Text("feed".into()), Value::from("another")));
    assert_eq!(verify(&parsed.to_tagged_vec().unwrap()), Ok(expected));
    let mut maker = TestUvmVendor::new();
    maker.feed = None;
    let mut message = CoseSign1::from_tagged_slice(&maker.sign()).unwrap();
    message.unprotected.rest.push((Label::Text("feed".into()), Value::from("feed")));
    assert_eq!(verify(&message.to_tagged_vec().unwrap()), Err(Check::UvmFormat));
}

#[test]
fn truncated_padded_or_oversized_endorsement_is_rejected() {
    let message = genuine();
    assert_eq!(verify(&[]), Err(Check::UvmFormat));
    for length in [1, message.len() / 2, message.len() - 1] {
        assert_eq!(verify(&message[..length]), Err(Check::UvmFormat), "{length}");
    }
    assert_eq!(verify(&[&message[..], &[0]].concat()), Err(Check::UvmFormat));
    let mut maker = TestUvmVendor::new();
    let room = 64 * 1024 - maker.sign().len();
    maker.payload.extend(vec![b' '; room - 1]);
    assert_eq!(maker.sign().len(), 64 * 1024);
    assert!(maker.verify().is_ok());
    maker.payload.push(b' ');
    assert_eq!(maker.verify(), Err(Check::UvmFormat));
}

fn endorsement_of_different_measurement_is_rejected(origin: Origin) {
    let mut other = bare(origin, "genoa");
    other.uvm_endorsements = Some(genuine());
    assert_eq!(failed_caci_check(&other, |_| ()), Some(Check::UvmMeasurement));
    assert!(verify(&genuine()).unwrap().check_measurement(&[0; 48]).is_err());
}
test_each_origin!(endorsement_of_different_measurement_is_rejected);

fn d27_policy_decides_which_vendor_is_trusted(origin: Origin) {
    let mut evidence = bare(origin, "genoa");
    let mut maker = TestUvmVendor::new();
    maker.payload = payload(&hex::encode(&evidence.report[0x90..0xc0]), "103");
    maker.feed = Some("ContainerPlat-AMD-UVM".into());
    evidence.uvm_endorsements = Some(maker.sign());
    let proven = super::samples::verify(&evidence).unwrap();
    let genuine = super::samples::verify(&container("encryption")).unwrap();
    let wanted = serde_json::json!({"uvm_endorsements-did": [genuine.claims["uvm_endorsements-did"]]});
    let policy = Policy::from_json(wanted.as_object().unwrap()).unwrap();
    assert!(policy.is_met(&genuine.claims) && !policy.is_met(&proven.claims));
    assert!(genuine.uvm.is_some() && proven.claims["uvm_endorsements-feed"] == "ContainerPlat-AMD-UVM");
    // Claiming another vendor's did:x509 fails without that vendor's certificates.
    maker.iss = Some(genuine.claims["uvm_endorsements-did"].as_str().unwrap().into());
    assert_eq!(maker.verify(), Err(Check::UvmIssuer));
}
test_each_origin!(d27_policy_decides_which_vendor_is_trusted);

#[test]
fn endorsement_headers_are_validated() {
    let endorsement = TestUvmVendor::new().verify().unwrap();
    assert_eq!(
        (endorsement.feed.as_str(), endorsement.svn.as_str(), endorsement.measurement),
        ("feed", "7", [0xab; 48])
    );
    for (what, change) in [
        ("no issuer", (|maker| maker.iss = None) as fn(&mut TestUvmVendor)),
        ("an issuer of bytes", |maker| maker.iss = Some(Value::Bytes(vec![1]))),
        ("no feed", |maker| maker.feed = None),
        ("a feed of another type", |maker| maker.feed = Some(1.into())),
        ("two feeds", |_| ()),
        ("no content type", |maker| maker.content_type = None),
        ("another content type", |maker| maker.content_type = Some("text/plain")),
        ("a critical header", |maker| maker.critical = true),
    ] {
        let mut maker = TestUvmVendor::new();
        change(&mut maker);
        let found = if what == "two feeds" { verify_with_duplicate_header(&maker) } else { maker.verify() };
        assert_eq!(found.err(), Some(Check::UvmFormat), "{what}");
    }
    let mut maker = TestUvmVendor::new();
    maker.more = vec![(Label::Text("other".into()), Value::Null)];
    assert!(maker.verify().is_ok(), "headers that are not critical");
}

/// The feed length must be limited because the cache stores the feed and anyone can create an endorsement.
#[test]
fn feed_length_is_limited() {
    for (length, expected) in [(256, None), (257, Some(Check::UvmFormat))] {
        let maker = TestUvmVendor { feed: Some("f".repeat(length).into()), ..TestUvmVendor::new() };
        assert_eq!(maker.verify().err(), expected, "{length} bytes");
    }
}

/// Verifies an endorsement that has a duplicate header. The message is encoded by hand because the COSE library cannot
/// produce duplicates.
fn verify_with_duplicate_header(maker: &TestUvmVendor) -> Result<uvm::Endorsement, Check> {
    let mut header = Vec::new();
    let Ok(Value::Map(mut map)) = Value::from_slice(&maker.header().to_vec().unwrap()) else { panic!("a map") };
    map.push((Value::from("feed"), Value::from("feed")));
    coset::cbor::ser::into_writer(&Value::Map(map), &mut header).unwrap();
    let signed = Value::Array(vec![
        "Signature1".into(),
        Value::Bytes(header.clone()),
        Value::Bytes(Vec::new()),
        Value::Bytes(maker.payload.clone()),
    ]);
    let mut bytes = Vec::new();
    coset::cbor::ser::into_writer(&signed, &mut bytes).unwrap();
    let signature = maker.chain[0].key.sign(&bytes).unwrap();
    let message = Value::Tag(
        18,
        Box::new(Value::Array(vec![
            Value::Bytes(header),
            Value::Map(Vec::new()),
            Value::Bytes(maker.payload.clone()),
            Value::Bytes(signature),
        ])),
    );
    let mut bytes = Vec::new();
    coset::cbor::ser::into_writer(&message, &mut bytes).unwrap();
    verify(&bytes)
}

#[test]
fn payload_must_be_json_with_measurement_and_version() {
    let valid = "ab".repeat(48);
    let twice = String::from_utf8(payload(&valid, "7")).unwrap().replace('}', r#","x-ms-sevsnpvm-guestsvn":"9"}"#);
    for (what, payload) in [
        ("nothing", Vec::new()),
        ("no JSON", b"x".to_vec()),
        ("more than JSON", [payload(&valid, "7"), b"x".to_vec()].concat()),
        ("no version", format!(r#"{{"x-ms-sevsnpvm-launchmeasurement":"{valid}"}}"#).into_bytes()),
        ("no measurement", br#"{"x-ms-sevsnpvm-guestsvn":"7"}"#.to_vec()),
        ("a short measurement", payload(&valid[2..], "7")),
        ("a long measurement", payload(&format!("{valid}ab"), "7")),
        ("no digits", payload(&valid.replace('a', "x"), "7")),
        ("an empty version", payload(&valid, "")),
        ("a negative version", payload(&valid, "-1")),
        ("a long version", payload(&valid, &"1".repeat(21))),
        ("another version", payload(&valid, "1e2")),
        ("two versions", twice.into_bytes()),
    ] {
        let maker = TestUvmVendor { payload, ..TestUvmVendor::new() };
        assert_eq!(maker.verify(), Err(Check::UvmPayload), "{what}");
    }
    let maker = TestUvmVendor { payload: payload(&valid, &"1".repeat(20)), ..TestUvmVendor::new() };
    assert_eq!(maker.verify().unwrap().svn, "1".repeat(20));
}

#[test]
fn missing_payload_or_wrong_signer_is_rejected() {
    let mut message = CoseSign1::from_tagged_slice(&TestUvmVendor::new().sign()).unwrap();
    message.payload = None;
    assert_eq!(verify(&message.to_tagged_vec().unwrap()), Err(Check::UvmSignature));
    let mut maker = TestUvmVendor::new();
    let stranger = maker.chain[1].issue(signer());
    let certificates = maker.certificates();
    maker.chain[0] = stranger;
    maker.more = vec![(Label::Int(33), certificates)];
    assert_eq!(maker.verify(), Err(Check::UvmSignature));
}

#[test]
fn chain_must_have_two_to_eight_certificates() {
    let maker = TestUvmVendor::new();
    let certificate = Value::Bytes(maker.chain[0].certificate.der().to_vec());
    for (what, chain) in [
        ("a single one", certificate.clone()),
        ("one in a list", Value::Array(vec![certificate.clone()])),
        ("none", Value::Array(Vec::new())),
        ("nine", Value::Array(vec![certificate.clone(); 9])),
        ("a number", Value::from(1)),
        ("a list of numbers", Value::Array(vec![certificate.clone(), Value::from(1)])),
        ("no certificate", Value::Array(vec![certificate, Value::Bytes(vec![0x30])])),
    ] {
        let maker = TestUvmVendor { more: vec![(Label::Int(33), chain)], ..TestUvmVendor::new() };
        assert_eq!(maker.verify(), Err(Check::UvmChain), "{what}");
    }
    let mut chain = vec![Authority::root("root", 6)];
    for number in 0..6 {
        chain.push(chain[number].issue(authority(&format!("issuer {number}"), KeyUsagePurpose::KeyCertSign)));
    }
    chain.push(chain[6].issue(signer()));
    chain.reverse();
    assert!(TestUvmVendor::with_chain(chain).verify().is_ok(), "eight");
}

#[test]
#[expect(clippy::too_many_lines, reason = "a table of cases")]
fn each_issuer_must_be_allowed_to_issue_certificates() {
    let issuer = || authority("issuer", KeyUsagePurpose::KeyCertSign);
    let root = || Authority::root("root", 1);
    let unknown = |critical| {
        let mut extension = CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0]);
        extension.set_criticality(critical);
        extension
    };
    let params = |mut params: rcgen::CertificateParams, change: &dyn Fn(&mut rcgen::CertificateParams)| {
        change(&mut params);
        params
    };
    let usage = |usage: KeyUsagePurpose| move |params: &mut rcgen::CertificateParams| params.key_usages = vec![usage];
    for (what, maker, is_taken) in [
        ("as it should be", TestUvmVendor::from_params(root(), issuer(), signer()), true),
        (
            "an issuer that is no authority",
            TestUvmVendor::from_params(root(), params(issuer(), &|params| params.is_ca = IsCa::ExplicitNoCa), signer()),
            false,
        ),
        (
            "an issuer that does not say it",
            TestUvmVendor::from_params(root(), params(issuer(), &|params| params.is_ca = IsCa::NoCa), signer()),
            false,
        ),
        (
            "an issuer's key for signatures",
            TestUvmVendor::from_params(root(), params(issuer(), &usage(KeyUsagePurpose::DigitalSignature)), signer()),
            false,
        ),
        (
            "an issuer's key for anything",
            TestUvmVendor::from_params(root(), params(issuer(), &|params| params.key_usages.clear()), signer()),
            true,
        ),
        (
            "a root that allows none below",
            TestUvmVendor::from_params(Authority::root("root", 0), issuer(), signer()),
            false,
        ),
        (
            "an issuer that allows none below",
            TestUvmVendor::from_params(
                root(),
                params(issuer(), &|params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))),
                signer(),
            ),
            true,
        ),
        (
            "a signer's key for certificates",
            TestUvmVendor::from_params(root(), issuer(), params(signer(), &usage(KeyUsagePurpose::KeyCertSign))),
            false,
        ),
        (
            "a signer's key for anything",
            TestUvmVendor::from_params(root(), issuer(), params(signer(), &|params| params.key_usages.clear())),
            true,
        ),
        (
            "a signer with an unknown extension",
            TestUvmVendor::from_params(
                root(),
                issuer(),
                params(signer(), &|params| params.custom_extensions.push(unknown(false))),
            ),
            true,
        ),
        (
            "a critical one",
            TestUvmVendor::from_params(
                root(),
                issuer(),
                params(signer(), &|params| params.custom_extensions.push(unknown(true))),
            ),
            false,
        ),
        (
            "two of them",
            TestUvmVendor::from_params(
                root(),
                issuer(),
                params(signer(), &|params| params.custom_extensions.extend([unknown(false), unknown(false)])),
            ),
            false,
        ),
        (
            "a critical one of the issuer",
            TestUvmVendor::from_params(
                root(),
                params(issuer(), &|params| params.custom_extensions.push(unknown(true))),
                signer(),
            ),
            false,
        ),
        (
            "a critical one of the root",
            TestUvmVendor::from_params(
                Authority::self_signed(params(authority("root", KeyUsagePurpose::KeyCertSign), &|params| {
                    params.custom_extensions.push(unknown(true))
                })),
                issuer(),
                signer(),
            ),
            false,
        ),
        (
            "a root's key for signatures",
            TestUvmVendor::from_params(
                Authority::self_signed(authority("root", KeyUsagePurpose::DigitalSignature)),
                issuer(),
                signer(),
            ),
            false,
        ),
        (
            "a root that is no authority",
            TestUvmVendor::from_params(Authority::self_signed(params_with_common_name("root")), issuer(), signer()),
            false,
        ),
    ] {
        assert_eq!(maker.verify().err(), (!is_taken).then_some(Check::UvmChain), "{what}");
    }
}

#[test]
fn issuer_names_must_match_along_chain() {
    let mut maker = TestUvmVendor::new();
    // Replace the root so that its name no longer matches the issuer name in the certificate below it.
    let other = Authority::root("other", 1);
    maker.chain[2] = other;
    assert_eq!(maker.verify(), Err(Check::UvmChain));
    let mut maker = TestUvmVendor::new();
    maker.chain[2] = Authority::root("root", 1);
    assert_eq!(maker.verify(), Err(Check::UvmChain), "the same name, another key");
    let mut maker = TestUvmVendor::new();
    maker.chain.swap(0, 1);
    assert_eq!(maker.verify(), Err(Check::UvmChain), "another order");
}

#[test]
fn intermediate_ca_can_be_trust_anchor() {
    let mut maker = TestUvmVendor::new();
    maker.iss = Some(maker.did(1, &format!("::eku:{USAGE}")).into());
    assert!(maker.verify().is_ok());
    maker.chain.pop();
    assert!(maker.verify().is_ok(), "without the root");
    maker.iss = Some(maker.did(0, &format!("::eku:{USAGE}")).into());
    assert_eq!(maker.verify(), Err(Check::UvmIssuer), "the signer is no authority");
}
