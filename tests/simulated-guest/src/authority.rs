//! The simulated hardware vendor's certificate authority. Its chains are like AMD's, except that all keys use P-384.

use attestation::snp::{ChipKey, Family};
use base64::prelude::*;
use crypto::{Certificate, Hash, SigningKey};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

use crate::Result;

// The root is compiled in, because the simulator also runs in an initramfs without the repository.
const ROOT_KEY: &str = include_str!("../../data/attestation/simulated/root_privk.pem");
const RECORDED_CHAIN: &str = include_str!("../../data/attestation/simulated/chain.pem");

/// A certificate authority and its private key.
pub(crate) struct Authority {
    pub(crate) certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Returns the root (ARK) that test builds trust. Every family's root has the same key.
    pub(crate) fn root(family: Family) -> Result<Self> {
        let params = ca_params(&format!("ARK-{family}"));
        let key = to_key_pair(&SigningKey::from_pem(ROOT_KEY)?)?;
        // The utility VM's issuer is identified by this certificate's digest, which a new signature would change.
        let certificate = if family == Family::Milan {
            let recorded = crypto::certificates_from_pem(RECORDED_CHAIN)?.pop();
            recorded.ok_or("the recorded chain of the simulated processor is empty")?
        } else {
            Certificate::from_der(params.self_signed(&key)?.der())?
        };
        Ok(Self { certificate, issuer: Issuer::new(params, key) })
    }

    /// Returns the intermediate that certifies keys of this kind. As with AMD's, its key is the same for all chips.
    pub(crate) fn intermediate(&self, family: Family, kind: ChipKey) -> Result<Self> {
        let name = match kind {
            ChipKey::Vcek => format!("SEV-{family}"),
            ChipKey::Vlek => format!("SEV-VLEK-{family}"),
        };
        let key = key_from_seed(name.as_bytes())?;
        let params = ca_params(&name);
        Ok(Self { certificate: self.issue(&params, &key)?, issuer: Issuer::new(params, to_key_pair(&key)?) })
    }

    pub(crate) fn issue(&self, params: &CertificateParams, key: &SigningKey) -> Result<Certificate> {
        let certificate = params.signed_by(&to_key_pair(key)?, &self.issuer)?;
        Ok(Certificate::from_der(certificate.der())?)
    }
}

/// Derives a P-384 key, so that separate processes agree on a key without storing it.
pub(crate) fn key_from_seed(seed: &[u8]) -> Result<SigningKey> {
    // An ECPrivateKey (RFC 5915) consists of the version, the scalar and the curve's object identifier.
    const BEFORE_SCALAR: &[u8] = &[0x30, 0x3e, 2, 1, 1, 4, 48];
    const AFTER_SCALAR: &[u8] = &[0xa0, 7, 6, 5, 0x2b, 0x81, 4, 0, 0x22];
    let der = BASE64_STANDARD.encode([BEFORE_SCALAR, &Hash::Sha384.digest(seed), AFTER_SCALAR].concat());
    let label = "EC PRIVATE KEY";
    let pem = format!("-----BEGIN {label}-----\n{der}\n-----END {label}-----\n");
    Ok(SigningKey::from_pem(&pem)?)
}

pub(crate) fn params_with_common_name(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

fn ca_params(name: &str) -> CertificateParams {
    let mut params = params_with_common_name(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn to_key_pair(key: &SigningKey) -> Result<KeyPair> {
    let der = key.to_pkcs8_der()?;
    Ok(KeyPair::from_pkcs8_der_and_sign_algo(&der.as_slice().into(), &rcgen::PKCS_ECDSA_P384_SHA384)?)
}
