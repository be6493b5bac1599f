//! Tests for the name and policy constraints that a CA places on all certificates below it (RFC 5280 sections 4.2.1.10
//! and 6.1).

use rcgen::{
    CertificateParams, CidrSubnet, CustomExtension, DistinguishedName, DnType, GeneralSubtree, KeyUsagePurpose,
    NameConstraints, SanType,
};

use super::{
    forge::{Authority, authority, params_with_common_name},
    makers::signer,
};
use crate::path_validation::check_path;

/// Builds a chain of root, intermediate and signer, and returns the reason why it is rejected, if any.
fn rejection_reason(root: CertificateParams, issuer: CertificateParams, signer: CertificateParams) -> Option<String> {
    let root = Authority::self_signed(root);
    let issuer = root.issue(issuer);
    let signer = issuer.issue(signer);
    check_path([&signer.certificate, &issuer.certificate, &root.certificate]).err()
}

fn ca_params(name: &str) -> CertificateParams {
    authority(name, KeyUsagePurpose::KeyCertSign)
}

fn name_constrained_ca(permitted: Vec<GeneralSubtree>, excluded: Vec<GeneralSubtree>) -> CertificateParams {
    let mut params = ca_params("limited");
    params.name_constraints = Some(NameConstraints { permitted_subtrees: permitted, excluded_subtrees: excluded });
    params
}

fn signer_with_alt_name(name: SanType) -> CertificateParams {
    let mut params = signer();
    params.subject_alt_names = vec![name];
    params
}

fn mail(address: &str) -> SanType {
    SanType::Rfc822Name(address.try_into().unwrap())
}

fn dns(name: &str) -> SanType {
    SanType::DnsName(name.try_into().unwrap())
}

fn uri(text: &str) -> SanType {
    SanType::URI(text.try_into().unwrap())
}

/// Creates an extension with the OID 2.5.29.`arc`.
fn extension(arc: u64, value: &[u8], is_critical: bool) -> CustomExtension {
    let mut extension = CustomExtension::from_oid_content(&[2, 5, 29, arc], value.to_vec());
    extension.set_criticality(is_critical);
    extension
}

/// Encodes a DER value whose content is shorter than 128 bytes.
fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    [&[tag, u8::try_from(content.len()).unwrap()], &content[..]].concat()
}

#[test]
fn name_constraints_match_according_to_name_type() {
    let mail_at = |base: &str| GeneralSubtree::Rfc822Name(base.into());
    let dns_at = |base: &str| GeneralSubtree::DnsName(base.into());
    let network = GeneralSubtree::IpAddress(CidrSubnet::V4([10, 0, 0, 0], [255, 0, 0, 0]));
    for (base, name, is_within) in [
        (mail_at("example.com"), mail("maker@example.com"), true),
        (mail_at("example.com"), mail("maker@EXAMPLE.com"), true),
        (mail_at("example.com"), mail("maker@elsewhere.example"), false),
        (mail_at("example.com"), mail("maker@mail.example.com"), false),
        (mail_at(".example.com"), mail("maker@mail.example.com"), true),
        (mail_at(".example.com"), mail("maker@example.com"), false),
        (mail_at("maker@example.com"), mail("maker@example.com"), true),
        (mail_at("maker@example.com"), mail("other@example.com"), false),
        (dns_at("example.com"), dns("example.com"), true),
        (dns_at("example.com"), dns("a.b.example.com"), true),
        (dns_at("example.com"), dns("badexample.com"), false),
        (dns_at(".example.com"), dns("example.com"), false),
        (dns_at(".example.com"), dns("a.example.com"), true),
        (network.clone(), SanType::IpAddress([10, 1, 2, 3].into()), true),
        (network, SanType::IpAddress([11, 1, 2, 3].into()), false),
    ] {
        let of = |permitted, excluded| {
            rejection_reason(
                ca_params("root"),
                name_constrained_ca(permitted, excluded),
                signer_with_alt_name(name.clone()),
            )
        };
        assert_eq!(of(vec![base.clone()], vec![]).is_none(), is_within, "{base:?} {name:?}");
        assert_eq!(of(vec![], vec![base.clone()]).is_some(), is_within, "{base:?} {name:?}");
    }
}

#[test]
fn uri_constraints_apply_to_host() {
    let permitted = |base: &str| {
        let subtrees = der(0xa0, &[&der(0x30, &[&der(0x86, &[base.as_bytes()])])]);
        let mut params = ca_params("limited");
        params.custom_extensions = vec![extension(30, &der(0x30, &[&subtrees]), true)];
        params
    };
    for (base, name, is_taken) in [
        ("example.com", "https://example.com/a", true),
        ("example.com", "https://user@example.com:8443?a", true),
        ("example.com", "https://a.example.com", false),
        (".example.com", "https://a.example.com", true),
        ("example.com", "https://10.0.0.1/example.com", false),
        ("example.com", "urn:example.com", false),
    ] {
        let found = rejection_reason(ca_params("root"), permitted(base), signer_with_alt_name(uri(name)));
        assert_eq!(found.is_none(), is_taken, "{base} {name}: {found:?}");
    }
}

#[test]
fn constraints_cover_whole_chain_and_errors_identify_certificate() {
    let permitted = |name: &str| {
        let mut base = DistinguishedName::new();
        base.push(DnType::OrganizationName, name);
        vec![GeneralSubtree::DirectoryName(base)]
    };
    let of = |organization: &str, mut params: CertificateParams| {
        let mut name = DistinguishedName::new();
        name.push(DnType::OrganizationName, organization);
        name.push(DnType::CommonName, "someone");
        params.distinguished_name = name;
        params
    };
    let root = || name_constrained_ca(permitted("Birch  AG"), vec![]);
    let issuer = |name: &str| of(name, ca_params("issuer"));
    assert_eq!(rejection_reason(root(), issuer("birch ag"), of("Birch AG", signer())), None);
    assert_eq!(
        rejection_reason(root(), issuer("Birch AG"), of("Ada", signer())).as_deref(),
        Some("O=Ada, CN=someone: the name O=Ada, CN=someone is not permitted under the name constraints of CN=limited")
    );
    let found = rejection_reason(root(), issuer("Ada"), of("Birch AG", signer())).unwrap();
    assert!(found.starts_with("O=Ada, CN=someone: "), "{found}");
    let mut with_mail = of("Birch AG", signer());
    let address = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
    with_mail.distinguished_name.push(address, "maker@elsewhere.example");
    let only_mail = name_constrained_ca(vec![GeneralSubtree::Rfc822Name("example.com".into())], vec![]);
    assert!(rejection_reason(only_mail, issuer("Birch AG"), with_mail).is_some(), "an address in the subject");
}

#[test]
fn unsupported_name_types_are_rejected_only_if_constrained() {
    let other = SanType::OtherName((vec![1, 2, 3], "x".into()));
    let subtrees = der(0xa0, &[&der(0x30, &[&der(0x88, &[&[0x2a, 3]])])]);
    let mut limited = ca_params("limited");
    limited.custom_extensions = vec![extension(30, &der(0x30, &[&subtrees]), true)];
    assert_eq!(rejection_reason(ca_params("root"), limited.clone(), signer_with_alt_name(other)), None);
    limited.custom_extensions = vec![extension(30, &[5, 0], true)];
    let found = rejection_reason(ca_params("root"), limited, signer()).unwrap();
    let place = "in the issuer's certificate (CN=limited): the critical extension 2.5.29.30 is malformed";
    assert!(found.contains(place), "{found}");
}

#[test]
fn ca_can_require_recognised_policies() {
    const A: &[u8] = &[6, 2, 0x2a, 3];
    const B: &[u8] = &[6, 2, 0x2a, 4];
    const ANY: &[u8] = &[6, 4, 0x55, 0x1d, 0x20, 0];
    let policies = |oids: &[&[u8]]| {
        let list: Vec<Vec<u8>> = oids.iter().map(|oid| der(0x30, &[oid])).collect();
        extension(32, &der(0x30, &list.iter().map(Vec::as_slice).collect::<Vec<_>>()), true)
    };
    let required = || extension(36, &der(0x30, &[&[0x80, 1, 0]]), true);
    let mapped = || extension(33, &der(0x30, &[&der(0x30, &[A, B])]), true);
    let no_mapping = || extension(36, &der(0x30, &[&[0x80, 1, 0], &[0x81, 1, 0]]), true);
    let no_any = || extension(54, &[2, 1, 0], true);
    let with = |mut params: CertificateParams, extensions: Vec<CustomExtension>| {
        params.custom_extensions.extend(extensions);
        params
    };
    for (what, upper, issuer, signer_has, is_taken) in [
        ("nothing is required", vec![], vec![policies(&[A])], vec![], true),
        ("none", vec![], vec![policies(&[A]), required()], vec![], false),
        ("the same", vec![], vec![policies(&[A]), required()], vec![policies(&[A])], true),
        ("another", vec![], vec![policies(&[A]), required()], vec![policies(&[B])], false),
        ("one of any", vec![], vec![policies(&[ANY]), required()], vec![policies(&[B])], true),
        ("any", vec![], vec![policies(&[A]), required()], vec![policies(&[ANY])], true),
        ("any, which is inhibited", vec![], vec![policies(&[A]), required(), no_any()], vec![policies(&[ANY])], false),
        ("a mapped one", vec![], vec![policies(&[A]), required(), mapped()], vec![policies(&[B])], true),
        (
            "a mapped one, where mapping is inhibited",
            vec![policies(&[A]), no_mapping()],
            vec![policies(&[A]), mapped()],
            vec![policies(&[B])],
            false,
        ),
    ] {
        let root = Authority::self_signed(ca_params("root"));
        let upper = root.issue(with(ca_params("upper"), if upper.is_empty() { vec![policies(&[ANY])] } else { upper }));
        let issuer = upper.issue(with(ca_params("issuer"), issuer));
        let signer = issuer.issue(with(params_with_common_name("signer"), signer_has));
        let chain = [&signer, &issuer, &upper, &root].map(|ca| &ca.certificate);
        let found = check_path(chain).err();
        assert_eq!(found.is_none(), is_taken, "{what}: {found:?}");
    }
}
