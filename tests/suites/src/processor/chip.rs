//! Keys, certificates and report signing for the simulated SEV-SNP CPU. The unit tests of the `node` crate also include
//! this file.

use attestation::snp;
use crypto::{Curve, SigningKey};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Path of the publicly known root key that test builds trust.
const ROOT_KEY_PATH: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../tests/data/attestation/simulated/root_privk.pem"
);
/// Length in bytes of the signed part of a report. The signature follows this part.
const SIGNED_LENGTH: usize = 0x2a0;
/// The boot loader, TEE, SNP firmware and microcode versions.
const TCB: [u8; 8] = [4, 0, 0, 0, 0, 0, 0x18, 0xdb];
const CHIP_ID: [u8; 64] = [0x11; 64];

/// The simulated chip's signing key (VCEK) and its certificate chain.
pub(super) struct Chip {
    key: SigningKey,
    pub(super) chain: String,
}

/// The claims that appear in a guest's attestation reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Claims {
    /// The guest's launch measurement.
    pub(super) measurement: [u8; 48],
    pub(super) host_data: [u8; 32],
    /// The firmware versions in the report's committed TCB field, in the same order as [`TCB`].
    pub(super) committed: [u8; 8],
}

impl Default for Claims {
    fn default() -> Self {
        Self {
            measurement: [0x22; 48],
            host_data: [0x33; 32],
            committed: TCB,
        }
    }
}

impl Chip {
    /// Creates a chip with a certificate chain like AMD's, except that all keys use P-384.
    pub(super) fn new() -> Result<Self> {
        let root_key = SigningKey::from_pem(&std::fs::read_to_string(ROOT_KEY_PATH)?)?;
        let mut root = ca_params("ARK-Milan");
        root.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
        let root_certificate = root.self_signed(&to_key_pair(&root_key)?)?;

        let intermediate_key = SigningKey::generate(Curve::P384)?;
        let intermediate = ca_params("SEV-Milan");
        let issuer = Issuer::from_params(&root, to_key_pair(&root_key)?);
        let intermediate_certificate = intermediate.signed_by(&to_key_pair(&intermediate_key)?, &issuer)?;

        let key = SigningKey::generate(Curve::P384)?;
        let mut chip = params_with_common_name("SEV-VCEK");
        chip.custom_extensions = extensions();
        let issuer = Issuer::from_params(&intermediate, to_key_pair(&intermediate_key)?);
        let certificate = chip.signed_by(&to_key_pair(&key)?, &issuer)?;
        let chain = [
            certificate.pem(),
            intermediate_certificate.pem(),
            root_certificate.pem(),
        ]
        .concat();
        Ok(Self { key, chain })
    }

    /// Returns a signed attestation report with the given claims and report data (AMD 56860, "ATTESTATION_REPORT",
    /// version 3).
    pub(super) fn report(&self, claims: &Claims, report_data: &[u8]) -> Result<Vec<u8>> {
        let mut report = vec![0; snp::SIZE];
        let mut put = |at: usize, bytes: &[u8]| report[at..at + bytes.len()].copy_from_slice(bytes);
        put(0x00, &[3]);
        put(0x08, &[0x1f, 0, 3]);
        put(0x34, &[1]);
        put(0x50, report_data);
        put(0x90, &claims.measurement);
        put(0xc0, &claims.host_data);
        put(0x140, &crypto::random_bytes::<32>()?);
        put(0x180, &TCB);
        put(0x188, &[0x19, 0x01]);
        put(0x1a0, &CHIP_ID);
        put(0x1e0, &claims.committed);
        let signature = self.key.sign(&report[..SIGNED_LENGTH])?;
        for (at, number) in [
            (SIGNED_LENGTH, &signature[..48]),
            (SIGNED_LENGTH + 72, &signature[48..]),
        ] {
            report[at..at + 48].copy_from_slice(number);
            report[at..at + 48].reverse();
        }
        Ok(report)
    }
}

/// Returns the AMD-specific extensions of a VCEK certificate (AMD 57230, section 3).
fn extensions() -> Vec<CustomExtension> {
    let extension = |arc: &[u64], value: &[u8]| {
        CustomExtension::from_oid_content(&[&[1, 3, 6, 1, 4, 1, 3704, 1][..], arc].concat(), value.to_vec())
    };
    vec![
        // The product name, as a DER IA5String of 15 characters.
        extension(&[2], b"\x16\x0fMilan-Simulated"),
        extension(&[3, 1], &[2, 1, 4]),
        extension(&[3, 2], &[2, 1, 0]),
        extension(&[3, 3], &[2, 1, 0x18]),
        extension(&[3, 8], &[2, 2, 0, 0xdb]),
        extension(&[4], &CHIP_ID),
    ]
}

fn params_with_common_name(name: &str) -> CertificateParams {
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
    Ok(KeyPair::from_pkcs8_der_and_sign_algo(
        &der.as_slice().into(),
        &rcgen::PKCS_ECDSA_P384_SHA384,
    )?)
}
