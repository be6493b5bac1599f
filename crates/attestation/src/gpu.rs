//! Attestation reports from NVIDIA GPUs and switches, which consist of SPDM 1.1 measurements (DMTF DSP0274) and the
//! device's certificates.
//!
//! A GPU report proves nothing about the machine that uses the GPU. The report's nonce is the only link between them,
//! so the nonce must be a value that the CPU's evidence binds.
//!
//! The measurements are compared with NVIDIA's reference values ([`ReferenceManifest`]) if the clean room supplies them.
//!
//! Certificate revocation is not checked, because only NVIDIA's online service has that information.

mod references;

use crypto::{Certificate, Digest, Scheme, certificates_from_pem, sha256};
use x509_parser::certificate::X509Certificate;

use crate::{Check, Rejection, Result, path_validation, simulated};
use references::ReferenceValue;
pub(crate) use references::{
    MEASUREMENT_NAMESPACE, OPAQUE_DATA_NAMESPACE, ReferenceManifest, XMLDSIG_NAMESPACE, signed_info,
};

/// Maximum size of a GPU report, in bytes. Real reports are 4 KiB.
const MAX_BYTES: usize = 16 * 1024;

/// Maximum length of a device's certificate chain. Real chains have five certificates.
const MAX_CERTIFICATES: usize = 8;

/// SHA-256 fingerprint of the "NVIDIA Device Identity CA" root certificate.
const ROOT: &str = "102bf659d5419614c9d8e6aecebc80454eb26b1df6a769ac720b9a690b167b48";

/// Leading bytes of the SPDM 1.1 `GET_MEASUREMENTS` request. `RESPONSE` holds those of its response.
pub(crate) const REQUEST: [u8; 2] = [0x11, 0xe0];
const RESPONSE: [u8; 2] = [0x11, 0x60];

/// Length of the SPDM request, which consists of the header, parameters, nonce and slot.
const REQUEST_BYTES: usize = 37;

/// Length of an ECDSA P-384 signature, encoded as r ‖ s.
const SIGNATURE_BYTES: usize = 96;

/// Length of a measurement, and of the device's firmware digest.
const DIGEST_BYTES: usize = 48;

/// OIDs of the certificate extensions that hold the firmware digest on Hopper and Blackwell GPUs, respectively.
const FIRMWARE_OIDS: [&str; 2] = ["2.23.133.5.4.1", "2.23.133.5.4.1.1"];

/// Magic prefix of the versioned opaque data format, which drivers have used since CUDA 13.5. This format includes a
/// version number and a type for each value.
pub(crate) const VERSIONED_MAGIC: &[u8; 6] = b"NVDAOD";

/// Highest supported major version of the opaque data format. Lower versions differ only in having fewer entries.
const MAX_OPAQUE_DATA_VERSION: u8 = 2;

/// Type code of the driver version entry in a GPU report's opaque data. The following constants are the codes of the
/// other entries.
const DRIVER: u16 = 3;
const VBIOS: u16 = 6;
const VIDEO_DECODER: u16 = 11;
const BOARD: [u16; 3] = [17, 18, 15];
const FWID: u16 = 20;
const PROTECTED_PCIE: u16 = 21;
const CHIP: u16 = 35;
const FEATURE: u16 = 36;

/// The value of a status entry in a GPU report's opaque data when the feature is on.
const ON: &[u8] = &[0xaa];
const OFF: &[u8] = &[0x55];

/// Index of the video decoder's measurement, which has no reference value when the decoder is disabled.
const VIDEO_DECODER_INDEX: u16 = 35;

/// Offset that maps opaque data entries to indices in NVIDIA's reference values: the entry of type `t` has the index
/// `OPAQUE_DATA_BASE_INDEX + t`.
const OPAQUE_DATA_BASE_INDEX: u16 = 0x1000;

/// A device's unverified report and certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DeviceEvidence {
    /// The SPDM request followed by its response.
    pub(crate) report: Vec<u8>,
    /// The PEM-encoded certificate chain, leaf first.
    pub(crate) chain: String,
}

/// A parsed, unverified device report.
#[derive(Debug)]
pub(crate) struct Report<'a> {
    pub(crate) nonce: &'a [u8],
    /// Measurements with their indices, numbered from 0 as in NVIDIA's reference values.
    pub(crate) measurements: Vec<(u8, &'a [u8])>,
    opaque: Vec<(u16, &'a [u8])>,
    signed: &'a [u8],
    signature: &'a [u8],
    certificates: Vec<Certificate>,
}

impl DeviceEvidence {
    pub(crate) fn parse(&self) -> Result<Report<'_>> {
        let reject = |found: &str| {
            let expected = "SPDM 1.1 measurements of at most 16 KiB, with a certificate chain";
            Rejection::new(Check::GpuFormat, expected, found)
        };
        if self.report.len() > MAX_BYTES {
            return Err(reject("a larger report"));
        }
        let mut report = parse_spdm(&self.report).ok_or_else(|| reject("a different structure"))?;
        report.certificates = certificates_from_pem(&self.chain).map_err(|why| reject(&why.to_string()))?;
        if !(2..=MAX_CERTIFICATES).contains(&report.certificates.len()) {
            return Err(reject("fewer than two or more than eight certificates"));
        }
        Ok(report)
    }
}

/// Parses the SPDM request, which contains the nonce, and the response, which contains the measurements and opaque
/// data.
fn parse_spdm(bytes: &[u8]) -> Option<Report<'_>> {
    let (request, response) = bytes.split_at_checked(REQUEST_BYTES)?;
    let (head, rest) = response.split_at_checked(8)?;
    if !request.starts_with(&REQUEST) || !head.starts_with(&RESPONSE) {
        return None;
    }
    let [.., count, low, middle, high] = *head.first_chunk::<8>()?;
    let length = usize::try_from(u32::from_le_bytes([low, middle, high, 0])).ok()?;
    let (record, rest) = rest.split_at_checked(length)?;
    let (_nonce_of_the_device, rest) = rest.split_at_checked(32)?;
    let (opaque, rest) = split_length_prefixed(rest)?;
    let signature = rest.get(..SIGNATURE_BYTES)?;
    let signed = bytes.get(..bytes.len() - rest.len())?;
    Some(Report {
        nonce: request.get(4..36)?,
        measurements: parse_measurements(record, count)?,
        opaque: parse_opaque_data(opaque)?,
        signed,
        signature,
        certificates: Vec::new(),
    })
}

/// Reads a byte string with a two-byte length prefix, and returns it with the remaining input.
fn split_length_prefixed(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(usize::from(u16::from_le_bytes(*length)))
}

fn parse_measurements(mut record: &[u8], count: u8) -> Option<Vec<(u8, &[u8])>> {
    let mut found = Vec::new();
    while let [index, _specification, rest @ ..] = record {
        let (block, rest) = split_length_prefixed(rest)?;
        let (value, after) = split_length_prefixed(block.get(1..)?)?;
        let index = index.checked_sub(1)?;
        let is_known = found.iter().any(|(known, _)| *known == index);
        if is_known || value.len() != DIGEST_BYTES || !after.is_empty() {
            return None;
        }
        found.push((index, value));
        record = rest;
    }
    (record.is_empty() && found.len() == usize::from(count)).then_some(found)
}

/// Parses opaque data as type-length-value entries. In the versioned format, each entry also has a value type.
fn parse_opaque_data(mut opaque: &[u8]) -> Option<Vec<(u16, &[u8])>> {
    let versioned = opaque.strip_prefix(VERSIONED_MAGIC);
    if let Some(data) = versioned {
        let ([0, 0, 0..=MAX_OPAQUE_DATA_VERSION, _minor, _patch, _], data) = data.split_first_chunk::<6>()? else {
            return None;
        };
        opaque = data;
    }
    let mut found: Vec<(u16, &[u8])> = Vec::new();
    while let Some((kind, rest)) = opaque.split_first_chunk() {
        let kind = u16::from_le_bytes(*kind);
        let rest = if versioned.is_some() { rest.get(2..)? } else { rest };
        let (value, rest) = split_length_prefixed(rest)?;
        if found.iter().any(|(known, _)| *known == kind) {
            return None;
        }
        found.push((kind, value));
        opaque = rest;
    }
    opaque.is_empty().then_some(found)
}

/// Checks that the certificates chain to the root whose SHA-256 fingerprint is `root`.
fn check_chain(certificates: &[Certificate], root: &str) -> Result<(), String> {
    let last = certificates.last().filter(|last| simulated::is_root(last, root));
    let last = last.ok_or("a different root")?;
    last.verify_peer(last).map_err(|why| why.to_string())?;
    path_validation::check_path(certificates)
}

impl Report<'_> {
    /// Checks that the device's certificates chain to NVIDIA's root.
    pub(crate) fn check_chain(&self) -> Result<()> {
        check_chain(&self.certificates, ROOT)
            .map_err(|why| Rejection::new(Check::GpuChain, "a certificate chain from the device to NVIDIA's root", why))
    }

    /// Returns the sorted indices of the measurements that differ from NVIDIA's reference values. Returns `None` unless
    /// there are reference values for both the driver and the firmware. Boards with the same firmware version can have
    /// different reference values, so the closest match is used.
    pub(crate) fn differences(&self, references: &[ReferenceManifest]) -> Option<Vec<u16>> {
        let chip = self.chip();
        let is_for = |reference: &&ReferenceManifest, version: &str| {
            reference.chip == chip && reference.version.eq_ignore_ascii_case(version)
        };
        let driver = self.driver()?;
        let driver = references.iter().find(|reference| is_for(reference, &driver))?;
        let firmware = self.vbios()?;
        let firmware = references.iter().filter(|reference| is_for(reference, &firmware));
        firmware.map(|firmware| self.mismatches(driver, firmware)).min_by_key(Vec::len)
    }

    /// Returns the indices of the measurements that differ from one driver manifest and one firmware manifest,
    /// regardless of which versions the manifests are for.
    pub(crate) fn mismatches(&self, driver: &ReferenceManifest, firmware: &ReferenceManifest) -> Vec<u16> {
        let of_driver = driver.measurements.iter();
        let of_firmware = firmware.measurements.iter();
        let is_right = |(index, accepted): &(&u16, &ReferenceValue)| match accepted {
            ReferenceValue::Digests(digests) => {
                let mut found = self.measurements.iter().filter(|(known, _)| u16::from(*known) == **index);
                // A measurement must have exactly one reference value, so an index that appears in both the driver and
                // the firmware manifest counts as a mismatch.
                let is_single = !(driver.measurements.contains_key(index) && firmware.measurements.contains_key(index));
                is_single && found.any(|(_, value)| digests.iter().any(|digest| digest == value))
            }
            ReferenceValue::Minimum(minimum) => {
                let found = index.checked_sub(OPAQUE_DATA_BASE_INDEX).and_then(|kind| self.number(kind));
                found.is_some_and(|found| found >= *minimum)
            }
        };
        let is_off = self.entry(VIDEO_DECODER) == Some(OFF);
        let compared = of_driver.chain(of_firmware).filter(|(index, _)| !(is_off && **index == VIDEO_DECODER_INDEX));
        let mut differing: Vec<u16> =
            compared.filter(|reference| !is_right(reference)).map(|(index, _)| *index).collect();
        differing.sort_unstable();
        differing.dedup();
        differing
    }

    /// Returns the names under which NVIDIA publishes the reference values for this GPU's driver and firmware.
    pub(crate) fn reference_names(&self) -> Option<[String; 2]> {
        let chip = self.chip();
        // For chips other than GH100, the driver's reference values have a `CC_` prefix, because NVIDIA also publishes
        // values for those chips' drivers without confidential computing.
        let of_driver = if chip == "GH100" { "DRIVER" } else { "CC_DRIVER" };
        let driver = format!("NV_GPU_{of_driver}_{chip}_{}", self.driver()?);
        let firmware = format!("NV_GPU_VBIOS_{}_{}", self.board()?, self.vbios()?.replace('.', ""));
        Some([driver, firmware].map(|name| name.to_uppercase()))
    }

    /// Returns the device's identity key, which is the same in all its reports. This is the second certificate's key,
    /// because the leaf key is specific to the firmware.
    pub(crate) fn device_key(&self) -> Option<&[u8]> {
        self.certificates.get(1).map(Certificate::spki_der)
    }

    /// Verifies the signature over the SPDM request and response.
    pub(crate) fn check_signature(&self) -> Result<()> {
        let reject = |found: String| Rejection::new(Check::GpuSignature, "a signature by the certified key", found);
        let device = self.certificates.first().ok_or_else(|| reject("no certificate".into()))?;
        let scheme = Scheme::EcdsaFixed(crypto::Curve::P384, crypto::Hash::Sha384);
        let key = device.peer_public_key().map_err(|why| reject(why.to_string()))?;
        key.verify(scheme, self.signed, self.signature).map_err(|why| reject(why.to_string()))
    }

    /// Checks that the device certificate contains the firmware digest from the report. Old drivers and switches do not
    /// report a digest, and skip this check.
    pub(crate) fn check_firmware(&self) -> Result<()> {
        let Some(reported) = self.entry(FWID) else {
            return Ok(());
        };
        let device = self.certificates.first().and_then(|certificate| path_validation::parse(certificate).ok());
        let is_certified = device.is_some_and(|device| certifies_firmware(&device, reported));
        let expected = "the firmware digest from the device certificate";
        Rejection::unless(is_certified, Check::GpuFirmware, expected, hex::encode(reported))
    }

    fn entry(&self, kind: u16) -> Option<&[u8]> {
        self.opaque.iter().find(|(known, _)| *known == kind).map(|(_, value)| *value)
    }

    fn text(&self, kind: u16) -> Option<String> {
        let text = std::str::from_utf8(self.entry(kind)?).ok()?;
        Some(text.trim_end_matches('\0').to_owned())
    }

    fn number(&self, kind: u16) -> Option<u64> {
        let value = self.entry(kind)?;
        let mut bytes = [0; 8];
        bytes.get_mut(..value.len())?.copy_from_slice(value);
        Some(u64::from_le_bytes(bytes))
    }

    /// Returns the chip name used in NVIDIA's reference values. Early Blackwell reports omit the name, and are from
    /// `GB100` chips.
    fn chip(&self) -> String {
        let model = || Some(self.model()).filter(|model| !model.starts_with("GB"));
        let named = self.text(CHIP).filter(|chip| !chip.is_empty());
        named.or_else(model).unwrap_or_else(|| "GB100".to_owned())
    }

    /// Returns the model, such as `GH100`, which is the first word of the device certificate's common name.
    pub(crate) fn model(&self) -> String {
        let subject = self.certificates.first().map(Certificate::subject).unwrap_or_default();
        let name = subject.split("CN=").nth(1).unwrap_or_default();
        name.split([' ', ',']).next().unwrap_or_default().to_owned()
    }

    pub(crate) fn is_switch(&self) -> bool {
        self.entry(DRIVER).is_none()
    }

    pub(crate) fn driver(&self) -> Option<String> {
        self.text(DRIVER)
    }

    /// Returns the VBIOS version, such as `96.00.9F.00.01`. It is formatted from the first four bytes in reverse order,
    /// followed by the fifth.
    pub(crate) fn vbios(&self) -> Option<String> {
        let [a, b, c, d, e, ..] = *self.entry(VBIOS)?.first_chunk::<5>()?;
        Some(format!("{d:02X}.{c:02X}.{b:02X}.{a:02X}.{e:02X}"))
    }

    /// Returns the board name used in NVIDIA's reference values, which consists of the project, the project SKU and the
    /// chip SKU.
    pub(crate) fn board(&self) -> Option<String> {
        let parts: Option<Vec<String>> = BOARD.into_iter().map(|kind| self.text(kind)).collect();
        Some(parts?.join("_"))
    }

    /// Returns the ID that NVIDIA's verifier uses for the device (`ueid`), which is the leaf certificate's serial
    /// number.
    pub(crate) fn identifier(&self) -> Option<String> {
        let certificate = path_validation::parse(self.certificates.first()?).ok()?;
        Some(certificate.serial.to_string())
    }

    /// Returns the GPU's confidential computing mode: single-GPU passthrough, multi-GPU passthrough over encrypted
    /// links, or protected PCIe.
    pub(crate) fn mode(&self) -> Option<&'static str> {
        match (self.entry(FEATURE), self.entry(PROTECTED_PCIE)) {
            (Some([0, ..]), _) => Some("single"),
            (Some([1, ..]), _) => Some("multiple"),
            (Some([2, ..]), _) | (None, Some(ON)) => Some("protected-pcie"),
            _ => None,
        }
    }

    /// Returns the SHA-256 hash of the report's signed bytes.
    pub(crate) fn statement(&self) -> Digest {
        sha256(self.signed)
    }
}

/// Returns whether a device certificate contains the given firmware digest.
fn certifies_firmware(device: &X509Certificate<'_>, firmware: &[u8]) -> bool {
    let extensions = device.extensions().iter();
    let mut certified = extensions.filter(|extension| FIRMWARE_OIDS.contains(&extension.oid.to_id_string().as_str()));
    firmware.len() == DIGEST_BYTES
        && certified.any(|extension| extension.value.windows(DIGEST_BYTES).any(|digest| digest == firmware))
}
