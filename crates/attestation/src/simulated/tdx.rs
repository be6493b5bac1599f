//! A simulated Intel TDX CPU, with its quoting enclave and Intel collateral.

use crypto::{Certificate, Curve, SigningKey, sha256};
use serde_json::{Value, json};
use time::{Duration, OffsetDateTime, format_description::well_known::Rfc3339};

use super::authority::{Authority, Result, simulation_error};
use crate::{Tdx, tdx::Collateral};

/// OID of Intel's extension in a CPU's PCK certificate.
const PCK_EXTENSION_OID: &[u64] = &[1, 2, 840, 113_741, 1, 13, 1];

/// DER encoding of the OID of Intel's PCK certificate extension, without tag and length.
const PCK_EXTENSION_OID_DER: [u8; 9] = [0x2a, 0x86, 0x48, 0x86, 0xf8, 0x4d, 1, 13, 1];

/// Identifier (FMSPC) of the simulated CPU model.
const MODEL: [u8; 6] = [0x51, 0, 0, 0, 0, 0];

/// Security version numbers of the 16 TCB components, which are all equal.
const COMPONENT_SVNS: [u8; 16] = [3; 16];

/// TDX module version: module 1 at security version 3.
const TDX_MODULE_VERSION: [u8; 16] = [3, 1, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3];

/// Signer and product ID of the quoting enclave.
const QUOTING_ENCLAVE: ([u8; 32], u16) = ([0x5e; 32], 2);

/// Validity period of the signed collateral.
const COLLATERAL_VALIDITY: Duration = Duration::days(30);

/// Guest attributes with `SEPT_VE_DISABLE` set, as on a protected guest.
const ATTRIBUTES: [u8; 8] = [0, 0, 0, 0x10, 0, 0, 0, 0];

/// A simulated machine with Intel TDX.
pub struct TdxMachine {
    root: Authority,
    processor: Authority,
    chain: String,
    attestation_key: SigningKey,
    pub(crate) collateral: Value,
    /// TD attributes reported for the machine's guests.
    pub(crate) attributes: [u8; 8],
    /// Initial measurement (MRTD) reported for the machine's guests.
    pub(crate) measurement: [u8; 48],
}

/// The TCB status that Intel's collateral assigns to the simulated CPU.
pub(crate) struct TcbAssessment {
    pub(crate) status: &'static str,
    pub(crate) advisories: &'static [&'static str],
    /// Whether the CPU's PCK certificate is revoked.
    pub(crate) is_revoked: bool,
}

impl TdxMachine {
    /// Creates a machine with an up-to-date TCB and with collateral issued at `now`, in Unix seconds.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if key or certificate generation fails.
    pub fn new(now: i64) -> Result<Self> {
        let judgement = TcbAssessment { status: "UpToDate", advisories: &[], is_revoked: false };
        Self::with_assessment(now, &judgement)
    }

    pub(crate) fn with_assessment(now: i64, judgement: &TcbAssessment) -> Result<Self> {
        let now = OffsetDateTime::from_unix_timestamp(now).map_err(simulation_error)?;
        let root = Authority::root(Curve::P256, "Simulated SGX Root CA", now - Duration::DAY)?;
        let authority = root.issue("Simulated SGX PCK Platform CA", true, &[])?;
        let processor = authority.issue("Simulated SGX PCK Certificate", false, &[(PCK_EXTENSION_OID, extension())])?;
        let signer = root.issue("Simulated SGX TCB Signing", false, &[])?;
        let revoked: &[&Authority] = if judgement.is_revoked { &[&processor] } else { &[] };
        let chain = |certificates: &[&Authority]| -> String {
            certificates.iter().map(|authority| authority.certificate.to_pem()).collect()
        };
        let signers = chain(&[&signer, &root]);
        let tcb_info = tcb_info(now, judgement)?;
        let qe_identity = qe_identity(now)?;
        let sign = |text: &str| signer.key.sign(text.as_bytes()).map(hex::encode).map_err(simulation_error);
        let collateral = json!({
            "pck_crl_issuer_chain": chain(&[&authority, &root]),
            "root_ca_crl": hex::encode(root.revocation_list(&[], now)?),
            "pck_crl": hex::encode(authority.revocation_list(revoked, now)?),
            "tcb_info_issuer_chain": signers,
            "tcb_info_signature": sign(&tcb_info)?,
            "tcb_info": tcb_info,
            "qe_identity_issuer_chain": signers,
            "qe_identity_signature": sign(&qe_identity)?,
            "qe_identity": qe_identity,
        });
        Ok(Self {
            chain: chain(&[&processor, &authority, &root]),
            root,
            processor,
            attestation_key: SigningKey::generate(Curve::P256).map_err(simulation_error)?,
            collateral,
            attributes: ATTRIBUTES,
            measurement: [0xab; 48],
        })
    }

    /// Returns the simulated root certificate that replaces Intel's root.
    pub fn root(&self) -> &Certificate {
        &self.root.certificate
    }

    /// Returns guest evidence that is bound to `report_data`.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if signing fails.
    pub fn evidence(&self, report_data: &[u8; 64]) -> Result<Tdx> {
        let collateral = Collateral::from_json(self.collateral.clone()).map_err(simulation_error)?;
        Ok(Tdx::new(self.quote(report_data)?, collateral))
    }

    fn quote(&self, report_data: &[u8; 64]) -> Result<Vec<u8>> {
        let mut signed = vec![4, 0, 2, 0, 0x81, 0, 0, 0, 0, 0, 0, 0];
        signed.extend(dcap_qvl::INTEL_QE_VENDOR_ID);
        signed.extend([0; 20]);
        signed.extend(self.report(report_data));
        let point = self.attestation_key.public().point();
        let key = point.get(1..).unwrap_or_default().to_vec();
        let enclave = enclave_report(&sha256(&[key.as_slice(), &[0; 32]].concat()));
        let mut certified = Vec::new();
        certified.extend(&enclave);
        certified.extend(self.processor.key.sign(&enclave).map_err(simulation_error)?);
        certified.extend([32, 0]);
        certified.extend([0; 32]);
        certified.extend([5, 0]);
        certified.extend(encode_length(self.chain.len()));
        certified.extend(self.chain.as_bytes());
        let mut signature = self.attestation_key.sign(&signed).map_err(simulation_error)?;
        signature.extend(&key);
        signature.extend([6, 0]);
        signature.extend(encode_length(certified.len()));
        signature.extend(certified);
        signed.extend(encode_length(signature.len()));
        signed.extend(signature);
        Ok(signed)
    }

    /// Returns a guest report in the TDX 1.0 format.
    fn report(&self, report_data: &[u8; 64]) -> Vec<u8> {
        let mut report = vec![0; 584];
        let parts: [(usize, &[u8]); 6] = [
            (0, &TDX_MODULE_VERSION),
            (16, &[0x3e; 48]),
            (120, &self.attributes),
            (128, &[0xe7, 0, 6, 0, 0, 0, 0, 0]),
            (136, &self.measurement),
            (520, report_data),
        ];
        for (at, part) in parts {
            report.splice(at..at + part.len(), part.iter().copied());
        }
        report
    }
}

/// Encodes a length as four little-endian bytes.
fn encode_length(bytes: usize) -> [u8; 4] {
    u32::try_from(bytes).unwrap_or(u32::MAX).to_le_bytes()
}

fn enclave_report(binds: &[u8; 32]) -> Vec<u8> {
    let (signer, product) = QUOTING_ENCLAVE;
    let mut report = vec![0; 384];
    let parts: [(usize, &[u8]); 4] = [(128, &signer), (256, &product.to_le_bytes()), (258, &[4, 0]), (320, binds)];
    for (at, part) in parts {
        report.splice(at..at + part.len(), part.iter().copied());
    }
    report
}

fn validity_dates(now: OffsetDateTime) -> Result<[String; 2]> {
    let text = |time: OffsetDateTime| {
        time.replace_nanosecond(0).map_err(simulation_error)?.format(&Rfc3339).map_err(simulation_error)
    };
    Ok([text(now)?, text(now + COLLATERAL_VALIDITY)?])
}

fn tcb_info(now: OffsetDateTime, judgement: &TcbAssessment) -> Result<String> {
    let [issued, ends] = validity_dates(now)?;
    let versions: Vec<Value> = COMPONENT_SVNS.iter().map(|svn| json!({ "svn": svn })).collect();
    let zeros = |bytes: usize| "00".repeat(bytes);
    let mask = "FF".repeat(8);
    let module = json!({ "mrsigner": zeros(48), "attributes": zeros(8), "attributesMask": mask });
    let identity = json!({
        "id": "TDX_01", "mrsigner": zeros(48), "attributes": zeros(8), "attributesMask": mask,
        "tcbLevels": [{ "tcb": { "isvsvn": 3 }, "tcbDate": issued, "tcbStatus": "UpToDate" }],
    });
    let level = json!({
        "tcb": { "sgxtcbcomponents": versions, "pcesvn": 13, "tdxtcbcomponents": versions },
        "tcbDate": issued,
        "tcbStatus": judgement.status,
        "advisoryIDs": judgement.advisories,
    });
    let info = json!({
        "id": "TDX", "version": 3, "issueDate": issued, "nextUpdate": ends, "fmspc": hex::encode(MODEL),
        "pceId": "0000", "tcbType": 0, "tcbEvaluationDataNumber": 20, "tdxModule": module,
        "tdxModuleIdentities": [identity], "tcbLevels": [level],
    });
    Ok(info.to_string())
}

fn qe_identity(now: OffsetDateTime) -> Result<String> {
    let [issued, ends] = validity_dates(now)?;
    let (signer, product) = QUOTING_ENCLAVE;
    let identity = json!({
        "id": "TD_QE", "version": 2, "issueDate": issued, "nextUpdate": ends, "tcbEvaluationDataNumber": 20,
        "miscselect": "00000000", "miscselectMask": "FFFFFFFF", "attributes": "00".repeat(16),
        "attributesMask": "FF".repeat(16), "mrsigner": hex::encode(signer), "isvprodid": product,
        "tcbLevels": [{ "tcb": { "isvsvn": 4 }, "tcbDate": issued, "tcbStatus": "UpToDate" }],
    });
    Ok(identity.to_string())
}

/// Encodes Intel's PCK certificate extension, which holds the CPU's identifier, security versions and model.
fn extension() -> Vec<u8> {
    let octets = |bytes: &[u8]| der(4, bytes);
    let mut versions: Vec<u8> =
        (1..).zip(COMPONENT_SVNS).flat_map(|(number, version)| entry(&[2, number], &der(2, &[version]))).collect();
    versions.extend(entry(&[2, 17], &der(2, &[13])));
    versions.extend(entry(&[2, 18], &octets(&COMPONENT_SVNS)));
    let entries = [
        entry(&[1], &octets(&[7; 16])),
        entry(&[2], &der(0x30, &versions)),
        entry(&[3], &octets(&[0; 2])),
        entry(&[4], &octets(&MODEL)),
        entry(&[5], &der(10, &[0])),
    ];
    der(0x30, &entries.concat())
}

/// Encodes one entry of Intel's PCK certificate extension: an OID under the extension's OID, and its value.
fn entry(arc: &[u8], value: &[u8]) -> Vec<u8> {
    let identifier = der(6, &[&PCK_EXTENSION_OID_DER, arc].concat());
    der(0x30, &[&identifier, value].concat())
}

/// Encodes a DER value.
fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let [.., high, low] = content.len().to_be_bytes();
    let head: &[u8] = match content.len() {
        0..128 => &[tag, low],
        128..256 => &[tag, 0x81, low],
        _ => &[tag, 0x82, high, low],
    };
    [head, content].concat()
}
