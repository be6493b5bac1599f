//! Verifies the certificate chain from an AMD root to the chip key that signs reports, including AMD's extensions.

use crypto::{Certificate, certificates_from_pem, sha256_hex};
use x509_parser::{
    certificate::X509Certificate,
    der_parser::{asn1_rs::Integer, ber::BerObjectContent, der},
    prelude::FromDer,
};

use super::{
    Report, Tcb,
    processor::{ChipKey, Family, simulated_family},
};
use crate::{Check, Rejection, Result, Trail, path_validation};

/// Maximum size of a PEM chain, in bytes. Real chains are smaller than 7 KiB.
const MAX_BYTES: usize = 32 * 1024;

/// The verification checks that run, in order, on an AMD certificate chain after its format has been checked.
pub(super) const CHECKS: [Check; 7] = [
    Check::ChainRoot,
    Check::ChainRootSignature,
    Check::ChainIntermediate,
    Check::ChainChip,
    Check::ChainNames,
    Check::ChainExtensions,
    Check::ChainProduct,
];

/// A verified certificate chain from a chip key to an AMD root.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    family: Family,
    key: ChipKey,
    chip: Certificate,
    extensions: Extensions,
}

impl Chain {
    /// Verifies a PEM chain of three certificates: chip, intermediate and root.
    ///
    /// # Errors
    /// Fails if any of the `chain.*` checks fails.
    pub fn verify(pem: &str, trail: &mut Trail) -> Result<Self> {
        Self::from_certificates(parse(pem, trail)?, trail)
    }

    /// Verifies that the certificates form a chain to a pinned AMD root.
    pub(super) fn from_certificates(certificates: [Certificate; 3], trail: &mut Trail) -> Result<Self> {
        let [.., root] = &certificates;
        let family = trail.record(Check::ChainRoot, family_of_pinned_root(root))?;
        Self::verify_under_root(certificates, family, trail)
    }

    /// Verifies a chain whose root the caller has already matched to `family`.
    pub(crate) fn verify_under_root(
        [chip, intermediate, root]: [Certificate; 3],
        family: Family,
        trail: &mut Trail,
    ) -> Result<Self> {
        check_issuer_signature(Check::ChainRootSignature, &root, &root, trail)?;
        check_issuer_signature(Check::ChainIntermediate, &intermediate, &root, trail)?;
        check_issuer_signature(Check::ChainChip, &chip, &intermediate, trail)?;
        let key = trail.record(Check::ChainNames, check_names(&chip, &intermediate, &root, family))?;
        let extensions = trail.record(Check::ChainExtensions, Extensions::read(&chip, family, key))?;
        let product = &extensions.product;
        trail.require(Check::ChainProduct, family.makes(product), family, product)?;
        Ok(Self { family, key, chip, extensions })
    }

    /// Returns the CPU family that the root certificate belongs to.
    pub fn family(&self) -> Family {
        self.family
    }

    /// Returns whether the chip key is a VCEK or a VLEK.
    pub fn key(&self) -> ChipKey {
        self.key
    }

    /// Returns the chip key's certificate.
    pub fn chip(&self) -> &Certificate {
        &self.chip
    }

    /// Returns the product name in the chip certificate, such as `Milan-B0` or `Genoa`.
    pub fn product(&self) -> &str {
        &self.extensions.product
    }

    /// Returns the cloud provider to which AMD issued the key, if the key is a VLEK.
    pub fn provider(&self) -> Option<&str> {
        self.extensions.provider.as_deref()
    }

    /// Checks that the chain matches the report's chip ID, CPU family, firmware versions and signing key type.
    ///
    /// # Errors
    /// [`Check::ChainFamily`], [`Check::ReportSigningKey`], [`Check::ChainChipId`], [`Check::ChainTcb`].
    pub(super) fn check_report(&self, report: &Report, trail: &mut Trail) -> Result<()> {
        trail.record(Check::ChainFamily, self.check_family(report))?;
        trail.record(Check::ReportSigningKey, self.check_key(report))?;
        trail.record(Check::ChainChipId, self.check_chip_id(report))?;
        let certified = self.extensions.tcb;
        let reported = report.reported_tcb(self.family);
        let fits = certified == reported && reported.is_reserved_zero();
        trail.require(Check::ChainTcb, fits, certified, format!("{reported} ({})", reported.to_hex()))
    }

    fn check_family(&self, report: &Report) -> Result<()> {
        let found = match report.cpuid() {
            None => return Ok(()),
            Some((family, model)) => format!("CPUID family {family:#04x}, model {model:#04x}"),
        };
        let found = if report.family().is_some() { found } else { format!("{found}, which is not supported") };
        Rejection::unless(report.family() == Some(self.family), Check::ChainFamily, self.family, found)
    }

    fn check_key(&self, report: &Report) -> Result<()> {
        let wanted = self.key.signing_key_value();
        let found = report.signing_key();
        let name = match found {
            0 => "VCEK",
            1 => "VLEK",
            2 => "a chip-secret VCEK, which the chip certifies itself (the guest must request the VCEK)",
            7 => "none, because the host disabled signing",
            _ => "reserved",
        };
        let expected = format!("{wanted} ({})", self.key.name());
        Rejection::unless(wanted == found, Check::ReportSigningKey, expected, format!("{found} ({name})"))
    }

    /// Checks the report's chip ID against the certificate. The check is skipped for a VLEK, which is not bound to a
    /// chip, and when the host zeroes the ID (`MASK_CHIP_ID`), in which case only the signature identifies the chip.
    fn check_chip_id(&self, report: &Report) -> Result<()> {
        let reported = report.chip_id();
        let Some(certified) = self.extensions.chip_id.as_ref().filter(|_| reported != [0; 64]) else {
            return Ok(());
        };
        let used = reported.strip_prefix(certified.as_slice());
        let fits = certified.len() >= self.family.chip_id_bytes()
            && used.is_some_and(|rest| rest.iter().all(|byte| *byte == 0));
        Rejection::unless(fits, Check::ChainChipId, hex::encode(certified), hex::encode(reported))
    }
}

/// Parses a PEM chain, rejecting any text between the certificates.
pub(super) fn parse(pem: &str, trail: &mut Trail) -> Result<[Certificate; 3]> {
    let certificates = trail.record(Check::ChainFormat, parse_certificates(pem))?;
    let three = <[Certificate; 3]>::try_from(certificates);
    trail.record(Check::ChainCount, three.map_err(|found| Rejection::new(Check::ChainCount, 3, found.len())))
}

fn parse_certificates(pem: &str) -> Result<Vec<Certificate>> {
    let format = |found: String| Rejection::new(Check::ChainFormat, "PEM certificates of at most 32 KiB", found);
    if pem.len() > MAX_BYTES {
        return Err(format(format!("{} bytes", pem.len())));
    }
    let pem = pem.trim_end_matches('\0');
    if let Some(line) = first_non_pem_line(pem) {
        return Err(format(format!("the line {line:?}")));
    }
    certificates_from_pem(pem).map_err(|why| format(why.to_string()))
}

/// Returns the first line that is not part of a certificate.
fn first_non_pem_line(pem: &str) -> Option<&str> {
    let mut inside = false;
    pem.lines().map(str::trim).find(|line| match (*line, inside) {
        ("-----BEGIN CERTIFICATE-----", false) | ("-----END CERTIFICATE-----", true) => {
            inside = !inside;
            false
        }
        ("", false) => false,
        (line, inside) => !(inside && line.bytes().all(is_base64)),
    })
}

fn is_base64(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'=')
}

fn family_of_pinned_root(root: &Certificate) -> Result<Family> {
    let digest = sha256_hex(root.spki_der());
    let family = Family::ALL
        .into_iter()
        .find(|family| family.root() == digest)
        .or_else(|| simulated_family(&digest, root.subject()));
    family.ok_or_else(|| Rejection::new(Check::ChainRoot, "one of AMD's root keys", digest))
}

fn check_issuer_signature(
    check: Check,
    certificate: &Certificate,
    issuer: &Certificate,
    trail: &mut Trail,
) -> Result<()> {
    let expected = || format!("a signature by {}", issuer.subject());
    trail.record(check, certificate.verify_peer(issuer).map_err(|why| Rejection::new(check, expected(), why)))
}

fn check_names(chip: &Certificate, intermediate: &Certificate, root: &Certificate, family: Family) -> Result<ChipKey> {
    let expected =
        || format!("SEV-VCEK issued by SEV-{family} or SEV-VLEK issued by SEV-VLEK-{family}, under ARK-{family}");
    let reject = |found: String| Rejection::new(Check::ChainNames, expected(), found);
    let names = [chip, intermediate, root].map(|certificate| common_name(certificate).unwrap_or_default());
    let key = [ChipKey::Vcek, ChipKey::Vlek].into_iter().find(|key| {
        let (own, issuer) = key.common_names(family);
        names == [own, issuer, format!("ARK-{family}")]
    });
    let key = key.ok_or_else(|| reject(names.join(", ")))?;
    if path_validation::is_authority(chip) {
        return Err(reject("a chip certificate that is marked as a CA".into()));
    }
    for (certificate, issuer, between) in [(chip, intermediate, 0), (intermediate, root, 1), (root, root, 1)] {
        path_validation::check_allowed(certificate, issuer, between)
            .map_err(|why| reject(format!("{}: {why}", certificate.subject())))?;
    }
    path_validation::check_constraints([chip, intermediate, root]).map_err(reject)?;
    Ok(key)
}

fn common_name(certificate: &Certificate) -> Option<String> {
    let parsed = path_validation::parse(certificate).ok()?;
    let mut names = parsed.subject().iter_common_name();
    let name = names.next()?.as_str().ok()?.to_owned();
    names.next().is_none().then_some(name)
}

// AMD's extensions in chip certificates (AMD 57230, section 3).

/// Object identifier arc of AMD's SEV extensions.
const ARC: &str = "1.3.6.1.4.1.3704.1.";

/// The AMD extensions in a chip certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Extensions {
    /// Product name, such as `Milan-B0`.
    pub(super) product: String,
    /// Chip ID. Only present in VCEK certificates.
    pub(super) chip_id: Option<Vec<u8>>,
    /// Cloud provider name. Only present in VLEK certificates.
    pub(super) provider: Option<String>,
    /// Firmware versions from which the key was derived.
    pub(super) tcb: Tcb,
}

impl Extensions {
    /// Parses the AMD extensions in the chip certificate of a CPU from `family`.
    pub(super) fn read(certificate: &Certificate, family: Family, key: ChipKey) -> Result<Self> {
        let certificate = path_validation::parse(certificate).map_err(|why| reject("certificate", &why))?;
        let (chip_id, provider) = match key {
            ChipKey::Vcek => (Some(chip_id(&certificate, family)?), None),
            ChipKey::Vlek => (None, Some(parse_name_extension(&certificate, "cloud provider name", "5")?)),
        };
        let product = parse_name_extension(&certificate, "product name", "2")?;
        Ok(Self { product, chip_id, provider, tcb: tcb(&certificate, family)? })
    }
}

/// Returns the chip ID, which is either the raw extension value or, in newer certificates, an OCTET STRING inside that
/// value.
fn chip_id(certificate: &X509Certificate<'_>, family: Family) -> Result<Vec<u8>> {
    let raw = extension_value(certificate, "chip identifier", "4")?;
    if raw.len() == family.chip_id_bytes() {
        return Ok(raw.to_vec());
    }
    let object = der::parse_der(raw).ok().filter(|(rest, _)| rest.is_empty());
    let id = match object.map(|(_, object)| object.content) {
        Some(BerObjectContent::OctetString(id)) => id,
        _ => raw,
    };
    Ok(id.to_vec())
}

fn tcb(certificate: &X509Certificate<'_>, family: Family) -> Result<Tcb> {
    let level = |name, arc: &str| parse_version_extension(certificate, name, arc);
    let loader = level("boot loader", "3.1")?;
    let tee = level("TEE", "3.2")?;
    let snp = level("SNP", "3.3")?;
    let microcode = level("microcode", "3.8")?;
    let bytes = match family {
        Family::Turin => [level("FMC", "3.9")?, loader, tee, snp, 0, 0, 0, microcode],
        _ => [loader, tee, 0, 0, 0, 0, snp, microcode],
    };
    Ok(Tcb::new(family, bytes))
}

/// Returns the raw value of an extension, which must occur exactly once.
fn extension_value<'a>(certificate: &'a X509Certificate<'_>, name: &str, arc: &str) -> Result<&'a [u8]> {
    let oid = format!("{ARC}{arc}");
    let mut found = certificate.extensions().iter().filter(|extension| extension.oid.to_id_string() == oid);
    match (found.next(), found.next()) {
        (Some(extension), None) => Ok(extension.value),
        (None, _) => Err(reject(name, "none")),
        _ => Err(reject(name, "two")),
    }
}

/// Parses a version extension, which is an INTEGER from 0 to 255.
fn parse_version_extension(certificate: &X509Certificate<'_>, name: &str, arc: &str) -> Result<u8> {
    let raw = extension_value(certificate, name, arc)?;
    let number = || {
        let (rest, number) = Integer::from_der(raw).ok()?;
        number.as_u8().ok().filter(|_| rest.is_empty())
    };
    number().ok_or_else(|| reject(name, &hex::encode(raw)))
}

/// Parses a name extension, which is an IA5String.
fn parse_name_extension(certificate: &X509Certificate<'_>, name: &str, arc: &str) -> Result<String> {
    let raw = extension_value(certificate, name, arc)?;
    let text = || {
        let (rest, object) = der::parse_der(raw).ok()?;
        match object.content {
            BerObjectContent::IA5String(text) if rest.is_empty() => Some(text.to_owned()),
            _ => None,
        }
    };
    text().ok_or_else(|| reject(name, &hex::encode(raw)))
}

fn reject(name: &str, found: &str) -> Rejection {
    Rejection::new(Check::ChainExtensions, format!("one well-formed {name}"), found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpuid_models_map_to_families() {
        for (family, model, expected) in [
            (0x19, 0x01, Some(Family::Milan)),
            (0x19, 0x0f, Some(Family::Milan)),
            (0x19, 0x10, Some(Family::Genoa)),
            (0x19, 0x11, Some(Family::Genoa)),
            (0x19, 0x1f, Some(Family::Genoa)),
            (0x19, 0x20, None),
            (0x19, 0x9f, None),
            (0x19, 0xa0, Some(Family::Genoa)),
            (0x19, 0xaf, Some(Family::Genoa)),
            (0x19, 0xb0, None),
            (0x1a, 0x02, Some(Family::Turin)),
            (0x1a, 0x11, Some(Family::Turin)),
            (0x1a, 0x12, None),
            (0x17, 0x31, None),
        ] {
            assert_eq!(Family::of_cpuid(family, model), expected, "{family:#x}, {model:#x}");
        }
    }

    #[test]
    fn product_names_map_to_families() {
        let made = |product| Family::ALL.into_iter().filter(|family| family.makes(product)).collect::<Vec<_>>();
        assert_eq!((made("Milan"), made("Milan-B0")), (vec![Family::Milan], vec![Family::Milan]));
        for product in ["Genoa", "Genoa-B1", "Bergamo-A2", "Siena"] {
            assert_eq!(made(product), [Family::Genoa], "{product}");
        }
        assert_eq!(made("Turin-C1"), [Family::Turin]);
        for product in ["", "-", "milan", "MilanX", "Rome", "Milan B0"] {
            assert_eq!(made(product), [], "{product}");
        }
    }
}
