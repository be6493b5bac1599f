//! Additional certificate issuers:
//!
//! - A contract's CA, which certifies clean rooms.
//! - The CA that pods trust, which certifies the service.
//! - A recovered service, which certifies its previous key.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose,
    SerialNumber,
};
use time::OffsetDateTime;

use super::{
    Validity, certificate_error, finish, key_pair, self_sign_service, service_params, signed_by, subject,
    subject_alt_names,
};
use crate::{Certificate, PeerPublicKey, PublicKey, Result, SigningKey, issue, random_bytes};

/// Length of a serial number in bytes.
const SERIAL_LEN: usize = 16;

/// A certificate's validity period, in seconds since the Unix epoch. Both ends are inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    /// First second of validity.
    pub from: i64,
    /// Last second of validity.
    pub until: i64,
}

/// A validated request for a leaf certificate.
#[derive(Debug, Clone)]
pub struct Leaf {
    key: PeerPublicKey,
    params: CertificateParams,
}

/// Derives a positive, full-length serial number from random bytes.
pub fn serial_from(random: &[u8; 32]) -> [u8; SERIAL_LEN] {
    let mut serial = [0; SERIAL_LEN];
    serial.iter_mut().zip(random).for_each(|(byte, from)| *byte = *from);
    if let Some(first) = serial.first_mut() {
        *first = *first & 0x7f | 0x40;
    }
    serial
}

/// Creates a self-signed certificate for a CA that issues only leaf certificates. It includes `keyUsage`, which RFC
/// 5280 section 4.2.1.3 requires for CAs and strict verifiers enforce (`X509_V_FLAG_X509_STRICT`, the default since
/// Python 3.13).
///
/// # Errors
/// Returns [`CryptoError::Certificate`](crate::CryptoError::Certificate) if a date cannot be represented in X.509.
pub fn authority(
    key: &SigningKey,
    common_name: &str,
    period: Period,
    serial: &[u8; SERIAL_LEN],
) -> Result<Certificate> {
    self_signed_authority(key, common_name, period, serial, 0)
}

/// Creates a self-signed certificate for a CA that certifies services, which in turn certify their nodes.
///
/// # Errors
/// Fails in the same cases as [`authority`].
pub fn authority_of_services(
    key: &SigningKey,
    common_name: &str,
    period: Period,
    serial: &[u8; SERIAL_LEN],
) -> Result<Certificate> {
    self_signed_authority(key, common_name, period, serial, 1)
}

/// Creates a self-signed CA certificate that allows at most `issuers` intermediate CAs between it and a leaf.
fn self_signed_authority(
    key: &SigningKey,
    common_name: &str,
    period: Period,
    serial: &[u8; SERIAL_LEN],
    issuers: u8,
) -> Result<Certificate> {
    let mut params = params(period, serial)?;
    params.distinguished_name = subject::from_common_name(common_name)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(issuers));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    finish(params.self_signed(&key_pair(key)?))
}

/// Issues a code-signing certificate for a key that signs software versions.
///
/// # Errors
/// Returns [`CryptoError::Certificate`](crate::CryptoError::Certificate) if the name or a date cannot be represented in
/// X.509, or `certificate` does not match the `authority` key.
pub fn signer(
    key: &PublicKey,
    common_name: &str,
    period: Period,
    authority: &SigningKey,
    certificate: &Certificate,
) -> Result<Certificate> {
    let mut params = params(period, &serial_from(&random_bytes()?))?;
    params.distinguished_name = subject::from_common_name(common_name)?;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
    signed_by(authority, certificate, &params, key.spki_der())
}

impl Leaf {
    /// Validates a request that consists of a PEM public key, a subject such as `CN=a,O=b`, and alternative names such
    /// as `dNSName:a` or `iPAddress:1.2.3.4`. The certificate's `extendedKeyUsage` will allow both TLS server and
    /// client authentication.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`](crate::CryptoError::Key) or
    /// [`CryptoError::Certificate`](crate::CryptoError::Certificate) if the key or a name cannot be certified.
    pub fn new(public_key: &str, subject: &str, names: &[String]) -> Result<Self> {
        let mut params = CertificateParams::default();
        params.distinguished_name = subject::parse(subject)?;
        params.subject_alt_names = subject_alt_names(names)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        Ok(Self { key: PeerPublicKey::from_pem(public_key)?, params })
    }

    /// Issues the leaf certificate, signed by `authority`.
    ///
    /// # Errors
    /// Returns [`CryptoError::Certificate`](crate::CryptoError::Certificate) if a date cannot be represented in X.509,
    /// or `certificate` does not match the `authority` key.
    pub fn endorse(
        mut self,
        period: Period,
        serial: &[u8; SERIAL_LEN],
        authority: &SigningKey,
        certificate: &Certificate,
    ) -> Result<Certificate> {
        let dated = params(period, serial)?;
        self.params.not_before = dated.not_before;
        self.params.not_after = dated.not_after;
        self.params.serial_number = dated.serial_number;
        signed_by(authority, certificate, &self.params, self.key.spki_der())
    }
}

fn params(period: Period, serial: &[u8; SERIAL_LEN]) -> Result<CertificateParams> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.not_before = OffsetDateTime::from_unix_timestamp(period.from).map_err(certificate_error)?;
    params.not_after = OffsetDateTime::from_unix_timestamp(period.until).map_err(certificate_error)?;
    params.serial_number = Some(SerialNumber::from_slice(serial));
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

// Certificates for a recovered service, which has a new key.

/// Creates the self-signed certificate for a recovered service, using its new key and the previous certificate's
/// subject.
///
/// # Errors
/// Returns [`crate::CryptoError::Certificate`] if the subject or a date cannot be represented in X.509.
pub fn successor_certificate(key: &SigningKey, earlier: &Certificate, validity: Validity) -> Result<Certificate> {
    self_sign_service(key, issue::subject_of(earlier)?, validity)
}

/// Certifies a previous service key with the current service key, as in the `service_endorsements` of CCF receipts. The
/// result has the subject that issued the previous nodes' certificates, and the current certificate's validity period.
///
/// # Errors
/// Returns [`crate::CryptoError::Certificate`] if `current` does not match the `service` key, or the subject cannot be
/// re-encoded.
pub fn endorse_earlier_service(
    earlier: &Certificate,
    service: &SigningKey,
    current: &Certificate,
) -> Result<Certificate> {
    let period = Period { from: current.not_before(), until: current.not_after() };
    certify_service(earlier, period, service, current)
}

/// Cross-signs a service certificate with `issuer`, preserving its key and subject. Clients that trust `issuer` can
/// then verify the service's node certificates.
///
/// # Errors
/// Returns [`crate::CryptoError::Certificate`] if `certificate` does not match the `issuer` key, or the subject cannot
/// be re-encoded.
pub fn certify_service(
    service: &Certificate,
    period: Period,
    issuer: &SigningKey,
    certificate: &Certificate,
) -> Result<Certificate> {
    let mut params = service_params(issue::subject_of(service)?, Validity { from: period.from, days: 1 })?;
    params.not_after = OffsetDateTime::from_unix_timestamp(period.until).map_err(certificate_error)?;
    signed_by(issuer, certificate, &params, service.spki_der())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Curve,
        issue::{node_certificate, service_certificate},
    };

    const PERIOD: Period = Period { from: 1_700_000_000, until: 1_700_086_399 };

    fn test_authority() -> (SigningKey, Certificate) {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let certificate = authority(&key, "Azure Clean Room CA", PERIOD, &serial_from(&[0xff; 32])).unwrap();
        (key, certificate)
    }

    /// Returns each extension's OID and whether it is critical.
    fn extensions(certificate: &Certificate) -> Vec<(String, bool)> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate.der()).unwrap();
        let mut all: Vec<_> =
            parsed.extensions().iter().map(|extension| (extension.oid.to_id_string(), extension.critical)).collect();
        all.sort();
        all
    }

    #[test]
    fn authority_certificates_have_ca_constraints_and_key_usage() {
        let (key, certificate) = test_authority();
        certificate.verify_issued_by(&certificate).unwrap();
        assert_eq!(
            (certificate.subject(), &certificate.public_key().unwrap()),
            ("CN=Azure Clean Room CA", key.public())
        );
        assert_eq!((certificate.not_before(), certificate.not_after()), (PERIOD.from, PERIOD.until));
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate.der()).unwrap();
        let constraints = parsed.basic_constraints().unwrap().unwrap().value;
        assert_eq!((constraints.ca, constraints.path_len_constraint), (true, Some(0)));
        assert_eq!(parsed.raw_serial(), [&[0x7f][..], &[0xff; 15]].concat());
        let usage = parsed.key_usage().unwrap().unwrap().value;
        assert!(usage.key_cert_sign() && usage.crl_sign() && !usage.digital_signature());
        assert!(certificate.may_sign_certificates());
        let expected = [("2.5.29.14", false), ("2.5.29.15", true), ("2.5.29.19", true), ("2.5.29.35", false)];
        assert_eq!(extensions(&certificate), expected.map(|(id, critical)| (id.to_owned(), critical)));
    }

    #[test]
    fn leaf_certificates_accept_rsa_and_ecdsa_and_are_not_cas() {
        let (key, certificate) = test_authority();
        let names = ["dNSName:x.example.com".to_owned(), "iPAddress:1.2.3.4".to_owned()];
        let rsa = crate::RsaKey::generate().unwrap().public_pem().unwrap();
        let ec = SigningKey::generate(Curve::P256).unwrap().public().to_pem();
        for public in [rsa, ec] {
            let leaf = Leaf::new(&public, "CN=Test, O=One", &names).unwrap();
            let leaf = leaf.endorse(PERIOD, &serial_from(&[7; 32]), &key, &certificate).unwrap();
            leaf.verify_issued_by(&certificate).unwrap();
            assert_eq!(leaf.subject(), "CN=Test, O=One");
            assert_eq!(leaf.peer_public_key().unwrap(), PeerPublicKey::from_pem(&public).unwrap());
            let expected = ["2.5.29.14", "2.5.29.17", "2.5.29.19", "2.5.29.35", "2.5.29.37"];
            assert_eq!(extensions(&leaf), expected.map(|id| (id.to_owned(), id == "2.5.29.19")));
            let (_, parsed) = x509_parser::parse_x509_certificate(leaf.der()).unwrap();
            let usage = parsed.extended_key_usage().unwrap().unwrap().value;
            assert!(usage.server_auth && usage.client_auth && !usage.any);
            assert!(!leaf.may_sign_certificates() && !leaf.is_server_and_authority());
        }
        let ec = SigningKey::generate(Curve::P256).unwrap();
        let leaf = Leaf::new(&ec.public().to_pem(), "CN=Test", &[]).unwrap();
        let other = SigningKey::generate(Curve::P384).unwrap();
        assert!(leaf.endorse(PERIOD, &[1; 16], &other, &certificate).is_err());
    }

    #[test]
    fn invalid_requests_are_rejected_with_a_hint() {
        let public = SigningKey::generate(Curve::P256).unwrap().public().to_pem();
        for (subject, names, part) in [
            ("Test", vec![], "CN="),
            ("CN=", vec![], "CN="),
            ("XX=a", vec![], "CN="),
            ("CN=a,,", vec![], "CN="),
            ("CN=a", vec!["x.example.com".to_owned()], "dNSName:"),
        ] {
            let error = Leaf::new(&public, subject, &names).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
        assert!(Leaf::new("no key", "CN=a", &[]).is_err());
    }

    const VALIDITY: Validity = Validity { from: 1_700_000_000, days: 2 };

    fn key() -> SigningKey {
        SigningKey::generate(Curve::P384).unwrap()
    }

    #[test]
    fn previous_service_nodes_chain_to_current_service() {
        let earlier_key = key();
        let current_key = key();
        let node = key();
        let earlier = service_certificate(&earlier_key, "My Service", VALIDITY).unwrap();
        let later = Validity { from: VALIDITY.from + 86_400, days: 30 };
        let current = successor_certificate(&current_key, &earlier, later).unwrap();
        assert_eq!((current.subject(), current.public_key().as_ref()), ("CN=My Service", Ok(current_key.public())));
        let node = node_certificate(node.public(), "n", &[], VALIDITY, &earlier_key, &earlier).unwrap();
        node.verify_issued_by(&current).unwrap_err();

        let endorsement = endorse_earlier_service(&earlier, &current_key, &current).unwrap();
        node.verify_issued_by(&endorsement).unwrap();
        endorsement.verify_issued_by(&current).unwrap();
        assert_eq!((endorsement.subject(), endorsement.public_key()), (earlier.subject(), earlier.public_key()));
        assert_eq!((endorsement.not_before(), endorsement.not_after()), (current.not_before(), current.not_after()));
        assert!(endorsement.may_sign_certificates());
        assert!(endorse_earlier_service(&earlier, &earlier_key, &current).is_err());
    }

    #[test]
    fn cross_signed_service_chains_nodes_to_authority() {
        let (service_key, node, authority_key) = (key(), key(), key());
        let service = service_certificate(&service_key, "My Service", VALIDITY).unwrap();
        let node = node_certificate(node.public(), "n", &[], VALIDITY, &service_key, &service).unwrap();
        let authority = authority_of_services(&authority_key, "Pods", PERIOD, &serial_from(&[1; 32])).unwrap();
        let certified = certify_service(&service, PERIOD, &authority_key, &authority).unwrap();
        certified.verify_issued_by(&authority).unwrap();
        node.verify_issued_by(&certified).unwrap();
        assert_eq!((certified.subject(), certified.not_after()), (service.subject(), PERIOD.until));
        let (_, parsed) = x509_parser::parse_x509_certificate(authority.der()).unwrap();
        let constraints = parsed.basic_constraints().unwrap().unwrap().value;
        assert_eq!(constraints.path_len_constraint, Some(1));
        assert!(certify_service(&service, PERIOD, &service_key, &authority).is_err());
    }
}
