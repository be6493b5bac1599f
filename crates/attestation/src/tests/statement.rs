//! Tests for signed software statements, using genuine statements and corrupted statements from a simulated publisher
//! and ledger.

use std::{fs, path::PathBuf};

use base64::prelude::*;
use coset::{
    CborSerializable as _, ContentType, CoseSign1, Header, HeaderBuilder, Label, TaggedCborSerializable as _,
    cbor::value::Value as Cbor, iana::HeaderParameter,
};
use crypto::{Curve, SigningKey, cose::Sign1};
use serde_json::{Value, json};

use crate::{
    Check, ClaimForm, Claims, EvidenceKind, Rejection, Trail,
    policy::Policy,
    simulated::{Ledger, Publisher, Release},
    statement::{self, CHECKS, LedgerKey, Ledgers, Statement, VerifiedStatement, verify},
};

/// The time at which simulated statements are signed and registered, in Unix seconds.
const NOW: i64 = 1_800_000_000;

const HOST_DATA: &str = "x-ms-sevsnpvm-hostdata";

const RELEASE: Release<'_> = Release { feed: "trainer", svn: 3, digest: &[0xab; 32] };

fn trusted_ledgers(ledgers: &[&Ledger]) -> Ledgers {
    let mut trusted = Ledgers::default();
    for ledger in ledgers {
        trusted.trust(ledger.name(), [ledger.key()]);
    }
    trusted
}

fn check(statement: &[u8], ledgers: &Ledgers) -> Result<VerifiedStatement, Rejection> {
    let mut trail = Trail::new();
    let outcome = verify(statement, ledgers, &mut trail);
    assert_eq!(CHECKS[..trail.passed().len()], *trail.passed());
    if let Err(why) = &outcome {
        assert_eq!(CHECKS[trail.passed().len()], why.check);
    }
    outcome
}

/// Returns a rejection caused by `wanted`, which must be a statement-specific check.
pub(super) fn provoke(wanted: Check) -> Rejection {
    let publisher = Publisher::new(NOW).unwrap();
    let ledger = Ledger::new("ledger.example", NOW).unwrap();
    let trusted = trusted_ledgers(&[&ledger]);
    let signed = publisher.sign(RELEASE).unwrap();
    let registered = ledger.register(&signed).unwrap();
    if wanted == Check::StatementSoftware {
        let release = check(&registered, &trusted).unwrap();
        let claims = Claims::from([(HOST_DATA.to_owned(), "cd".repeat(32).into())]);
        return EvidenceKind::of_unnamed().with_release(&claims, &release).unwrap_err();
    }
    let changed = |part: &[u8], offset: usize| {
        let at = registered.windows(part.len()).position(|window| window == part).unwrap();
        let mut changed = registered.clone();
        changed[at + offset] ^= 1;
        check(&changed, &trusted)
    };
    let outcome = match wanted {
        Check::StatementFormat => check(&registered[1..], &trusted),
        Check::StatementSignature => changed(&[0xab; 32], 0),
        Check::ReceiptFormat => check(&signed, &trusted),
        Check::ReceiptKey => check(&registered, &trusted_ledgers(&[&Ledger::new("ledger.example", NOW).unwrap()])),
        Check::ReceiptStatement => {
            let other = publisher.sign(Release { svn: 4, ..RELEASE }).unwrap();
            let receipts = Sign1::from_bytes(&registered).unwrap();
            let receipts: Vec<Vec<u8>> = receipts.receipts().into_iter().map(<[u8]>::to_vec).collect();
            let other = Sign1::from_bytes(&other).unwrap();
            check(&other.with_receipts(&receipts).unwrap(), &trusted)
        }
        Check::ReceiptSignature => changed(b"ce:2.12:", 4),
        Check::StatementChain => {
            let late = Ledger::new("ledger.example", NOW + 11 * 366 * 86_400).unwrap();
            check(&late.register(&signed).unwrap(), &trusted_ledgers(&[&late]))
        }
        _ => {
            let other = Publisher::new(NOW).unwrap();
            let signed = publisher.sign_as(&other.issuer(), RELEASE).unwrap();
            check(&ledger.register(&signed).unwrap(), &trusted)
        }
    };
    outcome.unwrap_err()
}

#[test]
fn verified_statement_reports_what_publisher_signed() {
    let publisher = Publisher::new(NOW).unwrap();
    let [one, two, stranger] = ["one.example", "two.example", "x.example"].map(|name| Ledger::new(name, NOW).unwrap());
    for digest in [&[1; 32][..], &[2; 48], &[3; 64]] {
        let release = Release { digest, ..RELEASE };
        let mut message = publisher.sign(release).unwrap();
        for ledger in [&two, &stranger, &one] {
            message = ledger.register(&message).unwrap();
        }
        let verified = check(&message, &trusted_ledgers(&[&one, &two])).unwrap();
        assert_eq!(
            (verified.issuer, verified.feed.as_deref(), verified.svn, verified.digest.as_deref()),
            (publisher.issuer(), Some("trainer"), Some(3), Some(digest))
        );
        let ledgers: Vec<(&str, i64, &str)> = verified
            .registrations
            .iter()
            .map(|registration| (registration.ledger.as_str(), registration.time, registration.transaction.as_str()))
            .collect();
        assert_eq!(ledgers, [("one.example", NOW, "2.12"), ("two.example", NOW, "2.12")]);
    }
}

#[test]
fn unprotected_certificates_require_protected_thumbprint() {
    let publisher = Publisher::new(NOW).unwrap();
    let ledger = Ledger::new("ledger.example", NOW).unwrap();
    let trusted = trusted_ledgers(&[&ledger]);
    let signed = publisher.sign_by_thumbprint(RELEASE).unwrap();
    let verified = check(&ledger.register(&signed).unwrap(), &trusted).unwrap();
    assert_eq!((verified.issuer, verified.svn), (publisher.issuer(), Some(3)));

    let claims = publisher.claims(&publisher.issuer(), RELEASE);
    let unprotected = HeaderBuilder::new().value(33, publisher.chain()).build();
    let other = Cbor::Array(vec![Cbor::from(-16), Cbor::Bytes(vec![1; 32])]);
    for protected in [HeaderBuilder::new(), HeaderBuilder::new().value(34, other)] {
        let signed = publisher.sign_with(&claims, protected, unprotected.clone(), RELEASE.digest);
        let why = check(&ledger.register(&signed.unwrap()).unwrap(), &trusted).unwrap_err();
        assert_eq!(why.check, Check::StatementSignature, "{why}");
    }
}

#[test]
fn signed_receipt_with_unsupported_header_is_rejected() {
    let signed = Publisher::new(NOW).unwrap().sign(RELEASE).unwrap();
    let ledger = Ledger::new("ledger.example", NOW).unwrap();
    let statement = Sign1::from_bytes(&ledger.register(&signed).unwrap()).unwrap();
    let template = statement.receipts()[0];
    let root = Sign1::from_bytes(template).unwrap().inclusion_proofs().unwrap()[0].root();
    let key = SigningKey::generate(Curve::P384).unwrap();
    let mut trusted = Ledgers::default();
    trusted.trust(ledger.name(), [LedgerKey::of(key.public().clone())]);
    let failed_check = |structure: i64, critical: HeaderParameter| {
        let mut receipt = CoseSign1::from_tagged_slice(template).unwrap();
        receipt.protected.original_data = None;
        let header = &mut receipt.protected.header;
        header.key_id = key.public().id().into_bytes();
        header.crit = HeaderBuilder::new().add_critical(critical).build().crit;
        header.rest.retain(|(label, _)| *label != Label::Int(395));
        header.rest.push((Label::Int(395), structure.into()));
        receipt.signature = key.sign(&receipt.tbs_detached_data(&root, b"")).unwrap();
        let message = statement.with_receipts(&[receipt.to_tagged_vec().unwrap()]).unwrap();
        check(&message, &trusted).err().map(|why| why.check)
    };
    assert_eq!(failed_check(2, HeaderParameter::CwtClaims), None);
    assert_eq!(failed_check(1, HeaderParameter::CwtClaims), Some(Check::ReceiptFormat));
    assert_eq!(failed_check(2, HeaderParameter::KidContext), Some(Check::ReceiptFormat));
}

#[test]
fn claims_are_parsed_in_several_encodings() {
    let publisher = Publisher::new(NOW).unwrap();
    let read = |time: Cbor, versions: &[Cbor], critical: HeaderParameter| {
        let mut claims = publisher.claims(&publisher.issuer(), RELEASE);
        claims.truncate(2);
        claims.push((Cbor::from(6), time));
        claims.extend(versions.iter().map(|version| (Cbor::from("svn"), version.clone())));
        let protected = HeaderBuilder::new().value(33, publisher.chain()).add_critical(critical);
        let signed = publisher.sign_with(&claims, protected, Header::default(), RELEASE.digest);
        let statement = Statement::from_bytes(&signed.unwrap())?;
        statement.check_signature()?;
        Ok::<_, Rejection>((statement.issued_at(), statement.svn()))
    };
    let known = HeaderParameter::CwtClaims;
    for (time, version, expected) in [
        (Cbor::from(NOW), Cbor::from(7), Some(7)),
        (Cbor::Float(1_800_000_000.75), Cbor::from("7"), Some(7)),
        (Cbor::Tag(1, Box::new(Cbor::from(NOW))), Cbor::from(statement::MAX_VERSION), Some(statement::MAX_VERSION)),
    ] {
        assert_eq!(read(time, &[version], known).unwrap(), (Some(NOW), expected));
    }
    assert_eq!(read(Cbor::from(NOW), &[], known).unwrap(), (Some(NOW), None));
    let seven = Cbor::from(7);
    for versions in [
        vec![Cbor::from("07")],
        vec![Cbor::from("seven")],
        vec![Cbor::from(-1)],
        vec![Cbor::Float(7.0)],
        vec![Cbor::from(statement::MAX_VERSION + 1)],
        vec![seven.clone(), seven.clone()],
    ] {
        let why = read(Cbor::from(NOW), &versions, known).unwrap_err();
        assert!(why.check == Check::StatementFormat && why.found.contains("(svn)"), "{versions:?}: {why}");
    }
    let why = read(Cbor::from(NOW), &[seven], HeaderParameter::KidContext).unwrap_err();
    assert!(why.found.contains("critical"), "{why}");
}

#[test]
fn legacy_hash_envelope_must_contain_digest_of_its_algorithm() {
    let signed = Publisher::new(NOW).unwrap().sign(RELEASE).unwrap();
    let mut message = CoseSign1::from_tagged_slice(&signed).unwrap();
    message.protected.original_data = None;
    message.protected.header.content_type = Some(ContentType::Text("application/json+cose-hash-v".into()));
    let (sha_256, sha_384) = (-16, -43);
    for (algorithm, expected) in [(sha_256, Some(RELEASE.digest)), (sha_384, None)] {
        let envelope = Cbor::Array(vec![algorithm.into(), RELEASE.digest.into()]);
        message.payload = Some(envelope.to_vec().unwrap());
        let statement = Statement::from_bytes(&message.clone().to_tagged_vec().unwrap()).unwrap();
        assert_eq!(statement.digest().as_deref(), expected);
    }
}

/// Verification must cover every part of the message: the statement, its certificates, the receipt and the receipt's
/// inclusion proof.
#[test]
fn corrupted_byte_in_registered_statement_is_rejected() {
    let publisher = Publisher::new(NOW).unwrap();
    let ledger = Ledger::new("ledger.example", NOW).unwrap();
    let trusted = trusted_ledgers(&[&ledger]);
    let signed = publisher.sign(RELEASE).unwrap();
    let message = ledger.register(&signed).unwrap();
    check(&message, &trusted).unwrap();
    let payload = message.windows(32).position(|window| window == [0xab; 32]).unwrap();
    for at in (0..message.len()).step_by(3) {
        let mut changed = message.clone();
        changed[at] ^= 0x10;
        let Err(why) = check(&changed, &trusted) else {
            panic!("byte {at} of {}", message.len());
        };
        if (payload..payload + 32).contains(&at) {
            assert_eq!(why.check, Check::StatementSignature);
        }
    }
}

fn samples() -> PathBuf {
    outside_samples::path("releases")
}

/// Returns the keys of the ledger that issued a genuine receipt.
fn genuine_keys(folder: &std::path::Path, receipt: &Value) -> Ledgers {
    let mut ledgers = Ledgers::default();
    if let (Some(name), Some(file)) = (receipt["issuer"].as_str(), receipt["keys"].as_str()) {
        let keys = fs::read(folder.join(file)).unwrap();
        ledgers.trust(name, LedgerKey::read_all(&keys).unwrap());
    }
    ledgers
}

#[test]
#[ignore = "needs $CGS_SAMPLES/releases"]
fn genuine_statements_verify_as_expected() {
    let folder = samples();
    let expected: Value = serde_json::from_slice(&fs::read(folder.join("expected.json")).unwrap()).unwrap();
    for (name, expected) in expected.as_object().unwrap() {
        let bytes = fs::read(folder.join(name)).unwrap();
        let statement = Statement::from_bytes(&bytes).unwrap_or_else(|why| panic!("{name}: {why}"));
        let claims = &expected["protected"]["15"];
        assert_eq!(Some(statement.issuer()), claims["1"].as_str(), "{name}");
        assert_eq!(statement.feed(), claims["2"].as_str(), "{name}");
        assert_eq!(statement.svn(), claims["svn"].as_u64(), "{name}");
        assert_eq!(statement.issued_at(), claims["6"].as_i64(), "{name}");
        assert_eq!(statement.check_signature().is_ok(), expected["signature"] == true, "{name}");
        let payload = expected["payload"].as_str().unwrap();
        if expected["protected"].get("258").is_some() {
            assert_eq!(statement.digest().map(hex::encode).as_deref(), Some(payload), "{name}");
        }
        let receipts = expected["receipts"].as_array().unwrap();
        assert_eq!(statement.receipts().count(), receipts.len(), "{name}");
        for (receipt, expected) in statement.receipts().zip(receipts) {
            if expected["unsupported"] == true {
                assert_eq!(receipt.unwrap_err().check, Check::ReceiptFormat, "{name}");
                continue;
            }
            let receipt = receipt.unwrap();
            let found = (receipt.ledger(), receipt.time(), receipt.transaction(), receipt.key_id());
            let kid = expected["kid"].as_str().unwrap().to_owned();
            let registered = expected["registered"].as_str().unwrap();
            let issued = expected["issued_at"].as_i64();
            assert_eq!(found, (expected["issuer"].as_str().unwrap(), issued, registered, kid), "{name}");
            let ledgers = genuine_keys(&folder, expected);
            statement.check_receipt(&receipt, &ledgers).unwrap();
            let verified = check(&bytes, &ledgers).unwrap_or_else(|why| panic!("{name}: {why}"));
            assert_eq!(verified.registrations.len(), 1, "{name}");
            let mut others = Ledgers::default();
            others.trust(receipt.ledger(), [Ledger::new("x", NOW).unwrap().key()]);
            assert_eq!(check(&bytes, &others).unwrap_err().check, Check::ReceiptKey, "{name}");
        }
        if receipts.iter().all(|receipt| receipt["unsupported"] == true) {
            assert_eq!(check(&bytes, &Ledgers::default()).unwrap_err().check, Check::ReceiptFormat);
        }
    }
}

#[test]
#[ignore = "needs $CGS_SAMPLES/releases"]
fn digest_is_read_from_both_hash_envelope_formats() {
    let folder = samples();
    let digest = |name: &str| {
        let statement = Statement::from_bytes(&fs::read(folder.join(name)).unwrap()).unwrap();
        statement.digest().map(hex::encode)
    };
    let old = "015abd7f5cc57a2dd94b7590f04ad8084273905ee33ec5cebeae62276a97f862";
    assert_eq!(digest("old-receipt.cose").as_deref(), Some(old));
    assert_eq!(digest("spdx-manifest.cose").map(|digits| digits.len()), Some(96));
    assert_eq!(digest("subject-policy.cose"), None, "a whole text");
}

#[test]
fn ledger_keys_are_parsed_in_all_formats() {
    let ledger = Ledger::new("ledger.example", NOW).unwrap();
    let key = ledger.key();
    let jwk = key.to_jwk();
    let set = json!({ "keys": [jwk, jwk, {"kty": "RSA", "n": "AQ", "e": "AQAB"}] });
    for document in [
        ledger.key_set().unwrap(),
        jwk.to_string().into_bytes(),
        set.to_string().into_bytes(),
        key.key().to_pem().into_bytes(),
    ] {
        assert_eq!(LedgerKey::read_all(&document).unwrap(), std::slice::from_ref(&key));
    }
    for wrong in
        [&b"{}"[..], b"[]", b"x", b"", b"\x80", b"-----BEGIN CERTIFICATE-----", b"{\"keys\":[{\"kty\":\"oct\"}]}"]
    {
        LedgerKey::read_all(wrong).unwrap_err();
    }
}

#[test]
#[ignore = "needs $CGS_SAMPLES/releases"]
fn published_ledger_keys_are_parsed() {
    let folder = samples();
    for (file, count) in [("esrp-cts-db.json", 2), ("esrp-cts-cp.jwks.json", 1), ("test-ledger.jwks.json", 1)] {
        let keys = fs::read(folder.join("keys").join(file)).unwrap();
        assert_eq!(LedgerKey::read_all(&keys).unwrap().len(), count, "{file}");
    }
}

#[test]
fn oversized_statement_is_rejected() {
    let why = Statement::from_bytes(&vec![0xd2; statement::MAX_BYTES + 1]).unwrap_err();
    assert!(why.found.contains("65537 bytes"), "{why}");
}

/// Returns the claims that identify the software for an evidence kind, each set to the same test digest.
fn software(kind: &EvidenceKind, bytes: usize) -> Claims {
    let value = |name: &str| match kind.form(name) {
        Some(ClaimForm::Base64(_)) => BASE64_STANDARD.encode([0xab; 32]),
        Some(ClaimForm::Text) => format!("sha256:{}", "ab".repeat(32)),
        _ => "ab".repeat(bytes),
    };
    let names = kind.software_claims().iter();
    names.map(|name| ((*name).to_owned(), value(name).into())).collect()
}

#[test]
fn policy_accepts_signed_version_instead_of_digest_for_each_kind() {
    let publisher = Publisher::new(NOW).unwrap();
    let ledger = Ledger::new("ledger.example", NOW).unwrap();
    let mut kinds = Vec::new();
    for kind in EvidenceKind::of_clean_rooms().filter(|kind| !kind.software_claims().is_empty()) {
        let claims = software(kind, if kind.name == "snp-caci" { 32 } else { 48 });
        let digest = kind.software_digest(&claims).unwrap();
        let signed = publisher.sign(Release { digest: &digest, ..RELEASE }).unwrap();
        let release = check(&ledger.register(&signed).unwrap(), &trusted_ledgers(&[&ledger])).unwrap();
        let mut claims = kind.with_release(&claims, &release).unwrap();
        let claim = |part: &str| kind.release_claim(part).unwrap();
        let mut policy = json!({
            claim("issuer"): [publisher.issuer()],
            claim("feed"): ["trainer"],
            claim("svn"): [3],
            claim("ledgers"): ["ledger.example", "other.example"],
        });
        for required in kind.required_claims().iter().filter(|name| !kind.software_claims().contains(name)) {
            claims.insert((*required).to_owned(), "x".into());
            policy[*required] = json!(["x"]);
        }
        let is_met = |change: &dyn Fn(&mut Value)| {
            let mut policy = policy.clone();
            change(&mut policy);
            Policy::from_json(policy.as_object().unwrap()).unwrap().is_met(&claims)
        };
        assert!(is_met(&|_| {}), "{}: {claims:?}", kind.name);
        // Some tools write the fingerprint in plain base64.
        let issuer = publisher.issuer();
        let (head, subject) = issuer.split_once("::").unwrap();
        let padded = format!("{}=::{subject}", head.replace('-', "+").replace('_', "/"));
        assert!(is_met(&|policy| policy[claim("issuer")] = json!([padded])));
        for (part, other) in [
            ("issuer", json!("did:x509:0:sha256:x::subject:CN:x")),
            ("feed", json!("other")),
            ("svn", json!(4)),
            ("ledgers", json!("ledger.example other.example")),
            ("ledgers", json!("")),
        ] {
            assert!(!is_met(&|policy| policy[claim(part)] = json!([other])), "{part}");
            let without = |policy: &mut Value| drop(policy.as_object_mut().unwrap().remove(&claim(part)));
            assert!(!is_met(&without), "without {part}");
        }
        kinds.push(kind.name);
    }
    assert_eq!(kinds, ["snp-caci", "snp-cvm", "tdx", "tdx-cvm", "nitro", "verifier-token"]);
    let registers = ["tdx_mrtd", "tdx_rtmr1", "tdx_rtmr2"].map(|name| (name.to_owned(), "ab".repeat(48).into()));
    let of_intel = EvidenceKind::named("verifier-token").unwrap();
    let digest = of_intel.software_digest(&Claims::from(registers));
    assert_eq!(digest, Some(crypto::sha256(&[0xab; 144]).to_vec()));
}
