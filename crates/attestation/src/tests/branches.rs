//! Tests for rejections that cannot be triggered by flipping a single bit in genuine evidence.

use crypto::{Certificate, SigningKey};
use rcgen::{CustomExtension, DnType, DnValue, Issuer, KeyPair, KeyUsagePurpose};
use serde_json::{Value, json};

use super::{
    forge::{self, Authority, authority, params_with_common_name},
    makers::{TestUvmVendor, USAGE, signer},
    samples::{failed_cvm_check, machine},
};
use crate::{
    Check, EvidenceKind, Trail,
    cvm::{Quote, RuntimeClaims},
    did,
    snp::{self, ChipKey, Family, Report},
};

#[test]
fn malformed_aik_certificate_is_rejected() {
    for der in [vec![0x30, 0], vec![0x05, 0, 0, 0], vec![0x30]] {
        let found = failed_cvm_check(&machine(), |changed| changed.aik_certificate = Some(der.clone()));
        assert_eq!(found, Some(Check::AikCertificate), "{der:?}");
    }
}

#[test]
fn runtime_claims_key_requires_all_jwk_fields() {
    let key = |change: &dyn Fn(&mut Value)| {
        let mut claims: Value = {
            let evidence = machine();
            let (_, claims) = crate::cvm::parts(&evidence.hcl_report, None).unwrap();
            serde_json::from_slice(claims).unwrap()
        };
        let keys = claims["keys"].as_array_mut().unwrap();
        change(keys.iter_mut().find(|key| key["kid"] == "HCLAkPub").unwrap());
        RuntimeClaims::parse(claims.to_string().as_bytes()).map_err(|rejection| rejection.check)
    };
    assert!(key(&|_| ()).is_ok());
    for name in ["kty", "n", "e"] {
        for value in [None, Some(json!(5)), Some(json!(""))] {
            let changed = key(&|key| {
                let members = key.as_object_mut().unwrap();
                members.remove(name);
                members.extend(value.clone().map(|value| (name.to_owned(), value)));
            });
            assert_eq!(changed, Err(Check::HclClaims), "{name}: {value:?}");
        }
    }
}

#[test]
fn truncated_quotes_are_rejected() {
    let genuine = machine().quote;
    let attest = Quote::parse(&genuine).unwrap().attest();
    for length in 0..genuine.len() {
        assert!(Quote::parse(&genuine[..length]).is_err(), "{length}");
    }
    let behind = &genuine[2 + attest.len()..];
    for length in 0..attest.len() {
        let size = u16::try_from(length).unwrap().to_be_bytes();
        let cut = [&size, &attest[..length], behind].concat();
        assert_eq!(Quote::parse(&cut).unwrap_err().check, Check::QuoteFormat, "{length}");
    }
}

#[test]
fn percent_decode_requires_two_hex_digits() {
    for text in ["%", "%4", "%4g", "a%", "%%41"] {
        assert_eq!(did::percent_decode(text), None, "{text}");
    }
    assert_eq!(did::percent_decode("%41").as_deref(), Some("A"));
}

#[test]
fn cvm_evidence_fields_must_be_base64() {
    let read = |name: &str| {
        let mut evidence = json!({"tpmQuote": "", "hclReport": "", "snpReport": "", "aikCert": "", "pcrs": {}});
        let mut nonce = json!("");
        match name {
            "nonce" => nonce = json!("?"),
            "pcrs" => evidence["pcrs"]["0"] = json!("?"),
            name => evidence[name] = json!("?"),
        }
        let json = json!({"evidence": evidence, "nonce": nonce, "platformCertificates": ""});
        EvidenceKind::parse_any(json.to_string().as_bytes()).map_err(|rejection| rejection.found)
    };
    for name in ["tpmQuote", "hclReport", "snpReport", "aikCert", "pcrs", "nonce"] {
        let expected = format!("invalid base64 in {name}");
        assert!(read(name).unwrap_err().starts_with(&expected), "{name}");
    }
    let json = json!({"measurement": "", "host_data": "00".repeat(32), "report_data": "?"});
    let found = EvidenceKind::parse_any(json.to_string().as_bytes()).unwrap_err().found;
    assert!(found.starts_with("invalid base64 in report_data"), "{found}");
}

/// Creates an extension whose value has the wrong ASN.1 type for its OID.
fn malformed(oid: &[u64]) -> CustomExtension {
    CustomExtension::from_oid_content(oid, vec![0x05, 0])
}

#[test]
fn malformed_extensions_are_rejected() {
    const KEY_USAGE: [u64; 4] = [2, 5, 29, 15];
    let with = |mut params: rcgen::CertificateParams, usage: bool| {
        if usage {
            params.key_usages.clear();
            params.custom_extensions.push(malformed(&KEY_USAGE));
        }
        params
    };
    let issuer = |usage| with(authority("issuer", KeyUsagePurpose::KeyCertSign), usage);
    let of = |issuer, signer| TestUvmVendor::from_params(Authority::root("root", 1), issuer, signer).verify().err();
    assert_eq!(of(issuer(false), signer()), None);
    assert_eq!(of(issuer(false), with(signer(), true)), Some(Check::UvmChain), "the signer's use");
    assert_eq!(of(issuer(true), signer()), Some(Check::UvmChain), "the issuer's use");
    let mut constrained = params_with_common_name("issuer");
    constrained.custom_extensions.push(malformed(&[2, 5, 29, 19]));
    assert_eq!(of(constrained, signer()), Some(Check::UvmChain), "the issuer's constraints");
}

/// Re-signs a certificate with its version changed to 2.
fn resign_as_version_2(one: &Certificate, issuer: &SigningKey) -> Certificate {
    let der = one.der();
    let length = usize::from(u16::from_be_bytes([der[6], der[7]])) + 4;
    let mut signed = der[4..4 + length].to_vec();
    let version = signed.windows(5).position(|window| window == [0xa0, 3, 2, 1, 2]).unwrap();
    signed[version + 4] = 1;
    let raw = issuer.sign(&signed).unwrap();
    let integer = |bytes: &[u8]| [&[2, 49, 0], bytes].concat();
    let signature = [integer(&raw[..48]), integer(&raw[48..])];
    // DER allows a leading zero only if the integer would otherwise be negative.
    let signature: Vec<u8> = signature
        .iter()
        .flat_map(|encoded| {
            let significant = encoded[3..].iter().position(|byte| *byte != 0).unwrap() + 3;
            let zero: &[u8] = if encoded[significant] >= 0x80 { &[0] } else { &[] };
            let bytes = [zero, &encoded[significant..]].concat();
            [&[2, u8::try_from(bytes.len()).unwrap()], &bytes[..]].concat()
        })
        .collect();
    let signature = [&[0x30, u8::try_from(signature.len()).unwrap()], &signature[..]].concat();
    let algorithm = [0x30, 10, 6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 3];
    let bits = [&[3, u8::try_from(signature.len() + 1).unwrap(), 0], &signature[..]].concat();
    let content = [&signed[..], &algorithm, &bits].concat();
    let size = u16::try_from(content.len()).unwrap().to_be_bytes();
    Certificate::from_der(&[&[0x30, 0x82], &size[..], &content].concat()).unwrap()
}

#[test]
fn non_v3_certificate_is_rejected() {
    let mut maker = TestUvmVendor::new();
    assert!(maker.verify().is_ok());
    let older = resign_as_version_2(&maker.chain[0].certificate, &maker.chain[1].key);
    older.verify_peer(&maker.chain[1].certificate).unwrap();
    maker.chain[0].certificate = older;
    assert_eq!(maker.verify().err(), Some(Check::UvmChain));
}

/// Issues a certificate for an unsupported key type (Ed25519).
fn issue_ed25519_certificate(issuer: &Authority, params: rcgen::CertificateParams) -> Certificate {
    let pair = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let der = issuer.key.to_pkcs8_der().unwrap();
    let own = KeyPair::from_pkcs8_der_and_sign_algo(&der.as_slice().into(), &rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    let signed = params.signed_by(&pair, &Issuer::from_params(issuer.params(), own)).unwrap();
    Certificate::from_der(signed.der()).unwrap()
}

#[test]
fn uvm_signer_with_unsupported_key_type_is_rejected() {
    let mut maker = TestUvmVendor::new();
    maker.chain[0].certificate = issue_ed25519_certificate(&maker.chain[1], signer());
    assert_eq!(maker.verify().err(), Some(Check::UvmSignature));
}

#[test]
fn chip_with_unsupported_key_type_is_rejected() {
    let maker = forge::ChipChainBuilder::for_vcek(Family::Milan);
    let (root, intermediate, chip) = maker.authorities();
    let other = issue_ed25519_certificate(&intermediate, chip.params().clone());
    let certificates = [other, intermediate.certificate.clone(), root.certificate.clone()];
    let mut trail = Trail::new();
    let chain = snp::Chain::verify_under_root(certificates, Family::Milan, &mut trail).unwrap();
    let report = Report::parse(&forge::report(Family::Milan), &mut trail).unwrap();
    assert_eq!(snp::verify_against_chain(report, chain, None, &mut trail).unwrap_err().check, Check::ReportSignature);
}

#[test]
fn chip_certificate_requires_single_common_name() {
    let common_name = DnType::CustomDnType(vec![2, 5, 4, 3]);
    let chain = |change: &dyn Fn(&mut rcgen::CertificateParams)| {
        let (root, intermediate, chip) = forge::ChipChainBuilder::for_vcek(Family::Milan).authorities();
        let mut params = chip.params().clone();
        change(&mut params);
        let certificates = [intermediate.issue(params).certificate, intermediate.certificate, root.certificate];
        snp::Chain::verify_under_root(certificates, Family::Milan, &mut Trail::new())
            .err()
            .map(|rejection| rejection.check)
    };
    assert_eq!(chain(&|_| ()), None);
    assert_eq!(
        chain(&|params| params.distinguished_name = params_with_common_name("").distinguished_name),
        Some(Check::ChainNames)
    );
    assert_eq!(chain(&|params| params.distinguished_name = Default::default()), Some(Check::ChainNames), "none");
    let twice = |params: &mut rcgen::CertificateParams| params.distinguished_name.push(common_name.clone(), "SEV-VCEK");
    assert_eq!(chain(&twice), Some(Check::ChainNames), "two");
    let wide = DnValue::BmpString("SEV-VCEK".try_into().unwrap());
    let in_another_type = |params: &mut rcgen::CertificateParams| {
        params.distinguished_name = Default::default();
        params.distinguished_name.push(DnType::CommonName, wide.clone());
    };
    assert_eq!(chain(&in_another_type), Some(Check::ChainNames), "one of another type");
}

#[test]
fn amd_extensions_must_be_der() {
    let maker = forge::ChipChainBuilder::for_vcek(Family::Milan).with(&[2], Some(&[0x16, 5, 65]));
    let found = maker.make().chain(&mut Trail::new()).err().map(|rejection| rejection.check);
    assert_eq!(found, Some(Check::ChainExtensions));
}

#[test]
fn missing_amd_extension_is_reported() {
    let without =
        forge::ChipChainBuilder::for_vcek(Family::Milan).with(&[2], None).make().chain(&mut Trail::new()).unwrap_err();
    assert_eq!((without.expected.as_str(), without.found.as_str()), ("one well-formed product name", "none"));
}

#[test]
fn root_with_zero_path_length_can_issue_signer() {
    let root = Authority::root("root", 0);
    let signer = root.issue(signer());
    let mut maker = TestUvmVendor::with_chain(vec![signer, root]);
    maker.iss = Some(maker.did(1, &format!("::eku:{USAGE}")).into());
    assert!(maker.verify().is_ok(), "none, and none there");
}

#[test]
fn rejection_reports_signing_key_type() {
    let rejection = |number: u8| {
        let mut report = forge::report(Family::Milan);
        report[0x48] = number << 2;
        forge::ChipChainBuilder::for_vcek(Family::Milan).make().verify(&mut report).unwrap_err()
    };
    for (number, expected) in [(1, "1 (VLEK)"), (7, "7 (none, because the host disabled signing)"), (3, "3 (reserved)")]
    {
        let rejection = rejection(number);
        assert_eq!((rejection.check, rejection.found.as_str()), (Check::ReportSigningKey, expected));
        assert_eq!(rejection.expected, "0 (VCEK)");
    }
    let lent =
        forge::ChipChainBuilder::for_vlek(Family::Milan).make().verify(&mut forge::report(Family::Milan)).unwrap_err();
    assert_eq!((lent.expected.as_str(), lent.found.as_str()), ("1 (VLEK)", "0 (VCEK)"));
    assert_eq!([ChipKey::Vcek, ChipKey::Vlek].map(ChipKey::name), ["VCEK", "VLEK"]);
}
