//! Certificates and revocation lists for simulated hardware vendors.

use crypto::{Certificate, Curve, SigningKey};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CustomExtension, DistinguishedName, DnType,
    IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber, SignatureAlgorithm,
};
use time::{Duration, OffsetDateTime};

use super::SimulationError;

const CERTIFICATE_VALIDITY: Duration = Duration::days(3650);

const CRL_VALIDITY: Duration = Duration::days(30);

pub(super) type Result<T, E = SimulationError> = std::result::Result<T, E>;

/// A certificate and its private key.
pub(super) struct Authority {
    pub(super) certificate: Certificate,
    pub(super) key: SigningKey,
    params: CertificateParams,
}

pub(super) fn simulation_error(why: impl std::fmt::Display) -> SimulationError {
    SimulationError(why.to_string())
}

impl Authority {
    /// Creates a self-signed root certificate whose validity starts at `from`.
    pub(super) fn root(curve: Curve, name: &str, from: OffsetDateTime) -> Result<Self> {
        let params = params(name, from, true);
        let key = SigningKey::generate(curve).map_err(simulation_error)?;
        let certificate = params.self_signed(&to_key_pair(&key)?).map_err(simulation_error)?;
        Ok(Self { certificate: Certificate::from_der(certificate.der()).map_err(simulation_error)?, key, params })
    }

    /// Issues a certificate with the given extensions, passed as (OID, value) pairs.
    pub(super) fn issue(&self, name: &str, is_authority: bool, extensions: &[(&[u64], Vec<u8>)]) -> Result<Self> {
        let mut params = params(name, self.params.not_before, is_authority);
        for (oid, value) in extensions {
            let extension = CustomExtension::from_oid_content(oid, value.clone());
            params.custom_extensions.push(extension);
        }
        let key = SigningKey::generate(self.key.curve()).map_err(simulation_error)?;
        let issuer = Issuer::from_params(&self.params, to_key_pair(&self.key)?);
        let certificate = params.signed_by(&to_key_pair(&key)?, &issuer).map_err(simulation_error)?;
        Ok(Self { certificate: Certificate::from_der(certificate.der()).map_err(simulation_error)?, key, params })
    }

    /// Returns a DER-encoded certificate revocation list issued at `now`.
    pub(super) fn revocation_list(&self, revoked: &[&Self], now: OffsetDateTime) -> Result<Vec<u8>> {
        let revoked = revoked.iter().map(|authority| RevokedCertParams {
            serial_number: authority.params.serial_number.clone().unwrap_or_else(|| SerialNumber::from(0)),
            revocation_time: now,
            reason_code: None,
            invalidity_date: None,
        });
        let params = CertificateRevocationListParams {
            this_update: now,
            next_update: now + CRL_VALIDITY,
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let issuer = Issuer::from_params(&self.params, to_key_pair(&self.key)?);
        Ok(params.signed_by(&issuer).map_err(simulation_error)?.der().to_vec())
    }
}

fn params(name: &str, from: OffsetDateTime, is_authority: bool) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = from;
    params.not_after = from + CERTIFICATE_VALIDITY;
    // Give each certificate a serial number, because revocation lists identify certificates by it.
    params.serial_number = crypto::random_bytes::<16>().ok().map(|mut bytes| {
        bytes[0] = 1;
        SerialNumber::from_slice(&bytes)
    });
    if is_authority {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    } else {
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    }
    params
}

fn to_key_pair(key: &SigningKey) -> Result<KeyPair> {
    let algorithm: &'static SignatureAlgorithm = match key.curve() {
        Curve::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
        _ => &rcgen::PKCS_ECDSA_P384_SHA384,
    };
    let der = key.to_pkcs8_der().map_err(simulation_error)?;
    KeyPair::from_pkcs8_der_and_sign_algo(&der.as_slice().into(), algorithm).map_err(simulation_error)
}
