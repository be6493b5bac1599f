//! A simulated NVIDIA GPU.

use base64::prelude::*;
use crypto::{Certificate, Curve};
use serde_json::{Value, json};
use time::{Duration, OffsetDateTime};

use super::authority::{Authority, Result, simulation_error};
use crate::gpu::{
    MEASUREMENT_NAMESPACE as HASHES, OPAQUE_DATA_NAMESPACE, VERSIONED_MAGIC, XMLDSIG_NAMESPACE, signed_info,
};

/// OID of the certificate extension that holds the firmware digest.
const FIRMWARE_DIGEST_OID: &[u64] = &[2, 23, 133, 5, 4, 1];

const MEASUREMENT_COUNT: u8 = 64;

/// Driver and firmware (VBIOS) versions that the simulated GPU reports.
const DRIVER_VERSION: &str = "590.12";
const VBIOS_VERSION: &str = "96.00.A5.00.01";

/// Type code of the entry in a GPU report's opaque data that holds the security version. `MIN_SECURITY_VERSION` is the
/// lowest version that the simulated reference values accept.
const SECURITY_VERSION_ENTRY_TYPE: u8 = 37;
const MIN_SECURITY_VERSION: u16 = 2;

/// A simulated GPU.
pub struct Gpu {
    root: Authority,
    chain: String,
    device: Authority,
    /// The certificate and key that sign the simulated GPU's reference values.
    publisher: Authority,
    /// Digest of the GPU firmware.
    pub(crate) firmware: [u8; 48],
    /// The GPU's security version, which newer drivers report.
    pub(crate) security_version: Option<u16>,
}

impl Gpu {
    /// Creates a GPU whose certificates are valid at `now`, in Unix seconds.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if key or certificate generation fails.
    pub fn new(now: i64) -> Result<Self> {
        let from = OffsetDateTime::from_unix_timestamp(now).map_err(simulation_error)? - Duration::DAY;
        let firmware = [0xf1; 48];
        let root = Authority::root(Curve::P384, "Simulated Device Identity CA", from)?;
        let identity = root.issue("SIM100 A01 GSP BROM", true, &[])?;
        let device = identity.issue("SIM100 A01 GSP FMC LF", false, &[(FIRMWARE_DIGEST_OID, firmware.to_vec())])?;
        let chain = [&device, &identity, &root].map(|authority| authority.certificate.to_pem()).concat();
        let publisher = root.issue("Simulated Reference Values", false, &[])?;
        Ok(Self { publisher, root, chain, device, firmware, security_version: None })
    }

    /// Returns the simulated root certificate that replaces NVIDIA's root.
    pub fn root(&self) -> &Certificate {
        &self.root.certificate
    }

    /// Returns the driver and firmware reference values, for the `gpuReferences` field of the evidence.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if signing fails.
    pub fn references(&self) -> Result<[String; 2]> {
        // The driver and firmware (VBIOS) reference values must cover disjoint measurement indices, because an index in
        // both counts as a mismatch.
        Ok([
            self.sign_reference_values(DRIVER_VERSION, 0..16)?,
            self.sign_reference_values(VBIOS_VERSION, 16..MEASUREMENT_COUNT)?,
        ])
    }

    /// Builds the reference values for `version` as a canonical XML document and signs it.
    pub(crate) fn sign_reference_values(&self, version: &str, active: std::ops::Range<u8>) -> Result<String> {
        let measurements = (0..MEASUREMENT_COUNT).map(|index| {
            let is_active = if active.contains(&index) { "True" } else { "False" };
            let hash = hex::encode([index + 1; 48]);
            format!(
                "<Resource active=\"{is_active}\" alternatives=\"1\" index=\"{index}\" type=\"Measurement\" \
                 ns2:Hash0=\"{hash}\"></Resource>"
            )
        });
        let tags = "http://standards.iso.org/iso/19770/-2/2015/schema.xsd";
        let head = format!(
            "<SoftwareIdentity xmlns=\"{tags}\" xmlns:ns2=\"{HASHES}\" xmlns:ns3=\"{OPAQUE_DATA_NAMESPACE}\">\
             <Meta colloquialVersion=\"{version}\" product=\"SIM100\"></Meta><Payload>"
        );
        let index = 0x1000 + u16::from(SECURITY_VERSION_ENTRY_TYPE);
        let minimum = format!(
            "<Resource active=\"True\" index=\"{index}\" type=\"Measurement\" ns3:minSvn=\"{MIN_SECURITY_VERSION}\"></Resource>"
        );
        let minimum = self.security_version.map(|_| minimum).unwrap_or_default();
        let body = head + &measurements.collect::<String>() + &minimum + "</Payload>";
        let end = "</SoftwareIdentity>";
        let namespaces = format!(
            " xmlns=\"{tags}\" xmlns:ds=\"{XMLDSIG_NAMESPACE}\" xmlns:ns2=\"{HASHES}\" xmlns:ns3=\"{OPAQUE_DATA_NAMESPACE}\""
        );
        let signed = signed_info(&namespaces, &format!("{body}{end}"));
        let signature = self.publisher.key.sign(signed.as_bytes()).map_err(simulation_error)?;
        let certificates = [&self.publisher, &self.root].map(|authority| {
            let der = BASE64_STANDARD.encode(authority.certificate.der());
            format!("<ds:X509Certificate>{der}</ds:X509Certificate>")
        });
        Ok(format!(
            "{body}<ds:Signature xmlns:ds=\"{XMLDSIG_NAMESPACE}\">{signed}<ds:SignatureValue>{}</ds:SignatureValue>\
             <ds:KeyInfo><ds:X509Data>{}</ds:X509Data></ds:KeyInfo></ds:Signature>{end}",
            BASE64_STANDARD.encode(signature),
            certificates.concat()
        ))
    }

    /// Returns an attestation report bound to `nonce`, as an entry for the `gpus` list in the evidence.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if signing fails.
    pub fn evidence(&self, nonce: &[u8; 32]) -> Result<Value> {
        let mut report = vec![0x11, 0xe0, 1, 0xff];
        report.extend(nonce);
        report.extend([0, 0x11, 0x60, 0, 0, MEASUREMENT_COUNT]);
        let record: Vec<u8> = (1..=MEASUREMENT_COUNT).flat_map(measurement).collect();
        let [low, middle, high, _] = u32::try_from(record.len()).map_err(simulation_error)?.to_le_bytes();
        report.extend([low, middle, high]);
        report.extend(record);
        report.extend([9; 32]);
        let driver = format!("{DRIVER_VERSION}\0");
        let entries: [(u8, &[u8]); 7] = [
            (3, driver.as_bytes()),
            (6, &[0, 0xa5, 0, 0x96, 1, 0, 0, 0]),
            (15, b"885\0"),
            (17, b"SIM1\0"),
            (18, b"0200\0"),
            (20, &self.firmware),
            (36, &[0, 0]),
        ];
        let opaque = match self.security_version {
            None => entries.map(|(kind, value)| entry(kind, &[], value)).concat(),
            Some(version) => {
                // In the versioned format each entry also carries a value type, which the verifier ignores.
                let entries = entries.map(|(kind, value)| entry(kind, &[0x80, 0], value)).concat();
                let version = entry(SECURITY_VERSION_ENTRY_TYPE, &[0x87, 0], &version.to_le_bytes());
                [&VERSIONED_MAGIC[..], &[0, 0, 2, 0, 0, 0], &entries, &version].concat()
            }
        };
        report.extend(u16::try_from(opaque.len()).map_err(simulation_error)?.to_le_bytes());
        report.extend(opaque);
        let signature = self.device.key.sign(&report).map_err(simulation_error)?;
        report.extend(signature);
        Ok(json!({
            "arch": "HOPPER",
            "certificate": BASE64_STANDARD.encode(&self.chain),
            "evidence": BASE64_STANDARD.encode(report),
            "nonce": hex::encode(nonce),
        }))
    }
}

/// Encodes a measurement whose value is filled with its own index.
fn measurement(index: u8) -> Vec<u8> {
    [&[index, 1, 51, 0, 1, 48, 0][..], &[index; 48]].concat()
}

/// Encodes an opaque data entry. In the versioned format, `of_value` holds the value type.
fn entry(kind: u8, of_value: &[u8], value: &[u8]) -> Vec<u8> {
    let [.., length] = value.len().to_be_bytes();
    [&[kind, 0][..], of_value, &[length, 0], value].concat()
}
