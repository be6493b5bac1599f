//! A test CPU vendor that mimics AMD's certificate structure with test keys. Tests call the verifier below the
//! pinned-root check, which would otherwise reject every chain that is not under the simulated root.

use crypto::{Certificate, Curve, SigningKey};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CustomExtension, DistinguishedName, DnType,
    IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
};

use crate::{
    Result, Trail,
    snp::{self, Chain, Family, Report},
};

/// Builder for an AMD-style certificate chain.
#[derive(Clone)]
pub(super) struct ChipChainBuilder {
    pub(super) family: Family,
    pub(super) root: String,
    pub(super) intermediate: String,
    pub(super) chip: String,
    /// AMD's extensions in the chip certificate, as pairs of OID suffix and value.
    pub(super) extensions: Vec<(Vec<u64>, Vec<u8>)>,
    /// Whether the chip's certificate is marked as a CA.
    pub(super) chip_is_authority: bool,
    /// Key usage of the intermediate certificate.
    pub(super) intermediate_usage: KeyUsagePurpose,
    /// Whether the intermediate is marked as a CA.
    pub(super) intermediate_is_authority: bool,
    /// Path length constraint of the root certificate.
    pub(super) root_allows: u8,
    /// Whether the root has the published key that test builds trust, instead of a new key.
    pub(super) has_simulated_root: bool,
}

/// A test chip with its certificate chain and report signing key.
pub(super) struct Chip {
    pub(super) family: Family,
    pub(super) certificates: [Certificate; 3],
    pub(super) key: SigningKey,
}

impl ChipChainBuilder {
    /// Creates a builder for an AMD-style VCEK chain. The chip ID is 0x11 repeated, and the firmware versions match
    /// [`report`].
    pub(super) fn for_vcek(family: Family) -> Self {
        let integer = |value| vec![2, 1, value];
        let mut extensions = vec![
            (vec![2], ia5(family.name())),
            (vec![3, 1], integer(4)),
            (vec![3, 2], integer(0)),
            (vec![3, 3], integer(0x18)),
            (vec![3, 8], vec![2, 2, 0, 0xdb]),
            (vec![4], vec![0x11; family.chip_id_bytes()]),
        ];
        if family == Family::Turin {
            extensions.push((vec![3, 9], integer(1)));
        }
        Self {
            family,
            root: format!("ARK-{family}"),
            intermediate: format!("SEV-{family}"),
            chip: "SEV-VCEK".into(),
            extensions,
            chip_is_authority: false,
            intermediate_usage: KeyUsagePurpose::KeyCertSign,
            intermediate_is_authority: true,
            root_allows: 1,
            has_simulated_root: false,
        }
    }

    /// Creates a builder for an AMD-style VLEK chain.
    pub(super) fn for_vlek(family: Family) -> Self {
        let mut maker = Self::for_vcek(family);
        maker.chip = "SEV-VLEK".into();
        maker.intermediate = format!("SEV-VLEK-{family}");
        maker.extensions.retain(|(arc, _)| arc != &[4]);
        maker.extensions.push((vec![5], ia5("CN=provider")));
        maker
    }

    /// Sets the extension with the OID suffix `arc` to `value`, or removes the extension if `value` is `None`.
    pub(super) fn with(mut self, arc: &[u64], value: Option<&[u8]>) -> Self {
        self.extensions.retain(|(one, _)| one != arc);
        self.extensions.extend(value.map(|value| (arc.to_vec(), value.to_vec())));
        self
    }

    /// Makes the chain pass the pinned-root check of test builds.
    pub(super) fn under_simulated_root(self) -> Self {
        Self { has_simulated_root: true, ..self }
    }

    /// Issues the root, intermediate and chip certificates, in that order.
    pub(super) fn authorities(&self) -> (Authority, Authority, Authority) {
        let mut root = Authority::root(&self.root, self.root_allows);
        if self.has_simulated_root {
            let pem = std::fs::read_to_string(outside_samples::evidence("simulated/root_privk.pem")).unwrap();
            root = Authority::self_signed_with(root.params, SigningKey::from_pem(&pem).unwrap());
        }
        let mut params = authority(&self.intermediate, self.intermediate_usage);
        if !self.intermediate_is_authority {
            params.is_ca = IsCa::ExplicitNoCa;
        }
        let intermediate = root.issue(params);
        let mut params = params_with_common_name(&self.chip);
        if self.chip_is_authority {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        for (arc, value) in &self.extensions {
            let oid = [&[1, 3, 6, 1, 4, 1, 3704, 1], &arc[..]].concat();
            params.custom_extensions.push(CustomExtension::from_oid_content(&oid, value.clone()));
        }
        let chip = intermediate.issue(params);
        (root, intermediate, chip)
    }

    pub(super) fn make(&self) -> Chip {
        let (root, intermediate, chip) = self.authorities();
        let certificates = [chip.certificate, intermediate.certificate, root.certificate];
        Chip { family: self.family, certificates, key: chip.key }
    }
}

impl Chip {
    pub(super) fn chain_pem(&self) -> String {
        self.certificates.iter().map(Certificate::to_pem).collect()
    }

    /// Verifies the chip's certificate chain, skipping the pinned-root check.
    pub(super) fn chain(&self, trail: &mut Trail) -> Result<Chain> {
        Chain::verify_under_root(self.certificates.clone(), self.family, trail)
    }

    pub(super) fn sign(&self, report: &mut [u8; snp::SIZE]) {
        let signature = self.key.sign(&report[..0x2a0]).unwrap();
        for (at, number) in [(0x2a0, &signature[..48]), (0x2a0 + 72, &signature[48..])] {
            report[at..at + 48].copy_from_slice(number);
            report[at..at + 48].reverse();
        }
    }

    /// Signs `report` with this chip's key and verifies it against the chip's chain.
    pub(super) fn verify(&self, report: &mut [u8; snp::SIZE]) -> Result<snp::Verified> {
        self.sign(report);
        self.verify_signed(report)
    }

    /// Verifies a report with the signature that it already has.
    pub(super) fn verify_signed(&self, report: &[u8]) -> Result<snp::Verified> {
        let mut trail = Trail::new();
        let report = Report::parse(report, &mut trail)?;
        snp::verify_against_chain(report, self.chain(&mut trail)?, None, &mut trail)
    }
}

/// Creates an unsigned report that matches the chain that [`ChipChainBuilder::of`] builds for `family`.
pub(super) fn report(family: Family) -> [u8; snp::SIZE] {
    let mut report = [0; snp::SIZE];
    report[0] = 3;
    report[0x08..0x0b].copy_from_slice(&[0x1f, 0, 3]);
    report[0x34] = 1;
    let (tcb, model): (_, [u8; 2]) = match family {
        Family::Milan => ([4, 0, 0, 0, 0, 0, 0x18, 0xdb], [0x19, 0x01]),
        Family::Genoa => ([4, 0, 0, 0, 0, 0, 0x18, 0xdb], [0x19, 0xa0]),
        Family::Turin => ([1, 4, 0, 0x18, 0, 0, 0, 0xdb], [0x1a, 0x02]),
    };
    report[0x180..0x188].copy_from_slice(&tcb);
    report[0x188..0x18a].copy_from_slice(&model);
    report[0x1a0..0x1a0 + family.chip_id_bytes()].fill(0x11);
    report
}

/// A certificate and its private key.
pub(super) struct Authority {
    pub(super) certificate: Certificate,
    pub(super) key: SigningKey,
    params: CertificateParams,
}

impl Authority {
    pub(super) fn root(name: &str, allows: u8) -> Self {
        let mut params = authority(name, KeyUsagePurpose::KeyCertSign);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(allows));
        Self::self_signed(params)
    }

    pub(super) fn self_signed(params: CertificateParams) -> Self {
        Self::self_signed_with(params, SigningKey::generate(Curve::P384).unwrap())
    }

    pub(super) fn self_signed_with(params: CertificateParams, key: SigningKey) -> Self {
        let pair = pair_of(&key);
        let certificate = Certificate::from_der(params.self_signed(&pair).unwrap().der()).unwrap();
        Self { certificate, key, params }
    }

    pub(super) fn params(&self) -> &CertificateParams {
        &self.params
    }

    /// Returns a DER-encoded revocation list without entries, which is valid for as long as this certificate.
    pub(super) fn empty_revocation_list(&self) -> Vec<u8> {
        let list = CertificateRevocationListParams {
            this_update: self.params.not_before,
            next_update: self.params.not_after,
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: Vec::new(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let issuer = Issuer::from_params(&self.params, pair_of(&self.key));
        list.signed_by(&issuer).unwrap().der().to_vec()
    }

    pub(super) fn issue(&self, params: CertificateParams) -> Self {
        let key = SigningKey::generate(self.key.curve()).unwrap();
        let pair = pair_of(&key);
        let issuer = Issuer::from_params(&self.params, pair_of(&self.key));
        let certificate = Certificate::from_der(params.signed_by(&pair, &issuer).unwrap().der()).unwrap();
        Self { certificate, key, params }
    }
}

pub(super) fn params_with_common_name(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

pub(super) fn authority(name: &str, usage: KeyUsagePurpose) -> CertificateParams {
    let mut params = params_with_common_name(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![usage];
    params
}

pub(super) fn leaf(usage: KeyUsagePurpose) -> CertificateParams {
    let mut params = params_with_common_name("leaf");
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![usage];
    params
}

fn pair_of(key: &SigningKey) -> KeyPair {
    let algorithm = match key.curve() {
        Curve::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
        _ => &rcgen::PKCS_ECDSA_P384_SHA384,
    };
    let der = key.to_pkcs8_der().unwrap();
    KeyPair::from_pkcs8_der_and_sign_algo(&der.as_slice().into(), algorithm).unwrap()
}

fn ia5(text: &str) -> Vec<u8> {
    [&[0x16, u8::try_from(text.len()).unwrap()], text.as_bytes()].concat()
}
