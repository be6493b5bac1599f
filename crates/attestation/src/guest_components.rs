//! Evidence in the JSON format of the Confidential Containers guest components. Pods send this evidence to their key
//! broker and provide it to their workloads.

use std::collections::BTreeMap;

use crypto::Certificate;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::{
    Caci, Cvm, Nitro, ParsedEvidence, Result, Tdx, TdxCvm, cvm, encoding,
    kinds::{decode, deserialize_fields, reject},
    snp::{SIZE, authorities},
    tdx::Collateral,
};

/// Number of certificates in a complete AMD chain.
const FULL_CHAIN_LEN: usize = 3;

/// Returns whether a JSON object is structured evidence, containing either a CPU report split into fields or a virtual
/// TPM quote.
pub(crate) fn is_structured_evidence(object: &Map<String, Value>) -> bool {
    let parts = ["attestation_report", "tpm_quote", "quote"];
    parts.iter().any(|name| object.get(*name).is_some_and(Value::is_object))
}

/// Converts guest components evidence from any supported platform: SEV-SNP, Intel TDX, Azure confidential VMs on either
/// of these, and AWS Nitro. A virtual TPM quote must cover `report_data`. If `report_data` is `None`, any nonce is
/// accepted.
///
/// Intel TDX evidence is returned without collateral. See [`ParsedEvidence::quote_without_collateral`].
///
/// # Errors
/// See [`from_guest_components`].
pub fn any_from_guest_components(evidence: Value, report_data: Option<&[u8]>) -> Result<Box<dyn ParsedEvidence>> {
    let has = |name: &str| evidence.get(name).is_some();
    let is_quoted = |name: &str| evidence.get(name).is_some_and(Value::is_object);
    if is_quoted("tpm_quote") || is_quoted("quote") {
        return deserialize_fields::<AzureVtpmEvidence>(evidence)?.convert(report_data);
    }
    if has("quote") {
        let quote = decode("quote", &deserialize_fields::<TdxGuest>(evidence)?.quote)?;
        return Ok(Box::new(Tdx::new(quote, Collateral::missing())));
    }
    if has("attestation_document") {
        let enclave: NitroEnclaveEvidence = deserialize_fields(evidence)?;
        let document = decode("attestation_document", &enclave.attestation_document)?;
        return Ok(Box::new(Nitro::new(document)));
    }
    Ok(Box::new(from_guest_components(evidence)?))
}

/// Converts evidence from an SEV-SNP guest, whose report is split into JSON fields. If the host provides only the CPU's
/// certificate, AMD's CA certificates are appended. If it provides no certificates, the chain is empty.
///
/// # Errors
/// [`Check::DocumentFormat`](crate::Check::DocumentFormat), identifying a field that is missing or has the wrong type
/// or size.
pub fn from_guest_components(evidence: Value) -> Result<Caci> {
    let evidence: SnpGuestEvidence = deserialize_fields(evidence)?;
    let report = evidence.attestation_report.to_bytes();
    let report = report.ok_or_else(|| reject("fields with the wrong sizes"))?;
    let chain = build_chain(evidence.cert_chain.as_deref().unwrap_or_default()).map_err(reject)?;
    Ok(Caci { report, chain, uvm_endorsements: None, endorsed_tcb: None })
}

/// Parses a certificate that a host provides to its guest. The specification requires DER, but some hosts use PEM.
///
/// # Errors
/// [`crypto::CryptoError::Certificate`]
pub fn host_certificate(bytes: &[u8]) -> crypto::Result<Certificate> {
    match std::str::from_utf8(bytes) {
        Ok(text) if text.starts_with("-----BEGIN") => Certificate::from_pem(text.trim_end_matches('\0')),
        _ => Certificate::from_der(bytes),
    }
}

/// Returns the certificates as PEM. If they consist of only an AMD CPU certificate (VCEK or VLEK), with or without its
/// issuer, the chain is completed with AMD's built-in CA certificates. The chain is not verified.
pub fn complete_chain(certificates: &[Certificate]) -> String {
    if let Some(chip) = certificates.first().filter(|_| certificates.len() < FULL_CHAIN_LEN)
        && let Some(above) = authorities::issuer_chain_pem(chip)
    {
        return chip.to_pem() + &above;
    }
    certificates.iter().map(Certificate::to_pem).collect()
}

/// Evidence from an Intel TDX guest.
#[derive(Deserialize)]
struct TdxGuest {
    quote: String,
}

/// Evidence from an AWS Nitro enclave.
#[derive(Deserialize)]
struct NitroEnclaveEvidence {
    attestation_document: String,
}

/// Evidence from an Azure confidential VM. Older guest components use different field names, and arrays of numbers
/// instead of strings.
#[derive(Deserialize)]
struct AzureVtpmEvidence {
    #[serde(alias = "quote")]
    tpm_quote: TpmQuote,
    #[serde(alias = "report")]
    hcl_report: Value,
    /// The paravisor's TDX quote, on Intel TDX.
    td_quote: Option<Value>,
    /// The CPU's certificate (VCEK), on SEV-SNP.
    vcek: Option<String>,
}

/// A virtual TPM quote, split into its parts.
#[derive(Deserialize)]
struct TpmQuote {
    signature: Value,
    message: Value,
    pcrs: Vec<Value>,
}

impl AzureVtpmEvidence {
    fn convert(self, report_data: Option<&[u8]>) -> Result<Box<dyn ParsedEvidence>> {
        let hcl_report = decode_field("hcl_report", &self.hcl_report)?;
        let quote = self.tpm_quote.to_bytes()?;
        let pcrs = self.tpm_quote.registers()?;
        let nonce = match report_data {
            Some(data) => data.to_vec(),
            None => cvm::Quote::parse(&quote)?.nonce().to_vec(),
        };
        if let Some(td_quote) = &self.td_quote {
            return Ok(Box::new(TdxCvm {
                quote,
                hcl_report,
                td_quote: decode_field("td_quote", td_quote)?,
                aik_certificate: None,
                pcrs,
                nonce,
                collateral: Collateral::missing(),
            }));
        }
        let chain = match &self.vcek {
            Some(vcek) => {
                let vcek = Certificate::from_der(&encoding::extract_der(vcek.as_bytes()));
                complete_chain(&[vcek.map_err(|why| reject(format!("vcek: {why}")))?])
            }
            None => String::new(),
        };
        Ok(Box::new(Cvm { quote, hcl_report, snp_report: None, aik_certificate: None, pcrs, nonce, chain }))
    }
}

impl TpmQuote {
    /// Encodes the quote as a TPM2B_ATTEST followed by a TPMT_SIGNATURE (RSASSA with SHA-256).
    fn to_bytes(&self) -> Result<Vec<u8>> {
        let sized = |name: &str, value: &Value| {
            let bytes = decode_field(name, value)?;
            let length = u16::try_from(bytes.len()).map_err(|_| reject(format!("a {name} that is too long")))?;
            Ok([&length.to_be_bytes()[..], &bytes].concat())
        };
        let message = sized("message", &self.message)?;
        let signature = sized("signature", &self.signature)?;
        Ok([message, vec![0, 0x14, 0, 0x0b], signature].concat())
    }

    fn registers(&self) -> Result<BTreeMap<u8, [u8; 32]>> {
        let register = |(number, value): (u8, &Value)| {
            let value = decode_field("pcrs", value)?;
            let value = value
                .try_into()
                .map_err(|_| reject(format!("a value in register {number} that is not 32 bytes long")))?;
            Ok((number, value))
        };
        (0..).zip(&self.pcrs).map(register).collect()
    }
}

fn decode_field(name: &str, value: &Value) -> Result<Vec<u8>> {
    encoding::bytes_from_json(value).ok_or_else(|| reject(format!("a value for {name} that is neither hex nor base64")))
}

/// Evidence from an SEV-SNP guest.
#[derive(Deserialize)]
struct SnpGuestEvidence {
    attestation_report: SnpReportFields,
    cert_chain: Option<Vec<HostCertificateEntry>>,
}

/// A certificate that the host provided with the report.
#[derive(Deserialize)]
struct HostCertificateEntry {
    cert_type: Value,
    data: Vec<u8>,
}

/// Returns the certificates as PEM, in chain order.
fn build_chain(entries: &[HostCertificateEntry]) -> crypto::Result<String> {
    let named = |names: &[&str]| {
        entries.iter().find(|entry| entry.cert_type.as_str().is_some_and(|name| names.contains(&name)))
    };
    // Without the certificate of the chip's signing key (VCEK or VLEK), the other certificates are useless. Return an
    // empty chain, so that the whole chain has to be fetched.
    if named(&["VCEK", "VLEK"]).is_none() {
        return Ok(String::new());
    }
    let links = [&["VCEK", "VLEK"][..], &["ASK"], &["ARK"]].into_iter().filter_map(named);
    let certificates: Vec<Certificate> =
        links.map(|entry| host_certificate(&entry.data)).collect::<crypto::Result<_>>()?;
    Ok(complete_chain(&certificates))
}

/// An SEV-SNP report in the field-by-field JSON format of the `sev` crate. The signature covers the bytes of AMD's
/// `ATTESTATION_REPORT` structure (AMD publication 56860), so those bytes have to be reconstructed.
#[derive(Deserialize)]
struct SnpReportFields {
    version: u32,
    guest_svn: u32,
    policy: u64,
    family_id: [u8; 16],
    image_id: [u8; 16],
    vmpl: u32,
    sig_algo: u32,
    current_tcb: Tcb,
    plat_info: u64,
    key_info: u32,
    report_data: Vec<u8>,
    measurement: Vec<u8>,
    host_data: [u8; 32],
    id_key_digest: Vec<u8>,
    author_key_digest: Vec<u8>,
    report_id: [u8; 32],
    report_id_ma: [u8; 32],
    reported_tcb: Tcb,
    cpuid_fam_id: Option<u8>,
    cpuid_mod_id: Option<u8>,
    cpuid_step: Option<u8>,
    chip_id: Vec<u8>,
    committed_tcb: Tcb,
    current: Firmware,
    committed: Firmware,
    launch_tcb: Tcb,
    launch_mit_vector: Option<u64>,
    current_mit_vector: Option<u64>,
    signature: Signature,
}

/// The firmware (TCB) versions in an SEV-SNP report. Their binary layout depends on whether the CPU has the FMC
/// firmware component, as Turin and later families do.
#[derive(Deserialize)]
struct Tcb {
    fmc: Option<u8>,
    bootloader: u8,
    tee: u8,
    snp: u8,
    microcode: u8,
}

#[derive(Deserialize)]
struct Firmware {
    major: u8,
    minor: u8,
    build: u8,
}

#[derive(Deserialize)]
struct Signature {
    r: Vec<u8>,
    s: Vec<u8>,
}

impl Tcb {
    fn to_bytes(&self) -> [u8; 8] {
        let Self { bootloader, tee, snp, microcode, .. } = *self;
        match self.fmc {
            Some(fmc) => [fmc, bootloader, tee, snp, 0, 0, 0, microcode],
            None => [bootloader, tee, 0, 0, 0, 0, snp, microcode],
        }
    }
}

impl Firmware {
    fn to_bytes(&self) -> [u8; 4] {
        [self.build, self.minor, self.major, 0]
    }
}

impl SnpReportFields {
    /// Reconstructs AMD's binary report structure. Returns `None` if a field has the wrong size.
    fn to_bytes(&self) -> Option<Vec<u8>> {
        let cpuid = [self.cpuid_fam_id, self.cpuid_mod_id, self.cpuid_step].map(Option::unwrap_or_default);
        let vectors = [self.launch_mit_vector, self.current_mit_vector].map(Option::unwrap_or_default);
        let fields: [(&[u8], usize); 31] = [
            (&self.version.to_le_bytes(), 4),
            (&self.guest_svn.to_le_bytes(), 4),
            (&self.policy.to_le_bytes(), 8),
            (&self.family_id, 16),
            (&self.image_id, 16),
            (&self.vmpl.to_le_bytes(), 4),
            (&self.sig_algo.to_le_bytes(), 4),
            (&self.current_tcb.to_bytes(), 8),
            (&self.plat_info.to_le_bytes(), 8),
            (&self.key_info.to_le_bytes(), 4),
            (&[0; 4], 4),
            (&self.report_data, 64),
            (&self.measurement, 48),
            (&self.host_data, 32),
            (&self.id_key_digest, 48),
            (&self.author_key_digest, 48),
            (&self.report_id, 32),
            (&self.report_id_ma, 32),
            (&self.reported_tcb.to_bytes(), 8),
            (&cpuid, 3),
            (&[0; 21], 21),
            (&self.chip_id, 64),
            (&self.committed_tcb.to_bytes(), 8),
            (&self.current.to_bytes(), 4),
            (&self.committed.to_bytes(), 4),
            (&self.launch_tcb.to_bytes(), 8),
            (&vectors.map(u64::to_le_bytes).concat(), 16),
            (&[0; 152], 152),
            (&self.signature.r, 72),
            (&self.signature.s, 72),
            (&[0; 368], 368),
        ];
        if fields.iter().any(|(bytes, size)| bytes.len() != *size) {
            return None;
        }
        let bytes: Vec<u8> = fields.iter().flat_map(|(bytes, _)| *bytes).copied().collect();
        (bytes.len() == SIZE).then_some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Bound, Trail, Verifier, tests::samples};

    /// Returns evidence that was recorded on an AMD Genoa machine during a session with a key broker other than cgs.
    /// Its certificate chain contains only the VCEK.
    fn recorded_evidence() -> Value {
        serde_json::from_slice(&samples::external_sample("../key-broker/evidence/snp-genoa.json")).unwrap()
    }

    fn verify(evidence: Value) -> Result<crate::Proven> {
        let evidence = from_guest_components(evidence)?;
        Verifier::new(0).verify(&evidence, &mut Trail::new())
    }

    #[test]
    #[ignore = "needs $CGS_SAMPLES/attestation, $CGS_SAMPLES/key-broker"]
    fn recorded_evidence_verifies_with_only_vcek() {
        let proven = verify(recorded_evidence()).unwrap();
        assert!(matches!(proven.bound, Bound::ReportData(data) if data.starts_with("7e7320889600c7ac")));
    }
}
