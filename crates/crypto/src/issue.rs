//! Issues certificates for the service, its nodes and members.
//!
//! The certificates follow CCF's conventions. Serial numbers are 16 random bytes, the service is a CA with path length
//! 1, and `not_after` is `not_before` plus the number of days, minus one second.

mod authority;
mod request;
mod subject;

use base64::prelude::*;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PublicKeyData, SanType, SerialNumber, SignatureAlgorithm,
};
use time::{Duration, OffsetDateTime};
use x509_parser::{asn1_rs::Tag, prelude::AttributeTypeAndValue};

use crate::{
    Certificate, CryptoError, Curve, PublicKey, Result, SigningKey, certificate::DIGEST_URI_PREFIX, random_bytes,
};
pub use authority::{
    Leaf, Period, authority, authority_of_services, certify_service, endorse_earlier_service, serial_from, signer,
    successor_certificate,
};
pub use request::{endorse_request, fulfils_request, requested_key, signing_request};
pub use subject::Validity;

/// Creates the self-signed service certificate, which is the CA for the service's nodes.
///
/// # Errors
/// Returns [`CryptoError::Certificate`] if the subject or a date cannot be represented in X.509.
pub fn service_certificate(key: &SigningKey, common_name: &str, validity: Validity) -> Result<Certificate> {
    self_sign_service(key, subject::from_common_name(common_name)?, validity)
}

/// Renews the self-signed service certificate with the same key and subject and a new validity period.
///
/// # Errors
/// Returns [`CryptoError::Certificate`] if `current` does not match `key`, or a date cannot be represented in X.509.
pub fn renew_service_certificate(key: &SigningKey, current: &Certificate, validity: Validity) -> Result<Certificate> {
    check_certificate_matches_key(key, current)?;
    let renewed = self_sign_service(key, subject_of(current)?, validity)?;
    if raw_subject(&renewed)? == raw_subject(current)? {
        return Ok(renewed);
    }
    Err(certificate_error(format!("the subject {} cannot be re-encoded unchanged", current.subject())))
}

fn check_certificate_matches_key(key: &SigningKey, certificate: &Certificate) -> Result<()> {
    if certificate.public_key()? == *key.public() {
        return Ok(());
    }
    Err(CryptoError::Certificate("the service certificate does not match the service key".into()))
}

fn self_sign_service(key: &SigningKey, name: DistinguishedName, validity: Validity) -> Result<Certificate> {
    finish(service_params(name, validity)?.self_signed(&key_pair(key)?))
}

/// Returns the certificate parameters for a service key, which acts as the CA for node certificates.
fn service_params(name: DistinguishedName, validity: Validity) -> Result<CertificateParams> {
    let mut params = params(name, validity)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    Ok(params)
}

/// Creates a self-signed certificate for a member, or for a node that the service has not endorsed yet.
///
/// # Errors
/// Fails in the same cases as [`service_certificate`].
pub fn self_signed(key: &SigningKey, common_name: &str, names: &[String], validity: Validity) -> Result<Certificate> {
    let mut params = params(distinguished_name(common_name), validity)?;
    params.subject_alt_names = subject_alt_names(names)?;
    params.is_ca = IsCa::ExplicitNoCa;
    finish(params.self_signed(&key_pair(key)?))
}

/// Creates a node certificate signed by the service. Each entry in `names` has the form `iPAddress:127.0.0.1` or
/// `dNSName:localhost`.
///
/// # Errors
/// Fails in the same cases as [`service_certificate`].
pub fn node_certificate(
    node: &PublicKey,
    common_name: &str,
    names: &[String],
    validity: Validity,
    service: &SigningKey,
    service_certificate: &Certificate,
) -> Result<Certificate> {
    let name = distinguished_name(common_name);
    let names = subject_alt_names(names)?;
    endorse(node, name, names, validity, service, service_certificate)
}

/// Returns whether a certificate has the subject and the alternative names that [`node_certificate`] would give it.
pub fn has_names(certificate: &Certificate, common_name: &str, names: &[String]) -> bool {
    subject_alt_names(names).is_ok_and(|names| is_named(certificate, &distinguished_name(common_name), &names))
}

fn is_named(certificate: &Certificate, subject: &DistinguishedName, names: &[SanType]) -> bool {
    subject_of(certificate).is_ok_and(|own| own == *subject)
        && subject_alt_names(&certificate.host_names()).is_ok_and(|own| own == names)
}

/// Creates the certificate that a node uses to sign statements. It matches the node certificate but omits the subject
/// alternative names, because did:x509 verifiers reject certificates with IP addresses.
///
/// # Errors
/// Fails in the same cases as [`service_certificate`].
pub fn statement_certificate(
    node: &Certificate,
    service: &SigningKey,
    service_certificate: &Certificate,
) -> Result<Certificate> {
    const DAY: i64 = 86_400;
    let days = (node.not_after() + 1 - node.not_before()) / DAY;
    let validity = Validity { from: node.not_before(), days: days.try_into().map_err(certificate_error)? };
    let name = subject_of(node)?;
    endorse(&node.public_key()?, name, Vec::new(), validity, service, service_certificate)
}

fn endorse(
    key: &PublicKey,
    name: DistinguishedName,
    names: Vec<SanType>,
    validity: Validity,
    service: &SigningKey,
    service_certificate: &Certificate,
) -> Result<Certificate> {
    let mut params = params(name, validity)?;
    params.subject_alt_names = names;
    params.is_ca = IsCa::ExplicitNoCa;
    signed_by(service, service_certificate, &params, key.spki_der())
}

/// Issues a certificate for the public key in `spki_der` (SubjectPublicKeyInfo DER).
///
/// # Errors
/// Returns [`CryptoError::Certificate`] if the issuer's certificate does not match the issuer's key.
fn signed_by(
    issuer: &SigningKey,
    certificate: &Certificate,
    params: &CertificateParams,
    spki_der: &[u8],
) -> Result<Certificate> {
    check_certificate_matches_key(issuer, certificate)?;
    let issuer = Issuer::from_ca_cert_der(&certificate.der().into(), key_pair(issuer)?).map_err(certificate_error)?;
    let subject = rcgen::SubjectPublicKeyInfo::from_der(spki_der).map_err(certificate_error)?;
    finish(params.signed_by(&subject, &issuer))
}

fn params(name: DistinguishedName, validity: Validity) -> Result<CertificateParams> {
    let mut params = CertificateParams::default();
    params.not_before = OffsetDateTime::from_unix_timestamp(validity.from).map_err(certificate_error)?;
    let length = Duration::days(validity.days.into()) - Duration::seconds(1);
    let end = params.not_before.checked_add(length);
    params.not_after = end.ok_or_else(|| {
        certificate_error(format!("a validity period of {} days would end after the year 9999", validity.days))
    })?;
    let mut serial = random_bytes::<16>()?;
    serial[0] &= 0x7f;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params.distinguished_name = name;
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// Builds a certificate subject that contains only a common name. The name's length is not limited, so that nodes and
/// members can keep names that older cgs versions accepted.
fn distinguished_name(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name.strip_prefix("CN=").unwrap_or(common_name));
    name
}

fn subject_alt_names(names: &[String]) -> Result<Vec<SanType>> {
    let parse = |name: &String| match name.split_once(':') {
        Some(("iPAddress", ip)) => ip.parse().map(SanType::IpAddress).map_err(certificate_error),
        Some(("dNSName", dns)) => dns.try_into().map(SanType::DnsName).map_err(certificate_error),
        _ => Err(CryptoError::Certificate(format!(
            "{name:?} is not a valid subject alternative name. Use iPAddress:… or dNSName:…"
        ))),
    };
    names.iter().map(parse).collect()
}

fn algorithm(curve: Curve) -> &'static SignatureAlgorithm {
    match curve {
        Curve::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
        Curve::P384 => &rcgen::PKCS_ECDSA_P384_SHA384,
        Curve::P521 => &rcgen::PKCS_ECDSA_P521_SHA512,
    }
}

fn key_pair(key: &SigningKey) -> Result<KeyPair> {
    let pkcs8 = key.to_pkcs8_der()?;
    KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8.as_slice().into(), algorithm(key.curve())).map_err(certificate_error)
}

fn finish(made: Result<rcgen::Certificate, rcgen::Error>) -> Result<Certificate> {
    Certificate::from_der(made.map_err(certificate_error)?.der())
}

#[expect(clippy::needless_pass_by_value, reason = "signature required by map_err")]
fn certificate_error(why: impl ToString) -> CryptoError {
    CryptoError::Certificate(why.to_string())
}

/// Wraps a public key of any type in a certificate, for consumers that accept keys only in that form (`x5c` in JSON Web
/// Keys, RFC 7517 section 4.7). The certificate endorses nothing, because its signing key is discarded immediately.
///
/// # Errors
/// Returns [`crate::CryptoError::Certificate`] if the key cannot be represented in X.509.
pub fn carrier(spki_der: &[u8], common_name: &str, validity: Validity) -> Result<Certificate> {
    let key = SigningKey::generate(Curve::P256)?;
    let signer = service_certificate(&key, common_name, validity)?;
    let mut params = params(distinguished_name(common_name), validity)?;
    params.is_ca = IsCa::ExplicitNoCa;
    signed_by(&key, &signer, &params, spki_der)
}

// Helpers that copy a certificate's subject without changing its encoding.

/// Copies a certificate's subject, attribute by attribute.
fn subject_of(certificate: &Certificate) -> Result<DistinguishedName> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate.der()).map_err(certificate_error)?;
    let mut name = DistinguishedName::new();
    for attribute in parsed.subject().iter_attributes() {
        let number: Vec<u64> = attribute.attr_type().iter().into_iter().flatten().collect();
        name.push(DnType::from_oid(&number), attribute_value(attribute)?);
    }
    Ok(name)
}

/// Returns the subject's raw bytes, which verifiers compare when matching an issuer to a subject.
fn raw_subject(certificate: &Certificate) -> Result<Vec<u8>> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate.der()).map_err(certificate_error)?;
    Ok(parsed.subject().as_raw().to_vec())
}

fn attribute_value(attribute: &AttributeTypeAndValue<'_>) -> Result<DnValue> {
    let text = attribute.as_str().map_err(certificate_error)?;
    match attribute.attr_value().tag() {
        Tag::PrintableString => text.try_into().map(DnValue::PrintableString).map_err(certificate_error),
        Tag::Ia5String => text.try_into().map(DnValue::Ia5String).map_err(certificate_error),
        _ => Ok(DnValue::Utf8String(text.to_owned())),
    }
}

// Certificates for externally held keys, such as keys in a hardware token.

/// Creates a self-signed member certificate with an external signer. The `sign` callback must sign its argument using
/// the curve's hash function and return r ‖ s, or `None` on failure.
///
/// # Errors
/// Returns [`CryptoError::Certificate`] if `sign` fails, or the subject or a date cannot be represented in X.509.
pub fn self_signed_by(
    key: &PublicKey,
    common_name: &str,
    validity: Validity,
    sign: impl Fn(&[u8]) -> Option<Vec<u8>>,
) -> Result<Certificate> {
    member_certificate(key, common_name, None, validity, sign)
}

/// Creates a self-signed member certificate.
///
/// A renewed certificate carries `member_id`, the digest of the member's first certificate, as a subject alternative
/// name (`ni:///sha-256;…`, RFC 6920). Only the member's own tools read this name. The service does not trust it.
///
/// # Errors
/// Fails in the same cases as [`self_signed_by`], or if `member_id` is not 64 hexadecimal digits.
pub fn member_certificate(
    key: &PublicKey,
    common_name: &str,
    member_id: Option<&str>,
    validity: Validity,
    sign: impl Fn(&[u8]) -> Option<Vec<u8>>,
) -> Result<Certificate> {
    let mut params = params(distinguished_name(common_name), validity)?;
    params.is_ca = IsCa::ExplicitNoCa;
    if let Some(id) = member_id {
        let digest = hex::decode(id).map_err(certificate_error)?;
        let name = format!("{DIGEST_URI_PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(digest));
        params.subject_alt_names = vec![SanType::URI(name.try_into().map_err(certificate_error)?)];
    }
    finish(params.self_signed(&RemoteKey { key, sign }))
}

struct RemoteKey<'a, F> {
    key: &'a PublicKey,
    sign: F,
}

impl<F> PublicKeyData for RemoteKey<'_, F> {
    fn der_bytes(&self) -> &[u8] {
        self.key.point()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        algorithm(self.key.curve())
    }
}

impl<F: Fn(&[u8]) -> Option<Vec<u8>>> rcgen::SigningKey for RemoteKey<'_, F> {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let signature = (self.sign)(message).and_then(|signature| self.key.curve().signature_to_der(&signature));
        signature.ok_or(rcgen::Error::RemoteKeyError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Curve, PeerPublicKey, SigningKey, wrap::generate_rsa_pair};

    const VALIDITY: Validity = Validity { from: 1_700_000_000, days: 2 };

    #[test]
    fn node_certificate_verifies_only_against_issuing_service() {
        let service = SigningKey::generate(Curve::P384).unwrap();
        let certificate = service_certificate(&service, "CCF Service", VALIDITY).unwrap();
        assert_eq!(certificate.subject(), "CN=CCF Service");
        assert_eq!(certificate.not_after() - certificate.not_before(), 2 * 86_400 - 1);
        certificate.verify_issued_by(&certificate).unwrap();
        let node = SigningKey::generate(Curve::P384).unwrap();
        let names = ["iPAddress:127.0.0.1".to_owned(), "dNSName:localhost".to_owned()];
        let endorsed =
            node_certificate(node.public(), "CN=CCF Node", &names, VALIDITY, &service, &certificate).unwrap();
        endorsed.verify_issued_by(&certificate).unwrap();
        assert_eq!(&endorsed.public_key().unwrap(), node.public());
        let signer = statement_certificate(&endorsed, &service, &certificate).unwrap();
        signer.verify_issued_by(&certificate).unwrap();
        let parts = |cert: &Certificate| (cert.subject().to_owned(), cert.not_after(), cert.public_key().unwrap());
        assert_eq!(parts(&signer), parts(&endorsed));
        assert!(!signer.der().windows(9).any(|part| part == b"localhost"));
        let own = self_signed(&node, "CCF Node", &names, VALIDITY).unwrap();
        assert_eq!(own.verify_issued_by(&certificate), Err(CryptoError::Signature));
        assert_eq!(Certificate::from_pem(&endorsed.to_pem()).unwrap(), endorsed);
    }

    #[test]
    fn alternative_names_need_a_type_prefix() {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let error = self_signed(&key, "x", &["localhost".into()], VALIDITY).unwrap_err();
        assert!(error.to_string().contains("dNSName:"), "{error}");
        assert!(signing_request(&key, "CN=n", &[]).unwrap().starts_with("-----BEGIN CERTIFICATE REQUEST-----\n"));
    }

    #[test]
    fn endorsement_copies_only_key_subject_and_names() {
        let service = SigningKey::generate(Curve::P384).unwrap();
        let certificate = service_certificate(&service, "CCF Service", VALIDITY).unwrap();
        let node = SigningKey::generate(Curve::P384).unwrap();
        let names = ["iPAddress:127.0.0.1".to_owned(), "dNSName:localhost".to_owned()];
        let request = signing_request(&node, "CN=CCF Node", &names).unwrap();
        let made = endorse_request(&request, VALIDITY, &service, &certificate).unwrap();
        made.verify_issued_by(&certificate).unwrap();
        assert_eq!((made.subject(), &made.public_key().unwrap()), ("CN=CCF Node", node.public()));
        assert_eq!((made.not_before(), made.not_after()), (VALIDITY.from, VALIDITY.from + 2 * 86_400 - 1));
        let same = node_certificate(node.public(), "CCF Node", &names, VALIDITY, &service, &certificate).unwrap();
        assert_eq!(extensions(&made), extensions(&same));
        assert!(!extensions(&made).contains(&"2.5.29.15".into()), "a node has no keyUsage");
    }

    /// Returns the OIDs of the certificate's extensions, in order.
    fn extensions(certificate: &Certificate) -> Vec<String> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate.der()).unwrap();
        assert_eq!(parsed.serial.to_bytes_be().len().max(15), parsed.serial.to_bytes_be().len());
        parsed.extensions().iter().map(|extension| extension.oid.to_id_string()).collect()
    }

    #[test]
    fn signing_requests_without_proof_of_possession_are_rejected() {
        let service = SigningKey::generate(Curve::P384).unwrap();
        let certificate = service_certificate(&service, "CCF Service", VALIDITY).unwrap();
        let request = signing_request(&SigningKey::generate(Curve::P384).unwrap(), "n", &[]).unwrap();
        let refusal = |text: &str| endorse_request(text, VALIDITY, &service, &certificate).unwrap_err().to_string();
        let block = pem::parse(&request).unwrap();
        // A CSR is a sequence of the signed part, the algorithm and the signature. Each length takes three bytes.
        let signed = 4..block.contents().len() - 120;
        let signature = block.contents().len() - 90..block.contents().len();
        for at in signed.chain(signature) {
            let mut changed = block.contents().to_vec();
            changed[at] ^= 1;
            refusal(&crate::pem_file::encode_pem(&pem::Pem::new("CERTIFICATE REQUEST", changed)));
        }
        let mut longer = block.contents().to_vec();
        longer.push(0);
        let longer = crate::pem_file::encode_pem(&pem::Pem::new("CERTIFICATE REQUEST", longer));
        assert!(refusal(&longer).contains("trailing bytes after the request"));
        assert!(refusal(&certificate.to_pem()).contains("CERTIFICATE"));
        assert!(refusal("no").contains("signing request"));
        let other = SigningKey::generate(Curve::P384).unwrap();
        let error = endorse_request(&request, VALIDITY, &other, &certificate).unwrap_err();
        assert!(error.to_string().contains("does not match the service key"), "{error}");
    }

    #[test]
    fn renewal_keeps_key_and_subject() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let first = service_certificate(&key, "My Service", VALIDITY).unwrap();
        let later = Validity { from: VALIDITY.from + 86_400, days: 30 };
        let renewed = renew_service_certificate(&key, &first, later).unwrap();
        assert_eq!((renewed.subject(), renewed.public_key()), ("CN=My Service", first.public_key()));
        assert_eq!((renewed.not_before(), renewed.not_after()), (later.from, later.from + 30 * 86_400 - 1));
        assert_eq!(extensions(&renewed), extensions(&first));
        let node = SigningKey::generate(Curve::P384).unwrap();
        let node = node_certificate(node.public(), "n", &[], VALIDITY, &key, &first).unwrap();
        node.verify_issued_by(&renewed).unwrap();
        assert!(renew_service_certificate(&SigningKey::generate(Curve::P384).unwrap(), &first, later).is_err());
    }

    #[test]
    fn dates_after_the_year_9999_are_rejected() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        for validity in [Validity { from: 253_402_300_799, days: 2 }, Validity { from: 0, days: u32::MAX }] {
            assert!(service_certificate(&key, "x", validity).unwrap_err().to_string().contains("9999"));
        }
    }

    #[test]
    fn carrier_certificate_preserves_rsa_and_ecdsa_keys() {
        let rsa = PeerPublicKey::from_pem(&generate_rsa_pair().unwrap().0).unwrap();
        let ec = SigningKey::generate(Curve::P256).unwrap();
        for key in [rsa.spki_der(), ec.public().spki_der()] {
            let made = carrier(key, "key 1", Validity { from: 0, days: 1 }).unwrap();
            assert_eq!((made.spki_der(), made.subject()), (key, "CN=key 1"));
        }
    }

    #[test]
    fn self_signed_by_uses_external_signer() {
        let validity = Validity { from: 1_700_000_000, days: 1 };
        for curve in [Curve::P256, Curve::P384, Curve::P521] {
            let key = SigningKey::generate(curve).unwrap();
            let made = self_signed_by(key.public(), "ada", validity, |message| key.sign(message).ok()).unwrap();
            made.verify_issued_by(&made).unwrap();
            assert_eq!((made.subject(), &made.public_key().unwrap()), ("CN=ada", key.public()));
            assert!(self_signed_by(key.public(), "ada", validity, |_| None).is_err());
        }
    }

    #[test]
    fn renewed_member_certificate_carries_original_member_id() {
        let validity = Validity { from: 1_700_000_000, days: 1 };
        let key = SigningKey::generate(Curve::P384).unwrap();
        let make = |id: Option<&str>| member_certificate(key.public(), "ada", id, validity, |data| key.sign(data).ok());
        let first = make(None).unwrap();
        assert_eq!(first.member_id(), first.id());
        let second = make(Some(&first.id())).unwrap();
        assert_eq!((second.member_id(), second.id() == first.id()), (first.id(), false));
        assert!(make(Some("ada")).is_err());
    }
}
